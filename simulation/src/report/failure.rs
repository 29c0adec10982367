//! The report of a failed run, with the command that reproduces it.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

use super::details::Details;
use super::outcome::RunResult;
use super::{describe, excerpt};

/// The report of one failed run.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Failure {
    /// The run's result, with the faults that remain after shrinking.
    pub finished: RunResult,
    /// Description of the guarantee that the run violated; empty if the run failed in another way,
    /// such as a panic.
    pub promise: String,
    /// The command that reproduces the failure.
    pub replay: String,
    /// The number of injected faults in the original run, before those not needed for the failure
    /// were removed.
    pub found_faults: usize,
    /// The number of reruns spent on finding a smaller set of faults that still causes the failure.
    pub trials: usize,
    /// Whether each remaining fault is needed to reproduce the failure.
    pub is_minimal: bool,
    /// Whether the failure disappeared when the same seed was run again.
    pub is_unsteady: bool,
    /// Whether an earlier seed failed in the same way, so that this one was not analyzed.
    pub is_repetition: bool,
    /// The files to which further details of the failure were written.
    pub written: Vec<PathBuf>,
    /// The events that were recorded during the failed run.
    #[serde(skip)]
    pub details: Option<Details>,
}

impl RunResult {
    /// Returns the failure signature, if the run failed: the name of the check or the location of
    /// the panic. Runs that hit the same bug most likely have the same signature.
    pub fn failure(&self) -> Option<String> {
        if let Some(violation) = &self.violation {
            return Some(violation.check.clone());
        }
        let died = self.died.as_ref()?;
        let panic = died.lines().find_map(|line| line.split_once("panicked at "));
        Some(match panic {
            Some((_, location)) => format!("panic at {}", location.trim_end_matches(':')),
            None => died.lines().next().unwrap_or_default().to_owned(),
        })
    }
}

/// Indentation of continuation lines.
const INDENT: &str = "           ";

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let finished = &self.finished;
        let signature = finished.failure().unwrap_or_default();
        write!(f, "FAILED     seed {}, profile {}", finished.seed, finished.profile)?;
        if let Some(mutant) = &finished.mutant {
            write!(f, ", with mutant {mutant}")?;
        }
        field(f, "broken", &signature)?;
        if self.is_repetition {
            field(f, "", "same failure as an earlier seed; not analyzed")?;
            return field(f, "replay", &self.replay);
        }
        if !self.promise.is_empty() {
            field(f, "promise", &self.promise)?;
        }
        match (&finished.violation, &finished.died) {
            (Some(violation), _) => {
                field(f, "found", &violation.text)?;
                if let Some(at) = violation.at {
                    field(f, "at", &describe::time(at))?;
                }
            }
            (None, died) => field(f, "found", died.as_deref().unwrap_or_default())?,
        }
        self.faults(f)?;
        self.last_events(f)?;
        if self.is_unsteady {
            field(
                f,
                "unsteady",
                "a rerun did not reproduce this failure: either the simulation is not",
            )?;
            field(f, "", "deterministic, or the machine was too slow for the time limit")?;
        }
        field(f, "replay", &self.replay)?;
        for path in &self.written {
            field(f, "written", &path.display().to_string())?;
        }
        Ok(())
    }
}

impl Failure {
    fn faults(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults = &self.finished.plan.faults;
        let summary = match (faults.len(), self.found_faults) {
            (0, 0) => "none".to_owned(),
            (0, all) => format!("0 of {all} needed"),
            (remaining, all) if self.trials == 0 => format!("{remaining} of {all}"),
            (remaining, all) if self.is_minimal => format!("{remaining} of {all} needed (minimal)"),
            (remaining, all) => format!("{remaining} of {all} needed (possibly not minimal)"),
        };
        let trials = match self.trials {
            0 => String::new(),
            trials => format!(", shrunk in {trials} runs"),
        };
        field(f, "faults", &format!("{summary}{trials}"))?;
        for fault in faults {
            let (from, until) = (describe::time(fault.at), describe::time(fault.until));
            let (number, name, detail) = (fault.number, &fault.name, &fault.detail);
            let detail = describe::truncate(detail, 120);
            write!(f, "\n{INDENT}#{number:<3} {from:>10} .. {until:>10}  {name}: {detail}")?;
        }
        Ok(())
    }

    fn last_events(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(details) = &self.details else { return Ok(()) };
        let violation = self.finished.violation.as_ref();
        let events = excerpt::select_events(details, violation);
        if events.is_empty() {
            return Ok(());
        }
        let nodes: Vec<String> = violation
            .map(|violation| violation.nodes.iter().map(|node| format!("n{node}")).collect())
            .unwrap_or_default();
        let scope = if nodes.is_empty() { "all nodes".to_owned() } else { nodes.join(", ") };
        field(f, "events", &format!("most recent on {scope}"))?;
        for event in events {
            write!(f, "\n{INDENT}{}", describe::line(event))?;
        }
        Ok(())
    }
}

fn field(f: &mut fmt::Formatter<'_>, name: &str, text: &str) -> fmt::Result {
    let mut lines = text.lines();
    write!(f, "\n  {name:<9}{}", lines.next().unwrap_or_default())?;
    lines.try_for_each(|line| write!(f, "\n{INDENT}{line}"))
}

#[cfg(test)]
mod tests;
