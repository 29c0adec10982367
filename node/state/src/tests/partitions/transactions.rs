//! Tests of Kafka transactions in one partition: admission, markers, the last stable offset and
//! aborted ranges.

use std::sync::atomic::Ordering::Relaxed;

use kontiki_storage::id::{Offset, PartitionId, ProducerId, ShardId, TopicId};
use kontiki_storage::{Family, View as _, key};

use super::any_order::check_rows;
use super::compaction::ID;
use crate::apply::{Context, outcome};
use crate::catalog::FeatureLevel;
use crate::effect::Effect;
use crate::partition::transaction::{self, OPEN_MAX};
use crate::partition::{BatchChange, Command, PartitionState, Partitions, ProducerEpoch, read};
use crate::queue::QueueSettings;
use crate::rejection::{Rejection, TransactionLimit, TransactionRejection};
use crate::settings::{CleanupPolicy, Settings};
use crate::shard::ShardMachine;
use crate::tests::Shard;
use crate::tests::frozen::{compare, hex};
use crate::transaction_id::{Decision, ProducerIdentity, TransactionId};

pub(super) const QUEUE: PartitionId = PartitionId(2);

/// Returns a shard that supports transactions, with a queue and a partition that has `settings`.
pub(super) fn create(settings: &str) -> Shard {
    let mut shard = Shard::new(1);
    let queue = Command::CreatePartition {
        partition: QUEUE,
        topic: TopicId(2),
        settings: Settings::default(),
        settings_version: 1,
        queue: Some(QueueSettings::default()),
        level: Some(FeatureLevel::TRANSACTIONS),
    };
    shard.apply(queue, &[]).unwrap();
    shard.line(&format!("create 1 {settings}"));
    shard
}

/// Calls the partitions as a command of the transaction state machine would.
pub(super) fn call<R>(shard: &mut Shard, f: impl FnOnce(&mut Partitions, Context<'_>) -> R) -> R {
    let Shard { machine, rows, batch, effects, stamp, .. } = shard;
    let ShardMachine::Partitions(partitions, ..) = machine else { panic!("not a data shard") };
    partitions.begin(batch);
    let effects = &mut effects.data;
    f(partitions, Context { view: rows, stamp: *stamp, payloads: &[], batch, effects })
}

fn id(number: u64) -> TransactionId {
    let mut random = [0; 12];
    random[4..].copy_from_slice(&number.to_be_bytes());
    TransactionId::new(ShardId(1), random)
}

fn open_as(
    shard: &mut Shard,
    number: u64,
    partition: PartitionId,
    (producer, epoch): (u64, i16),
) -> Result<(), Rejection> {
    let producer = ProducerIdentity { id: ProducerId(producer), epoch: ProducerEpoch(epoch) };
    let open = |all: &mut Partitions, context: Context<'_>| {
        transaction::open(all, context, id(number), partition, producer, false)
    };
    outcome(call(shard, open)).unwrap()
}

/// Opens the transaction whose number is its producer id, with epoch 0.
pub(super) fn open(shard: &mut Shard, producer: u64) {
    open_as(shard, producer, ID, (producer, 0)).unwrap();
}

pub(super) fn close(shard: &mut Shard, number: u64, decision: Decision) {
    call(shard, |all, context| transaction::close(all, context, id(number), ID, decision)).unwrap();
}

/// Appends a transactional batch, and returns the outcome without its details.
fn produce(shard: &mut Shard, by: &str) -> String {
    let output = shard.line(&format!("append 1 transactional by={by}"));
    output.split([',', ':']).next().unwrap().to_owned()
}

/// Returns the producer, first offset and marker offset of the aborted ranges in `from..to`.
pub(super) fn aborted(shard: &mut Shard, from: u64, to: u64) -> Vec<(u64, u64, u64)> {
    shard.write();
    let found = read::aborted(&shard.rows, shard.space, ID, Offset(from), Offset(to)).unwrap();
    found.iter().map(|it| (it.producer.0, it.first_offset.0, it.marker_offset.0)).collect()
}

fn stable_and_end(shard: &Shard) -> (u64, u64) {
    (shard.log().last_stable_offset().0, shard.log().log_end_offset.0)
}

