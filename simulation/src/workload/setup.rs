//! Setup and final read: creates the topics and queues before a run, and reads all topics after it.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_client::{Client, Error, v1};

use super::{Suite, Topics, exchanges, probe, rewind, subscribe, units};
use crate::check::FinalLog;
use crate::history::{Call, ClientId, OpResponse, Outcome, PartitionName, Recorder};
use crate::trace::Trace;

/// Maximum number of attempts at a client call or final read. Within each attempt, the client
/// library also retries on its own.
const RETRY_ATTEMPTS_MAX: usize = 4;

/// Creates the topics, queues, exchanges and subscription that exist for the entire run.
pub async fn set_up(
    client: &Client,
    topics: &Topics,
    recorder: &Recorder,
    trace: &Trace,
) -> Result<(), String> {
    for (topic, partitions) in topics.stable.iter().chain(&topics.shared) {
        let (topic, partitions) = (topic.clone(), *partitions);
        let settings = initial_settings(&topic, topics);
        let call =
            Call::CreateTopic { topic: topic.clone(), partitions, settings: settings.clone() };
        let op = recorder.invoke(trace.now(), ClientId(0), call);
        let created = with_retries(|| async {
            let request = v1::CreateTopicRequest {
                topic: topic.clone(),
                partitions,
                settings: settings.clone().into_iter().collect(),
                if_not_exists: true,
                ..v1::CreateTopicRequest::default()
            };
            client.admin().create_topic(request).await
        })
        .await
        .map_err(|error| format!("failed to create topic {topic}: {error}"))?;
        let (id, partitions) = (created.topic_id, created.partitions);
        let response = OpResponse::Topic { id, partitions, settings: BTreeMap::new() };
        recorder.complete(trace.now(), op, Outcome::Ok(response));
    }
    // A run that adds shards creates the topics and queues of two suites later, on those shards.
    let suites = topics.suites.iter().filter(|suite| **suite != Suite::Growth);
    let suite_queues = suites.flat_map(|suite| suite.queues());
    for queue in topics.queues.iter().cloned().chain(suite_queues) {
        with_retries(|| async {
            let request = v1::CreateQueueRequest {
                queue: queue.name.clone(),
                settings: queue.settings.iter().cloned().collect(),
                if_not_exists: true,
                ..v1::CreateQueueRequest::default()
            };
            client.admin().create_queue(request).await
        })
        .await
        .map_err(|error| format!("failed to create queue {}: {error}", queue.name))?;
    }
    Box::pin(set_up_suites(client, topics)).await
}

async fn set_up_suites(client: &Client, topics: &Topics) -> Result<(), String> {
    if topics.suites.contains(&Suite::Exchanges) {
        exchanges::set_up(client)
            .await
            .map_err(|error| format!("failed to create the exchanges: {error}"))?;
    }
    if topics.suites.contains(&Suite::Subscription) {
        subscribe::set_up(client)
            .await
            .map_err(|error| format!("failed to create the subscription: {error}"))?;
    }
    if topics.suites.contains(&Suite::Units) && !topics.suites.contains(&Suite::Growth) {
        Box::pin(units::set_up(client))
            .await
            .map_err(|error| format!("failed to create the targets of units of work: {error}"))?;
    }
    if topics.suites.contains(&Suite::Events) {
        with_retries(|| Box::pin(crate::clients::events::set_up(client)))
            .await
            .map_err(|error| format!("failed to set up the event store: {error}"))?;
    }
    if topics.suites.contains(&Suite::Schemas) {
        with_retries(|| Box::pin(crate::clients::schemas::set_up(client)))
            .await
            .map_err(|error| format!("failed to set up the schemas and their queues: {error}"))?;
    }
    Ok(())
}

/// Most topics have the product's defaults. Two get a retention that only a wrong clock can reach.
fn initial_settings(topic: &str, topics: &Topics) -> BTreeMap<String, String> {
    let expires = topic == topics.retained || topic == topics.trimmed;
    expires.then(|| ("retention_ms".to_owned(), "604800000".to_owned())).into_iter().collect()
}

/// Reads all records at the end of a simulation, from the topics that are never deleted during it.
///
/// # Errors
/// Fails if a topic cannot be read to its end, or has a retention that nobody has set.
pub async fn final_logs(
    client: &Client,
    topics: &Topics,
) -> Result<BTreeMap<String, BTreeMap<u32, FinalLog>>, String> {
    let mut logs: BTreeMap<String, BTreeMap<u32, FinalLog>> = BTreeMap::new();
    for (topic, _) in topics.stable.iter().chain(&topics.shared).chain(&topics.grown) {
        let request = v1::DescribeTopicRequest { topic: topic.clone() };
        let described =
            with_retries(|| async { client.admin().describe_topic(request.clone()).await }).await;
        let described = described.map_err(|error| format!("{topic}: {error}"))?;
        // A run is too short to show a deletion: old records stay for five minutes in any case.
        let retention_ms = described.settings.get("retention_ms");
        if initial_settings(topic, topics).is_empty() && retention_ms.is_some_and(|it| it != "-1") {
            return Err(format!("{topic} has default settings, but a retention"));
        }
        for partition in (0..).take(described.partitions.len()) {
            let part = PartitionName { topic: topic.clone(), partition };
            let log = read(client, &part).await;
            let log = log.map_err(|error| format!("{topic}/{partition}: {error}"))?;
            logs.entry(topic.clone()).or_default().insert(partition, log);
        }
    }
    Ok(logs)
}

pub(super) async fn read(client: &Client, part: &PartitionName) -> Result<FinalLog, String> {
    let bound = |latest| with_retries(move || probe::list(client, part, latest));
    let text = |error: Error| error.to_string();
    let OpResponse::Offset(high_watermark) = bound(true).await.map_err(text)? else {
        return Err("the response contains no offset".to_owned());
    };
    // Records may expire during the read; in that case, start over.
    for _ in 0..RETRY_ATTEMPTS_MAX {
        let OpResponse::Offset(log_start) = bound(false).await.map_err(text)? else {
            return Err("the response contains no offset".to_owned());
        };
        let mut log = FinalLog { log_start, high_watermark, records: Vec::new() };
        let mut from = log_start;
        while from < high_watermark {
            let fetched = with_retries(|| rewind::fetch(client, part, from, 1 << 20, 0)).await;
            let Ok(OpResponse::Fetched { records, next, .. }) = fetched else { break };
            if next <= from {
                return Err(format!(
                    "empty fetch at offset {from}, below the high watermark {high_watermark}"
                ));
            }
            from = next;
            log.records.extend(records);
        }
        if from >= high_watermark {
            return Ok(log);
        }
    }
    Err(format!("failed to read up to the high watermark {high_watermark}"))
}

pub(super) async fn with_retries<T, F>(mut attempt: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut attempts = 1;
    loop {
        match attempt().await {
            Ok(response) => return Ok(response),
            Err(error) if attempts == RETRY_ATTEMPTS_MAX || !error.is_retriable() => {
                return Err(error);
            }
            Err(_) => attempts += 1,
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
