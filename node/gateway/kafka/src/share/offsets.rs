//! `DescribeShareGroupOffsets`, `AlterShareGroupOffsets` and `DeleteShareGroupOffsets`: the start
//! offsets of share groups, below which no record is waiting.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, ApiKey,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    delete_share_group_offsets_response, describe_share_group_offsets_request,
};
use kontiki_broker::Error;
use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::groups::offsets::Offset;
use kontiki_broker::metadata::TopicSelector;
use uuid::Uuid;

use super::{Refusal, error_fields};
use crate::api::{Api, RequestContext};
use crate::error::code;
use crate::groups::{check_name_bytes, text};

type DeletedTopic = delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
type RequestedGroup = describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;

/// The start offset and the lag in a partition in which a group has no position.
const UNKNOWN: i64 = -1;

fn of_topic(error: &Error) -> Refusal {
    Refusal::new(code(error, ResourceKind::Topic), error)
}

/// Returns the id of a topic, or nil if it is unknown or hidden.
fn topic_id(call: &RequestContext, name: &str) -> Uuid {
    let found = call.session.metadata(TopicSelector::ByName(vec![name.to_owned()])).ok();
    let found = found.and_then(|mut it| it.topics.pop()?.outcome.ok());
    found.map_or_else(Uuid::nil, |(id, _)| call.cluster.topic_id(id))
}

pub(crate) struct DescribeShareGroupOffsets;

impl Api for DescribeShareGroupOffsets {
    const KEY: ApiKey = ApiKey::DescribeShareGroupOffsets;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = DescribeShareGroupOffsetsRequest;
    type Response = DescribeShareGroupOffsetsResponse;

    async fn handle(call: RequestContext, request: Self::Request) -> Self::Response {
        let mut groups = Vec::with_capacity(request.groups.len());
        for group in request.groups {
            let topics = describe(&call, &group).await.map_err(|error| Refusal::of_group(&error));
            let mut entry = DescribedGroup::default().with_group_id(group.group_id);
            (entry.error_code, entry.error_message) = error_fields(&topics);
            groups.push(entry.with_topics(topics.unwrap_or_default()));
        }
        Self::Response::default().with_throttle_time_ms(call.throttle_ms).with_groups(groups)
    }
}

async fn describe(
    call: &RequestContext,
    group: &RequestedGroup,
) -> Result<Vec<DescribedTopic>, Error> {
    let mut named = BTreeMap::<String, BTreeSet<i32>>::new();
    for topic in group.topics.iter().flatten() {
        named.entry(topic.topic_name.to_string()).or_default().extend(&topic.partitions);
    }
    let selects = |topic: &str, partition: u32| {
        group.topics.is_none()
            || named.get(topic).is_some_and(|it| it.contains(&partition.cast_signed()))
    };
    let found = call.session.share_progress(&group.group_id.0, &selects).await?;
    let entry = |index, start, lag| {
        let entry =
            DescribedPartition::default().with_partition_index(index).with_start_offset(start);
        entry.with_lag(if call.version >= 1 { lag } else { UNKNOWN })
    };
    let mut topics = BTreeMap::<String, BTreeMap<i32, DescribedPartition>>::new();
    for (topic, indexes) in named {
        let allowed = call.session.client().may(Right::Describe, ResourceKind::Topic, &topic);
        let (code, reason) = error_fields(&allowed.map_err(|error| of_topic(&error)));
        let unknown = |index| {
            entry(index, UNKNOWN, UNKNOWN).with_error_code(code).with_error_message(reason.clone())
        };
        topics.insert(topic, indexes.into_iter().map(|index| (index, unknown(index))).collect());
    }
    for one in found {
        let index = one.at.partition.cast_signed();
        let known = entry(index, one.start.cast_signed(), one.waiting.cast_signed());
        topics.entry(one.topic).or_default().insert(index, known);
    }
    let described = topics.into_iter().map(|(name, partitions)| {
        let topic = DescribedTopic::default().with_topic_id(topic_id(call, &name));
        topic.with_topic_name(text(name).into()).with_partitions(partitions.into_values().collect())
    });
    Ok(described.collect())
}

