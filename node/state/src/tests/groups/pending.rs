//! Tests of the offsets that transactions stage and finish.

use std::sync::atomic::Ordering;

use kontiki_storage::id::ShardId;
use kontiki_storage::key::group as keys;
use kontiki_storage::{Family, View as _};

use super::{PARTITION, commit, committed, ok, save};
use crate::apply::{Context, outcome};
use crate::group::{
    self, Command, Expected, PENDING_MAX, PartitionCommit, Reply, StageOffsets, TopicPartition,
    read,
};
use crate::level::FeatureLevel;
use crate::rejection::{Rejection, TransactionRejection};
use crate::shard;
use crate::tests::Shard;
use crate::tests::frozen::hex;
use crate::transaction_id::{Decision, TransactionId};

const OTHER: TopicPartition = TopicPartition { partition: 8, ..PARTITION };

fn id(number: u8) -> TransactionId {
    TransactionId::new(ShardId(1), [number; 12])
}

/// Returns a shard on which the group has version 1 and has committed offset 10.
fn shard() -> Shard {
    let mut shard = Shard::new(1);
    shard.apply(save(0, 1, 0), &[]).unwrap();
    shard.apply(commit(1, 10), &[]).unwrap();
    shard
}

fn entry(at: TopicPartition, offset: u64, expected: Expected) -> (PartitionCommit, Expected) {
    let metadata = "staged".to_owned();
    (PartitionCommit { topic_partition: at, offset, leader_epoch: Some(5), metadata }, expected)
}

fn unit(offset: u64, expected: Expected) -> StageOffsets {
    let offsets = vec![entry(PARTITION, offset, expected)];
    StageOffsets {
        group: "billing".to_owned(),
        version: 1,
        offsets,
        exclusive: true,
        permanent_max: None,
    }
}

fn kafka(offset: u64) -> StageOffsets {
    StageOffsets { exclusive: false, ..unit(offset, Expected::Any) }
}

fn context(shard: &mut Shard) -> Context<'_> {
    let Shard { rows, batch, effects, stamp, .. } = shard;
    Context { view: rows, stamp: *stamp, payloads: &[], batch, effects: &mut effects.data }
}

fn stage(shard: &mut Shard, number: u8, offsets: &StageOffsets) -> Result<(), Rejection> {
    outcome(group::stage_offsets(shard.space, context(shard), id(number), offsets)).unwrap()
}

fn finish(shard: &mut Shard, number: u8, decision: Decision) {
    let (space, partitions) = (shard.space, [PARTITION, OTHER, PARTITION]);
    group::finish_offsets(
        space,
        FeatureLevel::NEWEST,
        context(shard),
        id(number),
        "billing",
        &partitions,
        decision,
    )
    .unwrap();
}

fn pending(shard: &mut Shard) -> Vec<TopicPartition> {
    shard.write();
    let all = read::pending(&shard.rows, shard.space, "billing", None).unwrap();
    let named = read::pending(&shard.rows, shard.space, "billing", Some(&[PARTITION, OTHER]));
    assert_eq!(all, named.unwrap());
    all
}

fn is_contended(result: &Result<(), Rejection>) -> bool {
    matches!(result, Err(Rejection::Transaction(TransactionRejection::Contended(_))))
}

#[test]
fn a_staged_offset_is_pending_until_it_commits() {
    let mut shard = shard();
    stage(&mut shard, 1, &unit(20, Expected::Offset(10))).unwrap();
    assert_eq!((committed(&mut shard), pending(&mut shard)), (Some(10), vec![PARTITION]));
    // Neither a rebalance nor a later plain commit stops the transaction.
    shard.apply(save(1, 2, 1), &[]).unwrap();
    shard.apply(commit(2, 30), &[]).unwrap();
    shard.stamp.time_ms = 5_000;
    finish(&mut shard, 1, Decision::Commit);
    assert_eq!(pending(&mut shard), []);
    let all = read::all_committed(&shard.rows, shard.space, "billing").unwrap();
    let [(PARTITION, found)] = &all[..] else { panic!("{all:?}") };
    assert_eq!((found.offset, found.leader_epoch, found.committed_ms), (20, Some(5), 5_000));
    assert_eq!(found.metadata, "staged");

    shard.apply(commit(2, 40), &[]).unwrap();
    finish(&mut shard, 1, Decision::Commit);
    assert_eq!(committed(&mut shard), Some(40), "a repeated finish changes nothing");
}

