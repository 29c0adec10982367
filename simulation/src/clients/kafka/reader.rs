//! Consumers that read committed records from all topics, through Kafka and with the Rust client.
//! They follow the end of a partition, and also start at random offsets inside transactions.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_checks::history::kafka::{INPUT, KafkaCall, KafkaRead, OUTPUTS, Reader, TABLE};
use kontiki_checks::history::{OpResponse, PartitionName};
use kontiki_client::{Consumer, ConsumerOptions, Error, Position};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use tokio::time::timeout;

use crate::clients::kafka::actor::{Actor, Failure};
use crate::clients::kafka::client::Client;
use crate::clients::kafka::{consumer, record};

/// Time after which the native consumer turns to another partition if it gets no records.
const NATIVE_WAIT: Duration = Duration::from_secs(1);

/// The furthest position that a reader has reached in each partition.
#[derive(Default)]
struct Progress(BTreeMap<PartitionName, u64>);

impl Progress {
    /// Chooses a partition, and the furthest position in it or an earlier one.
    fn choose(&self, actor: &mut Actor) -> (PartitionName, u64) {
        let topics = [INPUT, INPUT, TABLE, TABLE, OUTPUTS[0], OUTPUTS[1]];
        let topic = *topics.choose(&mut actor.rng).expect("the list is not empty");
        let at = topic.partition(actor.rng.random_range(0..topic.partitions));
        let end = self.0.get(&at).copied().unwrap_or(0);
        let from = if actor.rng.random_bool(0.3) { actor.rng.random_range(0..=end) } else { end };
        (at, from)
    }

    fn advance(&mut self, at: &PartitionName, next: u64) {
        let end = self.0.entry(at.clone()).or_default();
        *end = next.max(*end);
    }
}

pub(crate) async fn run_kafka(actor: Actor) {
    let (mut client, mut progress) = (Client::new(actor), Progress::default());
    while !client.actor.is_stopped() {
        let (at, from) = progress.choose(&mut client.actor);
        let max_bytes = if client.actor.rng.random_bool(0.3) { 512 } else { 64 << 10 };
        let reader =
            if client.actor.rng.random_bool(0.3) { Reader::Replica } else { Reader::Kafka };
        if let Ok(read) = consumer::read(&mut client, &at, from, max_bytes, reader).await {
            progress.advance(&at, read.next);
        }
        client.actor.pause(10..=150).await;
    }
}

pub(crate) async fn run_native(mut actor: Actor) {
    let mut progress = Progress::default();
    while !actor.is_stopped() {
        actor.pause(10..=150).await;
        let (at, mut from) = progress.choose(&mut actor);
        let Ok(mut consumer) = Box::pin(open_native(&actor, &at, from)).await else { continue };
        for _ in 0..actor.rng.random_range(1..10_u32) {
            let next = Box::pin(next_native(&mut consumer));
            let Ok(Ok(read)) = timeout(NATIVE_WAIT, next).await else { break };
            // The checks need only the time at which a read returned.
            let op = actor.invoke(KafkaCall::Read { at: at.clone(), from, reader: Reader::Native });
            from = read.next;
            progress.advance(&at, from);
            let _ = op.complete(Ok(read), |read| OpResponse::KafkaRead(read.clone()));
        }
    }
}

/// Returns a consumer of the Rust client, which reads committed records by default.
pub(crate) async fn open_native(
    actor: &Actor,
    at: &PartitionName,
    from: u64,
) -> Result<Consumer, Failure> {
    let consumer = actor.environment.native.consumer(ConsumerOptions::default());
    let mut consumer = consumer.expect("the default options are valid");
    let assigned = consumer.assign(&at.topic, at.partition, Position::Offset(from)).await;
    assigned.map_err(|error| failure(&error))?;
    Ok(consumer)
}

pub(crate) async fn next_native(consumer: &mut Consumer) -> Result<KafkaRead, Failure> {
    let fetched = consumer.next().await.map_err(|error| failure(&error))?;
    let records = fetched.records.iter().map(|it| {
        let header = it.headers.iter().find(|header| header.name == record::HEADER);
        let identity = header.and_then(|header| header.value.as_deref());
        (it.offset, record::decode(identity, it.key.as_deref(), it.value.as_deref()))
    });
    let (next, high_watermark) = (fetched.next_offset, fetched.high_watermark);
    Ok(KafkaRead { records: records.collect(), next, high_watermark })
}

fn failure(error: &Error) -> Failure {
    Failure::Rejected(error.to_string())
}
