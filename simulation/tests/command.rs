//! Tests of the `kontiki-sim` executable.

use std::process::{Command, Output};

use kontiki_simulation::profile::Profile;

fn simulate(arguments: &[&str]) -> Output {
    let mut program = Command::new(env!("CARGO_BIN_EXE_kontiki-sim"));
    program.args(arguments).output().expect("kontiki-sim starts")
}

#[test]
fn summary_counts_passed_seeds() {
    let output = simulate(&[
        "run",
        "--seeds",
        "1",
        "--profile",
        "calm",
        "--duration-ms",
        "1000",
        "--unmixed",
    ]);
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && report.contains("1 passed, 0 failed"), "{report}");
}

#[test]
fn unknown_profile_is_rejected_with_the_valid_names() {
    let output = simulate(&["run", "--profile", "storm"]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("storm") && error.contains("swarm"), "{error}");
}

#[test]
fn every_profile_has_exactly_one_fixed_seed() {
    let lines = include_str!("../seeds.txt").lines().filter(|line| !line.starts_with('#'));
    let mut listed = Vec::from_iter(lines.filter_map(|line| line.split(' ').nth(2)));
    let mut profiles = Profile::ALL.map(Profile::name);
    listed.sort_unstable();
    profiles.sort_unstable();
    assert_eq!(listed, profiles);
}
