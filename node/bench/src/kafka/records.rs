//! Measures producing and reading a backlog. The gRPC and Kafka clients run alternately, so that a
//! temporary slowdown of the machine affects both.

use anyhow::Context as _;
use kontiki_client::{ConsumerOptions, Position};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::{Message as _, Offset, TopicPartitionList};
use tokio::task::block_in_place;

use super::producer::KafkaLoad;
use super::{Bench, STEP_TIMEOUT, Usage, with_cpu_ratios};
use crate::consume::read_all;
use crate::produce::{Load, TOPIC};
use crate::report::Report;
use crate::stats::Latencies;

const ROUNDS: u64 = 5;

pub(super) async fn produce(bench: &Bench<'_>) -> anyhow::Result<Vec<Report>> {
    let (client, bytes) = (bench.cluster.client()?, bench.args.record_bytes);
    bench.cluster.create_topic(&client, TOPIC, 1).await?;
    let config = bench.config(&[("enable.idempotence", "true")]);
    let records = bench.records().div_ceil(ROUNDS);
    let mut reports = Vec::new();
    for window in bench.params.in_flight.iter().map(|window| *window as usize) {
        let mut grpc_load = Load::start(&client, 1, bytes, None).await?;
        let kafka_load = KafkaLoad::start(&config, window, bytes)?;
        grpc_load.send(records / 2, window, &mut Latencies::default()).await?;
        block_in_place(|| kafka_load.send(records / 2, &mut Latencies::default()))?;
        let [mut grpc, mut kafka]: [(Usage, Latencies); 2] = Default::default();
        for _ in 0..ROUNDS {
            bench.measure(&mut grpc.0, grpc_load.send(records, window, &mut grpc.1)).await?;
            let send = async { block_in_place(|| kafka_load.send(records, &mut kafka.1)) };
            bench.measure(&mut kafka.0, send).await?;
        }
        let both = [("produce, gRPC", grpc), ("produce, Kafka", kafka)];
        let both = both.map(|(workload, (usage, latencies))| {
            let mut report = bench.report(workload, records * ROUNDS, &usage);
            report.set_latencies(&latencies);
            Report { in_flight: Some(window), ..report }
        });
        reports.extend(with_cpu_ratios(both.into()));
    }
    Ok(reports)
}

pub(super) async fn consume(bench: &Bench<'_>) -> anyhow::Result<Vec<Report>> {
    let (client, records) = (bench.cluster.client()?, bench.records());
    bench.cluster.create_topic(&client, TOPIC, 1).await?;
    produce_backlog(bench, 1).await?;
    let over_grpc = async || {
        let mut consumer = client.consumer(ConsumerOptions::default())?;
        consumer.assign(TOPIC, 0, Position::Earliest).await?;
        read_all(&mut consumer, records).await
    };
    // Warm up the page cache, so that the first measured read is not slower than the others.
    over_grpc().await?;
    let (mut grpc, mut kafka) = (Usage::default(), Usage::default());
    for _ in 0..ROUNDS {
        bench.measure(&mut grpc, over_grpc()).await?;
        // Created outside `measure`, so that closing the consumer is not measured.
        let consumer = bench.consumer_config("bench").create()?;
        bench.measure(&mut kafka, async { block_in_place(|| read(&consumer, records)) }).await?;
    }
    Ok(with_cpu_ratios(vec![
        bench.report("consume, gRPC", records * ROUNDS, &grpc),
        bench.report("consume, Kafka", records * ROUNDS, &kafka),
    ]))
}

/// Produces the configured number of records, spread over `partitions` partitions.
pub(super) async fn produce_backlog(bench: &Bench<'_>, partitions: u32) -> anyhow::Result<()> {
    let client = bench.cluster.client()?;
    let mut load = Load::start(&client, partitions, bench.args.record_bytes, None).await?;
    load.send(bench.records(), 8_192, &mut Latencies::default()).await
}

fn read(consumer: &BaseConsumer, records: u64) -> anyhow::Result<()> {
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset(TOPIC, 0, Offset::Offset(0))?;
    consumer.assign(&partitions)?;
    for expected in 0..records.cast_signed() {
        let offset =
            consumer.poll(STEP_TIMEOUT).context("timed out waiting for a record")??.offset();
        anyhow::ensure!(offset == expected, "expected offset {expected}, got {offset}");
    }
    Ok(())
}
