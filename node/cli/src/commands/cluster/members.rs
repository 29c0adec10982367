//! `kontiki cluster remove-node`: moves shards off nodes and then removes the nodes.

use std::time::Duration;

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::poll::{self, PollStatus};
use crate::commands::globals::ms;
use crate::commands::output::{self, counted, line};
use crate::commands::{CommandError, Globals};

/// Arguments of `cluster remove-node`.
#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Ids of the nodes to remove
    #[arg(value_name = "NODE", required_unless_present = "above")]
    nodes: Vec<u32>,
    /// Remove all nodes with an id greater than this
    #[arg(long, value_name = "NODE", conflicts_with = "nodes")]
    above: Option<u32>,
    /// Wait until the nodes are removed, for at most TIME, such as 10min (1h if TIME is omitted)
    #[arg(
        long,
        value_name = "TIME",
        num_args = 0..=1,
        default_missing_value = "1h",
        value_parser = ms::<u64>,
        conflicts_with = "cancel"
    )]
    wait: Option<u64>,
    /// Cancel the removal; the nodes keep the shards that have not moved yet
    #[arg(long)]
    cancel: bool,
}

pub(super) async fn remove(
    admin: &Admin,
    args: RemoveArgs,
    globals: &Globals,
) -> Result<(), CommandError> {
    let json = globals.is_json();
    let mut nodes = args.nodes;
    if let Some(above) = args.above {
        let cluster = admin.describe_cluster(v1::DescribeClusterRequest {}).await?;
        let members = cluster.nodes.iter().filter(|node| node.state() != v1::NodeState::Removed);
        nodes = members.map(|node| node.node_id).filter(|node| *node > above).collect();
        if nodes.is_empty() && !json {
            return line(&format!("No nodes with an id greater than {above}"));
        }
    }
    let mut removals = Vec::new();
    for node_id in nodes.iter().copied() {
        let shards = if args.cancel {
            admin.keep_node(v1::KeepNodeRequest { node_id }).await?;
            0
        } else {
            admin.remove_node(v1::RemoveNodeRequest { node_id }).await?.shards_to_move
        };
        removals.push(json!({ "node_id": node_id, "shards_to_move": shards }));
        if json {
            continue;
        }
        line(&if args.cancel {
            format!("Canceled removal of node {node_id}")
        } else {
            format!("Removing node {node_id}: {} to move first", counted(shards, "shard"))
        })?;
    }
    if let Some(wait_ms) = args.wait {
        wait(admin.clone(), globals, &nodes, wait_ms).await?;
        if !json {
            line("Removal complete; the removed nodes can be stopped")?;
        }
    }
    if !json {
        return Ok(());
    }
    // For compatibility, a single explicitly named node prints an object instead of an array.
    match <[Value; 1]>::try_from(removals) {
        Ok([one]) if args.above.is_none() => output::json(&one),
        Ok(one) => output::json(&Value::from(one.to_vec())),
        Err(several) => output::json(&Value::from(several)),
    }
}

/// Waits until the nodes are removed. Avoids polling those nodes themselves, because a node that
/// has left the catalog's Raft group keeps reporting stale state.
async fn wait(
    mut admin: Admin,
    globals: &Globals,
    nodes: &[u32],
    wait_ms: u64,
) -> Result<(), CommandError> {
    let deadline = Instant::now() + Duration::from_millis(wait_ms);
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let remaining_ms = u64::try_from(remaining.as_millis()).unwrap_or(wait_ms);
        let check = |cluster: &v1::DescribeClusterResponse| {
            let should_switch_node = remaining_ms > 0 && nodes.contains(&cluster.answered_by);
            if should_switch_node { PollStatus::Done } else { removal_status(cluster, nodes) }
        };
        let cluster = poll::until(&admin, remaining_ms, globals.is_json(), check).await?;
        if matches!(removal_status(&cluster, nodes), PollStatus::Done) {
            return Ok(());
        }
        let staying = cluster
            .nodes
            .into_iter()
            .filter(|node| node.state() == v1::NodeState::Active && !nodes.contains(&node.node_id));
        let bootstrap = staying.map(|node| node.client_address).collect();
        admin = Globals { bootstrap, ..globals.clone() }.client()?.admin();
        tokio::time::sleep(poll::POLL_INTERVAL).await;
    }
}

fn removal_status(cluster: &v1::DescribeClusterResponse, nodes: &[u32]) -> PollStatus {
    let pending = cluster.nodes.iter().filter(|node| nodes.contains(&node.node_id));
    let pending = pending.filter(|node| node.state() != v1::NodeState::Removed);
    let pending: Vec<String> = pending
        .map(|node| match node.replicas {
            0 => format!("node {} is about to be removed", node.node_id),
            shards => format!("node {} still has {}", node.node_id, counted(shards, "shard")),
        })
        .collect();
    if pending.is_empty() { PollStatus::Done } else { PollStatus::Pending(pending.join(", ")) }
}