/// Python's consumer relies on this to store a start position that lets its group expire.
#[test]
fn an_unconditional_last_entry_keeps_the_condition_but_is_no_checkpoint() {
    let mut shard = shard();
    let twice = |expected| {
        let offsets = vec![entry(PARTITION, 20, expected), entry(PARTITION, 20, Expected::Any)];
        StageOffsets { offsets, ..unit(20, expected) }
    };
    stage(&mut shard, 1, &twice(Expected::None)).unwrap_err();
    stage(&mut shard, 1, &twice(Expected::Offset(10))).unwrap();
    finish(&mut shard, 1, Decision::Commit);
    shard.write();
    let all = read::all_committed(&shard.rows, shard.space, "billing").unwrap();
    assert_eq!((all[0].1.offset, all[0].1.is_permanent), (20, false));
}

#[test]
fn an_offset_keeps_its_first_time_until_it_moves_back() {
    let (old, new) = (FeatureLevel(10), FeatureLevel::AWAITED_RECORDS);
    for (level, is_staged) in [(old, false), (old, true), (new, false), (new, true)] {
        let mut shard = Shard::new(1);
        shard.apply(save(0, 1, 0), &[]).unwrap();
        let (space, start_ms) = (shard.space, shard.stamp.time_ms);
        let steps = [(20, 0), (25, 0), (25, 0), (7, 3), (9, 3), (0, 5), (4, 6), (8, 6)];
        for (step, (offset, since)) in (0..).zip(steps) {
            shard.stamp.time_ms = start_ms + step;
            if is_staged {
                stage(&mut shard, 1, &kafka(offset)).unwrap();
                let (it, decision) = (context(&mut shard), Decision::Commit);
                group::finish_offsets(space, level, it, id(1), "billing", &[PARTITION], decision)
                    .unwrap();
            } else {
                group::apply(space, level, context(&mut shard), &commit(1, offset))
                    .unwrap()
                    .unwrap();
            }
            shard.write();
            let all = read::all_committed(&shard.rows, space, "billing").unwrap();
            assert_eq!(all[0].1.since_ms() - start_ms, if level == new { since } else { step });
        }
    }
}

#[test]
fn only_an_expected_offset_without_a_member_keeps_its_group_from_expiring() {
    for (members, expected, stays) in [
        (0, Expected::Offset(10), true),
        (0, Expected::Any, false),
        (1, Expected::Offset(10), false),
    ] {
        let mut shard = shard();
        shard.apply(save(1, 1, members), &[]).unwrap();
        stage(&mut shard, 1, &StageOffsets { version: 2, ..unit(20, expected) }).unwrap();
        finish(&mut shard, 1, Decision::Commit);
        let expire = Command::Expire { group: "billing".to_owned(), version: 2, used_ms: i64::MAX };
        shard.apply(expire, &[]).unwrap();
        assert_eq!(committed(&mut shard), stays.then_some(20), "{members} {expected:?}");
    }
}

#[test]
fn an_abort_leaves_no_trace() {
    let mut shard = shard();
    let before = shard.hash();
    stage(&mut shard, 1, &kafka(20)).unwrap();
    finish(&mut shard, 1, Decision::Abort);
    assert_eq!(shard.hash(), before);
}

#[test]
fn committing_none_deletes_the_offset() {
    let mut shard = shard();
    stage(&mut shard, 1, &kafka(PartitionCommit::NONE)).unwrap();
    finish(&mut shard, 1, Decision::Commit);
    assert_eq!(committed(&mut shard), None);
    stage(&mut shard, 2, &unit(1, Expected::None)).unwrap();
}

