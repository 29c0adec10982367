//! Units of work and Kafka transactions, from a session down to the rows of the shards.

mod events;
mod failures;
mod kafka;
mod keys;
mod operations;
mod order;
pub(super) mod pipeline;
mod prepared;
mod producer;
mod rights;
mod units;
