use super::UNITS_ATOMIC;
use crate::check::unit_sample::{Sample, committed, duplicate, ok, refused, unit, unknown};
use crate::history::{OpResponse, Outcome, UnitCall, UnitResponse, UnitSpec};

const DONE: Outcome = Outcome::Ok(OpResponse::Done);

fn pair() -> UnitSpec {
    unit(Some("k"), &[("a", 1), ("b", 2)])
}

fn commit(outcome: Outcome) -> Sample {
    Sample::default().commit(pair(), outcome)
}

fn prepared() -> Sample {
    Sample::default().op(UnitCall::Prepare(pair()), ok(UnitResponse::Prepared("id".to_owned())))
}

impl Sample {
    fn decide(self, commit: bool, outcome: Outcome) -> Self {
        self.op(UnitCall::Decide { id: "id".to_owned(), key: "k".to_owned(), commit }, outcome)
    }

    fn ends_with(self, a: &[u64], b: &[u64]) -> Self {
        self.final_read("a", a).final_read("b", b)
    }
}

#[test]
fn complete_and_absent_units_pass() {
    let histories = [
        commit(committed()).read("a", &[1]).ends_with(&[1], &[2]),
        commit(duplicate(1)).ends_with(&[1], &[2]),
        commit(refused()).ends_with(&[], &[]),
        commit(unknown()).ends_with(&[], &[]),
        // Shards show a commit a moment apart.
        commit(unknown()).read("a", &[1]).read("b", &[]).ends_with(&[1], &[2]),
        prepared().read("a", &[]).decide(true, DONE).decide(false, refused()).ends_with(&[1], &[2]),
        prepared().decide(true, unknown()).ends_with(&[1], &[2]),
        prepared().decide(false, DONE).decide(true, unknown()).ends_with(&[], &[]),
    ];
    for history in histories {
        history.assert_passes(&UNITS_ATOMIC);
    }
}

#[test]
fn an_acknowledged_unit_must_be_visible_to_later_reads() {
    let histories = [
        commit(committed()).ends_with(&[1], &[]),
        commit(committed()).read("b", &[]).ends_with(&[1], &[2]),
        commit(unknown()).commit(unit(Some("k"), &[("c", 3)]), duplicate(1)).ends_with(&[], &[]),
        prepared().decide(true, DONE).ends_with(&[], &[]),
    ];
    for history in histories {
        history.assert_fails(&UNITS_ATOMIC, "whose unit was acknowledged");
    }
}

#[test]
fn a_unit_with_an_unknown_outcome_must_not_be_partial() {
    let history = commit(unknown()).ends_with(&[1], &[]);
    history.assert_fails(&UNITS_ATOMIC, "b/0 lacks record 2 of c1, although other writes");
}

#[test]
fn refused_aborted_and_undecided_units_must_not_be_read() {
    let histories = [
        commit(refused()),
        Sample::default().commit(UnitSpec { is_unsatisfiable: true, ..pair() }, committed()),
        prepared(),
        prepared().decide(true, refused()),
        prepared().decide(false, DONE).decide(true, DONE),
        Sample::default().op(UnitCall::Prepare(pair()), refused()).decide(true, DONE),
    ];
    for history in histories {
        history.read("a", &[1]).assert_fails(&UNITS_ATOMIC, "of a unit that must not commit");
    }
}

#[test]
fn a_prepared_unit_must_not_be_read_before_its_decision() {
    let history = prepared().read("a", &[1]).decide(true, DONE).ends_with(&[1], &[2]);
    history.assert_fails(&UNITS_ATOMIC, "before its unit was committed");
}

#[test]
fn a_write_must_not_be_stored_twice() {
    commit(committed()).ends_with(&[1, 1], &[2]).assert_fails(&UNITS_ATOMIC, "twice");
}

#[test]
fn a_record_must_be_where_its_unit_wrote_it() {
    commit(committed()).ends_with(&[1, 2], &[2]).assert_fails(&UNITS_ATOMIC, "no unit wrote");
}

#[test]
fn a_record_that_was_read_must_stay() {
    let history = commit(unknown()).read("a", &[1]).ends_with(&[], &[]);
    history.assert_fails(&UNITS_ATOMIC, "not the first ones of the final read");
}
