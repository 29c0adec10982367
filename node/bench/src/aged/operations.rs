//! Client operations that the benchmark measures, and also uses to simulate long use of a cluster.

use anyhow::ensure;
use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use kontiki_client::{Admin, v1};

use super::Target;
use crate::queue_calls::{create_queue, delete_queue, send, settle};

/// Names of the queue and the topic that the benchmark uses in both the fresh and the aged cluster.
pub const QUEUE: &str = "work";
pub const TOPIC: &str = "records";

/// Calls in flight while an operation is measured.
const CONCURRENCY: usize = 4;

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
