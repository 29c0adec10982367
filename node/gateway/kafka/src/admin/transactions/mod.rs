//! Transactions are not supported: listings are empty, and all other requests are rejected.
//!
//! A transactional producer never gets this far, because its `FindCoordinator` request fails. These
//! APIs exist only because the Kafka version that this node advertises includes them.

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
