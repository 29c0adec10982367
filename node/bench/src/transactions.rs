//! `kontiki bench transactions`: measures the cost of transactions relative to plain writes.
//!
//! * `units`: the latency of units of work
//! * `kafka`: the throughput of Kafka transactions

mod kafka;
mod units;

use clap::{Args, ValueEnum};

use crate::comparison::table;
use crate::{BenchArgs, Environment, progress};

/// Number of rounds of each measurement. The median is reported.
const ROUNDS: usize = 5;

/// Options of `bench transactions`.
#[derive(Debug, Clone, Args)]
pub struct TransactionsArgs {
    /// Workloads to run. Default: all.
    parts: Vec<Part>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Part {
    /// Compare the latency of units of work, within one shard and across shards, with that of one
    /// send.
    Units,
    /// Compare a Kafka producer that commits every 100 ms with an idempotent one.
    Kafka,
}

/// Runs each selected workload on a new cluster, and prints the results.
pub async fn run(
    args: &BenchArgs,
    params: &TransactionsArgs,
    environment: Environment,
) -> anyhow::Result<()> {
    args.reject_variants("transactions")?;
    let parts = if params.parts.is_empty() { Part::value_variants() } else { &params.parts };
    let mut rows = Vec::new();
    for part in parts {
        let cluster = args.cluster().await?;
        rows.extend(match part {
            Part::Units => {
                progress("measuring the latency of units of work");
                Box::pin(units::measure(args, &cluster)).await?
            }
            Part::Kafka => {
                progress("measuring the throughput of Kafka transactions");
                Box::pin(kafka::measure(args, &cluster)).await?
            }
        });
    }
    environment.print_rows(&rows, table)
}
