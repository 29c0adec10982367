//! Runs all checks on histories with a restore. Operation `n` of a sample lasts from `10 n` to
//! `10 n + 5` ms.

use crate::check::kafka::sample::{self as kafka, DONE, record};
use crate::check::unit_sample::{Sample, committed, duplicate, ok, unit};
use crate::check::{Evidence, RestoreRecord, first_violation};
use crate::history::kafka::{INPUT, TABLE};
use crate::history::{Ms, UnitCall, UnitResponse};

/// Returns the name of the check that fails, if any.
fn failure(mut evidence: Evidence, backup: (Ms, Ms), replaced_at: Ms) -> Option<String> {
    let (backup_from, backup_until) = backup;
    evidence.restore = Some(RestoreRecord { backup_from, backup_until, replaced_at });
    evidence.end.whole_at = Some(0);
    first_violation(&evidence).map(|violation| violation.check)
}

/// Backups relative to operation 1.
const BEFORE: (Ms, Ms) = (7, 8);
const DURING: (Ms, Ms) = (12, 13);
const AFTER: (Ms, Ms) = (17, 18);

/// Returns a history whose operation 1 commits a unit.
fn with_unit() -> Sample {
    Sample::default().read("a", &[]).commit(unit(Some("k"), &[("a", 1), ("b", 2)]), committed())
}

fn ends_with(sample: Sample, a: &[u64], b: &[u64]) -> Evidence {
    sample.final_read("a", a).final_read("b", b).0
}

#[test]
fn a_unit_is_restored_if_it_precedes_the_backup_and_lost_if_it_follows() {
    let (whole, absent) = (ends_with(with_unit(), &[1], &[2]), ends_with(with_unit(), &[], &[]));
    assert_eq!(failure(whole.clone(), AFTER, 19), None);
    assert_eq!(failure(absent.clone(), BEFORE, 19), None);
    assert_eq!(failure(absent, AFTER, 19).unwrap(), "units_atomic");
    assert_eq!(failure(whole, BEFORE, 19).unwrap(), "units_atomic");
}

#[test]
fn a_unit_that_overlaps_the_backup_is_whole_or_absent() {
    assert_eq!(failure(ends_with(with_unit(), &[1], &[2]), DURING, 19), None);
    assert_eq!(failure(ends_with(with_unit(), &[], &[]), DURING, 19), None);
    assert_eq!(failure(ends_with(with_unit(), &[1], &[]), DURING, 19).unwrap(), "units_atomic");
}

#[test]
fn reads_after_the_backup_are_checked_against_the_old_cluster() {
    let after_read = |numbers| ends_with(with_unit().read("a", numbers), &[], &[]);
    assert_eq!(failure(after_read(&[1]), BEFORE, 29), None);
    assert_eq!(failure(after_read(&[]), BEFORE, 29).unwrap(), "units_atomic");
}

#[test]
fn a_key_is_restored_or_lost_with_its_unit() {
    let repeat = |outcome| {
        let is_duplicate = outcome == duplicate(1);
        let writes: &[_] = if is_duplicate { &[("a", 3), ("b", 4)] } else { &[("c", 3)] };
        with_unit().commit(unit(Some("k"), writes), outcome)
    };
    assert_eq!(failure(ends_with(repeat(duplicate(1)), &[1], &[2]), AFTER, 19), None);
    assert_eq!(failure(ends_with(repeat(committed()), &[], &[]), BEFORE, 19), None);
    let key_lost = ends_with(repeat(committed()), &[1], &[2]);
    assert_eq!(failure(key_lost, AFTER, 19).unwrap(), "one_commit_per_key");
    let only_key_kept = ends_with(repeat(duplicate(1)), &[], &[]);
    assert_eq!(failure(only_key_kept, BEFORE, 19).unwrap(), "units_atomic");
}

#[test]
fn a_decision_after_the_backup_must_be_repeated() {
    let decide = || UnitCall::Decide { id: "id".to_owned(), key: "k".to_owned(), commit: true };
    let decided = || {
        let prepare = UnitCall::Prepare(unit(Some("k"), &[("a", 1)]));
        let prepared = ok(UnitResponse::Prepared("id".to_owned()));
        Sample::default().op(prepare, prepared).op(decide(), DONE)
    };
    let repeated = decided().read("a", &[]).op(decide(), DONE).final_read("a", &[1]);
    assert_eq!(failure(repeated.0, BEFORE, 19), None);
    assert_eq!(failure(decided().read("a", &[1]).0, BEFORE, 19).unwrap(), "units_atomic");
}

#[test]
fn a_kafka_transaction_that_is_open_in_the_backup_is_aborted() {
    let ends_with = |records| {
        let mut sample = kafka::Sample::recovered();
        sample.write(TABLE, 0, record(1, 0)).commit(1, DONE).final_read(TABLE, 10, records);
        sample.evidence
    };
    let written = [(0, record(1, 0))];
    assert_eq!(failure(ends_with(&[]), BEFORE, 19), None);
    assert_eq!(failure(ends_with(&written), AFTER, 19), None);
    assert_eq!(failure(ends_with(&written), BEFORE, 19).unwrap(), "kafka_reads_committed");
    assert_eq!(failure(ends_with(&[]), AFTER, 19).unwrap(), "kafka_table_keeps_latest");
}

#[test]
fn a_kafka_transaction_that_overlaps_the_backup_is_whole_or_absent() {
    let ends_with = |records| {
        let mut sample = kafka::Sample::recovered();
        sample.write(INPUT, 0, record(1, 0)).write(INPUT, 1, record(1, 1)).commit(1, DONE);
        sample.final_read(INPUT, 10, records);
        failure(sample.evidence, (12, 22), 29)
    };
    let both = [(0, record(1, 0)), (1, record(1, 1))];
    assert_eq!(ends_with(&both), None);
    assert_eq!(ends_with(&[]), None);
    assert_eq!(ends_with(&both[..1]).unwrap(), "kafka_commits_atomic");
}
