//! Tracks whether any node responds, so that an outage is reported while calls are still retried.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::Error;

/// Outages shorter than this are not reported, since a normal failover takes about as long.
const REPORT_AFTER: Duration = Duration::from_secs(1);

/// The availability of the cluster as seen by one client.
#[derive(Debug, Default)]
pub(crate) struct Availability {
    /// The time of the first failure since the last response.
    failing_since: Mutex<Option<Instant>>,
    outage: watch::Sender<Option<Error>>,
}

impl Availability {
    pub(crate) fn watch(&self) -> watch::Receiver<Option<Error>> {
        self.outage.subscribe()
    }

    /// Records a failed attempt that will be retried, and reports an outage if failures persist.
    pub(crate) fn on_failure(&self, failure: &Error) {
        let failing_since = *self.failing_since().get_or_insert_with(Instant::now);
        if failing_since.elapsed() >= REPORT_AFTER {
            self.report(failure);
        }
    }

    /// Reports the cluster as unavailable, because a call has been waiting a long time for its
    /// response.
    pub(crate) fn on_stall(&self, failure: &Error) {
        self.failing_since().get_or_insert_with(Instant::now);
        self.report(failure);
    }

    fn report(&self, failure: &Error) {
        self.outage.send_if_modified(|outage| {
            let first = outage.is_none();
            if first {
                // Log the error as a string, so that its control characters are escaped.
                let error = failure.to_string();
                tracing::warn!(error, "no node is responding; retrying");
                *outage = Some(failure.clone());
            }
            first
        });
    }

    /// Records a response, which ends any outage.
    pub(crate) fn on_response(&self) {
        if self.failing_since().take().is_some() {
            self.outage.send_if_modified(|outage| outage.take().is_some());
        }
    }

    fn failing_since(&self) -> std::sync::MutexGuard<'_, Option<Instant>> {
        self.failing_since.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
