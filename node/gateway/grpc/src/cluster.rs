//! `kontiki.v1.Cluster`: membership, shard placement, health and feature level.

mod diagnose;
mod moves;

use kontiki_broker::cluster::{
    AddShards, ClusterDescription, CopyDescription, MoveDescription, NodeDescription, Problem,
    ReplicaDescription, ReplicaState, Severity, ShardDescription,
};
use kontiki_broker::{Error, Session};
use kontiki_proto::v1;
use kontiki_proto::v1::cluster_server::Cluster;
use kontiki_state::catalog::{AutopilotMode, NodeState};
use kontiki_storage::id::{NodeId, ShardId};

use super::call::calls;
use super::{Service, fields};

calls! {
    impl Cluster {
        timed self::describe_cluster(DescribeClusterRequest) -> DescribeClusterResponse;
        timed diagnose::diagnose(DiagnoseRequest) -> DiagnoseResponse;
        timed self::add_node(AddNodeRequest) -> AddNodeResponse;
        timed self::remove_node(RemoveNodeRequest) -> RemoveNodeResponse;
        timed self::keep_node(KeepNodeRequest) -> KeepNodeResponse;
        timed self::move_shard(MoveShardRequest) -> MoveShardResponse;
        timed self::transfer_leadership(TransferLeadershipRequest) -> TransferLeadershipResponse;
        timed self::add_shards(AddShardsRequest) -> AddShardsResponse;
        direct Session::rebalance(RebalanceRequest) -> RebalanceResponse;
        timed moves::move_partition(MovePartitionRequest) -> MovePartitionResponse;
        timed moves::list_partition_moves(ListPartitionMovesRequest) -> ListPartitionMovesResponse;
        timed moves::cancel_partition_moves(CancelPartitionMovesRequest)
            -> CancelPartitionMovesResponse;
        timed moves::rebalance_partitions(RebalancePartitionsRequest)
            -> RebalancePartitionsResponse;
        timed self::set_autopilot(SetAutopilotRequest) -> SetAutopilotResponse;
        timed self::raise_feature_level(RaiseFeatureLevelRequest) -> RaiseFeatureLevelResponse;
    }
}

async fn describe_cluster(
    service: &Service,
    _: v1::DescribeClusterRequest,
) -> Result<v1::DescribeClusterResponse, Error> {
    let described = service.session.describe_cluster().await?;
    Ok(description_to_wire(described))
}

async fn add_node(
    service: &Service,
    request: v1::AddNodeRequest,
) -> Result<v1::AddNodeResponse, Error> {
    let node = fields::node_id("node_id", request.node_id)?;
    fields::check_address("peer_address", &request.peer_address)?;
    // The node reports its client address itself when it joins.
    service.session.add_node(node, &request.peer_address).await?;
    Ok(v1::AddNodeResponse {})
}

async fn remove_node(
    service: &Service,
    request: v1::RemoveNodeRequest,
) -> Result<v1::RemoveNodeResponse, Error> {
    let node = fields::node_id("node_id", request.node_id)?;
    let shards = service.session.remove_node(node).await?;
    let shards_to_move = u32::try_from(shards).unwrap_or(u32::MAX);
    Ok(v1::RemoveNodeResponse { shards_to_move })
}

async fn keep_node(
    service: &Service,
    request: v1::KeepNodeRequest,
) -> Result<v1::KeepNodeResponse, Error> {
    let node = fields::node_id("node_id", request.node_id)?;
    service.session.keep_node(node).await?;
    Ok(v1::KeepNodeResponse {})
}

async fn move_shard(
    service: &Service,
    request: v1::MoveShardRequest,
) -> Result<v1::MoveShardResponse, Error> {
    let v1::MoveShardRequest { shard, nodes } = request;
    let nodes = parse_replicas(nodes)?;
    service.session.move_shard(ShardId(shard), nodes).await?;
    Ok(v1::MoveShardResponse {})
}

