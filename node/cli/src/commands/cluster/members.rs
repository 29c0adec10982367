//! `kontiki cluster remove-node`: nodes leave when their data has moved away.

use std::time::Duration;

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::waiting::{self, Found};
use crate::commands::globals::ms;
use crate::commands::output::{self, line};
use crate::commands::{CommandError, Globals};

/// Nodes to be removed.
#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// The nodes' numbers
    #[arg(value_name = "NODE", required_unless_present = "above")]
    nodes: Vec<u32>,
    /// All members with a higher number than this
    #[arg(long, value_name = "NODE", conflicts_with = "nodes")]
    above: Option<u32>,
    /// Return when they have left: after an hour at most, or a time such as 10min
    #[arg(
        long,
        value_name = "TIME",
        num_args = 0..=1,
        default_missing_value = "1h",
        value_parser = ms::<u64>,
        conflicts_with = "cancel"
    )]
    wait: Option<u64>,
    /// Take the removal back: the nodes stay, with what they still have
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
            return line(&format!("no member has a number above {above}"));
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
            format!("node {node_id} stays")
        } else {
            format!("node {node_id} is being removed: {shards} shards have to move first")
        })?;
    }
    if let Some(wait_ms) = args.wait {
        wait(admin.clone(), globals, &nodes, wait_ms).await?;
        if !json {
            line("they have left: stop them")?;
        }
    }
    if !json {
        return Ok(());
    }
    // One that was named is answered by itself, as it always was.
    match <[Value; 1]>::try_from(begun) {
        Ok([one]) if args.above.is_none() => output::json(&one),
        Ok(one) => output::json(&Value::from(one.to_vec())),
        Err(several) => output::json(&Value::from(several)),
    }
}

/// Waits until the nodes have left. None of them is asked for long: once a node is out of the
/// catalog's group, it says for ever what it heard last.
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
            0 => format!("node {} is about to leave", node.node_id),
            shards => format!("node {} still has {shards} shards", node.node_id),
        })
        .collect();
    if there.is_empty() { Found::Done } else { Found::Waits(there.join(", ")) }
}
