//! Kills all nodes at once with SIGKILL, restarts them on their existing data, and measures the
//! time until a record is acknowledged again.

use std::time::Instant;

use clap::Args;

use super::BenchArgs;
use super::produce::{Load, TOPIC};
use super::report::Report;
use crate::stats::Latencies;

/// Options of `bench restart`.
#[derive(Debug, Clone, Default, Args)]
pub struct RestartArgs {
    /// Number of records to store before the restart.
    #[arg(long)]
    records: Option<u64>,
}

/// Produces records, then kills and restarts all nodes. The report has one latency sample: the time
/// from the restart to the first acknowledgement.
pub async fn run(args: &BenchArgs, params: &RestartArgs) -> anyhow::Result<Report> {
    let records = args.records(params.records, 250_000, 1_000_000);
    let mut cluster = args.cluster().await?;
    let client = cluster.client()?;
    cluster.create_topic(&client, TOPIC, 1).await?;
    let mut load = Load::start(&client, 1, args.record_bytes, None).await?;
    load.send(records, 8_192, &mut Latencies::default()).await?;
    drop(load);
    cluster.kill_all()?;
    let started = Instant::now();
    cluster.start_stopped_nodes().await?;
    let client = cluster.client()?;
    let mut load = Load::start(&client, 1, args.record_bytes, None).await?;
    load.send(1, 1, &mut Latencies::default()).await?;
    let mut latencies = Latencies::default();
    latencies.record(started.elapsed());
    let mib = (records * args.record_bytes as u64) >> 20;
    let name = format!("restart after {mib} MiB");
    let mut report = Report::new(name, args.nodes, args.record_bytes);
    report.set_latencies(&latencies);
    report.rss_mb_max = Some(cluster.cost().rss_bytes as f64 / f64::from(1 << 20));
    Ok(report)
}
