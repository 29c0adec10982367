//! Kontiki's replicated state machines: the logic that every replica of a shard runs to apply the
//! commands of its Raft log.
//!
//! There are two machines. The [`catalog`] (shard 0) stores nodes, topics and shard placements. A
//! data shard hosts [`partition`]s (record batches, producer sequences, retention), the message
//! states of the partitions that are [`queue`]s, and the committed offsets of consumer [`group`]s.
//! Both machines are deterministic: the same commands with the same [`Stamp`]s (log index, term and
//! time) produce the same rows and replies on every node. They use no clock, randomness or threads,
//! and no I/O except reading rows through a [`View`](kontiki_storage::View); changes are written to
//! a [`WriteBatch`](kontiki_storage::WriteBatch).
//!
//! * [`shard`]: encoding of commands and replies, and the machine that the Raft layer drives
//! * [`catalog`], [`partition`]: the machines, and [`partition::read`] for concurrent readers
//! * [`group`]: consumer groups, their members and committed offsets
//! * [`queue`]: leases, delays, priorities, message groups, expiry and dead-lettering
//! * [`transaction`]: Kafka transactions, units of work and idempotency keys
//! * [`settings`]: topic settings
//! * [`filter`]: the source text of content filters and patterns
//! * [`rejection`]: committed rejections with stable codes
//! * [`codec`]: the binary encoding of commands, replies and rows
//! * [`mutant`]: deliberate bugs, for the simulation
//! * [`hash`]: a hash of a shard's whole state, to compare replicas

#[cfg(feature = "faults")]
pub mod fault;
pub mod shard;

pub use kontiki_catalog as catalog;
pub use kontiki_group as group;
pub use kontiki_partition as partition;
pub use kontiki_queue as queue;
pub use kontiki_state_core::effect::Effect;
pub use kontiki_state_core::rejection::Rejection;
pub use kontiki_state_core::stamp::Stamp;
pub use kontiki_state_core::{
    codec, effect, era, event_filter, filter, hash, mutant, rejection, restore, settings, stamp,
};
pub use kontiki_transaction as transaction;

#[cfg(test)]
mod tests;
