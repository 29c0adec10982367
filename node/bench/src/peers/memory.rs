//! Tracks the peak memory use of processes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::stats::ResourceUsage;

/// The sampling interval of [`PeakMemory`].
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// The peak total resident memory of a set of processes and their descendants, sampled twice a
/// second.
#[derive(Debug)]
pub struct PeakMemory {
    bytes: Arc<AtomicU64>,
    sampler: JoinHandle<()>,
}

impl PeakMemory {
    /// Starts sampling the processes `roots` and their descendants.
    #[must_use]
    pub fn watch(roots: Vec<u32>) -> Self {
        let bytes = Arc::new(AtomicU64::new(0));
        let peak = Arc::clone(&bytes);
        let sampler = tokio::spawn(async move {
            loop {
                peak.fetch_max(ResourceUsage::of_trees(&roots).rss_bytes, Ordering::Relaxed);
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        });
        Self { bytes, sampler }
    }

    /// Returns the peak so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Drop for PeakMemory {
    fn drop(&mut self) {
        self.sampler.abort();
    }
}
