//! Fills the benchmark's two clusters: both get the same live data, and the aged one also gets a
//! long history of past use.

use anyhow::ensure;
use bytes::Bytes;
use kontiki_client::{Admin, v1};

use super::operations::{QUEUE, TOPIC, concurrently, produce};
use super::{Scale, Target};
use crate::queue_calls::{create_queue, delete_queue, receive, send, settle};

/// The maximum lease duration: 7 days.
const LEASE_MS_MAX: u64 = 604_800_000;
/// A small message body: the benchmark needs many messages, not large ones.
const BODY: Bytes = Bytes::from_static(&[b'x'; 100]);
const BATCH: u32 = 500;
const CONCURRENCY: usize = 64;

/// Creates a topic, and a queue whose oldest message stays leased.
pub async fn create_live_data(cluster: &Target, body: &Bytes) -> anyhow::Result<()> {
    let admin = &cluster.client.admin();
    let topic = TOPIC.to_owned();
    admin
        .create_topic(v1::CreateTopicRequest { topic, partitions: 1, ..Default::default() })
        .await?;
    create_queue(admin, QUEUE).await?;
    send(admin, QUEUE, 1, body).await?;
    receive(admin, QUEUE, 1, LEASE_MS_MAX).await.map(drop)
}

pub async fn age(
    cluster: &Target,
    scale: Scale,
    progress: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<()> {
    let admin = &cluster.client.admin();
    progress(&format!("{} temporary queues", scale.queues));
    concurrently(scale.queues, CONCURRENCY, |number| use_temporary_queue(admin, number)).await?;
    progress(&format!("{} abandoned groups and producers", scale.abandoned));
    concurrently(scale.abandoned, CONCURRENCY, |number| abandon(admin, number)).await?;
    progress(&format!("{} settled messages", scale.settled));
    concurrently(scale.settled.div_ceil(BATCH.into()), 4, |_| async {
        send(admin, QUEUE, BATCH, &BODY).await?;
        settle(admin, QUEUE, BATCH).await
    })
    .await
}

/// Creates a queue, passes one message through it and deletes it, like a temporary reply queue.
async fn use_temporary_queue(admin: &Admin, number: u64) -> anyhow::Result<()> {
    let queue = format!("temporary-{number}");
    create_queue(admin, &queue).await?;
    send(admin, &queue, 1, &BODY).await?;
    settle(admin, &queue, 1).await?;
    delete_queue(admin, &queue).await
}

/// Writes one record with a new producer and commits one offset for a new group. Neither is used
/// again.
async fn abandon(admin: &Admin, number: u64) -> anyhow::Result<()> {
    let v1::InitProducerResponse { producer_id, producer_epoch } =
        admin.init_producer(v1::InitProducerRequest::default()).await?;
    let producer = v1::ProducerSequence { producer_id, producer_epoch, base_sequence: 0 };
    produce(admin, Some(producer), &BODY).await?;
    let offsets = vec![v1::GroupOffset { topic: TOPIC.to_owned(), ..Default::default() }];
    let group = format!("abandoned-{number}");
    let request = v1::ResetOffsetsRequest { group, offsets, ..Default::default() };
    let failures = admin.reset_offsets(request).await?.failures;
    ensure!(failures.is_empty(), "failed to commit an offset: {failures:?}");
    Ok(())
}
