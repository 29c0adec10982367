//! `kontiki cluster`: cluster status and health, membership, shard placement and leadership.

mod add_shards;
mod autopilot;
mod describe;
mod health;
mod members;
mod poll;
mod rebalance;

use clap::{Args, Subcommand};
use kontiki_client::v1;
use serde_json::{Value, json};

use super::output::{self, line, list};
use super::{CommandError, Globals};

/// Subcommands of `kontiki cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show nodes, shards (Raft groups), leaders, shard moves and problems
    Describe,
    /// Check cluster health and suggest a fix for each problem
    ///
    /// Exits with status 0 only if every shard has a leader and all its replicas are caught up,
    /// which means that it is safe to stop one node, and no record batch is lost. Otherwise exits
    /// with 4, or with 5 if `--wait` times out.
    Health(health::HealthArgs),
    /// Add a node to the cluster; a node started with --join adds itself
    AddNode(AddNodeArgs),
    /// Remove nodes from the cluster, after moving their shards to other nodes
    ///
    /// Without `--wait`, returns as soon as the removal has started; follow its progress with
    /// `kontiki cluster describe`. Stop the nodes once they are removed.
    RemoveNode(members::RemoveArgs),
    /// Add shards, so that more nodes can lead writes, and wait until they serve
    ///
    /// New partitions and queues go to the least loaded shards; `rebalance --partitions` moves
    /// existing ones. Shards cannot be removed. The command can be repeated safely.
    AddShards(add_shards::AddShardsArgs),
    /// Move a shard's replicas to other nodes; new replicas catch up before old ones are removed
    ///
    /// The shard is then pinned until the next rebalance: the autopilot moves its replicas only off
    /// nodes that are down or nearly full.
    MoveShard {
        /// Shard id
        shard: u32,
        /// Ids of the nodes that should host the shard
        #[arg(long, value_name = "NODE,...", value_delimiter = ',', required = true)]
        to: Vec<u32>,
    },
    /// Transfer the leadership of a shard to another replica
    TransferLeadership {
        /// Shard id
        shard: u32,
        /// Id of the node that should become the leader
        #[arg(long, value_name = "NODE")]
        to: u32,
    },
    /// Distribute shards and leaders evenly across the nodes, or partitions across the shards
    Rebalance(rebalance::RebalanceArgs),
    /// Show or set the mode of the autopilot, which moves replicas without an operator
    ///
    /// New clusters start at `balance`, and upgraded ones at `off`. Running moves continue in every
    /// mode.
    Autopilot {
        /// New mode [default: show the mode and the moves]
        mode: Option<autopilot::Mode>,
    },
    /// Raise the cluster's feature level after upgrading all nodes
    ///
    /// Enables features that older releases do not support, so nodes that run those releases can no
    /// longer join. The feature level cannot be lowered.
    RaiseFeatureLevel {
        /// New feature level [default: the highest that the responding node supports]
        level: Option<u32>,
    },
}

/// Arguments of `cluster add-node`.
#[derive(Debug, Args)]
pub struct AddNodeArgs {
    /// Node id, starting at 1
    node: u32,
    /// Address at which clients connect to the node
    #[arg(long, value_name = "HOST:PORT")]
    client_address: String,
    /// Address at which other nodes connect to the node
    #[arg(long, value_name = "HOST:PORT")]
    peer_address: String,
}

/// Runs a `kontiki cluster` subcommand.
pub(super) async fn run(command: ClusterCommand, globals: &Globals) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    match command {
        ClusterCommand::Describe => describe::run(&admin, json).await,
        ClusterCommand::Health(args) => health::run(&admin, args, json).await,
        ClusterCommand::AddNode(AddNodeArgs { node, client_address, peer_address }) => {
            let request = v1::AddNodeRequest { node_id: node, client_address, peer_address };
            admin.add_node(request).await?;
            print_result(json, &format!("Added node {node}"), || json!({ "node_id": node }))
        }
        ClusterCommand::RemoveNode(args) => members::remove(&admin, args, globals).await,
        ClusterCommand::AddShards(args) => add_shards::run(&admin, args, json).await,
        ClusterCommand::MoveShard { shard, to } => {
            admin.move_shard(v1::MoveShardRequest { shard, nodes: to.clone() }).await?;
            let text = format!("Moving shard {shard} to nodes {}", list(&to));
            print_result(json, &text, || json!({ "shard": shard, "nodes": to }))
        }
        ClusterCommand::TransferLeadership { shard, to } => {
            let request = v1::TransferLeadershipRequest { shard, to_node: to };
            admin.transfer_leadership(request).await?;
            let text = format!("Requested leadership transfer of shard {shard} to node {to}");
            print_result(json, &text, || json!({ "shard": shard, "to_node": to }))
        }
        ClusterCommand::Rebalance(args) => rebalance::run(&admin, args, json).await,
        ClusterCommand::Autopilot { mode } => autopilot::run(&admin, mode, json).await,
        ClusterCommand::RaiseFeatureLevel { level } => {
            let request = v1::RaiseFeatureLevelRequest { level: level.unwrap_or(0) };
            let level = admin.raise_feature_level(request).await?.feature_level;
            let text = format!("Feature level is now {level}");
            print_result(json, &text, || json!({ "feature_level": level }))
        }
    }
}

fn print_result(
    json: bool,
    text: &str,
    document: impl FnOnce() -> Value,
) -> Result<(), CommandError> {
    if json { output::json(&document()) } else { line(text) }
}
