//! The end of a run: abandons a transaction, lets the pipelines catch up, and reads every partition
//! with both clients.
//!
//! No step uses an earlier transactional id. That would abort its open transaction, and so hide a
//! transaction that the cluster fails to end by itself.

use std::time::Duration;

use kontiki_checks::history::kafka::{
    INPUT, KafkaCall, KafkaRead, KafkaTopic, OUTPUTS, Reader, TABLE,
};
use kontiki_checks::history::{OpResponse, PartitionName};
use tokio::time::{Instant, sleep, timeout};

use crate::clients::kafka::actor::{Actor, Failure};
use crate::clients::kafka::client::Client;
use crate::clients::kafka::consumer::{self, Positions};
use crate::clients::kafka::pipeline::{Progress, Worker};
use crate::clients::kafka::producer::{Producer, Variant};
use crate::clients::kafka::{reader, share, writer};

/// Time limit for all open transactions to end.
const STABLE_WITHIN: Duration = Duration::from_secs(25);
/// Time limit for the pipelines to catch up and for compaction to finish, from the same start.
const COMPLETE_WITHIN: Duration = Duration::from_secs(50);
/// The timeout of the abandoned transactions, which suffices on the slowest simulated network.
const ABANDONED_TIMEOUT: Duration = Duration::from_secs(4);
const NATIVE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const FETCH_BYTES: i32 = 1 << 20;

pub(crate) async fn run(mut actor: Actor) -> Result<(), String> {
    let start = Instant::now();
    let (stable_by, complete_by) = (start + STABLE_WITHIN, start + COMPLETE_WITHIN);
    for variant in [Variant::Explicit, Variant::Implicit] {
        let mut producer = Producer::new(actor.fork(), format!("abandoned-{variant:?}"), variant);
        producer.transaction_timeout = ABANDONED_TIMEOUT;
        while let Err(failure) = Box::pin(commit_and_abandon(&mut producer)).await {
            if Instant::now() >= stable_by {
                return Err(format!("no Kafka transaction succeeds after the faults: {failure:?}"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    let mut client = Client::new(actor.fork());
    // Once the input is stable, it is complete: no writer is left that could commit.
    read_topic(&mut client, INPUT, stable_by).await;
    for output in OUTPUTS {
        if final_offsets(&mut client, output.name, stable_by).await.is_ok() {
            let worker = Worker::new(actor.fork(), output, format!("{}-final", output.name));
            Box::pin(drain(worker, &mut client, complete_by)).await;
        }
        read_topic(&mut client, output, complete_by).await;
    }
    read_topic(&mut client, TABLE, complete_by).await;
    Box::pin(share::drain(actor)).await;
    Ok(())
}

/// Commits a transaction, so that a run cannot pass without one. Then leaves another one open, with
/// offsets that would make the pipelines start again.
async fn commit_and_abandon(producer: &mut Producer) -> Result<(), Failure> {
    producer.begin().await?;
    writer::write(producer).await?;
    producer.end(true).await?;
    producer.begin().await?;
    let offsets: Positions = INPUT.all().map(|at| (at, 0)).collect();
    for output in OUTPUTS {
        producer.commit_offsets(output.name, &offsets).await?;
    }
    writer::write(producer).await
}

/// Records a group's final offset fetch, once no offset is pending or the deadline has passed.
async fn final_offsets(
    client: &mut Client,
    group: &str,
    deadline: Instant,
) -> Result<Positions, Failure> {
    while Instant::now() < deadline
        && consumer::stable_offsets(client, group, KafkaCall::FetchOffsets).await.is_err()
    {
        sleep(POLL_INTERVAL).await;
    }
    consumer::stable_offsets(client, group, KafkaCall::FinalOffsets).await
}

/// Runs a worker until it has copied the whole input.
async fn drain(mut worker: Worker, consumer: &mut Client, deadline: Instant) {
    while Instant::now() < deadline {
        if worker.producer.begin().await.is_ok()
            && matches!(worker.transact(consumer).await, Ok(Progress::Idle))
        {
            return;
        }
        consumer.actor.pause(10..=50).await;
    }
}

/// Records the final reads of a topic. The checks judge their outcomes.
async fn read_topic(client: &mut Client, topic: KafkaTopic, deadline: Instant) {
    let response = |read: &KafkaRead| OpResponse::KafkaRead(read.clone());
    for at in topic.all() {
        let call = |reader| KafkaCall::FinalRead { at: at.clone(), reader };
        let op = client.actor.invoke(call(Reader::Kafka));
        let result = Box::pin(read_when_settled(client, &at, deadline)).await;
        let Ok(read) = op.complete(result, response) else { continue };
        if read.next < read.high_watermark {
            continue;
        }
        let op = client.actor.invoke(call(Reader::Native));
        let reading = Box::pin(scan_native(&client.actor, &at, read.next));
        let timed_out = |_| Err(Failure::Rejected(format!("did not reach offset {}", read.next)));
        let result = timeout(NATIVE_TIMEOUT, reading).await.unwrap_or_else(timed_out);
        let _ = op.complete(result, response);
    }
}

/// Reads a partition until it has no open transaction and, if it is compacted, one record per key.
/// Returns the last read.
async fn read_when_settled(
    client: &mut Client,
    at: &PartitionName,
    deadline: Instant,
) -> Result<KafkaRead, Failure> {
    let is_settled = |read: &KafkaRead| {
        read.next >= read.high_watermark
            && (at.topic != TABLE.name || read.first_superseded().is_none())
    };
    loop {
        let result = scan(client, at).await;
        if result.as_ref().is_ok_and(is_settled) || Instant::now() >= deadline {
            return result;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Reads from offset 0 until a fetch makes no progress.
async fn scan(client: &mut Client, at: &PartitionName) -> Result<KafkaRead, Failure> {
    let mut all = KafkaRead::default();
    loop {
        let from = all.next;
        append(&mut all, consumer::fetch(client, at, from, FETCH_BYTES, Reader::Kafka).await?);
        if all.next == from {
            return Ok(all);
        }
    }
}

async fn scan_native(actor: &Actor, at: &PartitionName, end: u64) -> Result<KafkaRead, Failure> {
    let (mut consumer, mut all) = (reader::open_native(actor, at, 0).await?, KafkaRead::default());
    while all.next < end {
        append(&mut all, reader::next_native(&mut consumer).await?);
    }
    Ok(KafkaRead { high_watermark: end, ..all })
}

fn append(all: &mut KafkaRead, read: KafkaRead) {
    (all.next, all.high_watermark) = (read.next, read.high_watermark);
    all.records.extend(read.records);
}
