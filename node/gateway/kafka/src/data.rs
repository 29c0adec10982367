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

use crate::api::ApiEntry;

/// The Kafka APIs for producing, fetching, offsets and metadata.
pub(crate) const APIS: &[ApiEntry] = &[
    ApiEntry::of::<produce::Produce>(),
    ApiEntry::of::<fetch::Fetch>(),
    ApiEntry::of::<list_offsets::ListOffsets>(),
    ApiEntry::of::<metadata::Metadata>(),
    ApiEntry::of::<init_producer_id::InitProducerId>(),
    ApiEntry::of::<offset_for_leader_epoch::OffsetForLeaderEpoch>(),
];

/// The `isolation_level` of a consumer that reads only committed transactions.
const READ_COMMITTED: i8 = 1;

/// Checks the client's leader epoch against the current Raft term. A negative epoch skips the
/// check. So does 0: no leader has that term, so the client has left the field unset.
fn check_epoch(client_epoch: i32, term: u64) -> Result<(), ResponseError> {
    let current = i32::try_from(term).unwrap_or(i32::MAX);
    match client_epoch {
        ..=0 => Ok(()),
        client_epoch if client_epoch < current => Err(ResponseError::FencedLeaderEpoch),
        client_epoch if client_epoch > current => Err(ResponseError::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mismatched_leader_epoch_is_rejected() {
        assert_eq!(check_epoch(-1, 5), Ok(()));
        assert_eq!(check_epoch(0, 5), Ok(()));
        assert_eq!(check_epoch(5, 5), Ok(()));
        assert_eq!(check_epoch(4, 5), Err(ResponseError::FencedLeaderEpoch));
        assert_eq!(check_epoch(6, 5), Err(ResponseError::UnknownLeaderEpoch));
    }
}
