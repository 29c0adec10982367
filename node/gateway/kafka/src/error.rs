//! Maps broker errors to Kafka error codes, for all APIs.

use kafka_protocol::ResponseError;
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::{Code, Error, Kind};

/// Codes of the state machine rejections that have a specific Kafka error code.
mod refusal {
    use kontiki_broker::Code;

    pub(super) const RECORD_TOO_LARGE: Code = Code(103);
    pub(super) const INVALID_RECORD: Code = Code(104);
    pub(super) const UNKNOWN_PRODUCER: Code = Code(107);
    pub(super) const LEADER_CHANGED: Code = Code(108);
    pub(super) const POLICY: Code = Code(109);
    pub(super) const OFFSET_OUT_OF_RANGE: Code = Code(110);
    pub(super) const TRANSACTIONS: Code = Code(111);
    pub(super) const IS_A_QUEUE: Code = Code(151);
    pub(super) const TOPIC_NAME: Code = Code(222);
    pub(super) const NAME_COLLISION: Code = Code(223);
    pub(super) const TOPIC_PARTITIONS: Code = Code(225);
    pub(super) const PARTITIONS_FALL: Code = Code(227);
}

/// The error code for transactional requests. librdkafka treats every other code as transient and
/// retries indefinitely.
pub(crate) const NO_TRANSACTIONS: ResponseError = ResponseError::TransactionalIdAuthorizationFailed;

/// Returns the Kafka error code for a broker error. `thing` is the kind of resource concerned,
/// which selects among the not-found and authorization codes.
pub(crate) fn code(error: &Error, thing: Thing) -> ResponseError {
    match error.kind {
        Kind::Invalid => invalid(error.code),
        Kind::NotFound => match (error.code, thing) {
            (Code::OFFSET_OUT_OF_RANGE | refusal::OFFSET_OUT_OF_RANGE, _) => {
                ResponseError::OffsetOutOfRange
            }
            (_, Thing::Group) => ResponseError::GroupIdNotFound,
            _ => ResponseError::UnknownTopicOrPartition,
        },
        Kind::Exists => match error.code {
            refusal::NAME_COLLISION => ResponseError::InvalidTopicException,
            _ => ResponseError::TopicAlreadyExists,
        },
        Kind::Denied => match (error.code, thing) {
            (Code::NOT_AUTHENTICATED, _) => ResponseError::SaslAuthenticationFailed,
            (_, Thing::Topic | Thing::Queue | Thing::Exchange | Thing::Subscription) => {
                ResponseError::TopicAuthorizationFailed
            }
            (_, Thing::Group) => ResponseError::GroupAuthorizationFailed,
            (_, Thing::Cluster | Thing::Access) => ResponseError::ClusterAuthorizationFailed,
        },
        Kind::Fenced => ResponseError::InvalidProducerEpoch,
        Kind::Conflict => match error.code {
            refusal::UNKNOWN_PRODUCER => ResponseError::UnknownProducerId,
            refusal::LEADER_CHANGED => ResponseError::NotLeaderOrFollower,
            _ => ResponseError::OutOfOrderSequenceNumber,
        },
        Kind::NotLeader => ResponseError::NotLeaderOrFollower,
        Kind::Throttled => ResponseError::ThrottlingQuotaExceeded,
        Kind::Unavailable => match error.code {
            Code::DISK_FULL => ResponseError::KafkaStorageError,
            Code::NO_QUORUM => ResponseError::NotEnoughReplicas,
            _ => ResponseError::NotLeaderOrFollower,
        },
        Kind::Unknown => ResponseError::RequestTimedOut,
        Kind::Internal => ResponseError::UnknownServerError,
    }
}

fn invalid(code: Code) -> ResponseError {
    match code {
        Code::BATCH_TOO_LARGE | refusal::RECORD_TOO_LARGE => ResponseError::MessageTooLarge,
        Code::DAMAGED_BATCH => ResponseError::CorruptMessage,
        Code::INVALID_BATCH | refusal::INVALID_RECORD => ResponseError::InvalidRecord,
        refusal::OFFSET_OUT_OF_RANGE => ResponseError::OffsetOutOfRange,
        refusal::POLICY => ResponseError::PolicyViolation,
        refusal::TRANSACTIONS => ResponseError::UnsupportedVersion,
        Code::NOT_A_TOPIC | refusal::IS_A_QUEUE | refusal::TOPIC_NAME => {
            ResponseError::InvalidTopicException
        }
        refusal::TOPIC_PARTITIONS | refusal::PARTITIONS_FALL => ResponseError::InvalidPartitions,
        _ => ResponseError::InvalidRequest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_code_that_clients_know() {
        let told = |kind| code(&Error::new(kind, Code(0), ""), Thing::Topic).code();
        let codes = Kind::ALL.map(told);
        assert_eq!(codes, [42, 3, 36, 29, 47, 45, 6, 89, 6, 7, -1]);
    }

    #[test]
    fn what_a_client_can_do_something_about_is_told_apart() {
        let told = |kind, number| code(&Error::new(kind, number, ""), Thing::Topic).code();
        assert_eq!(told(Kind::Invalid, Code::DAMAGED_BATCH), 2);
        assert_eq!(told(Kind::Invalid, Code::BATCH_TOO_LARGE), 10);
        assert_eq!(told(Kind::Invalid, refusal::IS_A_QUEUE), 17);
        assert_eq!(told(Kind::NotFound, Code::OFFSET_OUT_OF_RANGE), 1);
        assert_eq!(told(Kind::Conflict, refusal::UNKNOWN_PRODUCER), 59);
        assert_eq!(told(Kind::Denied, Code::NOT_AUTHENTICATED), 58);
    }
}
