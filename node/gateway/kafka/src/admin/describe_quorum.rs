//! `DescribeQuorum`: the Raft group that stores the metadata, which is the catalog.
//!
//! Clients never see a log index, so the offsets are catalog versions.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState as QuorumReplica, TopicData,
};
use kafka_protocol::messages::{ApiKey, BrokerId, DescribeQuorumRequest, DescribeQuorumResponse};
use kontiki_broker::cluster::{ClusterDescription, ReplicaState};
use kontiki_broker::metadata::{NodeInfo, TopicSelector};
use kontiki_storage::id::{NodeId, ShardId};

use super::{AdminError, error_fields};
use crate::api::{Api, RequestContext};
use crate::data::metadata::{broker_id, host_and_port};
use crate::groups::text;

/// The topic whose only partition is Kafka's metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// The first version with timestamps.
const TIMESTAMPS_SINCE: i16 = 1;
/// The first version with error messages and the addresses of nodes.
const NODES_SINCE: i16 = 2;

pub(crate) struct DescribeQuorum;

impl Api for DescribeQuorum {
    const KEY: ApiKey = ApiKey::DescribeQuorum;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = DescribeQuorumRequest;
    type Response = DescribeQuorumResponse;

    async fn handle(
        call: RequestContext,
        request: DescribeQuorumRequest,
    ) -> DescribeQuorumResponse {
        let found = describe(&call, request).await;
        let (code, reason) = error_fields(&found);
        let response = found.unwrap_or_default().with_error_code(code);
        if call.version >= NODES_SINCE { response.with_error_message(reason) } else { response }
    }
}

async fn describe(
    call: &RequestContext,
    request: DescribeQuorumRequest,
) -> Result<DescribeQuorumResponse, AdminError> {
    let cluster = call.session.describe_cluster().await.map_err(AdminError::of_cluster)?;
    let metadata = call.session.metadata(TopicSelector::ByName(Vec::new()));
    let metadata = metadata.map_err(AdminError::of_cluster)?;
    let [topic] = &request.topics[..] else { return Err(not_one_partition()) };
    let [requested] = &topic.partitions[..] else { return Err(not_one_partition()) };
    let found = match (topic.topic_name.as_str(), requested.partition_index) {
        (METADATA_TOPIC, 0) => quorum(&cluster, metadata.version, call.version)
            .ok_or(ResponseError::LeaderNotAvailable),
        _ => Err(ResponseError::UnknownTopicOrPartition),
    };
    let mut partition = found.unwrap_or_else(|error| {
        PartitionData::default().with_error_code(error.code()).with_leader_id(BrokerId(-1))
    });
    partition.partition_index = requested.partition_index;
    let mut response = DescribeQuorumResponse::default();
    if call.version >= NODES_SINCE {
        partition.error_message = None;
        response.nodes = metadata.nodes.iter().map(node).collect();
    }
    let topic = TopicData::default().with_topic_name(topic.topic_name.clone());
    Ok(response.with_topics(vec![topic.with_partitions(vec![partition])]))
}

fn not_one_partition() -> AdminError {
    AdminError::invalid_request(format!("the request must name only {METADATA_TOPIC}-0"))
}

/// Describes the catalog, whose version is `end`. Returns `None` while it has no leader.
fn quorum(cluster: &ClusterDescription, end: u64, version: i16) -> Option<PartitionData> {
    let catalog = cluster.shards.iter().find(|shard| shard.shard == ShardId::CATALOG)?;
    let replica = |node: NodeId, state: ReplicaState| {
        let (offset, fetched_ms, caught_up_ms) = match state {
            ReplicaState::CaughtUp => (end.cast_signed(), cluster.time_ms, cluster.time_ms),
            ReplicaState::Behind(lag) => {
                (end.saturating_sub(lag).cast_signed(), cluster.time_ms, -1)
            }
            ReplicaState::Unreachable
            | ReplicaState::Opening
            | ReplicaState::Rebuilding
            | ReplicaState::Halted => (-1, -1, -1),
        };
        let replica =
            QuorumReplica::default().with_replica_id(broker_id(node.0)).with_log_end_offset(offset);
        if version < TIMESTAMPS_SINCE {
            return replica;
        }
        replica.with_last_fetch_timestamp(fetched_ms).with_last_caught_up_timestamp(caught_up_ms)
    };
    let voters = catalog.replicas.iter().map(|one| replica(one.node, one.state));
    // The other nodes keep a copy of the catalog without voting.
    let others =
        cluster.nodes.iter().filter(|one| !one.is_removed() && !catalog.voters.contains(&one.node));
    let observers = others.map(|one| {
        let state = if one.reachable { ReplicaState::CaughtUp } else { ReplicaState::Unreachable };
        replica(one.node, state)
    });
    let partition = PartitionData::default()
        .with_leader_id(broker_id(catalog.leader?.0))
        .with_leader_epoch(i32::try_from(catalog.term).unwrap_or(i32::MAX))
        .with_high_watermark(end.cast_signed());
    Some(partition.with_current_voters(voters.collect()).with_observers(observers.collect()))
}

fn node(node: &NodeInfo) -> Node {
    let (host, port) = host_and_port(&node.client_address);
    let port = u16::try_from(port).unwrap_or(0);
    let listener = Listener::default().with_name(text("KAFKA")).with_host(host).with_port(port);
    Node::default().with_node_id(broker_id(node.node)).with_listeners(vec![listener])
}
