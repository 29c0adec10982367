//! `AlterPartitionReassignments`: moves partitions to other nodes. All partitions of a shard move
//! together.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ApiKey,
};
use kontiki_broker::Session;
use kontiki_broker::cluster::ShardDescription;
use kontiki_broker::metadata::TopicSelector;
use kontiki_storage::id::NodeId;

use super::{AdminError, error_fields};
use crate::api::{Api, RequestContext};

pub(crate) struct AlterPartitionReassignments;

/// The target replicas of a partition; `None` cancels the reassignment in progress.
type TargetReplicas = Option<BTreeSet<NodeId>>;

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

fn target_replicas(partition: &ReassignablePartition) -> TargetReplicas {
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
    let mut targets: BTreeMap<u32, BTreeSet<TargetReplicas>> = BTreeMap::new();
    let mut requested = Vec::with_capacity(topics.len());
    for (topic, found) in request.topics.iter().zip(topics) {
        let (_, known) = found.outcome.unwrap_or_default();
        let shard_of = |partition: &ReassignablePartition| {
            let number = usize::try_from(partition.partition_index).ok()?;
            Some(known.get(number)?.shard)
        };
        let of_topic: Vec<Option<u32>> = topic.partitions.iter().map(shard_of).collect();
        for (partition, shard) in topic.partitions.iter().zip(&of_topic) {
            if let Some(shard) = shard {
                targets.entry(*shard).or_default().insert(target_replicas(partition));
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

async fn reassign_shard(
    session: &Session,
    shard: &ShardDescription,
    targets: BTreeSet<TargetReplicas>,
) -> Result<(), AdminError> {
    let number = shard.shard;
    let invalid_assignment =
        |reason: String| AdminError::new(ResponseError::InvalidReplicaAssignment, reason);
    let mut targets = targets.into_iter();
    let (Some(target), None) = (targets.next(), targets.next()) else {
        return Err(invalid_assignment(format!(
            "all partitions of shard {number} move together: specify the same replicas for each of \
             them"
        )));
    };
    let nodes: Vec<NodeId> = match target {
        None if shard.moving.is_empty() => {
            let reason =
                format!("no reassignment is in progress for this partition (shard {number})");
            return Err(AdminError::new(ResponseError::NoReassignmentInProgress, reason));
        }
        None => shard.voters.clone(),
        Some(nodes) if nodes.len() != shard.replicas_wanted as usize => {
            let (requested, expected) = (nodes.len(), shard.replicas_wanted);
            let reason = format!(
                "invalid replica count {requested}: all partitions in this cluster have {expected} \
                 replicas"
            );
            return Err(AdminError::new(ResponseError::InvalidReplicationFactor, reason));
        }
        Some(nodes) => nodes.into_iter().collect(),
    };
    let moved = session.move_shard(number, nodes).await;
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
