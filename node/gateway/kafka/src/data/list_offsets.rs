//! `ListOffsets`: the earliest and latest offsets, and offset lookup by timestamp.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ApiKey, ListOffsetsRequest, ListOffsetsResponse};
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::offsets::{FoundOffset, OffsetSpec, Query};
use kontiki_broker::options::bounds;
use kontiki_broker::{Error, Routing, Session};

use super::metadata::epoch_of_leader;
use super::{READ_COMMITTED, check_epoch};
use crate::api::{Api, RequestContext};
use crate::error::code;

/// The replica ID of a consumer. As in Kafka, the isolation level is ignored with any other.
const CONSUMER_REPLICA_ID: i32 = -1;

pub(crate) struct ListOffsets;

impl Api for ListOffsets {
    const KEY: ApiKey = ApiKey::ListOffsets;
    /// Version 11 only adds the timestamp -6, the earliest offset that awaits a tiered upload.
    const VERSIONS: (i16, i16) = (1, 11);
    const CODEC_VERSION_MAX: i16 = 10;
    type Request = ListOffsetsRequest;
    type Response = ListOffsetsResponse;

    async fn handle(call: RequestContext, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let read_committed = request.isolation_level == READ_COMMITTED
            && request.replica_id.0 == CONSUMER_REPLICA_ID;
        let mut queries = Vec::new();
        for topic in &request.topics {
            queries.extend(topic.partitions.iter().map(|it| query(&topic.name, it)));
        }
        let mut outcomes = query_offsets(&call.session, queries).await.into_iter();
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in request.topics {
            let partition_response = |requested: &ListOffsetsPartition| {
                let outcome = outcomes.next().unwrap_or_else(missing_outcome);
                let outcome = outcome.map(|found| match parse_timestamp(requested.timestamp) {
                    Some(at) if read_committed => found.read_committed(at),
                    Some(_) => found,
                    // The request asks for an unsupported special offset, such as one in tiered
                    // storage. Report that there is none.
                    None => FoundOffset { offset: None, ..found },
                });
                response(call.version, requested, outcome)
            };
            let partitions = topic.partitions.iter().map(partition_response).collect();
            let response = ListOffsetsTopicResponse::default().with_name(topic.name);
            topics.push(response.with_partitions(partitions));
        }
        let throttle_ms = if call.version >= 2 { call.throttle_ms } else { 0 };
        ListOffsetsResponse::default().with_throttle_time_ms(throttle_ms).with_topics(topics)
    }
}

/// Runs the queries, in chunks of the broker's partition limit.
pub(super) async fn query_offsets(
    session: &Session,
    queries: Vec<Query>,
) -> Vec<Result<FoundOffset, Error>> {
    let mut outcomes = Vec::with_capacity(queries.len());
    for part in queries.chunks(bounds::PARTITIONS_MAX) {
        // This request is rare, so forward it instead of redirecting the client.
        match session.list_offsets(part.to_vec(), Routing::Forward).await {
            Ok(found) => outcomes.extend(found),
            Err(error) => outcomes.extend(vec![Err(error); part.len()]),
        }
    }
    outcomes
}

/// Returns the error to use if the broker returned no result for an offset query, which should not
/// happen.
pub(super) fn missing_outcome() -> Result<FoundOffset, Error> {
    Err(Error::internal("no result for a requested partition"))
}

/// Converts a timestamp or negative sentinel into a query; `None` if it is not supported.
fn parse_timestamp(timestamp: i64) -> Option<OffsetSpec> {
    match timestamp {
        // Kafka's special timestamps. There is no tiered storage, so -4 (earliest local offset)
        // means the same as -2 (earliest offset).
        -1 => Some(OffsetSpec::Latest),
        -2 | -4 => Some(OffsetSpec::Earliest),
        -3 => Some(OffsetSpec::Newest),
        time if time >= 0 => Some(OffsetSpec::Timestamp(time)),
        _ => None,
    }
}

fn query(topic: &str, requested: &ListOffsetsPartition) -> Query {
    // A negative index wraps to a partition number that does not exist.
    let partition = requested.partition_index.cast_unsigned();
    // An unsupported offset is queried too, to report an unknown or denied partition.
    let at = parse_timestamp(requested.timestamp).unwrap_or(OffsetSpec::Latest);
    Query { topic: topic.to_owned(), partition, at }
}

fn response(
    version: i16,
    requested: &ListOffsetsPartition,
    outcome: Result<FoundOffset, Error>,
) -> ListOffsetsPartitionResponse {
    let response =
        ListOffsetsPartitionResponse::default().with_partition_index(requested.partition_index);
    let found = outcome.map_err(|error| retryable_code(code(&error, ResourceKind::Topic)));
    let found = found.and_then(|found| {
        check_epoch(requested.current_leader_epoch, found.leader_epoch).map(|()| found)
    });
    let found = match found {
        Ok(found) => found,
        Err(error) => return response.with_error_code(error.code()),
    };
    let Some((offset, timestamp_ms)) = found.offset else { return response };
    // Only the high watermark is known to belong to the current leader epoch. For other offsets,
    // report no epoch (-1), because a wrong one would mislead clients.
    let is_end = parse_timestamp(requested.timestamp) == Some(OffsetSpec::Latest)
        && found.last_stable_offset != Some(offset);
    let epoch = if version >= 4 && is_end { epoch_of_leader(found.leader_epoch) } else { -1 };
    response
        .with_offset(i64::try_from(offset).unwrap_or(i64::MAX))
        .with_timestamp(timestamp_ms.unwrap_or(-1))
        .with_leader_epoch(epoch)
}

/// Replaces transient error codes that clients do not expect here with one that they retry.
pub(super) fn retryable_code(error: ResponseError) -> ResponseError {
    const UNEXPECTED: [ResponseError; 3] = [
        ResponseError::ThrottlingQuotaExceeded,
        ResponseError::NotEnoughReplicas,
        ResponseError::RequestTimedOut,
    ];
    if UNEXPECTED.contains(&error) { ResponseError::NotLeaderOrFollower } else { error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_timestamps_select_special_offsets() {
        let positions = [-1, -2, -3, -4, -5, 0].map(parse_timestamp);
        let [latest, earliest, newest, local, tiered, time] = positions;
        assert_eq!(
            (latest, earliest, local),
            (Some(OffsetSpec::Latest), Some(OffsetSpec::Earliest), earliest)
        );
        assert_eq!(
            (newest, tiered, time),
            (Some(OffsetSpec::Newest), None, Some(OffsetSpec::Timestamp(0)))
        );
    }
}