#[test]
fn only_the_producer_and_epoch_of_an_open_transaction_can_append() {
    let mut shard = create("");
    assert_eq!(produce(&mut shard, "5/1/0"), "rejected 313");
    assert_eq!(produce(&mut shard, "5/1/1"), "rejected 313", "not a sequence error");
    open_as(&mut shard, 5, ID, (5, 1)).unwrap();
    for (by, expected) in [
        ("6/1/0", "rejected 313"),
        ("5/2/0", "rejected 313"),
        ("5/0/0", "rejected 105"),
        ("5/1/0", "appended at 0"),
        ("5/1/2", "rejected 106"),
        ("5/1/0", "duplicate of 0"),
    ] {
        assert_eq!(produce(&mut shard, by), expected, "{by}");
    }
    assert!(shard.line("append 1 by=5/1/1").starts_with("rejected 313"));
    assert!(shard.line("append 1 transactional").starts_with("rejected 104"));
    assert!(shard.line("append 1 by=6/0/0").starts_with("appended at 1"));
    assert_eq!(stable_and_end(&shard), (0, 2));
}

#[test]
fn a_batch_that_arrives_after_the_abort_is_refused_and_the_log_becomes_stable() {
    let mut shard = create("");
    open(&mut shard, 5);
    produce(&mut shard, "5/0/0");
    close(&mut shard, 5, Decision::Abort);
    let woken = Effect::Appended { partition: ID, next_offset: Offset(2) };
    assert_eq!(shard.effects.data, [woken]);
    assert_eq!(produce(&mut shard, "5/0/1"), "rejected 313");
    assert_eq!(produce(&mut shard, "5/0/0"), "duplicate of 0");
    assert_eq!(stable_and_end(&shard), (2, 2));

    // The sequence continues in the same epoch, and restarts in a higher one.
    open(&mut shard, 5);
    assert_eq!(produce(&mut shard, "5/0/1"), "appended at 2");
    close(&mut shard, 5, Decision::Commit);
    open_as(&mut shard, 6, ID, (5, 1)).unwrap();
    assert_eq!(produce(&mut shard, "5/0/2"), "rejected 105");
    assert_eq!(produce(&mut shard, "5/1/0"), "appended at 4");
    close(&mut shard, 6, Decision::Commit);
    assert_eq!(produce(&mut shard, "5/0/2"), "rejected 105");
    assert_eq!(aborted(&mut shard, 0, 9), [(5, 0, 1)]);
}

#[test]
fn a_repeated_close_writes_no_second_marker() {
    let mut shard = create("");
    open(&mut shard, 5);
    assert!(!shard.log().has_transactions());
    close(&mut shard, 5, Decision::Abort);
    assert!(shard.log().has_transactions());
    open_as(&mut shard, 6, ID, (5, 0)).unwrap();
    close(&mut shard, 5, Decision::Abort);
    assert_eq!((stable_and_end(&shard), shard.log().open_transactions().len()), ((1, 1), 1));
    assert_eq!(aborted(&mut shard, 0, 9), [], "the transaction had no records");
}

#[test]
fn opening_is_idempotent_and_limited() {
    let mut shard = create("");
    (0..OPEN_MAX as u64).rev().for_each(|producer| open(&mut shard, producer));
    open(&mut shard, 5);
    shard.reload();
    let limit = TransactionRejection::Limit(TransactionLimit::OpenInPartition, 1_024);
    assert_eq!(open_as(&mut shard, 2_000, ID, (2_000, 0)), Err(limit.into()));
    for (number, partition, producer, code) in [
        (2_000, ID, (5, 0), 303),
        (5, ID, (5, 1), 303),
        (5, ID, (2_000, 0), 303),
        (2_000, ID, (2_000, -1), 104),
        (2_000, ID, (u64::MAX, 0), 104),
        (5, PartitionId(9), (5, 0), 100),
    ] {
        assert_eq!(open_as(&mut shard, number, partition, producer).unwrap_err().code(), code);
    }
    assert_eq!(open_as(&mut shard, 5, QUEUE, (5, 0)), Err(Rejection::IsAQueue(QUEUE)));
    assert!(shard.is_unchanged());

    let mut old = Shard::new(1);
    old.line("create 1");
    assert_eq!(open_as(&mut old, 5, ID, (5, 0)), Err(Rejection::TransactionsUnsupported(ID)));
}

