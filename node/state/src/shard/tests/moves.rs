//! The steps of a move on two shards, including late and repeated ones.

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId, SubscriptionId, TopicId};
use kontiki_storage::key;
use kontiki_storage::payload::PayloadRef;

use crate::level::FeatureLevel;
use crate::partition::moves::{self, ChangedRow, Changes, Prepare, Step};
use crate::partition::{
    self, Append, Attributes, BatchHeader, CommitPosition, PartitionState, Reply,
};
use crate::rejection::Rejection;
use crate::settings::{Compression, Settings};
use crate::shard::{self, Outcome};
use crate::tests::Shard;

const P: PartitionId = PartitionId(7);
const LEVEL: FeatureLevel = FeatureLevel::PARTITION_MOVES;
const MOVED: Outcome = Err(Rejection::PartitionMoved { partition: P });
const PAYLOAD: PayloadRef = PayloadRef::Inline(Bytes::from_static(&[1; 80]));

/// Returns a source in term 50 with three batches, and an empty target in term 2.
fn shards() -> (Shard, Shard) {
    let (mut source, mut target) = (Shard::new(1), Shard::new(2));
    (source.stamp.term, target.stamp.term) = (50, 2);
    source.apply(create(), &[]).unwrap();
    target.apply(partition::Command::RaiseLevel { level: LEVEL }, &[]).unwrap();
    (0..3).for_each(|_| drop(append(&mut source, 0).unwrap()));
    for shard in [&mut source, &mut target] {
        let floor = partition::Command::RemoveMarkers { below: PartitionId(100), limit: 1 };
        shard.apply(floor, &[]).unwrap();
    }
    (source, target)
}

fn create() -> partition::Command {
    partition::Command::CreatePartition {
        partition: P,
        topic: TopicId(1),
        settings: Settings::default(),
        settings_version: 1,
        queue: None,
        level: Some(LEVEL),
    }
}

fn append(shard: &mut Shard, moves: u64) -> Outcome {
    let header = BatchHeader {
        record_count: 1,
        last_offset_delta: 0,
        base_timestamp: 1_000,
        max_timestamp: 1_000,
        bytes: 80,
        attributes: Attributes {
            compression: Compression::None,
            transactional: false,
            control: false,
        },
        producer: None,
    };
    let append = Append { partition: P, payload: 0, header, leader_term: None };
    let command = partition::Command::AppendMoved { append, wall_ms: None, resumes: false, moves };
    shard.apply(command, &[PAYLOAD])
}

fn step(shard: &mut Shard, number: u64, step: Step) -> Outcome {
    let payloads = [PAYLOAD; 8];
    let outcome = shard.apply(partition::Command::Move { partition: P, number, step }, &payloads);
    shard.reload();
    outcome
}

fn exhaust(shard: &mut Shard, number: u64, repeated: &Step) {
    let done = shard::Reply::Partition(Reply::PartitionDeleted { remaining: 0 });
    assert!((0..20).any(|_| step(shard, number, repeated.clone()).unwrap() == done));
}

fn finish(shard: &mut Shard, number: u64, keeps: bool) {
    exhaust(shard, number, &Step::Finish { keeps, limit: 2 });
}

fn open(attempt: u64) -> Step {
    Step::Open { attempt, level: LEVEL, limit: 2 }
}

fn state(shard: &Shard) -> PartitionState {
    shard.machine.partitions().unwrap().get(P).unwrap().clone()
}

fn rows(shard: &mut Shard) -> Vec<ChangedRow> {
    shard.write();
    let own = shard.rows.all().into_iter().filter(|(row_key, _)| key::is_row_of(row_key, P));
    own.map(|(row_key, value)| ChangedRow {
        key: key::strip_space(&row_key).to_vec(),
        value: Some(value.to_vec()),
    })
    .collect()
}

fn copy(source: &mut Shard, attempt: u64) -> Step {
    Step::Copy(Changes { attempt, sequence: 0, cleared: Vec::new(), rows: rows(source) })
}

