//! Measures end-to-end latency from producer to consumer at a constant rate.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{BufMut as _, BytesMut};
use clap::Args;
use kontiki_client::{ConsumerOptions, NewRecord, Position, ProducerOptions};

use super::BenchArgs;
use super::produce::{TOPIC, random_bytes};
use super::report::Report;
use crate::stats::{Latencies, ResourceUsage};

/// Options of `bench e2e`.
#[derive(Debug, Clone, Args)]
pub struct E2eArgs {
    /// Records per second.
    #[arg(long, default_value_t = 5_000)]
    rate: u64,
    /// Duration of the run, such as 30s.
    #[arg(long = "duration", value_name = "DURATION")]
    #[arg(value_parser = crate::parse_seconds)]
    seconds: Option<u64>,
}

impl Default for E2eArgs {
    fn default() -> Self {
        Self { rate: 5_000, seconds: None }
    }
}

/// Runs the workload. Each value starts with its scheduled send time, so that a producer that falls
/// behind does not make latencies look lower than they are (coordinated omission).
pub async fn run(args: &BenchArgs, params: &E2eArgs) -> anyhow::Result<Report> {
    let seconds = params.seconds.unwrap_or(if args.short { 5 } else { 30 });
    let records = params.rate * seconds;
    let cluster = args.cluster().await?;
    let client = cluster.client()?;
    cluster.create_topic(&client, TOPIC, 1).await?;
    let options = ProducerOptions { linger_ms: 0, ..Default::default() };
    let producer = client.producer(options).await?;
    let mut consumer = client.consumer(ConsumerOptions::default())?;
    consumer.assign(TOPIC, 0, Position::Earliest).await?;
    let (cluster_before, client_before) = (cluster.cost(), ResourceUsage::of_this_process());
    let epoch = Instant::now();
    let (topic, noise): (Arc<str>, _) = (TOPIC.into(), random_bytes(args.record_bytes));
    let rate = params.rate;
    let sender = tokio::spawn(async move {
        for number in 0..records {
            let due = Duration::from_nanos(number * 1_000_000_000 / rate);
            if let Some(early) = due.checked_sub(epoch.elapsed()).filter(|e| e.as_micros() > 500) {
                tokio::time::sleep(early).await;
            }
            let mut value = BytesMut::with_capacity(noise.len().max(8));
            value.put_u64(u64::try_from(due.as_nanos()).unwrap_or(u64::MAX));
            value.extend_from_slice(noise.get(8..).unwrap_or_default());
            let record = NewRecord::new(Arc::clone(&topic), value.freeze()).partition(0);
            // The acknowledgement is not awaited: consuming the record shows that it was stored.
            drop(producer.send(record).await?);
        }
        producer.flush().await
    });
    let mut latencies = Latencies::default();
    let mut read = 0;
    while read < records {
        for record in consumer.next().await?.records {
            let timestamp = record.value.as_deref().and_then(|value| value.first_chunk::<8>());
            let due =
                timestamp.map(|timestamp| Duration::from_nanos(u64::from_be_bytes(*timestamp)));
            if let Some(due) = due {
                latencies.record(epoch.elapsed().saturating_sub(due));
            }
            read += 1;
        }
    }
    let elapsed = epoch.elapsed().as_secs_f64();
    sender.await??;
    let cluster_cost = cluster.cost().since(cluster_before);
    let client_cost = ResourceUsage::of_this_process().since(client_before);
    let mut report = Report::new("e2e", args.nodes, args.record_bytes);
    report.set_throughput(read, elapsed);
    report.set_latencies(&latencies);
    report.set_costs(read, cluster_cost, client_cost);
    Ok(report)
}