#[test]
fn an_unexpected_offset_refuses_all_offsets() {
    let mut shard = shard();
    let before = shard.hash();
    for (at, condition, current, expected) in [
        (PARTITION, Expected::Offset(9), Some(10), Some(9)),
        (PARTITION, Expected::None, Some(10), None),
        (OTHER, Expected::Offset(0), None, Some(0)),
    ] {
        let mut offsets = unit(20, Expected::Any);
        offsets.offsets.push(entry(at, 20, condition));
        let (group, partition) = ("billing".to_owned(), at.partition);
        let changed = TransactionRejection::OffsetChanged { group, partition, current, expected };
        assert_eq!(stage(&mut shard, 1, &offsets), Err(changed.into()));
        assert_eq!(shard.hash(), before);
    }
}

#[test]
fn a_committer_that_was_validated_before_a_rebalance_is_refused() {
    let mut shard = shard();
    shard.apply(save(1, 2, 1), &[]).unwrap();
    let changed = |name: &str| Err(TransactionRejection::GroupChanged(name.to_owned()).into());
    assert_eq!(stage(&mut shard, 1, &kafka(20)), changed("billing"));
    let missing = StageOffsets { group: "missing".to_owned(), version: 0, ..kafka(20) };
    assert_eq!(stage(&mut shard, 1, &missing), changed("missing"));
    let long = StageOffsets { group: "x".repeat(32_768), ..kafka(20) };
    assert!(matches!(stage(&mut shard, 1, &long), Err(Rejection::InvalidArgument { .. })));
    assert_eq!(pending(&mut shard), []);
}

#[test]
fn a_group_with_a_long_name_has_its_own_offsets() {
    let mut shard = Shard::new(1);
    let [name, other] = ["a", "b"].map(|end| "x".repeat(32_766) + end);
    let Command::Save(saved) = save(0, 1, 0) else { panic!("not a save") };
    shard.apply(Command::Save(group::SaveGroup { group: name.clone(), ..saved }), &[]).unwrap();
    stage(&mut shard, 1, &StageOffsets { group: name.clone(), ..kafka(20) }).unwrap();
    let space = shard.space;
    group::finish_offsets(
        space,
        FeatureLevel::NEWEST,
        context(&mut shard),
        id(1),
        &name,
        &[PARTITION],
        Decision::Commit,
    )
    .unwrap();
    let count = |shard: &mut Shard, name: &str| {
        shard.write();
        read::all_committed(&shard.rows, space, name).unwrap().len()
    };
    assert_eq!((count(&mut shard, &name), count(&mut shard, &other)), (1, 0));
    assert_eq!(read::groups(&shard.rows, space, "", 9).unwrap()[0].0, name);
    shard.apply(Command::Delete { group: name.clone(), version: 1 }, &[]).unwrap();
    assert_eq!(count(&mut shard, &name), 0);
}

#[test]
fn a_unit_does_not_share_a_partition_with_another_transaction() {
    let mut shard = shard();
    stage(&mut shard, 1, &unit(20, Expected::Offset(10))).unwrap();
    stage(&mut shard, 1, &unit(21, Expected::Offset(10))).unwrap();
    let next = unit(30, Expected::Offset(21));
    assert!(is_contended(&stage(&mut shard, 2, &next)));
    finish(&mut shard, 1, Decision::Commit);
    stage(&mut shard, 2, &next).unwrap();
}

#[test]
fn kafka_transactions_share_a_partition_up_to_a_limit() {
    let mut shard = shard();
    let limit = u8::try_from(PENDING_MAX).unwrap();
    for number in 0..limit {
        stage(&mut shard, number, &kafka(100 + u64::from(number))).unwrap();
    }
    assert!(is_contended(&stage(&mut shard, limit, &kafka(1))));
    shard.write();
    let most = group::most_pending(&shard.rows, shard.space).unwrap();
    assert_eq!(most, Some(("billing".to_owned(), PENDING_MAX)));
    finish(&mut shard, 7, Decision::Commit);
    assert_eq!((committed(&mut shard), pending(&mut shard)), (Some(107), vec![PARTITION]));
    for number in 0..limit {
        finish(&mut shard, number, Decision::Abort);
    }
    assert_eq!((committed(&mut shard), pending(&mut shard)), (Some(107), vec![]));
}

