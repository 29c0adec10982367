//! Describes running and waiting replica moves, and the conditions that delay them.

use kontiki_proto::node::status_response;
use kontiki_state::catalog::plan::{Blocker, WaitingMove};
use kontiki_state::catalog::{Catalog, MoveReason, Placement};
use kontiki_storage::id::{NodeId, ShardId};

use crate::health::ClusterView;
use crate::{Options, ShardDescription};

const NO_LEADER: &str = "a leader with a quorum: start the shard's other nodes";

/// A replica move that is running or waiting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveDescription {
    /// The shard.
    pub shard: ShardId,
    /// The nodes that lose a replica.
    pub from: Vec<NodeId>,
    /// The nodes that get a replica; empty until the move starts.
    pub to: Vec<NodeId>,
    /// The [name](MoveReason::name) of the reason, or "unknown".
    pub reason: String,
    /// Whether the move has started.
    pub is_started: bool,
    /// The condition that delays the move, as a phrase that follows "waits for".
    pub waits_for: Option<String>,
    /// Whether the move is necessary, and may wait until an operator acts.
    pub is_blocked: bool,
}

/// Returns the running moves, followed by the waiting ones that the catalog's leader reports.
pub(crate) fn describe(
    catalog: &Catalog,
    shards: &[ShardDescription],
    view: &ClusterView,
) -> Vec<MoveDescription> {
    let leader = shards.iter().find(|it| it.shard == ShardId::CATALOG).and_then(|it| it.leader);
    let report = leader.and_then(|leader| view.reports.get(&leader));
    let waiting = report.map(|report| report.waiting_moves.as_slice()).unwrap_or_default();
    let running = |shard: &ShardDescription| {
        let placement = catalog.placement(shard.shard).filter(|_| !shard.moving.is_empty())?;
        let waits_for = delay(placement, shard, view);
        Some(MoveDescription {
            shard: shard.shard,
            from: placement.leaving_nodes().collect(),
            to: placement.joining_nodes().collect(),
            reason: placement.reason.map_or("unknown", MoveReason::name).to_owned(),
            is_started: true,
            is_blocked: waits_for.is_some(),
            waits_for,
        })
    };
    let mut moves = Vec::from_iter(shards.iter().filter_map(running));
    // The leader's report can be older than the start of a move. A running move already names a new
    // node that is down.
    let is_waiting = |it: &&status_response::WaitingMove| {
        catalog.placement(ShardId(it.shard)).is_some_and(|placement| {
            it.from_node.map(NodeId).is_none_or(|node| {
                let is_joining = placement.joining_nodes().any(|joining| joining == node);
                placement.desired_nodes().contains(&node) && (it.blocked || !is_joining)
            })
        })
    };
    moves.extend(waiting.iter().filter(is_waiting).map(|waiting| MoveDescription {
        shard: ShardId(waiting.shard),
        from: waiting.from_node.map(NodeId).into_iter().collect(),
        to: Vec::new(),
        reason: waiting.reason.clone(),
        is_started: false,
        waits_for: Some(waiting.waits_for.clone()),
        is_blocked: waiting.blocked,
    }));
    moves
}

/// Returns the condition that keeps a running move from finishing, if there is one.
fn delay(placement: &Placement, shard: &ShardDescription, view: &ClusterView) -> Option<String> {
    if !shard.has_quorum {
        return Some(NO_LEADER.to_owned());
    }
    let of_new_node = |node: NodeId| match view.reports.get(&node) {
        None => Some(format!("node {node}, which is unreachable")),
        Some(report) if report.disk_full => Some(format!("free space on node {node}")),
        Some(report) => report.disk_stalled.then(|| format!("the stalled disk of node {node}")),
    };
    let of_damage = |node: NodeId| {
        let mut replicas = view.reports.get(&node)?.shards.iter();
        let awaits_repair = replicas.any(|it| it.shard == shard.shard.0 && it.awaits_repair);
        awaits_repair.then(|| format!("the repair of a damaged batch on node {node}"))
    };
    let delay = placement.joining_nodes().find_map(of_new_node);
    delay.or_else(|| placement.desired_nodes().into_iter().find_map(of_damage))
}

/// Converts a waiting move for a status report.
pub(super) fn report(waiting: &WaitingMove, options: &Options) -> status_response::WaitingMove {
    let (down_s, up_s) = (options.node_down_ms / 1_000, options.node_up_ms / 1_000);
    let (needs_operator, waits_for) = match waiting.blocker {
        Blocker::NoNode => (true, "a node without a replica of the shard: add a node".to_owned()),
        Blocker::SharedRack => (
            true,
            "a node in a rack that the shard does not use: add one, or share a rack with `kontiki \
             cluster move-shard`"
                .to_owned(),
        ),
        Blocker::Unavailable(node) => {
            (true, format!("node {node}, which is down or cannot write: repair it, or add a node"))
        }
        Blocker::NoSpace(percent) => {
            (true, format!("a disk that stays below {percent}%: free space, or add a node"))
        }
        Blocker::NoLeader => (true, NO_LEADER.to_owned()),
        Blocker::StillConnected(node) => {
            (true, format!("a working network: only some nodes reach node {node}"))
        }
        Blocker::RecentlyDown(node) => {
            (false, format!("node {node} to recover within {down_s} s (cluster.node_down_ms)"))
        }
        Blocker::UnstableNode(node) => {
            (false, format!("node {node} to be up for {up_s} s (cluster.node_up_ms)"))
        }
        Blocker::MixedReleases => (false, "all nodes to run the same release".to_owned()),
        Blocker::Receiving(node) => (false, format!("node {node} to receive another replica")),
    };
    // Full disks have alerts of their own, and uneven counts endanger nothing.
    let is_optional = matches!(waiting.reason, MoveReason::UnevenReplicas | MoveReason::DiskUsage);
    status_response::WaitingMove {
        shard: waiting.shard.0,
        from_node: waiting.from.map(|node| node.0),
        reason: waiting.reason.name().to_owned(),
        waits_for,
        blocked: needs_operator && !is_optional,
    }
}
