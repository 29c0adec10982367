//! Maps transaction errors to Kafka error codes.
//!
//! Most clients treat a code that they do not expect from an API as fatal, even if Kafka calls it
//! retriable. So every temporary error gets one of the few codes that all of them retry there.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::{Code, Error, Kind};

use crate::api::RequestContext;
use crate::error;

/// The code for a transactional producer that can never start. librdkafka treats other codes as
/// temporary, and retries until its timeout.
pub(crate) const CANNOT_START: ResponseError = ResponseError::TransactionalIdAuthorizationFailed;

/// Returns the error code for a failed request on a transactional id.
pub(crate) fn code(failure: &Error, key: ApiKey, version: i16) -> ResponseError {
    // The responses of these APIs have no error message.
    tracing::debug!(api = ?key, error = %failure, "transactional request failed");
    match (failure.code, failure.kind) {
        (Code::TRANSACTION_FENCED, _) => fenced(key, version),
        (Code::PRODUCER_MISMATCH, _) => ResponseError::InvalidProducerIdMapping,
        (Code::TRANSACTION_NOT_OPEN, _) => not_open(key, version),
        (Code::TRANSACTION_TIMEOUT, _) => ResponseError::InvalidTransactionTimeout,
        // If the transaction ended during the request, the retry gets the reason from the
        // coordinator.
        (
            Code::TRANSACTION_CONTENDED
            | Code::PREVIOUS_UNFINISHED
            | Code::TRANSACTION_DECIDED
            | Code::TRANSACTION_TIMED_OUT,
            _,
        ) => retry(key, ResponseError::ConcurrentTransactions),
        (Code::GROUP_UNKNOWN_MEMBER, _) => ResponseError::UnknownMemberId,
        (Code::GROUP_INSTANCE_FENCED, _) => ResponseError::FencedInstanceId,
        // Producers do not know the codes of KIP-848.
        (
            Code::GROUP_OLD_GENERATION
            | Code::GROUP_EPOCH_STALE
            | Code::GROUP_EPOCH_FENCED
            | Code::GROUP_NOT_ASSIGNED,
            _,
        ) => ResponseError::IllegalGeneration,
        // The decision may have been applied, so the client must not conclude that it failed.
        (_, Kind::Internal) if key == ApiKey::EndTxn => ResponseError::CoordinatorNotAvailable,
        _ if failure.is_retryable() => retry(key, ResponseError::CoordinatorNotAvailable),
        _ => error::code(failure, ResourceKind::Transaction),
    }
}

/// Like [`code`], for a request that also names a group.
pub(super) fn code_with_group(
    failure: &Error,
    key: ApiKey,
    call: &RequestContext,
    name: &str,
) -> ResponseError {
    if failure.kind == Kind::Denied && super::may_use(&call.session, name) {
        return error::code(failure, ResourceKind::Group);
    }
    code(failure, key, call.version)
}

/// Like [`code`], for the error of one partition in a request.
pub(crate) fn partition_code(failure: &Error, key: ApiKey) -> ResponseError {
    match failure.code {
        Code::OFFSET_METADATA => ResponseError::OffsetMetadataTooLarge,
        _ if failure.is_retryable() => retry(key, ResponseError::CoordinatorNotAvailable),
        _ => error::code(failure, ResourceKind::Topic),
    }
}

/// Returns the code for a fenced producer. Only some requests know `PRODUCER_FENCED` (KIP-588).
fn fenced(key: ApiKey, version: i16) -> ResponseError {
    match (key, version) {
        (ApiKey::InitProducerId, 4..)
        | (ApiKey::AddPartitionsToTxn | ApiKey::AddOffsetsToTxn | ApiKey::EndTxn, 2..) => {
            ResponseError::ProducerFenced
        }
        _ => ResponseError::InvalidProducerEpoch,
    }
}

/// Returns the code for a request outside a transaction. Newer clients recover from such a write by
/// aborting (KIP-890).
pub(crate) fn not_open(key: ApiKey, version: i16) -> ResponseError {
    match (key, version) {
        (ApiKey::Produce, 11..) | (ApiKey::TxnOffsetCommit, 4..) => {
            ResponseError::TransactionAbortable
        }
        _ => ResponseError::InvalidTxnState,
    }
}

/// Returns `preferred`, or another code if some clients do not retry that one in this API.
fn retry(key: ApiKey, preferred: ResponseError) -> ResponseError {
    if key == ApiKey::Produce {
        ResponseError::NotEnoughReplicas
    } else if key == ApiKey::TxnOffsetCommit {
        ResponseError::CoordinatorNotAvailable
    } else {
        preferred
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [ApiKey; 6] = [
        ApiKey::InitProducerId,
        ApiKey::AddPartitionsToTxn,
        ApiKey::AddOffsetsToTxn,
        ApiKey::EndTxn,
        ApiKey::TxnOffsetCommit,
        ApiKey::Produce,
    ];

    fn codes(kind: Kind, number: Code, version: i16) -> [i16; 6] {
        KEYS.map(|key| code(&Error::new(kind, number, ""), key, version).code())
    }

    #[test]
    fn fencing_uses_the_code_that_the_version_knows() {
        let fenced = |version| codes(Kind::Fenced, Code::TRANSACTION_FENCED, version);
        assert_eq!(fenced(1), [47; 6]);
        assert_eq!(fenced(2), [47, 90, 90, 90, 47, 47]);
        assert_eq!(fenced(4), [90, 90, 90, 90, 47, 47]);
    }

    #[test]
    fn temporary_errors_and_unknown_outcomes_get_codes_that_all_clients_retry() {
        for (kind, number) in [
            (Kind::Unknown, Code::OUTCOME_UNKNOWN),
            (Kind::NotLeader, Code::NOT_LEADER),
            (Kind::Unavailable, Code::DISK_FULL),
            (Kind::Unavailable, Code::GROUP_CHANGED),
            (Kind::Throttled, Code::TRANSACTION_LIMIT),
        ] {
            assert_eq!(codes(kind, number, 3), [15, 15, 15, 15, 15, 19], "{number:?}");
        }
        for (kind, number) in [
            (Kind::Unavailable, Code::PREVIOUS_UNFINISHED),
            (Kind::Conflict, Code::TRANSACTION_TIMED_OUT),
        ] {
            assert_eq!(codes(kind, number, 3), [51, 51, 51, 51, 15, 19], "{number:?}");
        }
        assert_eq!(codes(Kind::Internal, Code::INTERNAL, 3), [-1, -1, -1, 15, -1, -1]);
    }
}
