//! The results of `bench aged`: a table, and a check that the counts are within their limits.

use anyhow::ensure;
use serde::Serialize;

use crate::stats::{Spread, markdown};

/// One line of the benchmark's report: a metric with its baseline value and the value that is
/// compared with it.
#[derive(Debug, Clone, Serialize)]
pub struct Row {
    figure: String,
    /// The reference value for the comparison. It is measured on a fresh cluster or, when idle
    /// consumers are tested, before they connect.
    baseline: Option<Spread>,
    /// The value that is compared with the baseline. It is measured after heavy use of the cluster,
    /// in some cases with idle consumers connected.
    compared: Option<Spread>,
    /// The ratio `compared / baseline`, computed separately for each repetition of the benchmark.
    /// `None` if the metric is a count.
    ratio: Option<Spread>,
    /// The desired upper bound for `compared / baseline`. Exceeding it does not fail the benchmark,
    /// because timings vary.
    target: Option<f64>,
    /// If this metric is a count, its highest allowed value. A higher count fails the benchmark.
    limit: Option<u64>,
    #[serde(skip)]
    digits: usize,
}

impl Row {
    pub(crate) fn measured(figure: impl Into<String>, digits: usize, rounds: &[[f64; 2]]) -> Self {
        let side = |side: usize| Spread::of(rounds.iter().map(|round| round[side]));
        let ratios = rounds.iter().map(|[baseline, compared]| compared / baseline);
        Self {
            figure: figure.into(),
            baseline: side(0),
            compared: side(1),
            ratio: Spread::of(ratios.filter(|ratio| ratio.is_finite())),
            target: None,
            limit: None,
            digits,
        }
    }

    pub(crate) fn counted(figure: impl Into<String>, counts: [u64; 2], limit: u64) -> Self {
        let row = Self::measured(figure, 0, &[counts.map(|count| count as f64)]);
        Self { ratio: None, limit: Some(limit), ..row }
    }

    pub(crate) fn with_target(self, ratio: f64) -> Self {
        Self { target: Some(ratio), ..self }
    }

    fn exceeds_limit(&self) -> bool {
        self.compared.zip(self.limit).is_some_and(|(count, limit)| count.max > limit as f64)
    }

    fn cells(&self) -> Vec<String> {
        let show = |spread: Option<Spread>| spread.map(|it| it.show(self.digits));
        let ratio = self.ratio.map(|ratio| format!("{}x", ratio.show(2)));
        let is_missed = self.ratio.zip(self.target).is_some_and(|(ratio, it)| ratio.median > it);
        let missed = if is_missed || self.exceeds_limit() { ", missed" } else { "" };
        let target = self.target.map(|target| format!("{target}x{missed}"));
        let limit = self.limit.map(|limit| format!("{limit}{missed}"));
        let figure = Some(self.figure.clone());
        let cells = [figure, show(self.baseline), show(self.compared), ratio, target.or(limit)];
        cells.map(Option::unwrap_or_default).to_vec()
    }
}

/// Formats the rows as a Markdown table.
#[must_use]
pub fn table(rows: &[Row]) -> String {
    let headings = ["figure", "baseline", "under test", "ratio", "at most"];
    let mut cells = vec![headings.map(str::to_owned).to_vec()];
    cells.extend(rows.iter().map(Row::cells));
    markdown(&cells)
}

/// Checks that every count is within its limit.
///
/// # Errors
/// Fails with the names of the counts that exceed their limits.
pub fn check(rows: &[Row]) -> anyhow::Result<()> {
    let exceeded: Vec<&str> =
        rows.iter().filter(|row| row.exceeds_limit()).map(|row| row.figure.as_str()).collect();
    ensure!(exceeded.is_empty(), "counts exceed their limits: {}", exceeded.join("; "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceeded_count_limit_fails_but_missed_time_target_is_only_reported() {
        let slow = Row::measured("send", 1, &[[1.0, 2.0], [2.0, 4.0]]).with_target(1.2);
        let rows = [slow, Row::counted("rows", [5, 10], 10)];
        assert!(check(&rows).is_ok());
        assert_eq!(rows[0].cells()[3..], ["2.00x", "1.2x, missed"]);
        assert_eq!(rows[1].cells(), ["rows", "5", "10", "", "10"]);
        let error = check(&[Row::counted("bytes", [5, 11], 10)]).unwrap_err();
        assert_eq!(error.to_string(), "counts exceed their limits: bytes");
    }
}
