//! Plans the replacement of lost replicas.

use kontiki_storage::id::{NodeId, ReplicaId};

use super::planner::{DISK_PERCENT_MAX, Planner};
use crate::catalog::{MoveReason, Placement};

impl Planner<'_> {
    /// Plans a replacement for each lost replica: on the same node if that node is active,
    /// otherwise on another, preferably an available one. If no node is eligible, the lost replica
    /// is only removed.
    ///
    /// Skips shards that have lost all their replicas, because no move can repair them. A starting
    /// shard has no data yet, and is always repaired, on its present nodes.
    pub(super) fn replace_lost_replicas(&mut self) {
        let catalog = self.catalog;
        for placement in
            catalog.placements().filter(|at| at.initialized || catalog.is_starting(at.shard))
        {
            let is_lost = |replica: &ReplicaId| placement.lost.contains(replica);
            if placement.initialized && placement.voters.iter().all(is_lost) {
                continue;
            }
            for lost in placement.desired_voters().iter().copied().filter(is_lost) {
                self.replace_lost_replica(placement, lost.node());
            }
        }
    }

    fn replace_lost_replica(&mut self, placement: &Placement, node: NodeId) {
        let present = self.nodes(placement);
        let to = if !placement.initialized || self.distribution.contains(node) {
            Some(node)
        } else {
            let available = self.target(placement.shard, &present, Some(node), DISK_PERCENT_MAX);
            available.ok().or_else(|| self.distribution.best_node(&present, &[]))
        };
        if to.is_some() || present.len() > 1 {
            self.replace(placement, Some(node), to.as_slice(), MoveReason::ReplicaLost);
        }
    }
}
