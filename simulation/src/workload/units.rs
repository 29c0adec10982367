//! Clients that use units of work, with their own topics and queues.
//!
//! * `commit`, `prepare`: write records, some of which are the input of the pipelines
//! * `pipelines`: the workers of the exactly-once pipelines
//! * `read`: reads during the run; `drain`: finishes all work and reads the result
//! * `draft`: builds random units; `interruption`: kills or pauses a client during a call

pub(super) mod commit;
mod draft;
pub(super) mod drain;
mod interruption;
pub(super) mod pipelines;
pub(super) mod prepare;
pub(super) mod read;

use bytes::Bytes;
use kontiki_client::transactions::Outcome as UnitOutcome;
use kontiki_client::{Client, Error, v1};

use super::setup::with_retries;
use super::{Context, outcome, record};
use super::{UNIT_AUDIT, UNIT_COPY, UNIT_JOBS, UNIT_QUEUES, UNIT_RESULTS, UNIT_TOPICS};
use crate::history::{OpId, OpResponse, Outcome, PartitionName, UnitRecord, UnitResponse};

const OUTPUT_TOPICS: [(&str, u32); 2] = [UNIT_COPY, (UNIT_AUDIT, 1)];

/// Creates the topics and queues.
pub(super) async fn set_up(client: &Client) -> Result<(), Error> {
    for (topic, partitions) in UNIT_TOPICS.into_iter().chain(OUTPUT_TOPICS) {
        let request = v1::CreateTopicRequest {
            topic: topic.to_owned(),
            partitions,
            if_not_exists: true,
            ..v1::CreateTopicRequest::default()
        };
        with_retries(|| async { client.admin().create_topic(request.clone()).await }).await?;
    }
    for queue in UNIT_QUEUES.into_iter().chain([UNIT_JOBS, UNIT_RESULTS]) {
        let request = v1::CreateQueueRequest {
            queue: queue.to_owned(),
            if_not_exists: true,
            ..v1::CreateQueueRequest::default()
        };
        with_retries(|| async { client.admin().create_queue(request.clone()).await }).await?;
    }
    Ok(())
}

fn is_queue(name: &str) -> bool {
    UNIT_QUEUES.contains(&name) || name == UNIT_JOBS || name == UNIT_RESULTS
}

/// Returns the partitions of topics or queues, given with their partition counts.
fn partitions<'a>(topics: impl IntoIterator<Item = (&'a str, u32)>) -> Vec<PartitionName> {
    let of_topic = |(topic, count): (&'a str, u32)| {
        (0..count).map(move |partition| PartitionName { topic: topic.to_owned(), partition })
    };
    topics.into_iter().flat_map(of_topic).collect()
}

/// Returns the partitions and queues that clients write to, and from which nothing is removed.
fn targets() -> Vec<PartitionName> {
    partitions(UNIT_TOPICS.into_iter().chain(UNIT_QUEUES.map(|queue| (queue, 1))))
}

/// Returns the [`targets`] and the outputs of the pipelines.
fn readable() -> Vec<PartitionName> {
    [targets(), partitions(OUTPUT_TOPICS), partitions([(UNIT_RESULTS, 1)])].concat()
}

fn describe(value: &Bytes) -> UnitRecord {
    UnitRecord { name: record::name(Some(value)), checksum: crc32c::crc32c(value) }
}

fn message(body: Bytes) -> v1::OutgoingMessage {
    v1::OutgoingMessage { body, ..v1::OutgoingMessage::default() }
}

fn commit_response(done: UnitOutcome) -> UnitResponse {
    match done.duplicate {
        Some(result) => UnitResponse::Duplicate(record::name(Some(&result))),
        None => UnitResponse::Committed(done.id),
    }
}

/// Records the result of an operation, which is `None` if the client was killed. Returns whether
/// the outcome is known.
fn complete(context: &Context, op: OpId, result: Option<Result<UnitResponse, Error>>) -> bool {
    let outcome = match result {
        Some(result) => outcome(result.map(OpResponse::Unit)),
        None => Outcome::Unknown("the client was killed".to_owned()),
    };
    let is_known = !matches!(outcome, Outcome::Unknown(_));
    context.complete(op, outcome);
    is_known
}
