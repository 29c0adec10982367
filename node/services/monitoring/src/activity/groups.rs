//! The lag of consumer groups in a sample.
//!
//! The lag metrics use the same stored positions, [`unread_offsets`] and counts of records, but ask
//! the leaders for the ends of the partitions. A sample has those already, so it can cover every
//! group, and needs requests only for partitions with transactions or compaction.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::Duration;

use kontiki_base::NameFilter;
use kontiki_base::discards::Reason;
use kontiki_log::offsets::{Unread, unread_offsets};
use kontiki_proto::node::activity_part::{Group, GroupTopic};
use kontiki_shards::{Node, is_ready_leader};
use kontiki_state::catalog::{Catalog, Topic};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use super::Throughput;
use super::missed::{Position, Reading};
use super::progress::{self, Delay, GroupProgress, Observation};
use super::readers::Readers;
use super::sample::Sample;
use crate::state::Monitoring;

/// Timeout for counting the records of all groups. After it, the lag is an [`estimate`].
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// Statistics of a consumer group.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupActivity {
    /// Group name.
    pub group: String,
    /// Number of members.
    pub members: u32,
    /// Whether the members' partitions are being reassigned.
    pub is_rebalancing: bool,
    /// Unread records in all of `topics`; `None` if there is no topic, or one has unknown lag.
    pub lag: Option<u64>,
    /// The topics in which the group has committed or to which it subscribes, sorted by name.
    pub topics: Vec<TopicLag>,
    /// Whether `topics` and `lag` omit topics that the client may not see.
    pub has_hidden_topics: bool,
}

/// A group's lag in one topic.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TopicLag {
    /// Topic name.
    pub topic: String,
    /// Unread records; `None` unless the leaders of all partitions reported. In a partition without
    /// a committed offset, all records are unread.
    pub lag: Option<u64>,
    /// Records produced to the topic per second; 0 until the counters have been read twice.
    pub records_in: f64,
    pub(crate) delay: Delay,
    /// Records that retention has deleted before the group read them, while they need attention.
    pub(crate) missed: u64,
}

impl GroupActivity {
    /// Returns `empty`, `rebalancing` or `stable`.
    pub fn state(&self) -> &'static str {
        match (self.members, self.is_rebalancing) {
            (0, _) => "empty",
            (_, true) => "rebalancing",
            (_, false) => "stable",
        }
    }

    /// Returns the group without the topics that `visible` hides; `None` if it hides none.
    pub(super) fn redact(&self, visible: &NameFilter) -> Option<Self> {
        if self.topics.iter().all(|one| visible.allows(&one.topic)) {
            return None;
        }
        let mut group = Self { has_hidden_topics: true, ..self.clone() };
        group.topics.retain(|one| visible.allows(&one.topic));
        group.lag = total(&group.topics);
        Some(group)
    }
}

pub(super) fn total(topics: &[TopicLag]) -> Option<u64> {
    if topics.is_empty() { None } else { topics.iter().map(|one| one.lag).sum() }
}

/// Returns a partition's id, and its offsets from the position `next` on.
fn sampled_unread(
    sample: &Sample,
    topic: &Topic,
    partition: u32,
    next: u64,
) -> Option<(u64, Range<u64>)> {
    let id = topic.partitions.get(partition as usize)?.partition.0;
    let (records, end) = sample.size(id)?;
    // An event store's log start never moves, and its jumps take offsets beyond its records.
    let start = if topic.settings().event_store { 0 } else { end.saturating_sub(records) };
    Some((id, unread_offsets(next, start..end)))
}

/// Asks the leaders of sparse partitions how many records the groups have not read.
pub(super) async fn count_backlogs(monitoring: &Monitoring, sample: &mut Sample) {
    let (keys, ranges): (Vec<(u64, u64)>, Vec<Unread>) =
        sparse_ranges(&monitoring.node, sample).into_iter().unzip();
    let backlogs = monitoring.log.backlogs(ranges, Instant::now() + COUNT_TIMEOUT).await;
    for (key, backlog) in keys.into_iter().zip(backlogs) {
        if let Ok(backlog) = backlog {
            sample.backlogs.insert(key, backlog.records);
            sample.busy += backlog.busy;
        }
    }
}

