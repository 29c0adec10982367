//! Failure analysis: shrinks a failing run to the faults that cause it, and writes its report.

use std::collections::BTreeSet;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::child::{ChildOutcome, Spawner};
use super::one::OneArgs;
use super::parallel::{CancelFlag, JobEvent, in_parallel};
use super::run_config::RunConfig;
use super::scratch::ScratchDir;
use super::{ShrinkResult, names, shrink, terminal};
use crate::report::{Details, Failure, RunResult, timeline};

/// Settings for shrinking failures and writing their reports.
#[derive(Debug, Clone)]
pub struct ShrinkArgs {
    /// Maximum number of reruns used to find the smallest set of faults that causes a failure; 0
    /// disables that search.
    pub runs: usize,
    /// Number of parallel runs.
    pub jobs: usize,
    /// Directory for failure reports.
    pub dir: PathBuf,
}

/// Analyzes failures one at a time.
pub struct FailureAnalyzer<'a> {
    spawner: &'a Spawner,
    args: ShrinkArgs,
    /// Failure signatures (check name or panic location) that have already been analyzed.
    signatures: BTreeSet<String>,
    /// The reports of all failures so far.
    pub failures: Vec<Failure>,
}

impl<'a> FailureAnalyzer<'a> {
    /// Creates an analyzer without any failures.
    pub fn new(spawner: &'a Spawner, args: ShrinkArgs) -> Self {
        Self { spawner, args, signatures: BTreeSet::new(), failures: Vec::new() }
    }

    /// Reports a failure. Only the first failure with each signature is shrunk and written to disk.
    pub fn analyze(&mut self, config: RunConfig, finished: RunResult) -> anyhow::Result<&Failure> {
        let signature = finished.failure().context("the run did not fail")?;
        let is_new = self.signatures.insert(signature.clone());
        let found = finished.plan.faults.len();
        let mut failure = Failure {
            promise: violated_invariant(&finished),
            replay: config.replay_command(),
            found_faults: found,
            is_repetition: !is_new,
            finished,
            ..Failure::default()
        };
        if is_new {
            let (config, shrunk) = self.shrink_config(config, &failure.finished, &signature);
            failure.replay = config.replay_command();
            failure.trials = shrunk.as_ref().map_or(0, |shrunk| shrunk.trials);
            failure.is_minimal = shrunk.is_some_and(|shrunk| shrunk.is_minimal);
            self.rerun(&config, &signature, &mut failure)?;
            write_report(&self.args.dir, &mut failure)?;
        }
        self.failures.push(failure);
        Ok(self.failures.last().expect("a failure was just pushed"))
    }

    /// Reruns a failure with fewer and fewer faults. Returns the configuration with only the faults
    /// needed to reproduce it.
    fn shrink_config(
        &self,
        config: RunConfig,
        finished: &RunResult,
        signature: &str,
    ) -> (RunConfig, Option<ShrinkResult>) {
        let faults = &finished.plan.faults;
        if faults.is_empty() || self.args.runs == 0 {
            return (config, None);
        }
        terminal::print_status(&format!(
            "seed {} failed: {signature}; shrinking {} faults in at most {} runs",
            config.seed,
            faults.len(),
            self.args.runs
        ));
        let all: Vec<usize> = faults.iter().map(|fault| fault.number).collect();
        let mut guesses = vec![Vec::new()];
        if let Some(at) = finished.violation.as_ref().and_then(|violation| violation.at) {
            let before = faults.iter().filter(|fault| fault.at <= at);
            guesses.push(before.map(|fault| fault.number).collect());
        }
        let without = |kept: &[usize]| RunConfig {
            drop: config.drop.with(all.iter().copied().filter(|n| !kept.contains(n))),
            ..config.clone()
        };
        let fails = |lists: &[Vec<usize>]| {
            let configs: Vec<RunConfig> = lists.iter().map(|list| without(list)).collect();
            self.reproduces(&configs, signature)
        };
        let shrunk = shrink(&all, guesses, self.args.jobs, self.args.runs, fails);
        (without(&shrunk.kept), Some(shrunk))
    }

    fn reproduces(&self, configs: &[RunConfig], signature: &str) -> Vec<bool> {
        let mut fail = vec![false; configs.len()];
        let work = |(index, config): (usize, &RunConfig), stop: &CancelFlag| {
            let args = OneArgs { config: config.clone(), ..OneArgs::default() };
            match self.spawner.run(&args, stop) {
                ChildOutcome::Finished(finished) => {
                    (index, finished.failure().as_deref() == Some(signature))
                }
                ChildOutcome::Canceled | ChildOutcome::Fatal(_) => (index, false),
            }
        };
        in_parallel(self.args.jobs, configs.iter().enumerate(), work, |event| {
            if let JobEvent::Done((index, fails)) = event {
                fail[index] = fails;
            }
            ControlFlow::Continue(())
        });
        fail
    }

    /// Reruns the failing configuration to collect its events for the report.
    fn rerun(
        &self,
        config: &RunConfig,
        signature: &str,
        failure: &mut Failure,
    ) -> anyhow::Result<()> {
        match run_with_details(self.spawner, config.clone(), None)? {
            (ChildOutcome::Finished(repeated), details)
                if repeated.failure().as_deref() == Some(signature) =>
            {
                failure.finished = *repeated;
                failure.details = details;
            }
            (ChildOutcome::Finished(_) | ChildOutcome::Canceled | ChildOutcome::Fatal(_), _) => {
                failure.is_unsteady = true;
            }
        }
        Ok(())
    }
}

/// Returns the description of the invariant that a failed run violated.
pub fn violated_invariant(finished: &RunResult) -> String {
    match &finished.violation {
        Some(violation) => names::invariant(&violation.check).unwrap_or_default().to_owned(),
        None => "No node ever panics, and no run hangs.".to_owned(),
    }
}

/// Runs a configuration and returns its events too. They may be missing if the process crashed.
pub fn run_with_details(
    spawner: &Spawner,
    config: RunConfig,
    trace: Option<PathBuf>,
) -> anyhow::Result<(ChildOutcome, Option<Details>)> {
    let scratch = ScratchDir::new()?;
    let file = scratch.file("details.json");
    let args = OneArgs { config, trace, evidence: None, details: Some(file.clone()) };
    let outcome = spawner.run(&args, &CancelFlag::default());
    let details = match fs::read(&file) {
        Ok(bytes) => {
            Some(serde_json::from_slice(&bytes).context("invalid JSON in the events file")?)
        }
        Err(_) => None,
    };
    Ok((outcome, details))
}

/// Writes a failure's JSON report and HTML timeline to the directory.
fn write_report(dir: &Path, failure: &mut Failure) -> anyhow::Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    let mut name = format!("seed-{}-{}", failure.finished.seed, failure.finished.profile);
    if let Some(mutant) = &failure.finished.mutant {
        name = format!("{name}-{mutant}");
    }
    let (json, html) = (dir.join(name.clone() + ".json"), dir.join(name + ".html"));
    let shown = failure.details.as_ref().map_or(&[][..], |details| &details.shown);
    let page = timeline::page(&failure.finished, shown, &failure.replay);
    failure.written = vec![json.clone(), html.clone()];
    let text =
        serde_json::to_string_pretty(&failure).context("failed to serialize the failure report")?;
    for (path, text) in [(json, text), (html, page)] {
        fs::write(&path, text).with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

#[cfg(all(test, unix))]
mod tests;
