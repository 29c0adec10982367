//! `OffsetFetch`: returns the committed offsets of a group.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{ApiKey, OffsetFetchRequest, OffsetFetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::Error;
use kontiki_broker::groups::coordinator::{Committer, CoordinatorRequest, Partitions};
use kontiki_broker::groups::offsets::Position;

use super::error::code;
use super::{optional_string, text};
use crate::api::{Api, RequestContext};

pub(crate) struct OffsetFetch;

/// Requested topics with their partition numbers; `None`: all committed offsets.
type RequestedPartitions = Option<Vec<(TopicName, Vec<i32>)>>;

impl Api for OffsetFetch {
    const KEY: ApiKey = ApiKey::OffsetFetch;
    const VERSIONS: (i16, i16) = (1, 9);
    type Request = OffsetFetchRequest;
    type Response = OffsetFetchResponse;

    async fn handle(call: RequestContext, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let response = OffsetFetchResponse::default().with_throttle_time_ms(call.throttle_ms);
        if call.version >= 8 {
            let mut groups = Vec::with_capacity(request.groups.len());
            for group in request.groups {
                groups.push(fetch_group(&call, group).await);
            }
            return response.with_groups(groups);
        }
        let requested = request.topics.map(|topics| {
            topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect()
        });
        match read(&call, &request.group_id.0, &requested).await {
            Ok(found) => {
                let topics = found.into_iter().map(|(name, positions)| {
                    let partitions = positions.into_iter().map(legacy_partition).collect();
                    OffsetFetchResponseTopic::default().with_name(name).with_partitions(partitions)
                });
                response.with_topics(topics.collect())
            }
            Err(error) => {
                let error_code = code(&error).code();
                // Version 1 has error codes only per partition.
                let topics = requested.into_iter().flatten().map(|(name, numbers)| {
                    let failed = |number: i32| {
                        OffsetFetchResponsePartition::default()
                            .with_partition_index(number)
                            .with_committed_offset(-1)
                            .with_metadata(Some(text("")))
                            .with_error_code(error_code)
                    };
                    let partitions = numbers.into_iter().map(failed).collect();
                    OffsetFetchResponseTopic::default().with_name(name).with_partitions(partitions)
                });
                let topics = topics.collect();
                response.with_topics(topics).with_error_code(if call.version >= 2 {
                    error_code
                } else {
                    0
                })
            }
        }
    }
}

async fn fetch_group(
    call: &RequestContext,
    group: OffsetFetchRequestGroup,
) -> OffsetFetchResponseGroup {
    let response = OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone());
    let requested = group.topics.map(|topics| {
        topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect()
    });
    if let Ok(epoch) = u32::try_from(group.member_epoch) {
        // Check the member's epoch by committing an empty list of offsets, so that a stale member
        // gets an error.
        let member = optional_string(&group.member_id).unwrap_or_default();
        let by = Committer { member, epoch: Some(epoch), ..Committer::default() };
        let request = CoordinatorRequest::Commit { by, partitions: Partitions::default() };
        if let Err(error) =
            call.session.group_request(&group.group_id.0, request, call.session.routing()).await
        {
            return response.with_error_code(code(&error).code());
        }
    }
    match read(call, &group.group_id.0, &requested).await {
        Ok(found) => {
            let topics = found.into_iter().map(|(name, positions)| {
                let partitions = positions.into_iter().map(partition).collect();
                OffsetFetchResponseTopics::default().with_name(name).with_partitions(partitions)
            });
            response.with_topics(topics.collect())
        }
        Err(error) => response.with_error_code(code(&error).code()),
    }
}

/// Returns the committed offsets by topic, in request order.
async fn read(
    call: &RequestContext,
    group: &StrBytes,
    requested: &RequestedPartitions,
) -> Result<Vec<(TopicName, Vec<Position>)>, Error> {
    let named = requested.as_ref().map(|topics| {
        let each = topics.iter().flat_map(|(name, numbers)| {
            numbers.iter().map(|number| (name.to_string(), number.cast_unsigned()))
        });
        each.collect()
    });
    let mut found =
        call.session.committed_offsets(group, named, call.session.routing()).await?.into_iter();
    if let Some(topics) = requested {
        let each = topics
            .iter()
            .map(|(name, numbers)| (name.clone(), found.by_ref().take(numbers.len()).collect()));
        return Ok(each.collect());
    }
    let mut topics: BTreeMap<String, Vec<Position>> = BTreeMap::new();
    for position in found {
        topics.entry(position.topic.clone()).or_default().push(position);
    }
    Ok(topics.into_iter().map(|(name, positions)| (text(name).into(), positions)).collect())
}

/// Returns partition, offset, leader epoch and metadata; -1 if nothing is committed.
fn position_fields(position: Position) -> (i32, i64, i32, Option<StrBytes>) {
    let number = position.partition.cast_signed();
    let Some(committed) = position.committed else { return (number, -1, -1, Some(text(""))) };
    let offset = i64::try_from(committed.offset).unwrap_or(i64::MAX);
    let epoch = committed.leader_epoch.map_or(-1, u32::cast_signed);
    (number, offset, epoch, Some(text(committed.metadata)))
}

fn partition(position: Position) -> OffsetFetchResponsePartitions {
    let (number, offset, epoch, metadata) = position_fields(position);
    OffsetFetchResponsePartitions::default()
        .with_partition_index(number)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch)
        .with_metadata(metadata)
}

fn legacy_partition(position: Position) -> OffsetFetchResponsePartition {
    let (number, offset, epoch, metadata) = position_fields(position);
    OffsetFetchResponsePartition::default()
        .with_partition_index(number)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch)
        .with_metadata(metadata)
}
