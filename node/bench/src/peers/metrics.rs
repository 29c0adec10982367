//! The metrics of a run, and their spreads and ratios over several runs.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::stats::{Latencies, ResourceUsage, Spread};

/// A metric measured in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// Records or messages per second.
    RecordsPerS,
    /// Median latency: until the acknowledgement in produce workloads, until delivery in workloads
    /// that receive.
    P50Ms,
    /// 99th percentile latency.
    P99Ms,
    /// CPU seconds per million records, summed over all processes of all nodes.
    ClusterCpuSPerMillion,
    /// CPU seconds of the client per million records.
    ClientCpuSPerMillion,
    /// Bytes written by all nodes per byte of payload.
    DiskBytesPerPayloadByte,
    /// Peak total resident memory of all nodes, in MiB.
    RssMbMax,
    /// The longest time without an acknowledgement.
    LongestGapMs,
}

impl Metric {
    /// All metrics, in column order.
    pub const ALL: [Self; 8] = [
        Self::RecordsPerS,
        Self::P50Ms,
        Self::P99Ms,
        Self::ClusterCpuSPerMillion,
        Self::ClientCpuSPerMillion,
        Self::DiskBytesPerPayloadByte,
        Self::RssMbMax,
        Self::LongestGapMs,
    ];

    /// Returns the metric's column heading.
    #[must_use]
    pub fn heading(self) -> &'static str {
        match self {
            Self::RecordsPerS => "records/s",
            Self::P50Ms => "p50 ms",
            Self::P99Ms => "p99 ms",
            Self::ClusterCpuSPerMillion => "cluster CPU s/M",
            Self::ClientCpuSPerMillion => "client CPU s/M",
            Self::DiskBytesPerPayloadByte => "disk bytes/byte",
            Self::RssMbMax => "RSS MiB",
            Self::LongestGapMs => "longest gap ms",
        }
    }
}

/// The metrics of one run. Metrics that the workload does not measure are absent.
pub type Metrics = BTreeMap<Metric, f64>;

/// Converts the resource usage for `records` records into metrics.
#[must_use]
pub fn cost_metrics(
    records: u64,
    record_bytes: usize,
    cluster: ResourceUsage,
    client: ResourceUsage,
) -> Metrics {
    let millions = records as f64 / 1e6;
    let payload = records as f64 * record_bytes as f64;
    [
        (Metric::ClusterCpuSPerMillion, cluster.cpu_s / millions),
        (Metric::ClientCpuSPerMillion, client.cpu_s / millions),
        (Metric::DiskBytesPerPayloadByte, cluster.written_bytes as f64 / payload),
        (Metric::RssMbMax, cluster.rss_bytes as f64 / f64::from(1 << 20)),
    ]
    .into()
}

/// Returns the median and range of each metric that at least one run has.
#[must_use]
pub fn spreads(runs: &BTreeMap<u32, Metrics>) -> BTreeMap<Metric, Spread> {
    let of = |metric: &Metric| Spread::of(runs.values().filter_map(|run| run.get(metric).copied()));
    Metric::ALL.iter().filter_map(|metric| Some((*metric, of(metric)?))).collect()
}

/// Returns the ratios of another broker's benchmark metrics to Kontiki's. Only runs from the same
/// repetition are compared, so that a temporary slowdown affects both. Values of 0 are ignored.
#[must_use]
pub fn ratios(
    peer: &BTreeMap<u32, Metrics>,
    kontiki: &BTreeMap<u32, Metrics>,
) -> BTreeMap<Metric, Spread> {
    let of = |metric: &Metric| {
        let pairs = peer.iter().filter_map(|(number, run)| {
            let (peer, kontiki) = (*run.get(metric)?, *kontiki.get(number)?.get(metric)?);
            (peer > 0.0 && kontiki > 0.0).then(|| peer / kontiki)
        });
        Spread::of(pairs)
    };
    Metric::ALL.iter().filter_map(|metric| Some((*metric, of(metric)?))).collect()
}

/// Returns the median and the 99th percentile, or no metrics if no latency was recorded.
#[must_use]
pub fn latency_metrics(latencies: &Latencies) -> Metrics {
    let quantiles = [(Metric::P50Ms, 0.5), (Metric::P99Ms, 0.99)];
    let known = |(metric, quantile)| Some((metric, latencies.quantile_ms(quantile)?));
    quantiles.into_iter().filter_map(known).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(values: &[(u32, f64)]) -> BTreeMap<u32, Metrics> {
        values.iter().map(|(n, v)| (*n, Metrics::from([(Metric::RecordsPerS, *v)]))).collect()
    }

    #[test]
    fn ratios_are_computed_per_repetition() {
        // Both brokers are half as fast in the second repetition, so the ratio stays the same.
        let (kontiki, peer) = (runs(&[(0, 100.0), (1, 50.0)]), runs(&[(0, 50.0), (1, 25.0)]));
        let ratio = ratios(&peer, &kontiki)[&Metric::RecordsPerS];
        assert_eq!(ratio, Spread { median: 0.5, min: 0.5, max: 0.5 });
    }

    #[test]
    fn unpaired_repetitions_are_ignored() {
        let (kontiki, peer) = (runs(&[(0, 100.0), (1, 0.0)]), runs(&[(1, 25.0), (2, 25.0)]));
        assert_eq!(ratios(&peer, &kontiki), BTreeMap::new());
        assert_eq!(spreads(&peer)[&Metric::RecordsPerS].max, 25.0);
    }

    #[test]
    fn costs_are_per_million_records_and_per_payload_byte() {
        let cluster = ResourceUsage { cpu_s: 2.0, written_bytes: 3_000_000, rss_bytes: 1 << 21 };
        let client = ResourceUsage { cpu_s: 0.5, ..ResourceUsage::default() };
        let metrics = cost_metrics(1_000, 1_000, cluster, client);
        assert_eq!(metrics[&Metric::ClusterCpuSPerMillion], 2_000.0);
        assert_eq!(metrics[&Metric::ClientCpuSPerMillion], 500.0);
        assert_eq!(metrics[&Metric::DiskBytesPerPayloadByte], 3.0);
        assert_eq!(metrics[&Metric::RssMbMax], 2.0);
    }

    #[test]
    fn latencies_yield_percentile_metrics() {
        let mut latencies = Latencies::default();
        assert!(latency_metrics(&latencies).is_empty());
        (1..=100).for_each(|ms| latencies.record(std::time::Duration::from_millis(ms)));
        let metrics = latency_metrics(&latencies);
        assert!((metrics[&Metric::P50Ms] - 50.0).abs() < 0.1, "{metrics:?}");
        assert!((metrics[&Metric::P99Ms] - 99.0).abs() < 0.1, "{metrics:?}");
    }
}
