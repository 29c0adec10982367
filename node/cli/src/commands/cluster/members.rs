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
    /// Wait until the nodes are removed, for at most this long, such as 10min (1h without a value)
    #[arg(
        long,
        value_name = "DURATION",
        num_args = 0..=1,
        default_missing_value = "1h",
        value_parser = ms::<u64>,
        conflicts_with = "cancel"
    )]
    wait: Option<u64>,
    /// Cancel the removal; the nodes keep the shards that have not moved yet
    #[arg(long)]
    cancel: bool,
    /// With --above: the number of deployed nodes, with ids from 1. Those that stay are kept or
    /// added again, whatever an earlier removal did. If all stay, the cluster may be unavailable
    #[arg(long, value_name = "COUNT", env = "KONTIKI_DEPLOYED_NODES")]
    deployed: Option<u32>,
}

pub(super) async fn remove(
    admin: &Admin,
    args: RemoveArgs,
    globals: &Globals,
) -> Result<(), CommandError> {
    let json = globals.is_json();
    let mut nodes = args.nodes;
    if let Some(above) = args.above {
        let cluster = match admin.describe_cluster(v1::DescribeClusterRequest {}).await {
            // This must not block the rollback that repairs the cluster.
            Err(error) if args.deployed.is_some_and(|count| count <= above) => {
                output::notice(&format!("warning: cannot list the nodes: {}", error.message));
                v1::DescribeClusterResponse::default()
            }
            described => described?,
        };
        if let Some(count) = args.deployed.filter(|_| !args.cancel) {
            keep(admin, &cluster, count.min(above)).await?;
        }
        let members = cluster.nodes.iter().filter(|node| node.state() != v1::NodeState::Removed);
        nodes = members.map(|node| node.node_id).filter(|node| *node > above).collect();
        if nodes.is_empty() && !json {
            return line(&format!("No nodes with an id greater than {above}"));
        }
    }
    // The cluster checks one node at a time, so it could refuse a node after accepting others.
    if nodes.len() > 1 && !args.cancel {
        check_removal(&admin.describe_cluster(v1::DescribeClusterRequest {}).await?, &nodes)?;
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

/// Cancels the removal of the nodes with ids up to `last`, and adds the removed ones again.
async fn keep(
    admin: &Admin,
    cluster: &v1::DescribeClusterResponse,
    last: u32,
) -> Result<(), CommandError> {
    for node in cluster.nodes.iter().filter(|node| node.node_id <= last) {
        let v1::NodeDescription { node_id, client_address, peer_address, .. } = node.clone();
        if node.state() == v1::NodeState::Draining {
            admin.keep_node(v1::KeepNodeRequest { node_id }).await?;
            output::notice(&format!("canceled the removal of node {node_id}"));
        } else if node.state() == v1::NodeState::Removed {
            // A failure is no error, because a stopped node can still rejoin when it starts.
            let request = v1::AddNodeRequest { node_id, client_address, peer_address };
            output::notice(&match admin.add_node(request).await {
                Ok(_) => format!("added node {node_id} again"),
                Err(error) => format!("warning: cannot add node {node_id}: {}", error.message),
            });
        }
    }
    Ok(())
}

/// Checks that all of `nodes` can be removed together. Accepts nodes that are already leaving or
/// removed, so that a repeated command continues.
fn check_removal(cluster: &v1::DescribeClusterResponse, nodes: &[u32]) -> Result<(), CommandError> {
    if let Some(id) = nodes.iter().find(|id| cluster.nodes.iter().all(|it| it.node_id != **id)) {
        let detail = format!("node {id} is not a member of the cluster: check the node id");
        return Err(CommandError::not_found(detail));
    }
    let active = cluster.nodes.iter().filter(|node| node.state() == v1::NodeState::Active);
    let staying = active.filter(|node| !nodes.contains(&node.node_id)).count();
    // The catalog may have more voters than the replication factor, and can give those up.
    let needs = cluster.shards.iter().filter_map(|shard| {
        Some(shard.voters.len().min(shard.health.as_ref()?.replicas_wanted as usize))
    });
    let needed = needs.max().unwrap_or(0);
    if staying >= needed {
        return Ok(());
    }
    Err(CommandError::conflict(format!(
        "cannot remove nodes {nodes:?}: the shards need {needed} active nodes, one for each \
         replica, but the cluster would have {staying}; nothing was changed: remove fewer nodes, \
         or add a node first"
    )))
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

#[cfg(test)]
mod tests {
    use kontiki_client::v1::NodeState::{Active, Draining, Removed};

    use super::*;

    /// Returns the exit status of the check, for nodes numbered from 1 and one shard.
    fn status(states: &[v1::NodeState], voters: u32, nodes: &[u32]) -> u8 {
        let node = |(node_id, state): (u32, &v1::NodeState)| v1::NodeDescription {
            node_id,
            state: *state as i32,
            ..Default::default()
        };
        let health = Some(v1::ShardHealth { replicas_wanted: 3, ..Default::default() });
        let voters = (1..=voters).collect();
        let cluster = v1::DescribeClusterResponse {
            nodes: (1..).zip(states).map(node).collect(),
            shards: vec![v1::ShardDescription { voters, health, ..Default::default() }],
            ..Default::default()
        };
        check_removal(&cluster, nodes).map_or_else(|error| error.exit, |()| 0)
    }

    #[test]
    fn a_removal_must_leave_an_active_node_for_each_replica() {
        assert_eq!(status(&[Active; 5], 3, &[2, 3, 4, 5]), 4);
        assert_eq!(status(&[Active; 5], 3, &[3, 4, 5]), 4);
        assert_eq!(status(&[Active, Active, Draining, Active, Active], 3, &[4, 5]), 4);
        assert_eq!(status(&[Active; 5], 5, &[4, 5]), 0, "surplus voters are given up");
        assert_eq!(status(&[Active; 3], 1, &[2, 3]), 0, "the shard has only one replica");
    }

    #[test]
    fn an_interrupted_removal_continues() {
        for last in [[Draining, Active], [Draining, Draining], [Removed, Draining]] {
            assert_eq!(status(&[Active, Active, Active, last[0], last[1]], 3, &[4, 5]), 0);
        }
    }
}
