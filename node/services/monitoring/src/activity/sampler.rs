//! Collects a node's activity statistics periodically while clients ask for them. The more CPU time
//! a sample needs, the longer the interval.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_base::CpuTimer;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::Activity;
use super::progress::GroupProgress;
use super::sample::Sample;
use crate::history::Store;
use crate::state::Monitoring;

/// Minimum interval between two samples of the activity statistics.
const INTERVAL_MIN: Duration = Duration::from_secs(2);
/// The interval between samples is this multiple of a sample's CPU time, which limits sampling to
/// 1% of a core.
const IDLE_RATIO: u32 = 100;
/// Replaces [`IDLE_RATIO`] while a client waits for a new sample.
const WOKEN_IDLE_RATIO: u32 = 10;
/// Maximum interval between two samples of the activity statistics.
const INTERVAL_MAX: Duration = Duration::from_secs(30);
/// Minimum delay before a sample that a client waits for, such as the second one: rates are unknown
/// until then.
const FIRST_INTERVAL: Duration = Duration::from_secs(1);
/// How long the first request for statistics waits for them. If they are not ready by then, the
/// response has names but no numbers.
const FIRST_WAIT: Duration = Duration::from_millis(200);
/// Sampling stops when no client has asked for statistics for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The latest activity statistics, and the state of the task that samples them.
#[derive(Debug)]
pub struct Sampler {
    state: Mutex<SamplerState>,
    latest: watch::Sender<Option<Arc<Activity>>>,
    wakeup: Notify,
    /// Set if the node records a history, which takes its own samples.
    history: OnceLock<Mutex<Store>>,
    /// Updated by all samples, including those for the history.
    pub(super) progress: Mutex<GroupProgress>,
}

#[derive(Debug)]
struct SamplerState {
    running: bool,
    /// Time at which a client last asked for the activity statistics.
    last_request: Instant,
}

impl Default for Sampler {
    fn default() -> Self {
        let state = Mutex::new(SamplerState { running: false, last_request: Instant::now() });
        Self {
            state,
            latest: watch::Sender::default(),
            wakeup: Notify::new(),
            history: OnceLock::new(),
            progress: Mutex::default(),
        }
    }
}

impl Sampler {
    /// Sets the store of the history. Only the first call has an effect.
    pub(super) fn enable_history(&self, store: Store) {
        self.history.get_or_init(|| Mutex::new(store));
    }

    /// Calls `access` with the locked history; `None` if the node records none.
    pub fn with_history<T>(&self, access: impl FnOnce(&mut Store) -> T) -> Option<T> {
        let mut store = self.history.get()?.lock();
        Some(access(&mut store))
    }

    /// Starts the next sample now. Has no effect shortly after a sample, so callers repeat it.
    pub fn wake(&self) {
        self.wakeup.notify_waiters();
    }

    /// Marks sampling as stopped if no client has asked for statistics recently. Returns whether it
    /// stopped.
    fn stop_if_idle(&self) -> bool {
        let mut state = self.state.lock();
        state.running = state.last_request.elapsed() < IDLE_TIMEOUT;
        if !state.running {
            self.latest.send_replace(None);
        }
        !state.running
    }
}

impl Monitoring {
    /// Returns the node's latest activity statistics, and starts collecting them if necessary.
    pub async fn activity(self: &Arc<Self>) -> Arc<Activity> {
        let mut latest = self.sampler.latest.subscribe();
        let should_start = {
            let mut state = self.sampler.state.lock();
            state.last_request = Instant::now();
            !std::mem::replace(&mut state.running, true)
        };
        if should_start {
            self.node.spawn("activity sampler", run_sampler(Arc::clone(self)));
        }
        let first = tokio::time::timeout(FIRST_WAIT, latest.wait_for(Option::is_some)).await;
        if let Some(found) = first.ok().and_then(Result::ok).and_then(|found| found.clone()) {
            return found;
        }
        let names = Arc::new(Activity::from_sample(self, &Sample::empty(), None));
        // No statistics are ready yet. Cache this names-only result, so that the next request does
        // not wait too.
        self.sampler.latest.send_if_modified(|latest| {
            let is_first = latest.is_none();
            latest.get_or_insert_with(|| Arc::clone(&names));
            is_first
        });
        names
    }
}

async fn run_sampler(monitoring: Arc<Monitoring>) {
    let mut before: Option<Sample> = None;
    loop {
        let sample = Sample::collect(&monitoring).await;
        let timer = CpuTimer::start();
        let activity = Activity::from_sample(&monitoring, &sample, before.as_ref());
        let cost = sample.busy + timer.used();
        let idle = (cost * IDLE_RATIO).min(INTERVAL_MAX);
        let pause =
            if before.is_none() { FIRST_INTERVAL.max(idle / 4) } else { INTERVAL_MIN.max(idle) };
        monitoring.sampler.latest.send_replace(Some(Arc::new(activity)));
        before = Some(sample);
        let woken = async {
            tokio::time::sleep(FIRST_INTERVAL.max(cost * WOKEN_IDLE_RATIO)).await;
            monitoring.sampler.wakeup.notified().await;
        };
        tokio::select! {
            () = woken => {}
            () = tokio::time::sleep(pause) => {}
            () = monitoring.node.stopped() => return,
        }
        if monitoring.sampler.stop_if_idle() {
            return;
        }
    }
}
