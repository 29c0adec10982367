//! The replicated state of transactions. A transaction is a row on one shard, its coordinator, and
//! a part on each shard that it writes to. Nothing is held in memory.

mod command;
mod reply;
mod rows;

pub use kontiki_state_core::transaction::{Decision, ProducerIdentity, TransactionId};
use kontiki_state_core::codec;

pub use self::command::{Command, Decider, EPOCH_MAX, KeyClaim, Participant, Phase, Step, Write};
pub use self::reply::{Refusal, Reply, StepReply, WriteResult};
pub use self::rows::{KeyRow, KeyState, Origin, ProducerRow, State, Transaction};