fn seal(source: &mut Shard, number: u64, attempt: u64) -> Step {
    for one in [Step::Begin, Step::Quiesce, Step::Seal] {
        step(source, number, one).unwrap();
    }
    let (sealed, digest) =
        (state(source), moves::digest(&source.rows, source.space, P, &state(source)).unwrap());
    let epoch_base = sealed.epoch(source.stamp.term) + 100;
    Step::Prepare(Box::new(Prepare { attempt, sequence: 1, sealed, epoch_base, digest }))
}

/// Performs all steps before the decision, each twice.
fn prepare(source: &mut Shard, target: &mut Shard, number: u64) {
    exhaust(target, number, &open(1));
    for one in [copy(source, 1), seal(source, number, 1)] {
        step(target, number, one.clone()).unwrap();
        step(target, number, one).unwrap();
    }
}

fn is_conflict(outcome: &Outcome) -> bool {
    matches!(outcome, Err(Rejection::MoveConflict(_)))
}

#[test]
fn a_partition_moves_there_and_back_below_both_floors_and_refuses_late_steps() {
    let (mut a, mut b) = shards();
    prepare(&mut a, &mut b, 1);
    finish(&mut b, 1, true);
    finish(&mut a, 1, false);
    assert_eq!(rows(&mut a), []);
    assert_eq!([append(&mut a, 0), append(&mut a, 1), append(&mut b, 0)], [MOVED; 3]);
    append(&mut b, 1).unwrap();
    assert_eq!(state(&b).leader_epoch(), Some(152));

    let expected = rows(&mut b);
    prepare(&mut b, &mut a, 2);
    finish(&mut a, 2, true);
    finish(&mut b, 2, false);
    for late in [Step::Begin, Step::Quiesce, Step::Seal, open(9), copy(&mut a, 1)] {
        for (shard, number) in [(&mut a, 1), (&mut b, 2)] {
            assert!(is_conflict(&step(shard, number, late.clone())), "{late:?}");
        }
    }
    finish(&mut a, 1, false);
    finish(&mut b, 1, true);
    assert_eq!((rows(&mut a), rows(&mut b)), (expected, Vec::new()));
    append(&mut a, 2).unwrap();
    assert_eq!(b.apply(create(), &[]), MOVED);
}

#[test]
fn a_frozen_copy_refuses_commands_that_would_succeed_without_effect() {
    let (mut source, mut target) = shards();
    prepare(&mut source, &mut target, 1);
    let (subscription, offset) = (SubscriptionId(1), Offset(1));
    let position = CommitPosition {
        partition: P,
        subscription,
        offset,
        reset: false,
        generation: 0,
        is_newer: false,
        skipped: None,
    };
    for shard in [&mut source, &mut target] {
        let before = shard.hash();
        for command in [
            partition::Command::CommitPositions(vec![position]),
            partition::Command::DeletePartition { partition: P, limit: 9 },
            partition::Command::Retain { partition: P, limit: 9 },
            create(),
        ] {
            assert_eq!(shard.apply(command, &[]), MOVED);
        }
        assert_eq!(append(shard, 0), MOVED);
        assert_eq!(shard.hash(), before);
    }
}

#[test]
fn an_append_with_the_new_number_opens_the_copy_and_the_old_number_stays_refused() {
    for is_committed in [true, false] {
        let (mut source, mut target) = shards();
        prepare(&mut source, &mut target, 1);
        let host = if is_committed { &mut target } else { &mut source };
        append(host, 1).unwrap();
        assert_eq!(append(host, 0), MOVED);
        finish(host, 1, true);
        assert_eq!(state(host).log_end_offset, Offset(4));
    }
}

#[test]
fn an_append_with_the_number_of_a_missed_decision_does_not_open_a_sealed_source() {
    let (mut source, mut target) = shards();
    prepare(&mut source, &mut target, 2);
    assert_eq!(append(&mut source, 1), MOVED);
}

