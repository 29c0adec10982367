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
use kontiki_broker::metadata::{TopicInfo, Which};
use kontiki_storage::id::NodeId;

use super::{Refusal, told};
use crate::api::{Api, Call};
use crate::data::metadata::broker;
use crate::groups::text;

pub(crate) struct ListPartitionReassignments;

impl Api for ListPartitionReassignments {
    const KEY: ApiKey = ApiKey::ListPartitionReassignments;
    const VERSIONS: (i16, i16) = (0, 0);
    type Request = ListPartitionReassignmentsRequest;
    type Answer = ListPartitionReassignmentsResponse;

    async fn call(
        call: Call,
        request: ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let answer =
            ListPartitionReassignmentsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let found = find(&call.session, request.topics.as_deref()).await;
        let (code, why) = told(&found);
        let answer = answer.with_error_code(code).with_error_message(why);
        answer.with_topics(found.unwrap_or_default())
    }
}

async fn find(
    session: &Session,
    wanted: Option<&[request::ListPartitionReassignmentsTopics]>,
) -> Result<Vec<OngoingTopicReassignment>, Refusal> {
    let shards = session.describe_cluster().await.map_err(Refusal::of_cluster)?.shards;
    let moving = shards.iter().filter(|shard| !shard.moving.is_empty());
    let moving: BTreeMap<u32, &ShardDescription> =
        moving.map(|shard| (shard.shard.0, shard)).collect();
    if moving.is_empty() {
        return Ok(Vec::new());
    }
    let topics = session.metadata(Which::All).map_err(Refusal::of_cluster)?.topics;
    let shown = topics.into_iter().filter(|topic| !topic.is_queue).filter_map(|topic| {
        let numbers = match wanted {
            Some(wanted) => Some(wanted.iter().find(|one| *one.name.0 == topic.topic)?),
            None => None,
        };
        let is_wanted = |number: i32| numbers.is_none_or(|n| n.partition_indexes.contains(&number));
        of_topic(topic, &moving, is_wanted)
    });
    Ok(shown.collect())
}

fn of_topic(
    topic: TopicInfo,
    moving: &BTreeMap<u32, &ShardDescription>,
    is_wanted: impl Fn(i32) -> bool,
) -> Option<OngoingTopicReassignment> {
    let (_, partitions) = topic.outcome.ok()?;
    let partitions = partitions.into_iter().filter_map(|partition| {
        let number = partition.partition.cast_signed();
        let shard = moving.get(&partition.shard).filter(|_| is_wanted(number))?;
        Some(of_shard(shard).with_partition_index(number))
    });
    let partitions: Vec<OngoingPartitionReassignment> = partitions.collect();
    let shown = OngoingTopicReassignment::default().with_name(text(topic.topic).into());
    (!partitions.is_empty()).then(|| shown.with_partitions(partitions))
}

/// Describes a shard's reassignment: moving nodes that are not voters yet are being added; those
/// that are still voters are being removed.
fn of_shard(shard: &ShardDescription) -> OngoingPartitionReassignment {
    let brokers = |nodes: &mut dyn Iterator<Item = NodeId>| -> Vec<BrokerId> {
        let distinct: BTreeSet<NodeId> = nodes.collect();
        distinct.into_iter().map(|node| broker(node.0)).collect()
    };
    let (voters, moving) = (&shard.voters, &shard.moving);
    let leaves = |node: &NodeId| voters.contains(node);
    OngoingPartitionReassignment::default()
        .with_replicas(brokers(&mut voters.iter().chain(moving).copied()))
        .with_adding_replicas(brokers(&mut moving.iter().copied().filter(|node| !leaves(node))))
        .with_removing_replicas(brokers(&mut moving.iter().copied().filter(leaves)))
}
