//! Limits the rate of a link.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Unused time is credited up to this much, because timers are late.
const BURST: Duration = Duration::from_millis(20);

/// A number of messages or bytes per second.
#[derive(Debug)]
pub(crate) struct RateLimit {
    per_second: f64,
    next: Mutex<Instant>,
}

impl RateLimit {
    pub(crate) fn new(per_second: u64) -> Self {
        Self { per_second: per_second as f64, next: Mutex::new(Instant::now()) }
    }

    /// Counts an amount, and returns the time at which the next one may follow.
    pub(crate) fn take(&self, amount: usize) -> Instant {
        let (mut next, now) = (self.next.lock(), Instant::now());
        let start = (*next).max(now.checked_sub(BURST).unwrap_or(now));
        *next = start + Duration::from_secs_f64(amount as f64 / self.per_second);
        *next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn idle_time_allows_only_a_short_burst() {
        let limit = RateLimit::new(1_000);
        tokio::time::sleep(Duration::from_secs(60)).await;
        let start = Instant::now();
        assert_eq!(limit.take(500) - start, Duration::from_millis(500) - BURST);
        assert_eq!(limit.take(500) - start, Duration::from_secs(1) - BURST);
    }
}
