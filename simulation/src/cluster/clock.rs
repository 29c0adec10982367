//! A node's clock: the simulated time plus the offset and drift that faults inject.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use crate::entropy::EPOCH_S;
use crate::trace::Trace;

/// A node's clock, shared by all clones.
#[derive(Clone)]
pub struct NodeClock {
    trace: Trace,
    offset_ms: Arc<AtomicI64>,
    /// Rate error in parts per million; positive if the clock runs fast.
    drift_ppm: Arc<AtomicI64>,
}

impl NodeClock {
    /// Creates a clock without offset or drift.
    pub fn new(trace: Trace) -> Self {
        Self { trace, offset_ms: Arc::default(), drift_ppm: Arc::default() }
    }

    /// Steps the clock forward, or backward if `ms` is negative.
    pub fn jump(&self, ms: i64) {
        self.offset_ms.fetch_add(ms, Ordering::Relaxed);
    }

    /// Sets the clock's rate error from now on, in parts per million.
    pub fn drift(&self, ppm: i64) {
        let now = i64::try_from(self.trace.now()).expect("simulated time fits in i64");
        let before = self.drift_ppm.swap(ppm, Ordering::Relaxed);
        // Keep the offset that the previous drift has accumulated.
        self.offset_ms.fetch_add(now * (before - ppm) / 1_000_000, Ordering::Relaxed);
    }

    /// Resets the offset and the drift to zero.
    pub fn correct(&self) {
        self.offset_ms.store(0, Ordering::Relaxed);
        self.drift_ppm.store(0, Ordering::Relaxed);
    }

    /// Whether the clock has neither offset nor drift.
    pub fn is_accurate(&self) -> bool {
        self.offset_ms.load(Ordering::Relaxed) == 0 && self.drift_ppm.load(Ordering::Relaxed) == 0
    }

    /// Returns the node's wall-clock time in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> i64 {
        let now = i64::try_from(self.trace.now()).expect("simulated time fits in i64");
        let drift = now * self.drift_ppm.load(Ordering::Relaxed) / 1_000_000;
        let epoch = i64::try_from(EPOCH_S * 1_000).expect("the epoch fits in i64");
        epoch + now + drift + self.offset_ms.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_jumps_drifts_and_is_corrected() {
        let trace = Trace::default();
        let clock = NodeClock::new(trace.clone());
        let epoch = clock.now_ms();
        trace.set_now(10_000);
        clock.jump(-3_000);
        clock.drift(100_000);
        assert_eq!(clock.now_ms() - epoch, 7_000);
        trace.set_now(20_000);
        assert_eq!(clock.now_ms() - epoch, 18_000);
        clock.drift(0);
        assert_eq!(clock.now_ms() - epoch, 18_000);
        assert!(!clock.is_accurate());
        clock.correct();
        assert!(clock.is_accurate());
        assert_eq!(clock.now_ms() - epoch, 20_000);
    }
}
