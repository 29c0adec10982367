//! Sets the target placement of a shard's replicas, and records the voters that its Raft group
//! reports.

use std::collections::BTreeSet;

use kontiki_storage::batch::WriteBatch;
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use crate::catalog::cluster::REPLICATION_FACTOR_MAX;
use crate::catalog::{
    Catalog, FeatureLevel, MoveReason, NodeState, Placement, PlacementVersion, Reply,
};
use crate::rejection::Rejection;

pub(super) fn place(
    catalog: &mut Catalog,
    shard: ShardId,
    version: PlacementVersion,
    nodes: &[NodeId],
    reason: Option<MoveReason>,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let placement = placement_at_version(catalog, shard, version)?;
    if !placement.initialized && !catalog.is_starting(shard) {
        return Err(Rejection::ShardNotInitialized(shard));
    }
    let distinct = distinct_nodes(nodes)?;
    // Pinning a shard to its present nodes keeps the version from which this move was planned.
    let unpinned_only =
        [MoveReason::TooFewReplicas, MoveReason::SharedRack, MoveReason::UnevenReplicas];
    if placement.is_pinned() && reason.is_some_and(|reason| unpinned_only.contains(&reason)) {
        return Err(Rejection::PlacementChanged { shard, expected: version, current: version });
    }
    if placement.initialized {
        for node in &distinct {
            check_accepts_replica(catalog, placement, *node)?;
        }
    } else if !placement.voters.iter().map(|voter| voter.node()).eq(distinct.iter().copied()) {
        // On other nodes, a new group could serve while the old one still has a quorum.
        return Err(Rejection::ShardNotInitialized(shard));
    }

    let mut placement = placement.clone();
    let mut target: Vec<ReplicaId> = Vec::with_capacity(distinct.len());
    for node in distinct {
        // A starting shard keeps no replica, so that its old and new Raft groups cannot mix.
        let existing = placement.replica_on(node).filter(|_| placement.initialized);
        target.push(existing.unwrap_or_else(|| placement.issue(node)));
    }
    target.sort_unstable();
    let was_pinned = placement.is_pinned();
    let stays_pinned = was_pinned && reason != Some(MoveReason::Rebalance);
    let is_manual = reason == Some(MoveReason::Manual);
    let is_pinned = if is_manual { !is_only_choice(catalog, nodes)? } else { stays_pinned };
    placement.pinned = is_pinned.then_some(true);
    if placement.desired_voters() == target {
        if placement.is_pinned() != was_pinned {
            catalog.put_placement(placement, batch);
        }
        return Ok(Reply::Placed { version, target });
    }
    placement.reason = reason;
    if !placement.initialized {
        placement.voters.clone_from(&target);
    }
    // Raft may have completed a move that is canceled here, before its leader could report it.
    let level = catalog.require_cluster()?.feature_level;
    let needs_report = placement.target.is_some() && level >= FeatureLevel::CONFIRMED_CANCEL;
    let mut earlier = placement.replicas();
    placement.target = (target != placement.voters || needs_report).then(|| target.clone());
    if needs_report {
        earlier.retain(|it| !placement.is_assigned(*it) && !placement.lost.contains(it));
        placement.superseded = (!earlier.is_empty()).then_some(earlier);
    }
    placement.finish_change();
    let version = placement.version;
    catalog.put_placement(placement, batch);
    Ok(Reply::Placed { version, target })
}

fn distinct_nodes(nodes: &[NodeId]) -> Result<BTreeSet<NodeId>, Rejection> {
    let distinct: BTreeSet<NodeId> = nodes.iter().copied().collect();
    let limit =
        usize::try_from(REPLICATION_FACTOR_MAX).expect("the maximum replication factor fits usize");
    if distinct.is_empty() || distinct.len() != nodes.len() || nodes.len() > limit {
        let expected = format!("1 to {REPLICATION_FACTOR_MAX} distinct nodes");
        return Err(Rejection::invalid("nodes", nodes.len(), &expected));
    }
    Ok(distinct)
}

/// Whether `nodes` are all active nodes of a cluster that is smaller than its replication factor.
/// A pin would keep the shard under-replicated after the cluster has grown.
fn is_only_choice(catalog: &Catalog, nodes: &[NodeId]) -> Result<bool, Rejection> {
    let mut active = catalog.nodes().filter(|node| node.state == NodeState::Active);
    Ok(nodes.len() < catalog.require_cluster()?.replication_factor as usize
        && active.all(|node| nodes.contains(&node.spec.node)))
}

fn check_accepts_replica(
    catalog: &Catalog,
    placement: &Placement,
    node: NodeId,
) -> Result<(), Rejection> {
    let state = catalog.require_node(node)?.state;
    let permitted = match state {
        NodeState::Active => true,
        // A draining node may keep an existing replica until that replica is moved.
        NodeState::Draining => placement.replica_on(node).is_some(),
        NodeState::Removed => false,
    };
    if permitted {
        return Ok(());
    }
    let advice = "choose an active node".to_owned();
    Err(Rejection::NodeNotReady { node, state, advice })
}

pub(super) fn commit(
    catalog: &mut Catalog,
    shard: ShardId,
    version: PlacementVersion,
    voters: &[ReplicaId],
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let placement = placement_at_version(catalog, shard, version)?;
    let mut sorted = voters.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    if sorted.is_empty() || sorted.len() != voters.len() {
        return Err(Rejection::invalid(
            "voters",
            voters.len(),
            "at least one voter and no duplicates",
        ));
    }
    if let Some(replica) = sorted.iter().find(|replica| !placement.was_issued(**replica)) {
        return Err(Rejection::UnknownReplica { shard, replica: *replica });
    }
    if catalog.is_abandoned_group(shard, &sorted) {
        return Err(Rejection::UnknownReplica { shard, replica: sorted[0] });
    }

    let settled = placement.target.is_none() || placement.target.as_ref() == Some(&sorted);
    let unchanged = placement.voters == sorted && placement.initialized;
    if unchanged && placement.target.is_none() {
        return Ok(Reply::PlacementCommitted { version, settled: true });
    }
    if unchanged && !settled {
        return Ok(Reply::PlacementCommitted { version, settled: false });
    }
    let mut placement = placement.clone();
    placement.initialized = true;
    placement.voters = sorted;
    if settled {
        placement.target = None;
        placement.superseded = None;
    }
    placement.finish_change();
    let version = placement.version;
    catalog.put_placement(placement, batch);
    Ok(Reply::PlacementCommitted { version, settled })
}

pub(super) fn mark_lost(
    catalog: &mut Catalog,
    shard: ShardId,
    replica: ReplicaId,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let placement = catalog.require_placement(shard)?;
    if !placement.replicas().contains(&replica) {
        return Err(Rejection::UnknownReplica { shard, replica });
    }
    if !placement.lost.contains(&replica) {
        let mut placement = placement.clone();
        placement.lost.push(replica);
        placement.finish_change();
        catalog.put_placement(placement, batch);
    }
    Ok(Reply::Done)
}

fn placement_at_version(
    catalog: &Catalog,
    shard: ShardId,
    expected: PlacementVersion,
) -> Result<&Placement, Rejection> {
    let placement = catalog.require_placement(shard)?;
    if placement.version == expected {
        Ok(placement)
    } else {
        let current = placement.version;
        Err(Rejection::PlacementChanged { shard, expected, current })
    }
}
