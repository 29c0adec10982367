use std::time::Duration;

use clap::Parser as _;

use super::*;
use crate::runner::cli::{Cli, Command};

const PANIC: &str = "echo 'panicked at a.rs:1:1:' >&2; exit 101";

fn parse(flag: &str) -> MutantsArgs {
    let Command::Mutants(args) = Cli::parse_from(["sim", "mutants", flag]).command else {
        panic!("expected the mutants command")
    };
    args
}

/// Searches three seeds with a child that passes, unless its arguments match a shell `case` item.
fn detect(items: &str) -> Option<(u64, String)> {
    let passed = serde_json::to_string(&RunResult::default()).unwrap();
    let script = format!("case \"$*\" in {items};; *) echo '{passed}';; esac");
    let spawner = Spawner::for_script(&script, Duration::from_secs(600));
    let args = parse("--seeds=3");
    Search::new(&args, spawner).detect("skip-truncation", &CancelFlag::default()).unwrap()
}

#[test]
fn ten_consecutive_tenths_select_each_mutant_once() {
    let tenths: Vec<_> = (17..27).map(|tenth| parse(&format!("--tenth={tenth}"))).collect();
    let mut selected: Vec<_> = tenths.iter().flat_map(MutantsArgs::selected).collect();
    let mut all = names::mutants();
    selected.sort_unstable();
    all.sort_unstable();
    assert_eq!(selected, all);
}

#[test]
fn the_search_continues_up_to_its_last_seed() {
    let failing = |seed| detect(&format!("'--seed {seed} '*--mutant*) {PANIC}"));
    assert_eq!(failing(3), Some((3, "panic at a.rs:1:1".to_owned())));
    assert_eq!(failing(4), None);
}

#[test]
fn failure_without_the_mutant_is_not_a_detection() {
    assert_eq!(detect(&format!("*) {PANIC}")), None);
    assert_eq!(detect(&format!("*--mutant*) {PANIC};; *) exit 1")), None);
}

#[test]
fn a_killed_run_is_not_a_detection() {
    assert_eq!(detect("*--mutant*) kill -9 $$"), None);
}
