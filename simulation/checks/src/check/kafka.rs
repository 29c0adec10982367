//! The guarantees of Kafka transactions. `view` indexes their operations for the checks.

mod atomic;
mod pipeline;
mod read_committed;
mod replicas;
#[cfg(test)]
pub(super) mod sample;
mod shares;
mod table;
mod transactions_end;
mod view;

pub(super) use self::atomic::KAFKA_COMMITS_ATOMIC;
pub(super) use self::pipeline::KAFKA_PIPELINE_EXACT;
pub(super) use self::read_committed::KAFKA_READS_COMMITTED;
pub(super) use self::replicas::KAFKA_REPLICAS_KEEP_OFFSETS;
pub(super) use self::shares::KAFKA_SHARES_EXACT;
pub(super) use self::table::KAFKA_TABLE_KEEPS_LATEST;
pub(super) use self::transactions_end::KAFKA_TRANSACTIONS_END;
