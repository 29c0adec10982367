//! Tests of `CleanEvents`: which events it may remove, what it schedules, and the expiry of ids.

use std::sync::atomic::Ordering::Relaxed;

use kontiki_storage::id::Offset;

use super::any_order::check_rows;
use super::compaction::ID;
use super::events::{Store, id};
use crate::partition::events::{
    CleanEvents, ExpiredId, ID_RETENTION_MS, RemovedEvent, StreamCleanup, StreamStatus,
};
use crate::partition::{BatchChange, Command, Replacement, Reply};
use crate::shard;
use crate::tests::Shard;

impl Store {
    /// Applies a cleanup. Returns whether it took effect.
    fn clean(&mut self, command: CleanEvents) -> bool {
        let (payload, ops) = (self.payload(), self.shard.changes());
        let outcome = self.shard.apply(Command::CleanEvents(command), &[payload]);
        let Ok(shard::Reply::Partition(Reply::Compacted { applied })) = outcome else {
            panic!("{outcome:?}")
        };
        assert_eq!(applied, self.shard.changes() > ops, "only an applied command writes");
        applied
    }

    /// Returns the rows of removed events, as `offset:type:removal`.
    fn removed(&mut self) -> Vec<String> {
        let found = self.index().removed(0..u64::MAX, 100).unwrap();
        found.iter().map(|(at, row)| format!("{at}:{}:{}", row.event_type, row.removal)).collect()
    }

    fn expired_ids(&mut self) -> Vec<ExpiredId> {
        let found = self.index().id_expiries(&(0, [0; 16]), u64::MAX, 100).unwrap();
        found.into_iter().map(|(time_ms, id)| ExpiredId { time_ms, id }).collect()
    }
}

/// Returns the removal of the events at `offsets` from the stream `a`, from revision `first` on.
fn removal(first: u64, offsets: &[u64], changes: &[BatchChange]) -> CleanEvents {
    let event = |offset: &u64| RemovedEvent {
        id: id(*offset),
        tags: vec!["t".to_owned()],
        event_type: None,
    };
    let (name, events) = ("a".to_owned(), offsets.iter().map(event).collect());
    let streams = vec![StreamCleanup { name, first, events, finished_ms: vec![10_000] }];
    CleanEvents { partition: ID, changes: changes.to_vec(), streams, expired_ids: Vec::new() }
}

/// Gives each event of a removal one letter of `types` as its type.
fn typed(mut command: CleanEvents, types: &str) -> CleanEvents {
    for (event, letter) in command.streams[0].events.iter_mut().zip(types.chars()) {
        event.event_type = Some(letter.to_string());
    }
    command
}

fn remove(base_offset: u64, record_count: u32) -> BatchChange {
    BatchChange { base_offset: Offset(base_offset), record_count, replacement: None }
}

/// Keeps only the second of a batch's three records.
fn keep_middle(base_offset: u64) -> BatchChange {
    let new =
        Replacement { payload: 0, record_count: 1, last_offset_delta: 1, max_timestamp: 1_000 };
    BatchChange { replacement: Some(new), ..remove(base_offset, 3) }
}

/// Returns a store in which the events of `a` at the offsets 0, 1 and 3 are hidden.
fn truncated() -> Store {
    let mut store = Store::new();
    for streams in ["a", "aba", "a"] {
        store.append(streams);
    }
    store.alter("a", |row| row.count_max = 1);
    store
}

fn complete_removal() -> CleanEvents {
    removal(0, &[0, 1, 3], &[remove(0, 1), keep_middle(1)])
}

#[test]
fn a_cleanup_removes_records_and_rows_and_leaves_a_readable_log() {
    // In the second store, the stream's new limit is still in the write batch.
    for is_written in [true, false] {
        let mut store = truncated();
        if is_written {
            store.shard.write();
        }
        assert!(store.clean(complete_removal()));
        assert!(!store.clean(complete_removal()), "a repeated command");
        store.shard.reload();
        assert_eq!((store.events("a"), store.events("b")), (vec![(3, 4)], vec![(0, 2)]));
        assert_eq!(store.tagged(), [2, 4, 5]);
        assert!(store.cleanups().is_empty());
        assert!(store.removed().is_empty(), "an earlier release's command applies as before");
        assert_eq!(store.index().stream("a").unwrap().count, 4);
        assert_eq!(store.shard.line("fetch 1 0"), "1..=2 4..=4 5..=5");
        assert_eq!(store.shard.line("fetch 1 3"), "4..=4 5..=5");
        check_rows(&store.shard);

        let mut new = Store { shard: store.shard.restored_into(Shard::new(1), false) };
        assert_eq!(new.index_rows(), store.index_rows());
        check_rows(&new.shard);
    }
}