#[test]
fn a_new_attempt_removes_the_rows_of_the_old_one_and_fences_it() {
    let (mut source, mut target) = shards();
    exhaust(&mut target, 1, &open(1));
    step(&mut target, 1, copy(&mut source, 1)).unwrap();
    exhaust(&mut target, 1, &open(2));
    assert_eq!(rows(&mut target), []);
    assert!(is_conflict(&step(&mut target, 1, copy(&mut source, 1))));
    assert!(is_conflict(&step(&mut target, 1, open(1))));
    assert!(is_conflict(&step(&mut target, 1, Step::Finish { keeps: true, limit: 1 })));
    (3..=5).for_each(|attempt| exhaust(&mut target, 1, &open(attempt)));
    assert!(is_conflict(&step(&mut target, 1, open(6))));
}

#[test]
fn a_copy_that_is_invalid_or_differs_or_lags_in_time_is_not_prepared() {
    let (mut source, mut target) = shards();
    exhaust(&mut target, 1, &open(1));
    let foreign = key::batch(source.space, PartitionId(8), Offset(0));
    let own = key::batch(source.space, P, Offset(0));
    for (row_key, value) in [(foreign, None), (own, Some(vec![0xff]))] {
        let rows = vec![ChangedRow { key: key::strip_space(&row_key).to_vec(), value }];
        let invalid = Step::Copy(Changes { attempt: 1, rows, ..Changes::default() });
        assert!(is_conflict(&step(&mut target, 1, invalid)));
    }
    step(&mut target, 1, copy(&mut source, 1)).unwrap();
    let (subscription, offset) = (SubscriptionId(1), Offset(1));
    let position = CommitPosition {
        partition: P,
        subscription,
        offset,
        reset: false,
        generation: 0,
        is_newer: false,
        skipped: None,
    };
    source.apply(partition::Command::CommitPositions(vec![position]), &[]).unwrap();
    source.stamp.time_ms += 1;
    let prepare = seal(&mut source, 1, 1);
    let early = step(&mut target, 1, prepare.clone());
    assert_eq!(early, Err(Rejection::MoveNotReady(target.space.shard)));
    target.stamp.time_ms += 1;
    assert!(is_conflict(&step(&mut target, 1, prepare)));
}

fn resume(attempt: u64) -> Step {
    Step::Resume { attempt, level: FeatureLevel::RESUMABLE_MOVES, limit: 2 }
}

fn raise(shard: &mut Shard) {
    let level = FeatureLevel::RESUMABLE_MOVES;
    shard.apply(partition::Command::RaiseLevel { level }, &[]).unwrap();
}

#[test]
fn any_number_of_resumed_attempts_keep_the_rows_and_fence_their_predecessors() {
    let (mut source, mut target) = shards();
    exhaust(&mut target, 1, &open(1));
    step(&mut target, 1, copy(&mut source, 1)).unwrap();
    assert_eq!(step(&mut target, 1, resume(2)), Err(Rejection::MoveNotReady(target.space.shard)));
    raise(&mut target);
    (2..=9).for_each(|attempt| exhaust(&mut target, 1, &resume(attempt)));
    assert_eq!(rows(&mut target), rows(&mut source));
    for late in [resume(8), copy(&mut source, 8)] {
        assert!(is_conflict(&step(&mut target, 1, late)));
    }
    for one in [copy(&mut source, 9), resume(9), seal(&mut source, 1, 9)] {
        step(&mut target, 1, one).unwrap();
    }
    assert!(state(&target).is_complete_copy());
}

#[test]
fn a_new_leader_leaves_frozen_copies_frozen_and_learns_their_epoch_base() {
    let (mut source, mut target) = shards();
    prepare(&mut source, &mut target, 1);
    assert!(is_conflict(&step(&mut source, 1, Step::Begin)));
    [&mut source, &mut target].into_iter().for_each(raise);
    step(&mut source, 1, Step::Begin).unwrap();
    let prepared = shard::Reply::Partition(Reply::MovePrepared { epoch_base: 150 });
    assert_eq!(step(&mut target, 1, resume(2)), Ok(prepared));
    assert!(state(&source).is_complete_copy() && state(&target).is_complete_copy());
    let (sealed, digest) = (state(&source), Vec::new());
    let deposed = Prepare { attempt: 0, sequence: 1, sealed, epoch_base: 149, digest };
    assert!(is_conflict(&step(&mut target, 1, Step::Prepare(Box::new(deposed)))));
}
