//! Plans the replacement of lost replicas.

use std::collections::BTreeSet;

use kontiki_storage::id::{NodeId, ReplicaId};

use super::{Move, ReplicaDistribution};
use crate::catalog::Catalog;

/// Plans a replacement for each lost replica: on the same node if that node is active, otherwise on
/// another, preferably not one of the `unavailable` nodes. If no node is eligible, the lost replica
/// is only removed.
///
/// Skips shards that have lost all their replicas, because no move can repair them. A starting
/// shard has no data yet, and is always repaired, on its present nodes.
pub fn plan_repair(catalog: &Catalog, unavailable: &BTreeSet<NodeId>) -> Vec<Move> {
    let mut distribution = ReplicaDistribution::of(catalog).with_unavailable(unavailable);
    let mut moves = Vec::new();
    for placement in
        catalog.placements().filter(|at| at.initialized || catalog.is_starting(at.shard))
    {
        let is_lost = |replica: &ReplicaId| placement.lost.contains(replica);
        let has_lost_data = placement.initialized && placement.voters.iter().all(is_lost);
        if !placement.desired_voters().iter().any(is_lost) || has_lost_data {
            continue;
        }
        if !placement.initialized {
            moves.push(Move::of(placement, placement.voters.iter().map(|it| it.node())));
            continue;
        }
        let (lost, healthy): (Vec<_>, Vec<_>) =
            placement.desired_voters().iter().copied().partition(is_lost);
        let mut nodes: Vec<NodeId> = healthy.iter().map(|replica| replica.node()).collect();
        let mut unplaced = 0;
        for node in lost.iter().map(|replica| replica.node()) {
            if !distribution.contains(node) {
                unplaced += 1;
            } else if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        for _ in 0..unplaced {
            if let Some(node) = distribution.best_node(&nodes) {
                distribution.add_replica(node);
                nodes.push(node);
            }
        }
        if !nodes.is_empty() {
            moves.push(Move::of(placement, nodes));
        }
    }
    moves
}
