//! Administration of nodes and shards.

use std::collections::BTreeSet;

use kontiki_access::{Kind, Right};
use kontiki_cluster::{ClusterDescription, DiskSpace, Rebalance, ReplicaState};
use kontiki_shards::{Error, Options};
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_topics::Stored;

use crate::counts::Verb;
use crate::session::Session;

impl Session {
    /// Returns the current state of nodes and shards.
    ///
    /// # Errors
    /// The client lacks permission to describe the cluster.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, Error> {
        let call = self.caller.may(Verb::DescribeCluster, "")?;
        let described = self.cluster.describe().await;
        call.done(Ok(described))
    }

    /// Whether `node` is reachable from this node. Like metadata, this needs no permission.
    #[must_use]
    pub fn reaches(&self, node: u32) -> bool {
        self.rooms.node.raft.reachable(NodeId(node))
    }

    /// Returns (shard, node) for each replica that was catching up about a second ago. Like
    /// metadata, this needs no permission.
    #[must_use]
    pub fn replicas_behind(&self) -> BTreeSet<(u32, u32)> {
        let mut behind = BTreeSet::new();
        for shard in &self.cluster.latest().shards {
            for replica in &shard.replicas {
                if matches!(replica.state, ReplicaState::Behind(_) | ReplicaState::Rebuilding) {
                    behind.insert((shard.shard.0, replica.node.0));
                }
            }
        }
        behind
    }

    /// Returns the settings of this node.
    ///
    /// # Errors
    /// The client lacks permission to describe the cluster.
    pub fn node_options(&self) -> Result<&Options, Error> {
        let call = self.caller.may(Verb::DescribeCluster, "")?;
        call.done(Ok(&self.rooms.node.options))
    }

    /// Returns the topic data stored on this node, and its disk space if known.
    ///
    /// # Errors
    /// The client lacks permission to describe the cluster.
    pub async fn describe_storage(&self) -> Result<(Vec<Stored>, Option<DiskSpace>), Error> {
        let call = self.caller.may(Verb::DescribeCluster, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Topic]);
        let stored = self.rooms.topics.stored_here(&seen).await;
        let cluster = self.cluster.latest();
        let here = cluster.nodes.iter().find(|node| node.node == self.node());
        call.done(Ok((stored, here.and_then(|node| node.disk))))
    }

    /// Invites a node that is waiting to join the cluster.
    ///
    /// # Errors
    /// The node is unreachable or belongs to another cluster, or the catalog is unavailable.
    pub async fn add_node(&self, node: NodeId, peer_address: &str) -> Result<(), Error> {
        let detail = || format!("node={} peer_address={peer_address:?}", node.0);
        let call = self.caller.may_with(Verb::AddNode, "", detail)?;
        let done = self.cluster.add_node(node, peer_address).await;
        call.done(done)
    }

    /// Removes a node once its replicas have moved. Returns the number of replicas to move.
    ///
    /// # Errors
    /// The node does not exist, too few nodes would remain, or the catalog is unavailable.
    pub async fn remove_node(&self, node: NodeId) -> Result<usize, Error> {
        let detail = || format!("node={}", node.0);
        let call = self.caller.may_with(Verb::RemoveNode, "", detail)?;
        let done = self.cluster.remove_node(node).await;
        call.done(done)
    }

    /// Cancels the removal of a node.
    ///
    /// # Errors
    /// The node does not exist or has already left, or the catalog is unavailable.
    pub async fn keep_node(&self, node: NodeId) -> Result<(), Error> {
        let detail = || format!("node={}", node.0);
        let call = self.caller.may_with(Verb::KeepNode, "", detail)?;
        let done = self.cluster.keep_node(node).await;
        call.done(done)
    }

    /// Moves the replicas of a shard to these nodes.
    ///
    /// # Errors
    /// The shard or a node does not exist, or the catalog is unavailable.
    pub async fn move_shard(&self, shard: ShardId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let detail = || format!("shard={} nodes={nodes:?}", shard.0);
        let call = self.caller.may_with(Verb::MoveShard, "", detail)?;
        let done = self.cluster.move_shard(shard, nodes).await;
        call.done(done)
    }

    /// Transfers the leadership of a shard to another node.
    ///
    /// # Errors
    /// The shard does not exist, or the node has no replica of it or does not respond.
    pub async fn transfer_leadership(&self, shard: ShardId, to: NodeId) -> Result<(), Error> {
        let detail = || format!("shard={} node={}", shard.0, to.0);
        let call = self.caller.may_with(Verb::TransferLeadership, "", detail)?;
        let done = self.cluster.transfer_leadership(shard, to).await;
        call.done(done)
    }

    /// Distributes replicas and leaderships evenly over the nodes. Returns the moves.
    ///
    /// # Errors
    /// The catalog is unavailable.
    pub async fn rebalance(&self, dry_run: bool) -> Result<Rebalance, Error> {
        let detail = || format!("dry_run={dry_run}");
        let call = self.caller.may_with(Verb::Rebalance, "", detail)?;
        let done = self.cluster.rebalance(dry_run).await;
        call.done(done)
    }

    /// Raises the cluster's feature level. Returns the new level.
    ///
    /// # Errors
    /// A node does not support the level, or the catalog is unavailable.
    pub async fn raise_feature_level(&self, level: Option<u32>) -> Result<u32, Error> {
        let detail = || level.map(|level| format!("level={level}")).unwrap_or_default();
        let call = self.caller.may_with(Verb::RaiseFeatureLevel, "", detail)?;
        let done = self.cluster.raise_feature_level(level).await;
        call.done(done)
    }
}
