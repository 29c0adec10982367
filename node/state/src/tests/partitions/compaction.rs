//! Tests of log compaction: `Rewrite`, `FinishSweep`, and reading and trimming a log with gaps.

use std::fmt::Write as _;

use kontiki_storage::id::{Offset, PartitionId, SegmentId};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::{Family, WriteBatch, key};

use super::any_order::check_rows;
use crate::partition::read::{self, BatchReadPlan, FetchLimit};
use crate::partition::{
    BatchChange, CHANGES_MAX, Command, PartitionState, Replacement, Reply, SWEEPS_KEPT,
};
use crate::rejection::Rejection;
use crate::settings::{CleanupPolicy, Settings};
use crate::shard::{self, decode_outcome, encode_outcome};
use crate::tests::frozen::{compare, hex};
use crate::tests::{ScriptLine, Shard, step};

pub(super) const ID: PartitionId = PartitionId(1);

impl Shard {
    /// Executes a script line and returns the first line of its output.
    pub(super) fn line(&mut self, line: &str) -> String {
        step(self, &ScriptLine::parse(line)).remove(0)
    }

    pub(super) fn log(&self) -> PartitionState {
        self.machine.partitions().unwrap().get(ID).unwrap().clone()
    }

    pub(super) fn set_policy(&mut self, cleanup_policy: CleanupPolicy) {
        let (retention_ms, delete_retention_ms) = (5_000, 1_000);
        let settings =
            Settings { cleanup_policy, retention_ms, delete_retention_ms, ..Settings::default() };
        let settings_version = self.log().settings_version + 1;
        let update =
            Command::UpdateSettings { partition: ID, settings, settings_version, queue: None };
        self.apply(update, &[]).unwrap();
    }

    fn compact(&mut self, command: Command, payloads: &[PayloadRef]) -> bool {
        let ops = self.changes();
        let outcome = self.apply(command, payloads);
        let Ok(shard::Reply::Partition(Reply::Compacted { applied })) = outcome else {
            panic!("{outcome:?}")
        };
        assert_eq!(applied, self.changes() > ops, "only an applied command writes");
        applied
    }

    /// Applies a `Rewrite` with one stored payload of 40 bytes for each change.
    pub(super) fn rewrite(&mut self, changes: &[BatchChange]) -> bool {
        let payload = |_| {
            self.stored += 1;
            let (segment, offset) = (SegmentId(2), self.stored * 1_000);
            PayloadRef::Stored(PayloadLocation { segment, offset, length: 40, crc: 7 })
        };
        let payloads: Vec<_> = changes.iter().map(payload).collect();
        self.compact(Command::Rewrite { partition: ID, changes: changes.to_vec() }, &payloads)
    }

    pub(super) fn finish_sweep(&mut self, end: u64, clean_bytes: u64, first: Option<u64>) -> bool {
        let (end, first_tombstone) = (Offset(end), first.map(Offset));
        let (partition, removed) = (ID, None);
        let finish = Command::FinishSweep { partition, end, clean_bytes, first_tombstone, removed };
        self.compact(finish, &[])
    }
}

/// Returns a compacted partition with four batches of three records and 100 bytes each.
fn four_batches() -> Shard {
    let mut shard = Shard::new(1);
    shard.line("create 1");
    shard.set_policy(CleanupPolicy::Compact);
    for number in 0..4 {
        shard.line(&format!("append 1 n=3 ts={} by=5/0/{} stored", 1_000 + number, number * 3));
    }
    shard
}

fn remove(base_offset: u64) -> BatchChange {
    BatchChange { base_offset: Offset(base_offset), record_count: 3, replacement: None }
}

fn shrink(base_offset: u64, record_count: u32, last_offset_delta: u32) -> BatchChange {
    let new = Replacement { payload: 0, record_count, last_offset_delta, max_timestamp: 1_000 };
    BatchChange { replacement: Some(new), ..remove(base_offset) }
}