#[test]
fn cancelling_restores_the_row_but_never_exposes_records() {
    let mut shard = create("");
    let before = shard.hash();
    open(&mut shard, 5);
    call(&mut shard, |all, context| transaction::cancel_open(all, context, id(5), ID));
    assert_eq!(shard.hash(), before);
    open(&mut shard, 5);
    produce(&mut shard, "5/0/0");
    call(&mut shard, |all, context| transaction::cancel_open(all, context, id(5), ID));
    assert_eq!(stable_and_end(&shard), (0, 1));
}

/// Returns a log in which producer 6's aborted range `1..=3` lies within producer 5's `0..=4`.
fn nested_aborts() -> Shard {
    let mut shard = create("retention_ms=5000");
    open(&mut shard, 5);
    open(&mut shard, 6);
    for by in ["5/0/0", "6/0/0", "5/0/1"] {
        produce(&mut shard, by);
    }
    close(&mut shard, 6, Decision::Abort);
    close(&mut shard, 5, Decision::Abort);
    shard
}

#[test]
fn a_read_inside_aborted_transactions_lists_them_by_first_offset() {
    let mut shard = nested_aborts();
    assert_eq!(aborted(&mut shard, 2, 3), [(5, 0, 4), (6, 1, 3)]);
    assert_eq!(aborted(&mut shard, 0, 1), [(5, 0, 4)]);
    assert_eq!(aborted(&mut shard, 4, 5), [(5, 0, 4)]);
    assert_eq!(aborted(&mut shard, 5, 9), []);
    assert_eq!(shard.line("fetch 1 2"), "2..=2 3..=3 4..=4");
}

#[test]
fn later_aborts_do_not_make_a_read_slower() {
    let mut shard = nested_aborts();
    for sequence in 2..500 {
        open(&mut shard, 5);
        produce(&mut shard, &format!("5/0/{sequence}"));
        close(&mut shard, 5, Decision::Abort);
    }
    assert_eq!(aborted(&mut shard, 0, 2_000).len(), 500);
    shard.rows.reads.store(0, Relaxed);
    assert_eq!(aborted(&mut shard, 0, 6).len(), 3);
    assert_eq!(shard.rows.reads.load(Relaxed), 1);
}

#[test]
fn producers_with_an_open_transaction_are_neither_evicted_nor_expired() {
    let mut shard = create("producers_max=1 producer_expiry_ms=60000");
    open(&mut shard, 5);
    produce(&mut shard, "5/0/0");
    shard.line("append 1 by=6/0/0");
    shard.line("append 1 by=7/0/0");
    assert!(shard.line("show 1").ends_with("producers [5/0/0 (1) 7/0/0 (1)]"));
    shard.stamp.time_ms += 60_000;
    assert_eq!(shard.line("expire"), "Expired { producers: 1, partitions: 0, more: false }");
    assert_eq!(produce(&mut shard, "5/0/1"), "appended at 3");
    close(&mut shard, 5, Decision::Commit);
    shard.stamp.time_ms += 60_000;
    assert_eq!(shard.line("expire"), "Expired { producers: 1, partitions: 0, more: false }");
}

#[test]
fn a_producer_whose_state_expired_continues_its_sequence_in_a_transaction() {
    let mut shard = create("producer_expiry_ms=60000");
    open(&mut shard, 5);
    produce(&mut shard, "5/0/0");
    close(&mut shard, 5, Decision::Commit);
    shard.stamp.time_ms += 60_000;
    assert_eq!(shard.line("expire"), "Expired { producers: 1, partitions: 0, more: false }");
    assert_eq!(produce(&mut shard, "5/0/1"), "rejected 313");
    open_as(&mut shard, 6, ID, (5, 0)).unwrap();
    for (by, expected) in [
        ("5/0/1", "appended at 2"),
        ("5/0/1", "duplicate of 2"),
        ("5/0/0", "rejected 106"),
        ("5/0/3", "rejected 106"),
    ] {
        assert_eq!(produce(&mut shard, by), expected, "{by}");
    }
    assert!(shard.line("append 1 by=7/0/1").starts_with("rejected 107"));
}