/// Returns the groups' unread offsets in sparse partitions, by partition id and position.
fn sparse_ranges(node: &Node, sample: &Sample) -> BTreeMap<(u64, u64), Unread> {
    let (sparse, mut ranges) = (sample.sparse_partitions(), BTreeMap::new());
    if sparse.is_empty() {
        return ranges;
    }
    for report in sample.groups().flat_map(|group| &group.topics) {
        node.catalog.read(|catalog| {
            let Some(topic) = catalog.topic_named(&report.topic) else { return };
            for (&partition, &next) in report.partitions.iter().zip(&report.offsets) {
                if let Some((id, offsets)) = sampled_unread(sample, topic, partition, next)
                    && sparse.contains(&id)
                    && !offsets.is_empty()
                {
                    let key = (id, offsets.start);
                    ranges.insert(key, Unread { topic: report.topic.clone(), partition, offsets });
                }
            }
        });
    }
    ranges
}

/// Returns the groups in a sample, sorted by name. `flows` is the throughput by topic id.
pub(super) fn from_sample(
    monitoring: &Monitoring,
    sample: &Sample,
    flows: &HashMap<u64, Throughput>,
) -> Vec<GroupActivity> {
    let readers = readers(monitoring, sample);
    let mut progress = monitoring.sampler.progress.lock();
    progress.begin(sample.at);
    let activity = |report: &Group| {
        let topics: Vec<TopicLag> = monitoring.node.catalog.read(|catalog| {
            let lag = |one| {
                let lag = topic_lag(catalog, sample, flows, (report, one), &mut progress)?;
                let topic = catalog.topic_named(&lag.topic)?;
                let missed =
                    observe_missed(sample, readers.as_ref(), topic, (report, one), &mut progress);
                Some(TopicLag { missed, ..lag })
            };
            report.topics.iter().filter_map(lag).collect()
        });
        GroupActivity {
            group: report.group.clone(),
            members: report.members,
            is_rebalancing: report.is_rebalancing,
            lag: total(&topics),
            topics,
            has_hidden_topics: false,
        }
    };
    let groups = sample.groups().map(activity).collect();
    // Every node follows all groups, but the counters of the nodes must add up. During an election,
    // each keeps the count, in case it becomes the leader.
    let unreported = &mut progress.missed.unreported;
    let leader = monitoring.node.router.leader(ShardId::CATALOG);
    if monitoring.node.raft.shard(ShardId::CATALOG).is_some_and(|it| is_ready_leader(&it)) {
        monitoring.node.discards.count(Reason::GroupMissed, std::mem::take(unreported));
    } else if leader.is_some_and(|node| !sample.unresponsive.contains(&node.0)) {
        *unreported = 0;
    }
    groups
}

/// Returns the partition ids and a group's positions in a topic, as if it were stopped. Omits the
/// partitions whose leaders have not reported.
fn positions(sample: &Sample, topic: &Topic, report: &GroupTopic) -> Vec<(u64, Position)> {
    let position = |(at, (&partition, &offset)): (usize, (&u32, &u64))| {
        let id = topic.partitions.get(partition as usize)?.partition.0;
        let committed = (offset, report.since_ms.get(at).copied().unwrap_or(0));
        let committed = report.uncommitted.binary_search(&partition).is_err().then_some(committed);
        let (expired, log_end) = (sample.expired(id), sample.size(id)?.1);
        Some((id, Position { partition, committed, reading: Reading::Stopped, expired, log_end }))
    };
    report.partitions.iter().zip(&report.offsets).enumerate().filter_map(position).collect()
}

/// Returns the clients in a sample; `None` if some may be missing.
fn readers<'a>(monitoring: &Monitoring, sample: &'a Sample) -> Option<Readers<'a>> {
    let mut readers = sample.has_all_readers(monitoring).then(|| Readers::new(sample.readers()))?;
    for group in sample.groups().filter(|group| group.members > 0) {
        for report in group.topics.iter().filter(|report| !report.is_former) {
            let found = monitoring.node.catalog.read(|catalog| {
                catalog.topic_named(&report.topic).map(|topic| positions(sample, topic, report))
            });
            for (id, position) in found.into_iter().flatten() {
                if position.expired.end > 0 && position.is_up_to_date() {
                    readers.up_to_date.entry(id).or_default().push(&group.group);
                }
            }
        }
    }
    Some(readers)
}

