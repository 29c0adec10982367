//! `ListPartitionReassignments`: the partitions that are being moved to other nodes.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::list_partition_reassignments_request as request;
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    ApiKey, BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use kontiki_broker::Session;
use kontiki_broker::cluster::ShardDescription;
use kontiki_broker::metadata::{TopicInfo, TopicSelector};
use kontiki_storage::id::NodeId;

use super::{AdminError, error_fields};
use crate::api::{Api, RequestContext};
use crate::data::metadata::broker_id;
use crate::groups::text;

pub(crate) struct ListPartitionReassignments;

impl Api for ListPartitionReassignments {
    const KEY: ApiKey = ApiKey::ListPartitionReassignments;
    const VERSIONS: (i16, i16) = (0, 0);
    type Request = ListPartitionReassignmentsRequest;
    type Response = ListPartitionReassignmentsResponse;

    async fn handle(
        call: RequestContext,
        request: ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let response =
            ListPartitionReassignmentsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let found = find(&call.session, request.topics.as_deref()).await;
        let (code, reason) = error_fields(&found);
        let response = response.with_error_code(code).with_error_message(reason);
        response.with_topics(found.unwrap_or_default())
    }
}

async fn find(
    session: &Session,
    requested: Option<&[request::ListPartitionReassignmentsTopics]>,
) -> Result<Vec<OngoingTopicReassignment>, AdminError> {
    let shards = session.describe_cluster().await.map_err(AdminError::of_cluster)?.shards;
    let moving = shards.iter().filter(|shard| shard.is_reassigning());
    let moving: BTreeMap<u32, &ShardDescription> =
        moving.map(|shard| (shard.shard.0, shard)).collect();
    if moving.is_empty() {
        return Ok(Vec::new());
    }
    let mut numbers: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    for topic in requested.unwrap_or_default() {
        numbers.entry(topic.name.to_string()).or_default().extend(&topic.partition_indexes);
    }
    let found = session.metadata(TopicSelector::WithoutQueues).map_err(AdminError::of_cluster)?;
    let result = found.topics.into_iter().filter_map(|topic| {
        let numbers = if requested.is_some() { Some(numbers.get(&topic.topic)?) } else { None };
        let is_requested = |number: i32| numbers.is_none_or(|it| it.contains(&number));
        topic_reassignment(topic, &moving, is_requested)
    });
    Ok(result.collect())
}

fn topic_reassignment(
    topic: TopicInfo,
    moving: &BTreeMap<u32, &ShardDescription>,
    is_requested: impl Fn(i32) -> bool,
) -> Option<OngoingTopicReassignment> {
    let (_, partitions) = topic.outcome.ok()?;
    let partitions = partitions.into_iter().filter_map(|partition| {
        let number = partition.partition.cast_signed();
        let shard = moving.get(&partition.shard).filter(|_| is_requested(number))?;
        Some(shard_reassignment(shard).with_partition_index(number))
    });
    let partitions: Vec<OngoingPartitionReassignment> = partitions.collect();
    let result = OngoingTopicReassignment::default().with_name(text(topic.topic).into());
    (!partitions.is_empty()).then(|| result.with_partitions(partitions))
}

/// Describes the move of a shard's replicas as a Kafka reassignment. Of the nodes involved, current
/// voters are reported as being removed, and the others as being added.
fn shard_reassignment(shard: &ShardDescription) -> OngoingPartitionReassignment {
    let brokers = |nodes: &mut dyn Iterator<Item = NodeId>| -> Vec<BrokerId> {
        let distinct: BTreeSet<NodeId> = nodes.collect();
        distinct.into_iter().map(|node| broker_id(node.0)).collect()
    };
    let (voters, moving) = (&shard.voters, &shard.moving);
    let is_leaving = |node: &NodeId| voters.contains(node);
    OngoingPartitionReassignment::default()
        .with_replicas(brokers(&mut voters.iter().chain(moving).copied()))
        .with_adding_replicas(brokers(&mut moving.iter().copied().filter(|node| !is_leaving(node))))
        .with_removing_replicas(brokers(&mut moving.iter().copied().filter(is_leaving)))
}
