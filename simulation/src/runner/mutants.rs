//! The `mutants` command: verifies that the checks detect each mutant (deliberate bug). A seed that
//! fails in the same way without the mutant does not count as detecting it.
//!
//! Each mutant is first run with its known seed from `mutant-seeds.txt`. Code changes can make that
//! seed miss the bug; other seeds are then tried.
//!
//! A mutant's own profile runs unmixed: its clients detect the bug, and others only cost time.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::OnceLock;

use anyhow::{Context as _, bail};
use clap::Args;

use super::child::{ChildArgs, ChildOutcome, Spawner};
use super::names::{self, mutant_parser, profile_parser};
use super::one::OneArgs;
use super::parallel::{CancelFlag, JobEvent, in_parallel};
use super::run_config::RunTemplate;
use super::{Verdict, terminal};
use crate::report::RunResult;

/// One line per mutant: its name, and a seed that detects it with the mutant's default profile.
const KNOWN_SEEDS: &str = include_str!("../../mutant-seeds.txt");

/// Arguments of the `mutants` command.
#[derive(Debug, Clone, Args)]
pub struct MutantsArgs {
    /// Maximum number of seeds to try for each mutant.
    #[arg(long, value_name = "NUMBER", default_value_t = 40)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: u64,
    /// First of the consecutive seeds to try.
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub first_seed: u64,
    /// Fault profile (default: the profile that detects each mutant soonest).
    #[arg(long, value_parser = profile_parser())]
    pub profile: Option<String>,
    /// Test only this mutant; may be repeated.
    #[arg(long, value_name = "NAME", value_parser = mutant_parser())]
    pub mutant: Vec<String>,
    /// Search from the first seed, without replaying the known seeds. Implied by --profile.
    #[arg(long)]
    pub search: bool,
    /// Write the known seeds, including newly found ones, to a file such as
    /// simulation/mutant-seeds.txt.
    #[arg(long, value_name = "FILE", conflicts_with = "profile")]
    pub save: Option<PathBuf>,
    /// Limits for the child processes.
    #[command(flatten)]
    pub child_args: ChildArgs,
}

/// Finds a detecting seed for each mutant and prints the results.
///
/// # Errors
/// Fails if the simulation cannot be run.
pub fn run(args: &MutantsArgs) -> anyhow::Result<Verdict> {
    let spawner = Spawner::new(&args.child_args)?;
    let mut mutants = args.mutant.clone();
    if mutants.is_empty() {
        mutants = names::mutants().into_iter().map(str::to_owned).collect();
    }
    let width = mutants.iter().map(String::len).max().unwrap_or_default();
    let mut verdict = Verdict::Passed;
    let mut known = known_seeds();
    let use_known = !args.search && args.profile.is_none();
    let mut replayed =
        if use_known { replay(args, &spawner, &mutants, &known) } else { BTreeMap::new() };
    for mutant in &mutants {
        let (seeds, detected) = match replayed.remove(mutant.as_str()) {
            Some(finished) => (1, Some(finished)),
            None => search(args, &spawner, mutant)?,
        };
        let Some(finished) = detected else {
            terminal::print(&format!("{mutant:width$}  NOT DETECTED in {seeds} seeds"));
            verdict = Verdict::Failed;
            continue;
        };
        terminal::print(&format!("{mutant:width$}  {}", detection_summary(&finished, seeds)));
        known.insert(mutant, finished.seed);
    }
    if let Some(path) = &args.save {
        std::fs::write(path, format_seeds(&known))
            .with_context(|| format!("failed to write {}", path.display()))?;
    } else if use_known && known != known_seeds() {
        terminal::print(
            "note: some known seeds are outdated; update them with `make mutant-seeds`",
        );
    }
    Ok(verdict)
}

fn detection_summary(finished: &RunResult, seeds: u64) -> String {
    let signature = finished.failure().unwrap_or_default();
    format!("detected after {seeds} seeds by {signature} (seed {})", finished.seed)
}

fn known_seeds() -> BTreeMap<&'static str, u64> {
    let parse = |line: &'static str| {
        let (name, seed) = line.split_once(' ')?;
        Some((name, seed.parse().ok()?))
    };
    KNOWN_SEEDS.lines().filter(|line| !line.starts_with('#')).filter_map(parse).collect()
}

fn format_seeds(seeds: &BTreeMap<&str, u64>) -> String {
    let mut text = String::from(
        "# A seed that detects each deliberate bug. Written by `make mutant-seeds`.\n",
    );
    for (name, seed) in seeds {
        writeln!(text, "{name} {seed}").expect("writing to a string cannot fail");
    }
    text
}