/// Returns the base offsets that a fetch finds, or `None` if `from` is below the log start.
pub(super) fn fetch(shard: &Shard, state: &PartitionState, from: u64) -> Option<Vec<u64>> {
    let limit = FetchLimit { bytes_max: u64::MAX, rows_max: 1_000 };
    match read::batches_from(&shard.rows, shard.space, ID, state, Offset(from), limit).unwrap() {
        BatchReadPlan::Batches(found) => Some(found.iter().map(|b| b.base_offset.0).collect()),
        BatchReadPlan::BelowStart => None,
        BatchReadPlan::AboveEnd => panic!("{from} is above the log end"),
    }
}

#[test]
fn a_rewrite_keeps_the_log_start_and_producer_sequences() {
    let mut shard = four_batches();
    assert!(shard.rewrite(&[remove(0), shrink(3, 1, 1), remove(6)]));
    shard.reload();
    let state = shard.log();
    assert_eq!((state.log_start_offset, state.first_base_offset), (Offset(0), Offset(3)));
    assert_eq!((state.batches, state.bytes, state.records()), (2, 140, 12));
    assert_eq!(shard.line("fetch 1 0"), "3..=4 9..=11");
    assert_eq!(shard.line("fetch 1 5"), "9..=11");
    check_rows(&shard);
    shard.line("append 1");
    assert!(shard.rewrite(&[remove(9)]));
    assert_eq!(shard.line("append 1 n=3 by=5/0/9"), "duplicate of 9, time 1000");
    assert_eq!(shard.line("append 1 by=5/0/12"), "appended at 13, time 1000");
}

#[test]
fn a_stale_or_invalid_rewrite_changes_nothing() {
    let mut shard = four_batches();
    for (case, changes) in [
        ("descending", vec![remove(3), remove(0)]),
        ("same batch twice", vec![remove(3), remove(3)]),
        ("missing batch", vec![remove(0), remove(4)]),
        ("above the end", vec![remove(u64::MAX)]),
        ("other count", vec![BatchChange { record_count: 2, ..remove(0) }]),
        ("last batch", vec![remove(0), remove(9)]),
        ("last record", vec![shrink(9, 2, 1)]),
        ("empty", vec![shrink(0, 0, 0)]),
        ("not fewer records", vec![shrink(0, 3, 2)]),
        ("more offsets", vec![shrink(0, 1, u32::MAX)]),
        ("more records than offsets", vec![shrink(0, 2, 0)]),
        ("shared payload", vec![shrink(0, 1, 0), shrink(3, 1, 0)]),
    ] {
        assert!(!shard.rewrite(&changes), "{case}");
    }
    let command = |partition| Command::Rewrite { partition, changes: vec![shrink(0, 1, 0)] };
    assert!(!shard.compact(command(ID), &[]));
    assert!(!shard.compact(command(ID), &[PayloadRef::Inline("".into())]));
    let partition = PartitionId(2);
    assert_eq!(
        shard.apply(command(partition), &[]),
        Err(Rejection::UnknownPartition { partition })
    );
    assert_eq!(shard.log().compaction, None);

    assert!(shard.rewrite(&[shrink(9, 1, 2)]));
    assert!(!shard.rewrite(&[shrink(9, 1, 2)]), "a repeated command");
    shard.set_policy(CleanupPolicy::Delete);
    assert!(!shard.rewrite(&[remove(0)]) && !shard.finish_sweep(12, 0, None));
}

#[test]
fn a_rewrite_has_a_bounded_number_of_changes() {
    let mut shard = four_batches();
    for _ in 0..CHANGES_MAX {
        shard.line("append 1 n=3");
    }
    let changes: Vec<_> = (0..=CHANGES_MAX as u64).map(|number| remove(number * 3)).collect();
    assert!(!shard.rewrite(&changes));
    assert!(shard.rewrite(&changes[..CHANGES_MAX]));
    assert_eq!(shard.log().first_base_offset, changes[CHANGES_MAX].base_offset);
}