async fn transfer_leadership(
    service: &Service,
    request: v1::TransferLeadershipRequest,
) -> Result<v1::TransferLeadershipResponse, Error> {
    let v1::TransferLeadershipRequest { shard, to_node } = request;
    let to = fields::node_id("to_node", to_node)?;
    service.session.transfer_leadership(ShardId(shard), to).await?;
    Ok(v1::TransferLeadershipResponse {})
}

async fn add_shards(
    service: &Service,
    request: v1::AddShardsRequest,
) -> Result<v1::AddShardsResponse, Error> {
    let v1::AddShardsRequest { total, per_node, dry_run, .. } = request;
    let added = service.session.add_shards_with(AddShards { total, per_node, dry_run }).await?;
    let mut response = v1::AddShardsResponse { total: added.total, ..Default::default() };
    for planned in added.shards {
        let mut wire = v1::AddedShard::default();
        (wire.shard, wire.nodes) = (planned.shard.0, node_ids_to_wire(planned.nodes));
        response.shards.push(wire);
    }
    Ok(response)
}

async fn set_autopilot(
    service: &Service,
    request: v1::SetAutopilotRequest,
) -> Result<v1::SetAutopilotResponse, Error> {
    let modes = [AutopilotMode::Off, AutopilotMode::Repair, AutopilotMode::Balance];
    let mode = modes.into_iter().find(|mode| autopilot_to_wire(*mode) == request.mode());
    let mode =
        mode.ok_or_else(|| Error::invalid("mode", request.mode, "OFF, REPAIR or BALANCE"))?;
    service.session.set_autopilot(mode).await?;
    Ok(v1::SetAutopilotResponse::default())
}

async fn raise_feature_level(
    service: &Service,
    request: v1::RaiseFeatureLevelRequest,
) -> Result<v1::RaiseFeatureLevelResponse, Error> {
    let level = request.level;
    let feature_level = service.session.raise_feature_level((level != 0).then_some(level)).await?;
    Ok(v1::RaiseFeatureLevelResponse { feature_level })
}

/// Validates the target nodes of a shard move: at least one, and no duplicates.
fn parse_replicas(nodes: Vec<u32>) -> Result<Vec<NodeId>, Error> {
    if nodes.is_empty() {
        return Err(Error::invalid("nodes", "empty", "at least one node id"));
    }
    let mut sorted = nodes.clone();
    sorted.sort_unstable();
    if let Some(twice) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
        let expected = "distinct node ids (a node holds at most one replica of a shard)";
        return Err(Error::invalid("nodes", format_args!("{} (listed twice)", twice[0]), expected));
    }
    nodes.into_iter().map(|node| fields::node_id("nodes", node)).collect()
}

fn node_ids_to_wire(nodes: Vec<NodeId>) -> Vec<u32> {
    nodes.into_iter().map(|node| node.0).collect()
}

fn node_state_to_wire(state: NodeState) -> v1::NodeState {
    match state {
        NodeState::Active => v1::NodeState::Active,
        NodeState::Draining => v1::NodeState::Draining,
        NodeState::Removed => v1::NodeState::Removed,
    }
}

fn autopilot_to_wire(mode: AutopilotMode) -> v1::AutopilotMode {
    match mode {
        AutopilotMode::Off => v1::AutopilotMode::Off,
        AutopilotMode::Repair => v1::AutopilotMode::Repair,
        AutopilotMode::Balance => v1::AutopilotMode::Balance,
    }
}

fn move_to_wire(described: MoveDescription) -> v1::ShardMove {
    v1::ShardMove {
        shard: described.shard.0,
        from_nodes: node_ids_to_wire(described.from),
        to_nodes: node_ids_to_wire(described.to),
        reason: described.reason,
        started: described.is_started,
        waits_for: described.waits_for.unwrap_or_default(),
        blocked: described.is_blocked,
    }
}

