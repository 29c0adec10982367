//! Plans the replacement of replicas that stay down. Their nodes remain members.

use kontiki_storage::id::{NodeId, ShardId};

use super::planner::{DISK_PERCENT_MAX, Planner};
use super::{Blocker, Liveness};
use crate::catalog::{MoveReason, Placement};

const REASON: MoveReason = MoveReason::NodeDown;

impl Planner<'_> {
    /// Redirects the moves whose new replica is down, and replaces one voter of each other shard
    /// that has one that is down, unless a running move can finish first.
    pub(super) fn replace_down_nodes(&mut self) {
        for placement in self.catalog.placements().filter(|placement| placement.initialized) {
            let joining = Vec::from_iter(placement.joining_nodes());
            let observations = self.observations;
            let outage = |node: &NodeId| observations.outage(placement.shard, *node);
            let is_stalled = joining.iter().any(|node| outage(node) >= Some(Liveness::Suspect));
            let mut nodes = placement.desired_nodes();
            // A running move needs only a majority of its target, so it usually finishes first.
            let down = nodes.iter().filter(|it| outage(it) == Some(Liveness::Down)).count();
            if placement.target.is_some() && (is_stalled || 2 * down < nodes.len()) {
                nodes.clone_from(&joining);
            }
            for node in nodes {
                let required =
                    if joining.contains(&node) { Liveness::Suspect } else { Liveness::Down };
                if !self.distribution.contains(node) || self.is_planned(placement) {
                    continue;
                }
                if let Some(outage) = outage(&node) {
                    self.replace_down_node(placement, node, outage >= required);
                } else if observations.liveness(node) >= Some(required) {
                    let has_leader = observations.shards.contains_key(&placement.shard);
                    let blocker =
                        if has_leader { Blocker::StillConnected(node) } else { Blocker::NoLeader };
                    self.wait(placement, Some(node), REASON, blocker);
                }
            }
            if is_stalled && !self.is_planned(placement) {
                self.abandon_for_repair(placement);
            }
        }
    }

    /// Gives up a stuck move that cannot be redirected, if a voter that is down can be replaced
    /// instead. The shard would otherwise lack that voter for as long as the move is stuck.
    fn abandon_for_repair(&mut self, placement: &Placement) {
        let Some(shard) = self.observations.shards.get(&placement.shard) else { return };
        if !placement.lost.is_empty() {
            return;
        }
        let mut nodes = Vec::from_iter(placement.voters.iter().map(|voter| voter.node()));
        let is_due = |node: &NodeId| shard.down.get(node) == Some(&Liveness::Down);
        let repair = nodes.iter().copied().filter(is_due).find_map(|from| {
            Some((from, self.target(placement.shard, &nodes, Some(from), DISK_PERCENT_MAX).ok()?))
        });
        let Some((from, to)) = repair else { return };
        nodes.retain(|node| *node != from);
        nodes.push(to);
        let desired = placement.desired_nodes();
        for node in desired.iter().filter(|node| !nodes.contains(node)) {
            self.replace(placement, Some(*node), &[], REASON);
        }
        for node in nodes.iter().filter(|node| !desired.contains(node)) {
            self.replace(placement, None, &[*node], REASON);
        }
    }

    fn replace_down_node(&mut self, placement: &Placement, node: NodeId, is_due: bool) {
        match self.replacement(placement, node) {
            // Every restart in a cluster of three nodes would otherwise report blocked moves.
            Err(_) if !is_due => {}
            Ok(_) if !is_due => {
                self.wait(placement, Some(node), REASON, Blocker::RecentlyDown(node))
            }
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
        let can_stay = |it: &NodeId| {
            self.distribution.contains(*it)
                && self.is_available(*it)
                && self.observations.outage(placement.shard, *it).is_none()
        };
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
