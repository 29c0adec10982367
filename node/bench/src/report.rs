//! The results of a workload, as a JSON object or as a table row.

use serde::{Serialize, Serializer};

use super::security::SecurityMode;
use crate::stats::{Latencies, ResourceUsage, Spread, markdown};

/// The metrics of one run. Metrics that the workload does not measure are `None`.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Report {
    /// The workload's name, including its parameters.
    pub workload: String,
    /// Number of nodes; 0 if the workload uses no cluster.
    pub nodes: u32,
    /// The durability that an acknowledgement guarantees.
    pub durability: &'static str,
    /// Size of a record's value in bytes.
    pub record_bytes: usize,
    /// Maximum number of unacknowledged records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<usize>,
    /// Records (or topics) per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records_per_s: Option<f64>,
    /// Throughput of record values, in MB/s (10^6 bytes).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mb_per_s: Option<f64>,
    /// Median latency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p50_ms: Option<f64>,
    /// 99th percentile latency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_ms: Option<f64>,
    /// 99.9th percentile latency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p999_ms: Option<f64>,
    /// Maximum latency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_ms: Option<f64>,
    /// CPU seconds of all nodes per million records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_cpu_s_per_million: Option<f64>,
    /// CPU seconds of the client per million records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_cpu_s_per_million: Option<f64>,
    /// Total CPU use of all nodes, as a fraction of one core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_cpu_share: Option<f64>,
    /// Bytes written by all nodes per byte of record value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_bytes_per_payload_byte: Option<f64>,
    /// Total resident memory of all nodes at the end of the run, in MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rss_mb_max: Option<f64>,
    /// The longest time without an acknowledgement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub longest_gap_ms: Option<f64>,
    /// Number of acknowledged records that were not found afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<u64>,
    /// Number of records found more than once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duplicated: Option<u64>,
    /// CPU time of the nodes relative to the same workload over gRPC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_of_grpc: Option<f64>,
    /// Resident memory per idle long poll, in KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kib_each: Option<f64>,
    /// Raw disk throughput with 256 KiB appends and fdatasync, in MB/s (10^6 bytes).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raw_disk_mb_per_s: Option<f64>,
}

impl Report {
    /// Creates an empty report for a workload that runs on a cluster.
    pub fn new(workload: impl Into<String>, nodes: u32, record_bytes: usize) -> Self {
        Self {
            workload: workload.into(),
            nodes,
            durability: "quorum-fsync",
            record_bytes,
            ..Self::default()
        }
    }

    /// Sets the throughput from a number of records and the elapsed time.
    pub fn set_throughput(&mut self, records: u64, seconds: f64) {
        let per_second = records as f64 / seconds;
        self.records_per_s = Some(per_second);
        self.mb_per_s = Some(per_second * self.record_bytes as f64 / 1e6);
    }

    /// Sets the latency percentiles and the maximum latency.
    pub fn set_latencies(&mut self, latencies: &Latencies) {
        self.p50_ms = latencies.quantile_ms(0.5);
        self.p99_ms = latencies.quantile_ms(0.99);
        self.p999_ms = latencies.quantile_ms(0.999);
        self.max_ms = latencies.max_ms();
    }

    /// Sets the CPU and memory metrics from the resource usage for `records` records.
    pub fn set_costs(&mut self, records: u64, cluster: ResourceUsage, client: ResourceUsage) {
        let millions = records as f64 / 1e6;
        self.cluster_cpu_s_per_million = Some(cluster.cpu_s / millions);
        self.client_cpu_s_per_million = Some(client.cpu_s / millions);
        self.rss_mb_max = Some(cluster.rss_bytes as f64 / f64::from(1 << 20));
    }

    /// Whether both reports have the same workload and in-flight limit.
    fn is_same_workload(&self, other: &Self) -> bool {
        self.workload == other.workload && self.in_flight == other.in_flight
    }

    /// Sets the write amplification from the bytes that the nodes wrote for `records` records.
    pub fn set_bytes_written(&mut self, records: u64, cluster: ResourceUsage) {
        let payload = records as f64 * self.record_bytes as f64;
        self.disk_bytes_per_payload_byte = Some(cluster.written_bytes as f64 / payload);
    }
}

/// One run of a workload.
#[derive(Debug, Clone, Serialize)]
pub struct Run {
    /// The repetition number, starting at 1.
    pub repetition: u32,
    /// 0 for the primary configuration, or n for the nth `--compare` value.
    #[serde(skip)]
    pub system: usize,
    /// Path of the measured binary.
    pub binary: String,
    /// The security mode of the cluster.
    #[serde(serialize_with = "by_name")]
    pub connections: SecurityMode,
    /// The results.
    #[serde(flatten)]
    pub report: Report,
}

fn by_name<S: Serializer>(connections: &SecurityMode, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(connections.name())
}

