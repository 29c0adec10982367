//! The problems of record batches that nodes cannot read.
//!
//! The cached problems name no topic, because `/readyz` shows them to everyone. A client gets the
//! names that it may see from [`ClusterDescription::name_damaged_batches`].

use std::collections::{BTreeMap, BTreeSet};

use kontiki_proto::node::status_response;
use kontiki_state::catalog::Catalog;
use kontiki_storage::id::{NodeId, PartitionId, ShardId};

use super::problems::{Problem, ProblemKind, format_list};
use super::survey::Reports;
use crate::describe::ClusterDescription;

/// The maximum number of damaged batches in a status report.
const REPORTED_MAX: usize = 256;
/// The maximum number of batches that get a problem of their own.
const NAMED_MAX: usize = 20;

/// A record batch that at least one node cannot read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedBatch {
    /// The name of the topic, queue or event store.
    pub topic: String,
    /// Whether the topic is a queue.
    pub is_queue: bool,
    partition: u32,
    base_offset: u64,
    last_offset: u64,
    shard: ShardId,
    nodes: Vec<NodeId>,
    is_lost: bool,
}

impl DamagedBatch {
    fn kind(&self) -> ProblemKind {
        if self.is_lost { ProblemKind::BatchLost } else { ProblemKind::BatchDamaged }
    }

    fn problem(&self) -> Problem {
        let Self { topic, partition, base_offset, last_offset, .. } = self;
        let owner = if self.is_queue {
            format!("queue {topic}")
        } else {
            format!("topic {topic}, partition {partition}")
        };
        let batch = format!("the batch at offsets {base_offset} to {last_offset} of {owner}");
        let nodes = format_list("node", &self.nodes);
        let (text, advice) = if self.is_lost {
            let advice = format!(
                "reads of these offsets fail. Check the disk of {nodes}. To give up these records \
                 and let consumers continue, run `kontiki topic skip-damaged {} --partition \
                 {partition} --offset {base_offset}` (docs/runbooks/damaged-batches.md)",
                quoted(topic)
            );
            (format!("{batch} is lost: no replica has an intact copy"), advice)
        } else {
            (format!("{batch} is damaged on {nodes}"), repair_advice(&nodes))
        };
        let (nodes, shards) = (self.nodes.clone(), vec![self.shard]);
        Problem { kind: self.kind(), text, advice, since_ms: 0, nodes, shards }
    }
}

fn repair_advice(nodes: &str) -> String {
    format!(
        "wait for the repair from another replica; if this persists, start the nodes that are \
         down. Check the disk of {nodes}"
    )
}

/// Quotes a name for a shell if necessary. AMQP clients may use any character in a queue's name.
fn quoted(name: &str) -> String {
    if name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it)) {
        return name.to_owned();
    }
    format!("'{}'", name.replace('\'', r"'\''"))
}

/// Converts this node's damaged batches for its status report, lost ones first.
pub(super) fn report(
    mut batches: Vec<kontiki_raft::DamagedBatch>,
) -> Vec<status_response::DamagedBatch> {
    batches.sort_by_key(|batch| (!batch.is_lost, batch.partition, batch.base_offset));
    let convert = |batch: kontiki_raft::DamagedBatch| status_response::DamagedBatch {
        partition: batch.partition.0,
        base_offset: batch.base_offset,
        last_offset: batch.last_offset,
        lost: batch.is_lost,
    };
    batches.into_iter().take(REPORTED_MAX).map(convert).collect()
}

/// Merges the reports of all nodes, lost batches first. Omits those of deleted topics.
pub(super) fn batches(catalog: &Catalog, reports: &Reports) -> Vec<DamagedBatch> {
    let mut merged = BTreeMap::new();
    for (node, report) in reports {
        for batch in &report.damaged_batches {
            let Some(at) = catalog.partition(PartitionId(batch.partition)) else { continue };
            let Some(topic) = catalog.topic(at.topic).filter(|it| it.is_active()) else { continue };
            let new = || DamagedBatch {
                topic: topic.name.clone(),
                is_queue: topic.queue.is_some(),
                partition: at.index,
                base_offset: batch.base_offset,
                last_offset: batch.last_offset,
                shard: at.shard,
                nodes: Vec::new(),
                is_lost: false,
            };
            let known = merged.entry((batch.partition, batch.base_offset)).or_insert_with(new);
            known.nodes.push(*node);
            known.is_lost |= batch.lost;
        }
    }
    let mut batches: Vec<DamagedBatch> = merged.into_values().collect();
    batches.sort_by_key(DamagedBatch::kind);
    batches
}

