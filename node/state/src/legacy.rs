//! The rules of the feature levels up to the [floor](crate::level::FeatureLevel::FLOOR).
//!
//! Services never run below the floor, but old data directories have unapplied log entries, and a
//! lagging replica must apply them as its peers did. These rules therefore never change. Their
//! constants are private to this crate, so that no service can branch on them.
//!
//! * `levels`: the constants that `apply` compares a shard's level with
//! * `settings`: the settings that old levels refuse
//! * `queue_bytes`, `queue_retention`: earlier ways to enforce a queue's limits
//! * `migrate`: the conversion of queues at a raise
//! * `sparing`: the messages that a raise from below level 3 must not remove

mod levels;
mod migrate;
pub(crate) mod queue_bytes;
pub(crate) mod queue_retention;
mod settings;
mod sparing;
