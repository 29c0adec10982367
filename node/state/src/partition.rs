//! The partitions of a data shard: logs of record batches with dense offsets, except where log
//! compaction has removed records, or an event store has [jumped](Jumps).
//!
//! [`Partitions`] is the state machine. It holds every partition's metadata in memory, but no
//! batches and only a bounded cache of producer sequences. Readers use [`read`], which works
//! directly on rows and never waits for the state machine. The transaction state machine writes to
//! partitions through [`transaction`]. [`events`] is the index of a partition that is an event
//! store, and [`lookups`] that of the newest record of each key.

mod apply;
mod command;
mod compaction;
pub mod erasure;
pub mod events;
mod hooks;
mod jumps;
mod kind;
pub mod lookups;
mod machine;
pub mod mirror;
pub mod moves;
mod position;
mod producers;
pub mod read;
mod reply;
mod retention;
mod sequence;
mod state;
pub mod transaction;

pub use self::apply::append::{self, AppendCheck, AppendSource};
pub use self::command::{
    Append, Command, CommitPosition, EraseRecords, OriginRow, POSITIONS_MAX, PositionKey,
};
pub use self::compaction::{
    BatchChange, CHANGES_MAX, CompactionState, RemovedTombstones, Replacement, SWEEPS_KEPT,
    SweepEnd,
};
pub use self::hooks::QueueHooks;
pub use self::jumps::Jumps;
pub use self::kind::{PartitionKind, QueueKind};
pub use self::machine::{DELETION_MARKER_TTL_MS, Partitions};
pub use self::position::{ExpiredRange, Position};
pub use self::reply::{BatchAppendReply, Reply, TrimReply};
pub use self::retention::decode as decode_batch;
pub use self::sequence::{ProducerBatch, ProducerState, WINDOW_BATCHES};
pub use self::state::{EPOCHS_KEPT, EpochEnd, EpochStart, LookupProgress, PartitionState, Phase};
pub use crate::header::{Attributes, BatchHeader, ProducerEpoch, ProducerStamp, Sequence};
