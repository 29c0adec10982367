//! Tests of the `kontiki-sim` executable. They also make `make test` build that executable.

use std::process::{Command, Output};

fn simulate(arguments: &[&str]) -> Output {
    let mut program = Command::new(env!("CARGO_BIN_EXE_kontiki-sim"));
    program.args(arguments).output().expect("kontiki-sim starts")
}

#[test]
fn it_counts_the_seeds_that_passed() {
    let ended = simulate(&["run", "--seeds", "1", "--profile", "calm"]);
    let report = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success() && report.contains("1 passed, 0 failed"), "{report}");
}

#[test]
fn an_unknown_profile_is_refused_with_those_that_there_are() {
    let ended = simulate(&["run", "--profile", "storm"]);
    let error = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(2), "{error}");
    assert!(error.contains("storm") && error.contains("swarm"), "{error}");
}
