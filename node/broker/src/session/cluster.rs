//! Administration of nodes and shards.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kontiki_access::{Kind, Right};
use kontiki_base::{Error, Options};
use kontiki_cluster::{
    AddShards, AddedShards, ClusterDescription, DiskSpace, Problem, ReplicaState,
    permissions_without_user,
};
use kontiki_proto::v1::{RebalanceRequest, RebalanceResponse};
use kontiki_shards::boxed;
use kontiki_state::catalog::{AutopilotMode, ReplicaOrder, ReplicaOrders};
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_topics::LocalTopicSize;

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns the current state of nodes and shards.
    #[boxed]
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, Error> {
        let call = self.caller.start(Verb::DescribeCluster, "")?;
        let mut described = self.cluster.describe().await;
        // The names would tell a client which token to ask for.
        if self.client().allowed(Right::Describe, Kind::Access, "") {
            let problem = self.services.node.catalog.read(permissions_without_user);
            let since_ms = described.time_ms;
            described.problems.extend(problem.map(|problem| Problem { since_ms, ..problem }));
        }
        described.name_damaged_batches(|batch| {
            let kind = if batch.is_queue { Kind::Queue } else { Kind::Topic };
            self.caller.may_see(kind, &batch.topic)
        });
        let explained = self.explain_low_disks(Arc::new(described)).await;
        call.finish(Ok(Arc::unwrap_or_clone(explained)))
    }

    /// Whether `node` is reachable from this node. Like metadata, this needs no permission.
    pub fn is_reachable(&self, node: u32) -> bool {
        self.services.node.raft.reachable(NodeId(node))
    }

    /// Whether this node reaches too few of the catalog's voters to make a change.
    pub fn is_cut_off_from_catalog(&self) -> bool {
        self.services.node.router.is_cut_off_from(kontiki_storage::id::ShardId::CATALOG)
    }

    /// Returns this node's rack, if it has one. Like metadata, this needs no permission.
    pub fn rack(&self) -> Option<String> {
        self.services.node.catalog.read(|catalog| catalog.node(self.node())?.spec.rack.clone())
    }

    /// Returns the time since this node last lost its connection to `node`, if it ever has.
    pub fn since_connection_lost(&self, node: u32) -> Option<Duration> {
        self.services.node.raft.since_link_lost(NodeId(node))
    }

    /// Returns (shard, node) for each replica that is catching up with its leader. The data may be
    /// about a second old. Any client may call this.
    pub fn lagging_replicas(&self) -> BTreeSet<(u32, u32)> {
        let mut lagging = BTreeSet::new();
        for shard in &self.cluster.latest().shards {
            for replica in &shard.replicas {
                if matches!(
                    replica.state,
                    ReplicaState::Behind(_)
                        | ReplicaState::Opening
                        | ReplicaState::Rebuilding
                        | ReplicaState::Halted
                ) {
                    lagging.insert((shard.shard.0, replica.node.0));
                }
            }
        }
        lagging
    }

    /// Returns the settings of this node.
    ///
    /// # Errors
    /// The client lacks permission to describe the cluster.
    pub fn node_options(&self) -> Result<&Options, Error> {
        let call = self.caller.start_on_configs(Verb::DescribeCluster, "", String::new)?;
        call.finish(Ok(&self.services.node.options))
    }

    /// Returns the topic data stored on this node, and its disk space if known.
    ///
    /// # Errors
    /// The client lacks permission to describe the cluster.
    #[boxed]
    pub async fn describe_storage(
        &self,
        topics: Option<BTreeSet<String>>,
    ) -> Result<(Vec<LocalTopicSize>, Option<DiskSpace>), Error> {
        let call = self.caller.start(Verb::DescribeCluster, "")?;
        let visible = self.caller.visible(Right::Describe, &[Kind::Topic]);
        let stored = self.services.topics.local_sizes(topics, &visible).await;
        let cluster = self.cluster.latest();
        let local = cluster.nodes.iter().find(|node| node.node == self.node());
        call.finish(Ok((stored, local.and_then(|node| node.disk))))
    }

    /// Invites a node that is waiting to join the cluster.
    ///
    /// # Errors
    /// The node is unreachable or belongs to another cluster, or the catalog is unavailable.
    #[boxed]
    pub async fn add_node(&self, node: NodeId, peer_address: &str) -> Result<(), Error> {
        let detail = || format!("node={} peer_address={peer_address:?}", node.0);
        let call = self.caller.start_with(Verb::AddNode, "", detail)?;
        let result = self.cluster.add_node(node, peer_address).await;
        call.finish(result)
    }

    /// Removes a node once its replicas have moved. Returns the number of replicas to move.
    ///
    /// # Errors
    /// The node does not exist, too few nodes would remain, or the catalog is unavailable.
    #[boxed]
    pub async fn remove_node(&self, node: NodeId) -> Result<usize, Error> {
        let detail = || format!("node={}", node.0);
        let call = self.caller.start_with(Verb::RemoveNode, "", detail)?;
        let result = self.cluster.remove_node(node).await;
        call.finish(result)
    }

    /// Cancels the removal of a node.
    ///
    /// # Errors
    /// The node does not exist or has already left, or the catalog is unavailable.
    #[boxed]
    pub async fn keep_node(&self, node: NodeId) -> Result<(), Error> {
        let detail = || format!("node={}", node.0);
        let call = self.caller.start_with(Verb::KeepNode, "", detail)?;
        let result = self.cluster.cancel_node_removal(node).await;
        call.finish(result)
    }

    /// Moves the replicas of a shard to these nodes.
    #[boxed]
    pub async fn move_shard(&self, shard: ShardId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let detail = || format!("shard={} nodes={nodes:?}", shard.0);
        let call = self.caller.start_with(Verb::MoveShard, "", detail)?;
        let result = self.cluster.move_shard(shard, nodes).await;
        call.finish(result)
    }

    /// Like [`move_shard`](Self::move_shard), and stores the order of the replicas.
    #[boxed]
    pub async fn reassign_shard(&self, shard: ShardId, order: ReplicaOrder) -> Result<(), Error> {
        let detail = || format!("shard={} nodes={:?}", shard.0, order.nodes);
        let call = self.caller.start_with(Verb::MoveShard, "", detail)?;
        let result = self.cluster.reassign_shard(shard, order).await;
        call.finish(result)
    }

    /// Returns the preferred leaders and replica orders. Like metadata, this needs no permission.
    pub fn replica_orders(&self) -> Arc<ReplicaOrders> {
        self.services.node.catalog.replica_orders()
    }

    /// Transfers the leadership of a shard to another node.
    ///
    /// # Errors
    /// The shard does not exist, or the node has no replica of it or does not respond.
    #[boxed]
    pub async fn transfer_leadership(&self, shard: ShardId, to: NodeId) -> Result<(), Error> {
        let detail = || format!("shard={} node={}", shard.0, to.0);
        let call = self.caller.start_with(Verb::TransferLeadership, "", detail)?;
        let result = self.cluster.transfer_leadership(shard, to).await;
        call.finish(result)
    }

    /// Adds shards until the cluster has `total` data shards, and waits until they serve. Returns
    /// that number. Idempotent.
    #[boxed]
    pub async fn add_shards(&self, total: u32) -> Result<u32, Error> {
        Ok(self.add_shards_with(AddShards { total, ..AddShards::default() }).await?.total)
    }

    /// Adds shards and waits until they serve, or only returns the plan. Idempotent.
    ///
    /// # Errors
    /// The number is out of range, nodes or the catalog are unavailable, or the shards do not
    /// start in time.
    #[boxed]
    pub async fn add_shards_with(&self, request: AddShards) -> Result<AddedShards, Error> {
        let AddShards { total, per_node, dry_run } = request;
        let detail = || format!("total={total} per_node={per_node} dry_run={dry_run}");
        let call = self.caller.start_with(Verb::AddShards, "", detail)?;
        let result = self.cluster.add_shards(request).await;
        call.finish(result)
    }

    /// Distributes replicas and leaderships evenly over the nodes. Returns the moves.
    #[boxed]
    pub async fn rebalance(&self, request: RebalanceRequest) -> Result<RebalanceResponse, Error> {
        let detail = || format!("dry_run={}", request.dry_run);
        let call = self.caller.start_with(Verb::Rebalance, "", detail)?;
        let result = self.cluster.rebalance(request.dry_run).await;
        call.finish(result)
    }

    /// Selects the replica moves that the cluster starts by itself.
    #[boxed]
    pub async fn set_autopilot(&self, mode: AutopilotMode) -> Result<(), Error> {
        let detail = || format!("mode={}", mode.name());
        let call = self.caller.start_with(Verb::SetAutopilot, "", detail)?;
        let result = self.cluster.set_autopilot(mode).await;
        call.finish(result)
    }

    /// Raises the cluster's feature level. Returns the new level.
    ///
    /// # Errors
    /// A node does not support the level, or the catalog is unavailable.
    #[boxed]
    pub async fn raise_feature_level(&self, level: Option<u32>) -> Result<u32, Error> {
        let detail = || level.map(|level| format!("level={level}")).unwrap_or_default();
        let call = self.caller.start_with(Verb::RaiseFeatureLevel, "", detail)?;
        let result = self.cluster.raise_feature_level(level).await;
        call.finish(result)
    }
}
