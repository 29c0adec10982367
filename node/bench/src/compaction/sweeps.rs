//! Follows the progress of log compaction through the nodes' metrics.

use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::cluster::Cluster;
use crate::metrics;

const METRICS: [&str; 2] =
    ["kontiki_broker_compaction_sweeps_total", "kontiki_broker_compacted_records_total"];
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time without a finished sweep or a removed record after which compaction counts as stalled.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// The totals of all nodes since they started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) sweeps: u64,
    pub(super) removed_records: u64,
}

impl Totals {
    pub(super) async fn of(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut totals = Self::default();
        for address in cluster.http_addresses() {
            let [sweeps, removed_records] = metrics::read(&address, METRICS).await?;
            totals.sweeps += sweeps;
            totals.removed_records += removed_records;
        }
        Ok(totals)
    }
}

/// Waits until compaction has removed `records` records in total.
pub(super) async fn wait_until_removed(cluster: &Cluster, records: u64) -> anyhow::Result<Totals> {
    let (mut last, mut changed) = (Totals::default(), Instant::now());
    loop {
        let totals = Totals::of(cluster).await?;
        if totals.removed_records >= records {
            return Ok(totals);
        }
        if totals != last {
            (last, changed) = (totals, Instant::now());
        }
        ensure!(
            changed.elapsed() < STALL_TIMEOUT,
            "compaction has removed {} of {records} records, and made no progress for \
             {STALL_TIMEOUT:?}: set KONTIKI_BENCH_KEEP=1 to keep the nodes' logs",
            totals.removed_records
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
