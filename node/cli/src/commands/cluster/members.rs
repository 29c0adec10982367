//! `kontiki cluster remove-node`: moves shards off nodes and then removes the nodes.

use std::time::Duration;

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::waiting::{self, Found};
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
        let seen = admin.describe_cluster(v1::DescribeClusterRequest {}).await?;
        let members = seen.nodes.iter().filter(|node| node.state() != v1::NodeState::Removed);
        nodes = members.map(|node| node.node_id).filter(|node| *node > above).collect();
        if nodes.is_empty() && !json {
            return line(&format!("No nodes with an id greater than {above}"));
        }
    }
    let mut begun = Vec::new();
    for node_id in nodes.iter().copied() {
        let shards = if args.cancel {
            admin.keep_node(v1::KeepNodeRequest { node_id }).await?;
            0
        } else {
            admin.remove_node(v1::RemoveNodeRequest { node_id }).await?.shards_to_move
        };
        begun.push(json!({ "node_id": node_id, "shards_to_move": shards }));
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
    match <[Value; 1]>::try_from(begun) {
        Ok([one]) if args.above.is_none() => output::json(&one),
        Ok(one) => output::json(&Value::from(one.to_vec())),
        Err(several) => output::json(&Value::from(several)),
    }
}

/// Waits until the nodes are removed. If one of them responds, polling switches to the remaining
/// nodes: a node that has left the catalog's Raft group keeps reporting stale state.
async fn wait(
    mut admin: Admin,
    globals: &Globals,
    nodes: &[u32],
    wait_ms: u64,
) -> Result<(), CommandError> {
    let end = Instant::now() + Duration::from_millis(wait_ms);
    loop {
        let rest = end.saturating_duration_since(Instant::now());
        let rest_ms = u64::try_from(rest.as_millis()).unwrap_or(wait_ms);
        let look = |seen: &v1::DescribeClusterResponse| {
            let asks_another = rest_ms > 0 && nodes.contains(&seen.answered_by);
            if asks_another { Found::Done } else { left(seen, nodes) }
        };
        let seen = waiting::until(&admin, rest_ms, globals.is_json(), look).await?;
        if matches!(left(&seen, nodes), Found::Done) {
            return Ok(());
        }
        let staying = seen
            .nodes
            .into_iter()
            .filter(|node| node.state() == v1::NodeState::Active && !nodes.contains(&node.node_id));
        let bootstrap = staying.map(|node| node.client_address).collect();
        admin = Globals { bootstrap, ..globals.clone() }.client()?.admin();
        tokio::time::sleep(waiting::LOOK).await;
    }
}

fn left(seen: &v1::DescribeClusterResponse, nodes: &[u32]) -> Found {
    let there = seen.nodes.iter().filter(|node| nodes.contains(&node.node_id));
    let there = there.filter(|node| node.state() != v1::NodeState::Removed);
    let there: Vec<String> = there
        .map(|node| match node.replicas {
            0 => format!("node {} is about to be removed", node.node_id),
            shards => format!("node {} still has {}", node.node_id, counted(shards, "shard")),
        })
        .collect();
    if there.is_empty() { Found::Done } else { Found::Waits(there.join(", ")) }
}
