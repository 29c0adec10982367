//! Whether the cluster answers at all: so that somebody hears of it while calls are still tried.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::Error;

/// Nodes fail and are replaced within about this time: nobody needs to hear of that.
const TOLD_AFTER: Duration = Duration::from_secs(1);

/// What is known of it; one for each client.
#[derive(Debug, Default)]
pub(crate) struct Trouble {
    /// When the first call failed after the last one that was answered.
    since: Mutex<Option<Instant>>,
    told: watch::Sender<Option<Error>>,
}

impl Trouble {
    pub(crate) fn watch(&self) -> watch::Receiver<Option<Error>> {
        self.told.subscribe()
    }

    /// A call has failed, and is tried again.
    pub(crate) fn failed(&self, failure: &Error) {
        let since = *self.since().get_or_insert_with(Instant::now);
        if since.elapsed() >= TOLD_AFTER {
            self.tell(failure);
        }
    }

    /// A node has been silent for long, and is still waited for.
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
                tracing::warn!(error, "no node has answered for a while; trying on");
                *told = Some(failure.clone());
            }
            first
        });
    }

    /// A node has answered.
    pub(crate) fn answered(&self) {
        if self.since().take().is_some() {
            self.told.send_if_modified(|told| told.take().is_some());
        }
    }

    fn since(&self) -> std::sync::MutexGuard<'_, Option<Instant>> {
        self.since.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
