//! Transactions are not supported: listings are empty, and all other requests are rejected.
//!
//! Producers already fail at `FindCoordinator`. These APIs exist because they are part of the Kafka
//! release that this node advertises.

pub(super) mod add_offsets;
pub(super) mod add_partitions;
pub(super) mod commit_offsets;
pub(super) mod describe;
pub(super) mod end;
pub(super) mod list;

/// Returns the error code for transactional requests.
fn unsupported_code() -> i16 {
    crate::error::NO_TRANSACTIONS.code()
}
