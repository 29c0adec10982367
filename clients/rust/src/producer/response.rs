//! Classifies the response to a produce attempt.

use kontiki_proto::v1;
use v1::ErrorKind;

use super::delivery::Delivered;
use super::pipeline::AttemptResult;
use crate::{Error, codes};

/// Maximum retries after NOT_FOUND. A node that has just started may not know the topic yet.
const NOT_FOUND_MAX: u32 = 4;
/// Error codes from this value on are faults of one node (its storage or replica), not of the
/// batch.
const NODE_FAULTS_FROM: u32 = codes::SHARD_FAILED;

/// Converts the produce result for a batch into the outcome of its first record: where it was
/// stored, or the error.
pub(crate) fn outcome(
    partition: u32,
    result: Result<v1::ProduceResult, Error>,
) -> Result<Delivered, Error> {
    let result = result?;
    let durability = result.durability();
    match result.error {
        Some(error) => Err(error.into()),
        None => Ok(Delivered {
            partition,
            offset: result.offset_known.then_some(result.base_offset),
            append_time_ms: result.append_time_ms,
            duplicate: result.duplicate,
            durability,
        }),
    }
}

/// Classifies the outcome of a produce attempt, so that the producer can decide whether to retry.
/// `not_found` counts the batch's earlier NOT_FOUND errors.
pub(crate) fn classify(
    outcome: &Result<Delivered, Error>,
    not_found: u32,
    idempotent: bool,
) -> AttemptResult {
    let Err(error) = outcome else { return AttemptResult::Stored };
    if matches!(error.code, codes::STATE_OUT_OF_ORDER_SEQUENCE | codes::STATE_UNKNOWN_PRODUCER_ID) {
        return AttemptResult::Gap;
    }
    match error.kind {
        ErrorKind::Fenced => AttemptResult::Fenced,
        ErrorKind::Unknown | ErrorKind::Unspecified => AttemptResult::Unknown,
        ErrorKind::NotLeader | ErrorKind::Throttled | ErrorKind::Unavailable => {
            AttemptResult::NotStored
        }
        ErrorKind::Conflict if error.code == codes::STATE_LEADER_EPOCH_CHANGED => {
            AttemptResult::NotStored
        }
        ErrorKind::NotFound if not_found < NOT_FOUND_MAX => AttemptResult::NotStored,
        ErrorKind::Internal if idempotent && error.code >= NODE_FAULTS_FROM => {
            AttemptResult::Unknown
        }
        ErrorKind::Invalid
        | ErrorKind::NotFound
        | ErrorKind::Exists
        | ErrorKind::Denied
        | ErrorKind::Conflict
        | ErrorKind::Internal => AttemptResult::Rejected,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify_error(kind: ErrorKind, code: u32, not_found: u32) -> AttemptResult {
        let error = v1::Error { kind: kind.into(), code, ..v1::Error::default() };
        let result = v1::ProduceResult { error: Some(error), ..v1::ProduceResult::default() };
        classify(&outcome(0, Ok(result)), not_found, true)
    }

    #[test]
    fn responses_are_classified_by_kind_and_code() {
        assert_eq!(classify_error(ErrorKind::Conflict, 106, 0), AttemptResult::Gap);
        assert_eq!(classify_error(ErrorKind::Conflict, 107, 0), AttemptResult::Gap);
        assert_eq!(classify_error(ErrorKind::Conflict, 108, 0), AttemptResult::NotStored);
        assert_eq!(classify_error(ErrorKind::Conflict, 203, 0), AttemptResult::Rejected);
        assert_eq!(classify_error(ErrorKind::NotLeader, 1030, 0), AttemptResult::NotStored);
        assert_eq!(classify_error(ErrorKind::Unknown, 1040, 0), AttemptResult::Unknown);
        assert_eq!(classify_error(ErrorKind::Fenced, 105, 0), AttemptResult::Fenced);
        assert_eq!(classify_error(ErrorKind::Invalid, 103, 0), AttemptResult::Rejected);
        assert_eq!(classify_error(ErrorKind::NotFound, 1010, 0), AttemptResult::NotStored);
        assert_eq!(classify_error(ErrorKind::NotFound, 1010, 4), AttemptResult::Rejected);
        assert_eq!(classify_error(ErrorKind::Internal, 1052, 0), AttemptResult::Unknown);
        assert_eq!(classify_error(ErrorKind::Internal, 1, 0), AttemptResult::Rejected);
    }

    #[test]
    fn the_offset_is_reported_only_if_known() {
        let result = v1::ProduceResult { base_offset: 9, ..v1::ProduceResult::default() };
        assert_eq!(outcome(2, Ok(result.clone())).unwrap().offset, None);
        let known = v1::ProduceResult { offset_known: true, duplicate: true, ..result };
        let delivered = outcome(2, Ok(known)).unwrap();
        assert_eq!((delivered.partition, delivered.offset), (2, Some(9)));
        assert!(delivered.duplicate);
    }
}
