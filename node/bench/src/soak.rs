//! `kontiki bench soak`: runs a constant load for a long time, and reports how latency, memory and
//! disk use develop while retention deletes old records.
//!
//! * `topic`: the load on the topic; the queue's is [`SteadyQueue`]
//! * `intervals`: the measurements over time, and their summary

mod intervals;
mod topic;

use std::time::Duration;

use anyhow::ensure;
use clap::Args;

use self::intervals::Sampler;
use crate::comparison::{Row, table};
use crate::messages::{STAMP_BYTES, Tally};
use crate::steady_queue::SteadyQueue;
use crate::wire::amqp::Connection;
use crate::{BenchArgs, Environment, blocking};

const QUEUE: &str = "bench-queue";
/// The range of `--duration` in seconds. Retention is checked every five seconds.
const SECONDS: std::ops::RangeInclusive<u64> = 20..=86_400;

/// Options of `bench soak`.
#[derive(Debug, Clone, Args)]
pub struct SoakArgs {
    /// Duration of the run, with a unit such as 90s or 10min: 20 seconds to 24 hours. The topic
    /// retains records for a tenth of it. Default: 10min; with --short: 20s.
    #[arg(long, value_parser = crate::parse_ms)]
    duration: Option<u64>,
    /// Records per second for the topic, which is written and read over gRPC.
    #[arg(long, default_value_t = 5_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=100_000))]
    topic_rate: u64,
    /// Messages per second for the queue, which is written and read over AMQP at the first node.
    #[arg(long, default_value_t = 1_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=100_000))]
    queue_rate: u64,
    /// Number of consumers of the queue. They share one connection.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    consumers: u32,
}

/// Runs the load on a new cluster, and prints each interval and a summary. Fails if a message is
/// lost or duplicated, or if retention deleted nothing.
pub async fn run(
    args: &BenchArgs,
    params: &SoakArgs,
    environment: Environment,
) -> anyhow::Result<()> {
    args.reject_variants("soak")?;
    ensure!(args.record_bytes >= STAMP_BYTES, "--record-bytes must be at least {STAMP_BYTES}");
    let seconds = args.records(params.duration.map(|ms| ms / 1_000), 20, 600);
    ensure!(SECONDS.contains(&seconds), "--duration must be from 20s to 24h; give it a unit");
    let duration = Duration::from_secs(seconds);
    let cluster = args.cluster_with_amqp().await?;
    let client = cluster.client()?;
    topic::create(&client, duration / 10).await?;
    let (port, replicas) = (cluster.amqp_ports()[0], args.nodes);
    blocking(move || {
        let mut admin = Connection::open(port)?;
        admin.declare(QUEUE, replicas)?;
        admin.close()
    })
    .await?;
    let sampler = Sampler::new(&cluster);
    let records = Tally::new(params.topic_rate * seconds).with_latencies(&sampler.topic, 0);
    let messages = Tally::new(params.queue_rate * seconds).with_latencies(&sampler.queue, 0);
    let queue = SteadyQueue {
        port,
        queue: QUEUE.to_owned(),
        body_bytes: args.record_bytes,
        per_second: params.queue_rate,
        consumers: params.consumers,
    };
    let (measured, (), ()) = tokio::try_join!(
        sampler.run(duration),
        Box::pin(topic::run(&client, params.topic_rate, args.record_bytes, records)),
        blocking(move || queue.run(messages)),
    )?;
    let deleted = topic::deleted_records(&client).await?;
    let mut summary = intervals::summary(&measured);
    summary.push(Row::without_baseline("records deleted by retention", &[deleted as f64]));
    environment.print_rows(&measured, intervals::table)?;
    environment.print_rows(&summary, table)?;
    ensure!(deleted > 0, "retention deleted no records during the run");
    Ok(())
}
