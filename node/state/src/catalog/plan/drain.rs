//! Plans the moves that drain a node.

use kontiki_storage::id::{NodeId, ShardId};

use super::planner::{DISK_PERCENT_MAX, Pace, Planner};
use super::{Blocker, Liveness, Move, Observations};
use crate::catalog::{Catalog, MoveReason};

/// The moves needed to drain a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrainPlan {
    /// Moves that can be proposed now.
    pub moves: Vec<Move>,
    /// Shards whose replica cannot be moved because no other node is eligible.
    pub blocked: Vec<ShardId>,
}

/// Returns the effect of draining a node, which may still be active.
pub fn plan_drain(catalog: &Catalog, node: NodeId, observations: &Observations) -> DrainPlan {
    let mut planner = Planner::new(catalog, observations, Pace::Immediate);
    planner.drain(node);
    let plan = planner.finish();
    let blocked = plan.waiting.iter().filter(|waiting| waiting.blocker == Blocker::NoNode);
    DrainPlan { blocked: blocked.map(|waiting| waiting.shard).collect(), moves: plan.moves }
}

impl Planner<'_> {
    /// Plans to move every replica off `node`. If a replica has no eligible target, it is removed
    /// instead, provided that its shard still meets the replication factor. That can apply to the
    /// catalog, which starts with a replica on every initial node.
    ///
    /// Skips shards that are not initialized yet or have a lost replica: plan again later.
    pub(super) fn drain(&mut self, node: NodeId) {
        let (from, reason) = (Some(node), MoveReason::NodeRemoval);
        for placement in self.catalog.placements().filter(|placement| placement.initialized) {
            let present = self.nodes(placement);
            let is_repairing =
                placement.desired_voters().iter().any(|replica| placement.lost.contains(replica));
            if !present.contains(&node) || is_repairing {
                continue;
            }
            match self.target(placement.shard, &present, from, DISK_PERCENT_MAX) {
                Ok(to) => self.replace(placement, from, &[to], reason),
                Err(Blocker::NoNode) if present.len() > self.replication_factor() => {
                    self.replace(placement, from, &[], reason);
                }
                Err(Blocker::Unavailable(to))
                    if self.observations.liveness(to) >= Some(Liveness::Suspect)
                        && self.is_surplus(placement, node) =>
                {
                    self.replace(placement, from, &[], reason);
                }
                Err(blocker) => self.wait(placement, from, reason, blocker),
            }
        }
    }
}