#[test]
fn a_sweep_ends_at_a_batch_boundary_and_never_moves_back() {
    let mut shard = four_batches();
    assert_eq!((shard.log().dirty_from(), shard.log().dirty_bytes()), (Offset(0), 400));
    for (end, first_tombstone) in [(4, None), (13, None), (u64::MAX, None), (6, Some(6))] {
        assert!(!shard.finish_sweep(end, 200, first_tombstone), "{end}");
    }
    assert!(shard.finish_sweep(6, 200, None) && !shard.finish_sweep(3, 100, None));
    assert!(shard.rewrite(&[shrink(0, 1, 0), remove(6)]));
    assert_eq!((shard.log().dirty_from(), shard.log().dirty_bytes()), (Offset(6), 100));
    assert!(shard.finish_sweep(6, u64::MAX, Some(0)));
    shard.line("delete_records 1 before=6");
    assert_eq!((shard.log().dirty_from(), shard.log().dirty_bytes()), (Offset(9), 100));
    assert!(!shard.log().tombstones_due(i64::MAX));
}

#[test]
fn tombstones_are_due_after_their_retention_unless_they_end_the_log() {
    let mut shard = four_batches();
    assert_eq!(shard.log().tombstone_horizon(i64::MAX), Offset(0));
    assert!(shard.finish_sweep(6, 200, Some(4)));
    assert_eq!([1_999, 2_000].map(|now| shard.log().tombstones_due(now)), [false, true]);
    for time_ms in [1_500, 1_900] {
        shard.stamp.time_ms = time_ms;
        assert!(shard.finish_sweep(12, 400, Some(11)));
    }
    assert_eq!([1_999, 2_499, 2_500].map(|now| shard.log().tombstone_horizon(now).0), [0, 6, 12]);
    assert!(!shard.log().tombstones_due(2_500));
    shard.line("append 1");
    assert!(shard.log().tombstones_due(2_500));
}

#[test]
fn frequent_sweeps_delay_tombstones_only_briefly() {
    let mut shard = four_batches();
    let time_of = |end: u64| i64::try_from(end).unwrap() * 10 + 1_000;
    for end in 13..600 {
        shard.stamp.time_ms = time_of(end);
        shard.line("append 1");
        assert!(shard.finish_sweep(end, 0, None));
        shard.write();
        let horizon = shard.log().tombstone_horizon(time_of(end)).0;
        assert!(horizon == 0 || time_of(horizon) + 1_000 <= time_of(end), "early at {end}");
        assert!(time_of(horizon.max(13)) + 1_200 >= time_of(end), "late at {end}");
        assert!(shard.log().compaction.unwrap().sweeps.len() <= SWEEPS_KEPT);
    }
}

#[test]
fn an_outdated_state_distinguishes_compaction_from_retention() {
    let mut shard = four_batches();
    let before = shard.log();
    shard.line("append 1");
    assert!(shard.rewrite(&[remove(3), remove(9)]));
    shard.write();
    assert_eq!(fetch(&shard, &before, 0), Some(vec![0, 6]));
    assert_eq!(fetch(&shard, &before, 10), Some(vec![]));
    let compacted = shard.log();
    shard.line("delete_records 1 before=3");
    shard.write();
    for state in [before, compacted] {
        assert_eq!(fetch(&shard, &state, 2), None);
        assert_eq!(fetch(&shard, &state, 3).unwrap()[0], 6);
    }
}

#[test]
fn a_gap_that_compaction_cannot_have_made_is_corruption() {
    for (change, lost) in [(remove(3), 6), (shrink(9, 1, 2), 9)] {
        let mut shard = four_batches();
        assert!(shard.rewrite(&[change]));
        shard.write();
        let mut batch = WriteBatch::new();
        batch.delete(Family::State, key::batch(shard.space, ID, Offset(lost)));
        shard.rows.write(batch);
        let (state, limit) = (shard.log(), FetchLimit { bytes_max: 1_000, rows_max: 9 });
        let found = read::batches_from(&shard.rows, shard.space, ID, &state, Offset(0), limit);
        assert!(found.unwrap_err().is_corrupt());
        let delete = shard::Command::from(Command::DeletePartition { partition: ID, limit: 9 });
        let Shard { machine, rows, batch, effects, stamp, .. } = &mut shard;
        let applied = machine.apply(rows, *stamp, &delete.encode(), &[], batch, effects);
        assert!(applied.unwrap_err().is_corrupt());
    }
}

