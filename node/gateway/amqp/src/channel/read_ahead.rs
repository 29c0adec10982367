//! Decides how many messages are leased for a consumer beyond its prefetch limit.
//!
//! A lease takes a commit, so a consumer with a small limit would wait for one after each message.
//! A fast consumer's next messages are therefore leased in advance, and buffered until it has
//! credit. The client never holds more than its limit. The buffer lasts for the lead time and two
//! commits, is refilled at half, and returns to the queue if the consumer stalls.
//!
//! The consumer's rate counts only the time in which it holds a delivery. Otherwise, slow commits
//! would make every consumer look slow.

use std::time::Duration;

use tokio::time::Instant;

/// Minimum period over which a consumer's rate is measured.
const WINDOW: Duration = Duration::from_millis(20);
/// Minimum number of settlements from which a rate is computed.
const SETTLED_MIN: u32 = 4;
/// A consumer has stalled if it takes no message for this many lead times.
const STALL_FACTOR: u32 = 5;
/// The longest time that a message stays in the buffer. A purge waits slightly longer.
const HOLD_MAX: Duration = Duration::from_millis(250);
/// The longest processing time that one receive reads ahead for. It leaves room for a refill within
/// [`HOLD_MAX`].
const HORIZON_MAX: Duration = Duration::from_millis(100);
/// After a buffer was returned, nothing is read ahead for this long.
const BACKOFF: Duration = Duration::from_secs(1);

/// The read-ahead state of one consumer.
pub(super) struct ReadAhead {
    /// The setting `read_ahead_ms`; zero: disabled.
    lead: Duration,
    /// The start of the window. It is in the future during a backoff.
    since: Instant,
    settled: u32,
    /// The time within the window in which the consumer held a delivery, up to `busy_since`.
    busy: Duration,
    busy_since: Option<Instant>,
    /// The consumer's time per message in the last window.
    interval: Duration,
    /// The shard's commit time, with the round trip to its leader. It falls gradually.
    commit_time: Duration,
    delivered_at: Instant,
}

impl ReadAhead {
    pub(super) fn new(lead: Duration, now: Instant) -> Self {
        Self {
            lead,
            since: now,
            settled: 0,
            busy: Duration::ZERO,
            busy_since: None,
            interval: Duration::MAX,
            commit_time: Duration::ZERO,
            delivered_at: now,
        }
    }

    pub(super) fn record_delivered(&mut self, now: Instant) {
        self.busy_since.get_or_insert(now);
        self.delivered_at = now;
    }

    /// Records that the consumer has settled a delivery, and still holds `unacked_count`.
    pub(super) fn record_settled(&mut self, unacked_count: usize) {
        self.settled = self.settled.saturating_add(1);
        if let Some(since) = self.busy_since.take_if(|_| unacked_count == 0) {
            self.busy += since.elapsed();
        }
    }

    fn stall_time(&self) -> Duration {
        self.lead * STALL_FACTOR
    }

    /// Returns the number of messages to request beyond the consumer's credit.
    pub(super) fn count(&mut self, now: Instant, commit_time: impl FnOnce() -> Duration) -> u32 {
        if let Some(since) = &mut self.busy_since {
            self.busy += now - std::mem::replace(since, now);
        }
        let has_sample = self.settled >= SETTLED_MIN || self.busy >= self.stall_time();
        if now < self.since {
            (self.settled, self.busy) = (0, Duration::ZERO);
        } else if has_sample && now >= self.since + WINDOW {
            self.interval = self.busy / self.settled.max(1);
            // Messages that were read ahead for a slow commit need its longer hold too.
            self.commit_time = commit_time().max(self.commit_time.min(HORIZON_MAX / 2) * 7 / 8);
            (self.since, self.settled, self.busy) = (now, 0, Duration::ZERO);
        }
        let horizon = (self.lead + self.commit_time * 2).min(HORIZON_MAX);
        // A slower consumer would gain little, or often count as stalled.
        if self.interval >= horizon.min(self.stall_time()) / 2 {
            return 0;
        }
        (horizon.as_micros() / self.interval.as_micros().max(1)).try_into().unwrap_or(u32::MAX)
    }

    /// Returns when to give up buffered messages, unless the consumer takes another one first.
    pub(super) fn deadline(&self, arrived_at: Instant) -> Instant {
        let hold = (self.stall_time() + self.commit_time * 6).min(HOLD_MAX);
        (arrived_at + hold).min(self.delivered_at.max(arrived_at) + self.stall_time())
    }

    /// Records that buffered messages were returned to their queue.
    pub(super) fn back_off(&mut self, now: Instant) {
        (self.since, self.interval) = (now + BACKOFF, Duration::MAX);
        self.commit_time = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LEAD: Duration = Duration::from_millis(10);

    /// Runs a consumer that waits a commit for each message, and returns the resulting count.
    async fn run(ahead: &mut ReadAhead, work_us: u64, commit_ms: u64) -> u32 {
        let commit_time = || Duration::from_millis(commit_ms);
        for _ in 0..500 {
            advance(commit_time()).await;
            ahead.record_delivered(Instant::now());
            advance(Duration::from_micros(work_us)).await;
            ahead.record_settled(0);
            ahead.count(Instant::now(), commit_time);
        }
        ahead.count(Instant::now(), commit_time)
    }

    #[tokio::test(start_paused = true)]
    async fn the_count_follows_the_consumers_own_rate_and_the_commit_time() {
        let mut ahead = ReadAhead::new(LEAD, Instant::now());
        for (work_us, commit_ms, count) in
            [(100, 0, 100), (1_000, 20, 50), (1_000, 500, 100), (10_000, 0, 0), (30_000, 500, 0)]
        {
            assert_eq!(run(&mut ahead, work_us, commit_ms).await, count);
        }
        ahead.back_off(Instant::now());
        assert_eq!(run(&mut ahead, 100, 0).await, 0);
        advance(BACKOFF).await;
        assert_eq!(run(&mut ahead, 100, 0).await, 100);
        assert_eq!(run(&mut ReadAhead::new(Duration::ZERO, Instant::now()), 0, 20).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn messages_that_were_read_ahead_after_one_slow_commit_may_stay_until_they_are_taken() {
        let (mut ahead, work) = (ReadAhead::new(LEAD, Instant::now()), Duration::from_millis(1));
        let count = run(&mut ahead, 1_000, 70).await;
        let arrived_at = Instant::now();
        for _ in 0..count {
            ahead.record_delivered(Instant::now());
            advance(work).await;
            ahead.record_settled(0);
            ahead.count(Instant::now(), || work);
            assert!(Instant::now() < ahead.deadline(arrived_at));
        }
        assert_eq!(run(&mut ahead, 1_000, 1).await, 12);
    }
}
