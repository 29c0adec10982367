//! `OffsetForLeaderEpoch`: the end offset of a leader epoch. Clients use it after a leader change
//! to detect log truncation, which never affects records that they have read here.

use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{ApiKey, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use kontiki_broker::Error;
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::offsets::{At, Found, Query};

use super::check_epoch;
use super::list_offsets::{find, missing, retried};
use super::metadata::epoch;
use crate::api::{Api, Call, Order};
use crate::error::code;

pub(crate) struct OffsetForLeaderEpoch;

impl Api for OffsetForLeaderEpoch {
    const KEY: ApiKey = ApiKey::OffsetForLeaderEpoch;
    const VERSIONS: (i16, i16) = (2, 4);
    const ORDER: Order = Order::AtOnce;
    type Request = OffsetForLeaderEpochRequest;
    type Answer = OffsetForLeaderEpochResponse;

    async fn call(
        call: Call,
        request: OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let mut queries = Vec::new();
        for topic in &request.topics {
            for asked in &topic.partitions {
                let of = |at| Query {
                    topic: topic.topic.to_string(),
                    partition: asked.partition.cast_unsigned(),
                    at,
                };
                // The first query provides the current leader epoch.
                let wanted = u64::try_from(asked.leader_epoch).unwrap_or(0);
                queries.extend([of(At::Latest), of(At::EpochEnd(wanted))]);
            }
        }
        let mut outcomes = find(&call.session, queries).await.into_iter();
        let mut next = || outcomes.next().unwrap_or_else(missing);
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in request.topics {
            let answer = |asked: &OffsetForLeaderPartition| response(asked, next(), next());
            let partitions = topic.partitions.iter().map(answer).collect();
            let response = OffsetForLeaderTopicResult::default().with_topic(topic.topic);
            topics.push(response.with_partitions(partitions));
        }
        OffsetForLeaderEpochResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_topics(topics)
    }
}

fn response(
    asked: &OffsetForLeaderPartition,
    latest: Result<Found, Error>,
    end: Result<Found, Error>,
) -> EpochEndOffset {
    let response = EpochEndOffset::default().with_partition(asked.partition);
    let found = latest.and_then(|latest| Ok((latest, end?)));
    let found = found.map_err(|error| retried(code(&error, Thing::Topic)));
    let found = found.and_then(|(latest, end)| {
        // An empty partition has no epochs. Clients would treat a missing end offset as log
        // truncation and reset their position.
        let end = Found { offset: end.offset.or(latest.offset), ..end };
        check_epoch(asked.current_leader_epoch, latest.leader_epoch).map(|()| end)
    });
    match found {
        Ok(Found { offset: Some((end, _)), leader_epoch }) => response
            .with_leader_epoch(epoch(leader_epoch))
            .with_end_offset(i64::try_from(end).unwrap_or(i64::MAX)),
        Ok(_) => response,
        Err(error) => response.with_error_code(error.code()),
    }
}
