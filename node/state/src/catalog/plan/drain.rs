//! Plans the moves that drain a node.

use std::collections::BTreeSet;

use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use super::{Move, ReplicaDistribution};
use crate::catalog::Catalog;

/// The moves needed to drain a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrainPlan {
    /// Moves that can be proposed now.
    pub moves: Vec<Move>,
    /// Shards whose replica cannot be moved because no other node is eligible.
    pub blocked: Vec<ShardId>,
}

/// Plans to move every replica off `node`. If a replica has no eligible target, it is removed
/// instead, provided that its shard still meets the replication factor. That can apply to the
/// catalog, which starts with a replica on every initial node.
///
/// Skips shards that are not initialized yet, have a lost replica, or need one of the `unavailable`
/// nodes: plan again later.
pub fn plan_drain(catalog: &Catalog, node: NodeId, unavailable: &BTreeSet<NodeId>) -> DrainPlan {
    let factor = catalog.cluster().map_or(1, |cluster| cluster.replication_factor);
    let required = usize::try_from(factor).expect("the replication factor is at most 9");
    let mut distribution = ReplicaDistribution::of(catalog).with_unavailable(unavailable);
    let mut plan = DrainPlan::default();
    for placement in catalog.placements().filter(|placement| placement.initialized) {
        let desired: Vec<NodeId> =
            placement.desired_voters().iter().copied().map(ReplicaId::node).collect();
        let repairing =
            placement.desired_voters().iter().any(|replica| placement.lost.contains(replica));
        if !desired.contains(&node) || repairing {
            continue;
        }
        let mut nodes: Vec<NodeId> =
            desired.iter().copied().filter(|other| *other != node).collect();
        match distribution.best_node(&desired) {
            Some(other) if !distribution.is_available(other) => continue,
            Some(other) => {
                distribution.add_replica(other);
                nodes.push(other);
            }
            None if nodes.len() >= required => {}
            None => {
                plan.blocked.push(placement.shard);
                continue;
            }
        }
        distribution.remove_replica(node);
        plan.moves.push(Move::of(placement, nodes));
    }
    plan
}