#[test]
fn retention_needs_a_deleting_policy_and_keeps_offsets_in_gaps_valid() {
    for policy in [CleanupPolicy::CompactAndDelete, CleanupPolicy::Delete] {
        let mut shard = four_batches();
        assert!(shard.rewrite(&[remove(0), remove(6)]));
        shard.stamp.time_ms = 6_002;
        assert_eq!(shard.line("due 1"), "retention false, expiry false");
        assert_eq!(shard.line("retain 1"), "log start 0, removed 0 (0 B), more false");
        shard.set_policy(policy);
        let state = shard.log();
        let from = |now| read::retained_from(&shard.rows, shard.space, ID, &state, now, 9).unwrap();
        assert_eq!([0, 6_002].map(from), [Offset(0), Offset(6)]);
        assert_eq!(shard.line("retain 1"), "log start 6, removed 1 (100 B), more false");
        assert_eq!(shard.line("fetch 1 6"), "9..=11");
    }
}

#[test]
fn a_compacted_log_survives_a_backup() {
    let mut old = four_batches();
    assert!(old.rewrite(&[remove(0), shrink(3, 1, 1)]) && old.finish_sweep(6, 40, Some(4)));
    let mut new = old.restored_into(Shard::new(1), false);
    new.reload();
    assert_eq!(new.log().compaction, old.log().compaction);
    check_rows(&new);
}

#[test]
fn compaction_encoding_is_frozen() {
    let mut shard = four_batches();
    let changes = vec![remove(0), shrink(3, 1, 1)];
    let (end, first_tombstone) = (Offset(6), Some(Offset(4)));
    let finish =
        Command::FinishSweep { partition: ID, end, clean_bytes: 3, first_tombstone, removed: None };
    let mut text = String::new();
    for (name, command) in
        [("rewrite", Command::Rewrite { partition: ID, changes }), ("finish", finish)]
    {
        let command = shard::Command::from(command);
        assert_eq!(shard::Command::decode(&command.encode()).as_ref(), Ok(&command));
        writeln!(text, "{name} {}", hex(&command.encode())).unwrap();
        let outcome = shard.apply(command, &[PayloadRef::Inline("abc".into())]);
        let bytes = encode_outcome(&outcome);
        assert_eq!(decode_outcome(&bytes), Ok(outcome));
        writeln!(text, "reply {}", hex(&bytes)).unwrap();
    }
    shard.reload();
    let row = PartitionState { settings: Settings::default(), ..shard.log() }.encode();
    writeln!(text, "row {}", hex(&row)).unwrap();
    compare("compaction", &text, include_str!("compaction.txt"));
}

fn skip(base_offset: u64) -> Command {
    Command::SkipBatch { partition: ID, base_offset: Offset(base_offset), record_count: 3 }
}

#[test]
fn skip_encoding_is_frozen() {
    let command = shard::Command::from(skip(6));
    assert_eq!(hex(&command.encode()), "01820081821483010603");
    assert_eq!(shard::Command::decode(&command.encode()), Ok(command));
}

#[test]
fn skipped_batches_leave_gaps_and_a_marker_at_the_log_end() {
    let mut shard = four_batches();
    shard.set_policy(CleanupPolicy::Delete);
    let stale = Command::SkipBatch { partition: ID, base_offset: Offset(3), record_count: 2 };
    assert!(!shard.compact(stale, &[]) && !shard.compact(skip(4), &[]));
    for (base_offset, rest) in
        [(3, "0..=2 6..=8 9..=11"), (0, "6..=8 9..=11"), (9, "6..=8 11..=11"), (6, "11..=11")]
    {
        assert!(shard.compact(skip(base_offset), &[]) && !shard.compact(skip(base_offset), &[]));
        shard.reload();
        assert_eq!(shard.line("fetch 1 0"), rest);
        check_rows(&shard);
    }
    let state = shard.log();
    assert_eq!((state.first_base_offset, state.batches, state.bytes), (Offset(11), 1, 78));
    assert!(state.has_transactions(), "readers filter the marker");
    let marker = Command::SkipBatch { partition: ID, base_offset: Offset(11), record_count: 1 };
    assert!(!shard.compact(marker, &[]));
    shard.line("append 1");
    shard.reload();
    assert_eq!(shard.line("fetch 1 9"), "11..=11 12..=12");
}
