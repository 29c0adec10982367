//! Measures one producer with a bounded number of unacknowledged records.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use clap::Args;
use kontiki_client::{Client, Delivery, NewRecord, Producer, ProducerOptions};

use super::BenchArgs;
use super::report::Report;
use crate::stats::{Cost, Latencies};

/// The topic that the workloads produce to.
pub const TOPIC: &str = "bench";

/// Options of `bench produce`.
#[derive(Debug, Clone, Default, Args)]
pub struct ProduceArgs {
    /// Maximum number of unacknowledged records. May be repeated, with one run for each value.
    /// Default: 1, 64, 1024 and 8192.
    #[arg(long)]
    in_flight: Vec<usize>,
    /// Number of records per run.
    #[arg(long)]
    records: Option<u64>,
    /// Number of partitions, written to in round-robin order.
    #[arg(long, default_value_t = 1)]
    partitions: u32,
    /// Maximum time that the producer waits to fill a batch, in milliseconds or with a unit such as
    /// 5ms.
    #[arg(long, value_parser = crate::parse_ms)]
    linger_ms: Option<u64>,
}

/// Runs one measurement for each `--in-flight` value, all on the same cluster.
pub async fn run(args: &BenchArgs, own: &ProduceArgs) -> anyhow::Result<Vec<Report>> {
    let windows = match own.in_flight.as_slice() {
        [] => vec![1, 64, 1_024, 8_192],
        windows => windows.to_vec(),
    };
    let cluster = args.cluster().await?;
    let client = cluster.client()?;
    let partitions = own.partitions.max(1);
    cluster.topic(&client, TOPIC, partitions).await?;
    let mut reports = Vec::new();
    for window in windows {
        let (short, long) = match window {
            ..=1 => (2_000, 10_000),
            2..=99 => (40_000, 200_000),
            100..=4_999 => (150_000, 750_000),
            5_000.. => (250_000, 1_500_000),
        };
        let records = args.records(own.records, short, long);
        let mut load = Load::start(&client, partitions, args.record_bytes, own.linger_ms).await?;
        load.send(records / 10, window, &mut Latencies::default()).await?;
        let mut latencies = Latencies::default();
        let (cluster_before, client_before) = (cluster.cost(), Cost::own());
        let begun = Instant::now();
        load.send(records, window, &mut latencies).await?;
        let elapsed = begun.elapsed().as_secs_f64();
        let spent = cluster.cost().since(cluster_before);
        let client_spent = Cost::own().since(client_before);
        let mut report = Report::new("produce", args.nodes, args.record_bytes);
        report.in_flight = Some(window);
        report.rate(records, elapsed);
        report.latencies(&latencies);
        report.costs(records, spent, client_spent);
        report.written(records, spent);
        reports.push(report);
    }
    Ok(reports)
}

/// A load generator: a producer and the value that it sends.
pub struct Load {
    producer: Producer,
    topic: Arc<str>,
    partitions: u32,
    value: Bytes,
    sent: u64,
}

impl Load {
    /// Creates a producer that sends the same incompressible value in every record.
    pub async fn start(
        client: &Client,
        partitions: u32,
        record_bytes: usize,
        linger_ms: Option<u64>,
    ) -> anyhow::Result<Self> {
        let mut options = ProducerOptions::default();
        if let Some(linger_ms) = linger_ms {
            options.linger_ms = linger_ms;
        }
        let producer = client.producer(options).await?;
        let value = Bytes::from(noise(record_bytes));
        Ok(Self { producer, topic: TOPIC.into(), partitions, value, sent: 0 })
    }

    /// Sends `records` records, at most `window` in flight, and waits until all are acknowledged.
    pub async fn send(
        &mut self,
        records: u64,
        window: usize,
        latencies: &mut Latencies,
    ) -> anyhow::Result<()> {
        let mut waiting: VecDeque<(Instant, Delivery)> = VecDeque::with_capacity(window);
        for _ in 0..records {
            if waiting.len() == window {
                landed(&mut waiting, latencies).await?;
            }
            let partition = u32::try_from(self.sent % u64::from(self.partitions))?;
            let record = NewRecord::new(Arc::clone(&self.topic), self.value.clone());
            let record = record.partition(partition);
            let started = Instant::now();
            waiting.push_back((started, self.producer.send(record).await?));
            self.sent += 1;
        }
        while !waiting.is_empty() {
            landed(&mut waiting, latencies).await?;
        }
        Ok(())
    }
}

/// Waits for the acknowledgement of the oldest pending record and records its latency.
async fn landed(
    waiting: &mut VecDeque<(Instant, Delivery)>,
    latencies: &mut Latencies,
) -> anyhow::Result<()> {
    let Some((started, delivery)) = waiting.pop_front() else { return Ok(()) };
    delivery.await?;
    latencies.note(started.elapsed());
    Ok(())
}

/// Returns incompressible bytes (xorshift). Every call returns the same sequence.
pub fn noise(bytes: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    };
    std::iter::repeat_with(|| (next() >> 56) as u8).take(bytes).collect()
}
