use kontiki_checks::check::Violation;
use kontiki_checks::history::OpId;

use super::*;
use crate::report::trace::{Event, TimedEvent};
use crate::report::{Plan, PlannedFault};

fn failure() -> Failure {
    let fault = PlannedFault {
        number: 4,
        at: 1_500,
        until: 2_750,
        name: "crash".to_owned(),
        detail: "n2".to_owned(),
    };
    let violation = Violation {
        check: "acked-never-lost".to_owned(),
        text: "c1#7 was acknowledged at 12\nand is not there".to_owned(),
        at: Some(3_000),
        ops: vec![OpId(3)],
        nodes: vec![2],
    };
    let finished = RunResult {
        seed: 9,
        profile: "swarm".to_owned(),
        plan: Plan { faults: vec![fault], ..Plan::default() },
        violation: Some(violation),
        ..RunResult::default()
    };
    let log = Event::Log { node: "n2".to_owned(), text: "truncated".to_owned() };
    Failure {
        finished,
        promise: "No acknowledged record is ever lost.".to_owned(),
        replay: "kontiki sim replay --seed 9 --profile swarm --drop 0-3".to_owned(),
        found_faults: 5,
        trials: 6,
        is_minimal: true,
        written: vec!["sim-failures/seed-9.json".into()],
        details: Some(Details {
            events: vec![TimedEvent { at: 2_999, event: log }],
            shown: vec![],
        }),
        ..Failure::default()
    }
}

#[test]
fn the_report_shows_the_violation_and_the_replay_command() {
    let expected = "\
FAILED     seed 9, profile swarm
  broken   acked-never-lost
  promise  No acknowledged record is ever lost.
  found    c1#7 was acknowledged at 12
           and is not there
  at       3.000 s
  faults   1 of 5 needed (minimal), shrunk in 6 runs
           #4      1.500 s ..    2.750 s  crash: n2
  events   most recent on n2
               2.999 s  n2  log: truncated
  replay   kontiki sim replay --seed 9 --profile swarm --drop 0-3
  written  sim-failures/seed-9.json";
    assert_eq!(failure().to_string(), expected);
}

#[test]
fn a_repeated_failure_has_a_short_report_with_a_replay_command() {
    let text = Failure { is_repetition: true, ..failure() }.to_string();
    assert_eq!(text.lines().count(), 4, "{text}");
    assert!(text.contains("replay --seed 9"), "{text}");
}

#[test]
fn panics_at_the_same_location_have_the_same_signature() {
    let died = |text: &str| RunResult { died: Some(text.to_owned()), ..RunResult::default() };
    let one = died("exit status: 101\nnoise 1\nthread 'main' panicked at raft/src/a.rs:3:4:\nx");
    let other = died("exit status: 101\nthread 'n2' panicked at raft/src/a.rs:3:4:\ny");
    assert_eq!(one.failure().as_deref(), Some("panic at raft/src/a.rs:3:4"));
    assert_eq!(one.failure(), other.failure());
    let late = died("no end within 300 s: ended\nnoise");
    assert_eq!(late.failure().as_deref(), Some("no end within 300 s: ended"));
    assert_eq!(RunResult::default().failure(), None);
}
