use std::time::Duration;

use kontiki_checks::check::Violation;

use super::*;
use crate::report::{Plan, PlannedFault};
use crate::runner::run_config::RunTemplate;

fn finished(seed: u64, faults: &[usize]) -> RunResult {
    let fault = |number: &usize| PlannedFault {
        number: *number,
        at: 100,
        until: 200,
        name: "crash".to_owned(),
        detail: "n1".to_owned(),
    };
    let violation = Violation {
        check: "acked-never-lost".to_owned(),
        text: "it is lost".to_owned(),
        at: Some(150),
        ops: vec![],
        nodes: vec![],
    };
    RunResult {
        seed,
        profile: "swarm".to_owned(),
        plan: Plan { faults: faults.iter().map(fault).collect(), ..Plan::default() },
        violation: Some(violation),
        ..RunResult::default()
    }
}

/// Returns a fake simulator that fails only if faults 2 and 3 are both injected. It assumes that
/// any dropped range of faults includes one of them.
fn program() -> Spawner {
    let json = |finished| serde_json::to_string(&finished).expect("the result serializes");
    let passed = RunResult { seed: 8, ..RunResult::default() };
    let script = format!(
        "drop=; while [ $# -gt 0 ]; do case $1 in --drop) drop=$2;; \
         --details) echo '{{\"events\":[],\"shown\":[]}}' >$2;; esac; shift; done; \
         case $drop in *[23]* | *-*) echo '{}';; *) echo '{}';; esac",
        json(passed),
        json(finished(8, &[2, 3]))
    );
    Spawner::for_script(&script, Duration::from_secs(60))
}

fn template() -> RunTemplate {
    RunTemplate { profile: "swarm".to_owned(), ..RunTemplate::default() }
}

#[test]
fn failure_is_shrunk_and_its_report_is_written() {
    let scratch = ScratchDir::new().expect("the temporary directory is writable");
    let (program, dir) = (program(), scratch.file("failures"));
    let args = ShrinkArgs { runs: 60, jobs: 2, dir: dir.clone() };
    let mut analyzer = FailureAnalyzer::new(&program, args);
    let all = finished(8, &[0, 1, 2, 3, 4, 5]);
    let failure = analyzer.analyze(template().with_seed(8), all).expect("the report is written");
    assert_eq!(failure.replay, "kontiki sim replay --seed 8 --profile swarm --drop 0,1,4,5");
    assert_eq!((failure.found_faults, failure.finished.plan.faults.len()), (6, 2));
    assert!(failure.is_minimal && !failure.is_unsteady && failure.details.is_some());
    let json = dir.join("seed-8-swarm.json");
    assert_eq!(failure.written, [json.clone(), dir.join("seed-8-swarm.html")]);
    let text = fs::read_to_string(json).expect("the report exists");
    let json: serde_json::Value = serde_json::from_str(&text).expect("the report is valid JSON");
    assert_eq!(json["replay"], serde_json::json!(failure.replay));

    // A second failure of the same check counts as a repetition: it is not minimized and gets no
    // report file.
    let again =
        analyzer.analyze(template().with_seed(9), finished(9, &[0])).expect("no file is written");
    assert!(again.is_repetition && again.written.is_empty());
    assert_eq!(again.replay, "kontiki sim replay --seed 9 --profile swarm");
}

#[test]
fn failure_that_does_not_reproduce_is_flagged() {
    let scratch = ScratchDir::new().expect("the temporary directory is writable");
    let program = program();
    let args = ShrinkArgs { runs: 0, jobs: 1, dir: scratch.file("failures") };
    let mut analyzer = FailureAnalyzer::new(&program, args);
    let mut other = finished(8, &[0]);
    other.violation = None;
    other.died = Some("exit status: 101".to_owned());
    let failure = analyzer.analyze(template().with_seed(8), other).expect("the report is written");
    assert!(failure.is_unsteady && failure.trials == 0);
    assert!(failure.to_string().contains("unsteady"), "{failure}");
}
