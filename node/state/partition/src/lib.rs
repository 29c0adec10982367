//! The partitions of a data shard: logs of record batches with dense offsets.
//!
//! [`Partitions`] is the state machine. It keeps the rows of all partitions in memory, but neither
//! batches nor (beyond a bounded number) the sequences of producers. Whoever reads records uses
//! [`read`], which works on rows alone and never waits for the machine.

mod apply;
mod command;
mod hooks;
mod kind;
mod machine;
mod position;
mod producers;
pub mod read;
mod reply;
mod retention;
mod sequence;
mod state;

use kontiki_state_core::{
    codec, effect, level, overlay, queue_settings, rejection, settings, stamp,
};

pub use self::apply::append::{self, Checked, Giver};
pub use self::command::{Append, Command, CommitPosition, OriginRow, POSITIONS_MAX, PositionOf};
pub use self::hooks::QueueHooks;
pub use self::kind::PartitionKind;
pub use self::machine::{DELETED_KEPT_MS, Partitions};
pub use self::position::Position;
pub use self::reply::{Appended, Reply, Trimmed};
pub use self::retention::decode as decode_batch;
pub use self::sequence::{ProducerState, Remembered, WINDOW_BATCHES};
pub use self::state::{EPOCHS_KEPT, EpochEnd, EpochStart, PartitionState, Phase};
pub use kontiki_state_core::header::{
    Attributes, BatchHeader, ProducerEpoch, ProducerStamp, Sequence,
};
