//! Plans the moves that relieve nearly full disks.

use kontiki_storage::id::{NodeId, ShardId};

use super::DiskUsage;
use super::planner::Planner;
use crate::catalog::{MoveReason, Placement};

/// A disk that is fuller than this percentage is relieved.
const HIGH_PERCENT: u8 = 80;
/// Relieving and balancing fill no disk beyond this percentage. The distance to [`HIGH_PERCENT`]
/// keeps replicas from moving back and forth.
pub(super) const TARGET_PERCENT: u8 = 70;

impl Planner<'_> {
    /// Moves one replica off each nearly full disk that is not already losing one.
    pub(super) fn relieve_disks(&mut self) {
        for (node, observed) in &self.observations.nodes {
            let is_shrinking = observed.is_freeing_space || self.sources.contains(node);
            if let Some(disk) = observed.disk.filter(|disk| disk.excess(0, HIGH_PERCENT) > 0)
                && !is_shrinking
                && self.distribution.contains(*node)
            {
                self.relieve(*node, disk);
            }
        }
    }

    fn relieve(&mut self, node: NodeId, disk: DiskUsage) {
        let size = |placement: &Placement| {
            let observed = self.observations.shards.get(&placement.shard)?;
            // The replica on the full disk may be unable to catch up.
            let is_movable = placement.shard != ShardId::CATALOG
                && placement.is_settled()
                && placement.replica_on(node).is_some()
                && !self.is_planned(placement)
                && observed.lagging.iter().all(|lagging| *lagging == node);
            observed.bytes.filter(|bytes| is_movable && !disk.is_negligible(*bytes))
        };
        let placements = self.catalog.placements();
        let mut candidates = Vec::from_iter(placements.filter_map(|it| Some((it, size(it)?))));
        // Prefer the smallest replica that suffices, and otherwise the largest.
        let needed = disk.excess(0, TARGET_PERCENT);
        candidates.sort_by_key(|(_, bytes)| (*bytes < needed, bytes.abs_diff(needed)));
        let (from, reason) = (Some(node), MoveReason::DiskUsage);
        let targets = candidates.into_iter().map(|(placement, _)| {
            (placement, self.target(placement.shard, &self.nodes(placement), from, TARGET_PERCENT))
        });
        match targets.min_by_key(|(_, target)| target.is_err()) {
            Some((placement, Ok(to))) => _ = self.try_replace(placement, from, &[to], reason),
            Some((placement, Err(blocker))) => self.wait(placement, from, reason, blocker),
            None => {}
        }
    }

    /// Whether a move that only evens out replica counts leaves the target enough space. Disks
    /// that other files fill equally, such as one that the nodes share, still take small replicas.
    pub(super) fn fits_for_balance(&self, shard: ShardId, from: NodeId, to: NodeId) -> bool {
        let is_neutral = || {
            let (source, target) = (self.disk(from)?, self.disk(to)?);
            let is_small = target.is_negligible(self.observations.bytes(shard)?);
            Some(is_small && target.percent() <= source.percent() + 1)
        };
        self.fits(shard, to, TARGET_PERCENT) || is_neutral() == Some(true)
    }
}
