//! Kills the leader with SIGKILL while producing. Measures the longest gap between acknowledgements
//! and checks that every acknowledged record is stored exactly once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use kontiki_client::{Client, ConsumerOptions, Delivery, NewRecord, Position, ProducerOptions};

use super::BenchArgs;
use super::cluster::Cluster;
use super::produce::TOPIC;
use super::report::Report;
use crate::stats::Latencies;

/// Options of `bench failover`.
#[derive(Debug, Clone, Args)]
pub struct FailoverArgs {
    /// Maximum number of unacknowledged records.
    #[arg(long, default_value_t = 64)]
    in_flight: usize,
    /// Number of times to kill the leader, each time in a new cluster.
    #[arg(long, default_value_t = 1)]
    kills: u32,
}

impl Default for FailoverArgs {
    fn default() -> Self {
        Self { in_flight: 64, kills: 1 }
    }
}

/// Runs the workload. For each leader kill, reports the longest pause between acknowledgements as
/// one latency sample.
pub async fn run(args: &BenchArgs, params: &FailoverArgs) -> anyhow::Result<Report> {
    let mut report = Report::new("failover", args.nodes, args.record_bytes);
    report.in_flight = Some(params.in_flight);
    let mut gaps = Latencies::default();
    let (mut lost, mut duplicated, mut longest) = (0, 0, Duration::ZERO);
    for _ in 0..params.kills.max(1) {
        let result = measure_failover(args, params.in_flight.max(1)).await?;
        gaps.record(result.gap);
        longest = longest.max(result.gap);
        lost += result.lost;
        duplicated += result.duplicated;
    }
    report.set_latencies(&gaps);
    report.longest_gap_ms = Some(longest.as_secs_f64() * 1_000.0);
    report.lost = Some(lost);
    report.duplicated = Some(duplicated);
    Ok(report)
}

struct FailoverResult {
    gap: Duration,
    lost: u64,
    duplicated: u64,
}

async fn measure_failover(args: &BenchArgs, window: usize) -> anyhow::Result<FailoverResult> {
    let mut cluster = args.cluster().await?;
    let client = cluster.client()?;
    cluster.create_topic(&client, TOPIC, 1).await?;
    let (before, after) = if args.short { (1_000, 3_000) } else { (3_000, 6_000) };
    let options = ProducerOptions { linger_ms: 0, ..Default::default() };
    let producer = client.producer(options).await?;
    let topic: Arc<str> = TOPIC.into();
    let mut pending: VecDeque<(u64, Delivery)> = VecDeque::new();
    let mut acknowledged: BTreeMap<u64, Option<u64>> = BTreeMap::new();
    let (mut number, mut gap, mut killed) = (0_u64, Duration::ZERO, false);
    let (started, mut last) = (Instant::now(), Instant::now());
    while started.elapsed() < Duration::from_millis(before + after) {
        if !killed && started.elapsed() >= Duration::from_millis(before) {
            kill_leader(&mut cluster, &client).await?;
            killed = true;
        }
        while pending.len() < window {
            let mut value = number.to_be_bytes().to_vec();
            value.resize(args.record_bytes.max(8), 0x5a);
            let record = NewRecord::new(Arc::clone(&topic), Bytes::from(value)).partition(0);
            pending.push_back((number, producer.send(record).await?));
            number += 1;
        }
        if let Some((number, delivery)) = pending.pop_front() {
            acknowledged.insert(number, delivery.await?.offset);
            gap = gap.max(last.elapsed());
            last = Instant::now();
        }
    }
    for (number, delivery) in pending {
        acknowledged.insert(number, delivery.await?.offset);
    }
    let (lost, duplicated) = count_lost_and_duplicated(&client, 0, &acknowledged).await?;
    Ok(FailoverResult { gap, lost, duplicated })
}

async fn kill_leader(cluster: &mut Cluster, client: &Client) -> anyhow::Result<()> {
    let metadata = client.metadata(&[TOPIC]).await?;
    let partition = metadata.topics.first().and_then(|topic| topic.partitions.first());
    let leader = partition.context("topic has no partitions")?.leader;
    cluster.kill(leader)
}

/// Reads a whole partition and returns the numbers of lost and duplicated records. A record at
/// another offset than the acknowledged one counts as lost.
pub async fn count_lost_and_duplicated(
    client: &Client,
    partition: u32,
    acknowledged: &BTreeMap<u64, Option<u64>>,
) -> anyhow::Result<(u64, u64)> {
    let mut consumer = client.consumer(ConsumerOptions::default())?;
    consumer.assign(TOPIC, partition, Position::Earliest).await?;
    let mut found: BTreeMap<u64, u64> = BTreeMap::new();
    let mut duplicated = 0;
    loop {
        let fetched = consumer.next().await?;
        for record in &fetched.records {
            let prefix = record.value.as_deref().and_then(|value| value.first_chunk::<8>());
            let number = u64::from_be_bytes(*prefix.context("record has no sequence number")?);
            if found.insert(number, record.offset).is_some() {
                duplicated += 1;
            }
        }
        if fetched.next_offset >= fetched.high_watermark {
            break;
        }
    }
    let is_lost = |(number, offset): &(&u64, &Option<u64>)| match (found.get(number), offset) {
        (None, _) => true,
        (Some(found), Some(expected)) => found != expected,
        (Some(_), None) => false,
    };
    let lost = acknowledged.iter().filter(is_lost).count();
    Ok((lost as u64, duplicated))
}
