//! The parameters of a run in which partitions move between shards.

use super::{FAULT_PROFILES, Profile, SeedParams};
use crate::workload::Workload;

/// Real time grows with the clients and the duration, and moves need many seeds. A run therefore is
/// short, and has each feature this much as often as a mixed run.
const FEATURE_PERCENT: u64 = 40;
const WORK_MS: u64 = 8_000;
const RESTORE_WORK_MS: u64 = 14_000;
const FAULT_INTERVAL_MS_MAX: u64 = 1_500;

pub(super) const CLIENTS: [Workload; 2] = [Workload::PartitionMover, Workload::PipelinedProducer];

/// Returns the profile that lends its faults and settings to a seed of `moves`.
pub(super) fn fault_profile(seed: u64) -> Profile {
    let index = seed as usize % (FAULT_PROFILES.len() + 1);
    FAULT_PROFILES.get(index).copied().unwrap_or(Profile::Restore)
}

impl Profile {
    /// Whether some seeds of the profile move partitions.
    pub fn moves_partitions(self, is_unmixed: bool) -> bool {
        self == Self::Moves || (self.is_general() && !is_unmixed)
    }
}

impl SeedParams {
    /// Keeps the faults and settings, and adds the mover and the clients of a few features.
    pub(super) fn with_moves(mut self, duration_ms: Option<u64>) -> Self {
        self.draw_features(FEATURE_PERCENT);
        self.add_missing(&CLIENTS);
        self.adjust_to_clients();
        let work_ms = if self.profile == Profile::Restore { RESTORE_WORK_MS } else { WORK_MS };
        self.work_ms = duration_ms.unwrap_or(work_ms);
        self.fault_interval_ms = self.fault_interval_ms.min(FAULT_INTERVAL_MS_MAX);
        self
    }
}