#[test]
fn a_stale_or_invalid_cleanup_changes_nothing() {
    let mut store = truncated();
    let both = [remove(0, 1), keep_middle(1)];
    let mut twice = removal(0, &[0], &[remove(0, 1), remove(4, 1)]);
    twice.streams.extend_from_within(..);
    let early = vec![ExpiredId { time_ms: 1_001, id: id(0) }];
    for (case, command) in [
        ("visible", removal(0, &[0, 1, 3, 4], &[both[0], both[1], remove(4, 1)])),
        ("not the oldest", removal(1, &[1, 3], &[keep_middle(1)])),
        ("beyond the count", removal(u64::MAX, &[], &[])),
        ("a record stays", removal(0, &[0, 1, 3], &[keep_middle(1)])),
        ("a row stays", removal(0, &[0, 1], &both)),
        ("another batch", removal(0, &[0], &[remove(4, 1)])),
        ("a stale batch", removal(0, &[0, 1, 3], &[remove(0, 1), remove(1, 2)])),
        ("a stream twice", twice),
        ("an unexpired id", CleanEvents { expired_ids: early, ..complete_removal() }),
    ] {
        assert!(!store.clean(command), "{case}");
    }
    store.alter("a", |row| row.count_max = 2);
    assert!(!store.clean(complete_removal()), "the limit was raised");
}

#[test]
fn a_stream_with_more_hidden_events_is_scheduled_again() {
    let mut store = truncated();
    store.shard.stamp.time_ms = 12_000;
    let mut partial = removal(0, &[0], &[remove(0, 1)]);
    partial.streams[0].finished_ms.clear();
    assert!(store.clean(partial));
    assert_eq!(store.cleanups(), ["a@10000"]);
    assert!(store.clean(removal(1, &[], &[])));
    assert_eq!(store.cleanups(), ["a@20000"]);
}

#[test]
fn an_age_limit_schedules_the_oldest_remaining_event() {
    let mut store = Store::new();
    store.alter("a", |row| row.age_ms_max = 5_000);
    store.append("a");
    store.shard.stamp.time_ms = 5_999;
    store.append("b");
    assert!(!store.clean(removal(0, &[1], &[remove(1, 1)])), "not expired");
    store.shard.stamp.time_ms = 9_000;
    store.append("a");
    store.alter("a", |row| row.age_ms_max = 8_000);
    let mut command = removal(0, &[1], &[remove(1, 1)]);
    command.streams[0].finished_ms.push(20_000);
    assert!(store.clean(command));
    assert_eq!(store.cleanups(), ["a@20000"]);
}

#[test]
fn appends_share_the_cleanup_rows_of_a_long_age_limit_and_none_is_removed_late() {
    let mut store = Store::new();
    store.alter("a", |row| row.age_ms_max = 16_000_000);
    for _ in 0..50 {
        store.shard.stamp.time_ms += 10_000;
        store.append("a");
    }
    assert_eq!(store.cleanups(), ["a@10000", "a@16010000"]);
    store.shard.stamp.time_ms = 16_010_000;
    let mut early = removal(0, &[], &[]);
    early.streams[0].finished_ms.push(16_010_000);
    assert!(store.clean(early));
    assert_eq!(store.cleanups(), ["a@16020000"], "the first event expires at 16,011,000");
}

#[test]
fn the_last_record_stays_and_is_tried_less_often_in_an_idle_store() {
    let mut store = Store::new();
    store.alter("a", |row| row.age_ms_max = 1_000);
    store.append("a");
    store.shard.stamp.time_ms = 101_000;
    assert!(!store.clean(removal(0, &[1], &[remove(1, 1)])));
    assert!(store.clean(removal(0, &[], &[])));
    assert_eq!(store.cleanups(), ["a@210000"]);
    store.append("b");
    assert!(store.clean(removal(0, &[1], &[remove(1, 1)])));
}

#[test]
fn a_tombstone_is_never_removed() {
    let mut store = Store::new();
    for streams in ["a", "a"] {
        store.append(streams);
    }
    store.alter("a", |row| (row.status, row.age_ms_max) = (StreamStatus::Tombstoned, 1));
    store.shard.stamp.time_ms = 12_000;
    assert!(!store.clean(removal(0, &[0, 1], &[remove(0, 1), remove(1, 1)])));
    assert!(store.clean(removal(0, &[0], &[remove(0, 1)])));
    assert_eq!(store.events("a"), [(1, 1)]);
    assert!(store.cleanups().is_empty());
}

