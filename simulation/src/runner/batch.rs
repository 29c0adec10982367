//! The `run` command: runs a batch of seeds.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::analysis::{FailureAnalyzer, ShrinkArgs};
use super::child::{ChildArgs, ChildOutcome, Spawner};
use super::one::OneArgs;
use super::parallel::{JobEvent, in_parallel};
use super::progress::{BatchLimit, Progress};
use super::run_config::RunTemplate;
use super::{Verdict, clock, names, scenario, terminal};
use crate::report::{Failure, RunResult, Totals};
use crate::scenario::ScenarioFile;

/// Output format of the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text.
    Human,
    /// One JSON object.
    Json,
}

/// Number of seeds if neither `--seeds` nor `--minutes` is given.
const DEFAULT_SEEDS: u64 = 100;
/// A warning that rare situations went untested is printed only if at least this many seeds were
/// run.
const COVERAGE_SEEDS_MIN: u64 = 50;

/// Arguments of the `run` command.
#[derive(Debug, Clone, Args)]
pub struct BatchArgs {
    /// Number of seeds to run (default: 100, or 1 with --scenario).
    #[arg(long, value_name = "NUMBER", conflicts_with = "minutes")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: Option<u64>,
    /// Keep starting new seeds for this many minutes, instead of running a fixed number.
    #[arg(long, value_parser = parse_minutes)]
    pub minutes: Option<f64>,
    /// First of the consecutive seeds to run (default: a random seed, which is printed).
    #[arg(long, value_name = "NUMBER")]
    pub first_seed: Option<u64>,
    /// Settings shared by all runs.
    #[command(flatten)]
    pub template: RunTemplate,
    /// Limits for the child processes.
    #[command(flatten)]
    pub child_args: ChildArgs,
    /// Continue after the first failure.
    #[arg(long)]
    pub keep_going: bool,
    /// Report failures without shrinking their list of faults.
    #[arg(long)]
    pub no_shrink: bool,
    /// Maximum number of reruns to find out which of the injected faults cause a failure.
    #[arg(long, value_name = "NUMBER", default_value_t = 60)]
    pub shrink_runs: usize,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Human)]
    pub output: Output,
    /// Directory for failure reports, created on the first failure.
    #[arg(long, value_name = "DIR", default_value = "sim-failures")]
    pub failures: PathBuf,
}

/// Runs the batch and reports its results.
pub fn run(args: &BatchArgs) -> anyhow::Result<Verdict> {
    let file = args.template.scenario.as_deref().map(ScenarioFile::load).transpose()?;
    let spawner = Spawner::new(&args.child_args)?;
    let first_seed = args.first_seed.unwrap_or_else(clock::fresh_seed);
    terminal::print_status(&format!(
        "profile {}, first seed {first_seed}, {} parallel runs",
        args.template.with_seed(first_seed).name(),
        args.child_args.jobs()
    ));
    let mut worst = None;
    let (totals, mut failed, wall) = run_all(args, &spawner, first_seed, &mut worst)?;
    let worst = worst.filter(|_| file.is_some());
    if let Some(worst) = &worst {
        failed.retain(|finished| scenario::explanation(finished).is_none());
        if args.output == Output::Human {
            scenario::print(worst);
            let replay = args.template.with_seed(worst.seed).replay_command();
            terminal::print(&format!("To draw this run: {replay} --timeline timeline.html\n"));
        }
    }
    let shrink = ShrinkArgs {
        runs: if args.no_shrink { 0 } else { args.shrink_runs },
        jobs: args.child_args.jobs(),
        dir: args.failures.clone(),
    };
    let mut analyzer = FailureAnalyzer::new(&spawner, shrink);
    for finished in failed {
        let failure = analyzer.analyze(args.template.with_seed(finished.seed), finished)?;
        if args.output == Output::Human {
            terminal::print(&format!("{failure}\n"));
        }
    }
    let unseen = unreached_states(args, &totals);
    print_results(
        args.output,
        first_seed,
        &totals,
        wall,
        &analyzer.failures,
        &unseen,
        worst.as_ref(),
    );
    Ok(if totals.failed == 0 { Verdict::Passed } else { Verdict::Failed })
}