#[test]
fn trimming_removes_a_range_with_its_marker_and_leaves_no_transaction_stuck() {
    let mut shard = nested_aborts();
    shard.line("delete_records 1 before=4");
    assert_eq!(aborted(&mut shard, 0, 9), [(5, 0, 4)]);
    open(&mut shard, 7);
    produce(&mut shard, "7/0/0");
    assert_eq!(shard.line("retain 1"), "log start 4, removed 0 (0 B), more false");
    shard.stamp.time_ms += 5_001;
    assert_eq!(shard.line("retain 1"), "log start 6, removed 2 (178 B), more false");
    assert_eq!(produce(&mut shard, "7/0/1"), "appended at 6");
    assert_eq!(stable_and_end(&shard), (6, 7));
    close(&mut shard, 7, Decision::Abort);
    assert_eq!((stable_and_end(&shard), aborted(&mut shard, 0, 9)), ((8, 8), vec![(7, 5, 7)]));
}

#[test]
fn retention_stops_at_the_last_stable_offset() {
    for settings in ["retention_ms=5000", "retention_bytes=1"] {
        let mut shard = create(settings);
        shard.apply(Command::RaiseLevel { level: FeatureLevel::STABLE_RETENTION }, &[]).unwrap();
        shard.line("append 1");
        open(&mut shard, 5);
        produce(&mut shard, "5/0/0");
        produce(&mut shard, "5/0/1");
        shard.stamp.time_ms += 5_001;
        shard.line("retain 1");
        assert_eq!(shard.log().log_start_offset, Offset(1), "{settings}");
        shard.write();
        let (rows, now_ms) = (&shard.rows, shard.stamp.time_ms);
        assert!(!read::retention_due(rows, shard.space, ID, &shard.log(), now_ms).unwrap());
        close(&mut shard, 5, Decision::Commit);
        shard.line("retain 1");
        assert_eq!(shard.log().log_start_offset, Offset(3), "{settings}");
    }
}

#[test]
fn expired_markers_and_records_that_a_client_deleted_are_not_missed() {
    let counted = FeatureLevel::COUNTED_DISCARDS;
    for (level, expected) in [(FeatureLevel(counted.0 - 1), 0), (counted, 2)] {
        let mut shard = create("retention_ms=5000");
        shard.apply(Command::RaiseLevel { level }, &[]).unwrap();
        open(&mut shard, 5);
        produce(&mut shard, "5/0/0");
        produce(&mut shard, "5/0/1");
        close(&mut shard, 5, Decision::Commit);
        shard.stamp.time_ms += 5_001;
        shard.line("retain 1");
        assert_eq!((shard.log().log_start_offset.0, shard.log().expired_to), (3, expected));
        shard.line("append 1");
        shard.line("append 1");
        shard.line("delete_records 1 before=5 limit=1");
        shard.line("retain 1");
        assert_eq!((shard.log().batches, shard.log().expired_to), (0, expected));
    }
}

#[test]
fn expired_records_of_an_aborted_transaction_are_not_missed() {
    let awaited = FeatureLevel::AWAITED_RECORDS;
    for (level, expected) in [(FeatureLevel(awaited.0 - 1), 3), (awaited, 2)] {
        let mut shard = create("retention_ms=5000");
        shard.apply(Command::RaiseLevel { level }, &[]).unwrap();
        open(&mut shard, 5);
        produce(&mut shard, "5/0/0");
        shard.line("append 1");
        produce(&mut shard, "5/0/1");
        close(&mut shard, 5, Decision::Abort);
        shard.stamp.time_ms += 5_001;
        shard.line("retain 1");
        let log = shard.log();
        assert_eq!((log.log_start_offset.0, log.expired_to), (4, expected));
        assert_eq!(log.expired_ms > 0, level == awaited);
    }
}

#[test]
fn deleting_a_partition_removes_its_transactions_and_ranges() {
    let mut shard = nested_aborts();
    open(&mut shard, 5);
    produce(&mut shard, "5/0/2");
    assert_eq!(shard.line("delete 1 limit=1"), "PartitionDeleted { remaining: 7 }");
    shard.reload();
    close(&mut shard, 5, Decision::Abort);
    assert!(shard.is_unchanged());
    assert_eq!(shard.line("delete 1"), "PartitionDeleted { remaining: 0 }");
    assert_eq!((aborted(&mut shard, 0, 9), shard.log().transactions), (vec![], None));
}

