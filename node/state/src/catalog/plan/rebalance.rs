//! Spreads replicas evenly over all nodes and racks.

use std::collections::BTreeMap;

use kontiki_storage::id::{NodeId, ShardId};

use super::disks::TARGET_PERCENT;
use super::planner::{DISK_PERCENT_MAX, Pace, Planner};
use super::{Blocker, Move, Observations};
use crate::catalog::{AutopilotMode, Catalog, MoveReason, Placement};

/// The shards that balancing may take from each node.
type MovableShards<'a> = BTreeMap<NodeId, BTreeMap<ShardId, &'a Placement>>;

/// Plans moves that bring each shard up to the replication factor, put its replicas in different
/// racks, and balance the replica count per node, as far as the available nodes allow. Pinned
/// shards move too, or get a move to their present nodes, which unpins them.
///
/// Skips shards that are moving, have no leader, or have lost replicas: plan again later.
pub fn plan_rebalance(catalog: &Catalog, observations: &Observations) -> Vec<Move> {
    let mut planner = Planner::new(catalog, observations, Pace::Immediate);
    planner.add_missing_replicas();
    planner.spread_across_racks();
    planner.balance();
    for placement in
        catalog.placements().filter(|it| it.is_pinned() && it.initialized && it.lost.is_empty())
    {
        planner.replace(placement, None, &[], MoveReason::Rebalance);
    }
    let is_change = |planned: &Move| {
        let placement = catalog.placement(planned.shard);
        placement.is_some_and(|it| it.is_pinned() || it.desired_nodes() != planned.nodes)
    };
    let moves = planner.finish().moves.into_iter().filter(is_change);
    moves.map(|planned| Move { reason: MoveReason::Rebalance, ..planned }).collect()
}

impl<'a> Planner<'a> {
    fn is_movable(&self, placement: &Placement) -> bool {
        let Some(observed) = self.observations.shards.get(&placement.shard) else { return false };
        let suits_autopilot =
            observed.lagging.is_empty() && !placement.is_pinned() && !self.is_planned(placement);
        placement.is_settled() && (self.pace == Pace::Immediate || suits_autopilot)
    }