fn description_to_wire(described: ClusterDescription) -> v1::DescribeClusterResponse {
    let node = |node: NodeDescription| v1::NodeDescription {
        node_id: node.node.0,
        client_address: node.client_address,
        peer_address: node.peer_address,
        state: node_state_to_wire(node.state).into(),
        replicas: node.replicas,
        leaders: node.leaders,
        reachable: node.reachable,
        clock_offset_ms: node.clock_offset_ms,
        unreachable_since_ms: node.unreachable_since_ms,
        version: node.version,
        disk_free_bytes: node.disk.map_or(0, |disk| disk.free_bytes),
        disk_total_bytes: node.disk.map_or(0, |disk| disk.total_bytes),
        encryption_key_id: node.encryption.key_id.unwrap_or_default(),
        volume_encrypted: node.encryption.has_encrypted_volume,
    };
    let shard = |shard: ShardDescription| v1::ShardDescription {
        health: Some(shard_health_to_wire(&shard)),
        shard: shard.shard.0,
        leader: shard.leader.map_or(0, |leader| leader.0),
        term: shard.term,
        voters: node_ids_to_wire(shard.voters),
        moving: node_ids_to_wire(shard.moving),
        partitions: shard.partitions,
        size_bytes: shard.size_bytes,
        pinned: shard.is_pinned,
    };
    let health = v1::ClusterHealth {
        whole: described.is_healthy(),
        problems: described.problems.into_iter().map(problem_to_wire).collect(),
        time_ms: described.time_ms,
    };
    v1::DescribeClusterResponse {
        cluster_id: described.cluster_id,
        feature_level: described.feature_level,
        nodes: described.nodes.into_iter().map(node).collect(),
        shards: described.shards.into_iter().map(shard).collect(),
        answered_by: described.observer.0,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        health: Some(health),
        autopilot: autopilot_to_wire(described.autopilot).into(),
        moves: described.moves.into_iter().map(move_to_wire).collect(),
    }
}

fn shard_health_to_wire(shard: &ShardDescription) -> v1::ShardHealth {
    let replica = |replica: &ReplicaDescription| {
        let (state, behind_entries) = match replica.state {
            ReplicaState::CaughtUp => (v1::ReplicaState::CaughtUp, 0),
            ReplicaState::Behind(entries) => (v1::ReplicaState::Behind, entries),
            ReplicaState::Unreachable => (v1::ReplicaState::Unreachable, 0),
            ReplicaState::Rebuilding => (v1::ReplicaState::Rebuilding, 0),
            ReplicaState::Opening => (v1::ReplicaState::Behind, u64::MAX),
            ReplicaState::Halted => (v1::ReplicaState::Halted, 0),
        };
        v1::ReplicaDescription {
            node_id: replica.node.0,
            state: state.into(),
            behind_entries,
            halted: matches!(replica.state, ReplicaState::Halted),
        }
    };
    let copy = |copy: &CopyDescription| v1::ReplicaCopy {
        node_id: copy.node.0,
        sent_bytes: copy.sent_bytes,
        remaining_bytes: copy.remaining_bytes,
    };
    v1::ShardHealth {
        has_quorum: shard.has_quorum,
        at_risk: shard.at_risk,
        under_replicated: shard.under_replicated,
        replicas_wanted: shard.replicas_wanted,
        replicas: shard.replicas.iter().map(replica).collect(),
        copies: shard.copies.iter().map(copy).collect(),
    }
}

fn severity_to_wire(severity: Severity) -> v1::Severity {
    match severity {
        Severity::Notice => v1::Severity::Notice,
        Severity::Warning => v1::Severity::Warning,
        Severity::Critical => v1::Severity::Critical,
    }
}

fn problem_to_wire(problem: Problem) -> v1::Problem {
    v1::Problem {
        severity: severity_to_wire(problem.kind.severity()).into(),
        kind: problem.kind.name().to_owned(),
        text: problem.text,
        advice: problem.advice,
        since_ms: problem.since_ms,
        nodes: node_ids_to_wire(problem.nodes),
        shards: problem.shards.into_iter().map(|shard| shard.0).collect(),
    }
}

#[cfg(test)]
mod tests {
    use kontiki_broker::cluster::{DiskSpace, ProblemKind};

