//! The events and conditions of an append, and its error.

use std::hash::{BuildHasher as _, RandomState};

use bytes::Bytes;
use kontiki_proto::v1;
use v1::stream_condition::Expected as WireExpected;

use crate::Error;

/// The state that a stream must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expected {
    /// Any state, except tombstoned.
    Any,
    /// The stream has no events, or is soft-deleted.
    NoStream,
    /// The stream has events and is not deleted.
    Exists,
    /// The stream's last event has this revision.
    Revision(u64),
    /// This many events were ever appended to the stream.
    Count(u64),
}

impl Expected {
    pub(super) fn of(self, stream: String) -> v1::StreamCondition {
        v1::StreamCondition {
            stream,
            expected: match self {
                Self::Any => None,
                Self::NoStream => Some(WireExpected::NoStream(true)),
                Self::Exists => Some(WireExpected::Exists(true)),
                Self::Revision(revision) => Some(WireExpected::Revision(revision)),
                Self::Count(count) => Some(WireExpected::Count(count)),
            },
        }
    }
}

/// Returns an event without id, metadata or tags. Its content type is `application/json`.
#[must_use]
pub fn new_event(
    stream: impl Into<String>,
    event_type: impl Into<String>,
    data: impl Into<Bytes>,
) -> v1::NewEvent {
    let mut event = v1::NewEvent::default();
    (event.stream, event.r#type, event.data) = (stream.into(), event_type.into(), data.into());
    event
}

/// Returns a random UUID. It is unique, but not suitable as a secret.
#[must_use]
pub fn new_id() -> String {
    // Each `RandomState` has different keys, seeded with 128 bits from the operating system.
    let keys = RandomState::new();
    let bits = (u128::from(keys.hash_one(0_u8)) << 64) | u128::from(keys.hash_one(1_u8));
    uuid::Builder::from_random_bytes(bits.to_le_bytes()).into_uuid().to_string()
}

/// Events that are stored atomically if all conditions hold.
///
/// Every event gets an id when it is added, so appending a clone again stores nothing twice.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Append(v1::AppendRequest);

impl Append {
    /// Returns an append without events or conditions.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an event, with a new id if it has none.
    #[must_use]
    pub fn event(mut self, mut event: v1::NewEvent) -> Self {
        if event.id.is_empty() {
            event.id = new_id();
        }
        self.0.events.push(event);
        self
    }

    /// Adds several events, like [`Append::event`].
    #[must_use]
    pub fn events(self, events: impl IntoIterator<Item = v1::NewEvent>) -> Self {
        events.into_iter().fold(self, Self::event)
    }

    /// Adds a condition on a stream, which the append need not write to.
    #[must_use]
    pub fn expect(mut self, stream: impl Into<String>, expected: Expected) -> Self {
        self.0.conditions.push(expected.of(stream.into()));
        self
    }

    /// Requires that no event after the position `after` matches `query`. Pass the `head` of the
    /// read that the decision is based on.
    #[must_use]
    pub fn expect_no_match(mut self, query: v1::TagQuery, after: u64) -> Self {
        let condition = self.0.tag_condition.insert(v1::TagCondition::default());
        (condition.query, condition.after) = (Some(query), after);
        self
    }

    pub(crate) fn into_request(mut self, store: &str) -> v1::AppendRequest {
        store.clone_into(&mut self.0.store);
        self.0
    }
}

/// The error of [`EventStore::append`](super::EventStore::append). It converts to an [`Error`].
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct AppendError {
    /// The kind, code and message.
    pub error: Error,
    /// Each condition that does not hold, with the expected and the actual state. Empty for other
    /// errors.
    pub conflicts: Vec<v1::AppendConflict>,
}

impl From<Error> for AppendError {
    fn from(error: Error) -> Self {
        Self { error, conflicts: Vec::new() }
    }
}

impl From<AppendError> for Error {
    fn from(error: AppendError) -> Self {
        error.error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_get_distinct_ids_once_and_keep_their_own() {
        let event = new_event("s", "T", "{}");
        let mut named = event.clone();
        named.id = "mine".to_owned();
        let append = Append::new().events([event.clone(), event, named]);
        let request = append.clone().into_request("a");
        assert_eq!(request, append.into_request("a"));
        assert!(uuid::Uuid::try_parse(&request.events[0].id).is_ok());
        assert_ne!(request.events[0].id, request.events[1].id);
        assert_eq!(request.events[2].id, "mine");
    }
}
