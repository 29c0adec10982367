//! The cluster: describe it, say whether it is well, add and remove nodes, move shards and
//! leaderships.

mod describe;
mod health;
mod members;
mod rebalance;
mod waiting;

use clap::{Args, Subcommand};
use kontiki_client::v1;
use serde_json::{Value, json};

use super::output::{self, line, list};
use super::{CommandError, Globals};

/// What to do with the cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Shows nodes and shards: who is there, who leads, what is moving, what is wrong
    Describe,
    /// Says what is wrong and what to do about it
    ///
    /// Ends with status 0 only where every shard has a leader and all its replicas, and these have
    /// caught up: then a node can be stopped. Else with 4, or with 5 after `--wait`.
    Health(health::HealthArgs),
    /// Makes a node a member; one that starts with the cluster's addresses does it by itself
    AddNode(AddNodeArgs),
    /// Takes nodes out; their shards are moved to other nodes first
    ///
    /// Without `--wait`, it returns when that has begun; `kontiki cluster describe` shows how far
    /// it is. Stop the nodes afterwards.
    RemoveNode(members::RemoveArgs),
    /// Moves a shard to a set of nodes; new replicas catch up before old ones leave
    MoveShard {
        /// The shard's number
        shard: u32,
        /// The numbers of the nodes that it shall be on
        #[arg(long, value_name = "NODE,...", value_delimiter = ',', required = true)]
        to: Vec<u32>,
    },
    /// Hands the leadership of a shard over to another of its nodes
    TransferLeadership {
        /// The shard's number
        shard: u32,
        /// The number of the node that shall lead
        #[arg(long, value_name = "NODE")]
        to: u32,
    },
    /// Spreads shards and leaderships evenly over the nodes
    Rebalance(rebalance::RebalanceArgs),
    /// Raises the feature level, after an upgrade of all nodes
    ///
    /// Nodes then do what older releases don't know: these can't join any more. It never falls.
    RaiseFeatureLevel {
        /// The level; without it, the newest that the node that answers speaks
        level: Option<u32>,
    },
}

/// A node to be added.
#[derive(Debug, Args)]
pub struct AddNodeArgs {
    /// Its number, from 1
    node: u32,
    /// Where clients reach it
    #[arg(long, value_name = "HOST:PORT")]
    client_address: String,
    /// Where the other nodes reach it
    #[arg(long, value_name = "HOST:PORT")]
    peer_address: String,
}

/// Does it.
pub(super) async fn run(command: ClusterCommand, globals: &Globals) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    match command {
        ClusterCommand::Describe => describe::run(&admin, json).await,
        ClusterCommand::Health(args) => health::run(&admin, args, json).await,
        ClusterCommand::AddNode(AddNodeArgs { node, client_address, peer_address }) => {
            let request = v1::AddNodeRequest { node_id: node, client_address, peer_address };
            admin.add_node(request).await?;
            say(json, &format!("node {node} is a member"), || json!({ "node_id": node }))
        }
        ClusterCommand::RemoveNode(args) => members::remove(&admin, args, globals).await,
        ClusterCommand::MoveShard { shard, to } => {
            admin.move_shard(v1::MoveShardRequest { shard, nodes: to.clone() }).await?;
            let text = format!("shard {shard} moves to the nodes {}", list(&to));
            say(json, &text, || json!({ "shard": shard, "nodes": to }))
        }
        ClusterCommand::TransferLeadership { shard, to } => {
            let request = v1::TransferLeadershipRequest { shard, to_node: to };
            admin.transfer_leadership(request).await?;
            let text = format!("shard {shard}: its leader was asked to hand over to node {to}");
            say(json, &text, || json!({ "shard": shard, "to_node": to }))
        }
        ClusterCommand::Rebalance(args) => rebalance::run(&admin, args, json).await,
        ClusterCommand::RaiseFeatureLevel { level } => {
            let request = v1::RaiseFeatureLevelRequest { level: level.unwrap_or(0) };
            let level = admin.raise_feature_level(request).await?.feature_level;
            let text = format!("the feature level is {level}");
            say(json, &text, || json!({ "feature_level": level }))
        }
    }
}

fn say(json: bool, text: &str, document: impl FnOnce() -> Value) -> Result<(), CommandError> {
    if json { output::json(&document()) } else { line(text) }
}