    use super::*;

    #[test]
    fn move_targets_must_be_distinct_nodes() {
        assert_eq!(parse_replicas(vec![3, 1]), Ok(vec![NodeId(3), NodeId(1)]));
        assert!(parse_replicas(vec![]).is_err());
        assert!(parse_replicas(vec![1, 0]).is_err());
        let twice = parse_replicas(vec![2, 1, 2]).expect_err("node 2 is listed twice");
        assert!(twice.detail.starts_with("nodes is 2 (listed twice)"), "{twice}");
    }

    fn shard(leader: Option<NodeId>) -> ShardDescription {
        ShardDescription {
            shard: ShardId(4),
            leader,
            term: 6,
            voters: vec![NodeId(1), NodeId(2)],
            moving: vec![NodeId(2)],
            partitions: 12,
            replicas: vec![ReplicaDescription {
                node: NodeId(2),
                state: ReplicaState::Behind(5_000),
            }],
            copies: vec![CopyDescription {
                node: NodeId(2),
                sent_bytes: 7,
                remaining_bytes: Some(8),
            }],
            size_bytes: None,
            is_moved_automatically: false,
            is_pinned: false,
            replicas_wanted: 3,
            has_quorum: true,
            at_risk: false,
            under_replicated: true,
        }
    }

    #[test]
    fn a_shard_without_a_leader_reports_leader_0() {
        let node = NodeDescription {
            node: NodeId(1),
            client_address: "a:1".to_owned(),
            peer_address: "a:2".to_owned(),
            state: NodeState::Draining,
            replicas: 5,
            leaders: 2,
            reachable: true,
            clock_offset_ms: Some(-7),
            unreachable_since_ms: None,
            version: "0.1.0".to_owned(),
            disk: Some(DiskSpace { free_bytes: 1, total_bytes: 2, low: false }),
            disk_stalled: false,
            encryption: Default::default(),
        };
        let problem = Problem {
            kind: ProblemKind::NoLeader,
            text: "shard 4 has no leader".to_owned(),
            advice: "wait".to_owned(),
            since_ms: 5,
            nodes: Vec::new(),
            shards: vec![ShardId(4)],
        };
        let response = description_to_wire(ClusterDescription {
            cluster_id: "c".to_owned(),
            feature_level: 1,
            nodes: vec![node],
            shards: vec![shard(None), shard(Some(NodeId(2)))],
            autopilot: AutopilotMode::Off,
            moves: Vec::new(),
            observer: NodeId(1),
            problems: vec![problem],
            damaged_batches: Vec::new(),
            time_ms: 9,
        });
        assert_eq!(response.shards.iter().map(|s| s.leader).collect::<Vec<_>>(), [0, 2]);
        assert_eq!(response.nodes[0].state(), v1::NodeState::Draining);
        assert_eq!(response.nodes[0].clock_offset_ms, Some(-7));
        assert_eq!(response.version, env!("CARGO_PKG_VERSION"));
        let health = response.health.expect("health is set");
        assert!(!health.whole);
        assert_eq!(health.problems[0].severity(), v1::Severity::Critical);
        let of_shard = response.shards[0].health.as_ref().expect("health is set");
        assert_eq!(of_shard.replicas[0].state(), v1::ReplicaState::Behind);
        assert_eq!(of_shard.replicas[0].behind_entries, 5_000);
        assert!(!of_shard.replicas[0].halted);
        let copy = of_shard.copies[0];
        assert_eq!((copy.node_id, copy.sent_bytes, copy.remaining_bytes), (2, 7, Some(8)));
    }

    #[test]
    fn a_halted_replica_is_not_reported_as_behind() {
        let mut shard = shard(None);
        shard.replicas[0].state = ReplicaState::Halted;
        let replica = shard_health_to_wire(&shard).replicas[0];
        assert!(replica.halted);
        assert_eq!((replica.state(), replica.behind_entries), (v1::ReplicaState::Halted, 0));
    }
}
