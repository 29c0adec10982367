//! `AlterPartitionReassignments`: moves partitions to other nodes. All partitions of a shard move
//! together, and the first of them in the request determines its preferred leader.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ApiKey,
};
use kontiki_broker::cluster::ShardDescription;
use kontiki_broker::metadata::TopicSelector;
use kontiki_broker::{ReplicaOrder, Session};
use kontiki_storage::id::{NodeId, TopicId};

use super::{AdminError, error_fields};
use crate::api::{Api, RequestContext};

pub(crate) struct AlterPartitionReassignments;

/// A partition's topic, number and target replicas; `None` cancels the reassignment in progress.
type Target = (TopicId, u32, Option<Vec<NodeId>>);

impl Api for AlterPartitionReassignments {
    const KEY: ApiKey = ApiKey::AlterPartitionReassignments;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = AlterPartitionReassignmentsRequest;
    type Response = AlterPartitionReassignmentsResponse;

    async fn handle(
        call: RequestContext,
        request: AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        let response =
            AlterPartitionReassignmentsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let moved = move_shards(&call.session, &request).await;
        let (code, reason) = error_fields(&moved);
        let response = response.with_error_code(code).with_error_message(reason);
        let Ok(moved) = moved else { return response };
        let topics = request.topics.into_iter().zip(moved).map(|(topic, outcomes)| {
            let partitions = topic.partitions.iter().zip(outcomes).map(|(partition, outcome)| {
                let (code, reason) = error_fields(&outcome);
                ReassignablePartitionResponse::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code)
                    .with_error_message(reason)
            });
            let partitions = partitions.collect();
            ReassignableTopicResponse::default().with_name(topic.name).with_partitions(partitions)
        });
        response.with_responses(topics.collect())
    }
}

fn target_replicas(partition: &ReassignablePartition) -> Option<Vec<NodeId>> {
    let nodes = partition.replicas.as_ref()?;
    Some(nodes.iter().map(|node| NodeId(node.0.cast_unsigned())).collect())
}

/// Moves the shards of the requested partitions. Returns one outcome per partition, by topic.
async fn move_shards(
    session: &Session,
    request: &AlterPartitionReassignmentsRequest,
) -> Result<Vec<Vec<Result<(), AdminError>>>, AdminError> {
    let names = request.topics.iter().map(|topic| topic.name.to_string()).collect();
    let topics =
        session.metadata(TopicSelector::ByName(names)).map_err(AdminError::of_cluster)?.topics;
    let shards = session.describe_cluster().await.map_err(AdminError::of_cluster)?.shards;
    let mut targets: BTreeMap<u32, Vec<Target>> = BTreeMap::new();
    let mut requested = Vec::with_capacity(topics.len());
    for (topic, found) in request.topics.iter().zip(topics) {
        let (id, known) = found.outcome.unwrap_or_default();
        let shard_of = |partition: &ReassignablePartition| {
            let number = usize::try_from(partition.partition_index).ok()?;
            Some(known.get(number)?.shard)
        };
        let of_topic: Vec<Option<u32>> = topic.partitions.iter().map(shard_of).collect();
        for (partition, shard) in topic.partitions.iter().zip(&of_topic) {
            if let Some(shard) = shard {
                let number = partition.partition_index.cast_unsigned();
                let target = (TopicId(id), number, target_replicas(partition));
                targets.entry(*shard).or_default().push(target);
            }
        }
        requested.push(of_topic);
    }
    let mut outcomes = BTreeMap::new();
    for (number, targets) in targets {
        let shard = shards.iter().find(|shard| shard.shard.0 == number);
        let outcome = match shard {
            Some(shard) => reassign_shard(session, shard, targets).await,
            None => Err(unknown_partition()),
        };
        outcomes.insert(number, outcome);
    }
    let outcome = |shard: Option<u32>| {
        shard
            .and_then(|shard| outcomes.get(&shard).cloned())
            .unwrap_or_else(|| Err(unknown_partition()))
    };
    Ok(requested.into_iter().map(|topic| topic.into_iter().map(outcome).collect()).collect())
}

fn unknown_partition() -> AdminError {
    AdminError::new(ResponseError::UnknownTopicOrPartition, "partition does not exist")
}

fn invalid_assignment(reason: String) -> AdminError {
    AdminError::new(ResponseError::InvalidReplicaAssignment, reason)
}

/// Combines the targets of a shard's partitions. Returns `None` if they cancel the reassignment.
fn order_of(
    shard: &ShardDescription,
    targets: Vec<Target>,
) -> Result<Option<ReplicaOrder>, AdminError> {
    let sorted = |(.., nodes): &Target| {
        let mut nodes = nodes.clone()?;
        nodes.sort_unstable();
        Some(nodes)
    };
    let mut distinct = targets.iter().map(sorted).collect::<BTreeSet<_>>().into_iter();
    let (Some(nodes), None) = (distinct.next(), distinct.next()) else {
        return Err(invalid_assignment(format!(
            "all partitions of shard {} move together: specify the same replicas for each of them",
            shard.shard
        )));
    };
    let Some(nodes) = nodes else { return Ok(None) };
    if nodes.is_empty() || !nodes.is_sorted_by(|one, next| one < next) {
        return Err(invalid_assignment("specify at least one replica, and none twice".to_owned()));
    }
    if nodes.len() != shard.replicas_wanted as usize {
        let (requested, expected) = (nodes.len(), shard.replicas_wanted);
        let reason = format!(
            "invalid replica count {requested}: all partitions in this cluster have {expected} \
             replicas"
        );
        return Err(AdminError::new(ResponseError::InvalidReplicationFactor, reason));
    }
    let mut order = ReplicaOrder::default();
    for (topic, partition, nodes) in targets {
        let nodes = nodes.unwrap_or_default();
        if order.nodes.is_empty() {
            order.nodes.clone_from(&nodes);
        }
        order.partitions.entry(topic).or_default().insert(partition, nodes);
    }
    Ok(Some(order))
}

async fn reassign_shard(
    session: &Session,
    shard: &ShardDescription,
    targets: Vec<Target>,
) -> Result<(), AdminError> {
    let (number, order) = (shard.shard, order_of(shard, targets)?);
    let moved = match order {
        Some(order) => session.reassign_shard(number, order).await,
        None if !shard.is_reassigning() => {
            let reason =
                format!("no reassignment is in progress for this partition (shard {number})");
            return Err(AdminError::new(ResponseError::NoReassignmentInProgress, reason));
        }
        None => session.move_shard(number, shard.voters.clone()).await,
    };
    moved.map_err(|error| {
        let rejection = AdminError::of_cluster(error);
        let node_errors = [ResponseError::InvalidRequest, ResponseError::UnknownTopicOrPartition];
        if node_errors.contains(&rejection.code) {
            invalid_assignment(rejection.message)
        } else {
            rejection
        }
    })
}
