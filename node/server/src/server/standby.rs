//! Under light load, runs all tasks on a single Tokio worker thread to save CPU time.
//!
//! Tokio wakes another worker whenever two tasks are ready, and for short tasks the wake-up costs
//! more than the work. So while one worker is enough, the others are paused ("on standby") by
//! blocking tasks. They resume within two [`CHECK`] intervals if the active worker is never idle,
//! or after a [`WINDOW`] in which it was too busy. A load that comes in bursts ends each standby
//! soon, and would be delayed by each new one, so those attempts back off.

use std::convert::Infallible;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

/// The period over which the load on Tokio's worker threads is measured.
const WINDOW: Duration = Duration::from_millis(50);
/// Interval at which the one running Tokio worker is checked while the others are paused. If it was
/// busy for a whole interval, the others resume.
const CHECK: Duration = Duration::from_millis(5);
/// Minimum number of times per second that Tokio workers must go idle before surplus workers are
/// paused. At lower rates, pausing saves too little CPU time.
const PARKS_MIN: f64 = 1_000.0;
/// The paused Tokio workers resume if the one running worker is busy for more than this fraction of
/// the time.
const BUSY_MAX: f64 = 0.75;
/// A shorter standby has not paid for the delay at its end.
const STANDBY_MIN: Duration = Duration::from_millis(250);
/// A task that yields just before its worker is paused waits for the whole standby. That must
/// be too short to cause an election.
const STANDBY_MAX: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(4);
/// If the load was not light for this long, earlier attempts say nothing about the next one.
const HISTORY_MAX: Duration = Duration::from_secs(1);

/// Handle of the thread that pauses surplus Tokio workers under light load. Dropping it resumes all
/// workers.
pub struct Standby {
    _stop: mpsc::SyncSender<Infallible>,
}

/// A reading of Tokio's load metrics, summed over all worker threads. A paused worker's metrics are
/// updated only when it resumes.
#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    /// Number of times that a worker ran out of tasks and parked.
    parks: u64,
    busy: Duration,
    is_parked: bool,
}

impl Sample {
    fn is_light_since(self, before: Self) -> bool {
        let seconds = (self.at - before.at).as_secs_f64();
        (self.parks - before.parks) as f64 >= PARKS_MIN * seconds
            && self.busy.saturating_sub(before.busy).as_secs_f64() <= BUSY_MAX * seconds
    }

    /// Whether the paused Tokio workers must resume. `last` is the previous sample, and `window`
    /// the first sample of the measurement period.
    fn ends_standby(self, began: Instant, last: Self, window: Self) -> bool {
        let is_stuck = self.parks == last.parks && !self.is_parked;
        let is_busy = self.at - window.at >= WINDOW && !self.is_light_since(window);
        is_stuck || is_busy || self.at - began >= STANDBY_MAX
    }
}

/// Returns the pause after a standby that lasted for `held`, and began after `waited`.
fn next_backoff(backoff: Duration, waited: Duration, held: Duration) -> Duration {
    if held < STANDBY_MIN && waited < HISTORY_MAX { BACKOFF_MAX.min(backoff * 4) } else { CHECK }
}

/// Keeps all Tokio worker threads but one paused until dropped.
struct StandbyGuard(Arc<OnceLock<()>>);

impl StandbyGuard {
    fn new(runtime: &Handle) -> Self {
        let hold = Self(Arc::default());
        for _ in 1..runtime.metrics().num_workers() {
            runtime.spawn(pause_worker(Arc::clone(&hold.0)));
        }
        hold
    }
}

/// Blocks the worker that runs it until `released` is set.
async fn pause_worker(released: Arc<OnceLock<()>>) {
    // Other workers cannot steal the task that this worker would run next, nor those that have
    // yielded on it. They would wait for the whole standby, so let them run first.
    tokio::task::yield_now().await;
    released.wait();
}

impl Drop for StandbyGuard {
    fn drop(&mut self) {
        self.0.get_or_init(|| ());
    }
}

/// Monitors the load from a dedicated thread, so that it can detect a blocked worker.
struct LoadMonitor {
    runtime: Handle,
    stop: mpsc::Receiver<Infallible>,
}

