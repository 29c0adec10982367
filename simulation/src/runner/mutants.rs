//! The `mutants` command: verifies that the checks detect each mutant (deliberate bug).
//!
//! Each mutant runs its script with consecutive seeds until a run fails. The failure counts only if
//! the control run, which has the same script and seed but no mutant, passes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, bail};
use clap::Args;
use parking_lot::Mutex;

use super::child::{ChildArgs, ChildOutcome, Spawner};
use super::names::{self, mutant_parser, profile_parser};
use super::one::OneArgs;
use super::parallel::{CancelFlag, JobEvent, in_parallel};
use super::run_config::RunConfig;
use super::{Verdict, terminal};
use crate::report::RunResult;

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
    /// Fault profile (default: the script of each mutant).
    #[arg(long, value_parser = profile_parser())]
    pub profile: Option<String>,
    /// Test only this mutant; may be repeated.
    #[arg(long, value_name = "NAME", value_parser = mutant_parser())]
    pub mutant: Vec<String>,
    /// Test only every tenth mutant. Any ten consecutive numbers cover all mutants.
    #[arg(long, value_name = "NUMBER", conflicts_with = "mutant")]
    pub tenth: Option<usize>,
    /// Has no effect: the command always searches from the first seed.
    #[arg(long, hide = true)]
    pub search: bool,
    /// Write the name and the seed of each detected mutant to a file.
    #[arg(long, value_name = "FILE", conflicts_with = "profile")]
    pub save: Option<PathBuf>,
    /// Limits for the child processes.
    #[command(flatten)]
    pub child_args: ChildArgs,
}

impl MutantsArgs {
    fn selected(&self) -> Vec<&str> {
        match self.tenth {
            Some(tenth) => names::mutants().into_iter().skip(tenth % 10).step_by(10).collect(),
            None if self.mutant.is_empty() => names::mutants(),
            None => self.mutant.iter().map(String::as_str).collect(),
        }
    }
}

/// Finds a detecting seed for each mutant and prints the results.
pub fn run(args: &MutantsArgs) -> anyhow::Result<Verdict> {
    let search = Search::new(args, Spawner::new(&args.child_args)?);
    let mutants = args.selected();
    let width = mutants.iter().map(|name| name.len()).max().unwrap_or_default();
    let (mut verdict, mut saved) = (Ok(Verdict::Passed), String::new());
    let work = |mutant, stop: &CancelFlag| (mutant, search.detect(mutant, stop));
    in_parallel(args.child_args.jobs(), mutants.into_iter(), work, |event| {
        let JobEvent::Done((mutant, detected)) = event else { return ControlFlow::Continue(()) };
        let summary = match detected {
            Ok(Some((seed, failure))) => {
                writeln!(saved, "{mutant} {seed}").expect("writing to a string cannot fail");
                let seeds = seed.wrapping_sub(args.first_seed) + 1;
                format!("detected after {seeds} seeds by {failure} (seed {seed})")
            }
            Ok(None) => {
                verdict = Ok(Verdict::Failed);
                format!("NOT DETECTED in {} seeds", args.seeds)
            }
            Err(error) => {
                verdict = Err(error);
                return ControlFlow::Break(());
            }
        };
        terminal::print(&format!("{mutant:width$}  {summary}"));
        ControlFlow::Continue(())
    });
    if let (Some(path), Ok(_)) = (&args.save, &verdict) {
        std::fs::write(path, saved)
            .with_context(|| format!("failed to write {}", path.display()))?;
    }
    verdict
}

/// A control run, which the mutants of one script share.
type Control = Arc<OnceLock<ChildOutcome>>;

struct Search<'a> {
    args: &'a MutantsArgs,
    spawner: Spawner,
    /// The control runs by profile and seed.
    controls: Mutex<BTreeMap<(String, u64), Control>>,
}

impl<'a> Search<'a> {
    fn new(args: &'a MutantsArgs, spawner: Spawner) -> Self {
        Self { args, spawner, controls: Mutex::default() }
    }

    /// Returns the first seed that fails only with the mutant, and its failure.
    fn detect(&self, mutant: &str, stop: &CancelFlag) -> anyhow::Result<Option<(u64, String)>> {
        let profile = self.args.profile.as_deref().unwrap_or_else(|| names::profile_of(mutant));
        let run = |config| self.spawner.run(&OneArgs { config, ..OneArgs::default() }, stop);
        for seed in (0..self.args.seeds).map(|count| self.args.first_seed.wrapping_add(count)) {
            let without = RunConfig { seed, profile: profile.to_owned(), ..RunConfig::default() };
            let with = run(RunConfig { mutant: Some(mutant.to_owned()), ..without.clone() });
            let Some(failure) = detection(result(&with)?) else { continue };
            let (control, replay) = (self.control(&without), without.replay_command());
            if result(control.get_or_init(|| run(without)))?.failure().is_none() {
                return Ok(Some((seed, failure)));
            }
            terminal::print(&format!("warning: this run fails without a mutant: {replay}"));
        }
        Ok(None)
    }

    fn control(&self, config: &RunConfig) -> Control {
        let mut controls = self.controls.lock();
        Arc::clone(controls.entry((config.profile.clone(), config.seed)).or_default())
    }
}

/// Returns the failed check or assertion. A timeout or a signal may be due to the machine.
fn detection(run: &RunResult) -> Option<String> {
    run.failure().filter(|failure| run.violation.is_some() || failure.starts_with("panic at "))
}

fn result(outcome: &ChildOutcome) -> anyhow::Result<&RunResult> {
    match outcome {
        ChildOutcome::Finished(result) => Ok(result),
        ChildOutcome::Canceled => bail!("the run was canceled"),
        ChildOutcome::Fatal(error) => bail!("failed to run the simulation: {error}"),
    }
}

#[cfg(test)]
mod tests;
