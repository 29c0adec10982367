//! `kontiki cluster describe`: prints nodes and shards as tables.

use kontiki_broker::FeatureLevel;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use super::{autopilot, health};
use crate::commands::output::{self, format_duration, line, list};
use crate::commands::{CommandError, moves};

pub(super) async fn run(admin: &Admin, json: bool) -> Result<(), CommandError> {
    let cluster = admin.describe_cluster(v1::DescribeClusterRequest {}).await?;
    let partition_moves = partition_moves(admin, &cluster).await;
    if json {
        let mut document = cluster_json(&cluster);
        document["partition_moves"] = partition_moves.as_deref().map(moves::print::json).into();
        return output::json(&document);
    }
    line(&format!(
        "cluster {}, feature level {} (reported by node {}, version {})",
        cluster.cluster_id, cluster.feature_level, cluster.answered_by, cluster.version
    ))?;
    line("")?;
    let time_ms = cluster.health.as_ref().map_or(0, |health| health.time_ms);
    let mut nodes: Vec<_> = cluster.nodes.iter().map(|node| node_row(node, time_ms)).collect();
    let mut columns =
        vec!["NODE", "CLIENTS", "PEERS", "STATE", "REACHABLE", "SHARDS", "LEADS", "CLOCK"];
    if cluster.nodes.iter().any(|node| encryption(node).is_some()) {
        columns.push("ENCRYPTION");
        for (row, node) in nodes.iter_mut().zip(&cluster.nodes) {
            row.push(encryption(node).unwrap_or_else(|| "none".to_owned()));
        }
    }
    output::table(&columns, &nodes)?;
    line("")?;
    let shards: Vec<_> = cluster.shards.iter().map(shard_row).collect();
    let columns = ["SHARD", "LEADER", "TERM", "VOTERS", "MOVING", "PARTITIONS", "HEALTH"];
    output::table(&columns, &shards)?;
    line("")?;
    if let Some(partition_moves) = partition_moves.filter(|moves| !moves.is_empty()) {
        moves::print::table(&partition_moves)?;
        line("")?;
    }
    autopilot::print(&cluster)?;
    health::print_problems(&cluster)
}

/// Returns the unfinished partition moves. A failure must not hide the rest of the description.
async fn partition_moves(
    admin: &Admin,
    cluster: &v1::DescribeClusterResponse,
) -> Option<Vec<v1::PartitionMove>> {
    // A cluster that is still raising itself would make this call wait until its timeout.
    if cluster.feature_level < FeatureLevel::FLOOR.0 {
        return None;
    }
    match admin.list_partition_moves(v1::ListPartitionMovesRequest::default()).await {
        Ok(response) => Some(response.moves),
        Err(error) => {
            output::notice(&format!("cannot list partition moves: {}", error.message));
            None
        }
    }
}

fn node_row(node: &v1::NodeDescription, time_ms: i64) -> Vec<String> {
    let reachable = match (node.reachable, node.unreachable_since_ms) {
        (true, _) => "yes".to_owned(),
        (false, Some(since_ms)) => format!("NO, for {}", format_duration(time_ms - since_ms)),
        (false, None) => "NO".to_owned(),
    };
    vec![
        node.node_id.to_string(),
        node.client_address.clone(),
        node.peer_address.clone(),
        state_name(node.state()).to_owned(),
        reachable,
        node.replicas.to_string(),
        node.leaders.to_string(),
        format_clock_offset(node.clock_offset_ms),
    ]
}

fn encryption(node: &v1::NodeDescription) -> Option<String> {
    if node.encryption_key_id.is_empty() {
        return node.volume_encrypted.then(|| "volume".to_owned());
    }
    Some(format!("key {}", node.encryption_key_id))
}

fn shard_row(shard: &v1::ShardDescription) -> Vec<String> {
    let number = shard.shard;
    vec![
        if number == 0 { "0 (catalog)".to_owned() } else { number.to_string() },
        if shard.leader == 0 { "none".to_owned() } else { shard.leader.to_string() },
        shard.term.to_string(),
        list(&shard.voters),
        list(&shard.moving),
        shard.partitions.to_string(),
        shard_health(shard),
    ]
}

/// Summarizes a shard's problems for the HEALTH column, or returns "ok".
fn shard_health(shard: &v1::ShardDescription) -> String {
    let Some(health) = &shard.health else { return "unknown".to_owned() };
    let mut problems = Vec::new();
    if !health.has_quorum {
        problems.push("NO QUORUM".to_owned());
    } else if shard.leader == 0 {
        problems.push("NO LEADER".to_owned());
    }
    for replica in &health.replicas {
        let node = replica.node_id;
        match replica.state() {
            // Release 0.3.0 reports a halted replica as behind, and sets only the flag.
            _ if replica.halted => problems.push(format!("node {node} halted")),
            v1::ReplicaState::Halted => problems.push(format!("node {node} halted")),
            v1::ReplicaState::CaughtUp | v1::ReplicaState::Unspecified => {}
            v1::ReplicaState::Behind => problems.push(format!("node {node} behind")),
            v1::ReplicaState::Unreachable => problems.push(format!("node {node} unreachable")),
            v1::ReplicaState::Rebuilding => problems.push(format!("node {node} rebuilding")),
        }
    }
    problems.extend(health.copies.iter().map(copy_progress));
    let target = health.replicas_wanted as usize;
    if health.replicas.len() < target {
        problems.push(format!("{} of {target} replicas", health.replicas.len()));
    }
    if problems.is_empty() { "ok".to_owned() } else { problems.join(", ") }
}

