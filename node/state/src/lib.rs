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
//! * `apply`, `overlay`, `merged`: applying one command, and reading its unwritten changes
//! * [`settings`], `queue_settings`: topic and queue settings; `level`: feature levels
//! * `legacy`: the rules of old feature levels, for log entries of earlier releases
//! * [`restore`], [`era`]: restoring a backup, and keeping ids unique across restores
//! * [`grace`]: the period in which restored or promoted data does not expire
//! * [`switch`]: a planned switch from a primary to its standby
//! * [`salvage`]: replacing unreadable batch rows
//! * [`filter`]: the source text of content filters and patterns
//! * [`rejection`]: committed rejections with stable codes
//! * [`codec`]: the binary encoding of commands, replies and rows
//! * [`accounting`]: subtraction from counts and byte totals
//! * [`mutant`], [`model_mutant`]: deliberate bugs, for the simulation and the model test
//! * [`hash`]: a hash of a shard's whole state, to compare replicas

pub mod accounting;
mod apply;
pub mod catalog;
pub mod codec;
pub mod effect;
pub mod era;
pub mod event_filter;
#[cfg(feature = "faults")]
pub mod fault;
pub mod filter;
#[cfg(test)]
mod fixtures;
pub mod grace;
pub mod group;
pub mod hash;
mod header;
mod legacy;
mod level;
mod merged;
pub mod model_mutant;
pub mod mutant;
mod name;
mod overlay;
pub mod partition;
pub mod queue;
mod queue_settings;
pub mod rejection;
pub mod restore;
pub mod salvage;
pub mod settings;
pub mod shard;
pub mod stamp;
pub mod switch;
pub mod transaction;
mod transaction_id;

pub use crate::effect::Effect;
pub use crate::rejection::Rejection;
pub use crate::stamp::Stamp;

#[cfg(test)]
mod tests;
