//! The problems of unreachable nodes, and of the shards that have no quorum without them.
//!
//! A node that this one cannot reach may still respond to others. Restarting it would not help,
//! and could cost its side of the network a quorum, so the advice depends on who hears it.

use kontiki_storage::id::{NodeId, ShardId};

use super::{AffectedShards, FIND_SHORTAGE, Problem, ProblemKind, RECOVER, format_list};
use crate::describe::{ClusterDescription, ReplicaState, ShardDescription};

/// Reports the shards without a quorum. Only those that have lost too many connections or replicas
/// get the advice for a disaster.
pub(super) fn quorum_problems(
    description: &ClusterDescription,
    late: &[NodeId],
    heard: &[NodeId],
    problems: &mut Vec<Problem>,
) {
    let lacks_quorum = |shard: &ShardDescription| !shard.has_quorum && !shard.is_halted();
    let is_slow = |shard: &ShardDescription| {
        let states = shard.replicas.iter().map(|replica| replica.state);
        let failed =
            states.filter(|it| matches!(it, ReplicaState::Halted | ReplicaState::Rebuilding));
        let disconnected = shard.unreachable_nodes().filter(|node| !late.contains(node)).count();
        2 * (failed.count() + disconnected) < shard.replicas.len()
    };
    if let Some(mut group) =
        AffectedShards::matching(description, |it| lacks_quorum(it) && !is_slow(it))
    {
        group.unreachable.retain(|node| !late.contains(node));
        let has = group.text("has", "have");
        let text = format!("{has} no quorum: too many nodes are unreachable");
        let advice = quorum_advice(&group.unreachable, heard);
        problems.push(group.problem(ProblemKind::NoQuorum, text, advice));
    }
    if let Some(group) = AffectedShards::matching(description, |it| lacks_quorum(it) && is_slow(it))
    {
        let has = group.text("has", "have");
        let text = format!("{has} no quorum: enough nodes are connected, but they respond late");
        problems.push(group.problem(ProblemKind::NoQuorum, text, FIND_SHORTAGE));
    }
}

fn quorum_advice(unreachable: &[NodeId], heard: &[NodeId]) -> String {
    let silent = Vec::from_iter(unreachable.iter().filter(|node| !heard.contains(node)));
    if silent.is_empty() && !unreachable.is_empty() {
        return format!(
            "repair the network, and stop no node: other nodes still reach {}, and may have a \
             quorum (docs/runbooks/unfit-node.md)",
            format_list("node", unreachable)
        );
    }
    format!(
        "restart {}, or repair the network; these shards cannot be read or written until enough \
         nodes are reachable with their data. {RECOVER}",
        format_list("node", &silent)
    )
}

/// Returns the advice for an unreachable node.
pub(super) fn node_advice(id: NodeId, description: &ClusterDescription, is_heard: bool) -> String {
    let is_needed = |shard: &ShardDescription| {
        !shard.has_quorum && (shard.shard == ShardId::CATALOG || shard.voters.contains(&id))
    };
    if is_heard {
        format!(
            "repair the network or the firewall between it and node {}: it is running, and other \
             nodes reach it",
            description.observer
        )
    } else if description.shards.iter().any(is_needed) {
        "restart the node with its data, or repair the network; it cannot be removed or replaced \
         while shards have no quorum"
            .to_owned()
    } else {
        format!(
            "restart the node, or repair the network; if the node is permanently lost, run \
             `kontiki cluster remove-node {id}` (in a three-node cluster, add a new node first)"
        )
    }
}
