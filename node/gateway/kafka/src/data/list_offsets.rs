//! `ListOffsets`: the earliest and latest offsets, and offset lookup by timestamp.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ApiKey, ListOffsetsRequest, ListOffsetsResponse};
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::offsets::{At, Found, Query};
use kontiki_broker::options::bounds;
use kontiki_broker::{Error, Routing, Session};

use super::check_epoch;
use super::metadata::epoch;
use crate::api::{Api, Call, Order};
use crate::error::code;

pub(crate) struct ListOffsets;

impl Api for ListOffsets {
    const KEY: ApiKey = ApiKey::ListOffsets;
    const VERSIONS: (i16, i16) = (1, 10);
    const ORDER: Order = Order::AtOnce;
    type Request = ListOffsetsRequest;
    type Answer = ListOffsetsResponse;

    async fn call(call: Call, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let mut queries = Vec::new();
        for topic in &request.topics {
            queries.extend(topic.partitions.iter().filter_map(|it| query(&topic.name, it)));
        }
        let mut outcomes = find(&call.session, queries).await.into_iter();
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in request.topics {
            let answer = |asked: &ListOffsetsPartition| match at(asked.timestamp) {
                Some(_) => response(call.version, asked, outcomes.next().unwrap_or_else(missing)),
                // There is no tiered storage, so there is no such offset.
                None => ListOffsetsPartitionResponse::default()
                    .with_partition_index(asked.partition_index),
            };
            let partitions = topic.partitions.iter().map(answer).collect();
            let response = ListOffsetsTopicResponse::default().with_name(topic.name);
            topics.push(response.with_partitions(partitions));
        }
        let throttle_ms = if call.version >= 2 { call.throttle_ms } else { 0 };
        ListOffsetsResponse::default().with_throttle_time_ms(throttle_ms).with_topics(topics)
    }
}

/// Runs the queries, in chunks of the broker's partition limit.
pub(super) async fn find(session: &Session, queries: Vec<Query>) -> Vec<Result<Found, Error>> {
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

/// The fallback for a missing outcome. The broker returns one outcome per query.
pub(super) fn missing() -> Result<Found, Error> {
    Err(Error::internal("no result for a requested partition"))
}

/// Converts a timestamp or negative sentinel into a query; `None` if it is not supported.
fn at(timestamp: i64) -> Option<At> {
    match timestamp {
        // Without transactions or tiered storage, the stable and local variants are the same.
        -1 => Some(At::Latest),
        -2 | -4 => Some(At::Earliest),
        -3 => Some(At::Newest),
        time if time >= 0 => Some(At::Timestamp(time)),
        _ => None,
    }
}

fn query(topic: &str, asked: &ListOffsetsPartition) -> Option<Query> {
    // A negative index wraps to a partition number that does not exist.
    let partition = asked.partition_index.cast_unsigned();
    Some(Query { topic: topic.to_owned(), partition, at: at(asked.timestamp)? })
}

fn response(
    version: i16,
    asked: &ListOffsetsPartition,
    outcome: Result<Found, Error>,
) -> ListOffsetsPartitionResponse {
    let response =
        ListOffsetsPartitionResponse::default().with_partition_index(asked.partition_index);
    let found = outcome.map_err(|error| retried(code(&error, Thing::Topic)));
    let found = found.and_then(|found| {
        check_epoch(asked.current_leader_epoch, found.leader_epoch).map(|()| found)
    });
    let found = match found {
        Ok(found) => found,
        Err(error) => return response.with_error_code(error.code()),
    };
    // Only the latest offset gets the current epoch: records may be from earlier epochs, and
    // clients compare positions by epoch first.
    let is_end = at(asked.timestamp) == Some(At::Latest);
    let epoch = if version >= 4 && is_end { epoch(found.leader_epoch) } else { -1 };
    let Some((offset, timestamp_ms)) = found.offset else { return response };
    response
        .with_offset(i64::try_from(offset).unwrap_or(i64::MAX))
        .with_timestamp(timestamp_ms.unwrap_or(-1))
        .with_leader_epoch(epoch)
}

/// Replaces transient error codes that clients do not expect here with one that they retry.
pub(super) fn retried(error: ResponseError) -> ResponseError {
    const UNKNOWN_HERE: [ResponseError; 3] = [
        ResponseError::ThrottlingQuotaExceeded,
        ResponseError::NotEnoughReplicas,
        ResponseError::RequestTimedOut,
    ];
    if UNKNOWN_HERE.contains(&error) { ResponseError::NotLeaderOrFollower } else { error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_times_are_places() {
        let places = [-1, -2, -3, -4, -5, 0].map(at);
        let [latest, earliest, newest, local, tiered, time] = places;
        assert_eq!((latest, earliest, local), (Some(At::Latest), Some(At::Earliest), earliest));
        assert_eq!((newest, tiered, time), (Some(At::Newest), None, Some(At::Timestamp(0))));
    }
}
