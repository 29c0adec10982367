//! The produce, fetch, offset and metadata APIs, one file per API.
//!
//! `leaders` provides leader hints for clients that sent a request to a non-leader.

mod fetch;
mod init_producer_id;
mod leaders;
mod list_offsets;
pub(crate) mod metadata;
mod offset_for_leader_epoch;
mod produce;

use kafka_protocol::ResponseError;

use crate::api::Row;

/// The data APIs.
pub(crate) const APIS: &[Row] = &[
    Row::of::<produce::Produce>(),
    Row::of::<fetch::Fetch>(),
    Row::of::<list_offsets::ListOffsets>(),
    Row::of::<metadata::Metadata>(),
    Row::of::<init_producer_id::InitProducerId>(),
    Row::of::<offset_for_leader_epoch::OffsetForLeaderEpoch>(),
];

/// Checks the client's leader epoch against the current Raft term. A negative epoch skips the
/// check.
fn check_epoch(told: i32, term: u64) -> Result<(), ResponseError> {
    let now = i32::try_from(term).unwrap_or(i32::MAX);
    match told {
        ..0 => Ok(()),
        told if told < now => Err(ResponseError::FencedLeaderEpoch),
        told if told > now => Err(ResponseError::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_knows_another_leader_is_told_so() {
        assert_eq!(check_epoch(-1, 5), Ok(()));
        assert_eq!(check_epoch(5, 5), Ok(()));
        assert_eq!(check_epoch(4, 5), Err(ResponseError::FencedLeaderEpoch));
        assert_eq!(check_epoch(6, 5), Err(ResponseError::UnknownLeaderEpoch));
    }
}