fn run_all(
    args: &BatchArgs,
    spawner: &Spawner,
    first_seed: u64,
    worst: &mut Option<RunResult>,
) -> anyhow::Result<(Totals, Vec<RunResult>, Duration)> {
    let batch_limit = match args.minutes {
        Some(minutes) => BatchLimit::Time(Duration::from_secs_f64(minutes * 60.0)),
        None if args.template.scenario.is_some() => BatchLimit::Seeds(args.seeds.unwrap_or(1)),
        None => BatchLimit::Seeds(args.seeds.unwrap_or(DEFAULT_SEEDS)),
    };
    let stopwatch = clock::Stopwatch::start();
    let seeds = (0_u64..).map_while(|count| {
        let more = match batch_limit {
            BatchLimit::Seeds(all) => count < all,
            BatchLimit::Time(limit) => stopwatch.elapsed() < limit,
        };
        more.then(|| first_seed.wrapping_add(count))
    });
    let mut progress = Progress::new(batch_limit);
    let (mut totals, mut failed, mut fatal) = (Totals::default(), Vec::new(), None);
    let work = |seed, stop: &_| {
        let config = args.template.with_seed(seed);
        spawner.run(&OneArgs { config, ..OneArgs::default() }, stop)
    };
    in_parallel(args.child_args.jobs(), seeds, work, |event| {
        if let JobEvent::Done(outcome) = event {
            match outcome {
                ChildOutcome::Finished(finished) => {
                    totals.add(&finished);
                    if worst.as_ref().map(scenario::severity) < Some(scenario::severity(&finished))
                    {
                        *worst = Some(RunResult::clone(&finished));
                    }
                    if finished.failure().is_some() {
                        failed.push(*finished);
                    }
                }
                ChildOutcome::Fatal(error) => fatal = Some(error),
                ChildOutcome::Canceled => {}
            }
        }
        progress.show(&totals);
        let should_stop = fatal.is_some() || !failed.is_empty() && !args.keep_going;
        if should_stop { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    progress.end();
    match fatal {
        Some(error) => Err(anyhow::anyhow!("failed to run the simulation: {error}")),
        None => Ok((totals, failed, progress.elapsed())),
    }
}

/// Returns the names of the rare situations that the simulation should test, but that occurred in
/// none of these runs.
fn unreached_states(args: &BatchArgs, totals: &Totals) -> Vec<&'static str> {
    let has_random_faults = args.template.profile != "calm" && args.template.scenario.is_none();
    if totals.seeds < COVERAGE_SEEDS_MIN || !has_random_faults {
        return Vec::new();
    }
    let states = names::required_states(&args.template.profile, args.template.unmixed).into_iter();
    states.filter(|state| !totals.seen.contains_key(*state)).collect()
}

fn print_results(
    output: Output,
    first_seed: u64,
    totals: &Totals,
    wall: Duration,
    failures: &[Failure],
    unseen: &[&str],
    worst: Option<&RunResult>,
) {
    match output {
        Output::Human if worst.is_some() => {
            let (failed, passed) = (totals.failed, totals.seeds - totals.failed);
            terminal::print(&format!("{} seeds: {passed} passed, {failed} failed", totals.seeds));
        }
        Output::Human => {
            terminal::print(&totals.summary(wall));
            for state in unseen {
                terminal::print(&format!("warning: no run reached this state: {state}"));
            }
        }
        Output::Json => {
            let json = serde_json::json!({
                "first_seed": first_seed,
                "totals": totals,
                "wall_ms": u64::try_from(wall.as_millis()).unwrap_or(u64::MAX),
                "never_seen": unseen,
                "failures": failures,
                "worst_run": worst,
            });
            terminal::print(&json.to_string());
        }
    }
}

fn parse_minutes(text: &str) -> Result<f64, String> {
    /// The largest accepted number of minutes: one year.
    const MAX: f64 = 60.0 * 24.0 * 365.0;
    let minutes = text.parse::<f64>().ok();
    let minutes = minutes.filter(|minutes| *minutes > 0.0 && *minutes <= MAX);
    minutes.ok_or_else(|| "expected a positive number of minutes, such as 0.5 or 30".to_owned())
}
