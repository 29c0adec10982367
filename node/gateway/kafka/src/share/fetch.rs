//! `ShareFetch`: applies a member's acknowledgements, and leases further records for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, PartitionData, ShareFetchableTopicResponse,
};
use kafka_protocol::messages::{ApiKey, ShareFetchRequest, ShareFetchResponse};
use kontiki_broker::access::Traffic;
use kontiki_broker::feeds::share::{Acquired, AcquiredRange, Consumer, Fetch, Outcome, Partitions};
use kontiki_broker::groups::coordinator::TopicPartition;
use kontiki_broker::options::bounds;
use kontiki_broker::{Code, Error, Kind};
use kontiki_storage::id::TopicId;
use tokio::time::timeout;
use uuid::Uuid;

use super::session::{self, FINAL_EPOCH, INITIAL_EPOCH};
use super::{Refusal, acknowledge, error_fields};
use crate::api::{Api, RequestContext};

/// The delay of a response that has only errors, because a client repeats its request at once.
const ERROR_DELAY: Duration = Duration::from_millis(100);
/// The longest wait for acknowledgements, during which the locks of the fetched records run.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts of a response, by topic id and partition.
#[derive(Default)]
struct Parts(BTreeMap<Uuid, BTreeMap<i32, PartitionData>>);

impl Parts {
    fn get(&mut self, topic: Uuid, index: i32) -> &mut PartitionData {
        self.0.entry(topic).or_default().entry(index).or_insert_with(|| {
            let leader = LeaderIdAndEpoch::default().with_leader_id(-1).with_leader_epoch(-1);
            PartitionData::default().with_partition_index(index).with_current_leader(leader)
        })
    }
}

pub(crate) struct ShareFetch;

impl Api for ShareFetch {
    const KEY: ApiKey = ApiKey::ShareFetch;
    const VERSIONS: (i16, i16) = (1, 2);
    type Request = ShareFetchRequest;
    type Response = ShareFetchResponse;

    async fn handle(call: RequestContext, request: ShareFetchRequest) -> ShareFetchResponse {
        let mut response = ShareFetchResponse::default().with_throttle_time_ms(call.throttle_ms);
        let mut parts = Parts::default();
        let opened = open(&call, &request, &mut parts);
        (response.error_code, response.error_message) = error_fields(&opened);
        let Ok((consumer, partitions)) = opened else {
            tokio::time::sleep(ERROR_DELAY).await;
            return response;
        };
        let mut acknowledgements = Vec::new();
        for topic in &request.topics {
            for one in topic.partitions.iter().filter(|it| !it.acknowledgement_batches.is_empty()) {
                let all = one.acknowledgement_batches.iter();
                let all =
                    all.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
                let parsed = acknowledge::parse(all, request.is_renew_ack);
                acknowledgements.push(((topic.topic_id, one.partition_index), parsed));
            }
        }
        let mut outcomes = acknowledgements.iter().flat_map(|(_, all)| all.iter().flatten());
        let releases = outcomes.any(|(_, outcome)| *outcome == Outcome::Release);
        let (call, consumer) = (&call, &consumer);
        let apply = |(at, all)| async move {
            let applied = timeout(ACKNOWLEDGE_TIMEOUT, acknowledge::apply(call, consumer, at, all));
            let reason =
                "the partition's queue did not respond: its records may be delivered again";
            let timed_out = |_| Err(Refusal::new(ResponseError::RequestTimedOut, reason));
            (at, applied.await.unwrap_or_else(timed_out))
        };
        let acknowledging = join_all(Vec::from_iter(acknowledgements.into_iter().map(apply)));
        let fetching = Box::pin(fetch(call, consumer, &request, partitions));
        // Both share a commit, unless the fetch could get a released record.
        let (acknowledged, fetched) = match releases {
            true => (acknowledging.await, fetching.await),
            false => tokio::join!(acknowledging, fetching),
        };
        if request.share_session_epoch == FINAL_EPOCH {
            consumer.close().await;
        }
        for ((topic, index), result) in acknowledged {
            let part = parts.get(topic, index);
            (part.acknowledge_error_code, part.acknowledge_error_message) = error_fields(&result);
        }
        for (at, result) in fetched {
            fill(parts.get(call.cluster.topic_id(at.topic.0), at.partition.cast_signed()), result);
        }
        let all = || parts.0.values().flat_map(BTreeMap::values);
        if all().any(|it| it.error_code != 0) && all().all(|it| it.acquired_records.is_empty()) {
            tokio::time::sleep(ERROR_DELAY).await;
        }
        let topics = parts.0.into_iter().map(|(id, partitions)| {
            let topic = ShareFetchableTopicResponse::default().with_topic_id(id);
            topic.with_partitions(partitions.into_values().collect())
        });
        let lock_ms = call.session.share_settings(consumer.group()).lock_ms;
        response
            .with_acquisition_lock_timeout_ms(lock_ms.cast_signed())
            .with_responses(topics.collect())
    }
}

