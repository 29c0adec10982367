//! Tracks the peak memory use of processes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::stats::Cost;

/// The sampling interval of [`PeakMemory`].
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The peak total resident memory of a set of processes and their descendants, sampled twice a
/// second.
#[derive(Debug)]
pub struct PeakMemory {
    bytes: Arc<AtomicU64>,
    looking: JoinHandle<()>,
}

impl PeakMemory {
    /// Starts sampling the processes `roots` and their descendants.
    #[must_use]
    pub fn watch(roots: Vec<u32>) -> Self {
        let bytes = Arc::new(AtomicU64::new(0));
        let peak = Arc::clone(&bytes);
        let looking = tokio::spawn(async move {
            loop {
                peak.fetch_max(Cost::of_trees(&roots).rss_bytes, Ordering::Relaxed);
                tokio::time::sleep(LOOK_EVERY).await;
            }
        });
        Self { bytes, looking }
    }

    /// Returns the peak so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Drop for PeakMemory {
    fn drop(&mut self) {
        self.looking.abort();
    }
}
