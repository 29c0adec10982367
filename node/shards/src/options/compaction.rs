//! Settings for log compaction.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Settings for log compaction. A sweep is one compaction pass over a partition. A node runs at
/// most two at a time: one of a small partition and one of a large partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct CompactionOptions {
    /// Interval between checks for partitions that are due for compaction. 10 ..= 600,000; default
    /// 1,000.
    pub check_ms: u64,
    /// Memory for the key map of one sweep, allocated as needed; the default holds about 800,000
    /// keys. More keys take several sweeps. The keys of one batch are always mapped, even if they
    /// exceed the limit. At least 1 KiB; default 32 MiB.
    pub map_bytes_max: usize,
    /// Maximum size of a partition that counts as small, and so never waits for the sweep of a
    /// large one. Default 16 MiB.
    pub small_bytes_max: u64,
    /// Maximum time that all sweeps together spend reading and processing records, in percent of
    /// one core. 1 ..= 100; default 25.
    pub busy_percent_max: u32,
}

impl Default for CompactionOptions {
    fn default() -> Self {
        Self {
            check_ms: 1_000,
            map_bytes_max: 32 << 20,
            small_bytes_max: 16 << 20,
            busy_percent_max: 25,
        }
    }
}

impl CompactionOptions {
    /// Returns the name, value, minimum and maximum of each setting that has a range.
    pub(super) fn ranges(&self) -> [(&'static str, u64, u64, u64); 3] {
        [
            ("compaction.check_ms", self.check_ms, 10, 600_000),
            ("compaction.map_bytes_max", self.map_bytes_max as u64, 1 << 10, u64::MAX),
            ("compaction.busy_percent_max", self.busy_percent_max.into(), 1, 100),
        ]
    }
}