    fn movable(&self) -> Vec<&'a Placement> {
        self.catalog.placements().filter(|placement| self.is_movable(placement)).collect()
    }

    /// Brings each shard up to the replication factor.
    pub(super) fn add_missing_replicas(&mut self) {
        let (factor, is_automatic) = (self.replication_factor(), self.pace == Pace::Gradual);
        for placement in self.movable() {
            let mut nodes = self.nodes(placement);
            let present = nodes.len();
            // The catalog regains its fifth voter: four in three racks do not survive each rack.
            let is_reduced = is_automatic && placement.shard == ShardId::CATALOG && present == 4;
            let wanted = if is_reduced { factor.max(5) } else { factor };
            let mut blocker = Blocker::NoNode;
            while nodes.len() < wanted {
                match self.target(placement.shard, &nodes, None, DISK_PERCENT_MAX) {
                    Ok(node) => nodes.push(node),
                    Err(found) => {
                        blocker = found;
                        break;
                    }
                }
            }
            // Two voters are less available than one, so that step is left to an operator.
            let is_fragile = is_automatic && nodes.len() == 2 && factor > 2;
            if nodes.len() > present && !is_fragile {
                self.try_replace(placement, None, &nodes[present..], MoveReason::TooFewReplicas);
            } else if present < factor.min(self.distribution.nodes().count()) {
                self.wait(placement, None, MoveReason::TooFewReplicas, blocker);
            }
        }
    }

    /// Moves replicas out of racks that hold several replicas of one shard, if a less crowded rack
    /// is available.
    pub(super) fn spread_across_racks(&mut self) {
        for placement in self.movable() {
            let mut sources = self.nodes(placement);
            sources.sort_by_key(|node| std::cmp::Reverse(self.distribution.replicas(*node)));
            for from in sources {
                let Some(to) = self.less_crowded_node(placement, from) else { continue };
                self.try_replace(placement, Some(from), &[to], MoveReason::SharedRack);
                if self.pace == Pace::Gradual {
                    break;
                }
            }
        }
    }

    fn less_crowded_node(&self, placement: &Placement, from: NodeId) -> Option<NodeId> {
        let mut nodes = self.nodes(placement);
        let crowding =
            Some(self.distribution.same_rack_count(from, &nodes)).filter(|it| *it > 0)?;
        let to = self.target(placement.shard, &nodes, Some(from), DISK_PERCENT_MAX).ok()?;
        nodes.retain(|node| *node != from);
        (self.distribution.same_rack_count(to, &nodes) < crowding).then_some(to)
    }

    /// Moves replicas to nodes that have at least two fewer. Every move makes the distribution more
    /// even, so this terminates.
    pub(super) fn balance(&mut self) {
        let catalog = self.catalog;
        let mut placements = self.movable();
        if catalog.balances_data_shards() || catalog.autopilot() == AutopilotMode::Balance {
            placements.retain(|placement| placement.shard != ShardId::CATALOG);
            let nodes = catalog.placement(ShardId::CATALOG).map(|it| self.nodes(it));
            self.distribution.exclude_catalog(nodes.unwrap_or_default());
        }
        let mut movable = MovableShards::new();
        for placement in placements {
            for node in self.nodes(placement) {
                movable.entry(node).or_default().insert(placement.shard, placement);
            }
        }
        // Waiting for the best target copies less than using the next best one.
        while let Some((placement, from, to)) = self.most_uneven(&movable)
            && self.try_replace(placement, Some(from), &[to], MoveReason::UnevenReplicas)
        {
            movable.entry(from).or_default().remove(&placement.shard);
            movable.entry(to).or_default().insert(placement.shard, placement);
        }
    }

    /// Returns the shard, source and target of the next balancing move. If only disk space prevents
    /// one, records it as waiting.
    fn most_uneven(
        &mut self,
        movable: &MovableShards<'a>,
    ) -> Option<(&'a Placement, NodeId, NodeId)> {
        let replicas = |node: NodeId| self.distribution.replicas(node);
        let mut order = Vec::from_iter(self.distribution.nodes());
        order.sort_by_cached_key(|node| (replicas(*node), self.is_receiving(*node)));
        let mut too_large = None;
        for &from in order.iter().rev() {
            let Some(shards) = movable.get(&from) else { continue };
            let targets = order.iter().take_while(|to| replicas(**to) + 2 <= replicas(from));
            for &to in targets.filter(|to| self.is_available(**to)) {
                for &placement in shards.values().filter(|it| self.may_exchange(it, from, to)) {
                    let fits = match self.pace {
                        Pace::Immediate => self.fits(placement.shard, to, DISK_PERCENT_MAX),
                        Pace::Gradual => self.fits_for_balance(placement.shard, from, to),
                    };
                    if fits {
                        return Some((placement, from, to));
                    }
                    let size = self.observations.bytes(placement.shard);
                    too_large = too_large.or(size.map(|_| (placement, from)));
                }
            }
        }
        let (placement, from) = too_large?;
        let blocker = Blocker::NoSpace(TARGET_PERCENT);
        self.wait(placement, Some(from), MoveReason::UnevenReplicas, blocker);
        None
    }

    /// Whether a replica may move between two nodes, without crowding a rack.
    fn may_exchange(&self, placement: &Placement, from: NodeId, to: NodeId) -> bool {
        let mut others = self.nodes(placement);
        others.retain(|node| *node != from);
        let crowding = |node| self.distribution.same_rack_count(node, &others);
        !others.contains(&to)
            && crowding(to) <= crowding(from)
            && self.is_movable(placement)
            && (self.pace == Pace::Immediate
                || !self.observations.was_abandoned(placement.shard, to))
    }
}
