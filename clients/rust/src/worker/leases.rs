//! Tracks when a worker's leases expire. After that another consumer may have the message, so the
//! worker must not start processing it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Lease expiry times by receipt, shared by the worker loop and the task that settles messages.
#[derive(Debug, Clone)]
pub(super) struct Leases {
    lease: Duration,
    expiries: Arc<Mutex<HashMap<String, Instant>>>,
}

impl Leases {
    pub(super) fn new(lease: Duration) -> Self {
        Self { lease, expiries: Arc::default() }
    }

    /// Returns the lease duration.
    pub(super) fn duration(&self) -> Duration {
        self.lease
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        self.expiries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records leases that were granted or extended at `since`.
    pub(super) fn renew<'a>(&self, receipts: impl Iterator<Item = &'a String>, since: Instant) {
        let end = since + self.lease;
        self.lock().extend(receipts.map(|receipt| (receipt.clone(), end)));
    }

    /// Removes the leases of expired or settled messages.
    pub(super) fn remove<'a>(&self, receipts: impl Iterator<Item = &'a String>) {
        let mut expiries = self.lock();
        for receipt in receipts {
            expiries.remove(receipt);
        }
    }

    /// Whether a message is still leased to this worker, according to the local clock.
    pub(super) fn is_held(&self, receipt: &str) -> bool {
        self.lock().get(receipt).is_some_and(|end| *end > Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_held_until_it_expires_or_is_removed() {
        let leases = Leases::new(Duration::from_secs(30));
        let [a, b] = ["a", "b"].map(str::to_owned);
        leases.renew([&a, &b].into_iter(), Instant::now());
        tokio::time::advance(Duration::from_secs(20)).await;
        leases.renew([&a].into_iter(), Instant::now());
        tokio::time::advance(Duration::from_secs(10)).await;
        assert!(leases.is_held("a") && !leases.is_held("b"));
        leases.remove([&a].into_iter());
        assert!(!leases.is_held("a"));
    }
}
