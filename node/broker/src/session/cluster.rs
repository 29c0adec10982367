//! Nodes and shards.

use std::collections::BTreeSet;

use kontiki_access::{Kind, Right};
use kontiki_cluster::{ClusterDescription, DiskSpace, Rebalance, ReplicaState};
use kontiki_shards::{Error, Options};
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_topics::Stored;

use crate::counts::Verb;
use crate::session::Session;

impl Session {
    /// Nodes and shards, as they are.
    ///
    /// # Errors
    /// The client may not see them.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, Error> {
        let call = self.caller.may(Verb::DescribeCluster, "")?;
        let described = self.cluster.describe().await;
        call.done(Ok(described))
    }

    /// Whether this node has a link to another one. Like metadata, it needs no right.
    #[must_use]
    pub fn reaches(&self, node: u32) -> bool {
        self.rooms.node.raft.reachable(NodeId(node))
    }

    /// Shard and node of the replicas that were catching up about a second ago. Like metadata, it
    /// needs no right.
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

    /// The settings of this node.
    ///
    /// # Errors
    /// The client may not see them.
    pub fn node_options(&self) -> Result<&Options, Error> {
        let call = self.caller.may(Verb::DescribeCluster, "")?;
        call.done(Ok(&self.rooms.node.options))
    }

    /// What this node has of topics, and its disk, where that is known.
    ///
    /// # Errors
    /// The client may not see it.
    pub async fn describe_storage(&self) -> Result<(Vec<Stored>, Option<DiskSpace>), Error> {
        let call = self.caller.may(Verb::DescribeCluster, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Topic]);
        let stored = self.rooms.topics.stored_here(&seen).await;
        let cluster = self.cluster.latest();
        let here = cluster.nodes.iter().find(|node| node.node == self.node());
        call.done(Ok((stored, here.and_then(|node| node.disk))))
    }

    /// Invites a node that waits for it.
    ///
    /// # Errors
    /// A node that can't be reached or belongs to another cluster, or the catalog can't be asked.
    pub async fn add_node(&self, node: NodeId, peer_address: &str) -> Result<(), Error> {
        let detail = || format!("node={} peer_address={peer_address:?}", node.0);
        let call = self.caller.may_with(Verb::AddNode, "", detail)?;
        let done = self.cluster.add_node(node, peer_address).await;
        call.done(done)
    }

    /// Removes a node, once its shards have moved: how many have to.
    ///
    /// # Errors
    /// No such node, too few others, or the catalog can't be asked.
    pub async fn remove_node(&self, node: NodeId) -> Result<usize, Error> {
        let detail = || format!("node={}", node.0);
        let call = self.caller.may_with(Verb::RemoveNode, "", detail)?;
        let done = self.cluster.remove_node(node).await;
        call.done(done)
    }

    /// Takes the removal of a node back.
    ///
    /// # Errors
    /// No such node, one that has left already, or the catalog can't be asked.
    pub async fn keep_node(&self, node: NodeId) -> Result<(), Error> {
        let detail = || format!("node={}", node.0);
        let call = self.caller.may_with(Verb::KeepNode, "", detail)?;
        let done = self.cluster.keep_node(node).await;
        call.done(done)
    }

    /// Moves the replicas of a shard to these nodes.
    ///
    /// # Errors
    /// No such shard or node, or the catalog can't be asked.
    pub async fn move_shard(&self, shard: ShardId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let detail = || format!("shard={} nodes={nodes:?}", shard.0);
        let call = self.caller.may_with(Verb::MoveShard, "", detail)?;
        let done = self.cluster.move_shard(shard, nodes).await;
        call.done(done)
    }

    /// Makes another node lead a shard.
    ///
    /// # Errors
    /// No such shard, a node that has no replica of it, or one that doesn't answer.
    pub async fn transfer_leadership(&self, shard: ShardId, to: NodeId) -> Result<(), Error> {
        let detail = || format!("shard={} node={}", shard.0, to.0);
        let call = self.caller.may_with(Verb::TransferLeadership, "", detail)?;
        let done = self.cluster.transfer_leadership(shard, to).await;
        call.done(done)
    }

    /// Spreads replicas and leaderships over the nodes: what is moved.
    ///
    /// # Errors
    /// The catalog can't be asked.
    pub async fn rebalance(&self, dry_run: bool) -> Result<Rebalance, Error> {
        let detail = || format!("dry_run={dry_run}");
        let call = self.caller.may_with(Verb::Rebalance, "", detail)?;
        let done = self.cluster.rebalance(dry_run).await;
        call.done(done)
    }

    /// Raises what the nodes may do together: the level then.
    ///
    /// # Errors
    /// A node that can't do it yet, or the catalog can't be asked.
    pub async fn raise_feature_level(&self, level: Option<u32>) -> Result<u32, Error> {
        let detail = || level.map(|level| format!("level={level}")).unwrap_or_default();
        let call = self.caller.may_with(Verb::RaiseFeatureLevel, "", detail)?;
        let done = self.cluster.raise_feature_level(level).await;
        call.done(done)
    }
}
