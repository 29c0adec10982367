//! Tests of error kinds, codes and messages.

use std::collections::BTreeSet;

use kontiki_proto::node::Failure;
use kontiki_state::Rejection;
use kontiki_state::catalog::{FeatureLevel, FeatureRange, NodeState, PlacementVersion};
use kontiki_state::partition::{ProducerEpoch, Sequence};
use kontiki_state::rejection::{
    BatchFault, Policy, TopicNameFault, TransactionLimit, TransactionRejection,
};
use kontiki_state::settings::{Compression, SettingName};
use kontiki_state::transaction::{Decision, ProducerIdentity, TransactionId};
use kontiki_storage::id::{Offset, PartitionId, ProducerId, ReplicaId, ShardId, TopicId};

use super::*;

const P: PartitionId = PartitionId(7);
const T: TopicId = TopicId(3);
const N: NodeId = NodeId(1);
const S: ShardId = ShardId(2);

fn invalid() -> Vec<Rejection> {
    let name = || "a".to_owned();
    let policy = Policy::Compression { required: Compression::Zstd, got: Compression::None };
    let setting = SettingName::RetentionMs;
    vec![
        Rejection::invalid("limit", 0, "at least 1"),
        Rejection::InvalidSetting { name: setting, value: -2, min: -1, max: 9 },
        Rejection::UnsupportedSetting { name: setting, value: name(), supported: name() },
        Rejection::RecordTooLarge { partition: P, bytes: 2, bytes_max: 1 },
        Rejection::InvalidRecord { partition: P, fault: BatchFault::Empty },
        Rejection::PolicyViolation { partition: P, policy },
        Rejection::TransactionsUnsupported(P),
        Rejection::InvalidTopicName { name: name(), fault: TopicNameFault::Dots },
        Rejection::TopicPartitionsLimit { requested: 2, partitions_max: 1 },
        Rejection::PartitionCountDecrease { topic: T, partitions: 2, requested: 1 },
    ]
}

fn not_found() -> Vec<Rejection> {
    let replica = ReplicaId::new(N, 1);
    let (start, end) = (Offset(1), Offset(2));
    vec![
        Rejection::UnknownPartition { partition: P },
        Rejection::PartitionDeleted { partition: P },
        Rejection::OffsetOutOfRange { partition: P, offset: Offset(0), start, end },
        Rejection::UnknownNode(N),
        Rejection::UnknownTopic { topic: T },
        Rejection::UnknownShard { shard: S, shard_count: 1 },
        Rejection::UnknownReplica { shard: S, replica },
        Rejection::UnknownSubscription("a".to_owned()),
    ]
}

fn exists() -> Vec<Rejection> {
    let name = || "a".to_owned();
    vec![
        Rejection::TopicExists { name: name(), topic: T },
        Rejection::TopicNameCollision { name: name(), other: name() },
        Rejection::AlreadyBootstrapped(name()),
        Rejection::AddressInUse { address: name(), node: N },
        Rejection::SubscriptionExists(name()),
    ]
}

fn conflict() -> Vec<Rejection> {
    let (producer, epoch) = (ProducerId(4), ProducerEpoch(1));
    let (expected, got) = (Sequence(1), Sequence(2));
    let (before, now) = (PlacementVersion(1), PlacementVersion(2));
    let speaks = FeatureRange::THIS_RELEASE;
    let level = FeatureLevel(1);
    let state = NodeState::Draining;
    vec![
        Rejection::OutOfOrderSequence { partition: P, producer, epoch, expected, got },
        Rejection::UnknownProducerId { partition: P, producer, got },
        Rejection::LeaderEpochChanged { partition: P, expected: 1, current: 2 },
        Rejection::NodeNotReady { node: N, state, advice: "wait".to_owned() },
        Rejection::NodeHasReplicas { node: N, replicas: 1, shard: S },
        Rejection::FeatureLevelUnsupported { node: N, level, supported: speaks },
        Rejection::FeatureLevelDowngrade { current: level, requested: level },
        Rejection::SettingsChanged { topic: T, expected: 1, current: 2 },
        Rejection::TopicNotDeleting(T),
        Rejection::PlacementChanged { shard: S, expected: before, current: now },
        Rejection::ShardNotInitialized(S),
        Rejection::PermanentGroupsLimit(1),
    ]
}

