//! The results of benchmarks that compare a figure with its baseline in the same run: a table, and
//! a check that the counts are within their limits.

use anyhow::ensure;
use serde::Serialize;

use crate::stats::{Spread, markdown};

/// The headings of [`Row::cells`].
pub(crate) const HEADINGS: [&str; 6] =
    ["figure", "baseline", "under test", "ratio", "target", "result"];

/// One line of a benchmark's report: a metric with its baseline value and the value that is
/// compared with it.
#[derive(Debug, Clone, Serialize)]
pub struct Row {
    figure: String,
    /// The reference value for the comparison, such as that of a fresh cluster or a plain send.
    baseline: Option<Spread>,
    /// The value that is compared with the baseline.
    compared: Option<Spread>,
    /// The ratio `compared / baseline`, computed separately for each round of the benchmark. `None`
    /// if the metric is a count.
    ratio: Option<Spread>,
    /// The desired upper bound for the median ratio. Exceeding it does not fail the benchmark,
    /// because timings vary.
    target: Option<f64>,
    /// Like `target`, but a lower bound.
    target_min: Option<f64>,
    /// If this metric is a count, its highest allowed value. A higher count fails the benchmark.
    limit: Option<u64>,
    /// Whether the target or limit is met. `None` if there is neither.
    met: Option<bool>,
    #[serde(skip)]
    digits: usize,
}

impl Row {
    /// Creates a row from the baseline and the compared value of each round.
    pub(crate) fn measured(figure: impl Into<String>, digits: usize, rounds: &[[f64; 2]]) -> Self {
        let side = |side: usize| Spread::of(rounds.iter().map(|round| round[side]));
        let ratios = rounds.iter().map(|[baseline, compared]| compared / baseline);
        Self {
            figure: figure.into(),
            baseline: side(0),
            compared: side(1),
            ratio: Spread::of(ratios.filter(|ratio| ratio.is_finite())),
            target: None,
            target_min: None,
            limit: None,
            met: None,
            digits,
        }
    }

    /// Creates a row of counts that only describe the conditions of a measurement.
    pub(crate) fn observed(figure: impl Into<String>, counts: [u64; 2]) -> Self {
        Self { ratio: None, ..Self::measured(figure, 0, &[counts.map(|count| count as f64)]) }
    }

    /// Creates a row from the value of each round, for a metric that has no baseline.
    pub(crate) fn without_baseline(figure: impl Into<String>, rounds: &[f64]) -> Self {
        Self { compared: Spread::of(rounds.iter().copied()), ..Self::measured(figure, 0, &[]) }
    }

    pub(crate) fn counted(figure: impl Into<String>, counts: [u64; 2], limit: u64) -> Self {
        Self { limit: Some(limit), met: Some(counts[1] <= limit), ..Self::observed(figure, counts) }
    }

    pub(crate) fn with_digits(self, digits: usize) -> Self {
        Self { digits, ..self }
    }

    pub(crate) fn with_target(self, ratio: f64) -> Self {
        let met = Some(self.ratio.is_some_and(|measured| measured.median <= ratio));
        Self { target: Some(ratio), met, ..self }
    }

    pub(crate) fn with_target_min(self, ratio: f64) -> Self {
        let met = Some(self.ratio.is_some_and(|measured| measured.median >= ratio));
        Self { target_min: Some(ratio), met, ..self }
    }

    fn exceeds_limit(&self) -> bool {
        self.limit.is_some() && self.met == Some(false)
    }

    pub(crate) fn cells(&self) -> Vec<String> {
        let show = |spread: Option<Spread>| spread.map(|it| it.show(self.digits));
        let ratio = self.ratio.map(|ratio| format!("{}x", ratio.show(2)));
        let target = self.target.map(|ratio| format!("at most {ratio}x"));
        let target = target.or(self.target_min.map(|ratio| format!("at least {ratio}x")));
        let target = target.or(self.limit.map(|limit| format!("at most {limit}")));
        let result = self.met.map(|is_met| if is_met { "met" } else { "missed" }).map(String::from);
        let figure = Some(self.figure.clone());
        let cells = [figure, show(self.baseline), show(self.compared), ratio, target, result];
        cells.map(Option::unwrap_or_default).to_vec()
    }
}

/// Formats the rows as a Markdown table.
pub fn table(rows: &[Row]) -> String {
    let mut cells = vec![HEADINGS.map(str::to_owned).to_vec()];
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
        assert_eq!(rows[0].cells()[3..], ["2.00x", "at most 1.2x", "missed"]);
        assert_eq!(rows[1].cells(), ["rows", "5", "10", "", "at most 10", "met"]);
        let error = check(&[Row::counted("bytes", [5, 11], 10)]).unwrap_err();
        assert_eq!(error.to_string(), "counts exceed their limits: bytes");
    }

    #[test]
    fn a_lower_bound_applies_to_the_median_ratio() {
        let row = || Row::measured("rate", 0, &[[10.0, 1.0], [20.0, 15.0], [10.0, 9.0]]);
        assert_eq!(row().with_target_min(0.7).cells()[4..], ["at least 0.7x", "met"]);
        assert_eq!(row().with_target_min(0.8).cells()[4..], ["at least 0.8x", "missed"]);
        assert_eq!(row().cells()[4..], ["", ""]);
    }

    #[test]
    fn a_target_without_a_measurement_is_missed() {
        assert_eq!(Row::measured("rate", 0, &[[0.0, 0.0]]).with_target(1.3).met, Some(false));
    }
}
