use kontiki_storage::id::{NodeId, Offset, PartitionId, ProducerId, ShardId};

use super::*;
use crate::header::ProducerEpoch;
use crate::level::{FeatureLevel, FeatureRange};
use crate::transaction_id::{Decision, ProducerIdentity, TransactionId};

fn samples() -> Vec<(u16, Rejection)> {
    let partition = PartitionId(7);
    vec![
        (1, Rejection::UnsupportedCommand { version: 9, supported: 1, bytes: 3 }),
        (2, Rejection::WrongShard { shard: ShardId(2) }),
        (3, Rejection::invalid("limit", 0, "at least 1")),
        (100, Rejection::UnknownPartition { partition }),
        (104, Rejection::InvalidRecord { partition, fault: BatchFault::Empty }),
        (111, Rejection::TransactionsUnsupported(partition)),
        (112, Rejection::IsAnEventStore(StoreOperation::Produce)),
        (113, Rejection::PartitionMoved { partition }),
        (114, Rejection::MoveNotReady(ShardId(2))),
        (115, Rejection::IsAMirror),
        (116, Rejection::NotAMirror),
        (200, Rejection::NotBootstrapped),
        (
            203,
            Rejection::NodeNotReady {
                node: NodeId(1),
                state: NodeState::Draining,
                advice: "choose another".to_owned(),
            },
        ),
        (
            207,
            Rejection::FeatureLevelUnsupported {
                node: NodeId(1),
                level: FeatureLevel(2),
                supported: FeatureRange::THIS_RELEASE,
            },
        ),
        (244, Rejection::ProducerIdsExhausted { requested: 1, remaining: 0 }),
        (245, Rejection::MoveConflict("unfinished".to_owned())),
        (267, Rejection::SubscriptionExists("all".to_owned())),
        (268, Rejection::UnknownSubscription("all".to_owned())),
        (269, Rejection::SubscriptionsLimit(10_000)),
        (290, Rejection::Restoring(ShardId(2))),
        (291, Rejection::NotRestorable("in use".to_owned())),
        (293, Rejection::Fenced("north".to_owned())),
        (294, Rejection::SwitchConflict("undone".to_owned())),
        (340, Rejection::PermanentGroupsLimit(25_000)),
    ]
}

/// Checks that each rejection's error code equals its variant number in the stored encoding.
#[test]
fn codes_are_the_numbers_of_the_variants() {
    for (code, rejection) in samples() {
        assert_eq!(rejection.code(), code);
        let bytes = rejection.encode();
        let mut decoder = minicbor::Decoder::new(&bytes[1..]);
        assert_eq!(decoder.array().unwrap(), Some(2));
        assert_eq!(decoder.u16().unwrap(), code);
        assert_eq!(Rejection::decode(&bytes), Ok(rejection));
    }
}

#[test]
fn codes_of_transactions_are_the_numbers_of_their_inner_variants() {
    use TransactionRejection as T;
    let (id, partition) = (TransactionId::new(ShardId(2), [7; 12]), PartitionId(7));
    let producer = ProducerIdentity { id: ProducerId(4), epoch: ProducerEpoch(1) };
    let name = || "a".to_owned();
    let all = [
        T::Unknown(id),
        T::Decided(id, Decision::Abort),
        T::TimedOut(id),
        T::Contended(name()),
        T::LeaseEnded(partition, Offset(3)),
        T::OffsetChanged { group: name(), partition: 1, current: Some(5), expected: None },
        T::GroupChanged(name()),
        T::KeyCommitted(name()),
        T::FingerprintMismatch(name()),
        T::Limit(TransactionLimit::Keys, 9),
        T::Fenced(name(), producer),
        T::ProducerMismatch(name(), producer),
        T::NotOpen(name()),
        T::NotInTransaction(partition, producer),
        T::NotPrepared(id),
        T::PreviousUnfinished(id),
        T::FeatureLevelTooLow(ShardId(2)),
        T::PositionChanged { current: Some(5), expected: None },
    ];
    for (code, rejection) in (300..).zip(all.map(Rejection::from)) {
        assert_eq!(rejection.code(), code);
        let bytes = rejection.encode();
        let mut decoder = minicbor::Decoder::new(&bytes[1..]);
        assert_eq!((decoder.array().unwrap(), decoder.u16().unwrap()), (Some(2), 300));
        assert_eq!(decoder.array().unwrap(), Some(1));
        assert_eq!((decoder.array().unwrap(), decoder.u16().unwrap()), (Some(2), code));
        assert_eq!(Rejection::decode(&bytes), Ok(rejection));
    }
}

#[test]
fn a_transaction_limit_names_its_setting() {
    let rejection = TransactionRejection::Limit(TransactionLimit::Keys, 9).to_string();
    assert!(rejection.contains("9 idempotency keys (broker.transactions.keys_max)"), "{rejection}");
}

#[test]
fn a_transaction_id_round_trips_as_text_and_names_its_coordinator() {
    let id = TransactionId::new(ShardId(2), [0xab; 12]);
    assert_eq!(id.to_string(), "00000002abababababababababababab");
    assert_eq!((id.to_string().parse(), id.coordinator()), (Ok(id), ShardId(2)));
    for text in ["", "2ab", "+0000002abababababababababababab", "g0000002abababababababababababab"]
    {
        assert!(text.parse::<TransactionId>().is_err(), "{text:?}");
    }
}

#[test]
fn a_long_value_is_truncated() {
    let rejection = Rejection::invalid("name", "x".repeat(100_000), "something shorter");
    assert!(rejection.encode().len() < 400);
}
