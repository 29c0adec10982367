//! The state with which a gateway retries a batch of publishes without duplicating or reordering
//! them.
//!
//! When a message fails temporarily for a destination, the attempt's later messages for that
//! destination fail too. The next attempt sends each message only to the destinations that lack it.
//! Messages are identified by [`Publication::number`](crate::exchanges::Publication::number).
//!
//! Memory: nothing unless a message fails, and then one entry per failed message.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use kontiki_lock::Mutex;
use kontiki_storage::id::TopicId;

use crate::messages::message::SendOutcome;

/// One attempt to publish a batch of numbered messages, in one or more calls.
#[derive(Debug, Default)]
pub struct PublishAttempt {
    /// The messages that earlier attempts routed, but did not finish.
    earlier: BTreeMap<usize, Unfinished>,
    failures: Mutex<Failures>,
}

#[derive(Debug, Default)]
struct Failures {
    /// The first failed message of each destination, and its error. `None` means all destinations.
    first: BTreeMap<Option<TopicId>, (usize, Error)>,
    unfinished: BTreeMap<usize, Unfinished>,
}

/// A message that some of its destinations lack.
#[derive(Debug, Clone)]
pub(crate) struct Unfinished {
    pub(crate) destinations: Vec<TopicId>,
    /// The result for the other destinations.
    pub(crate) copies: Result<Vec<SendOutcome>, Error>,
}

/// The position of a send's first message in an attempt.
#[derive(Debug, Clone)]
pub(crate) struct AttemptPosition {
    pub(crate) attempt: Arc<PublishAttempt>,
    pub(crate) number: usize,
}

/// Whether an error is not a final answer about the message, as that of a full queue is.
pub(crate) fn is_temporary(error: &Error) -> bool {
    let is_full = error.kind == Kind::Throttled && error.code.is_state_machine_code();
    !is_full && (error.is_retryable() || matches!(error.kind, Kind::Fenced | Kind::Internal))
}

/// Whether the message may have been stored despite the error.
pub(crate) fn is_unknown(error: &Error) -> bool {
    matches!(error.kind, Kind::Unknown | Kind::Internal)
}

impl PublishAttempt {
    /// Returns the attempt that follows this one, whose calls must all have completed.
    pub fn retry(&self) -> Arc<Self> {
        let mut earlier = self.earlier.clone();
        earlier.append(&mut self.failures.lock().unfinished);
        Arc::new(Self { earlier, failures: Mutex::default() })
    }

    pub(crate) fn has_failures(&self) -> bool {
        let failures = self.failures.lock();
        !failures.first.is_empty() || !failures.unfinished.is_empty()
    }

    /// Records that the message `number` failed before it was sent to any destination. If the error
    /// is temporary, all later messages fail too.
    pub fn fail_all(&self, number: usize, error: &Error) {
        if is_temporary(error) {
            self.record(None, number, error);
        }
    }

    fn record(&self, destination: Option<TopicId>, number: usize, error: &Error) {
        let first = &mut self.failures.lock().first;
        if first.get(&destination).is_none_or(|(known, _)| number < *known) {
            first.insert(destination, (number, error.clone()));
        }
    }

    /// Fails if the message `number` would overtake an earlier one.
    pub(crate) fn check(&self, destination: Option<TopicId>, number: usize) -> Result<(), Error> {
        match self.failures.lock().first.get(&destination).filter(|(first, _)| *first < number) {
            None => Ok(()),
            Some((_, error)) if is_unknown(error) => {
                let detail = "not stored, because an earlier message is not confirmed yet: retry";
                Err(Error::new(Kind::Unavailable, Code::NOT_READY, detail))
            }
            Some((_, error)) => Err(error.clone()),
        }
    }

    pub(crate) fn unfinished(&self, number: usize) -> Option<&Unfinished> {
        self.earlier.get(&number)
    }

    pub(crate) fn defer(&self, number: usize, unfinished: Unfinished) {
        self.failures.lock().unfinished.insert(number, unfinished);
    }
}

impl AttemptPosition {
    /// Records that the send failed. `NotFound` counts as temporary, because the destination's
    /// creation may be in progress.
    pub(crate) fn fail(&self, destination: TopicId, error: &Error) {
        if is_temporary(error) || error.kind == Kind::NotFound {
            self.attempt.record(Some(destination), self.number, error);
        }
    }
}
