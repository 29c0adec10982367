//! Exponential backoff with jitter, so that many clients do not retry at the same time.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use crate::Options;

/// Computes the retry delay from the number of consecutive failures.
#[derive(Debug, Clone)]
pub(crate) struct Backoff {
    ms_min: u64,
    ms_max: u64,
    failures: u32,
}

impl Backoff {
    pub(crate) fn new(options: &Options) -> Self {
        let (ms_min, ms_max) = (options.retry_backoff_ms_min, options.retry_backoff_ms_max);
        Self { ms_min, ms_max, failures: 0 }
    }

    /// Resets the delay to its minimum after a success.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }

    /// Counts a failure and returns the next delay, which is at least `floor_ms`.
    pub(crate) fn next(&mut self, floor_ms: u32) -> Duration {
        let doubled = self.ms_min.saturating_mul(1 << self.failures.min(16));
        self.failures = self.failures.saturating_add(1);
        let ms = doubled.min(self.ms_max);
        // Jitter: 50% to 100% of the delay. The keys of a new hasher are random enough for this.
        let jitter = RandomState::new().build_hasher().finish() % (ms / 2 + 1);
        Duration::from_millis((ms - jitter).max(u64::from(floor_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_grows_up_to_the_limit_and_resets() {
        let mut backoff = Backoff::new(&Options::default());
        let delays: Vec<u128> = (0..10).map(|_| backoff.next(0).as_millis()).collect();
        assert!((10..=20).contains(&delays[0]), "{delays:?}");
        assert!((500..=1000).contains(&delays[9]), "{delays:?}");
        backoff.reset();
        assert!(backoff.next(0).as_millis() <= 20);
        assert_eq!(backoff.next(700).as_millis(), 700);
    }
}
