//! `Fetch`: returns record batches as stored.
//!
//! `response` encodes the response; `chunked` splits fetches that exceed the broker's partition
//! limit; `rack` sends a client to a nearer replica.

mod chunked;
mod rack;
mod response;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition as RequestedPartition;
use kafka_protocol::messages::{ApiKey, FetchRequest};
use kontiki_broker::access::{Kind as ResourceKind, Traffic};
use kontiki_broker::fetch::{self, FetchPartition, FetchedPartition, Isolation};
use kontiki_broker::options::bounds;
use kontiki_broker::{Error, Kind, Routing};
use tokio::time::sleep;

use self::rack::Place;
use self::response::{FetchResult, PartitionResult, TopicResult};
use super::leaders::Leaders;
use super::{READ_COMMITTED, check_epoch};
use crate::api::{Api, RequestContext};
use crate::error::code;

/// The first version that identifies topics by ID instead of name.
const IDS_SINCE: i16 = 13;
/// A fetch returns at most this many seconds of its client quota, which bounds the pause after it.
const QUOTA_WINDOW_S: u64 = 10;

pub(crate) struct Fetch;

impl Api for Fetch {
    const KEY: ApiKey = ApiKey::Fetch;
    const VERSIONS: (i16, i16) = (4, 18);
    type Request = FetchRequest;
    type Response = FetchResult;

    async fn handle(call: RequestContext, mut request: FetchRequest) -> FetchResult {
        let mut response = FetchResult {
            throttle_ms: call.throttle_ms,
            read_committed: request.isolation_level == READ_COMMITTED,
            ..FetchResult::default()
        };
        let begun = call.connection.fetch_session().begin(&mut request, call.version >= IDS_SINCE);
        match begun {
            Ok(session_id) => response.session_id = session_id,
            Err(error) => return FetchResult { error: error.code(), ..response },
        }
        let client_id = call.client_id.as_deref().unwrap_or_default();
        let limit = call.session.rate_limit(client_id, Traffic::Fetch);
        if let Some(limit) = &limit {
            // As in Kafka, a client above its quota gets the throttle time, and no new session.
            if call.throttle_ms > 0 && !limit.charge(0).is_zero() {
                let session_id = if request.session_epoch > 0 { response.session_id } else { 0 };
                return FetchResult { session_id, ..response };
            }
            let window = limit.bytes_per_s().saturating_mul(QUOTA_WINDOW_S);
            request.max_bytes = request.max_bytes.min(i32::try_from(window).unwrap_or(i32::MAX));
        }
        response.topics = fetch_topics(&call, request).await;
        if let Some(limit) = limit {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            limit.charge(partitions.flat_map(|part| &part.batches).map(Bytes::len).sum());
        }
        omit_unchanged(&call, &mut response);
        with_leaders(&call, response)
    }
}

/// Removes the partitions that have not changed from the response of a fetch session.
fn omit_unchanged(call: &RequestContext, response: &mut FetchResult) {
    let (mut session, id) = (call.connection.fetch_session(), response.session_id);
    response.topics.retain_mut(|topic| {
        let Some(cached) = session.partitions(id, (topic.name.clone(), topic.id)) else {
            return true;
        };
        topic.partitions.retain(|part| {
            let Some((_, sent)) = cached.get_mut(&part.index) else { return true };
            let offsets = [part.high_watermark, part.last_stable, part.log_start];
            let offsets = part.is_open().then_some(offsets);
            let has_changed = std::mem::replace(sent, offsets) != offsets;
            has_changed || offsets.is_none() || !part.batches.is_empty()
        });
        !topic.partitions.is_empty()
    });
}

