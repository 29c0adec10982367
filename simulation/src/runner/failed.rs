//! Failure analysis: shrinks a failing run to the faults that cause it, and writes its report.

use std::collections::BTreeSet;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::child::{Children, Ended};
use super::one::OneArgs;
use super::parallel::{Heard, Stop, in_parallel};
use super::scene::Scene;
use super::scratch::Scratch;
use super::shrink::{Shrunk, shrink};
use super::{names, terminal};
use crate::report::{Details, Failure, Finished, timeline};

/// Settings for shrinking failures and writing their reports.
#[derive(Debug, Clone)]
pub struct ShrinkArgs {
    /// Maximum number of runs for shrinking; 0 disables it.
    pub runs: usize,
    /// Number of parallel runs.
    pub at_a_time: usize,
    /// Directory for failure reports.
    pub folder: PathBuf,
}

/// Analyzes failures one at a time.
pub struct Aftermath<'a> {
    children: &'a Children,
    args: ShrinkArgs,
    /// Failure signatures (check name or panic location) that have already been analyzed.
    known: BTreeSet<String>,
    /// The reports of all failures so far.
    pub failures: Vec<Failure>,
}

impl<'a> Aftermath<'a> {
    /// Creates an analyzer without any failures.
    #[must_use]
    pub fn new(children: &'a Children, args: ShrinkArgs) -> Self {
        Self { children, args, known: BTreeSet::new(), failures: Vec::new() }
    }

    /// Reports a failure. Only the first failure with each signature is shrunk and written to disk.
    ///
    /// # Errors
    /// Fails if the report cannot be written.
    pub fn examine(&mut self, scene: Scene, finished: Finished) -> anyhow::Result<&Failure> {
        let way = finished.failure().context("the run did not fail")?;
        let is_new = self.known.insert(way.clone());
        let found = finished.plan.faults.len();
        let mut failure = Failure {
            promise: promise(&finished),
            replay: scene.replay_command(),
            found_faults: found,
            is_repetition: !is_new,
            finished,
            ..Failure::default()
        };
        if is_new {
            let (scene, shrunk) = self.shrunk(scene, &failure.finished, &way);
            failure.replay = scene.replay_command();
            failure.trials = shrunk.as_ref().map_or(0, |shrunk| shrunk.trials);
            failure.is_minimal = shrunk.is_some_and(|shrunk| shrunk.is_minimal);
            self.run_again(&scene, &way, &mut failure)?;
            write(&self.args.folder, &mut failure)?;
        }
        self.failures.push(failure);
        Ok(self.failures.last().expect("a failure was just pushed"))
    }

    /// Returns the run's configuration with all faults dropped that the failure does not need.
    fn shrunk(&self, scene: Scene, finished: &Finished, way: &str) -> (Scene, Option<Shrunk>) {
        let faults = &finished.plan.faults;
        if faults.is_empty() || self.args.runs == 0 {
            return (scene, None);
        }
        terminal::aside(&format!(
            "seed {} failed: {way}; shrinking {} faults in at most {} runs",
            scene.seed,
            faults.len(),
            self.args.runs
        ));
        let all: Vec<usize> = faults.iter().map(|fault| fault.number).collect();
        let mut guesses = vec![Vec::new()];
        if let Some(at) = finished.violation.as_ref().and_then(|violation| violation.at) {
            let before = faults.iter().filter(|fault| fault.at <= at);
            guesses.push(before.map(|fault| fault.number).collect());
        }
        let without = |kept: &[usize]| Scene {
            drop: scene.drop.with(all.iter().copied().filter(|n| !kept.contains(n))),
            ..scene.clone()
        };
        let fails = |lists: &[Vec<usize>]| {
            let scenes: Vec<Scene> = lists.iter().map(|list| without(list)).collect();
            self.fail_in_this_way(&scenes, way)
        };
        let shrunk = shrink(&all, guesses, self.args.at_a_time, self.args.runs, fails);
        (without(&shrunk.kept), Some(shrunk))
    }

    fn fail_in_this_way(&self, scenes: &[Scene], way: &str) -> Vec<bool> {
        let mut fail = vec![false; scenes.len()];
        let work = |(place, scene): (usize, &Scene), stop: &Stop| {
            let args = OneArgs { scene: scene.clone(), ..OneArgs::default() };
            match self.children.run(&args, stop) {
                Ended::Finished(finished) => (place, finished.failure().as_deref() == Some(way)),
                Ended::Stopped | Ended::Unable(_) => (place, false),
            }
        };
        in_parallel(self.args.at_a_time, scenes.iter().enumerate(), work, |heard| {
            if let Heard::Done((place, fails)) = heard {
                fail[place] = fails;
            }
            ControlFlow::Continue(())
        });
        fail
    }

    /// Reruns the failing configuration to collect its events for the report.
    fn run_again(&self, scene: &Scene, way: &str, failure: &mut Failure) -> anyhow::Result<()> {
        match watched(self.children, scene.clone(), None)? {
            (Ended::Finished(again), details) if again.failure().as_deref() == Some(way) => {
                failure.finished = *again;
                failure.details = details;
            }
            (Ended::Finished(_) | Ended::Stopped | Ended::Unable(_), _) => {
                failure.is_unsteady = true;
            }
        }
        Ok(())
    }
}

/// Returns the description of the invariant that a failed run violated.
#[must_use]
pub fn promise(finished: &Finished) -> String {
    match &finished.violation {
        Some(violation) => names::promise(&violation.check).unwrap_or_default().to_owned(),
        None => "No node ever panics, and no run hangs.".to_owned(),
    }
}

/// Runs a configuration and returns its events too. They may be missing if the process crashed.
///
/// # Errors
/// Fails if the temporary directory cannot be created or the events cannot be parsed.
pub fn watched(
    children: &Children,
    scene: Scene,
    trace: Option<PathBuf>,
) -> anyhow::Result<(Ended, Option<Details>)> {
    let scratch = Scratch::new()?;
    let file = scratch.file("details.json");
    let args = OneArgs { scene, trace, evidence: None, details: Some(file.clone()) };
    let ended = children.run(&args, &Stop::default());
    let details = match fs::read(&file) {
        Ok(bytes) => {
            Some(serde_json::from_slice(&bytes).context("invalid JSON in the events file")?)
        }
        Err(_) => None,
    };
    Ok((ended, details))
}

/// Writes a failure's JSON report and HTML timeline to the directory.
fn write(folder: &Path, failure: &mut Failure) -> anyhow::Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("failed to create {}", folder.display()))?;
    let mut name = format!("seed-{}-{}", failure.finished.seed, failure.finished.profile);
    if let Some(mutant) = &failure.finished.mutant {
        name = format!("{name}-{mutant}");
    }
    let (json, html) = (folder.join(name.clone() + ".json"), folder.join(name + ".html"));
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
#[path = "failed_test.rs"]
mod tests;
