//! Measures the cost of creating many topics or queues and of keeping them idle.

use std::time::{Duration, Instant};

use clap::Args;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_client::{Admin, v1};

use super::BenchArgs;
use super::report::Report;
use crate::stats::Latencies;

/// Number of topics created concurrently.
const CONCURRENCY: usize = 32;

/// Options of `bench partitions`.
#[derive(Debug, Clone, Default, Args)]
pub struct PartitionsArgs {
    /// Number of topics, each with one partition.
    #[arg(long)]
    topics: Option<u64>,
    /// Create queues instead of topics. Each queue is used once: a message is sent, received and
    /// acknowledged.
    #[arg(long)]
    queues: bool,
    /// Time to measure the idle cluster, such as 30s.
    #[arg(long = "duration", value_name = "DURATION")]
    #[arg(value_parser = crate::parse_seconds)]
    seconds: Option<u64>,
}

/// Creates the topics or queues, then measures the idle cluster.
pub async fn run(args: &BenchArgs, params: &PartitionsArgs) -> anyhow::Result<Report> {
    let topics = args.records(params.topics, 1_000, 10_000);
    let seconds = params.seconds.unwrap_or(if args.short { 5 } else { 30 });
    let cluster = args.cluster().await?;
    let client = cluster.client()?;
    let mut latencies = Latencies::default();
    let run_started = Instant::now();
    let mut created = stream::iter(0..topics)
        .map(|number| {
            let admin = client.admin();
            async move {
                let started = Instant::now();
                if params.queues {
                    create_and_use_queue(&admin, format!("queue-{number:06}")).await?;
                } else {
                    let topic = format!("topic-{number:06}");
                    let request =
                        v1::CreateTopicRequest { topic, partitions: 1, ..Default::default() };
                    admin.create_topic(request).await?;
                }
                Ok::<Duration, anyhow::Error>(started.elapsed())
            }
        })
        .buffer_unordered(CONCURRENCY);
    while let Some(latency) = created.try_next().await? {
        latencies.record(latency);
    }
    let elapsed = run_started.elapsed().as_secs_f64();
    // Let the background work caused by creation finish, so that it is not counted as idle cost.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let before = cluster.cost();
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    let cost = cluster.cost().since(before);
    let kind = if params.queues { "queues" } else { "topics" };
    let mut report = Report::new(format!("{topics} {kind}, idle"), args.nodes, 0);
    report.records_per_s = Some(topics as f64 / elapsed);
    report.set_latencies(&latencies);
    report.cluster_cpu_share = Some(cost.cpu_s / seconds as f64);
    report.rss_mb_max = Some(cost.rss_bytes as f64 / f64::from(1 << 20));
    Ok(report)
}

/// Creates a queue, then sends, receives and acknowledges one message.
async fn create_and_use_queue(admin: &Admin, queue: String) -> anyhow::Result<()> {
    let request = v1::CreateQueueRequest { queue: queue.clone(), ..Default::default() };
    admin.create_queue(request).await?;
    let messages = vec![v1::OutgoingMessage { body: "used".into(), ..Default::default() }];
    admin.send(v1::SendRequest { queue: queue.clone(), messages, ..Default::default() }).await?;
    let request =
        v1::ReceiveRequest { queue: queue.clone(), wait_ms: 10_000, ..Default::default() };
    let received = admin.receive(request).await?.messages;
    anyhow::ensure!(received.len() == 1, "no message received from queue {queue}");
    let receipts = received.into_iter().map(|message| message.receipt).collect();
    let response =
        admin.acknowledge(v1::AcknowledgeRequest { queue, receipts, even_if_ended: false }).await?;
    let error = response.results.into_iter().find_map(|result| result.error);
    anyhow::ensure!(error.is_none(), "failed to acknowledge a message: {error:?}");
    Ok(())
}
