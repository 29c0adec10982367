//! Writes transactions to several partitions. Most are committed; others are aborted, exceed their
//! timeout, or belong to an instance that a newer one has fenced.

use std::time::Duration;

use kontiki_checks::history::kafka::{INPUT, TABLE};
use rand::Rng as _;
use tokio::time::sleep;

use crate::clients::kafka::actor::{Actor, Failure};
use crate::clients::kafka::producer::{Producer, Variant};

/// Number of keys in each partition.
const KEYS: u32 = 6;
const STEADY_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn run(actor: Actor, variant: Variant) {
    let name = format!("writer-{}", actor.id.0);
    actor.run_instances(|actor| run_instance(Producer::new(actor, name.clone(), variant))).await;
}

/// Commits the smallest transactions with a long timeout, so that only an unavailable cluster keeps
/// them from succeeding.
pub(crate) async fn run_steady(mut actor: Actor) {
    while !actor.is_stopped() {
        let mut producer = Producer::new(actor.fork(), "steady".to_owned(), Variant::Implicit);
        producer.transaction_timeout = STEADY_TIMEOUT;
        let mut has_failed = false;
        while !has_failed && !actor.is_stopped() {
            has_failed = Box::pin(commit_one_record(&mut producer)).await.is_err();
            actor.pause(100..=400).await;
        }
    }
}

async fn commit_one_record(producer: &mut Producer) -> Result<(), Failure> {
    producer.begin().await?;
    let record = producer.record(0, Some(1));
    producer.produce(INPUT.partition(0), vec![record]).await?;
    producer.end(true).await
}

async fn run_instance(mut producer: Producer) {
    while !producer.client.actor.is_stopped() && producer.begin().await.is_ok() {
        // The history has the outcome, and `begin` recovers from a failure.
        let _ = Box::pin(transact(&mut producer)).await;
        producer.client.actor.pause(10..=200).await;
    }
}

async fn transact(producer: &mut Producer) -> Result<(), Failure> {
    write(producer).await?;
    let choice = producer.client.actor.rng.random_range(0..100_u32);
    if choice < 4 {
        // The commit arrives just before, during or after the coordinator's abort.
        sleep(producer.transaction_timeout * 3 / 4).await;
        producer.client.actor.pause(0..=2_500).await;
    } else if choice < 30 {
        producer.client.actor.pause(20..=300).await;
    }
    let commit = producer.client.actor.rng.random_bool(0.75);
    producer.end(commit).await
}

/// Writes a few batches: the first to the input topic, and the others to either topic.
pub(crate) async fn write(producer: &mut Producer) -> Result<(), Failure> {
    for batch in 0..producer.client.actor.rng.random_range(2..=4_u32) {
        let rng = &mut producer.client.actor.rng;
        let topic = if batch > 0 && rng.random_bool(0.6) { TABLE } else { INPUT };
        let at = topic.partition(rng.random_range(0..topic.partitions));
        let (count, mut records) = (rng.random_range(1..=4_u32), Vec::new());
        for _ in 0..count {
            let rng = &mut producer.client.actor.rng;
            // An empty value is not a tombstone. Long values are stored outside the Raft log.
            let value_bytes = match rng.random_range(0..100_u32) {
                0..20 => None,
                20..25 => Some(0),
                25..33 => Some(rng.random_range(4_000..8_000_u32)),
                _ => Some(rng.random_range(1..100_u32)),
            };
            let key = rng.random_range(0..KEYS);
            records.push(producer.record(key, value_bytes));
        }
        producer.produce(at, records).await?;
    }
    Ok(())
}