/// Advances the request's session, and adds the partitions that it names to the response.
fn open(
    call: &RequestContext,
    request: &ShareFetchRequest,
    parts: &mut Parts,
) -> Result<(Arc<Consumer>, Partitions), Refusal> {
    let (epoch, mut added) = (request.share_session_epoch, Vec::new());
    let mut named = request.topics.iter().flat_map(|topic| &topic.partitions);
    if epoch == INITIAL_EPOCH && named.any(|it| !it.acknowledgement_batches.is_empty()) {
        let reason = "the request that opens a session cannot acknowledge records";
        return Err(Refusal::new(ResponseError::InvalidRequest, reason));
    }
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && limits != [0; 4] {
        let reason = "a request that renews records must have sizes and a wait of 0";
        return Err(Refusal::new(ResponseError::InvalidRequest, reason));
    }
    for topic in &request.topics {
        for index in topic.partitions.iter().map(|it| it.partition_index) {
            let (found, part) =
                (session::partition(call, topic.topic_id, index), parts.get(topic.topic_id, index));
            (part.error_code, part.error_message) = error_fields(&found);
            added.extend(found);
        }
    }
    session::advance(call, (&request.group_id, &request.member_id), epoch, |partitions| {
        partitions.extend(added);
        for topic in &request.forgotten_topics_data {
            // The topic may have been deleted.
            let Some(id) = call.cluster.topic_number(topic.topic_id) else { continue };
            let topic_id = TopicId(id);
            for index in &topic.partitions {
                partitions
                    .remove(&TopicPartition { topic: topic_id, partition: index.cast_unsigned() });
            }
        }
    })
}

async fn fetch(
    call: &RequestContext,
    consumer: &Arc<Consumer>,
    request: &ShareFetchRequest,
    partitions: Partitions,
) -> Vec<(TopicPartition, Result<Acquired, Error>)> {
    let size = |requested: i32| u32::try_from(requested).unwrap_or(0);
    let limit =
        call.session.rate_limit(call.client_id.as_deref().unwrap_or_default(), Traffic::Fetch);
    // As in Kafka, a client above its quota gets only the throttle time.
    let is_throttled =
        call.throttle_ms > 0 && limit.as_ref().is_some_and(|it| !it.charge(0).is_zero());
    if request.max_records <= 0 || request.max_bytes <= 0 || is_throttled {
        return Vec::new();
    }
    let fetch = Fetch {
        partitions: Arc::clone(&partitions),
        records_max: size(request.max_records) as usize,
        bytes_max: size(request.max_bytes).min(bounds::FETCH_BYTES_MAX) as usize,
        wait: Duration::from_millis(size(request.max_wait_ms).min(bounds::WAIT_MS_MAX).into()),
    };
    let fetched = call.session.share_fetch(consumer, fetch).await;
    let fetched = fetched
        .unwrap_or_else(|error| partitions.iter().map(|at| (*at, Err(error.clone()))).collect());
    if let Some(limit) = limit {
        let batches =
            fetched.iter().flat_map(|(_, result)| result.iter()).flat_map(|it| &it.batches);
        limit.charge(batches.map(|it| it.len()).sum());
    }
    fetched
}

fn fill(part: &mut PartitionData, result: Result<Acquired, Error>) {
    let Acquired { mut batches, ranges } = match result {
        Ok(acquired) => acquired,
        Err(error) => {
            (part.error_code, part.error_message) = Refusal::new(code(&error), error).fields();
            return;
        }
    };
    part.records = if batches.len() == 1 { batches.pop() } else { Some(batches.concat().into()) };
    let range = |AcquiredRange { first, last, deliveries }| {
        AcquiredRecords::default()
            .with_first_offset(first.cast_signed())
            .with_last_offset(last.cast_signed())
            .with_delivery_count(i16::try_from(deliveries).unwrap_or(i16::MAX))
    };
    part.acquired_records = ranges.into_iter().map(range).collect();
}

/// Maps an error to a code that share consumers expect in a partition. Others are fatal for them.
fn code(error: &Error) -> ResponseError {
    match (error.kind, error.code) {
        (Kind::Denied, _) => ResponseError::TopicAuthorizationFailed,
        (_, Code::UNKNOWN_TOPIC | Code::UNKNOWN_PARTITION) => {
            ResponseError::UnknownTopicOrPartition
        }
        (_, Code::BATCH_LOST) => ResponseError::CorruptMessage,
        (kind, _) if kind == Kind::Unknown || error.is_retryable() => {
            ResponseError::NotLeaderOrFollower
        }
        (_, _) => ResponseError::UnknownServerError,
    }
}
