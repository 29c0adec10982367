//! The problems of replicas that have halted, because applying a log entry panicked.

use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use super::problems::{Problem, ProblemKind, format_list};
use super::survey::Reports;
use crate::describe::ShardDescription;

/// A replica that its node reports as halted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HaltedReplica {
    pub(super) shard: ShardId,
    pub(super) replica: ReplicaId,
    /// The index of the entry that panicked.
    index: u64,
}

/// Returns the halted replicas of all reachable nodes, ordered by shard.
pub(super) fn replicas(reports: &Reports) -> Vec<HaltedReplica> {
    let statuses = reports.values().flat_map(|report| &report.shards);
    let halted = statuses.filter_map(|status| {
        let (shard, replica) = (ShardId(status.shard), ReplicaId(status.replica));
        Some(HaltedReplica { shard, replica, index: status.halted_index? })
    });
    let mut halted: Vec<HaltedReplica> = halted.collect();
    halted.sort_unstable();
    halted
}

/// Returns one problem for each shard with halted replicas. The panic's message is left to the
/// node's log, because it may contain users' data.
pub(super) fn problems(shards: &[ShardDescription], halted: &[HaltedReplica]) -> Vec<Problem> {
    let problem = |replicas: &[HaltedReplica]| {
        let id = replicas.first()?.shard;
        let shard = shards.iter().find(|shard| shard.shard == id)?;
        let index = replicas.iter().map(|one| one.index).min()?;
        let nodes: Vec<NodeId> = replicas.iter().map(|one| one.replica.node()).collect();
        let text = format!(
            "shard {id} has halted on {}: applying log entry {index} panicked",
            format_list("node", &nodes)
        );
        let kind =
            if shard.is_halted() { ProblemKind::ShardHalted } else { ProblemKind::ReplicaHalted };
        let advice = advice(shard, &nodes);
        Some(Problem { kind, text, advice, since_ms: 0, nodes, shards: vec![id] })
    };
    halted.chunk_by(|one, next| one.shard == next.shard).filter_map(problem).collect()
}

fn advice(shard: &ShardDescription, halted: &[NodeId]) -> String {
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
    if shard.leader.is_none() {
        return format!("{restart}; do not delete any data directory");
    }
    // A node whose catalog has halted never learns of a move.
    if shard.shard == ShardId::CATALOG {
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
