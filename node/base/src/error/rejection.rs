//! Converts a state machine's committed rejection into an [`Error`].

use kontiki_state::Rejection;
use kontiki_state::catalog::LevelTooLow;
use kontiki_state::partition::WINDOW_BATCHES;
use kontiki_state::rejection::{
    AccessRejection, ExchangeRejection, SchemaRejection, TransactionRejection,
};

use super::{Code, Error, Kind};

impl From<LevelTooLow> for Error {
    fn from(error: LevelTooLow) -> Self {
        Self::new(Kind::Conflict, Code::UNSUPPORTED, error.to_string())
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        let code = if let Rejection::Schema(rejection) = &rejection {
            schema_error(rejection).1
        } else {
            Code(rejection.code().into())
        };
        let mut error = Self::new(kind(&rejection), code, detail(&rejection));
        if let Rejection::OutOfOrderSequence { expected, .. } = rejection {
            error.resume_at = u64::try_from(expected.0).ok();
        }
        error
    }
}

/// Returns the error message for a rejected command. Errors that apply to both topics and queues
/// are reworded, because the state machine's own text mentions only topics.
fn detail(rejection: &Rejection) -> String {
    if let Rejection::TopicsLimit { topics, topics_max } = rejection {
        format!(
            "the cluster has {topics} topics and queues, and topics_max is {topics_max}: delete \
             some (a deleted one counts until it is purged) or raise the limit"
        )
    } else if let Rejection::PartitionsLimit { requested, partitions, partitions_max } = rejection {
        format!(
            "adding {requested} partitions to the existing {partitions} exceeds the cluster limit \
             of {partitions_max} (partitions_max; a queue counts as one): delete topics or queues, \
             or raise the limit"
        )
    } else if let Rejection::SettingsChanged { current, expected, .. } = rejection {
        format!(
            "the settings were changed concurrently (version {current}, expected {expected}): \
             read them again and retry"
        )
    } else if let Rejection::RecordTooLarge { partition, bytes, bytes_max } = rejection {
        format!(
            "a batch of {bytes} bytes for partition {partition} exceeds the limit of {bytes_max} \
             bytes (message_bytes_max): send smaller batches, or raise the limit"
        )
    } else if let Rejection::OutOfOrderSequence { producer, expected, got, .. } = rejection
        // Sequences wrap around, so half of their range precedes each. A new epoch expects 0.
        && expected.0 > 0
        && (expected.0.wrapping_sub(got.0) & i32::MAX) <= i32::MAX / 2
    {
        format!(
            "producer {producer} has already used sequence {got}, and only retries of its last \
             {WINDOW_BATCHES} batches are recognized: if this is a retry, its records are stored; \
             send new records with sequence {expected}"
        )
    } else if let Rejection::IsAQueue(_) = rejection {
        "this is a queue, not a topic: use the queue operations (send, receive)".to_owned()
    } else {
        rejection.to_string()
    }
}

/// The limit of permanent groups is not `Throttled`, because clients would retry a commit without
/// reporting it until an operator deletes groups.
fn kind(rejection: &Rejection) -> Kind {
    match rejection {
        Rejection::Exchange(rejection) => exchange_kind(rejection),
        Rejection::Access(rejection) => access_kind(rejection),
        Rejection::Transaction(rejection) => transaction_kind(rejection),
        Rejection::Schema(rejection) => schema_error(rejection).0,
        Rejection::InvalidArgument { .. }
        | Rejection::InvalidSetting { .. }
        | Rejection::UnsupportedSetting { .. }
        | Rejection::RecordTooLarge { .. }
        | Rejection::InvalidRecord { .. }
        | Rejection::PolicyViolation { .. }
        | Rejection::TransactionsUnsupported { .. }
        | Rejection::InvalidTopicName { .. }
        | Rejection::NotAQueue(_)
        | Rejection::IsAQueue(_)
        | Rejection::IsAnEventStore(_)
        | Rejection::IsAMirror
        | Rejection::TopicNotAQueue(_)
        | Rejection::TopicPartitionsLimit { .. }
        | Rejection::PartitionCountDecrease { .. } => Kind::Invalid,
        Rejection::UnknownPartition { .. }
        | Rejection::PartitionDeleted { .. }
        | Rejection::OffsetOutOfRange { .. }
        | Rejection::UnknownNode(_)
        | Rejection::UnknownTopic { .. }
        | Rejection::UnknownShard { .. }
        | Rejection::UnknownReplica { .. }
        | Rejection::UnknownSubscription(_) => Kind::NotFound,
        Rejection::TopicExists { .. }
        | Rejection::TopicNameCollision { .. }
        | Rejection::AlreadyBootstrapped(_)
        | Rejection::AddressInUse { .. }
        | Rejection::SubscriptionExists(_) => Kind::Exists,
        Rejection::ProducerFenced { .. } => Kind::Fenced,
        Rejection::OutOfOrderSequence { .. }
        | Rejection::UnknownProducerId { .. }
        | Rejection::LeaderEpochChanged { .. }
        | Rejection::NodeNotReady { .. }
        | Rejection::NodeHasReplicas { .. }
        | Rejection::FeatureLevelUnsupported { .. }
        | Rejection::FeatureLevelDowngrade { .. }
        | Rejection::SettingsChanged { .. }
        | Rejection::TopicNotDeleting(_)
        | Rejection::PlacementChanged { .. }
        | Rejection::TransferOverlaps(_)
        | Rejection::RedriveUnfinished(_)
        | Rejection::NotRestorable(_)
        | Rejection::SwitchConflict(_)
        | Rejection::MoveConflict(_)
        | Rejection::NotAMirror
        | Rejection::PermanentGroupsLimit(_)
        | Rejection::ShardNotInitialized { .. } => Kind::Conflict,
        Rejection::NodesLimit { .. }
        | Rejection::QueueFull(_)
        | Rejection::QueueBytesExceeded(_)
        | Rejection::TopicsLimit { .. }
        | Rejection::PartitionsLimit { .. }
        | Rejection::ProducerIdsExhausted { .. }
        | Rejection::SubscriptionsLimit(_) => Kind::Throttled,
        Rejection::NotBootstrapped
        | Rejection::Restoring(_)
        | Rejection::Fenced(_)
        | Rejection::PartitionMoved { .. }
        | Rejection::MoveNotReady(_) => Kind::Unavailable,
        Rejection::UnsupportedCommand { .. }
        | Rejection::WrongShard { .. }
        | Rejection::PartitionExists { .. } => Kind::Internal,
    }
}

