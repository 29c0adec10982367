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
use kontiki_broker::metadata::Which;
use kontiki_storage::id::NodeId;

use super::{Refusal, told};
use crate::api::{Api, Call};

pub(crate) struct AlterPartitionReassignments;

/// The target replicas of a partition; `None` cancels the reassignment in progress.
type Wish = Option<BTreeSet<NodeId>>;

impl Api for AlterPartitionReassignments {
    const KEY: ApiKey = ApiKey::AlterPartitionReassignments;
    const VERSIONS: (i16, i16) = (0, 1);
    type Request = AlterPartitionReassignmentsRequest;
    type Answer = AlterPartitionReassignmentsResponse;

    async fn call(
        call: Call,
        request: AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        let answer =
            AlterPartitionReassignmentsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let moved = move_shards(&call.session, &request).await;
        let (code, why) = told(&moved);
        let answer = answer.with_error_code(code).with_error_message(why);
        let Ok(moved) = moved else { return answer };
        let topics = request.topics.into_iter().zip(moved).map(|(topic, outcomes)| {
            let partitions = topic.partitions.iter().zip(outcomes).map(|(partition, outcome)| {
                let (code, why) = told(&outcome);
                ReassignablePartitionResponse::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code)
                    .with_error_message(why)
            });
            let partitions = partitions.collect();
            ReassignableTopicResponse::default().with_name(topic.name).with_partitions(partitions)
        });
        answer.with_responses(topics.collect())
    }
}

fn wish(partition: &ReassignablePartition) -> Wish {
    let nodes = partition.replicas.as_ref()?;
    Some(nodes.iter().map(|node| NodeId(node.0.cast_unsigned())).collect())
}

/// Moves the shards of the requested partitions. Returns one outcome per partition, by topic.
async fn move_shards(
    session: &Session,
    request: &AlterPartitionReassignmentsRequest,
) -> Result<Vec<Vec<Result<(), Refusal>>>, Refusal> {
    let names = request.topics.iter().map(|topic| topic.name.to_string()).collect();
    let topics = session.metadata(Which::Named(names)).map_err(Refusal::of_cluster)?.topics;
    let shards = session.describe_cluster().await.map_err(Refusal::of_cluster)?.shards;
    let mut wishes: BTreeMap<u32, BTreeSet<Wish>> = BTreeMap::new();
    let mut asked = Vec::with_capacity(topics.len());
    for (topic, found) in request.topics.iter().zip(topics) {
        let (_, known) = found.outcome.unwrap_or_default();
        let shard_of = |partition: &ReassignablePartition| {
            let number = usize::try_from(partition.partition_index).ok()?;
            Some(known.get(number)?.shard)
        };
        let of_topic: Vec<Option<u32>> = topic.partitions.iter().map(shard_of).collect();
        for (partition, shard) in topic.partitions.iter().zip(&of_topic) {
            if let Some(shard) = shard {
                wishes.entry(*shard).or_default().insert(wish(partition));
            }
        }
        asked.push(of_topic);
    }
    let mut outcomes = BTreeMap::new();
    for (number, wishes) in wishes {
        let shard = shards.iter().find(|shard| shard.shard.0 == number);
        let outcome = match shard {
            Some(shard) => carry_out(session, shard, wishes).await,
            None => Err(unknown()),
        };
        outcomes.insert(number, outcome);
    }
    let outcome = |shard: Option<u32>| {
        shard.and_then(|shard| outcomes.get(&shard).cloned()).unwrap_or_else(|| Err(unknown()))
    };
    Ok(asked.into_iter().map(|topic| topic.into_iter().map(outcome).collect()).collect())
}

fn unknown() -> Refusal {
    Refusal::new(ResponseError::UnknownTopicOrPartition, "partition does not exist")
}

async fn carry_out(
    session: &Session,
    shard: &ShardDescription,
    wishes: BTreeSet<Wish>,
) -> Result<(), Refusal> {
    let number = shard.shard;
    let impossible = |why: String| Refusal::new(ResponseError::InvalidReplicaAssignment, why);
    let mut wishes = wishes.into_iter();
    let (Some(wish), None) = (wishes.next(), wishes.next()) else {
        return Err(impossible(format!(
            "all partitions of shard {number} move together: specify the same replicas for each of \
             them"
        )));
    };
    let nodes: Vec<NodeId> = match wish {
        None if shard.moving.is_empty() => {
            let why = format!("no reassignment is in progress for this partition (shard {number})");
            return Err(Refusal::new(ResponseError::NoReassignmentInProgress, why));
        }
        None => shard.voters.clone(),
        Some(nodes) if nodes.len() != shard.replicas_wanted as usize => {
            let (asked, wanted) = (nodes.len(), shard.replicas_wanted);
            let why = format!(
                "invalid replica count {asked}: all partitions in this cluster have {wanted} \
                 replicas"
            );
            return Err(Refusal::new(ResponseError::InvalidReplicationFactor, why));
        }
        Some(nodes) => nodes.into_iter().collect(),
    };
    let moved = session.move_shard(number, nodes).await;
    moved.map_err(|error| {
        let refusal = Refusal::of_cluster(error);
        let of_nodes = [ResponseError::InvalidRequest, ResponseError::UnknownTopicOrPartition];
        if of_nodes.contains(&refusal.code) { impossible(refusal.why) } else { refusal }
    })
}