/// A table column: its heading, its number of decimals, and a function that extracts its value.
type Column = (&'static str, usize, fn(&Report) -> Option<f64>);

const COLUMNS: [Column; 11] = [
    ("in flight", 0, |report| report.in_flight.map(|number| number as f64)),
    ("records/s", 0, |report| report.records_per_s),
    ("MB/s", 1, |report| report.mb_per_s),
    ("of raw disk", 2, |report| Some(report.mb_per_s? / report.raw_disk_mb_per_s?)),
    ("p50 ms", 2, |report| report.p50_ms),
    ("p99 ms", 2, |report| report.p99_ms),
    ("p99.9 ms", 2, |report| report.p999_ms),
    ("max ms", 1, |report| report.max_ms),
    ("cluster CPU s/M", 1, |report| report.cluster_cpu_s_per_million),
    ("disk bytes/byte", 2, |report| report.disk_bytes_per_payload_byte),
    ("RSS MiB", 0, |report| report.rss_mb_max),
];

/// Metrics that only a few workloads report. They share the table's notes column, each followed by
/// the text given here.
const NOTES: [Column; 3] = [
    ("% of one core", 1, |report| report.cluster_cpu_share.map(|share| share * 100.0)),
    ("x the CPU of gRPC", 2, |report| report.cpu_of_grpc),
    (" KiB each", 1, |report| report.kib_each),
];

/// Formats the runs as a Markdown table with one row per workload. Each `--compare` value adds two
/// rows per workload: its results, and the ratios.
pub fn table(runs: &[Run]) -> String {
    let mut rows = vec![vec!["workload".to_owned()]];
    rows[0].extend(COLUMNS.map(|(heading, _, _)| heading.to_owned()));
    rows[0].push("notes".to_owned());
    let first = runs.first().map_or(1, |run| run.repetition);
    let workloads = runs.iter().filter(|run| (run.system, run.repetition) == (0, first));
    for one in workloads {
        let of = |system| {
            let same =
                |run: &&Run| run.system == system && run.report.is_same_workload(&one.report);
            runs.iter().filter(same).collect::<Vec<_>>()
        };
        let primary = reports(&of(0));
        let label = if one.connections == SecurityMode::Plain {
            one.report.workload.clone()
        } else {
            format!("{}, {}", one.report.workload, one.connections.title())
        };
        rows.push(row(&label, &primary));
        for others in (1..).map(of).take_while(|others| !others.is_empty()) {
            let (row_label, ratio_label) = match others[0].connections {
                same if same == one.connections => ("the other binary", "the other"),
                other => (other.title(), other.title()),
            };
            let others = reports(&others);
            rows.push(row(&format!("- {row_label}"), &others));
            rows.push(ratios(&format!("- the first / {ratio_label}"), &primary, &others));
        }
    }
    markdown(&rows)
}

fn reports<'a>(runs: &[&'a Run]) -> Vec<&'a Report> {
    runs.iter().map(|run| &run.report).collect()
}

fn row(label: &str, reports: &[&Report]) -> Vec<String> {
    let cell = |digits: usize, metric: &dyn Fn(&Report) -> Option<f64>| {
        let values = reports.iter().filter_map(|report| metric(report));
        Spread::of(values).map_or_else(String::new, |spread| spread.show(digits))
    };
    let mut cells = vec![label.to_owned()];
    cells.extend(COLUMNS.map(|(_, digits, metric)| cell(digits, &metric)));
    let mut notes = Vec::new();
    if reports.iter().any(|report| report.longest_gap_ms.is_some()) {
        notes.push(format!("longest gap {} ms", cell(0, &|report| report.longest_gap_ms)));
    }
    let sum = |count: fn(&Report) -> Option<u64>| {
        let counts = reports.iter().filter_map(|report| count(report));
        counts.reduce(|one, other| one + other)
    };
    if let Some(lost) = sum(|report| report.lost) {
        let duplicated = sum(|report| report.duplicated).unwrap_or(0);
        notes.push(format!("{lost} lost, {duplicated} duplicated"));
    }
    for (text, digits, metric) in NOTES {
        if reports.iter().any(|report| metric(report).is_some()) {
            notes.push(cell(digits, &metric) + text);
        }
    }
    cells.push(notes.join("; "));
    cells
}