#[test]
fn an_id_outlives_its_event_and_stays_if_a_later_event_has_it() {
    let mut store = truncated();
    let mut reuse = store.command("c");
    reuse.events[0].id = id(1);
    store.apply(reuse).unwrap();
    assert!(store.clean(complete_removal()));
    let stored =
        |store: &mut Store| [0, 1, 2, 3].map(|it| store.index().id(&id(it)).unwrap().is_some());
    assert_eq!(stored(&mut store), [true; 4]);

    let expired_ids = store.expired_ids();
    let expire = CleanEvents { partition: ID, expired_ids, ..CleanEvents::default() };
    store.shard.stamp.time_ms += ID_RETENTION_MS - 1;
    assert!(!store.clean(expire.clone()));
    store.shard.stamp.time_ms += 10_000;
    assert!(store.clean(expire));
    assert_eq!(stored(&mut store), [false, true, true, false]);
    assert!(store.expired_ids().is_empty());
}

#[test]
fn removed_events_leave_rows_of_which_the_last_of_each_type_outlives_its_id() {
    for is_reversed in [false, true] {
        let mut store = truncated();
        assert!(store.clean(typed(removal(0, &[0], &[remove(0, 1)]), "T")));
        assert!(store.clean(typed(removal(1, &[1, 3], &[keep_middle(1)]), "UT")));
        assert_eq!(store.removed(), ["0:T:1", "1:U:2", "3:T:2"]);
        assert_eq!(store.index().removals().unwrap(), 2);
        let tags = |store: &mut Store| {
            let (_, row) = store.index().removed(3..4, 1).unwrap().remove(0);
            ["t", "other"].map(|tag| row.may_have_tag(tag))
        };
        assert_eq!(tags(&mut store), [true, false]);

        let mut expired_ids = store.expired_ids();
        if is_reversed {
            expired_ids.reverse();
        }
        store.shard.stamp.time_ms += ID_RETENTION_MS + 10_000;
        assert!(store.clean(CleanEvents { partition: ID, expired_ids, ..CleanEvents::default() }));
        assert_eq!(store.removed(), ["1:U:2", "3:T:2"]);
        assert_eq!(tags(&mut store), [true, true], "the row also stands for the event at 0");

        store.append("a");
        assert!(store.clean(typed(removal(3, &[4], &[remove(4, 1)]), "T")));
        let expired_ids = store.expired_ids();
        store.shard.stamp.time_ms += ID_RETENTION_MS + 10_000;
        assert!(store.clean(CleanEvents { partition: ID, expired_ids, ..CleanEvents::default() }));
        assert_eq!(store.removed(), ["1:U:2", "4:T:3"]);
        check_rows(&store.shard);
        let mut new = Store { shard: store.shard.restored_into(Shard::new(1), false) };
        assert_eq!(new.index_rows(), store.index_rows());
    }
}

#[test]
fn finding_the_oldest_event_skips_no_deletion_markers() {
    let mut store = Store::new();
    store.append(&"a".repeat(1_000));
    store.append("a");
    store.alter("a", |row| row.truncate_before = 1_000);
    let offsets: Vec<u64> = (0..1_000).collect();
    assert!(store.clean(removal(0, &offsets, &[remove(0, 1_000)])));
    store.shard.write();
    let rows = store.shard.rows.clone();
    let (reads, skipped) = (rows.reads.load(Relaxed), rows.tombstones_skipped.load(Relaxed));
    assert_eq!(store.index().first_revision("a", 0..1_001, i64::MIN).unwrap(), 1_000);
    assert!(rows.reads.load(Relaxed) - reads <= 12);
    assert_eq!(rows.tombstones_skipped.load(Relaxed), skipped);
}

#[test]
fn the_encoding_of_a_cleanup_is_frozen() {
    let expired_ids = vec![ExpiredId { time_ms: 5, id: id(9) }];
    let command = CleanEvents { expired_ids, ..removal(2, &[3], &[remove(3, 1)]) };
    let command = shard::Command::from(Command::CleanEvents(command));
    let frozen: [&[u8]; 5] = [
        b"\x01\x82\x00\x81\x82\x11\x81\x84\x01\x81\x82\x03\x01\x81\x84\x61a\x02\x81\x82\x50",
        &id(3),
        b"\x81\x61t\x81\x19\x27\x10",
        b"\x81\x82\x05\x50",
        &id(9),
    ];
    assert_eq!(command.encode(), frozen.concat());
    assert_eq!(shard::Command::decode(&frozen.concat()), Ok(command));
}
