//! Compares and prints the runs of a scenario file.

use super::terminal;
use crate::report::RunResult;
use crate::report::scenario::NOT_STARTED;

/// Describes a failure that results from the scenario, and so needs no analysis as a bug.
pub(super) fn explanation(run: &RunResult) -> Option<String> {
    let failure = run.failure()?;
    if failure.starts_with("killed after the timeout") {
        let advice = "Raise --seed-timeout, or simulate fewer nodes, shards or seconds.";
        return Some(format!("FAILED: {failure}\n{advice}"));
    }
    let violation = run.violation.as_ref().filter(|it| it.check == NOT_STARTED)?;
    Some(format!("FAILED: {}", violation.text))
}

/// Orders runs by a bug, then by another failure, then by the longest pause.
pub(super) fn severity(run: &RunResult) -> (bool, bool, Option<u64>) {
    let has_failed = run.failure().is_some();
    let pause_ms = run.scenario.as_ref().map(|report| report.write_pause_ms);
    (has_failed && explanation(run).is_none(), has_failed, pause_ms)
}

/// Prints the report, and the [`explanation`] of a failure.
pub(super) fn print(run: &RunResult) {
    let report = run.scenario.as_ref().map(|report| report.text(run.failure().is_none()));
    report.into_iter().chain(explanation(run)).for_each(|text| terminal::print(&text));
}
