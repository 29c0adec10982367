//! The replicated state of transactions. A transaction is a row on one shard, its coordinator, and
//! a part on each shard that it writes to. Nothing is held in memory.
//!
//! * [`apply`]: applies a [`Command`], which is a list of protocol [`Step`]s
//! * [`read`]: reads rows for services
//! * [`restore`]: validates and adapts the rows of a backup

mod apply;
mod command;
mod part;
pub mod read;
mod reply;
pub mod restore;
mod rows;

pub use self::apply::apply;
pub use self::command::{Command, Decider, EPOCH_MAX, KeyClaim, Participant, Phase, Step, Write};
pub use self::part::Target;
pub use self::reply::{Refusal, Reply, StepReply, WriteResult};
pub use self::rows::{
    KeyRow, KeyScope, KeyState, Origin, ProducerRow, State, Totals, Transaction, UnitRef,
};
pub use crate::transaction_id::{Decision, ProducerIdentity, TransactionId};

/// Maximum length of a transactional id or an idempotency key, in bytes.
pub const NAME_BYTES_MAX: usize = 255;

/// Maximum number of partitions of a Kafka transaction. The same limit applies to its offsets on
/// one shard.
pub const PARTITIONS_MAX: usize = 10_000;

/// Maximum number of writes of a unit of work on one shard.
pub const WRITES_MAX: usize = 10_000;

/// The minimum time for which a stub or a complete transaction is kept, even past the deadline, so
/// that a retried step still gets the original result.
pub const RETRY_WINDOW_MS: i64 = 10_000;
