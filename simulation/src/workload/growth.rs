//! Adds shards in two steps, and creates topics and queues on them for the other clients.
//!
//! Consumer groups run through both steps. Units of work and Kafka transactions begin after the
//! first, so that they use added shards and also run through a change of the shard count. The
//! clients of [`Suite::Growth`] begin after the second.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_client::{Client, Error, NewRecord, ProducerOptions, v1};
use rand::Rng as _;

use super::direct::failure;
use super::ledger::retry;
use super::{Context, EVERY_SHARD_PREFIX, GROWN_TOPIC, Suite, Workload, units};

/// The topic that is created after the faults have ended, with one partition for each shard.
const PROBE_TOPIC: &str = EVERY_SHARD_PREFIX;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Adds the shards. After the faults have ended, checks that every shard accepts a write.
pub(super) async fn run(mut context: Context) -> Result<(), String> {
    let client = context.client.clone();
    let initial =
        persist(&context, "count the shards", async || shard_count(&client).await).await?;

    let total = add_shards(&mut context, initial).await?;
    persist(&context, "set up units of work", async || units::set_up(&client).await).await?;
    context.growth_steps.send_replace(1);

    let total = add_shards(&mut context, total).await?;
    persist(&context, "set up the new shards", async || set_up(&client).await).await?;
    context.growth_steps.send_replace(2);

    while !context.stopped() {
        context.pause().await;
    }
    let used = retry("write to every shard", async || write_to_all(&client, total).await).await?;
    if used.iter().copied().ne(1..=total) {
        return Err(format!("a topic with {total} partitions uses only the shards {used:?}"));
    }
    // The responding node's copy of the catalog may lag, so a lower count is possible.
    let found = retry("count the shards", async || shard_count(&client).await).await?;
    if found > total {
        return Err(format!("the cluster has {found} shards, but {total} were requested"));
    }
    Ok(())
}

/// In a run that adds shards, waits until the topics and queues of a workload can be used.
pub(super) async fn wait_for_start(kind: Workload, context: &mut Context) {
    if !context.topics.suites.contains(&Suite::Growth) || kind == Workload::ShardAdder {
        return;
    }
    let is_in = |suite: Suite| suite.clients().contains(&kind);
    let steps = if is_in(Suite::Growth) {
        context.topics.stable = context.topics.grown.clone();
        2
    } else {
        u32::from(is_in(Suite::Units) || is_in(Suite::KafkaTransactions))
    };
    let mut done = context.growth_steps.subscribe();
    done.wait_for(|done| *done >= steps).await.expect("the context holds a sender");
}

/// Adds one or two shards at a random time, and returns the new total.
async fn add_shards(context: &mut Context, present: u32) -> Result<u32, String> {
    tokio::time::sleep(Duration::from_millis(context.rng.random_range(2_000..9_000))).await;
    let total = present + context.rng.random_range(1..=2);
    let admin = context.client.admin();
    let add = async || {
        let request = v1::AddShardsRequest { total, ..Default::default() };
        admin.add_shards(request).await
    };
    // A repeated request must add nothing, which the final count shows.
    for _ in 0..context.rng.random_range(1..=2) {
        persist(context, "add shards", &add).await?;
    }
    Ok(total)
}

/// Retries an idempotent step without limit while faults are injected, and with a limit afterwards.
async fn persist<T>(
    context: &Context,
    step: &str,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, String> {
    while !context.stopped() {
        match Box::pin(attempt()).await {
            Ok(done) => return Ok(done),
            Err(error) => tracing::info!(%error, step, "retrying"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    retry(step, attempt).await
}

pub(super) async fn shard_count(client: &Client) -> Result<u32, Error> {
    let cluster = client.admin().describe_cluster(v1::DescribeClusterRequest {}).await?;
    let highest = cluster.shards.iter().map(|shard| shard.shard).max().filter(|shard| *shard > 0);
    highest.ok_or_else(|| failure(v1::ErrorKind::Unavailable, "the node knows no data shard yet"))
}

async fn set_up(client: &Client) -> Result<(), Error> {
    // The queues are created first, while the new shards are the least loaded.
    for queue in Suite::Growth.queues() {
        let request = v1::CreateQueueRequest {
            queue: queue.name,
            settings: queue.settings.into_iter().collect(),
            if_not_exists: true,
            ..v1::CreateQueueRequest::default()
        };
        client.admin().create_queue(request).await?;
    }
    create_topic(client, GROWN_TOPIC.0, GROWN_TOPIC.1).await
}

async fn create_topic(client: &Client, topic: &str, partitions: u32) -> Result<(), Error> {
    let request = v1::CreateTopicRequest {
        topic: topic.to_owned(),
        partitions,
        if_not_exists: true,
        ..v1::CreateTopicRequest::default()
    };
    client.admin().create_topic(request).await.map(drop)
}

/// Writes a record to each partition of a new topic, and returns the shards of the partitions.
async fn write_to_all(client: &Client, partitions: u32) -> Result<BTreeSet<u32>, Error> {
    create_topic(client, PROBE_TOPIC, partitions).await?;
    let producer = client.producer(ProducerOptions::default()).await?;
    for partition in 0..partitions {
        producer.send(NewRecord::new(PROBE_TOPIC, "probe").partition(partition)).await?.await?;
    }
    let request = v1::DescribeTopicRequest { topic: PROBE_TOPIC.to_owned() };
    let described = client.admin().describe_topic(request).await?.partitions;
    Ok(described.into_iter().filter_map(|partition| Some(partition.info?.shard)).collect())
}
