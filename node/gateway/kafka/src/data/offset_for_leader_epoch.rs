//! `OffsetForLeaderEpoch`: returns the end offset of a leader epoch. Clients use it to detect log
//! truncation. Only a restore loses records that a client has read, so all other epochs end at the
//! high watermark.

use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{ApiKey, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use kontiki_broker::Error;
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::offsets::{FoundOffset, OffsetSpec, Query};

use super::check_epoch;
use super::list_offsets::{missing_outcome, query_offsets, retryable_code};
use crate::api::{Api, RequestContext};
use crate::error::code;

pub(crate) struct OffsetForLeaderEpoch;

impl Api for OffsetForLeaderEpoch {
    const KEY: ApiKey = ApiKey::OffsetForLeaderEpoch;
    const VERSIONS: (i16, i16) = (2, 4);
    type Request = OffsetForLeaderEpochRequest;
    type Response = OffsetForLeaderEpochResponse;

    async fn handle(
        call: RequestContext,
        request: OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let mut queries = Vec::new();
        for topic in &request.topics {
            for requested in &topic.partitions {
                let of = |at| Query {
                    topic: topic.topic.to_string(),
                    partition: requested.partition.cast_unsigned(),
                    at,
                };
                // Also query the latest offset, because its result includes the current leader
                // epoch.
                let epoch = u64::try_from(requested.leader_epoch);
                let end = epoch.map_or(OffsetSpec::Latest, OffsetSpec::EpochEnd);
                queries.extend([of(OffsetSpec::Latest), of(end)]);
            }
        }
        let mut outcomes = query_offsets(&call.session, queries).await.into_iter();
        let mut next = || outcomes.next().unwrap_or_else(missing_outcome);
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in request.topics {
            let partition_response =
                |requested: &OffsetForLeaderPartition| response(requested, next(), next());
            let partitions = topic.partitions.iter().map(partition_response).collect();
            let response = OffsetForLeaderTopicResult::default().with_topic(topic.topic);
            topics.push(response.with_partitions(partitions));
        }
        OffsetForLeaderEpochResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_topics(topics)
    }
}

fn response(
    requested: &OffsetForLeaderPartition,
    latest: Result<FoundOffset, Error>,
    end: Result<FoundOffset, Error>,
) -> EpochEndOffset {
    let response = EpochEndOffset::default().with_partition(requested.partition);
    let found = latest.and_then(|latest| Ok((latest, end?)));
    let found = found.map_err(|error| retryable_code(code(&error, ResourceKind::Topic)));
    let found = found.and_then(|(latest, end)| {
        // An empty partition has no epochs, so use its latest offset. Without an end offset,
        // clients would assume log truncation and reset their position.
        let offset = end.offset.or(latest.offset);
        let leader_epoch = end.leader_epoch.min(latest.leader_epoch);
        let end = FoundOffset { offset, leader_epoch, ..end };
        check_epoch(requested.current_leader_epoch, latest.leader_epoch).map(|()| end)
    });
    match found {
        // Epoch 0, that of restored records, is valid here. On -1, clients reset their position.
        Ok(FoundOffset { offset: Some((end, _)), leader_epoch, .. }) => response
            .with_leader_epoch(i32::try_from(leader_epoch).unwrap_or(i32::MAX))
            .with_end_offset(i64::try_from(end).unwrap_or(i64::MAX)),
        Ok(_) => response,
        Err(error) => response.with_error_code(error.code()),
    }
}
