//! Tracks whether any node responds, so that an outage is reported while calls are still retried.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::Error;

/// Outages shorter than this are not reported, since a normal failover takes about as long.
const TOLD_AFTER: Duration = Duration::from_secs(1);

/// The availability of the cluster as seen by one client.
#[derive(Debug, Default)]
pub(crate) struct Trouble {
    /// The time of the first failure since the last response.
    since: Mutex<Option<Instant>>,
    told: watch::Sender<Option<Error>>,
}

impl Trouble {
    pub(crate) fn watch(&self) -> watch::Receiver<Option<Error>> {
        self.told.subscribe()
    }

    /// Records a failed attempt that will be retried, and reports an outage if failures persist.
    pub(crate) fn failed(&self, failure: &Error) {
        let since = *self.since().get_or_insert_with(Instant::now);
        if since.elapsed() >= TOLD_AFTER {
            self.tell(failure);
        }
    }

    /// Reports an outage because a pending call has had no response for a long time.
    pub(crate) fn silent(&self, failure: &Error) {
        self.since().get_or_insert_with(Instant::now);
        self.tell(failure);
    }

    fn tell(&self, failure: &Error) {
        self.told.send_if_modified(|told| {
            let first = told.is_none();
            if first {
                // As a string field, the log escapes its control characters.
                let error = failure.to_string();
                tracing::warn!(error, "no node is responding; retrying");
                *told = Some(failure.clone());
            }
            first
        });
    }

    /// Records a response, which ends any outage.
    pub(crate) fn answered(&self) {
        if self.since().take().is_some() {
            self.told.send_if_modified(|told| told.take().is_some());
        }
    }

    fn since(&self) -> std::sync::MutexGuard<'_, Option<Instant>> {
        self.since.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
