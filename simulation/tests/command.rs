//! Tests of the `kontiki-sim` executable.

use std::process::{Command, Output};

use kontiki_simulation::profile::Profile;
use kontiki_simulation::report::RunResult;
use kontiki_simulation::report::scenario::ScenarioReport;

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

/// Writes a scenario with one data shard, and returns its path.
fn scenario_file(name: &str, text: &str) -> String {
    let path = format!("{}/{name}.toml", env!("CARGO_TARGET_TMPDIR"));
    std::fs::write(&path, format!("cluster.shards = 1\n{text}")).expect("the file is writable");
    path
}

fn run_scenario(path: &str, format: &str, status: i32) -> String {
    let failures = concat!("--failures=", env!("CARGO_TARGET_TMPDIR"));
    let flags = ["--first-seed=1", "--no-shrink", "--seed-timeout=1000", failures];
    let output = simulate(&[["run", "--scenario", path, format], flags].concat());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "{text}{errors}");
    text
}

fn passed_report(path: &str) -> ScenarioReport {
    let json = run_scenario(path, "--output=json", 0);
    let mut json: serde_json::Value = serde_json::from_str(&json).expect("the output is JSON");
    let run: RunResult = serde_json::from_value(json["worst_run"].take()).expect("it has a run");
    for operation in ["produce ok", "send ok", "settle ok"] {
        assert!(run.operations.contains_key(operation), "{:?}", run.operations);
    }
    run.scenario.expect("the schedule has begun")
}

fn times(report: &ScenarioReport, event: &str) -> Vec<u64> {
    report.timeline.iter().filter(|(_, text)| text.starts_with(event)).map(|it| it.0).collect()
}

#[test]
fn scenario_of_a_lost_zone_holds_the_guarantees() {
    let text = run_scenario("scenarios/lost-zone.toml", "--output=human", 0);
    for words in [
        " 2.000 s  power-loss: n1\n",
        "12.000 s  power-loss over\n",
        "All guarantees held",
        "acknowledged_not_lost",
        "Longest pause of writes: ",
        "kontiki sim replay --seed 1 --scenario scenarios/lost-zone.toml --timeline",
        "1 passed, 0 failed",
    ] {
        assert!(text.contains(words), "{words}: {text}");
    }
    assert!(!text.contains("majority"), "{text}");
    let pause = text.split("Longest pause of writes: ").nth(1).and_then(|it| it.split(' ').next());
    let seconds: f64 = pause.and_then(|it| it.parse().ok()).expect("the pause is a number");
    assert!(seconds < 8.0, "{text}");
}

#[test]
fn scenario_that_loses_the_majority_pauses_and_passes() {
    let report = passed_report("scenarios/two-zones.toml");
    assert!(report.has_lost_majority && report.write_pause_ms > 9_900, "{report:?}");
    assert_eq!(times(&report, "majority-lost: shards [0, 1, 2, 3, 4]"), [2_010]);
    assert_eq!(times(&report, "majority-restored"), [12_010]);
}

#[test]
fn scenario_of_distant_regions_fails_over() {
    let report = passed_report("scenarios/distant-regions.toml");
    assert!(!report.has_lost_majority, "{report:?}");
    assert!((1_000..10_000).contains(&report.write_pause_ms), "{report:?}");
}

#[test]
fn scenario_zones_spread_the_replicas() {
    let text = r#"nodes = 5
        duration_ms = "4s"
        zones = { a = [1, 2], b = [3, 4], c = [5] }
        faults = [{ kind = "crash", zones = ["a"], at_ms = "2s" }]"#;
    let report = passed_report(&scenario_file("zones", text));
    assert!(!report.has_lost_majority, "{report:?}");
    assert_eq!(times(&report, "crash: n1, n2"), [2_000]);
}

#[test]
fn scenario_round_trips_delay_the_writes() {
    let text = "nodes = 2\nduration_ms = 5000\nround_trip_ms = 400\nraft.round_trip_ms_max = 500";
    let report = passed_report(&scenario_file("round-trips", text));
    assert!(report.write_pause_ms >= 400, "{report:?}");
}

#[test]
fn scenario_faults_overlap_and_count_against_the_majority() {
    let text = r#"nodes = 3
        duration_ms = "11s"
        faults = [
            { kind = "crash", nodes = [1], at_ms = "1s", duration_ms = "2s" },
            { kind = "power-loss", nodes = [1], at_ms = "2s", duration_ms = "6s" },
            { kind = "pause", nodes = [2], at_ms = "2s", duration_ms = "1s" },
            { kind = "disk-stall", nodes = [2], at_ms = "4s", duration_ms = "1s" },
            { kind = "cut-link", nodes = [2, 3], at_ms = "6s", duration_ms = "1s" },
            { kind = "slow-disk", nodes = [2], sync_ms = 100, at_ms = "7s" },
        ]"#;
    let report = passed_report(&scenario_file("overlap", text));
    assert_eq!(times(&report, "node-starts: n1"), [8_002]);
    assert_eq!(times(&report, "majority-lost"), [2_010, 4_010, 6_010]);
}

#[test]
fn scenario_settings_decide_the_pause() {
    // With the defaults, the failover after a crash takes less than a second.
    let text = r#"nodes = 3
        duration_ms = "8s"
        raft = { election_timeout_ms_min = "4s", election_timeout_ms_max = "5s" }
        faults = [{ kind = "crash", leader_of_shard = 1, at_ms = "1s" }]"#;
    let report = passed_report(&scenario_file("settings", text));
    assert!(report.write_pause_ms > 3_000, "{report:?}");
}

#[test]
fn scenario_whose_cluster_cannot_start_is_no_bug() {
    let text = "nodes = 2\nduration_ms = 1000\ncluster.founding_wait_ms = '10min'";
    let text = run_scenario(&scenario_file("no-start", text), "--output=human", 1);
    assert!(text.contains("did not start within"), "{text}");
    assert!(text.contains("settings may be the cause") && !text.contains("Round trips"), "{text}");
    assert!(!text.contains("guarantees held") && !text.contains("broken"), "{text}");
}

#[test]
fn scenario_waits_for_a_cluster_that_starts_slowly() {
    let text = "nodes = 2\nduration_ms = 3000\ncluster.founding_wait_ms = '35s'";
    assert!(passed_report(&scenario_file("slow-start", text)).begin_ms > 35_000);
}

#[test]
fn scenario_disk_is_as_slow_as_its_slowest_fault() {
    let text = r#"nodes = 1
        duration_ms = "5s"
        faults = [
            { kind = "slow-disk", nodes = [1], sync_ms = 1000, at_ms = "1s" },
            { kind = "slow-disk", nodes = [1], sync_ms = 5, at_ms = "1s" },
        ]"#;
    let report = passed_report(&scenario_file("slow-disks", text));
    assert!(report.write_pause_ms >= 1_000, "{report:?}");
}

#[test]
fn scenario_runs_are_deterministic() {
    let path = scenario_file("twice", "nodes = 1\nduration_ms = 1000");
    let output =
        simulate(&["check-determinism", "--seeds=1", "--first-seed=1", "--scenario", &path]);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn scenario_errors_name_the_file_and_the_line() {
    let path = scenario_file("wrong", "nodes = 3\nduration_ms = 1000\n[tls]\ncert = 'a'");
    let output = simulate(&["run", "--scenario", &path]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("wrong.toml, line 5: the simulation cannot honor tls.cert"), "{error}");
}
