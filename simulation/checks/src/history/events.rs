//! The operations of the event store's workload.
//!
//! The first event of every append goes to a stream without limits. Its position therefore shows
//! where the append's other events were stored, even after a cleanup has removed them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The streams whose events the read model counts. They have no limits.
pub const COUNTED_STREAMS: [&str; 3] = ["a", "b", "c"];
/// The only stream that has a limit and is deleted. Its events have no tags.
pub const LIMITED_STREAM: &str = "limited";
/// The `count_max` of [`LIMITED_STREAM`].
pub const COUNT_MAX: u64 = 3;

/// An operation on the event store, or on the data that is derived from it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventsCall {
    /// Appends events. A retry is another operation with the same contents.
    Append(AppendSpec),
    /// Soft-deletes [`LIMITED_STREAM`].
    Delete,
    /// Reads one page, without system events.
    Read {
        /// The events to read.
        source: Source,
        /// The first cursor to read; `None` for the oldest or newest event.
        start: Option<u64>,
        /// Whether newer events come first.
        is_backward: bool,
    },
    /// Receives the next response of a subscription, which may be reopened meanwhile.
    Follow {
        /// The subscribed events.
        source: Source,
        /// The `next` of the subscriber's previous response.
        start: u64,
    },
    /// Gets a stream's number of events from the read model.
    Get {
        /// The stream.
        stream: String,
        /// The position that the projectors must have processed.
        after: u64,
    },
    /// Waits for a limited time until everything has caught up with the store, and reads it all.
    Finish,
}

impl EventsCall {
    /// Returns the kind of operation, for reports.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Append(AppendSpec { job: None, .. }) => "events-append",
            Self::Append(_) => "events-unit",
            Self::Delete => "events-delete",
            Self::Read { .. } => "events-read",
            Self::Follow { .. } => "events-follow",
            Self::Get { .. } => "events-get",
            Self::Finish => "events-finish",
        }
    }
}

/// The events and conditions of an append.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendSpec {
    /// Unique within the run.
    pub number: u64,
    /// The stream and the tag of each event.
    pub events: Vec<(String, Option<String>)>,
    /// At most one condition for each stream.
    pub conditions: BTreeMap<String, Expected>,
    /// A tag, and a position after which no event may have it.
    pub tag_condition: Option<(String, u64)>,
    /// If set, the append is part of a unit of work with this other write.
    pub job: Option<JobWrite>,
}

/// The other write of a unit of work. A job has the number of the append that sent it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobWrite {
    /// Sends a job to the queue.
    Send,
    /// Acknowledges this job.
    Acknowledge(u64),
}

/// A condition on a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expected {
    /// Any state.
    Any,
    /// The stream has no events, or is deleted.
    NoStream,
    /// The stream has events, and is not deleted.
    Exists,
    /// The stream's last event has this revision.
    Revision(u64),
    /// This many events were ever appended to the stream.
    Count(u64),
}

impl Expected {
    /// Whether the condition holds for a stream in this state.
    pub fn holds(self, state: StreamState) -> bool {
        match self {
            Self::Any => true,
            Self::NoStream => !state.exists,
            Self::Exists => state.exists,
            Self::Revision(revision) => state.count == revision + 1,
            Self::Count(count) => state.count == count,
        }
    }
}

/// The state of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamState {
    /// Whether the stream has events and is not deleted.
    pub exists: bool,
    /// Number of events ever appended.
    pub count: u64,
    /// The position of the last event; 0 if there is none.
    pub position: u64,
}

/// The events that a read or a subscription selects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// All events.
    Store,
    /// The events of a stream.
    Stream(String),
    /// The events with a tag.
    Tag(String),
}

impl Source {
    /// Returns the cursor of an event, which is its revision or its position, if it is selected.
    pub fn cursor(&self, event: &StoredEvent) -> Option<u64> {
        match self {
            Self::Store => Some(event.position),
            Self::Stream(stream) => (event.stream == *stream).then_some(event.revision),
            Self::Tag(tag) => (event.tag.as_ref() == Some(tag)).then_some(event.position),
        }
    }
}

/// Identifies an event within a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventId {
    /// The number of its append.
    pub append: u64,
    /// Its index within the append.
    pub index: usize,
}

/// An event as read by a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredEvent {
    /// `None` if the workload cannot have written the event's id and data.
    pub id: Option<EventId>,
    /// The event's stream.
    pub stream: String,
    /// The event's tag.
    pub tag: Option<String>,
    /// The event's number in its stream, from 0.
    pub revision: u64,
    /// The event's number in the store, from 1.
    pub position: u64,
}

/// A condition that was reported not to hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conflict {
    /// The condition on this stream, with the stream's reported state.
    Stream(String, StreamState),
    /// The tag condition, with the position of a matching event.
    Tag(u64),
}

/// The response to an [`EventsCall`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventsResponse {
    /// The events are stored.
    Appended {
        /// The position of the last event.
        position: u64,
        /// The revision of the last event in each stream.
        revisions: BTreeMap<String, u64>,
        /// Whether an earlier attempt had stored the events.
        is_duplicate: bool,
    },
    /// An earlier attempt of the unit of work has committed.
    Duplicate,
    /// The last attempt of the append was refused.
    Conflicts {
        /// The conditions that do not hold.
        conflicts: Vec<Conflict>,
        /// False if the client made an earlier attempt that may still take effect.
        is_final: bool,
    },
    /// The position of the event that records a deletion.
    Deleted(u64),
    /// Response to [`EventsCall::Read`].
    Page {
        /// The events, in the direction of the read.
        events: Vec<StoredEvent>,
        /// The start of the next page; `None` if no events remain.
        next: Option<u64>,
        /// The position of the store's last event.
        head: u64,
    },
    /// Response to [`EventsCall::Follow`].
    Followed {
        /// The next events.
        events: Vec<StoredEvent>,
        /// The cursor to resume from.
        next: u64,
    },
    /// Response to [`EventsCall::Get`].
    Count(u64),
    /// Response to [`EventsCall::Finish`].
    Finished(Box<FinalState>),
}

/// The store and the data derived from it at the end of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalState {
    /// All events, except system events and those that a cleanup has removed.
    pub events: Vec<StoredEvent>,
    /// The position of the store's last event.
    pub head: u64,
    /// The jobs in their queue; `None` for a message that the workload cannot have sent.
    pub jobs: Vec<Option<u64>>,
    /// The events in the feed's queue.
    pub feed: Vec<Option<EventId>>,
    /// The read model: the number of events in each of the [`COUNTED_STREAMS`].
    pub counts: BTreeMap<String, u64>,
    /// Descriptions of everything that had not caught up at the time limit.
    pub unfinished: Vec<String>,
}
