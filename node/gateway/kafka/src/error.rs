//! Maps broker errors to Kafka error codes, for all APIs.

use kafka_protocol::ResponseError;
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::{Code, Error, Kind};

/// Codes of the state machine rejections that have a specific Kafka error code.
mod rejection {
    use kontiki_broker::Code;

    pub(super) const RECORD_TOO_LARGE: Code = Code(103);
    pub(super) const INVALID_RECORD: Code = Code(104);
    pub(super) const UNKNOWN_PRODUCER: Code = Code(107);
    pub(super) const LEADER_CHANGED: Code = Code(108);
    pub(super) const POLICY: Code = Code(109);
    pub(super) const IS_AN_EVENT_STORE: Code = Code(112);
    pub(super) const OFFSET_OUT_OF_RANGE: Code = Code(110);
    pub(super) const TRANSACTIONS: Code = Code(111);
    pub(super) const IS_A_QUEUE: Code = Code(151);
    pub(super) const TOPIC_NAME: Code = Code(222);
    pub(super) const NAME_COLLISION: Code = Code(223);
    pub(super) const TOPIC_PARTITIONS: Code = Code(225);
    pub(super) const PARTITIONS_DECREASED: Code = Code(227);
}

/// Returns the Kafka error code for a broker error. `resource` is the kind of resource concerned,
/// which selects among the not-found and authorization codes.
pub(crate) fn code(error: &Error, resource: ResourceKind) -> ResponseError {
    match error.kind {
        Kind::Invalid => invalid(error.code),
        Kind::NotFound => match (error.code, resource) {
            (Code::OFFSET_OUT_OF_RANGE | rejection::OFFSET_OUT_OF_RANGE, _) => {
                ResponseError::OffsetOutOfRange
            }
            (_, ResourceKind::Group) => ResponseError::GroupIdNotFound,
            _ => ResponseError::UnknownTopicOrPartition,
        },
        Kind::Exists => match error.code {
            rejection::NAME_COLLISION => ResponseError::InvalidTopicException,
            _ => ResponseError::TopicAlreadyExists,
        },
        Kind::Denied => match (error.code, resource) {
            (Code::NOT_AUTHENTICATED, _) => ResponseError::SaslAuthenticationFailed,
            (
                _,
                ResourceKind::Topic
                | ResourceKind::Queue
                | ResourceKind::Exchange
                | ResourceKind::Subscription,
            ) => ResponseError::TopicAuthorizationFailed,
            (_, ResourceKind::Group) => ResponseError::GroupAuthorizationFailed,
            (_, ResourceKind::Transaction) => ResponseError::TransactionalIdAuthorizationFailed,
            (_, ResourceKind::Cluster | ResourceKind::Access | ResourceKind::Subject) => {
                ResponseError::ClusterAuthorizationFailed
            }
        },
        Kind::Fenced => ResponseError::InvalidProducerEpoch,
        Kind::Conflict => match error.code {
            rejection::UNKNOWN_PRODUCER => ResponseError::UnknownProducerId,
            rejection::LEADER_CHANGED => ResponseError::NotLeaderOrFollower,
            // Consumers report this code to the application instead of retrying.
            Code::BATCH_LOST => ResponseError::CorruptMessage,
            Code::NOT_IN_TRANSACTION => ResponseError::InvalidTxnState,
            _ => ResponseError::OutOfOrderSequenceNumber,
        },
        Kind::NotLeader => ResponseError::NotLeaderOrFollower,
        Kind::Throttled => ResponseError::ThrottlingQuotaExceeded,
        Kind::Unavailable => match error.code {
            Code::DISK_FULL => ResponseError::KafkaStorageError,
            Code::TOO_FEW_IN_SYNC | Code::SHARD_HALTED | Code::SHARD_STALLED => {
                ResponseError::NotEnoughReplicas
            }
            // This code makes clients refresh their metadata: other nodes may have a quorum.
            _ => ResponseError::NotLeaderOrFollower,
        },
        Kind::Unknown if error.code == Code::NO_QUORUM => {
            ResponseError::NotEnoughReplicasAfterAppend
        }
        Kind::Unknown => ResponseError::RequestTimedOut,
        Kind::Internal => ResponseError::UnknownServerError,
    }
}

fn invalid(code: Code) -> ResponseError {
    match code {
        Code::BATCH_TOO_LARGE | rejection::RECORD_TOO_LARGE => ResponseError::MessageTooLarge,
        Code::INVALID_TIMESTAMP => ResponseError::InvalidTimestamp,
        Code::CORRUPT_BATCH => ResponseError::CorruptMessage,
        Code::INVALID_BATCH | Code::SCHEMA_VIOLATION | rejection::INVALID_RECORD => {
            ResponseError::InvalidRecord
        }
        rejection::OFFSET_OUT_OF_RANGE => ResponseError::OffsetOutOfRange,
        rejection::IS_AN_EVENT_STORE | rejection::POLICY | Code::IS_A_MIRROR => {
            ResponseError::PolicyViolation
        }
        rejection::TRANSACTIONS => ResponseError::UnsupportedVersion,
        Code::NOT_A_TOPIC | rejection::IS_A_QUEUE | rejection::TOPIC_NAME => {
            ResponseError::InvalidTopicException
        }
        rejection::TOPIC_PARTITIONS | rejection::PARTITIONS_DECREASED => {
            ResponseError::InvalidPartitions
        }
        _ => ResponseError::InvalidRequest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_kind_maps_to_a_kafka_code() {
        let kafka_code = |kind| code(&Error::new(kind, Code(0), ""), ResourceKind::Topic).code();
        let codes = Kind::ALL.map(kafka_code);
        assert_eq!(codes, [42, 3, 36, 29, 47, 45, 6, 89, 6, 7, -1]);
    }

    #[test]
    fn actionable_errors_have_specific_codes() {
        let kafka_code =
            |kind, number| code(&Error::new(kind, number, ""), ResourceKind::Topic).code();
        assert_eq!(kafka_code(Kind::Invalid, Code::CORRUPT_BATCH), 2);
        assert_eq!(kafka_code(Kind::Invalid, Code::BATCH_TOO_LARGE), 10);
        assert_eq!(kafka_code(Kind::Invalid, rejection::IS_A_QUEUE), 17);
        assert_eq!(kafka_code(Kind::Invalid, rejection::IS_AN_EVENT_STORE), 44);
        assert_eq!(kafka_code(Kind::NotFound, Code::OFFSET_OUT_OF_RANGE), 1);
        assert_eq!(kafka_code(Kind::Conflict, rejection::UNKNOWN_PRODUCER), 59);
        assert_eq!(kafka_code(Kind::Conflict, Code::BATCH_LOST), 2);
        assert_eq!(kafka_code(Kind::Unavailable, Code::NO_QUORUM), 6);
        assert_eq!(kafka_code(Kind::Unavailable, Code::TOO_FEW_IN_SYNC), 19);
        assert_eq!(kafka_code(Kind::Unavailable, Code::SHARD_STALLED), 19);
        assert_eq!(kafka_code(Kind::Unknown, Code::NO_QUORUM), 20);
        assert_eq!(kafka_code(Kind::Denied, Code::NOT_AUTHENTICATED), 58);
    }
}
