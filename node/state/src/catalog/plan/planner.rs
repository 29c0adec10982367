//! A plan under construction, and the choice of a replica's new node, which all rules share.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::id::{NodeId, ShardId};

use super::{
    Blocker, DiskUsage, Liveness, Move, NodeObservation, Observations, Plan, ReplicaDistribution,
    WaitingMove,
};
use crate::catalog::{Catalog, MoveReason, Placement};

/// No planned move fills a disk beyond this percentage, unless [`SPARE_BYTES`] remain free.
pub(super) const DISK_PERCENT_MAX: u8 = 90;
const SPARE_BYTES: u64 = 16 << 30;

/// Selects how many changes one plan may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// All changes at once, for an operator's command.
    Immediate,
    /// One change per shard, and one new replica per node, for the autopilot.
    Gradual,
}

pub(super) struct Planner<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) observations: &'a Observations,
    pub(super) pace: Pace,
    pub(super) distribution: ReplicaDistribution,
    /// The nodes that receive replicas in running or planned moves, with the size of those.
    incoming_bytes: BTreeMap<NodeId, u64>,
    /// The nodes that lose replicas in running or planned moves.
    pub(super) sources: BTreeSet<NodeId>,
    moves: BTreeMap<ShardId, Move>,
    waiting: Vec<WaitingMove>,
    suspension: Option<Blocker>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(catalog: &'a Catalog, observations: &'a Observations, pace: Pace) -> Self {
        let mut planner = Self {
            catalog,
            observations,
            pace,
            distribution: ReplicaDistribution::of(catalog),
            incoming_bytes: BTreeMap::new(),
            sources: catalog.placements().flat_map(Placement::leaving_nodes).collect(),
            moves: BTreeMap::new(),
            waiting: Vec::new(),
            suspension: None,
        };
        // A move without a leader copies nothing, and must not delay the repair of other shards.
        for placement in
            catalog.placements().filter(|it| observations.shards.contains_key(&it.shard))
        {
            placement.joining_nodes().for_each(|node| planner.reserve(placement.shard, node));
        }
        planner
    }

    pub(super) fn finish(self) -> Plan {
        Plan { moves: self.moves.into_values().collect(), waiting: self.waiting }
    }

    /// Makes all further moves wait, if there is a blocker.
    pub(super) fn suspend(&mut self, blocker: Option<Blocker>) {
        self.suspension = self.suspension.or(blocker);
    }

    pub(super) fn replication_factor(&self) -> usize {
        self.catalog.cluster().map_or(1, |cluster| cluster.replication_factor as usize)
    }

    /// Returns the nodes of a shard after its running and planned moves.
    pub(super) fn nodes(&self, placement: &Placement) -> Vec<NodeId> {
        let planned = self.moves.get(&placement.shard);
        planned.map_or_else(|| placement.desired_nodes(), |planned| planned.nodes.clone())
    }

    pub(super) fn is_planned(&self, placement: &Placement) -> bool {
        self.moves.contains_key(&placement.shard)
    }

    pub(super) fn is_available(&self, node: NodeId) -> bool {
        self.observations.nodes.get(&node).is_some_and(NodeObservation::is_available)
    }

    pub(super) fn is_receiving(&self, node: NodeId) -> bool {
        self.pace == Pace::Gradual && self.incoming_bytes.contains_key(&node)
    }

    /// Returns the usage of a node's disk after it has received its new replicas.
    pub(super) fn disk(&self, node: NodeId) -> Option<DiskUsage> {
        let disk = self.observations.nodes.get(&node)?.disk?;
        let incoming = self.incoming_bytes.get(&node).copied().unwrap_or(0);
        Some(DiskUsage { used_bytes: disk.used_bytes.saturating_add(incoming), ..disk })
    }

    /// Whether a replica leaves the node's disk at most `percent` full. A necessary move, whose
    /// limit is [`DISK_PERCENT_MAX`], does not wait for a shard of unknown or negligible size.
    pub(super) fn fits(&self, shard: ShardId, node: NodeId, percent: u8) -> bool {
        let is_necessary = percent == DISK_PERCENT_MAX;
        let Some(bytes) = self.observations.bytes(shard) else { return is_necessary };
        self.disk(node).is_none_or(|disk| {
            let has_spare = disk.excess(bytes.saturating_add(SPARE_BYTES), 100) == 0;
            disk.excess(bytes, percent) == 0
                || is_necessary && (has_spare || disk.is_negligible(bytes))
        })
    }

    /// Picks the node that joins `present`, in place of `from` if that is given. Prefers an unused
    /// rack, then few replicas. A rack that is down is awaited, and not replaced by a second
    /// replica in another rack.
    pub(super) fn target(
        &self,
        shard: ShardId,
        present: &[NodeId],
        from: Option<NodeId>,
        percent: u8,
    ) -> Result<NodeId, Blocker> {
        let distribution = &self.distribution;
        let others = Vec::from_iter(present.iter().copied().filter(|node| Some(*node) != from));
        let crowding = |node: NodeId| distribution.same_rack_count(node, &others);
        let mut nodes = Vec::from_iter(distribution.nodes().filter(|it| !present.contains(it)));
        let least = nodes.iter().copied().map(crowding).min().ok_or(Blocker::NoNode)?;
        let allowed = from.filter(|node| distribution.contains(*node)).map_or(least, crowding);
        nodes.retain(|node| crowding(*node) <= allowed);
        let first = *nodes.first().ok_or(Blocker::SharedRack)?;
        nodes.retain(|node| self.is_available(*node));
        nodes.first().ok_or(Blocker::Unavailable(first))?;
        nodes.retain(|node| self.fits(shard, *node, percent));
        // Restoring redundancy does not wait for another copy, which may be stuck.
        let is_urgent = from.is_some_and(|node| !self.is_available(node));
        let rank = |node: &NodeId| {
            let is_busy = self.is_receiving(*node);
            let has_failed = self.observations.was_abandoned(shard, *node);
            (
                has_failed,
                crowding(*node),
                is_urgent && is_busy,
                distribution.replicas(*node),
                is_busy,
            )
        };
        nodes.into_iter().min_by_key(rank).ok_or(Blocker::NoSpace(percent))
    }

    /// Plans to replace the replica on `from` by those on `to`, unless that has to wait. Returns
    /// whether it was planned.
    pub(super) fn try_replace(
        &mut self,
        placement: &Placement,
        from: Option<NodeId>,
        to: &[NodeId],
        reason: MoveReason,
    ) -> bool {
        let busy = to.iter().copied().find(|node| self.is_receiving(*node));
        let is_new = |node: &NodeId| self.observations.liveness(*node) != Some(Liveness::Up);
        let needs_uptime = self.pace == Pace::Gradual && reason != MoveReason::NodeDown;
        let new = to.iter().copied().find(is_new).filter(|_| needs_uptime);
        let blocker =
            self.suspension.or(new.map(Blocker::UnstableNode)).or(busy.map(Blocker::Receiving));
        match blocker {
            Some(blocker) => self.wait(placement, from, reason, blocker),
            None => self.replace(placement, from, to, reason),
        }
        blocker.is_none()
    }

    /// Plans to replace the replica on `from` by those on `to`.
    pub(super) fn replace(
        &mut self,
        placement: &Placement,
        from: Option<NodeId>,
        to: &[NodeId],
        reason: MoveReason,
    ) {
        let mut nodes = self.nodes(placement);
        if let Some(from) = from {
            nodes.retain(|node| *node != from);
            self.distribution.remove_replica(from);
            self.sources.insert(from);
        }
        for &node in to {
            nodes.push(node);
            self.distribution.add_replica(node);
            self.reserve(placement.shard, node);
        }
        self.moves.insert(placement.shard, Move::of(placement, nodes, reason));
    }

    pub(super) fn wait(
        &mut self,
        placement: &Placement,
        from: Option<NodeId>,
        reason: MoveReason,
        blocker: Blocker,
    ) {
        self.waiting.push(WaitingMove { shard: placement.shard, from, reason, blocker });
    }

    fn reserve(&mut self, shard: ShardId, node: NodeId) {
        let reserved = self.incoming_bytes.entry(node).or_default();
        *reserved = reserved.saturating_add(self.observations.bytes(shard).unwrap_or(0));
    }
}
