//! The `check-determinism` command: runs each seed twice, in separate processes, and requires
//! identical events.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Lines};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;

use super::child::{ChildArgs, ChildOutcome, Spawner};
use super::one::OneArgs;
use super::parallel::{CancelFlag, JobEvent, in_parallel};
use super::run_config::{RunConfig, RunTemplate};
use super::scratch::ScratchDir;
use super::{Verdict, clock, terminal};
use crate::report::RunResult;

/// Arguments of the `check-determinism` command.
#[derive(Debug, Clone, Args)]
pub struct DeterminismArgs {
    /// Number of seeds to run.
    #[arg(long, value_name = "NUMBER", default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: u64,
    /// First of the consecutive seeds to run (default: a random seed).
    #[arg(long, value_name = "NUMBER")]
    pub first_seed: Option<u64>,
    /// Settings shared by all runs.
    #[command(flatten)]
    pub template: RunTemplate,
    /// Limits for the child processes.
    #[command(flatten)]
    pub child_args: ChildArgs,
}

/// How often a nondeterministic seed is rerun to find the first trace line that differs.
const ATTEMPTS_MAX: usize = 3;
/// Number of characters shown from each differing trace line.
const LINE_CHARS: usize = 300;

/// Runs each seed twice and compares the results.
pub fn run(args: &DeterminismArgs) -> anyhow::Result<Verdict> {
    let spawner = Spawner::new(&args.child_args)?;
    let first = args.first_seed.unwrap_or_else(clock::fresh_seed);
    terminal::print_status(&format!(
        "profile {}, {} seeds starting at {first}",
        args.template.with_seed(first).name(),
        args.seeds
    ));
    let seeds = (0..args.seeds).map(|count| first.wrapping_add(count));
    let (mut same, mut events, mut different, mut fatal) = (0_u64, 0_u64, None, None);
    let work = |seed, stop: &CancelFlag| {
        let args = OneArgs { config: args.template.with_seed(seed), ..OneArgs::default() };
        (args.config.clone(), spawner.run(&args, stop), spawner.run(&args, stop))
    };
    in_parallel(args.child_args.jobs(), seeds, work, |event| {
        match event {
            JobEvent::Done((
                config,
                ChildOutcome::Finished(one),
                ChildOutcome::Finished(other),
            )) => {
                if fingerprint(&one) != fingerprint(&other) {
                    different = Some(config);
                    return ControlFlow::Break(());
                }
                same += 1;
                events += one.events;
            }
            JobEvent::Done(
                (_, ChildOutcome::Fatal(error), _) | (_, _, ChildOutcome::Fatal(error)),
            ) => {
                fatal = Some(error);
                return ControlFlow::Break(());
            }
            JobEvent::Done((_, ChildOutcome::Canceled, _) | (_, _, ChildOutcome::Canceled))
            | JobEvent::Tick => {}
        }
        ControlFlow::Continue(())
    });
    if let Some(error) = fatal {
        bail!("failed to run the simulation: {error}");
    }
    let Some(config) = different else {
        terminal::print(&format!(
            "{same} seeds ran twice with identical results ({events} events)"
        ));
        return Ok(Verdict::Passed);
    };
    terminal::print(&format!("seed {} is not deterministic", config.seed));
    terminal::print(&describe_difference(&spawner, &config)?);
    Ok(Verdict::Failed)
}

/// Returns the fields that must be equal in both runs. The crash message is excluded because it may
/// contain memory addresses.
fn fingerprint(
    finished: &RunResult,
) -> (u64, u64, u64, &Option<kontiki_checks::check::Violation>, bool) {
    let RunResult { hash, events, simulated_ms, violation, died, .. } = finished;
    (*hash, *events, *simulated_ms, violation, died.is_some())
}

fn describe_difference(spawner: &Spawner, config: &RunConfig) -> anyhow::Result<String> {
    let scratch = ScratchDir::new()?;
    let files: [PathBuf; 2] = ["one.jsonl", "other.jsonl"].map(|name| scratch.file(name));
    for _ in 0..ATTEMPTS_MAX {
        for file in &files {
            let trace = Some(file.clone());
            let args = OneArgs { config: config.clone(), trace, ..OneArgs::default() };
            let _outcome = spawner.run(&args, &CancelFlag::default());
        }
        if let Some((number, one, other)) = first_difference(&files[0], &files[1])? {
            return Ok(format!("the traces first differ at line {number}:\n  {one}\n  {other}"));
        }
    }
    Ok(format!("the difference did not recur in {ATTEMPTS_MAX} traced reruns"))
}

/// Returns the number (from 1) and both versions of the first line in which two files differ.
fn first_difference(one: &Path, other: &Path) -> anyhow::Result<Option<(u64, String, String)>> {
    let open = |path: &Path| {
        let file =
            File::open(path).with_context(|| format!("failed to open trace {}", path.display()))?;
        anyhow::Ok(BufReader::new(file).lines())
    };
    let (mut one, mut other) = (open(one)?, open(other)?);
    let next = |lines: &mut Lines<BufReader<File>>| lines.next().transpose();
    for number in 1.. {
        let lines = (next(&mut one)?, next(&mut other)?);
        if lines == (None, None) {
            return Ok(None);
        }
        if lines.0 != lines.1 {
            let shown = |line: Option<String>| -> String {
                let line = line.unwrap_or_else(|| "(end of trace)".to_owned());
                line.chars().take(LINE_CHARS).collect()
            };
            return Ok(Some((number, shown(lines.0), shown(lines.1))));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn difference(one: &str, other: &str) -> Option<(u64, String, String)> {
        let scratch = ScratchDir::new().expect("the temporary directory is writable");
        let (a, b) = (scratch.file("a"), scratch.file("b"));
        std::fs::write(&a, one).expect("the file is writable");
        std::fs::write(&b, other).expect("the file is writable");
        first_difference(&a, &b).expect("both files exist")
    }

    #[test]
    fn the_first_difference_is_found() {
        assert_eq!(difference("a\nb\n", "a\nb\n"), None);
        let found = difference("a\nb\nc\n", "a\nx\nc\n").expect("the files differ");
        assert_eq!(found, (2, "b".to_owned(), "x".to_owned()));
        let found = difference("a\n", "a\nb\n").expect("the files differ");
        assert_eq!(found, (2, "(end of trace)".to_owned(), "b".to_owned()));
    }

    #[test]
    fn runs_match_only_with_equal_events_and_outcome() {
        let one = RunResult { hash: 1, events: 2, real_ms: 3, ..RunResult::default() };
        assert_eq!(fingerprint(&one), fingerprint(&RunResult { real_ms: 9, ..one.clone() }));
        let others = [
            RunResult { hash: 9, ..one.clone() },
            RunResult { events: 9, ..one.clone() },
            RunResult { died: Some("so".to_owned()), ..one.clone() },
        ];
        for other in &others {
            assert_ne!(fingerprint(&one), fingerprint(other));
        }
    }
}
