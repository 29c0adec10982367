//! Measures one producer with a bounded number of unacknowledged records.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use clap::Args;
use kontiki_client::{Client, Delivery, NewRecord, Producer, ProducerOptions};

use super::BenchArgs;
use super::report::Report;
use crate::stats::{Latencies, ResourceUsage};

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
    /// Maximum time that the producer waits to fill a batch, such as 5ms.
    #[arg(long = "linger", value_name = "DURATION")]
    #[arg(value_parser = crate::parse_ms)]
    linger_ms: Option<u64>,
}

/// Runs one measurement for each `--in-flight` value, all on the same cluster.
pub async fn run(args: &BenchArgs, params: &ProduceArgs) -> anyhow::Result<Vec<Report>> {
    let windows = match params.in_flight.as_slice() {
        [] => vec![1, 64, 1_024, 8_192],
        windows => windows.to_vec(),
    };
    let cluster = args.cluster().await?;
    let client = cluster.client()?;
    let partitions = params.partitions.max(1);
    cluster.create_topic(&client, TOPIC, partitions).await?;
    let mut reports = Vec::new();
    for window in windows {
        let (short, long) = match window {
            ..=1 => (2_000, 10_000),
            2..=99 => (40_000, 200_000),
            100..=4_999 => (150_000, 750_000),
            5_000.. => (250_000, 1_500_000),
        };
        let records = args.records(params.records, short, long);
        let mut load =
            Load::start(&client, partitions, args.record_bytes, params.linger_ms).await?;
        load.send(records / 10, window, &mut Latencies::default()).await?;
        let mut latencies = Latencies::default();
        let (cluster_before, client_before) = (cluster.cost(), ResourceUsage::of_this_process());
        let started = Instant::now();
        load.send(records, window, &mut latencies).await?;
        let elapsed = started.elapsed().as_secs_f64();
        let cluster_cost = cluster.cost().since(cluster_before);
        let client_cost = ResourceUsage::of_this_process().since(client_before);
        let mut report = Report::new("produce", args.nodes, args.record_bytes);
        report.in_flight = Some(window);
        report.set_throughput(records, elapsed);
        report.set_latencies(&latencies);
        report.set_costs(records, cluster_cost, client_cost);
        report.set_bytes_written(records, cluster_cost);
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
    /// The number of distinct keys; `None` if records have no key.
    keys: Option<u64>,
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
        let value = Bytes::from(random_bytes(record_bytes));
        Ok(Self { producer, topic: TOPIC.into(), partitions, value, keys: None, sent: 0 })
    }

    /// Sends to `topic` instead, with `keys` distinct keys: first each of them once, and then in
    /// pseudorandom order.
    pub fn with_keys(self, topic: &str, keys: u64) -> Self {
        Self { topic: topic.into(), keys: Some(keys), ..self }
    }

    /// Sends `value` to `topic` instead.
    pub fn with_value(self, topic: &str, value: Bytes) -> Self {
        Self { topic: topic.into(), value, ..self }
    }

    /// Sends `records` records, at most `window` in flight, and waits until all are acknowledged.
    pub async fn send(
        &mut self,
        records: u64,
        window: usize,
        latencies: &mut Latencies,
    ) -> anyhow::Result<()> {
        let mut pending: VecDeque<(Instant, Delivery)> = VecDeque::with_capacity(window);
        for _ in 0..records {
            if pending.len() == window {
                await_oldest(&mut pending, latencies).await?;
            }
            let partition = u32::try_from(self.sent % u64::from(self.partitions))?;
            let record = NewRecord::new(Arc::clone(&self.topic), self.value.clone());
            let mut record = record.partition(partition);
            if let Some(keys) = self.keys {
                record = record.key(key_number(self.sent, keys).to_be_bytes().to_vec());
            }
            let started = Instant::now();
            pending.push_back((started, self.producer.send(record).await?));
            self.sent += 1;
        }
        while !pending.is_empty() {
            await_oldest(&mut pending, latencies).await?;
        }
        Ok(())
    }
}

/// Returns the key of a record. Repeats are pseudorandom (SplitMix64), because keys in a fixed
/// cycle would supersede whole batches, which compaction deletes without rewriting them.
fn key_number(record: u64, keys: u64) -> u64 {
    if record < keys {
        return record;
    }
    let mut mixed = record.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (mixed ^ (mixed >> 31)) % keys
}

/// Waits for the acknowledgement of the oldest pending record and records its latency.
async fn await_oldest(
    pending: &mut VecDeque<(Instant, Delivery)>,
    latencies: &mut Latencies,
) -> anyhow::Result<()> {
    let Some((started, delivery)) = pending.pop_front() else { return Ok(()) };
    delivery.await?;
    latencies.record(started.elapsed());
    Ok(())
}

/// Returns incompressible bytes (xorshift). Every call returns the same sequence.
pub fn random_bytes(bytes: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    };
    std::iter::repeat_with(|| (next() >> 56) as u8).take(bytes).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_key_is_sent_once_and_then_repeated_at_random() {
        let first: BTreeSet<u64> = (0..1_000).map(|record| key_number(record, 1_000)).collect();
        let next: BTreeSet<u64> = (1_000..2_000).map(|record| key_number(record, 1_000)).collect();
        assert_eq!(first.len(), 1_000);
        // Random draws reach about 1 - 1/e of the keys.
        assert!(next.is_subset(&first) && (580..680).contains(&next.len()), "{}", next.len());
    }
}
