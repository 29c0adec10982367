//! The partitions of a data shard: logs of record batches with dense offsets.
//!
//! [`Partitions`] is the state machine. It keeps the rows of all partitions in memory, but neither
//! batches nor (beyond a bounded number) the sequences of producers. Whoever reads records uses
//! [`read`], which works on rows alone and never waits for the machine.

mod apply;
mod command;
mod machine;
mod merged;
pub(crate) mod overlay;
mod position;
mod producers;
pub mod read;
mod reply;
mod retention;
mod sequence;
mod state;

pub(crate) use self::apply::append::{self, Checked, Giver};
pub(crate) use self::apply::{Context, Stop};
pub use self::command::{Append, Command, CommitPosition, OriginRow, POSITIONS_MAX, PositionOf};
pub use self::machine::{DELETED_KEPT_MS, Partitions};
pub(crate) use self::merged::Merged;
pub use self::position::Position;
pub use self::reply::{Appended, Reply, Trimmed};
pub(crate) use self::retention::decode as decode_batch;
pub use self::sequence::{ProducerState, Remembered, WINDOW_BATCHES};
pub use self::state::{EPOCHS_KEPT, EpochEnd, EpochStart, PartitionState, Phase};
pub use kontiki_catalog::header::{
    Attributes, BatchHeader, ProducerEpoch, ProducerStamp, Sequence,
};

#[cfg(test)]
mod tests;
