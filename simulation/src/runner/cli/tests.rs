use clap::{CommandFactory as _, Parser as _};

use super::*;
use crate::runner::{FaultNumbers, Output, RunConfig};

fn parse(argv: &[&str]) -> Result<Command, clap::Error> {
    let argv = std::iter::once("kontiki-sim").chain(argv.iter().copied());
    Cli::try_parse_from(argv).map(|cli| cli.command)
}

fn run_config() -> RunConfig {
    RunConfig {
        seed: 77,
        profile: "swarm".to_owned(),
        nodes: Some(5),
        drop: FaultNumbers::from_iter([0, 1, 2, 3, 7]),
        mutant: Some("skip-truncation".to_owned()),
        duration_ms: Some(4_000),
        unmixed: true,
        scenario: None,
    }
}

#[test]
fn the_command_line_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn run_parses_defaults_and_all_flags() {
    let Ok(Command::Run(args)) = parse(&["run"]) else { panic!("`run` without flags must parse") };
    assert_eq!((args.seeds, args.minutes, args.first_seed), (None, None, None));
    assert!(!args.keep_going && !args.no_shrink);
    assert_eq!((args.shrink_runs, args.child_args.seed_timeout), (60, 300));
    assert_eq!((args.template.profile.as_str(), args.template.nodes), ("default", None));
    assert_eq!(args.output, Output::Human);

    let argv = ["run", "--seeds=9", "--first-seed=3", "--profile=disk", "--nodes=7", "--jobs=2"];
    let more = ["--keep-going", "--output=json", "--failures=x", "--seed-timeout=9"];
    let all: Vec<&str> = argv.into_iter().chain(more).collect();
    let Ok(Command::Run(args)) = parse(&all) else { panic!("`run` with all flags must parse") };
    assert_eq!((args.seeds, args.first_seed), (Some(9), Some(3)));
    assert_eq!((args.template.profile.as_str(), args.template.nodes), ("disk", Some(7)));
    assert_eq!((args.child_args.jobs(), args.child_args.seed_timeout), (2, 9));
    assert_eq!(args.failures, std::path::PathBuf::from("x"));
    assert!(args.keep_going && args.output == Output::Json);
}

#[test]
fn invalid_arguments_are_rejected() {
    for argv in [
        &["run", "--seeds=1", "--minutes=1"][..],
        &["run", "--nodes=4"],
        &["run", "--profile=mild"],
        &["run", "--seeds=0"],
        &["run", "--minutes=0"],
        &["run", "--minutes=nan"],
        &["run", "--jobs=0"],
        &["run", "--scenario=a.toml", "--profile=calm"],
        &["run", "--scenario=a.toml", "--nodes=3"],
        &["run", "--scenario=a.toml", "--duration-ms=1000"],
        &["replay", "--seed=1", "--scenario=a.toml", "--unmixed"],
        &["replay"],
        &["replay", "--seed=1", "--drop=4-2"],
        &["replay", "--seed=1", "--mutant=none-of-ours"],
        &[],
    ] {
        let error = parse(argv).expect_err("the arguments are invalid");
        assert_eq!(error.exit_code(), 2, "{argv:?}: {error}");
    }
}

#[test]
fn child_process_arguments_round_trip() {
    let args = OneArgs {
        config: run_config(),
        trace: Some("a b.jsonl".into()),
        evidence: Some("e".into()),
        details: Some("d".into()),
    };
    let argv: Vec<String> = args.arguments();
    let mut all = vec!["one"];
    all.extend(argv.iter().map(String::as_str));
    let Ok(Command::One(parsed)) = parse(&all) else { panic!("{argv:?}") };
    assert_eq!(parsed, args);
}

#[test]
fn replay_command_round_trips() {
    let command = run_config().replay_command();
    assert_eq!(
        command,
        "kontiki sim replay --seed 77 --profile swarm --nodes 5 --drop 0-3,7 \
         --mutant skip-truncation --duration-ms 4000 --unmixed"
    );
    let argv: Vec<&str> = command.split(' ').skip(2).collect();
    let Ok(Command::Replay(parsed)) = parse(&argv) else { panic!("{command}") };
    assert_eq!(parsed.config, run_config());

    let plain = RunConfig { seed: 1, profile: "calm".to_owned(), ..RunConfig::default() };
    assert_eq!(plain.replay_command(), "kontiki sim replay --seed 1 --profile calm");
}

#[test]
fn a_scenario_replaces_the_profile_and_is_quoted() {
    let Ok(Command::Run(args)) = parse(&["run", "--scenario", "Jo's zone.toml"]) else {
        panic!("`run` with a scenario must parse")
    };
    assert_eq!(
        args.template.with_seed(4).replay_command(),
        r"kontiki sim replay --seed 4 --scenario 'Jo'\''s zone.toml'"
    );
}