/// Runs each mutant with its known seed, and returns the runs that detected their mutant.
fn replay<'a>(
    args: &MutantsArgs,
    spawner: &Spawner,
    mutants: &'a [String],
    known: &BTreeMap<&str, u64>,
) -> BTreeMap<&'a str, RunResult> {
    let jobs: Vec<(&str, u64)> = mutants
        .iter()
        .filter_map(|name| Some((name.as_str(), *known.get(name.as_str())?)))
        .collect();
    // Each seed is also run without a bug, for comparison. Bugs with the same profile and seed
    // share that run.
    let key = |(name, seed): (&str, u64)| (names::profile_of(name), seed);
    let controls: BTreeMap<_, _> = jobs.iter().map(|job| (key(*job), OnceLock::new())).collect();
    let work = |(name, seed): (&'a str, u64), stop: &CancelFlag| {
        let run = |mutant: Option<&str>| {
            let (profile, mutant) = (names::profile_of(name).to_owned(), mutant.map(str::to_owned));
            let template = RunTemplate { profile, mutant, unmixed: true, ..RunTemplate::default() };
            let config = template.with_seed(seed);
            spawner.run(&OneArgs { config, ..OneArgs::default() }, stop)
        };
        let control = || controls[&key((name, seed))].get_or_init(|| run(None)).clone();
        (name, Trial::classify(run(Some(name)), control))
    };
    let mut detected = BTreeMap::new();
    in_parallel(args.child_args.jobs(), jobs.iter().copied(), work, |event| {
        if let JobEvent::Done((name, Trial::Detected(finished))) = event {
            detected.insert(name, *finished);
        }
        ControlFlow::Continue(())
    });
    detected
}

/// The result of running one seed with a mutant.
enum Trial {
    /// The run fails because of the mutant.
    Detected(Box<RunResult>),
    /// The run passes, or fails in the same way without the mutant.
    Undetected,
    /// The run was canceled because its result is no longer needed.
    Canceled,
    /// The simulation cannot be run.
    Fatal(String),
}

impl Trial {
    /// Decides whether a run detected its deliberate bug. If the run failed, `control` reruns the
    /// seed without the bug for comparison.
    fn classify(with: ChildOutcome, control: impl FnOnce() -> ChildOutcome) -> Self {
        match with {
            ChildOutcome::Finished(with) if with.failure().is_some() => {
                Self::compare(with, control())
            }
            ChildOutcome::Finished(_) => Self::Undetected,
            ChildOutcome::Canceled => Self::Canceled,
            ChildOutcome::Fatal(error) => Self::Fatal(error),
        }
    }

    /// Compares a run that failed with the mutant to the same run without it.
    fn compare(with: Box<RunResult>, without: ChildOutcome) -> Self {
        match without {
            ChildOutcome::Finished(without) if without.failure() == with.failure() => {
                Self::Undetected
            }
            ChildOutcome::Finished(_) => Self::Detected(with),
            ChildOutcome::Canceled => Self::Canceled,
            ChildOutcome::Fatal(error) => Self::Fatal(error),
        }
    }
}

/// Returns the number of seeds tried and the run that detected the mutant, if any.
fn search(
    args: &MutantsArgs,
    spawner: &Spawner,
    mutant: &str,
) -> anyhow::Result<(u64, Option<RunResult>)> {
    let template = RunTemplate {
        profile: args.profile.clone().unwrap_or_else(|| names::profile_of(mutant).to_owned()),
        mutant: Some(mutant.to_owned()),
        unmixed: args.profile.is_none(),
        ..RunTemplate::default()
    };
    let (mut seeds, mut detected, mut fatal) = (0, None, None);
    let without = RunTemplate { mutant: None, ..template.clone() };
    let work = |count, stop: &CancelFlag| {
        let seed = args.first_seed.wrapping_add(count);
        let run = |template: &RunTemplate| {
            let config = template.with_seed(seed);
            spawner.run(&OneArgs { config, ..OneArgs::default() }, stop)
        };
        Trial::classify(run(&template), || run(&without))
    };
    in_parallel(args.child_args.jobs(), 0..args.seeds, work, |event| {
        match event {
            JobEvent::Done(Trial::Detected(finished)) => {
                seeds += 1;
                detected = Some(*finished);
            }
            JobEvent::Done(Trial::Undetected) => seeds += 1,
            JobEvent::Done(Trial::Fatal(error)) => fatal = Some(error),
            JobEvent::Done(Trial::Canceled) | JobEvent::Tick => {}
        }
        let should_stop = detected.is_some() || fatal.is_some();
        if should_stop { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    match fatal {
        Some(error) => bail!("failed to run the simulation: {error}"),
        None => Ok((seeds, detected)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finished_run(died: Option<&str>) -> Box<RunResult> {
        let died = died.map(str::to_owned);
        Box::new(RunResult { died, ..RunResult::default() })
    }

    #[test]
    fn every_bug_has_a_known_seed() {
        let mut names = names::mutants();
        names.sort_unstable();
        let known = known_seeds();
        assert_eq!(known.keys().copied().collect::<Vec<_>>(), names, "run `make mutant-seeds`");
        assert_eq!(format_seeds(&known), KNOWN_SEEDS);
    }

    #[test]
    fn failure_without_the_mutant_is_not_a_detection() {
        let with = || finished_run(Some("exit status: 101"));
        let same = Trial::compare(with(), ChildOutcome::Finished(with()));
        assert!(matches!(same, Trial::Undetected));
        let control_passes = Trial::compare(with(), ChildOutcome::Finished(finished_run(None)));
        assert!(matches!(control_passes, Trial::Detected(_)));
        assert!(matches!(Trial::compare(with(), ChildOutcome::Canceled), Trial::Canceled));
    }
}
