//! The index of an event store: a partition whose records are the events of many streams.
//!
//! A state machine cannot read or change payloads, but an event's revision is in its record. The
//! shard's leader therefore checks conditions and assigns revisions, and `append` only verifies
//! that the store has not changed since.
//!
//! * `rows`: the index rows, and which events are hidden
//! * `append`: stores a batch of events and its rows
//! * `cleanup`: removes hidden events and their rows, and records which events it has removed
//! * [`read`]: reads the rows

mod append;
mod cleanup;
pub mod read;
mod rows;

pub use self::append::{
    AppendEvents, CLEANUP_INTERVAL_MS, EventEntry, EventTags, StreamUpdate, check, cleanup_time,
    perform, watch_id,
};
pub(crate) use self::cleanup::clean;
pub use self::cleanup::{
    CLEANUP_ROWS_MAX, CleanEvents, ExpiredId, ID_RETENTION_MS, RemovedEvent, StreamCleanup,
};
pub(crate) use self::rows::check_row;
pub use self::rows::{EventRow, IdDigest, IdRow, RemovedRow, StreamRow, StreamStatus, TagRow};