pub(super) fn copy_progress(copy: &v1::ReplicaCopy) -> String {
    let format_bytes = |bytes: u64| format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20));
    let (node, sent) = (copy.node_id, format_bytes(copy.sent_bytes));
    match copy.remaining_bytes.map(format_bytes) {
        Some(remaining) => format!("copying to node {node} ({sent} sent, {remaining} left)"),
        None => format!("copying to node {node} ({sent} sent)"),
    }
}

pub(super) fn state_name(state: v1::NodeState) -> &'static str {
    match state {
        v1::NodeState::Active => "active",
        v1::NodeState::Draining => "draining",
        v1::NodeState::Removed => "removed",
        v1::NodeState::Unspecified => "unknown",
    }
}

/// Formats the offset of a node's clock from cluster time.
fn format_clock_offset(offset_ms: Option<i64>) -> String {
    offset_ms.map_or_else(|| "unknown".to_owned(), |ms| format!("{:+.3} s", ms as f64 / 1_000.0))
}

fn cluster_json(cluster: &v1::DescribeClusterResponse) -> Value {
    let nodes = cluster.nodes.iter().map(|node| {
        json!({
            "node_id": node.node_id,
            "client_address": node.client_address,
            "peer_address": node.peer_address,
            "state": state_name(node.state()),
            "reachable": node.reachable,
            "unreachable_since_ms": node.unreachable_since_ms,
            "clock_offset_ms": node.clock_offset_ms,
            "replicas": node.replicas,
            "leaders": node.leaders,
            "version": node.version,
            "disk_free_bytes": node.disk_free_bytes,
            "disk_total_bytes": node.disk_total_bytes,
            "encryption_key_id": Some(&node.encryption_key_id).filter(|id| !id.is_empty()),
            "volume_encrypted": node.volume_encrypted,
        })
    });
    json!({
        "cluster_id": cluster.cluster_id,
        "feature_level": cluster.feature_level,
        "answered_by": cluster.answered_by,
        "version": cluster.version,
        "nodes": nodes.collect::<Value>(),
        "shards": cluster.shards.iter().map(shard_json).collect::<Value>(),
        "autopilot": autopilot::mode_name(cluster.autopilot()),
        "moves": autopilot::moves_json(cluster),
        "whole": cluster.health.as_ref().map(|health| health.whole),
        "problems": health::problems_json(cluster),
    })
}

fn shard_json(shard: &v1::ShardDescription) -> Value {
    let health = shard.health.clone().unwrap_or_default();
    let copies = health.copies.iter().map(|copy| {
        json!({
            "node_id": copy.node_id,
            "sent_bytes": copy.sent_bytes,
            "remaining_bytes": copy.remaining_bytes,
        })
    });
    json!({
        "shard": shard.shard,
        "leader": shard.leader,
        "term": shard.term,
        "voters": shard.voters,
        "moving": shard.moving,
        "partitions": shard.partitions,
        "size_bytes": shard.size_bytes,
        "pinned": shard.pinned,
        "has_quorum": health.has_quorum,
        "at_risk": health.at_risk,
        "under_replicated": health.under_replicated,
        "replicas_wanted": health.replicas_wanted,
        "copies": copies.collect::<Value>(),
        "health": shard_health(shard),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_health_lists_each_problem() {
        let replica = |node_id, state: v1::ReplicaState| v1::ReplicaDescription {
            node_id,
            state: state.into(),
            ..Default::default()
        };
        let health = v1::ShardHealth {
            has_quorum: true,
            replicas_wanted: 3,
            replicas: vec![
                replica(1, v1::ReplicaState::CaughtUp),
                replica(2, v1::ReplicaState::Unreachable),
            ],
            ..Default::default()
        };
        let mut shard =
            v1::ShardDescription { leader: 1, health: Some(health), ..Default::default() };
        assert_eq!(shard_health(&shard), "node 2 unreachable, 2 of 3 replicas");
        shard.leader = 0;
        assert!(shard_health(&shard).starts_with("NO LEADER, "));
        let health = shard.health.as_mut().expect("set above");
        health.has_quorum = false;
        health.replicas[0].set_state(v1::ReplicaState::Behind);
        health.replicas[0].halted = true;
        assert!(shard_health(&shard).starts_with("NO QUORUM, node 1 halted, node 2"));
        let healthy = v1::ShardHealth { has_quorum: true, ..Default::default() };
        let shard = v1::ShardDescription { leader: 1, health: Some(healthy), ..Default::default() };
        assert_eq!(shard_health(&shard), "ok");
    }

    #[test]
    fn the_progress_of_copies_is_shown() {
        let mut copy = v1::ReplicaCopy::default();
        (copy.node_id, copy.sent_bytes) = (3, 5 << 20);
        assert_eq!(copy_progress(&copy), "copying to node 3 (5.0 MiB sent)");
        copy.remaining_bytes = Some(2 << 30);
        let health = v1::ShardHealth { has_quorum: true, copies: vec![copy], ..Default::default() };
        let shard = v1::ShardDescription { leader: 1, health: Some(health), ..Default::default() };
        assert_eq!(shard_health(&shard), "copying to node 3 (5.0 MiB sent, 2048.0 MiB left)");
        let expected =
            json!([{"node_id": 3, "sent_bytes": 5 << 20, "remaining_bytes": 1_u64 << 31}]);
        assert_eq!(shard_json(&shard)["copies"], expected);
    }
}
