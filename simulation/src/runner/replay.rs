//! The `replay` command: reruns one seed exactly.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;

use super::analysis::{run_with_details, violated_invariant};
use super::child::{ChildArgs, ChildOutcome, Spawner};
use super::run_config::RunConfig;
use super::{Verdict, scenario, terminal};
use crate::report::{Details, Failure, RunResult, timeline};

/// Arguments of the `replay` command.
#[derive(Debug, Clone, Args)]
pub struct ReplayArgs {
    /// The inputs of the run.
    #[command(flatten)]
    pub config: RunConfig,
    /// Write all events to this file, one JSON object per line.
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Write an HTML timeline of the nodes, leaders, faults and clients to this file.
    #[arg(long, value_name = "FILE")]
    pub timeline: Option<PathBuf>,
    /// Wall-clock timeout for the run, in seconds; a run that exceeds it fails.
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub seed_timeout: u64,
}

/// Replays the seed and reports its result.
pub fn run(args: &ReplayArgs) -> anyhow::Result<Verdict> {
    let seed_timeout = args.seed_timeout;
    let spawner = Spawner::new(&ChildArgs { jobs: None, seed_timeout })?;
    let (finished, details) =
        match run_with_details(&spawner, args.config.clone(), args.trace.clone())? {
            (ChildOutcome::Finished(finished), details) => (*finished, details),
            (ChildOutcome::Fatal(error), _) => bail!("failed to run the simulation: {error}"),
            (ChildOutcome::Canceled, _) => bail!("the run was canceled"),
        };
    let replay = args.config.replay_command();
    if let Some(path) = &args.timeline {
        let shown = details.as_ref().map_or(&[][..], |details| &details.shown);
        fs::write(path, timeline::page(&finished, shown, &replay))
            .with_context(|| format!("failed to write {}", path.display()))?;
    }
    if args.config.scenario.is_some() {
        scenario::print(&finished);
        if scenario::explanation(&finished).is_some() {
            return Ok(Verdict::Failed);
        }
    }
    print_result(args, finished, details, replay)
}

fn print_result(
    args: &ReplayArgs,
    finished: RunResult,
    details: Option<Details>,
    replay: String,
) -> anyhow::Result<Verdict> {
    let summary = format!(
        "{} events, hash {:016x}, {:.1} simulated s in {:.1} s",
        finished.events,
        finished.hash,
        seconds(finished.simulated_ms),
        seconds(finished.real_ms)
    );
    let written: Vec<PathBuf> = args.trace.iter().chain(&args.timeline).cloned().collect();
    if finished.failure().is_none() {
        terminal::print(&format!("passed: seed {}, {summary}", finished.seed));
        for path in written {
            terminal::print(&format!("written: {}", path.display()));
        }
        return Ok(Verdict::Passed);
    }
    let failure = Failure {
        promise: violated_invariant(&finished),
        found_faults: finished.plan.faults.len(),
        finished,
        details,
        replay,
        written,
        ..Failure::default()
    };
    terminal::print(&format!("{failure}\n{summary}"));
    Ok(Verdict::Failed)
}

fn seconds(ms: u64) -> f64 {
    std::time::Duration::from_millis(ms).as_secs_f64()
}