#[test]
fn a_commit_does_not_bring_back_a_deleted_group_or_offset() {
    let mut shard = shard();
    let mut offsets = kafka(20);
    offsets.offsets.push(entry(OTHER, 20, Expected::Any));
    stage(&mut shard, 1, &offsets).unwrap();
    stage(&mut shard, 2, &offsets).unwrap();
    let (group, partitions) = ("billing".to_owned(), vec![PARTITION]);
    shard.apply(Command::DeleteOffsets { group, version: 1, partitions }, &[]).unwrap();
    finish(&mut shard, 1, Decision::Commit);
    assert_eq!((committed(&mut shard), pending(&mut shard)), (None, vec![OTHER]));
    shard.apply(Command::Delete { group: "billing".to_owned(), version: 1 }, &[]).unwrap();
    finish(&mut shard, 2, Decision::Commit);
    assert_eq!(shard.hash(), Shard::new(1).hash());
}

#[test]
fn a_group_does_not_expire_during_or_just_after_a_transaction() {
    let mut shard = shard();
    let expire = |used_ms| Command::Expire { group: "billing".to_owned(), version: 1, used_ms };
    stage(&mut shard, 1, &kafka(20)).unwrap();
    assert_eq!(shard.apply(expire(1_000), &[]), ok(Reply::Done { version: 1 }));
    shard.stamp.time_ms = 2_000;
    finish(&mut shard, 1, Decision::Commit);
    assert_eq!(shard.apply(expire(1_000), &[]), ok(Reply::Done { version: 1 }));
    assert_eq!(committed(&mut shard), Some(20));
    assert_eq!(shard.apply(expire(2_000), &[]), ok(Reply::Done { version: 0 }));
    assert_eq!(shard.hash(), Shard::new(1).hash());
}

#[test]
fn transactions_skip_no_tombstones_of_earlier_ones() {
    let mut shard = shard();
    for number in 0..100 {
        stage(&mut shard, number, &unit(number.into(), Expected::Any)).unwrap();
        shard.write();
        finish(&mut shard, number, Decision::Commit);
        shard.write();
        read::pending(&shard.rows, shard.space, "billing", Some(&[PARTITION])).unwrap();
    }
    assert_eq!(committed(&mut shard), Some(99));
    assert_eq!(shard.rows.tombstones_skipped.load(Ordering::Relaxed), 0);
}

#[test]
fn a_restored_offset_commits_without_its_leader_epoch() {
    let mut shard = shard();
    stage(&mut shard, 1, &kafka(20)).unwrap();
    shard.write();
    let key = keys::pending(shard.space, "billing", PARTITION.topic, PARTITION.partition);
    let row = shard.rows.get(Family::State, &key).unwrap().unwrap();
    group::check_row(shard.space, &key, &row).unwrap();
    assert!(group::check_row(shard.space, &key, &row[..row.len() - 1]).is_err());
    shard.batch.put(Family::State, key, group::restore_pending(shard.space, &row).unwrap());
    finish(&mut shard, 1, Decision::Commit);
    shard.write();
    let all = read::all_committed(&shard.rows, shard.space, "billing").unwrap();
    assert_eq!((all[0].1.offset, all[0].1.leader_epoch), (20, None));
}

/// Compares the encodings with a checked-in file. Changing a line of that file breaks existing
/// data.
#[test]
fn rows_and_commands_are_frozen() {
    let mut shard = shard();
    let expire = Command::Expire { group: "billing".to_owned(), version: 1, used_ms: 1_000 };
    let mut text = format!("{}\n", hex(&shard::Command::from(expire).encode()));
    for expected in [Expected::Any, Expected::None, Expected::Offset(10)] {
        text += &format!("{}\n", hex(&crate::codec::encode(1, &unit(20, expected))));
    }
    stage(&mut shard, 1, &kafka(20)).unwrap();
    shard.write();
    let key = keys::pending(shard.space, "billing", PARTITION.topic, PARTITION.partition);
    let row = shard.rows.get(Family::State, &key).unwrap().unwrap();
    text += &format!("{} {}\n", hex(&key), hex(&row));
    assert_eq!(text, include_str!("frozen_8.txt"), "the encoding changed to:\n{text}");
}
