use super::*;
use crate::profile::SeedParams;
use crate::workload::Topics;

/// Lines 1 to 6 of every file.
const START: &str = "nodes = 4\nduration_ms = \"30s\"\nround_trip_ms = 10\n\
                     zones.a = [1, 2]\nzones.b = [3]\nzones.c = [4]\n";

fn parse(rest: &str) -> Result<ScenarioFile, String> {
    ScenarioFile::parse(&format!("{START}{rest}"))
}

#[track_caller]
fn assert_refused(rest: &str, line: usize, words: &str) {
    let error = parse(rest).expect_err(rest);
    assert!(error.starts_with(&format!("line {line}: ")) && error.contains(words), "{error}");
}

#[test]
fn settings_have_the_syntax_and_the_defaults_of_the_server() {
    let settings = "[cluster]\nshards = 7\n[raft]\nentry_bytes_max = \"64KiB\"\n\
                    round_trip_ms_max = \"0.4s\"\n[broker.route]\ntimeout_ms = \"1min\"\n";
    let params = SeedParams::of_file(1, parse(settings).unwrap());
    let (entry_bytes_max, round_trip_ms_max) = (64 << 10, 400);
    let raft = kontiki_raft::Options { entry_bytes_max, round_trip_ms_max, ..Default::default() };
    assert_eq!(params.raft, raft);
    assert_eq!((params.broker.route.timeout_ms, params.cluster.shards), (60_000, 7));
    assert_eq!((params.keepalive_ms, params.connect_timeout_ms), ((2_000, 4_000), 4_000));
    assert_eq!((params.nodes, params.work_ms), (4, 30_000));
    assert_eq!(Topics::of(&params.clients).stable[0].1, 7);
}

#[test]
fn a_link_replaces_the_round_trip_between_its_zones() {
    let file = parse("[[links]]\nzones = [\"c\", \"a\"]\nround_trip_ms = 80\n").unwrap();
    let ms = |one, other| file.latency(one, other).map(|latency| latency.as_millis());
    assert_eq!([ms(1, 2), ms(1, 3), ms(2, 4), ms(4, 1)], [None, Some(5), Some(40), Some(40)]);
}

#[test]
fn a_failed_start_is_attributed_to_the_file_only_if_it_has_a_cause() {
    let advice = |rest: &str| parse(rest).unwrap().founding_advice();
    let far = "[[links]]\nzones = [\"a\", \"c\"]\nround_trip_ms = 301\n";
    assert_eq!(advice("cluster.shards = 2\n"), None);
    assert_eq!(advice(&format!("raft.round_trip_ms_max = 301\n{far}")), None);
    assert!(advice(far).unwrap().contains("raft.round_trip_ms_max = 301"));
    assert!(advice("broker.route.timeout_ms = 100\n").unwrap().contains("may be the cause"));
}

#[test]
fn settings_without_effect_are_refused() {
    for (section, key) in [
        ("node", "rack"),
        ("tls", "cert"),
        ("storage", "cache_bytes"),
        ("segments", "segment_bytes"),
        ("server.dial", "keepalive_ms"),
        ("raft", "free_bytes_append_min"),
        ("cluster", "rejoin"),
        ("broker.groups", "session_ms"),
    ] {
        let words = format!("cannot honor {section}.{key}: ");
        assert_refused(&format!("[{section}]\n\n{key} = 1\n"), 9, &words);
    }
}

#[test]
fn invalid_settings_are_reported_with_their_line() {
    for (rest, line, words) in [
        ("\nseed = = 1\n", 8, ""),
        ("\nseed = 1\n", 8, "unknown field `seed`"),
        ("[raft]\nheartbeats_ms = 1\n", 8, "unknown field `heartbeats_ms`"),
        ("[raft]\nheartbeat_ms = \"soon\"\n", 8, "soon"),
        ("[raft]\nheartbeat_ms = 1\n", 8, "raft.heartbeat_ms = 1: must be at least 10"),
        ("[raft]\nheartbeat_ms = \"1s\"\n", 7, "raft.election_timeout_ms_min = 300"),
        ("[cluster]\nshards = 33\n", 8, "must be 1 to 32"),
        ("[cluster]\nreplication_factor = 0\n", 8, "cluster.replication_factor = 0"),
        ("[broker.route]\ntimeout_ms = 1\n", 8, "broker.route.timeout_ms = 1"),
        ("sync_ms = \"1s\"\n", 7, "must be 0 to 250"),
        ("zones.d = [5]\n", 7, "must be 1 to 4"),
        ("zones.d = [4]\n", 7, "node 4"),
        ("zones.d = []\n", 7, "and a node"),
        ("[[links]]\nzones = [\"a\", \"x\"]\nround_trip_ms = 1\n", 8, "\"x\""),
        ("[[links]]\nzones = [\"a\", \"a\"]\nround_trip_ms = 1\n", 8, "two zones"),
        ("[[links]]\nzones = [\"a\", \"b\"]\nround_trip_ms = \"1s\"\n", 9, "0 to 400"),
    ] {
        assert_refused(rest, line, words);
    }
    assert!(ScenarioFile::parse("").unwrap_err().starts_with("line 1: missing field"));
}

#[test]
fn invalid_faults_are_reported_with_their_line() {
    for (kind, rest, line, words) in [
        ("flood", "nodes = [1]", 12, "power-loss"),
        ("crash", "", 11, "exactly one of"),
        ("crash", "nodes = [1]\nzones = [\"a\"]", 11, "exactly one of"),
        ("crash", "nodes = [0]", 14, "must be 1 to 4"),
        ("crash", "zones = [\"x\"]", 14, "\"x\""),
        ("crash", "leader_of_shard = 5", 14, "must be 0 to 4"),
        ("crash", "nodes = [1]\nduration_ms = \"30s\"", 15, "must be 1 to 29000"),
        ("crash", "nodes = [1]\nsync_ms = 5", 15, "slow-disk"),
        ("slow-disk", "nodes = [1]", 11, "sync_ms"),
        ("slow-disk", "nodes = [1]\nsync_ms = 1", 15, "must be 2 to 10000"),
        ("pause", "nodes = [1]", 11, "must be 1 to 10000"),
        ("partition", "nodes = [1, 2, 3, 4]", 11, "leave out"),
        ("cut-link", "zones = [\"a\"]", 11, "two nodes or zones"),
    ] {
        let valid = "[[faults]]\nkind = \"crash\"\nat_ms = 0\nnodes = [1]\n";
        let faults = format!("{valid}[[faults]]\nkind = \"{kind}\"\nat_ms = \"1s\"\n{rest}\n");
        assert_refused(&faults, line, words);
    }
    let late = "[[faults]]\nkind = \"crash\"\nat_ms = \"30s\"\nnodes = [1]\n";
    assert_refused(late, 9, "must be 0 to 29999");
}
