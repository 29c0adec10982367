//! The problems of replicas that have halted, because applying a log entry panicked, or because
//! their leader lacks entries that they have applied.

use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use super::problems::{Problem, ProblemKind, format_list};
use super::survey::Reports;
use crate::describe::{ReplicaState, ShardDescription};

/// The advice for an added shard that does not serve yet. It has no data to save, and cannot move.
const STARTING: &str = "report the log line `replica halted` as a bug, and upgrade the nodes one \
                        by one to a fixed version. The shard is starting and stores nothing yet, \
                        but backups wait for it";

/// The advice for a replica that may have the only copy of acknowledged records.
const ONLY_COPY: &str = "do not delete or rebuild this replica: the other nodes were probably \
                         started from older copies of their disks. Stop the node, and save its \
                         records with `kontiki recover` on its data directory alone";

/// A replica that its node reports as halted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HaltedReplica {
    pub(super) shard: ShardId,
    pub(super) replica: ReplicaId,
    /// The index of the entry that panicked.
    index: u64,
    /// Whether the replica has applied that entry, so that it cannot have panicked.
    is_applied: bool,
}

/// Returns the halted replicas of all reachable nodes, ordered by shard.
pub(super) fn replicas(reports: &Reports) -> Vec<HaltedReplica> {
    let statuses = reports.values().flat_map(|report| &report.shards);
    let halted = statuses.filter_map(|status| {
        let (shard, replica) = (ShardId(status.shard), ReplicaId(status.replica));
        let index = status.halted_index?;
        Some(HaltedReplica { shard, replica, index, is_applied: status.applied_index >= index })
    });
    let mut halted: Vec<HaltedReplica> = halted.collect();
    halted.sort_unstable();
    halted
}

/// Returns one problem for each shard with halted replicas. The panic's message is left to the
/// node's log, because it may contain users' data.
pub(super) fn problems(
    serving: &[ShardDescription],
    starting: &[ShardDescription],
    halted: &[HaltedReplica],
) -> Vec<Problem> {
    let problem = |replicas: &[HaltedReplica]| {
        let id = replicas.first()?.shard;
        let shard = serving.iter().chain(starting).find(|shard| shard.shard == id)?;
        let index = replicas.iter().map(|one| one.index).min()?;
        let nodes: Vec<NodeId> = replicas.iter().map(|one| one.replica.node()).collect();
        let is_only_copy = replicas.iter().any(|one| one.is_applied);
        let cause = if is_only_copy {
            format!("its leader lacks the committed log entry {index}")
        } else {
            format!("applying log entry {index} panicked")
        };
        let text = format!("shard {id} has halted on {}: {cause}", format_list("node", &nodes));
        let kind =
            if shard.is_halted() { ProblemKind::ShardHalted } else { ProblemKind::ReplicaHalted };
        let advice = if is_only_copy {
            ONLY_COPY.to_owned()
        } else if starting.contains(shard) {
            STARTING.to_owned()
        } else {
            advice(shard, &nodes, serving)
        };
        Some(Problem { kind, text, advice, since_ms: 0, nodes, shards: vec![id] })
    };
    halted.chunk_by(|one, next| one.shard == next.shard).filter_map(problem).collect()
}

/// Whether a majority of the shard's voters is caught up on nodes other than `nodes`.
fn has_quorum_without(shard: &ShardDescription, nodes: &[NodeId]) -> bool {
    let others = shard.replicas.iter().filter(|one| !nodes.contains(&one.node));
    others.filter(|one| one.state == ReplicaState::CaughtUp).count() * 2 > shard.replicas.len()
}