fn others() -> Vec<(Kind, Rejection)> {
    let (epoch, current) = (ProducerEpoch(1), ProducerEpoch(2));
    let producer = ProducerId(4);
    vec![
        (Kind::Fenced, Rejection::ProducerFenced { partition: P, producer, epoch, current }),
        (Kind::Throttled, Rejection::SubscriptionsLimit(1)),
        (Kind::Throttled, Rejection::NodesLimit { nodes: 1, nodes_max: 1 }),
        (Kind::Throttled, Rejection::TopicsLimit { topics: 1, topics_max: 1 }),
        (
            Kind::Throttled,
            Rejection::PartitionsLimit { requested: 1, partitions: 1, partitions_max: 1 },
        ),
        (Kind::Throttled, Rejection::ProducerIdsExhausted { requested: 1, remaining: 0 }),
        (Kind::Unavailable, Rejection::NotBootstrapped),
        (Kind::Unavailable, Rejection::PartitionMoved { partition: P }),
        (Kind::Unavailable, Rejection::MoveNotReady(S)),
        (Kind::Conflict, Rejection::MoveConflict("unfinished".to_owned())),
        (Kind::Internal, Rejection::UnsupportedCommand { version: 9, supported: 1, bytes: 3 }),
        (Kind::Internal, Rejection::WrongShard { shard: S }),
        (Kind::Internal, Rejection::PartitionExists { partition: P, topic: T, requested: T }),
    ]
}

fn all() -> Vec<(Kind, Rejection)> {
    let of = |kind: Kind, all: Vec<Rejection>| all.into_iter().map(move |one| (kind, one));
    of(Kind::Invalid, invalid())
        .chain(of(Kind::NotFound, not_found()))
        .chain(of(Kind::Exists, exists()))
        .chain(of(Kind::Conflict, conflict()))
        .chain(others())
        .collect()
}

#[test]
fn every_rejection_keeps_its_code_and_message_and_has_a_kind() {
    let mut codes = BTreeSet::new();
    for (kind, rejection) in all() {
        let error = Error::from(rejection.clone());
        assert_eq!(error.kind, kind, "{rejection:?}");
        assert_eq!(error.code, Code(rejection.code().into()));
        assert!(error.code < Code::INVALID_FIELD, "{rejection:?} has a code in the broker's range");
        if [103, 224, 226, 228].contains(&error.code.0) {
            // These rejections apply to both topics and queues, so their messages must name both or
            // neither.
            assert_eq!(error.detail.contains("topic"), error.detail.contains("queue"), "{error}");
        } else {
            assert_eq!(error.detail, rejection.to_string());
        }
        assert_eq!((error.leader, error.retry_after_ms), (None, 0));
        assert!(codes.insert(rejection.code()), "{rejection:?} is in the tables twice");
    }
    assert_eq!(codes.len(), 48, "a rejection is missing from the tables");
}

#[test]
fn every_transaction_rejection_has_a_named_code_and_a_kind() {
    use TransactionRejection as R;
    let (id, name) = (TransactionId::new(S, [7; 12]), || "a".to_owned());
    let producer = ProducerIdentity { id: ProducerId(4), epoch: ProducerEpoch(1) };
    let table = [
        (Code::UNKNOWN_TRANSACTION, Kind::NotFound, R::Unknown(id)),
        (Code::TRANSACTION_DECIDED, Kind::Conflict, R::Decided(id, Decision::Abort)),
        (Code::TRANSACTION_TIMED_OUT, Kind::Conflict, R::TimedOut(id)),
        (Code::TRANSACTION_CONTENDED, Kind::Unavailable, R::Contended(name())),
        (Code::TRANSACTION_LEASE_ENDED, Kind::Conflict, R::LeaseEnded(P, Offset(3))),
        (
            Code::OFFSET_CHANGED,
            Kind::Conflict,
            R::OffsetChanged { group: name(), partition: 1, current: None, expected: Some(2) },
        ),
        (Code::GROUP_CHANGED, Kind::Unavailable, R::GroupChanged(name())),
        (Code::KEY_COMMITTED, Kind::Conflict, R::KeyCommitted(name())),
        (Code::FINGERPRINT_MISMATCH, Kind::Conflict, R::FingerprintMismatch(name())),
        (Code::TRANSACTION_LIMIT, Kind::Throttled, R::Limit(TransactionLimit::Open, 1)),
        (Code::TRANSACTION_FENCED, Kind::Fenced, R::Fenced(name(), producer)),
        (Code::PRODUCER_MISMATCH, Kind::Conflict, R::ProducerMismatch(name(), producer)),
        (Code::TRANSACTION_NOT_OPEN, Kind::Conflict, R::NotOpen(name())),
        (Code::NOT_IN_TRANSACTION, Kind::Conflict, R::NotInTransaction(P, producer)),
        (Code::NOT_PREPARED, Kind::Conflict, R::NotPrepared(id)),
        (Code::PREVIOUS_UNFINISHED, Kind::Unavailable, R::PreviousUnfinished(id)),
        (Code::TRANSACTIONS_NOT_READY, Kind::Unavailable, R::FeatureLevelTooLow(S)),
        (
            Code::POSITION_CHANGED,
            Kind::Conflict,
            R::PositionChanged { current: None, expected: Some(2) },
        ),
    ];
    for (code, kind, rejection) in table {
        let error = Error::from(Rejection::from(rejection.clone()));
        assert_eq!((error.code, error.kind, error.detail), (code, kind, rejection.to_string()));
    }
}