#[test]
fn compaction_stays_below_the_last_stable_offset_and_removes_a_range_with_its_marker() {
    let mut shard = nested_aborts();
    shard.set_policy(CleanupPolicy::Compact);
    open(&mut shard, 7);
    produce(&mut shard, "7/0/0");
    shard.line("append 1");
    shard.line("append 1");
    let remove =
        |offset| BatchChange { base_offset: Offset(offset), record_count: 1, replacement: None };
    assert!(!shard.rewrite(&[remove(5)]) && !shard.rewrite(&[remove(0), remove(6)]));
    assert!(!shard.finish_sweep(6, 0, None) && shard.finish_sweep(5, 0, None));
    assert!(shard.rewrite(&[remove(0), remove(1), remove(3)]));
    assert_eq!(aborted(&mut shard, 0, 9), [(5, 0, 4)]);
    close(&mut shard, 7, Decision::Commit);
    assert!(shard.rewrite(&[remove(6)]) && shard.finish_sweep(9, 0, None));
    shard.reload();
    check_rows(&shard);
}

#[test]
fn a_search_by_timestamp_never_finds_a_marker() {
    for settings in ["", "timestamp_type=append"] {
        let mut shard = create(settings);
        open(&mut shard, 5);
        open(&mut shard, 6);
        close(&mut shard, 6, Decision::Commit);
        produce(&mut shard, "5/0/0");
        shard.stamp.time_ms = 2_000;
        close(&mut shard, 5, Decision::Commit);
        assert_eq!(shard.line("at_timestamp 1 -1"), "1..=1");
        assert_eq!(shard.line("at_timestamp 1 1001"), "None");
        assert_eq!(shard.line("newest 1"), "1..=1");
    }
}

#[test]
fn open_and_aborted_transactions_survive_a_backup() {
    let mut old = nested_aborts();
    open(&mut old, 5);
    produce(&mut old, "5/0/2");
    let mut new = old.restored_into(Shard::new(1), false);
    assert_eq!((produce(&mut new, "5/0/3"), stable_and_end(&new).0), ("appended at 6".into(), 5));
    close(&mut new, 5, Decision::Abort);
    assert_eq!(aborted(&mut new, 0, 9), [(5, 0, 4), (6, 1, 3), (5, 5, 7)]);
    let row_key = key::aborted(new.space, ID, Offset(4));
    assert!(Partitions::check_row(new.space, &row_key, b"\x01\x80").is_err());
}

#[test]
fn transaction_rows_are_frozen() {
    let mut shard = nested_aborts();
    open_as(&mut shard, 7, ID, (7, 3)).unwrap();
    close(&mut shard, 7, Decision::Commit);
    open(&mut shard, 5);
    open(&mut shard, 6);
    produce(&mut shard, "5/0/2");
    shard.reload();
    let row = PartitionState { settings: Settings::default(), ..shard.log() }.encode();
    let mut lines = vec![format!("partition {}\n", hex(&row))];
    for (name, row_key) in [
        ("aborted", key::aborted(shard.space, ID, Offset(3))),
        ("abort", key::batch(shard.space, ID, Offset(3))),
        ("commit", key::batch(shard.space, ID, Offset(5))),
    ] {
        let value = shard.rows.get(Family::State, &row_key).unwrap().unwrap();
        lines.push(format!("{name} {} {}\n", hex(&row_key), hex(&value)));
    }
    compare("transactions", &lines.concat(), include_str!("transactions_8.txt"));
}

#[test]
fn an_event_store_refuses_producers_transactions_and_deletions() {
    let mut shard = create("event_store=true");
    let before = shard.hash();
    for line in [
        "append 1",
        "append 1 by=5/0/0",
        "append 1 by=5/0/3",
        "append 1 transactional by=5/0/0",
        "delete_records 1",
    ] {
        assert!(shard.line(line).starts_with("rejected 112: "), "{line}");
    }
    assert_eq!(open_as(&mut shard, 5, ID, (5, 0)).map_err(|it| it.code()), Err(112));
    assert_eq!(shard.hash(), before);
}
