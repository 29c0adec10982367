//! Measures the latency of an active client with and without idle consumers.

use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use kontiki_client::v1::{self, queue_client::QueueClient};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tonic::transport::Endpoint;

use super::operations::{QUEUE, concurrently};
use super::{ROUNDS, Row, Scale, Target, counts};
use crate::queue_calls::{create_queue, send, settle};
use crate::stats::Latencies;

/// Number of empty queues that the idle consumers share.
const QUEUES: u64 = 100;
/// Number of consumers that share a connection. Must be below a node's limit of streams per
/// connection.
const CONSUMERS_PER_CONNECTION: u64 = 200;
/// Time to wait for consumers to start or stop. New Raft log entries are counted for the same
/// length of time.
const PAUSE: Duration = Duration::from_secs(3);

/// The results of one run, with or without idle consumers.
struct Sample {
    latencies: Latencies,
    /// Log entries committed during one `PAUSE` without client activity.
    log_entries: u64,
}

pub async fn measure(cluster: &Target, scale: Scale, body: &Bytes) -> anyhow::Result<[Row; 3]> {
    let admin = &cluster.client.admin();
    concurrently(
        QUEUES,
        16,
        |number| async move { create_queue(admin, &queue_name(number)).await },
    )
    .await?;
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let without = sample(cluster, scale, body).await?;
        let mut consumers = start_consumers(cluster, scale.idle_consumers).await?;
        let with = sample(cluster, scale, body).await?;
        if let Some(ended) = consumers.try_join_next() {
            ended??;
        }
        consumers.shutdown().await;
        rounds.push([without, with]);
    }
    let name = format!("{} idle consumers", scale.idle_consumers);
    let latency = |label: &str, quantile: f64| {
        let of = |sample: &Sample| sample.latencies.quantile_ms(quantile).unwrap_or(f64::NAN);
        let rounds: Vec<[f64; 2]> = rounds.iter().map(|round| round.each_ref().map(of)).collect();
        Row::measured(format!("{name}: {label} ms of another client"), 2, &rounds).with_target(1.2)
    };
    let entries = [0, 1].map(|side| rounds.iter().map(|round| round[side].log_entries).sum());
    // Idle consumers must not cause Raft log writes. The limit allows for noise, but not for one
    // extra entry per queue in each round.
    let entries_max = entries[0] + QUEUES * ROUNDS as u64 / 2;
    let entries = Row::counted(format!("{name}: log entries"), entries, entries_max);
    Ok([latency("p50", 0.5), latency("p99", 0.99), entries])
}

fn queue_name(number: u64) -> String {
    format!("idle-{}", number % QUEUES)
}

/// Counts the Raft log entries that the idle cluster writes. Then measures the latency of sending,
/// receiving and acknowledging single messages.
async fn sample(cluster: &Target, scale: Scale, body: &Bytes) -> anyhow::Result<Sample> {
    sleep(PAUSE).await;
    let before = counts::log_entries(cluster).await?;
    sleep(PAUSE).await;
    let log_entries = counts::log_entries(cluster).await?.saturating_sub(before);
    let (admin, mut latencies) = (cluster.client.admin(), Latencies::default());
    for _ in 0..scale.calls {
        let started = Instant::now();
        send(&admin, QUEUE, 1, body).await?;
        settle(&admin, QUEUE, 1).await?;
        latencies.record(started.elapsed());
    }
    Ok(Sample { latencies, log_entries })
}

/// Starts `count` idle consumers, spread over all nodes regardless of which node leads their queue.
/// Their tasks finish only on error.
async fn start_consumers(
    cluster: &Target,
    count: u64,
) -> anyhow::Result<JoinSet<anyhow::Result<()>>> {
    let mut consumers = JoinSet::new();
    let firsts =
        (0..count.div_ceil(CONSUMERS_PER_CONNECTION)).map(|n| n * CONSUMERS_PER_CONNECTION);
    for (first, address) in firsts.zip(cluster.addresses.iter().cycle()) {
        let channel = Endpoint::from_shared(format!("http://{address}"))?.connect().await?;
        let mut client = QueueClient::new(channel);
        for number in first..count.min(first + CONSUMERS_PER_CONNECTION) {
            let queue = queue_name(number);
            let request = v1::StreamingReceiveRequest { queue, credit: 1, ..Default::default() };
            let requests = stream::iter([request]).chain(stream::pending());
            let opened = client.streaming_receive(requests).await;
            let mut responses = opened
                .with_context(|| format!("failed to start idle consumer {number}"))?
                .into_inner();
            consumers.spawn(async move {
                let response = responses.message().await;
                bail!("unexpected response to idle consumer {number}: {response:?}")
            });
        }
    }
    Ok(consumers)
}
