//! Limits the bytes of unfinished writes to what completes in a short time.
//!
//! Queues are bounded in bytes, but deadlines are in seconds. A window converts one into the other:
//! each completed write shows how many bytes finish in the target time. A node has a window for
//! each shard and for its feeds, and a gateway has one for each source of pipelined writes.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::budget::{Budget, Share};

/// The time for which a write may wait behind others.
const QUEUE_TARGET: Duration = Duration::from_millis(500);
/// A longer time for a write on its own is probably a full link, and no reason to send more.
const BASE_LATENCY_MAX: Duration = Duration::from_millis(1_500);
/// Faster than the growth of Raft's window, so that only that limits a distant cluster.
const GROWTH_MAX: f64 = 8.0;
/// A limit that no write has confirmed for this long may describe another network.
const VALIDITY: Duration = Duration::from_secs(10);
/// The range of the target time, and the smallest limit, of [`WriteWindow::finish_unordered`].
const UNORDERED_TARGET_MIN: Duration = Duration::from_secs(1);
const UNORDERED_TARGET_MAX: Duration = Duration::from_millis(2_500);
const UNORDERED_BYTES_MIN: usize = 128 << 10;

/// An adaptive limit on the bytes in flight. The last write may exceed it.
#[derive(Debug)]
pub struct WriteWindow {
    in_flight: Arc<Budget>,
    initial: usize,
    limit: usize,
    confirmed_at: Instant,
    /// The latency of a write that waits behind few others.
    base_latency: Duration,
    /// The latency of the last write, if the smallest window could not have held it.
    loaded_latency: Duration,
}

/// Counts a write in its window until it is finished or dropped.
#[derive(Debug)]
pub struct WriteSlot {
    started_at: Instant,
    bytes_ahead: usize,
    bytes: usize,
    _share: Option<Share>,
}

impl Default for WriteWindow {
    /// Returns the window of a connection. It starts small, because many may start at once.
    fn default() -> Self {
        Self::new(2 * Self::BYTES_MIN)
    }
}

impl WriteWindow {
    /// The smallest limit that [`Self::finish`] sets.
    pub const BYTES_MIN: usize = 512 << 10;

    /// Returns a window with a limit of `initial` bytes.
    pub fn new(initial: usize) -> Self {
        Self {
            in_flight: Budget::new(usize::MAX),
            initial,
            limit: initial,
            confirmed_at: Instant::now(),
            base_latency: Duration::ZERO,
            loaded_latency: Duration::ZERO,
        }
    }

    /// Whether another write may start.
    pub fn is_open(&self) -> bool {
        self.in_flight.used() < self.limit
    }

    /// Returns the size to which a write should be cut: the free bytes, or a quarter of the limit.
    pub fn room(&self) -> usize {
        self.limit.saturating_sub(self.in_flight.used()).max(self.limit / 4)
    }

    /// Returns the recent latency of writes that wait behind others; zero if there are none.
    pub fn loaded_latency(&self) -> Duration {
        if self.in_flight.used() == 0 { Duration::ZERO } else { self.loaded_latency }
    }

    /// Whether writes wait longer than the target.
    pub fn is_slow(&self) -> bool {
        self.loaded_latency() > QUEUE_TARGET
    }

    /// Counts a write, even if the window is closed.
    pub fn start(&mut self, bytes: usize) -> WriteSlot {
        let (started_at, bytes_ahead) = (Instant::now(), self.in_flight.used());
        if started_at > self.confirmed_at + VALIDITY {
            (self.limit, self.confirmed_at) = (self.initial, started_at);
            self.loaded_latency = Duration::ZERO;
        }
        WriteSlot { started_at, bytes_ahead, bytes, _share: self.in_flight.try_reserve(bytes) }
    }

