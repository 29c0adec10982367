//! Plans the replacement of lost replicas.

use kontiki_storage::id::{NodeId, ReplicaId};

use super::{Move, Spread};
use crate::Catalog;

/// Plans a new replica for each lost one: on the same node if it is active, otherwise on another.
/// If no node is eligible, the lost replica is dropped, since it is useless.
///
/// Skips shards that have lost all their replicas, because no move can repair them.
pub fn plan_repair(catalog: &Catalog) -> Vec<Move> {
    let mut spread = Spread::of(catalog);
    let mut moves = Vec::new();
    for placement in catalog.placements().filter(|placement| placement.founded) {
        let is_lost = |replica: &ReplicaId| placement.lost.contains(replica);
        if !placement.goal().iter().any(is_lost) || placement.voters.iter().all(is_lost) {
            continue;
        }
        let (lost, kept): (Vec<_>, Vec<_>) = placement.goal().iter().copied().partition(is_lost);
        let mut nodes: Vec<NodeId> = kept.iter().map(|replica| replica.node()).collect();
        let mut homeless = 0;
        for node in lost.iter().map(|replica| replica.node()) {
            if !spread.has(node) {
                homeless += 1;
            } else if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        for _ in 0..homeless {
            if let Some(node) = spread.best(&nodes) {
                spread.take(node);
                nodes.push(node);
            }
        }
        if !nodes.is_empty() {
            moves.push(Move::of(placement, nodes));
        }
    }
    moves
}