#[test]
fn kind_numbers_round_trip() {
    let numbers: Vec<u32> = Kind::ALL.into_iter().map(Kind::number).collect();
    assert_eq!(numbers, (1..=11).collect::<Vec<u32>>());
    for kind in Kind::ALL {
        assert_eq!(Kind::from_number(kind.number()), kind);
    }
    for unknown in [0, 12, u32::MAX] {
        assert_eq!(Kind::from_number(unknown), Kind::Internal);
    }
    let names: BTreeSet<&str> = Kind::ALL.into_iter().map(Kind::name).collect();
    assert_eq!(names.len(), Kind::ALL.len());
}

#[test]
fn errors_round_trip_between_nodes() {
    let mut errors: Vec<Error> = all().into_iter().map(|(_, rejection)| rejection.into()).collect();
    errors.extend([
        Error::not_leader("shard 2", Some(NodeId(5))),
        Error::not_leader("shard 2", None),
        Error::throttled("broker.x", 3, 250),
        Error::outcome_unknown("shard 2"),
        Error::not_ready(),
        Error::stopping(),
        Error::unreachable(NodeId(9), "refused"),
    ]);
    for kind in Kind::ALL {
        errors.push(Error::new(kind, Code(kind.number()), "text"));
    }
    for error in errors {
        let failure = Failure::from(&error);
        assert_eq!(Error::from(failure.clone()), error);
        assert_eq!(Failure::from(&Error::from(failure.clone())), failure);
    }
}

#[test]
fn messages_name_the_subject_and_the_remedy() {
    let error = Error::invalid("limit", 0, "at least 1").about("topic a");
    assert_eq!(error.to_string(), "topic a: limit is 0, expected at least 1");
    assert_eq!(
        Error::throttled("broker.x", 3, 250).retry_after(),
        Some(Duration::from_millis(250))
    );
    assert_eq!(Error::stopping().retry_after(), None);
    assert!(
        Error::not_leader("shard 2", Some(NodeId(5))).detail.contains("send the request to node 5")
    );
}

#[test]
fn only_transient_kinds_are_retryable() {
    let is_retryable = |kind: &Kind| Error::new(*kind, Code::INTERNAL, "").is_retryable();
    let retryable: Vec<Kind> = Kind::ALL.into_iter().filter(is_retryable).collect();
    assert_eq!(retryable, [Kind::NotLeader, Kind::Throttled, Kind::Unavailable, Kind::Unknown]);
}

#[test]
fn failover_excludes_unknown_outcomes_and_backpressure() {
    for error in [Error::not_leader("shard 2", None), Error::unreachable(N, ""), Error::stopping()]
    {
        assert!(error.is_failover() && error.is_retryable(), "{error}");
    }
    let disk_full = Error::new(Kind::Unavailable, Code::DISK_FULL, "");
    for error in [Error::outcome_unknown("shard 2"), Error::throttled("x", 1, 1), disk_full] {
        assert!(!error.is_failover() && error.is_retryable(), "{error}");
    }
}