    /// Sets the limit to the bytes that complete in the target time, at this write's rate.
    pub fn finish(&mut self, slot: WriteSlot) {
        let (now, bytes) = (Instant::now(), slot.bytes_ahead + slot.bytes);
        let latency = (now - slot.started_at).max(Duration::from_micros(1));
        if slot.bytes_ahead < Self::BYTES_MIN || latency < self.base_latency {
            self.base_latency = latency.min(BASE_LATENCY_MAX);
        }
        self.loaded_latency = if bytes < Self::BYTES_MIN { Duration::ZERO } else { latency };
        let target = QUEUE_TARGET + self.base_latency * 3 / 2;
        let ratio = target.div_duration_f64(latency).min(GROWTH_MAX);
        self.resize(((bytes as f64 * ratio) as usize).max(Self::BYTES_MIN), ratio, now);
    }

    /// Like [`Self::finish`], for writes to several shards. Such a write can finish before those
    /// ahead of it, so the limit grows only in proportion to its own size. The latencies also vary
    /// more, so the target time is shorter.
    pub fn finish_unordered(&mut self, slot: WriteSlot) {
        let (now, bytes) = (Instant::now(), slot.bytes_ahead + slot.bytes);
        let latency = (now - slot.started_at).max(Duration::from_micros(1));
        if bytes < 2 * UNORDERED_BYTES_MIN || latency < self.base_latency {
            self.base_latency = latency;
        }
        let target = (self.base_latency * 3 / 2).clamp(UNORDERED_TARGET_MIN, UNORDERED_TARGET_MAX);
        let ratio = target.div_duration_f64(latency).min(GROWTH_MAX);
        let limit_max = self.limit + (slot.bytes as f64 * (ratio - 1.0).max(0.0)) as usize;
        let limit = ((bytes as f64 * ratio) as usize).min(limit_max);
        self.resize(limit.max(UNORDERED_BYTES_MIN), ratio, now);
    }

    /// Applies the `limit` of a write whose target time was `ratio` times its latency.
    fn resize(&mut self, limit: usize, ratio: f64, now: Instant) {
        // An early response is no reason to shrink: the clients may have had no more to send.
        if ratio < 1.0 || limit >= self.limit {
            self.limit = limit;
        }
        if limit >= self.limit / 2 {
            self.confirmed_at = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use tokio::time::sleep_until;

    use super::*;

    const MB: usize = 1_000_000;

    /// Offers writes of 1 MB to a link without pause, at most 32 at a time. Returns the time that
    /// all took, and the latency of the last one, in milliseconds.
    async fn run(window: &mut WriteWindow, count: usize, link_ms: [u64; 2]) -> (u128, u128) {
        let [latency, per_write] = link_ms.map(Duration::from_millis);
        let (began, mut in_flight) = (Instant::now(), VecDeque::new());
        let (mut free_at, mut left, mut last) = (began, count, Duration::ZERO);
        loop {
            while left > 0 && in_flight.len() < 32 && window.is_open() {
                (free_at, left) = (free_at.max(Instant::now()) + per_write, left - 1);
                in_flight.push_back((free_at + latency, window.start(MB)));
            }
            let Some((done_at, slot)) = in_flight.pop_front() else {
                return (began.elapsed().as_millis(), last.as_millis());
            };
            sleep_until(done_at).await;
            last = slot.started_at.elapsed();
            window.finish(slot);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_link_stays_busy_with_a_short_queue() {
        for per_write in [80, 800, 1_600, 8_000] {
            let (total, last) = run(&mut WriteWindow::default(), 100, [2, per_write]).await;
            assert!(total < u128::from(per_write) * 101, "{per_write}: {total}");
            assert!(last <= u128::from(per_write) + 3_000, "{per_write}: {last}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_distant_cluster_reaches_its_rate_in_a_few_round_trips() {
        for latency in [10, 300, 1_000] {
            let (total, _) = run(&mut WriteWindow::default(), 640, [latency, 0]).await;
            assert!(total <= u128::from(latency) * (20 + 5), "{latency}: {total}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_window_shrinks_on_a_slower_link_and_when_it_is_unused() {
        let mut window = WriteWindow::default();
        run(&mut window, 100, [2, 1]).await;
        assert!(run(&mut window, 100, [2, 800]).await.1 < 4_000);
        run(&mut window, 100, [2, 1]).await;
        tokio::time::sleep(VALIDITY * 2).await;
        let _slots = [window.start(MB), window.start(MB)];
        assert!(!window.is_open());
    }
}
