//! Recognizes bulk writes, for which a second copy of the payloads costs more than a second sync.

use std::time::Duration;

use tokio::time::Instant;

/// Up to this rate (1 MB/s), and in bursts of up to this size, the cost of copies is negligible.
const LIGHT_BYTES_PER_US: u128 = 1;
const BURST_BYTES: u128 = 1 << 20;

/// The assumed speed of journaling (64 MB/s), including its CPU time.
const COPY_BYTES_PER_US: u128 = 64;

/// The duration of a larger sync depends on the disk's bandwidth. Counting it as latency would let
/// a saturated disk journal ever more.
const SAMPLE_BYTES_MAX: usize = 64 << 10;

/// Tracks the rate of payloads and the latency of the disk.
#[derive(Default)]
pub(super) struct BulkDetector {
    /// A leaky bucket of payload bytes, and the time of its last update.
    level: u128,
    updated: Option<Instant>,
    /// The durations of the last small syncs. The shortest has waited least for a CPU or other I/O.
    syncs: [Duration; 8],
}

impl BulkDetector {
    /// Counts the payload bytes of a commit. Returns whether the load is heavy, and journaling them
    /// would take longer than a sync.
    pub(super) fn is_bulk(&mut self, bytes: usize, now: Instant) -> bool {
        let elapsed = now - self.updated.replace(now).unwrap_or(now);
        let left = self.level.saturating_sub(elapsed.as_micros() * LIGHT_BYTES_PER_US);
        self.level = (left + bytes as u128).min(2 * BURST_BYTES);
        let latency = self.syncs.into_iter().min().unwrap_or_default();
        self.level > BURST_BYTES && bytes as u128 > latency.as_micros() * COPY_BYTES_PER_US
    }

    /// Records a sync of the engine after a write of `bytes`.
    pub(super) fn record_sync(&mut self, bytes: usize, duration: Duration) {
        if bytes <= SAMPLE_BYTES_MAX {
            self.syncs.rotate_right(1);
            self.syncs[0] = duration;
        }
    }
}
