//! Tests of the `compaction_keeps_latest` check.

use super::*;
use crate::history::{OpId, OpRejection, Outcome};

const VALUE: Option<u32> = Some(7);
const TOMBSTONE: Option<u32> = None;

/// A history of one client. Records are numbered in the order of their writes.
#[derive(Default)]
struct Script {
    evidence: Evidence,
    written: Vec<KeyedRecord>,
}

fn at(offset: u64) -> Outcome {
    Outcome::Ok(OpResponse::Produced { offset: Some(offset) })
}

fn unknown() -> Outcome {
    Outcome::Unknown("timeout".to_owned())
}

impl Script {
    fn op(mut self, call: CompactionCall, duration_ms: u64, outcome: Outcome) -> Self {
        let ops = &mut self.evidence.history.ops;
        let id = OpId(ops.len() as u64);
        let invoked = id.0 * 10_000;
        let returned = Some((invoked + duration_ms, outcome));
        ops.push(Op { id, client: ClientId(1), call: Call::Compaction(call), invoked, returned });
        self
    }

    fn write(mut self, key: &str, checksum: Option<u32>, outcome: Outcome) -> Self {
        let number = Some(self.written.len() as u64);
        let record = KeyedRecord { number, key: key.to_owned(), checksum };
        self.written.push(record.clone());
        self.op(CompactionCall::Write(record), 5, outcome)
    }

    /// Adds a read that returns `records`, given as pairs of offset and record number.
    fn scan(self, records: &[(u64, usize)], duration_ms: u64, error: Option<&str>) -> Self {
        let next = records.last().map_or(0, |(offset, _)| offset + 1);
        let records = records.iter().map(|(at, number)| (*at, self.written[*number].clone()));
        let scan = Scan { records: records.collect(), next, error: error.map(str::to_owned) };
        self.op(CompactionCall::Read, duration_ms, Outcome::Ok(OpResponse::Scanned(scan)))
    }

    fn read(self, records: &[(u64, usize)]) -> Self {
        self.scan(records, 5, None)
    }

    fn slow_read(self, records: &[(u64, usize)]) -> Self {
        self.scan(records, DELETE_RETENTION_MS, None)
    }

    /// Marks the cluster as recovered, so that the last read is the final read.
    fn recovered(mut self) -> Self {
        self.evidence.end.whole_at = Some(1);
        self
    }

    #[track_caller]
    fn passes(self) {
        assert_eq!(run(&self.evidence), Ok(()));
    }

    #[track_caller]
    fn fails(self, expected: &str) {
        let text = run(&self.evidence).expect_err("the check reports a violation").text;
        assert!(text.contains(expected), "{text}");
    }
}

/// Writes and deletes key `a`, then writes key `b` twice, at offsets 0 to 3.
fn written() -> Script {
    let deleted = Script::default().write("a", VALUE, at(0)).write("a", TOMBSTONE, at(1));
    deleted.write("b", VALUE, at(2)).write("b", VALUE, at(3))
}

#[test]
fn every_stage_of_compaction_passes() {
    let dirty = written().read(&[(0, 0), (1, 1), (2, 2), (3, 3)]);
    let interrupted = dirty.scan(&[(0, 0)], 5, Some("timeout"));
    interrupted.read(&[(1, 1), (3, 3)]).read(&[(3, 3)]).recovered().passes();
}

#[test]
fn offsets_must_increase() {
    written().read(&[(3, 3), (1, 1)]).fails("offset 1 was read after offset 3");
    written().read(&[(3, 3), (3, 3)]).fails("offset 3 was read after offset 3");
}

#[test]
fn a_changed_or_rejected_record_is_a_violation() {
    let mut changed = written();
    changed.written[3].checksum = TOMBSTONE;
    changed.read(&[(3, 3)]).fails("was not written");
    let rejection = OpRejection { kind: "INVALID".to_owned(), text: String::new() };
    let rejected = written().write("c", VALUE, Outcome::Rejected(rejection));
    rejected.read(&[(3, 3), (4, 4)]).fails("was not written");
}

#[test]
fn a_record_keeps_its_own_offset() {
    written().scan(&[(2, 3)], 5, Some("timeout")).fails("moved from offset 3 to 2");
    written().write("c", VALUE, unknown()).read(&[(2, 4), (3, 3)]).fails("share offset 2");
}

#[test]
fn a_lost_value_is_a_violation_even_in_a_slow_read() {
    let script = || written().write("c", VALUE, at(4));
    script().slow_read(&[(4, 4)]).fails("key b, at offset 3, is lost");
    script().slow_read(&[(2, 2), (4, 4)]).fails("key b, at offset 3, is lost");
}

#[test]
fn only_a_slow_read_before_the_final_one_may_miss_a_tombstone() {
    let records = [(0, 0), (3, 3)];
    written().slow_read(&records).read(&[(3, 3)]).recovered().passes();
    written().read(&records).fails("key a has its old value");
    written().slow_read(&records).recovered().fails("key a has its old value");
}

#[test]
fn a_value_with_an_unknown_outcome_must_stay_once_it_was_read() {
    let script = || written().write("a", VALUE, unknown()).write("c", VALUE, at(5));
    script().read(&[(3, 3), (5, 5)]).passes();
    let stored = || script().read(&[(3, 3), (4, 4), (5, 5)]);
    stored().passes();
    stored().read(&[(3, 3), (5, 5)]).fails("key a, at offset 4, is lost");
}

#[test]
fn a_tombstone_with_an_unknown_outcome_needs_a_free_offset() {
    let script = || Script::default().write("a", TOMBSTONE, unknown()).write("a", VALUE, at(0));
    script().write("b", VALUE, at(2)).read(&[(2, 2)]).passes();
    script().write("b", VALUE, at(1)).read(&[(1, 2)]).fails("is lost");
}

#[test]
fn the_final_read_must_be_complete_and_compacted() {
    written().scan(&[], 5, Some("timeout")).recovered().fails("the final read failed");
    written().read(&[(2, 2), (3, 3)]).recovered().fails("superseded value of key b at offset 2");
    written().read(&[(1, 1), (3, 3)]).recovered().fails("tombstone of key a at offset 1");
}

#[test]
fn the_last_record_may_be_an_expired_tombstone() {
    written().write("b", TOMBSTONE, at(4)).read(&[(4, 4)]).recovered().passes();
}