/// Returns a result for each partition of the request.
async fn fetch_topics(call: &RequestContext, mut request: FetchRequest) -> Vec<TopicResult> {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in std::mem::take(&mut request.topics) {
        let resolved_name = match call.version {
            ..IDS_SINCE => Some(topic.topic.to_string()),
            _ => call.topic_name(topic.topic_id),
        };
        let begin = |requested| check_partition(resolved_name.is_some(), requested);
        let partitions = topic.partitions.iter().map(begin).collect();
        let resolved_name = resolved_name.unwrap_or_default();
        let (name, id) = (topic.topic, topic.topic_id);
        topics.push((TopicResult { name, id, resolved_name, partitions }, topic.partitions));
    }
    let place = Place::of(call, &request.rack_id);
    if place == Place::OtherRack {
        rack::redirect(call, &request.rack_id, &mut topics);
    }
    let mut to_fetch = Vec::new();
    for (topic, requested) in &topics {
        for (part, requested) in topic.partitions.iter().zip(requested) {
            if part.preferred_replica.is_some() {
                request.max_wait_ms = 0;
            }
            to_fetch.extend(part.is_open().then(|| FetchPartition {
                topic: topic.resolved_name.clone(),
                // A negative index wraps to a partition number that does not exist.
                partition: requested.partition.cast_unsigned(),
                offset: requested.fetch_offset.cast_unsigned(),
                max_bytes: clamp_bytes(requested.partition_max_bytes),
            }));
        }
    }
    let mut read = read(call, &request, to_fetch, place.routing(&call.session)).await.into_iter();
    let (mut used_bytes, max_bytes) = (0, usize::try_from(request.max_bytes).unwrap_or(0));
    for (topic, requested) in &mut topics {
        let open = topic.partitions.iter_mut().zip(requested).filter(|(part, _)| part.is_open());
        for (part, requested) in open {
            let outcome = read.next().expect("each requested partition has an outcome");
            part.fill(requested.current_leader_epoch, outcome.outcome);
            part.is_withheld = part.lacks_next_batch(requested, used_bytes, max_bytes);
            used_bytes += part.batches.iter().map(Bytes::len).sum::<usize>();
        }
    }
    topics.into_iter().map(|(topic, _)| topic).collect()
}

/// Returns the empty result of a partition, with an error code if its request is invalid.
fn check_partition(has_topic: bool, requested: &RequestedPartition) -> PartitionResult {
    let part = PartitionResult::new(requested.partition);
    if !has_topic {
        part.with_error(ResponseError::UnknownTopicId)
    } else if requested.fetch_offset < 0 {
        part.with_error(ResponseError::OffsetOutOfRange)
    } else {
        part
    }
}

/// Clamps a requested size to the broker's fetch limit.
fn clamp_bytes(requested: i32) -> u32 {
    u32::try_from(requested).unwrap_or(0).clamp(1, bounds::FETCH_BYTES_MAX)
}

/// Fetches the partitions. Returns one outcome per partition.
async fn read(
    call: &RequestContext,
    request: &FetchRequest,
    partitions: Vec<FetchPartition>,
    routing: Routing,
) -> Vec<FetchedPartition> {
    if partitions.is_empty() {
        return Vec::new();
    }
    let max_wait_ms = u32::try_from(request.max_wait_ms).unwrap_or(0).min(bounds::WAIT_MS_MAX);
    let requested = fetch::Request {
        partitions: partitions.clone(),
        min_bytes: u32::try_from(request.min_bytes).unwrap_or(0),
        max_bytes: clamp_bytes(request.max_bytes),
        max_wait: Duration::from_millis(max_wait_ms.into()),
        routing,
        isolation: match request.isolation_level {
            READ_COMMITTED => Isolation::Committed,
            _ => Isolation::Uncommitted,
        },
    };
    let error = match chunked::fetch(&call.session, requested).await {
        Ok(fetched) => return fetched,
        Err(error) => error,
    };
    if error.kind == Kind::Throttled {
        // Delay the response, or the client would retry immediately.
        sleep(Duration::from_millis(error.retry_after_ms.min(max_wait_ms).into())).await;
    }
    let failed = |requested: FetchPartition| FetchedPartition {
        topic: requested.topic,
        partition: requested.partition,
        outcome: Err(error.clone()),
    };
    partitions.into_iter().map(failed).collect()
}

impl PartitionResult {
    /// Whether the partition still has to be read.
    fn is_open(&self) -> bool {
        self.error == 0 && self.preferred_replica.is_none()
    }

    /// Whether the earlier partitions, with `used_bytes`, left some room in the response, but too
    /// little for this partition's next batch.
    fn lacks_next_batch(
        &self,
        requested: &RequestedPartition,
        used_bytes: usize,
        max_bytes: usize,
    ) -> bool {
        let has_room = requested.partition_max_bytes > 0 && (1..max_bytes).contains(&used_bytes);
        has_room && self.batches.is_empty() && requested.fetch_offset < self.last_stable
    }

