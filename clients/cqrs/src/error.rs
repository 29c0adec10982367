//! The error type of this crate.

use kontiki_client::{codes, v1};

/// The codes of a unit that was aborted, or whose offset was not the expected one.
pub(crate) const UNIT_DROPPED: [u32; 4] = [
    codes::UNKNOWN_TRANSACTION,
    codes::TRANSACTION_DECIDED,
    codes::TRANSACTION_TIMED_OUT,
    codes::OFFSET_CHANGED,
];

/// The error of a repository, projector, bus or saga.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A call to the cluster failed.
    #[error(transparent)]
    Client(#[from] kontiki_client::Error),
    /// Another writer changed an aggregate after it was loaded.
    #[error("stream {stream:?} is at version {actual}, expected {expected}: load it again")]
    Conflict {
        /// The aggregate's stream.
        stream: String,
        /// The version that was loaded.
        expected: u64,
        /// The stored version.
        actual: u64,
    },
    /// The application refused a command, query or event, for this reason.
    #[error("{0}")]
    Rejected(String),
    /// A value cannot be converted to or from JSON, or is otherwise unusable.
    #[error("{0}")]
    Invalid(String),
    /// This program cannot decode an event that an aggregate has stored or a command has caused.
    /// A newer version may be able to.
    #[error("{0}")]
    UndecodableEvent(String),
    /// A projection failed. All earlier events are committed.
    #[error(
        "projection failed at position {position}, in stream {stream:?}: {reason}; fix it and \
         restart the projector, or set a dead-letter queue"
    )]
    EventFailed {
        /// The event's position in the store.
        position: u64,
        /// The event's stream.
        stream: String,
        /// The projection's error.
        reason: String,
    },
    /// A read model does not match its checkpoint, so projecting would corrupt it.
    #[error("read model {name:?} {problem}: delete its topic and group, or use a new name")]
    Inconsistent {
        /// The name of the read model.
        name: String,
        /// The mismatch that was found.
        problem: &'static str,
    },
    /// An aggregate cannot be loaded, because events that no usable snapshot covers are truncated
    /// or expired.
    #[error(
        "event {revision} of stream {stream:?} is truncated or expired, and no usable snapshot \
         covers it: load with a snapshot that has the aggregate's fields or, if the stream was \
         soft-deleted, one with the initial state and the version at the deletion; or set \
         kontiki.deleted-before to that version in its metadata, with a KurrentDB client"
    )]
    IncompleteHistory {
        /// The aggregate's stream.
        stream: String,
        /// The first missing revision.
        revision: u64,
    },
    /// A message has a type or version that this program does not know. A newer one may.
    #[error("{0}")]
    UnknownType(String),
    /// A projection has missed an event, and does not handle that. It is the default result of
    /// [`Projection::project_removed`](crate::Projection::project_removed).
    #[error(
        "the event was deleted before it was projected (implement project_removed, or rebuild the \
         model under a new name)"
    )]
    EventRemoved,
}

impl Error {
    /// Whether an append failed because its stream has changed. Loading it again can help.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Conflict { .. })
            || matches!(self, Self::Client(error) if error.code == codes::APPEND_CONFLICT)
    }

    /// Whether the cluster has refused a call, and would refuse every repeat of it.
    pub(crate) fn is_refused(&self) -> bool {
        let Self::Client(error) = self else { return false };
        error.surely_not_done()
            && (error.kind == v1::ErrorKind::Invalid || error.code == codes::STREAM_TOMBSTONED)
    }
}
