//! The delays between retries. Each caller decides which failures it retries.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// A delay that doubles with each use, up to a limit. It has no jitter.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    /// The first delay.
    pub first: Duration,
    longest: Duration,
    previous: Duration,
}

impl Backoff {
    /// Creates a backoff. It is constant unless `longest_ms` exceeds `first_ms`.
    pub const fn from_millis(first_ms: u64, longest_ms: u64) -> Self {
        Self::new(Duration::from_millis(first_ms), Duration::from_millis(longest_ms))
    }

    /// Creates a backoff. It is constant unless `longest` exceeds `first`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, previous: Duration::ZERO }
    }

    /// Returns the delay that follows `previous`, which is zero before the first failure. For
    /// schedulers, which store a delay for each object.
    pub fn after(&self, previous: Duration) -> Duration {
        previous.saturating_mul(2).min(self.longest).max(self.first)
    }

    /// Waits for the next delay.
    pub fn wait(&mut self) -> tokio::time::Sleep {
        self.previous = self.after(self.previous);
        sleep(self.previous)
    }

    /// Waits for the next delay if it ends before `deadline`. Returns whether it did.
    pub async fn wait_before(&mut self, deadline: Instant) -> bool {
        let has_time = Instant::now() + self.after(self.previous) < deadline;
        if has_time {
            self.wait().await;
        }
        has_time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn delays_double_up_to_the_limit_and_end_before_the_deadline() {
        let (mut backoff, started) = (Backoff::from_millis(1_000, 5_000), Instant::now());
        let mut seconds = Vec::new();
        while backoff.wait_before(started + Duration::from_secs(22)).await {
            seconds.push(started.elapsed().as_secs());
        }
        assert_eq!(seconds, [1, 3, 7, 12, 17]);
        assert_eq!(started.elapsed().as_secs(), 17);
    }
}
