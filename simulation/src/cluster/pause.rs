//! Pauses all tasks of a node while its clocks advance, as `SIGSTOP` or a suspended virtual machine
//! does. Messages and expired timers wait, and are handled together afterwards.
//!
//! turmoil cannot skip a host. But it ends a host's step as soon as that host's clock has advanced,
//! and tokio runs tasks in the order in which they were woken. A pause therefore fills the run
//! queues with tasks that only advance the clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::runtime::Handle;

use super::{Cluster, TICK};
use crate::history::Ms;

/// The tasks that tokio runs before it checks its timers: the default of `event_interval`.
const TASKS_PER_STEP: u64 = 61;
/// The most that it takes of these from the queue for tasks that were woken outside the runtime.
const REMOTE_TASKS_PER_STEP: u64 = 2;

/// A paused runtime. It resumes in the first step that is not [skipped](Self::skip_step).
pub(super) struct Pause {
    is_step_skipped: Arc<AtomicBool>,
}

impl Pause {
    /// Pauses the spawned tasks of a runtime for at most `limit_ms`. Call it between two steps.
    fn begin(runtime: &Handle, limit_ms: Ms) -> Self {
        let is_step_skipped = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_step_skipped);
        let filler = move || {
            let is_step_skipped = Arc::clone(&flag);
            async move {
                if is_step_skipped.swap(false, Ordering::Relaxed) {
                    tokio::time::advance(TICK).await;
                }
            }
        };
        let (steps, local) = (limit_ms + 1, filler.clone());
        runtime.spawn(async move {
            (0..steps * TASKS_PER_STEP).for_each(|_| drop(tokio::spawn(local())));
        });
        (0..steps * REMOTE_TASKS_PER_STEP).for_each(|_| drop(runtime.spawn(filler())));
        Self { is_step_skipped }
    }

    fn skip_step(&self) {
        self.is_step_skipped.store(true, Ordering::Relaxed);
    }
}

impl Cluster {
    /// Pauses a node's process until the fault [ends](Self::resume), which must be within
    /// `limit_ms`, or until the process is stopped.
    ///
    /// # Errors
    /// The process has not started, or is paused already.
    pub fn pause(&mut self, node: u32, limit_ms: Ms, fault: usize) -> Result<(), String> {
        let runtime = self.nodes[&node].runtime().filter(|_| !self.paused.contains_key(&node));
        let runtime = runtime.ok_or("the node has not started, or is paused already")?;
        self.paused.insert(node, (fault, Pause::begin(&runtime, limit_ms)));
        self.mark_disrupted(node, fault);
        Ok(())
    }

    /// Ends the pause that a fault began.
    pub fn resume(&mut self, fault: usize) {
        self.paused.retain(|_, (number, _)| *number != fault);
        self.heal_links(fault);
    }

    /// Keeps the paused nodes from running in the next step.
    pub(super) fn skip_paused_nodes(&self) {
        for (node, (_, pause)) in &self.paused {
            pause.skip_step();
            self.network.suspend_reads(*node);
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use tokio::sync::Notify;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[test]
    fn no_task_runs_during_a_pause_and_the_clock_advances() {
        let (runs, runtime) = (Arc::new(Mutex::new(Vec::new())), Arc::new(Mutex::new(None)));
        let message = Arc::new(Notify::new());
        let mut sim = turmoil::Builder::new().tick_duration(TICK).build();
        let shared = (runs.clone(), runtime.clone(), message.clone());
        sim.client("host", async move {
            let (runs, runtime, message) = shared;
            *runtime.lock() = Some(Handle::current());
            let started = Instant::now();
            let record = move |name| runs.lock().push((name, started.elapsed().as_millis()));
            let record_timer = record.clone();
            tokio::spawn(async move {
                sleep(12 * TICK).await;
                record_timer("timer");
            });
            tokio::spawn(async move {
                message.notified().await;
                record("message");
            });
            std::future::pending().await
        });
        (0..10).for_each(|_| drop(sim.step()));
        let pause = Pause::begin(runtime.lock().as_ref().unwrap(), 500);
        message.notify_one();
        for _ in 0..500 {
            pause.skip_step();
            sim.step().unwrap();
        }
        assert_eq!(*runs.lock(), []);
        sim.step().unwrap();
        runs.lock().sort_unstable();
        assert_eq!(*runs.lock(), [("message", 510), ("timer", 510)]);
    }
}
