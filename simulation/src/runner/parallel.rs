//! Runs jobs concurrently on worker threads, each of which mostly waits for a child process.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

/// A cancellation flag for running jobs.
#[derive(Debug, Default)]
pub struct CancelFlag(AtomicBool);

impl CancelFlag {
    /// Requests cancellation.
    pub fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether cancellation was requested.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// An event passed to the callback of [`in_parallel`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobEvent<T> {
    /// A job has completed.
    Done(T),
    /// No job has completed within the tick interval.
    Tick,
}

/// Maximum time between two calls of the event callback.
const TICK: Duration = Duration::from_millis(200);

/// Runs all jobs with limited concurrency. The callback receives their results on this thread, in
/// order of completion; returning `Break` cancels the running jobs.
pub fn in_parallel<J: Send, T: Send>(
    concurrency: usize,
    jobs: impl Iterator<Item = J> + Send,
    work: impl Fn(J, &CancelFlag) -> T + Sync,
    mut on_event: impl FnMut(JobEvent<T>) -> ControlFlow<()>,
) {
    let stop = CancelFlag::default();
    let jobs = Mutex::new(jobs);
    let (done, results) = sync_channel(concurrency);
    thread::scope(|scope| {
        for _ in 0..concurrency {
            let (done, stop, jobs, work) = (done.clone(), &stop, &jobs, &work);
            scope.spawn(move || {
                while !stop.is_set() {
                    let job = jobs.lock().next();
                    let Some(job) = job else { break };
                    if done.send(work(job, stop)).is_err() {
                        break;
                    }
                }
            });
        }
        drop(done);
        loop {
            let event = match results.recv_timeout(TICK) {
                Ok(result) => JobEvent::Done(result),
                Err(RecvTimeoutError::Timeout) => JobEvent::Tick,
                Err(RecvTimeoutError::Disconnected) => break,
            };
            if on_event(event).is_break() {
                stop.set();
                // Dropping the receiver unblocks workers that are sending a result.
                drop(results);
                break;
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[test]
    fn all_jobs_complete_within_the_concurrency_limit() {
        let (now, peak) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let mut sum = BTreeSet::new();
        let work = |job: u32, _: &CancelFlag| {
            let running_now = now.fetch_add(1, Ordering::SeqCst) + 1;
            peak.fetch_max(running_now, Ordering::SeqCst);
            thread::yield_now();
            now.fetch_sub(1, Ordering::SeqCst);
            job
        };
        in_parallel(3, 0..200, work, |event| {
            if let JobEvent::Done(job) = event {
                sum.insert(job);
            }
            ControlFlow::Continue(())
        });
        assert_eq!(sum, (0..200).collect());
        assert!(peak.load(Ordering::SeqCst) <= 3);
    }

    #[test]
    fn break_cancels_running_jobs() {
        let work = |job: u32, stop: &CancelFlag| {
            while job > 0 && !stop.is_set() {
                thread::yield_now();
            }
            job
        };
        let mut completed = Vec::new();
        in_parallel(4, 0.., work, |event| match event {
            JobEvent::Done(job) => {
                completed.push(job);
                ControlFlow::Break(())
            }
            JobEvent::Tick => ControlFlow::Continue(()),
        });
        assert_eq!(completed, [0]);
    }
}
