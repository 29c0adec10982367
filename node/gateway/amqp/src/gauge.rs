//! A counter with a soft limit that tasks can wait on.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// A counter with a soft limit. Adding never fails: callers check or await capacity before
/// producing more.
#[derive(Debug)]
pub(crate) struct Gauge {
    used: AtomicUsize,
    limit: usize,
    freed: Notify,
}

/// A guard that counts an amount in a [`Gauge`] until it is dropped.
#[derive(Debug)]
pub(crate) struct GaugeGuard {
    gauge: Arc<Gauge>,
    amount: usize,
}

impl Gauge {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), limit, freed: Notify::new() })
    }

    pub(crate) fn add(self: &Arc<Self>, amount: usize) -> GaugeGuard {
        self.used.fetch_add(amount, Ordering::SeqCst);
        GaugeGuard { gauge: Arc::clone(self), amount }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::SeqCst)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.used() >= self.limit
    }

    /// Waits until the count is below the limit.
    pub(crate) async fn wait_for_capacity(&self) {
        loop {
            let freed = self.freed.notified();
            if !self.is_full() {
                return;
            }
            freed.await;
        }
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        let Gauge { used, limit, freed } = &*self.gauge;
        let before = used.fetch_sub(self.amount, Ordering::SeqCst);
        if before >= *limit && before - self.amount < *limit {
            freed.notify_waiters();
        }
    }
}
