//! Takes activity samples while clients request them. To bound the cost, the interval grows with
//! the time that a sample takes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::Activity;
use super::sample::Sample;
use crate::rooms::Rooms;

/// Minimum interval between samples.
const EVERY: Duration = Duration::from_secs(2);
/// Ratio of the interval to the time spent on a sample; limits sampling to 1% of a core.
const REST: u32 = 100;
/// Maximum interval between samples.
const LONGEST: Duration = Duration::from_secs(30);
/// Minimum interval after the first sample, which has no rates.
const SOON: Duration = Duration::from_secs(1);
/// How long the first request waits for a sample before it returns names without statistics.
const FIRST: Duration = Duration::from_millis(200);
/// Sampling stops after this time without a request.
const FORGOTTEN: Duration = Duration::from_secs(15);

/// The latest activity statistics, and the state of the task that samples them.
#[derive(Debug)]
pub(crate) struct Watch {
    state: Mutex<State>,
    latest: watch::Sender<Option<Arc<Activity>>>,
}

#[derive(Debug)]
struct State {
    runs: bool,
    /// Time of the last request.
    looked: Instant,
}

impl Default for Watch {
    fn default() -> Self {
        let state = Mutex::new(State { runs: false, looked: Instant::now() });
        Self { state, latest: watch::Sender::default() }
    }
}

impl Watch {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks sampling as stopped if there was no recent request. Returns whether it stopped.
    fn ends(&self) -> bool {
        let mut state = self.lock();
        state.runs = state.looked.elapsed() < FORGOTTEN;
        if !state.runs {
            self.latest.send_replace(None);
        }
        !state.runs
    }
}

impl Rooms {
    /// Returns the latest statistics, and starts sampling if it is not running.
    pub(crate) async fn activity(self: &Arc<Self>) -> Arc<Activity> {
        let mut latest = self.watch.latest.subscribe();
        let begins = {
            let mut state = self.watch.lock();
            state.looked = Instant::now();
            !std::mem::replace(&mut state.runs, true)
        };
        if begins {
            tokio::spawn(watch(Arc::clone(self)));
        }
        let first = tokio::time::timeout(FIRST, latest.wait_for(Option::is_some)).await;
        if let Some(found) = first.ok().and_then(Result::ok).and_then(|found| found.clone()) {
            return found;
        }
        let names = Arc::new(Activity::of(self, &Sample::nothing(), None));
        // Cache the names, so that the next request does not wait as well.
        self.watch.latest.send_if_modified(|latest| {
            let is_first = latest.is_none();
            latest.get_or_insert_with(|| Arc::clone(&names));
            is_first
        });
        names
    }
}

async fn watch(rooms: Arc<Rooms>) {
    let mut before: Option<Sample> = None;
    loop {
        let sample = Sample::take(&rooms).await;
        let begun = Instant::now();
        let activity = Activity::of(&rooms, &sample, before.as_ref());
        let rest = ((sample.busy + begun.elapsed()) * REST).min(LONGEST);
        let pause = if before.is_none() { SOON.max(rest / 4) } else { EVERY.max(rest) };
        rooms.watch.latest.send_replace(Some(Arc::new(activity)));
        before = Some(sample);
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = rooms.node.stopped() => return,
        }
        if rooms.watch.ends() {
            return;
        }
    }
}