fn exchange_kind(rejection: &ExchangeRejection) -> Kind {
    match rejection {
        ExchangeRejection::Unknown { .. } => Kind::NotFound,
        ExchangeRejection::Exists { .. } | ExchangeRejection::FilterMismatch { .. } => Kind::Exists,
        ExchangeRejection::Reserved { .. } => Kind::Denied,
        ExchangeRejection::InUse { .. } | ExchangeRejection::LabelChanged { .. } => Kind::Conflict,
        ExchangeRejection::Loop { .. } => Kind::Invalid,
        ExchangeRejection::Limit { .. } => Kind::Throttled,
    }
}

fn access_kind(rejection: &AccessRejection) -> Kind {
    match rejection {
        AccessRejection::Unknown { .. } => Kind::NotFound,
        AccessRejection::Exists { .. } => Kind::Exists,
        AccessRejection::Limit { .. } => Kind::Throttled,
        AccessRejection::InUse { .. } | AccessRejection::FeatureLevelTooLow { .. } => {
            Kind::Conflict
        }
    }
}

fn schema_error(rejection: &SchemaRejection) -> (Kind, Code) {
    match rejection {
        SchemaRejection::Changed(_) => (Kind::Conflict, Code::SUBJECT_CHANGED),
        SchemaRejection::UnknownSubject(_) => (Kind::NotFound, Code::SUBJECT_NOT_FOUND),
        SchemaRejection::UnknownVersion(..) => (Kind::NotFound, Code::SCHEMA_VERSION_NOT_FOUND),
        SchemaRejection::Invalid(_) => (Kind::Invalid, Code::INVALID_SCHEMA),
        SchemaRejection::InUse(_) => (Kind::Conflict, Code::SCHEMA_IN_USE),
        SchemaRejection::NotPermitted(_) => (Kind::Conflict, Code::SCHEMA_NOT_PERMITTED),
        SchemaRejection::NotSoftDeleted(..) => (Kind::Conflict, Code::SCHEMA_NOT_SOFT_DELETED),
        SchemaRejection::SoftDeleted(_) => (Kind::NotFound, Code::SCHEMA_SOFT_DELETED),
        SchemaRejection::Full(_) => (Kind::Conflict, Code::REGISTRY_FULL),
        SchemaRejection::UnknownConverter(..) => (Kind::NotFound, Code::CONVERTER_NOT_FOUND),
    }
}

fn transaction_kind(rejection: &TransactionRejection) -> Kind {
    match rejection {
        TransactionRejection::Unknown(_) => Kind::NotFound,
        TransactionRejection::Decided(..)
        | TransactionRejection::TimedOut(_)
        | TransactionRejection::LeaseEnded(..)
        | TransactionRejection::OffsetChanged { .. }
        | TransactionRejection::PositionChanged { .. }
        | TransactionRejection::KeyCommitted(_)
        | TransactionRejection::FingerprintMismatch(_)
        | TransactionRejection::NotOpen(_)
        | TransactionRejection::NotInTransaction(..)
        | TransactionRejection::NotPrepared(_)
        | TransactionRejection::ProducerMismatch(..) => Kind::Conflict,
        TransactionRejection::Contended(_)
        | TransactionRejection::GroupChanged(_)
        | TransactionRejection::PreviousUnfinished(_)
        | TransactionRejection::FeatureLevelTooLow(_) => Kind::Unavailable,
        TransactionRejection::Limit(..) => Kind::Throttled,
        TransactionRejection::Fenced(..) => Kind::Fenced,
    }
}
