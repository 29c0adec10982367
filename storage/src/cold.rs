//! Cold reads: those that miss the cache, and may wait for the disk.
//!
//! A synchronous cold read occupies a thread of Tokio's blocking pool. The worker that it leaves
//! needs another thread from that pool, so requests wait in [`admit`] before the pool runs out.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kontiki_lock::Mutex;
use tokio::time::Instant;

use crate::blocking;

/// The number of synchronous cold reads at which further requests wait.
const THREADS_MAX: usize = 256;
/// Waiting requests poll, because one that is not polled itself would hold up a queue.
const ADMISSION_POLL: Duration = Duration::from_millis(20);

/// A wait is recent for one to two such periods.
const PERIOD: Duration = Duration::from_secs(5);

/// Process-wide, like the threads that it counts.
static THREADS: Threads = Threads(AtomicUsize::new(0));

/// The cold reads of a store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ColdReadStats {
    /// Number of reads. A scan counts once, and so do merged payloads.
    pub count: u64,
    /// Their total duration, including the wait for a thread.
    pub wait: Duration,
    /// The longest duration of a read that ended in the last 5 to 10 seconds.
    pub recent_wait_max: Duration,
}

/// Runs and measures the cold reads of a store.
#[derive(Debug, Default)]
pub struct ColdReads(Mutex<Waits>);

#[derive(Debug, Default)]
struct Waits {
    count: u64,
    total: Duration,
    /// The start and the longest wait of the last two periods with reads, newest first.
    periods: [Option<(Instant, Duration)>; 2],
}

impl ColdReads {
    /// Runs a read that has missed the cache, like [`blocking::run`].
    pub fn run<T>(&self, read: impl FnOnce() -> T) -> T {
        let (_thread, started) = (THREADS.occupy(), Instant::now());
        let found = blocking::run(read);
        self.record(started.elapsed());
        found
    }

    pub(crate) fn record(&self, wait: Duration) {
        let mut waits = self.0.lock();
        waits.count += 1;
        waits.total += wait;
        match &mut waits.periods {
            [Some((start, max)), _] if start.elapsed() < PERIOD => *max = wait.max(*max),
            [newest, previous] => *previous = newest.replace((Instant::now(), wait)),
        }
    }

    /// Returns the measurements.
    pub fn stats(&self) -> ColdReadStats {
        let waits = self.0.lock();
        let recent = waits.periods.iter().flatten().filter(|(at, _)| at.elapsed() < 2 * PERIOD);
        let recent_wait_max = recent.map(|(_, max)| *max).max().unwrap_or_default();
        ColdReadStats { count: waits.count, wait: waits.total, recent_wait_max }
    }
}

/// Waits while too many threads are in synchronous cold reads, at most until `deadline`. Call it
/// before reading the rows of a client's records: nothing else limits the number of such reads.
pub async fn admit(deadline: Instant) {
    THREADS.wait(deadline).await;
}

/// The number of threads in synchronous cold reads.
struct Threads(AtomicUsize);

struct OccupiedThread<'a>(&'a AtomicUsize);

impl Threads {
    fn occupy(&self) -> OccupiedThread<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        OccupiedThread(&self.0)
    }

    async fn wait(&self, deadline: Instant) {
        while self.0.load(Ordering::Relaxed) >= THREADS_MAX && Instant::now() < deadline {
            tokio::time::sleep(ADMISSION_POLL).await;
        }
    }
}

impl Drop for OccupiedThread<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn all_requests_wait_until_a_thread_is_free() {
        let (threads, deadline) = (Threads(AtomicUsize::new(0)), Instant::now() + 9 * PERIOD);
        let mut occupied = Vec::from_iter((0..=THREADS_MAX).map(|_| threads.occupy()));
        let mut requests = futures_util::future::join_all((0..3).map(|_| threads.wait(deadline)));
        for _ in 0..2 {
            assert!(timeout(PERIOD, &mut requests).await.is_err());
            occupied.pop();
        }
        timeout(PERIOD, requests).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_wait_is_recent_for_two_periods() {
        let reads = ColdReads::default();
        for (wait_ms, recent_ms) in [(900, 900), (2, 900), (1, 2)] {
            reads.record(Duration::from_millis(wait_ms));
            assert_eq!(reads.stats().recent_wait_max.as_millis(), recent_ms);
            sleep(PERIOD).await;
        }
        sleep(PERIOD).await;
        let (wait, recent_wait_max) = (Duration::from_millis(903), Duration::ZERO);
        assert_eq!(reads.stats(), ColdReadStats { count: 3, wait, recent_wait_max });
    }
}