/// Returns the table row that compares two configurations. Each ratio is taken within one
/// repetition, so that a temporary slowdown affects both alike.
fn ratios(label: &str, primary: &[&Report], others: &[&Report]) -> Vec<String> {
    let mut cells = vec![label.to_owned()];
    cells.extend(COLUMNS.map(|(_, _, metric)| {
        let pairs = primary.iter().zip(others);
        let ratios = pairs.filter_map(|(primary, other)| Some(metric(primary)? / metric(other)?));
        Spread::of(ratios.filter(|ratio| ratio.is_finite()))
            .map_or_else(String::new, |spread| format!("{}x", spread.show(2)))
    }));
    // Leave the in-flight column empty: both configurations use the same limit.
    cells[1].clear();
    cells.push(String::new());
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(system: usize, repetition: u32, in_flight: usize, rate: Option<f64>) -> Run {
        let report = Report { in_flight: Some(in_flight), ..Report::new("x", 3, 100) };
        let report = Report { records_per_s: rate, lost: Some(1), duplicated: Some(0), ..report };
        let connections = SecurityMode::Plain;
        Run { repetition, system, binary: "kontiki".to_owned(), connections, report }
    }

    fn lines(table: &str) -> Vec<Vec<String>> {
        let cells = |line: &str| line.split('|').map(|cell| cell.trim().to_owned()).collect();
        table.lines().map(cells).collect()
    }

    #[test]
    fn repeated_runs_show_median_and_range() {
        let rates = [30.0, 10.0, 20.0];
        let runs = (1..).zip(rates).flat_map(|(repetition, rate)| {
            [run(0, repetition, 1, Some(rate)), run(0, repetition, 64, Some(rate * 10.0))]
        });
        let table = table(&runs.collect::<Vec<_>>());
        let lines = lines(&table);
        assert_eq!(lines.len(), 4, "{table}");
        assert_eq!(lines[2][1..4], ["x", "1", "20 (10-30)"]);
        assert_eq!(lines[3][1..4], ["x", "64", "200 (100-300)"]);
        assert_eq!(lines[2][13], "3 lost, 0 duplicated");
    }

    #[test]
    fn two_binaries_are_compared_per_repetition() {
        let (primary, others) = ([100.0, 50.0, 80.0], [50.0, 25.0, 10.0]);
        let mut runs = Vec::new();
        for (repetition, (primary, other)) in (1..).zip(primary.into_iter().zip(others)) {
            runs.push(run(0, repetition, 1, Some(primary)));
            runs.push(run(1, repetition, 1, Some(other)));
        }
        let table = table(&runs);
        let lines = lines(&table);
        assert_eq!(lines.len(), 5, "{table}");
        assert_eq!(lines[2][1..4], ["x", "1", "80 (50-100)"]);
        assert_eq!(lines[3][1..4], ["- the other binary", "1", "25 (10-50)"]);
        assert_eq!(lines[4][1..4], ["- the first / the other", "", "2.00 (2.00-8.00)x"]);
        assert_eq!(lines[4][5], "", "nothing was measured");
    }

    #[test]
    fn compared_security_modes_are_labeled_by_name() {
        let all = [SecurityMode::Tls, SecurityMode::Plain, SecurityMode::Users];
        let runs = (0..).zip([60.0, 80.0, 50.0]).zip(all).map(|((system, rate), connections)| {
            Run { connections, ..run(system, 1, 1, Some(rate)) }
        });
        let table = table(&runs.collect::<Vec<_>>());
        let labels: Vec<_> = lines(&table).into_iter().map(|cells| cells[1].clone()).collect();
        let compared = ["- plain text", "- the first / plain text"];
        assert_eq!(
            (labels[2].as_str(), &labels[3..5]),
            ("x, TLS", &compared.map(String::from)[..])
        );
        assert_eq!(lines(&table)[4][3], "0.75x");
        assert_eq!(lines(&table)[6][1..4], ["- the first / TLS and users", "", "1.20x"]);
    }

    #[test]
    fn unmeasured_metrics_are_omitted() {
        let run = run(0, 1, 1, None);
        let json = serde_json::to_string(&run).expect("a run is serializable");
        assert!(!json.contains("p50_ms"), "{json}");
        assert!(json.contains("\"workload\":\"x\"") && json.contains("\"repetition\":1"), "{json}");
        let table = table(&[run]);
        let lines: Vec<&str> = table.lines().collect();
        assert_eq!(lines.len(), 3);
        assert!(
            lines.iter().all(|line| line.chars().count() == lines[0].chars().count()),
            "{table}"
        );
    }

    #[test]
    fn rates_and_costs_are_per_record() {
        let mut report = Report::new("x", 3, 1_000);
        report.set_throughput(500, 0.5);
        assert_eq!(report.records_per_s, Some(1_000.0));
        assert_eq!(report.mb_per_s, Some(1.0));
        let cluster = ResourceUsage { cpu_s: 2.0, written_bytes: 1_500_000, rss_bytes: 1 << 20 };
        report.set_costs(500, cluster, ResourceUsage::default());
        report.set_bytes_written(500, cluster);
        assert_eq!(report.cluster_cpu_s_per_million, Some(4_000.0));
        assert_eq!(report.disk_bytes_per_payload_byte, Some(3.0));
        assert_eq!(report.rss_mb_max, Some(1.0));
    }
}