impl LoadMonitor {
    /// Sleeps for `pause`, then takes a sample. Returns `None` once [`Standby`] is dropped.
    fn sample_after(&self, pause: Duration) -> Option<Sample> {
        if self.stop.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
            return None;
        }
        let metrics = self.runtime.metrics();
        let workers = || 0..metrics.num_workers();
        let parks = workers().map(|worker| metrics.worker_park_count(worker)).sum();
        let busy = workers().map(|worker| metrics.worker_total_busy_duration(worker)).sum();
        // The count is odd while a worker is parked. A paused one counts as running.
        let is_parked = workers().any(|worker| metrics.worker_park_unpark_count(worker) % 2 == 1);
        Some(Sample { at: Instant::now(), parks, busy, is_parked })
    }

    fn run(&self) -> Option<Infallible> {
        let mut backoff = CHECK;
        loop {
            // Wait before taking the first sample, so that the load measurement excludes the period
            // in which workers were paused.
            let mut before = self.sample_after(backoff)?;
            let (started, mut now) = (before.at, self.sample_after(WINDOW)?);
            while !now.is_light_since(before) {
                (before, now) = (now, self.sample_after(WINDOW)?);
            }
            self.hold_while_light(now)?;
            backoff = next_backoff(backoff, now.at - started, now.at.elapsed());
        }
    }

    fn hold_while_light(&self, mut window: Sample) -> Option<()> {
        let (_hold, mut last) = (StandbyGuard::new(&self.runtime), window);
        let began = window.at;
        loop {
            let now = self.sample_after(CHECK)?;
            if now.ends_standby(began, last, window) {
                return Some(());
            }
            // The running worker may have parked while a paused one still held the I/O driver. It
            // then polls no sockets and timers until it parks again.
            if now.parks == last.parks {
                self.runtime.spawn(async {});
            }
            (last, window) = (now, if now.at - window.at >= WINDOW { now } else { window });
        }
    }
}

impl Standby {
    /// Starts the thread that monitors `runtime`.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start(runtime: Handle) -> std::io::Result<Self> {
        let (sender, stop) = mpsc::sync_channel(0);
        let monitor = LoadMonitor { runtime, stop };
        std::thread::Builder::new().name("standby".to_owned()).spawn(move || monitor.run())?;
        Ok(Self { _stop: sender })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    fn start() -> Sample {
        Sample { at: Instant::now(), parks: 0, busy: Duration::ZERO, is_parked: false }
    }

    #[test]
    fn only_short_standbys_in_quick_succession_back_off() {
        let after = |count, waited, held| {
            (0..count).fold(CHECK, |backoff, _| next_backoff(backoff, waited, held))
        };
        assert_eq!([1, 9].map(|count| after(count, WINDOW, WINDOW)), [CHECK * 4, BACKOFF_MAX]);
        assert_eq!(next_backoff(BACKOFF_MAX, WINDOW, STANDBY_MIN), CHECK);
        assert_eq!(next_backoff(BACKOFF_MAX, HISTORY_MAX, WINDOW), CHECK);
    }

    #[test]
    fn a_load_is_light_with_many_wake_ups_and_time_to_spare() {
        let before = start();
        let is_light = |parks, busy_ms| {
            let (at, busy) = (before.at + Duration::from_secs(1), Duration::from_millis(busy_ms));
            Sample { at, parks, busy, ..before }.is_light_since(before)
        };
        assert!(is_light(5_000, 400));
        assert!(!is_light(5_000, 800), "too busy for one worker");
        assert!(!is_light(100, 10), "idle");
    }

    #[test]
    fn standby_ends_after_one_check_without_a_pause_or_after_a_busy_window() {
        let start = start();
        let ends = |after, parks, busy| {
            Sample { at: start.at + after, parks, busy, ..start }
                .ends_standby(start.at, start, start)
        };
        assert!(ends(CHECK, 0, Duration::ZERO), "stuck");
        assert!(!ends(CHECK, 1, CHECK));
        let waiting = Sample { at: start.at + CHECK, is_parked: true, ..start };
        assert!(!waiting.ends_standby(start.at, start, start), "waits for a sync");
        assert!(ends(WINDOW, 500, WINDOW), "busy");
        assert!(!ends(WINDOW, 500, WINDOW / 2));
        assert!(!ends(STANDBY_MAX / 2, 50_000, WINDOW));
        assert!(ends(STANDBY_MAX, 50_000, WINDOW), "light, but at the time limit");
    }

    #[test]
    fn a_paused_worker_holds_back_no_task_that_was_ready() {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let guard = StandbyGuard(Arc::default());
        let (released, (sender, resumed)) = (Arc::clone(&guard.0), mpsc::sync_channel(1));
        runtime.spawn(async move {
            tokio::spawn(pause_worker(released));
            tokio::task::yield_now().await;
            sender.send(()).unwrap();
        });
        assert_eq!(resumed.recv_timeout(Duration::from_secs(10)), Ok(()));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 3)]
    async fn all_workers_resume_when_the_active_worker_blocks() {
        let (_running, stop) = mpsc::sync_channel(0);
        let monitor = LoadMonitor { runtime: Handle::current(), stop };
        let all = Arc::new(Barrier::new(3));
        let block = || {
            let all = Arc::clone(&all);
            tokio::spawn(async move { all.wait() })
        };
        let stuck = block();
        assert_eq!(monitor.hold_while_light(monitor.sample_after(CHECK).unwrap()), Some(()));
        for task in [stuck, block(), block()] {
            task.await.unwrap();
        }
    }
}