fn advice(shard: &ShardDescription, halted: &[NodeId], all: &[ShardDescription]) -> String {
    if shard.is_halted() {
        return "do not delete any data directory. Report the log line `replica halted` as a bug, \
                and upgrade the nodes one by one to a fixed version: the shard then continues \
                without loss. Without one, stop the nodes, save the state before that entry with \
                `kontiki recover`, and restore it into a new cluster"
            .to_owned();
    }
    let nodes = format_list("node", halted);
    let restart = format!(
        "report the log line `replica halted` as a bug, and restart {nodes}, with a fixed version \
         if there is one"
    );
    // Rebuilding the catalog's replica also deletes the node's replicas of all other shards.
    let is_catalog = shard.shard == ShardId::CATALOG;
    let is_needed = is_catalog && !all.iter().all(|one| has_quorum_without(one, halted));
    if shard.leader.is_none() || is_needed {
        return format!("{restart}; do not delete any data directory");
    }
    // A replica may also halt for its leader's missing entries before it has applied them.
    let restart = format!(
        "{restart}; if that line says that the leader lacks records, first save them with \
         `kontiki recover`"
    );
    // A node whose catalog has halted never learns of a move.
    if is_catalog {
        return format!("{restart}; to rebuild the replica, restart with an empty data directory");
    }
    let command = |nodes: Vec<String>| {
        format!("`kontiki cluster move-shard {} --to {}`", shard.shard, nodes.join(","))
    };
    let others = shard.voters.iter().filter(|node| !halted.contains(node));
    format!(
        "{restart}; to rebuild the replica, run {}, wait for the move, and run {}",
        command(others.map(ToString::to_string).collect()),
        command(shard.voters.iter().map(ToString::to_string).collect())
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::describe::ReplicaDescription;
    use crate::describe::ReplicaState::{CaughtUp, Halted, Unreachable};

    fn shard(id: u32, states: &[ReplicaState]) -> ShardDescription {
        let replica = |(node, state): (u32, &ReplicaState)| ReplicaDescription {
            node: NodeId(node),
            state: *state,
        };
        let replicas: Vec<ReplicaDescription> = (1..).zip(states).map(replica).collect();
        ShardDescription {
            shard: ShardId(id),
            leader: Some(NodeId(2)),
            term: 1,
            voters: replicas.iter().map(|one| one.node).collect(),
            moving: Vec::new(),
            partitions: 0,
            replicas,
            copies: Vec::new(),
            size_bytes: None,
            is_moved_automatically: false,
            is_pinned: false,
            replicas_wanted: 3,
            has_quorum: true,
            at_risk: false,
            under_replicated: false,
        }
    }

    #[test]
    fn a_starting_shard_that_has_halted_is_reported() {
        let replica = ReplicaId::new(NodeId(1), 1);
        let halted = [HaltedReplica { shard: ShardId(5), replica, index: 2, is_applied: false }];
        let found = problems(&[shard(0, &[CaughtUp])], &[shard(5, &[Halted])], &halted);
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].kind, ProblemKind::ShardHalted);
        assert_eq!(found[0].text, "shard 5 has halted on node 1: applying log entry 2 panicked");
        assert_eq!(found[0].advice, STARTING);
    }

    #[test]
    fn a_replica_with_entries_that_its_leader_lacks_is_not_to_be_rebuilt() {
        let replica = ReplicaId::new(NodeId(1), 1);
        let halted = [HaltedReplica { shard: ShardId(0), replica, index: 9, is_applied: true }];
        let found = problems(&[shard(0, &[Halted, CaughtUp, CaughtUp])], &[], &halted);
        assert!(found[0].text.ends_with("lacks the committed log entry 9"), "{found:?}");
        assert_eq!(found[0].advice, ONLY_COPY);
    }

    #[test]
    fn an_empty_directory_is_advised_only_if_no_shard_needs_the_node() {
        let advice_with = |data: &[ReplicaState]| {
            let all = [shard(0, &[Halted, CaughtUp, CaughtUp]), shard(1, data)];
            advice(&all[0], &[NodeId(1)], &all)
        };
        assert!(advice_with(&[CaughtUp; 3]).ends_with("an empty data directory"));
        assert!(advice_with(&[CaughtUp]).ends_with("do not delete any data directory"));
        for data in [[Halted; 3], [CaughtUp, CaughtUp, Unreachable]] {
            assert!(advice_with(&data).ends_with("do not delete any data directory"));
        }
    }
}