/// Returns one problem for each kind among `batches`, which are ordered by kind.
pub(super) fn summaries(batches: &[DamagedBatch]) -> impl Iterator<Item = Problem> {
    batches.chunk_by(|one, next| one.kind() == next.kind()).map(|batches| {
        let nodes: BTreeSet<NodeId> = batches.iter().flat_map(|it| &it.nodes).copied().collect();
        let shards: BTreeSet<ShardId> = batches.iter().map(|batch| batch.shard).collect();
        let (nodes, shards) = (Vec::from_iter(nodes), Vec::from_iter(shards));
        let subject = format!("record batches of {}", format_list("shard", &shards));
        let (text, advice) = if batches[0].is_lost {
            let advice = format!(
                "reads of their offsets fail. `kontiki cluster health` lists up to {NAMED_MAX} \
                 batches of the topics that you may describe, with the command that skips them"
            );
            (format!("{subject} are lost: no replica has an intact copy"), advice)
        } else {
            let nodes = format_list("node", &nodes);
            (format!("{subject} are damaged on {nodes}"), repair_advice(&nodes))
        };
        Problem { kind: batches[0].kind(), text, advice, since_ms: 0, nodes, shards }
    })
}

impl ClusterDescription {
    /// Gives the first damaged batches that a client may see a problem of their own, which names
    /// the topic and the offsets. The other batches stay summarized.
    pub fn name_damaged_batches(&mut self, may_see: impl Fn(&DamagedBatch) -> bool) {
        let mut others = std::mem::take(&mut self.damaged_batches);
        let named: Vec<_> = others.extract_if(.., |batch| may_see(batch)).take(NAMED_MAX).collect();
        let is_summary = |it: &mut Problem| {
            matches!(it.kind, ProblemKind::BatchLost | ProblemKind::BatchDamaged)
        };
        let replaced: Vec<Problem> = self.problems.extract_if(.., is_summary).collect();
        for problem in named.iter().map(DamagedBatch::problem).chain(summaries(&others)) {
            let summary = replaced.iter().find(|summary| summary.kind == problem.kind);
            let since_ms = summary.map_or(self.time_ms, |summary| summary.since_ms);
            self.problems.push(Problem { since_ms, ..problem });
        }
        self.problems.sort_by_key(|problem| problem.kind);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(topic: &str, is_lost: bool) -> DamagedBatch {
        DamagedBatch {
            topic: topic.to_owned(),
            is_queue: false,
            partition: 3,
            base_offset: 10,
            last_offset: 19,
            shard: ShardId(1),
            nodes: vec![NodeId(2)],
            is_lost,
        }
    }

    fn described(damaged_batches: Vec<DamagedBatch>) -> ClusterDescription {
        let problems = summaries(&damaged_batches).map(|it| Problem { since_ms: 7, ..it });
        let problems = problems.collect();
        ClusterDescription { problems, damaged_batches, ..ClusterDescription::unknown(NodeId(1)) }
    }

    #[test]
    fn only_visible_topics_are_named() {
        let mut description =
            described(vec![batch("secret", true), batch("it's", true), batch("logs", false)]);
        assert!(!format!("{:?}", description.problems).contains("secret"));
        description.name_damaged_batches(|batch| batch.topic != "secret");
        let texts: Vec<&str> = description.problems.iter().map(|it| it.text.as_str()).collect();
        let expected = [
            "the batch at offsets 10 to 19 of topic it's, partition 3 is lost: no replica has an \
             intact copy",
            "record batches of shard 1 are lost: no replica has an intact copy",
            "the batch at offsets 10 to 19 of topic logs, partition 3 is damaged on node 2",
        ];
        assert_eq!(texts, expected);
        let command = r"`kontiki topic skip-damaged 'it'\''s' --partition 3 --offset 10`";
        assert!(description.problems[0].advice.contains(command), "{description:?}");
        assert!(description.problems.iter().all(|problem| problem.since_ms == 7));
        assert!(!format!("{description:?}").contains("secret"));
    }

    #[test]
    fn the_number_of_problems_is_limited() {
        let mut description = described(vec![batch("logs", false); 100]);
        description.name_damaged_batches(|_| true);
        assert_eq!(description.problems.len(), NAMED_MAX + 1);
    }
}
