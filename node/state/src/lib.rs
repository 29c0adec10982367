//! The replicated state machines of Kontiki: what every replica of a shard does with the commands
//! of its Raft log, and nothing else.
//!
//! Two machines: the [`catalog`] (shard 0) knows nodes, topics and where shards are; the
//! [`partition`]s of a data shard keep record batches, producers' sequences and retention, those
//! that are [`queue`]s what became of each message, and its [`group`]s how far they have come. Both
//! are pure: the same commands with the
//! same [`Stamp`]s give the same rows and replies on every node. There is no clock, no randomness,
//! no thread and no I/O here beyond reading rows through a [`View`](kontiki_storage::View); changes
//! leave through a [`WriteBatch`](kontiki_storage::WriteBatch).
//!
//! * [`shard`]: commands and replies as bytes, and the machine that the Raft layer drives
//! * [`catalog`], [`partition`]: the machines, and [`partition::read`] for concurrent readers
//! * [`group`]: consumer groups, their members and committed offsets
//! * [`queue`]: leases, delays, priorities, groups, and what becomes of messages in the end
//! * [`settings`]: what can be chosen for a topic
//! * [`filter`]: content filters and patterns, as texts
//! * [`rejection`]: committed refusals with stable codes
//! * [`codec`]: how all of it becomes bytes
//! * [`mutant`]: deliberate bugs, for the simulation
//! * [`hash`]: one number for a whole state, to compare replicas

pub mod shard;

pub use kontiki_catalog as catalog;
pub use kontiki_group as group;
pub use kontiki_partition as partition;
pub use kontiki_queue as queue;
pub use kontiki_state_core::effect::Effect;
pub use kontiki_state_core::rejection::Rejection;
pub use kontiki_state_core::stamp::Stamp;
pub use kontiki_state_core::{
    codec, effect, era, filter, hash, mutant, rejection, restore, settings, stamp,
};

#[cfg(test)]
mod tests;
