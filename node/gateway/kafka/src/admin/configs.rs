//! Configs of topics, brokers and groups, under their Kafka names.
//!
//! `table` maps every Kafka topic config to its Kontiki equivalent. `entry` uses the table to
//! describe configs, `changes` to alter them. `node` has the broker configs that come from the
//! configuration file and are read-only, `dynamic` the other configs of brokers and groups.

pub(super) mod alter;
mod canonical;
pub(super) mod changes;
pub(super) mod describe;
mod dynamic;
pub(super) mod entry;
pub(super) mod incremental_alter;
pub(super) mod list;
pub(super) mod mirror;
mod node;
pub(super) mod stored;
mod table;

/// Kafka's config resource type codes.
mod resource {
    pub(super) const TOPIC: i8 = 2;
    pub(super) const NODE: i8 = 4;
    /// The log levels of a broker; they are not supported.
    pub(super) const LOGGER: i8 = 8;
    /// Client metrics subscriptions; there are none.
    pub(super) const CLIENT_METRICS: i8 = 16;
    pub(super) const GROUP: i8 = 32;
}
