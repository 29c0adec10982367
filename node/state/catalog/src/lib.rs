//! The catalog of a cluster as a replicated state machine, and what it has in common with those of
//! data shards. All of it is pure: there is no clock, no randomness, no thread and no I/O here
//! beyond reading rows through a [`View`](kontiki_storage::View).
//!
//! * [`catalog`]: nodes, topics, exchanges, subscriptions, and where shards are
//! * [`settings`], [`queue_settings`]: what can be chosen for a topic and a queue
//! * [`filter`]: content filters and patterns, as texts
//! * [`header`]: what is known of a record batch without opening it
//! * [`rejection`]: committed refusals with stable codes
//! * [`restore`]: a backup on its way into the shards of a new cluster
//! * [`era`]: how ids stay unique across restores
//! * [`codec`]: how all of it becomes bytes
//! * [`mutant`]: deliberate bugs, for the simulation
//! * [`hash`]: one number for a whole state, to compare replicas

pub mod catalog;
pub mod codec;
pub mod effect;
pub mod era;
pub mod filter;
pub mod hash;
pub mod header;
pub mod mutant;
pub mod queue_settings;
pub mod rejection;
pub mod restore;
pub mod settings;
pub mod stamp;

pub use effect::Effect;
pub use rejection::Rejection;
pub use stamp::Stamp;
