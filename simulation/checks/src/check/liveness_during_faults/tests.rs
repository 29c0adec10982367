//! Tests with scenarios that pass the check, and one for each way to fail it.

use super::*;
use crate::check::unit_sample::{committed, duplicate, unit, unknown};
use crate::history::events::{AppendSpec, EventsCall};
use crate::history::{OpId, Outcome, PartitionName, Producer, RecordName, UnitCall};

const WRITER: u32 = 1;

/// Builds a simulation history in which node 1 is healthy from 100 to 400 ms and acknowledges
/// writes at the given times.
fn evidence(acknowledged: &[Ms]) -> Evidence {
    let scenario = ScenarioRecord {
        name: "leader-stall".to_owned(),
        writer: WRITER,
        sound_nodes: vec![1],
        from: 100,
        until: 400,
        write_bound_ms: 100,
        recovery_from: 350,
        recovery_bound_ms: 50,
        ..ScenarioRecord::default()
    };
    let write = |(number, at): (u64, &Ms)| Op {
        id: OpId(number),
        client: ClientId(WRITER),
        call: Call::Produce {
            at: PartitionName { topic: "t".to_owned(), partition: 0 },
            producer: Producer { idempotent: false, is_pipelined: false, session: 1 },
            record: RecordName { client: WRITER, number },
            checksum: 7,
        },
        invoked: at - 5,
        returned: Some((*at, Outcome::Ok(OpResponse::Produced { offset: Some(number) }))),
    };
    let mut evidence = Evidence { scenario: Some(scenario), ..Evidence::default() };
    evidence.history.ops = (0..).zip(acknowledged).map(write).collect();
    evidence
}

/// Applies `change` to a history that passes the check, and returns the violation that the check
/// then reports.
fn violation_after(change: impl FnOnce(&mut ScenarioRecord, &mut Op)) -> Violation {
    let mut evidence = evidence(&[200, 300]);
    change(evidence.scenario.as_mut().unwrap(), &mut evidence.history.ops[0]);
    run(&evidence).unwrap_err()
}

#[test]
fn gaps_up_to_the_bound_pass() {
    assert_eq!(run(&evidence(&[200, 300])), Ok(()));
    assert_eq!(run(&evidence(&[10, 200, 300, 900])), Ok(()));
    assert_eq!(run(&Evidence::default()), Ok(()));
}

#[test]
fn a_longer_gap_is_found_anywhere_in_the_interval() {
    for (times, at) in [([201, 300], 200), ([199, 300], 299), ([200, 299], 399)] {
        let found = run(&evidence(&times)).unwrap_err();
        assert_eq!((found.at, found.nodes), (Some(at), vec![1]));
    }
    assert_eq!(run(&evidence(&[])).unwrap_err().at, Some(200));
}

#[test]
fn only_acknowledged_writes_of_the_writer_begun_in_the_interval_count() {
    let lost = Some((200, Outcome::Unknown("lost".to_owned())));
    assert_eq!(violation_after(|_, op| op.returned = lost).at, Some(200));
    assert_eq!(violation_after(|_, op| op.client = ClientId(2)).at, Some(200));
    assert_eq!(violation_after(|_, op| op.invoked = 99).at, Some(200));
}

#[test]
fn every_healthy_node_must_accept_writes() {
    assert_eq!(violation_after(|scenario, _| scenario.sound_nodes.push(2)).nodes, [2]);
}

#[test]
fn steady_calls_must_succeed_as_often_as_writes() {
    let with_commits = |second: (Ms, Outcome)| {
        let mut evidence = evidence(&[200, 300]);
        evidence.scenario.as_mut().unwrap().steady_calls = vec!["unit-commit".to_owned()];
        for returned in [(200, committed()), second] {
            let call = Call::Unit(UnitCall::Commit(unit(None, &[("a", 1)])));
            let op = Op { call, returned: Some(returned), ..evidence.history.ops[0].clone() };
            evidence.history.ops.push(op);
        }
        run(&evidence)
    };
    assert_eq!(with_commits((300, committed())), Ok(()));
    for second in [(301, committed()), (300, unknown()), (300, duplicate(1))] {
        let text = with_commits(second).unwrap_err().text;
        assert!(text.contains("no unit-commit succeeded from 200 ms"), "{text}");
    }
}

#[test]
fn conflicts_and_repeated_appends_are_not_progress() {
    let with_appends = |response: EventsResponse| {
        let mut evidence = evidence(&[200, 300]);
        evidence.scenario.as_mut().unwrap().steady_calls = vec!["events-append".to_owned()];
        for at in [200, 300] {
            let call = Call::Events(EventsCall::Append(AppendSpec::default()));
            let returned = Some((at, Outcome::Ok(OpResponse::Events(response.clone()))));
            let op = Op { call, returned, ..evidence.history.ops[0].clone() };
            evidence.history.ops.push(op);
        }
        run(&evidence)
    };
    let appended =
        |is_duplicate| EventsResponse::Appended { position: 1, revisions: [].into(), is_duplicate };
    assert_eq!(with_appends(appended(false)), Ok(()));
    let refused = EventsResponse::Conflicts { conflicts: Vec::new(), is_final: true };
    for response in [appended(true), refused] {
        let text = with_appends(response).unwrap_err().text;
        assert!(text.contains("no events-append succeeded"), "{text}");
    }
}

#[test]
fn an_unfinished_or_late_recovery_is_found() {
    let found = violation_after(|scenario, _| scenario.not_whole.push("n3 lags".to_owned()));
    assert!(found.text.contains("n3 lags"), "{}", found.text);
    let found = violation_after(|scenario, _| scenario.recovery_from = 349);
    assert!(found.text.contains("not recover within 50 ms"), "{}", found.text);
}

#[test]
fn a_scenario_that_proves_nothing_fails() {
    let found = [
        violation_after(|scenario, _| scenario.not_exercised = Some("no snapshot".to_owned())),
        violation_after(|scenario, _| scenario.sound_nodes.clear()),
        violation_after(|scenario, _| scenario.write_bound_ms = 300),
    ];
    for found in found {
        assert!(found.text.contains("not exercised"), "{}", found.text);
    }
}
