//! The index of an event store: a partition whose records are the events of many streams.
//!
//! A state machine cannot read or change payloads, but an event's revision is in its record. The
//! shard's leader therefore checks conditions and assigns revisions, and `append` only verifies
//! that the store has not changed since.
//!
//! * `rows`: the index rows, and which events are hidden
//! * `append`: stores a batch of events and its rows
//! * [`read`]: reads the rows

mod append;
pub mod read;
mod rows;

pub use self::append::{
    AppendEvents, CLEANUP_INTERVAL_MS, EventEntry, EventTags, StreamUpdate, check, cleanup_time,
    perform,
};
pub use self::rows::{EventRow, IdDigest, IdRow, StreamRow, StreamStatus, TagRow};
