//! Formats the results of all runs as a Markdown table or as one JSON object per row.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::peers::metrics::{Metric, Metrics, ratios, spreads};
use crate::stats::{Spread, markdown};

/// The results of one workload on one system.
#[derive(Debug, Clone, Serialize)]
pub struct Row {
    /// The workload's name, including its parameters.
    pub workload: String,
    /// `kontiki`, or a peer with its version.
    pub peer: String,
    /// The durability that an acknowledgement guarantees.
    pub durability: &'static str,
    /// Number of repetitions.
    pub repetitions: usize,
    /// Median and range of each metric.
    pub figures: BTreeMap<Metric, Spread>,
    /// Ratio of each metric to Kontiki's, computed per repetition. Empty in Kontiki's own row.
    pub times_ours: BTreeMap<Metric, Spread>,
}

/// The results of one system: the metrics of each repetition of each workload.
#[derive(Debug, Clone, Default)]
pub struct SystemResults {
    /// `kontiki`, or a peer with its version.
    pub peer: String,
    /// The durability that an acknowledgement guarantees.
    pub durability: &'static str,
    /// Metrics by workload name and repetition.
    pub runs: BTreeMap<String, BTreeMap<u32, Metrics>>,
}

/// Returns one row per workload and system, in the order of `workloads`. Kontiki's results must be
/// first in `results`. A system with no run of a workload gets no row for it.
#[must_use]
pub fn rows(workloads: &[String], results: &[SystemResults]) -> Vec<Row> {
    let empty = BTreeMap::new();
    let mut rows = Vec::new();
    for workload in workloads {
        for (index, system) in results.iter().enumerate() {
            let Some(runs) = system.runs.get(workload) else { continue };
            let kontiki = match index {
                0 => &empty,
                _ => results[0].runs.get(workload).unwrap_or(&empty),
            };
            rows.push(Row {
                workload: workload.clone(),
                peer: system.peer.clone(),
                durability: system.durability,
                repetitions: runs.len(),
                figures: spreads(runs),
                times_ours: ratios(runs, kontiki),
            });
        }
    }
    rows
}

/// Formats the rows as a Markdown table. Each cell shows the median, the range and the ratio to
/// Kontiki.
#[must_use]
pub fn table(rows: &[Row]) -> String {
    let shown: Vec<Metric> = Metric::ALL
        .into_iter()
        .filter(|metric| rows.iter().any(|row| row.figures.contains_key(metric)))
        .collect();
    let mut headings = vec!["workload".to_owned(), "system".to_owned(), "acknowledged".to_owned()];
    headings.extend(shown.iter().map(|metric| metric.heading().to_owned()));
    let mut lines = vec![headings];
    lines.extend(rows.iter().map(|row| {
        let mut cells = vec![row.workload.clone(), row.peer.clone(), row.durability.to_owned()];
        cells.extend(shown.iter().map(|metric| cell(row, *metric)));
        cells
    }));
    markdown(&lines)
}

fn cell(row: &Row, metric: Metric) -> String {
    let Some(spread) = row.figures.get(&metric) else { return String::new() };
    let mut text = number(spread.median);
    if row.repetitions > 1 {
        text.push_str(&format!(" ({}-{})", number(spread.min), number(spread.max)));
    }
    if let Some(ratio) = row.times_ours.get(&metric) {
        text.push_str(&format!(" {}x", number(ratio.median)));
    }
    text
}

/// Formats a number with 2 decimals below 10, 1 decimal below 100, and none from 100 up.
fn number(value: f64) -> String {
    match value.abs() {
        100.0.. => format!("{value:.0}"),
        10.0.. => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn results(peer: &str, values: &[f64]) -> SystemResults {
        let run = |value: &f64| Metrics::from([(Metric::ClusterCpuSPerMillion, *value)]);
        let runs = (0..).zip(values.iter().map(run)).collect();
        SystemResults {
            peer: peer.to_owned(),
            durability: "quorum, fsync",
            runs: [("produce, 64 in flight".to_owned(), runs)].into(),
        }
    }

    #[test]
    fn peer_is_shown_with_ratio_to_kontiki() {
        let workloads = ["queue".to_owned(), "produce, 64 in flight".to_owned()];
        let both =
            [results("kontiki", &[10.0, 20.0, 40.0]), results("other", &[50.0, 60.0, 120.0])];
        let rows = rows(&workloads, &both);
        assert_eq!(rows.len(), 2);
        let table = table(&rows);
        let lines: Vec<&str> = table.lines().collect();
        assert!(lines[2].contains("| 20.0 (10.0-40.0) "), "{table}");
        assert!(lines[3].contains("| 60.0 (50.0-120) 3.00x "), "{table}");
        assert!(!lines[0].contains("gap"), "{table}");
        let width = lines[0].chars().count();
        assert!(lines.iter().all(|line| line.chars().count() == width), "{table}");
    }

    #[test]
    fn row_serializes_as_one_json_object() {
        let rows = rows(&["produce, 64 in flight".to_owned()], &[results("kontiki", &[1.0])]);
        let json = serde_json::to_string(&rows[0]).expect("a row is serializable");
        assert!(json.contains(r#""cluster_cpu_s_per_million":{"median":1.0"#), "{json}");
        assert!(json.contains(r#""times_ours":{}"#), "{json}");
    }
}
