//! Limits the time that sweeps spend working, so that they leave the processor to clients.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A sweep yields to other tasks after working for this long.
const SLICE: Duration = Duration::from_millis(1);
/// Shorter sleeps are deferred and added up, because timers have a resolution of 1 ms.
const SLEEP_MIN: Duration = Duration::from_millis(5);

/// A limit on working time. Clones share the limit, and each measures its own work.
#[derive(Clone)]
pub(super) struct Throttle {
    busy_percent: u32,
    /// The time at which the work so far is within the limit.
    resume_at: Arc<Mutex<Instant>>,
    slice_start: Instant,
}

impl Throttle {
    /// Creates a limit of `busy_percent` (1 ..= 100) of one core.
    pub(super) fn new(busy_percent: u32) -> Self {
        let now = Instant::now();
        Self { busy_percent, resume_at: Arc::new(Mutex::new(now)), slice_start: now }
    }

    /// Starts measuring anew, so that a preceding wait does not count as work.
    pub(super) fn restart(&mut self) {
        self.slice_start = Instant::now();
    }

    /// Calls [`pause`](Self::pause) if the current time slice is used up.
    pub(super) async fn pause_if_due(&mut self) {
        if self.slice_start.elapsed() >= SLICE {
            self.pause().await;
        }
    }

    /// Yields to other tasks, and sleeps if the work exceeds the limit.
    pub(super) async fn pause(&mut self) {
        let cost = self.slice_start.elapsed() * 100 / self.busy_percent;
        let resume_at = {
            let mut resume_at = self.resume_at.lock();
            *resume_at = self.slice_start.max(*resume_at) + cost;
            *resume_at
        };
        if resume_at >= Instant::now() + SLEEP_MIN {
            tokio::time::sleep_until(resume_at).await;
        } else {
            tokio::task::yield_now().await;
        }
        self.restart();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_is_limited_to_its_share_of_the_time() {
        let (mut throttle, started) = (Throttle::new(25), Instant::now());
        for _ in 0..10 {
            tokio::time::advance(Duration::from_millis(10)).await;
            throttle.pause_if_due().await;
        }
        assert!((400..=420).contains(&started.elapsed().as_millis()), "{:?}", started.elapsed());
    }
}