    fn fill(&mut self, epoch: i32, outcome: Result<fetch::FetchedRecords, Error>) {
        let offset = |offset: u64| i64::try_from(offset).unwrap_or(i64::MAX);
        let fetched = outcome.map_err(|error| fetch_error_code(&error));
        let fetched = fetched.and_then(|it| check_epoch(epoch, it.leader_epoch).map(|()| it));
        match fetched {
            Ok(fetched) => {
                self.high_watermark = offset(fetched.high_watermark);
                self.last_stable = offset(fetched.last_stable_offset);
                let aborted = fetched.aborted.into_iter();
                self.aborted =
                    aborted.map(|(id, first)| (id.cast_signed(), offset(first))).collect();
                self.log_start = offset(fetched.log_start_offset);
                self.batches = fetched.batches;
            }
            Err(error) => self.error = error.code(),
        }
    }
}

/// Maps an error to a code that consumers expect in a `Fetch` response. Other codes are fatal for
/// some consumers.
fn fetch_error_code(error: &Error) -> ResponseError {
    const KNOWN: [ResponseError; 6] = [
        ResponseError::CorruptMessage,
        ResponseError::OffsetOutOfRange,
        ResponseError::UnknownTopicOrPartition,
        ResponseError::TopicAuthorizationFailed,
        ResponseError::InvalidTopicException,
        ResponseError::UnknownServerError,
    ];
    let code = code(error, ResourceKind::Topic);
    if KNOWN.contains(&code) { code } else { ResponseError::NotLeaderOrFollower }
}

/// Adds the current leader to the partitions for which the client's metadata is stale.
fn with_leaders(call: &RequestContext, mut response: FetchResult) -> FetchResult {
    let stale = [ResponseError::NotLeaderOrFollower, ResponseError::FencedLeaderEpoch];
    let stale = stale.map(|error| error.code());
    let requested = response.topics.iter();
    let requested =
        requested.filter(|topic| topic.partitions.iter().any(|part| stale.contains(&part.error)));
    let names =
        requested.filter(|_| call.version >= 12).map(|topic| topic.resolved_name.clone()).collect();
    let leaders = Leaders::of(&call.session, names);
    let mut leader_nodes = BTreeSet::new();
    for topic in &mut response.topics {
        for part in topic.partitions.iter_mut().filter(|part| stale.contains(&part.error)) {
            part.leader = leaders.get(&topic.resolved_name, part.index.cast_unsigned());
            leader_nodes.extend(part.leader.map(|(node, _)| node));
        }
    }
    FetchResult { endpoints: leaders.endpoints(&leader_nodes), ..response }
}

#[cfg(test)]
mod tests {
    use kontiki_broker::Code;

    use super::*;

    #[test]
    fn a_batch_is_withheld_only_if_it_exists_and_some_room_was_left() {
        let mut part = PartitionResult { last_stable: 3, ..PartitionResult::new(0) };
        let requested = |offset: i64, bytes: i32| {
            RequestedPartition::default().with_fetch_offset(offset).with_partition_max_bytes(bytes)
        };
        assert!(part.lacks_next_batch(&requested(2, 1), 70, 100));
        for (offset, bytes, used) in [(3, 1, 70), (2, 0, 70), (2, 1, 100), (2, 1, 0)] {
            assert!(!part.lacks_next_batch(&requested(offset, bytes), used, 100));
        }
        part.batches.push(Bytes::from_static(b"batch"));
        assert!(!part.lacks_next_batch(&requested(2, 1), 70, 100));
    }

    #[test]
    fn only_a_lost_batch_gets_a_code_that_consumers_report() {
        let code = |kind, code| fetch_error_code(&Error::new(kind, code, ""));
        assert_eq!(code(Kind::Conflict, Code::BATCH_LOST), ResponseError::CorruptMessage);
        assert_eq!(
            code(Kind::Unavailable, Code::BATCH_DAMAGED),
            ResponseError::NotLeaderOrFollower
        );
    }
}
