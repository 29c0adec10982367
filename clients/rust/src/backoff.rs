//! Exponential backoff with jitter, so that many clients do not retry at the same time.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use tokio::time::Instant;

use crate::{Error, Options};

/// Computes the retry delay from the number of consecutive failures.
#[derive(Debug, Clone)]
pub struct Backoff {
    ms_min: u64,
    ms_max: u64,
    failures: u32,
}

impl Backoff {
    pub(crate) fn new(options: &Options) -> Self {
        Self::between(options.retry_backoff_ms_min, options.retry_backoff_ms_max)
    }

    /// Creates a backoff whose delay doubles from `ms_min` up to `ms_max`.
    #[must_use]
    pub fn between(ms_min: u64, ms_max: u64) -> Self {
        Self { ms_min, ms_max, failures: 0 }
    }

    /// Resets the delay to its minimum after a success.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }

    /// Counts a failure and returns the next delay, which is at least `floor_ms`.
    pub fn next(&mut self, floor_ms: u32) -> Duration {
        let doubled = self.ms_min.saturating_mul(1 << self.failures.min(16));
        self.failures = self.failures.saturating_add(1);
        let ms = doubled.min(self.ms_max);
        // Jitter: 50% to 100% of the delay. The keys of a new hasher are random enough for this.
        let jitter = RandomState::new().build_hasher().finish() % (ms / 2 + 1);
        Duration::from_millis((ms - jitter).max(u64::from(floor_ms)))
    }
}

/// The retries of one operation: a backoff that ends after `retry_timeout_ms`.
pub(crate) struct Retries {
    backoff: Backoff,
    deadline: Instant,
}

impl Retries {
    pub(crate) fn new(options: &Options) -> Self {
        let deadline = Instant::now() + Duration::from_millis(options.retry_timeout_ms);
        Self { backoff: Backoff::new(options), deadline }
    }

    pub(crate) fn is_expired(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Waits for the next attempt. Returns `false` at once if it would start too late.
    pub(crate) async fn wait(&mut self, failure: &Error) -> bool {
        let at = Instant::now() + self.backoff.next(failure.retry_after_ms);
        if at < self.deadline {
            tokio::time::sleep_until(at).await;
        }
        at < self.deadline
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn retries_wait_as_the_node_asks_but_not_past_the_timeout() {
        let began = Instant::now();
        let mut retries = Retries::new(&Options { retry_timeout_ms: 1_000, ..Options::default() });
        let failure = Error::new(crate::v1::ErrorKind::Throttled, "busy".to_owned());
        let failure = Error { retry_after_ms: 600, ..failure };
        assert!(retries.wait(&failure).await);
        assert!(!retries.wait(&failure).await);
        assert!(began.elapsed() >= Duration::from_millis(600));
        assert!(!retries.is_expired());
    }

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