/// Returns the records of a topic that have expired while a group awaited them.
fn observe_missed(
    sample: &Sample,
    readers: Option<&Readers<'_>>,
    topic: &Topic,
    (group, report): (&Group, &GroupTopic),
    progress: &mut GroupProgress,
) -> u64 {
    let is_running = group.members > 0 || readers.is_some_and(|it| it.is_standalone(&group.group));
    let with_reading = |(id, position): (u64, Position)| {
        if position.is_up_to_date() {
            return position;
        }
        if !is_running {
            // A consumer without membership may commit only when it closes.
            let next = readers.and_then(|it| it.next_offset_after_query(&group.group, id));
            let is_ahead = position.committed.zip(next).is_some_and(|((at, _), next)| next > at);
            let reading = if is_ahead { Reading::Running(next) } else { Reading::Stopped };
            return Position { reading, ..position };
        }
        let running = |it: &Readers<'_>| Reading::Running(it.next_offset(&group.group, id));
        Position { reading: readers.map_or(Reading::Unknown, running), ..position }
    };
    let positions = Vec::from_iter(positions(sample, topic, report).into_iter().map(with_reading));
    let key = (group.group.clone(), topic.topic.0);
    // The subscriptions of joining members may not be known yet.
    let is_former = (group.members > 0 && !group.is_rebalancing).then_some(report.is_former);
    progress.missed.observe(key, sample.at, is_former, &positions)
}

/// Estimates the records in the last offsets of a partition that has `stored` records. Returns
/// `None` if the offsets may include a jump, which must not count as lag.
fn estimate(offsets: Range<u64>, stored: u64, may_jump: bool) -> Option<u64> {
    let is_unknown = may_jump && offsets.end > stored && !offsets.is_empty();
    (!is_unknown).then(|| stored.min(offsets.end - offsets.start))
}

/// Returns `None` if the topic was deleted after the report.
fn topic_lag(
    catalog: &Catalog,
    sample: &Sample,
    flows: &HashMap<u64, Throughput>,
    (group, report): (&Group, &GroupTopic),
    progress: &mut GroupProgress,
) -> Option<TopicLag> {
    let topic = catalog.topic_named(&report.topic)?;
    let (has_members, mut unread) = (group.members > 0, Vec::new());
    let count = |(&partition, &offset): (&u32, &u64)| {
        let (id, Range { start, end }) = sampled_unread(sample, topic, partition, offset)?;
        let may_jump = topic.settings().event_store && sample.is_sparse(id);
        let counted = sample.backlogs.get(&(id, start)).copied();
        let records = counted.or(estimate(start..end, sample.size(id)?.0, may_jump))?;
        if records > 0 && !report.is_former {
            let may_be_skipped =
                has_members && report.uncommitted.binary_search(&partition).is_ok();
            unread.push(progress::Unread { partition, offsets: offset..end, may_be_skipped });
        }
        Some(records)
    };
    let lag: Option<u64> = report.partitions.iter().zip(&report.offsets).map(count).sum();
    let records_in = flows.get(&topic.topic.0).map_or(0.0, |flow| flow.records_in);
    let delay = lag.map(|lag| {
        let seen = Observation { has_members, lag, records_in, unread };
        progress.observe((group.group.clone(), Some(topic.topic.0)), sample.at, seen)
    });
    Some(TopicLag {
        topic: report.topic.clone(),
        lag,
        records_in,
        delay: delay.unwrap_or_default(),
        missed: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::estimate;

    #[test]
    fn a_jump_is_never_estimated_as_lag() {
        let end = 1 << 50;
        assert_eq!(estimate(100..end, 101, true), None);
        assert_eq!(estimate(end..end, 101, true), Some(0));
        assert_eq!(estimate(100..101, 101, true), Some(1));
        assert_eq!(estimate(100..300, 101, false), Some(101));
    }
}