pub(crate) struct AlterShareGroupOffsets;

impl Api for AlterShareGroupOffsets {
    const KEY: ApiKey = ApiKey::AlterShareGroupOffsets;
    const VERSIONS: (i16, i16) = (0, 0);
    type Request = AlterShareGroupOffsetsRequest;
    type Response = AlterShareGroupOffsetsResponse;

    async fn handle(call: RequestContext, request: Self::Request) -> Self::Response {
        let mut response = Self::Response::default().with_throttle_time_ms(call.throttle_ms);
        let altered = alter(&call, &request).await;
        (response.error_code, response.error_message) = error_fields(&altered);
        let Ok(results) = altered else { return response };
        let mut results = results.into_iter().map(|it| it.map_err(|error| of_topic(&error)));
        let topics = request.topics.into_iter().map(|topic| {
            let partitions =
                topic.partitions.iter().zip(&mut results).map(|(requested, result)| {
                    let mut entry =
                        AlteredPartition::default().with_partition_index(requested.partition_index);
                    (entry.error_code, entry.error_message) = error_fields(&result);
                    entry
                });
            let entry = AlteredTopic::default().with_partitions(partitions.collect());
            entry
                .with_topic_id(topic_id(&call, &topic.topic_name))
                .with_topic_name(topic.topic_name)
        });
        response.with_responses(topics.collect())
    }
}

async fn alter(
    call: &RequestContext,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<Vec<Result<(), Error>>, Refusal> {
    let sizes = request.topics.iter().map(|it| (it.topic_name.len(), it.partitions.len()));
    check_name_bytes(sizes).map_err(|error| of_topic(&error))?;
    let mut offsets = Vec::new();
    for topic in &request.topics {
        for one in &topic.partitions {
            let negative =
                |_| Refusal::new(ResponseError::InvalidRequest, "a start offset is negative");
            offsets.push(Offset {
                topic: topic.topic_name.to_string(),
                partition: one.partition_index.cast_unsigned(),
                offset: u64::try_from(one.start_offset).map_err(negative)?,
                leader_epoch: None,
                metadata: String::new(),
            });
        }
    }
    let reset = call.session.reset_share_offsets(&request.group_id.0, offsets).await;
    reset.map_err(|error| Refusal::of_group(&error))
}

pub(crate) struct DeleteShareGroupOffsets;

impl Api for DeleteShareGroupOffsets {
    const KEY: ApiKey = ApiKey::DeleteShareGroupOffsets;
    const VERSIONS: (i16, i16) = (0, 0);
    type Request = DeleteShareGroupOffsetsRequest;
    type Response = DeleteShareGroupOffsetsResponse;

    async fn handle(call: RequestContext, request: Self::Request) -> Self::Response {
        let mut response = Self::Response::default().with_throttle_time_ms(call.throttle_ms);
        let names = Vec::from_iter(request.topics.iter().map(|it| it.topic_name.to_string()));
        let deleted = call.session.delete_share_offsets(&request.group_id.0, &names).await;
        let deleted = deleted.map_err(|error| Refusal::of_group(&error));
        (response.error_code, response.error_message) = error_fields(&deleted);
        let topics = names.into_iter().zip(deleted.unwrap_or_default()).map(|(name, result)| {
            let result = result.map_err(|error| of_topic(&error));
            let mut entry = DeletedTopic::default().with_topic_name(text(name).into());
            (entry.error_code, entry.error_message) = error_fields(&result);
            entry.with_topic_id(result.map_or_else(|_| Uuid::nil(), |id| call.cluster.topic_id(id)))
        });
        response.with_responses(topics.collect())
    }
}
