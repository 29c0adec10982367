//! Tracks when a worker's leases expire. After that another consumer may have the message, so the
//! worker must not start processing it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Lease expiry times by receipt, shared by the worker loop and the settler.
#[derive(Debug, Clone)]
pub(super) struct Leases {
    lease: Duration,
    ends: Arc<Mutex<HashMap<String, Instant>>>,
}

impl Leases {
    pub(super) fn new(lease: Duration) -> Self {
        Self { lease, ends: Arc::default() }
    }

    /// Returns the lease duration.
    pub(super) fn length(&self) -> Duration {
        self.lease
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        self.ends.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records leases that were granted or extended at `since`.
    pub(super) fn renew<'a>(&self, receipts: impl Iterator<Item = &'a String>, since: Instant) {
        let end = since + self.lease;
        self.lock().extend(receipts.map(|receipt| (receipt.clone(), end)));
    }

    /// Removes the leases of expired or settled messages.
    pub(super) fn end<'a>(&self, receipts: impl Iterator<Item = &'a String>) {
        let mut ends = self.lock();
        for receipt in receipts {
            ends.remove(receipt);
        }
    }

    /// Whether a message is still leased to this worker, according to the local clock.
    pub(super) fn hold(&self, receipt: &str) -> bool {
        self.lock().get(receipt).is_some_and(|end| *end > Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_is_held_until_its_lease_ends_or_is_lost() {
        let leases = Leases::new(Duration::from_secs(30));
        let [a, b] = ["a", "b"].map(str::to_owned);
        leases.renew([&a, &b].into_iter(), Instant::now());
        tokio::time::advance(Duration::from_secs(20)).await;
        leases.renew([&a].into_iter(), Instant::now());
        tokio::time::advance(Duration::from_secs(10)).await;
        assert!(leases.hold("a") && !leases.hold("b"));
        leases.end([&a].into_iter());
        assert!(!leases.hold("a"));
    }
}
