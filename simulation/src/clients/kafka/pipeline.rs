//! Consume-process-produce pipelines. A worker copies the committed records of the input topic, and
//! commits its offsets in the same transaction. The group has no members, so it fences nobody.

use std::collections::BTreeMap;

use kontiki_checks::history::kafka::{KafkaCall, KafkaRecord, KafkaTopic, Reader};
use rand::Rng as _;
use tokio::time::timeout;

use crate::clients::kafka::actor::{Actor, Failure};
use crate::clients::kafka::client::Client;
use crate::clients::kafka::consumer::{self, Positions};
use crate::clients::kafka::producer::{Producer, Variant};

/// Replaces workers while they keep running. They share a transactional id, which fences them.
pub(crate) async fn run_with_same_id(actor: Actor, output: KafkaTopic) {
    let start = move |mut actor: Actor| async move {
        let mut consumer = Client::new(actor.fork());
        let mut worker = Worker::new(actor, output, output.name.to_owned());
        Box::pin(worker.run(&mut consumer)).await;
    };
    actor.run_instances(start).await;
}

/// Kills each worker before its replacement starts with another transactional id. Only the stable
/// offset fetch then keeps the replacement from repeating a transaction that is still committing.
pub(crate) async fn run_with_new_ids(mut actor: Actor, output: KafkaTopic) {
    // Open connections let a replacement fetch the offsets before that commit has finished.
    let mut consumer = Client::new(actor.fork());
    while !actor.is_stopped() {
        let name = format!("{}-{}", output.name, actor.unique_number());
        let mut worker = Worker::new(actor.fork(), output, name);
        let lifetime = actor.random_duration(300..=8_000);
        let work = async {
            // If this fails, the worker's first transaction fetches the offsets again.
            let _ = worker.positions(&mut consumer).await;
            worker.run(&mut consumer).await;
        };
        let _ = timeout(lifetime, Box::pin(work)).await;
    }
}

/// The result of one transaction of a worker.
pub(crate) enum Progress {
    /// The input has no further stable records.
    Idle,
    Ended,
    /// The worker has sent its commit, and must exit without waiting for the response.
    Killed,
}

pub(crate) struct Worker {
    pub(crate) producer: Producer,
    output: KafkaTopic,
    /// The committed offsets; `None` if they must be fetched.
    positions: Option<Positions>,
}

impl Worker {
    pub(crate) fn new(mut actor: Actor, output: KafkaTopic, name: String) -> Self {
        let variant = Variant::random(&mut actor);
        Self { producer: Producer::new(actor, name, variant), output, positions: None }
    }

    async fn run(&mut self, consumer: &mut Client) {
        while !consumer.actor.is_stopped() && self.producer.begin().await.is_ok() {
            if matches!(Box::pin(self.transact(consumer)).await, Ok(Progress::Killed)) {
                return;
            }
            consumer.actor.pause(10..=150).await;
        }
    }

    async fn positions(&mut self, consumer: &mut Client) -> Result<&Positions, Failure> {
        let positions = match self.positions.take() {
            Some(positions) => positions,
            None => {
                consumer::stable_offsets(consumer, self.output.name, KafkaCall::FetchOffsets)
                    .await?
            }
        };
        Ok(&*self.positions.insert(positions))
    }

    /// Copies the next records in the producer's current transaction. Until the run stops, some
    /// transactions are aborted or interrupted on purpose.
    pub(crate) async fn transact(&mut self, consumer: &mut Client) -> Result<Progress, Failure> {
        let before = self.positions(consumer).await?.clone();
        let is_draining = consumer.actor.is_stopped();
        let max_bytes = if is_draining || consumer.actor.rng.random_bool(0.5) {
            1 << 20
        } else {
            consumer.actor.rng.random_range(512..16_384)
        };
        let (mut after, mut batches) = (Vec::new(), BTreeMap::<u32, Vec<KafkaRecord>>::new());
        for (at, from) in &before {
            let read = consumer::read(consumer, at, *from, max_bytes, Reader::Kafka).await?;
            for (offset, input) in read.records {
                let key = input.map_or(0, |input| input.key);
                let source = Some((at.partition, offset));
                let copy = KafkaRecord { source, ..self.producer.record(key, Some(8)) };
                batches.entry(key % self.output.partitions).or_default().push(copy);
            }
            after.push((at.clone(), read.next));
        }
        if after == before {
            return Ok(Progress::Idle);
        }
        // Unless the commit is acknowledged, only the group knows where to continue.
        self.positions = None;
        for (partition, records) in batches {
            self.producer.produce(self.output.partition(partition), records).await?;
        }
        self.producer.commit_offsets(self.output.name, &after).await?;
        match consumer.actor.rng.random_range(0..100_u32) {
            0..15 if !is_draining => self.producer.end(false).await?,
            15..30 if !is_draining => {
                let wait = consumer.actor.random_duration(1..=10);
                let _ = timeout(wait, self.producer.end(true)).await;
                return Ok(Progress::Killed);
            }
            _ => {
                self.producer.end(true).await?;
                self.positions = Some(after);
            }
        }
        Ok(Progress::Ended)
    }
}
