//! `kontiki bench compaction`: measures the cost of log compaction.
//!
//! * `throughput`: producing to a topic that is being compacted
//! * `memory`: a node's memory with few and with many keys
//! * `sweeps`: the progress of compaction, from the nodes' metrics

mod memory;
mod sweeps;
mod throughput;

use clap::{Args, ValueEnum};
use kontiki_client::{Client, v1};

use crate::comparison::table;
use crate::{BenchArgs, Environment};

/// A node setting that starts a sweep as soon as the previous one has ended.
const CHECK_OFTEN: &str = "broker.compaction.check_ms=10";
/// Topic settings under which a sweep is due whenever a record is dirty.
const ALWAYS_DUE: [(&str, &str); 2] = [("cleanup_policy", "compact"), ("dirty_ratio_min", "0")];

/// Options of `bench compaction`.
#[derive(Debug, Clone, Args)]
pub struct CompactionArgs {
    /// Workloads to run. Default: all.
    parts: Vec<Part>,
    /// Number of distinct keys in the throughput workload. Default: 50,000; with --short: 5,000.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    keys: Option<u64>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Part {
    /// Compare producing to a topic that is compacted continuously with producing to a plain one.
    Throughput,
    /// Compare the peak memory of one node with 1 million and 10 million keys (with --short: a
    /// tenth of that). Ignores --nodes and --record-bytes.
    Memory,
}

/// Runs each selected workload on a new cluster, and prints the results.
pub async fn run(
    args: &BenchArgs,
    params: &CompactionArgs,
    environment: Environment,
) -> anyhow::Result<()> {
    args.reject_variants("compaction")?;
    let parts = if params.parts.is_empty() { Part::value_variants() } else { &params.parts };
    let keys = args.records(params.keys, 5_000, 50_000);
    let mut rows = Vec::new();
    for part in parts {
        rows.extend(match part {
            Part::Throughput => Box::pin(throughput::measure(args, keys)).await?,
            Part::Memory => Box::pin(memory::measure(args)).await?,
        });
    }
    environment.print_rows(&rows, table)
}

/// Creates a topic with one partition.
async fn create_topic(
    client: &Client,
    topic: &str,
    settings: &[(&str, &str)],
) -> anyhow::Result<()> {
    let settings = settings.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
    let request = v1::CreateTopicRequest {
        topic: topic.to_owned(),
        partitions: 1,
        settings: settings.collect(),
        if_not_exists: true,
        ..Default::default()
    };
    client.admin().create_topic(request).await?;
    Ok(())
}
