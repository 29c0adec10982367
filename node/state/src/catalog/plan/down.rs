//! Plans the replacement of replicas on nodes that stay down. Those nodes remain members.

use kontiki_storage::id::{NodeId, ShardId};

use super::planner::{DISK_PERCENT_MAX, Planner};
use super::{Blocker, Liveness};
use crate::catalog::{MoveReason, Placement};

const REASON: MoveReason = MoveReason::NodeDown;

impl Planner<'_> {
    /// Redirects the moves whose new node is down or cannot write, and replaces one voter of each
    /// other shard that has one on a node that is down.
    pub(super) fn replace_down_nodes(&mut self) {
        for placement in self.catalog.placements().filter(|placement| placement.initialized) {
            // A running move does not need the voters that are down, so it finishes first.
            let (nodes, required) = match placement.target {
                Some(_) => (placement.joining_nodes().collect(), Liveness::Suspect),
                None => (placement.desired_nodes(), Liveness::Down),
            };
            for node in nodes {
                let Some(observed) = self.observations.nodes.get(&node) else { continue };
                if !self.distribution.contains(node) || self.is_planned(placement) {
                    continue;
                }
                if observed.liveness >= Liveness::RecentlyDown {
                    self.replace_down_node(placement, node, observed.liveness >= required);
                } else if observed.keeps_rejecting_writes
                    && placement.target.is_some()
                    && self.observations.shards.contains_key(&placement.shard)
                    && let Ok(to) = self.replacement(placement, node)
                {
                    self.replace(placement, Some(node), to.as_slice(), REASON);
                }
            }
        }
    }

    fn replace_down_node(&mut self, placement: &Placement, node: NodeId, is_due: bool) {
        let replacement = self.replacement(placement, node);
        let checked = match self.observations.shards.get(&placement.shard) {
            // Every restart in a cluster of three nodes would otherwise report blocked moves.
            _ if !is_due && replacement.is_err() => return,
            _ if !is_due => Err(Blocker::RecentlyDown(node)),
            None => Err(Blocker::NoLeader),
            Some(shard) if !shard.unreachable.contains(&node) => Err(Blocker::StillConnected(node)),
            Some(_) => replacement,
        };
        match checked {
            // Two redirected moves could otherwise each wait for a node that the other one uses.
            Ok(to) if placement.target.is_some() => {
                self.replace(placement, Some(node), to.as_slice(), REASON);
            }
            Ok(to) => _ = self.try_replace(placement, Some(node), to.as_slice(), REASON),
            Err(blocker) => self.wait(placement, Some(node), REASON, blocker),
        }
    }

    /// Returns the node that takes the place of `node`; `None` if the shard needs none.
    fn replacement(&self, placement: &Placement, node: NodeId) -> Result<Option<NodeId>, Blocker> {
        let present = self.nodes(placement);
        // Keeping the voter that was to leave copies nothing. The next plan may move it elsewhere.
        let mut leaving = placement.leaving_nodes().filter(|it| !present.contains(it));
        let can_stay = |it: &NodeId| self.distribution.contains(*it) && self.is_available(*it);
        if placement.joining_nodes().count() == 1
            && let Some(voter) = leaving.find(can_stay)
        {
            return Ok(Some(voter));
        }
        let is_surplus = self.is_surplus(placement, node);
        let target = self.target(placement.shard, &present, Some(node), DISK_PERCENT_MAX);
        target.map(Some).or_else(|blocker| if is_surplus { Ok(None) } else { Err(blocker) })
    }

    /// Whether the catalog, which starts with up to five voters, can do without the one on `node`.
    /// Four voters regain the fifth later. Three do not, so they must be in different racks.
    pub(super) fn is_surplus(&self, placement: &Placement, node: NodeId) -> bool {
        let mut others = self.nodes(placement);
        others.retain(|other| *other != node);
        let is_spread =
            others.iter().all(|it| self.distribution.same_rack_count(*it, &others) == 0);
        placement.shard == ShardId::CATALOG
            && !placement.is_pinned()
            && others.len() >= self.replication_factor().max(if is_spread { 3 } else { 4 })
    }
}
