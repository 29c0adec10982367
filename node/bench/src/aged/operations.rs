//! Client operations that the benchmark measures, and also uses to simulate long use of a cluster.

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use kontiki_client::{Admin, v1};

use super::Target;

/// Names of the queue and the topic that the benchmark uses in both the fresh and the aged cluster.
pub const QUEUE: &str = "work";
pub const TOPIC: &str = "records";

/// Calls in flight while an operation is measured.
const CONCURRENCY: usize = 4;
const WAIT_MS: u32 = 20_000;

#[derive(Debug, Clone, Copy)]
pub enum Operation {
    Declare,
    Send,
    Receive,
    Produce,
}

impl Operation {
    /// The order matters: `Receive` consumes the messages that `Send` enqueues.
    pub const ALL: [Self; 4] = [Self::Declare, Self::Send, Self::Receive, Self::Produce];

    pub fn name(self) -> &'static str {
        match self {
            Self::Declare => "declare and delete a queue",
            Self::Send => "send",
            Self::Receive => "receive and acknowledge",
            Self::Produce => "produce",
        }
    }

    pub async fn repeat(self, cluster: &Target, calls: u64, body: &Bytes) -> anyhow::Result<()> {
        let admin = &cluster.client.admin();
        concurrently(calls, CONCURRENCY, |number| async move {
            match self {
                Self::Declare => {
                    let queue = format!("measured-{number}");
                    create_queue(admin, &queue).await?;
                    delete_queue(admin, &queue).await
                }
                Self::Send => send(admin, QUEUE, 1, body).await,
                Self::Receive => settle(admin, QUEUE, 1).await,
                Self::Produce => produce(admin, None, body).await,
            }
        })
        .await
    }
}

/// Runs `call` for each number in `0..count`, with at most `limit` calls in flight.
pub async fn concurrently<F>(
    count: u64,
    limit: usize,
    call: impl Fn(u64) -> F,
) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    stream::iter((0..count).map(Ok)).try_for_each_concurrent(limit, call).await
}

pub async fn create_queue(admin: &Admin, queue: &str) -> anyhow::Result<()> {
    let request = v1::CreateQueueRequest { queue: queue.to_owned(), ..Default::default() };
    admin.create_queue(request).await.with_context(|| format!("failed to create queue {queue}"))?;
    Ok(())
}

pub async fn delete_queue(admin: &Admin, queue: &str) -> anyhow::Result<()> {
    let request = v1::DeleteQueueRequest { queue: queue.to_owned() };
    admin.delete_queue(request).await.with_context(|| format!("failed to delete queue {queue}"))?;
    Ok(())
}

pub async fn send(admin: &Admin, queue: &str, count: u32, body: &Bytes) -> anyhow::Result<()> {
    let message = v1::OutgoingMessage { body: body.clone(), ..Default::default() };
    let messages = vec![message; count as usize];
    let request = v1::SendRequest { queue: queue.to_owned(), messages, ..Default::default() };
    admin.send(request).await.with_context(|| format!("failed to send to queue {queue}"))?;
    Ok(())
}

/// Leases at least one message, and returns the receipts.
pub async fn receive(
    admin: &Admin,
    queue: &str,
    max_messages: u32,
    lease_ms: u64,
) -> anyhow::Result<Vec<String>> {
    let (name, wait_ms) = (queue.to_owned(), WAIT_MS);
    let request =
        v1::ReceiveRequest { queue: name, max_messages, lease_ms, wait_ms, ..Default::default() };
    let messages = admin.receive(request).await?.messages;
    ensure!(!messages.is_empty(), "no message received from queue {queue} within {WAIT_MS} ms");
    Ok(messages.into_iter().map(|message| message.receipt).collect())
}

/// Receives and acknowledges exactly `count` messages.
pub async fn settle(admin: &Admin, queue: &str, mut count: u32) -> anyhow::Result<()> {
    while count > 0 {
        let receipts = receive(admin, queue, count, 0).await?;
        count -= u32::try_from(receipts.len())?;
        let request =
            v1::AcknowledgeRequest { queue: queue.to_owned(), receipts, even_if_ended: false };
        let results = admin.acknowledge(request).await?.results;
        let error = results.into_iter().find_map(|result| result.error);
        ensure!(error.is_none(), "failed to acknowledge a message of queue {queue}: {error:?}");
    }
    Ok(())
}

pub async fn produce(
    admin: &Admin,
    producer: Option<v1::ProducerSequence>,
    body: &Bytes,
) -> anyhow::Result<()> {
    let records = vec![v1::Record { value: Some(body.clone()), ..Default::default() }];
    let set = v1::RecordSet { records, producer, ..Default::default() };
    let data = Some(v1::partition_records::Data::Records(set));
    let partitions = vec![v1::PartitionRecords { topic: TOPIC.to_owned(), partition: 0, data }];
    let response = admin.produce(v1::ProduceRequest { partitions, ..Default::default() }).await?;
    let error = response.results.into_iter().find_map(|result| result.error);
    ensure!(error.is_none(), "failed to produce a record: {error:?}");
    Ok(())
}
