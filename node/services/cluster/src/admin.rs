//! Cluster administration: operator commands, and Raft group control requests from other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::node::control_shard_request::Action;
use kontiki_proto::node::{ControlShardRequest, InviteRequest};
use kontiki_proto::v1::RebalanceResponse;
use kontiki_proto::v1::rebalance_response::{Move, Transfer};
use kontiki_raft::ControlError;
use kontiki_state::catalog::kafka::KafkaCommand;
use kontiki_state::catalog::{Command, FeatureLevel, MoveReason, NodeState, ReplicaOrder, plan};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::time::Instant;

use super::{Cluster, is_follower, upgrade};
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::boxed;

const PLACEMENT_CHANGED: Code = Code(241);
/// The longest wait for the shards to adopt a new feature level. Their leaders raise the rest.
const ADOPTION_WAIT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Invites a running, empty node into the cluster. The node joins within seconds, and gets
    /// replicas from the autopilot or [`rebalance`](Self::rebalance).
    ///
    /// # Errors
    /// The node is unreachable, has a different id, or belongs to another cluster; or a member with
    /// the same id is running.
    #[boxed]
    pub async fn add_node(&self, node: NodeId, peer_address: &str) -> Result<(), Error> {
        let cluster_id = self
            .cluster_id()
            .ok_or_else(|| super::not_ready("the cluster is not bootstrapped yet"))?;
        self.check_invitation(node, peer_address).await?;
        let members = self.known_nodes().into_values().collect();
        let request = InviteRequest { cluster_id, node_id: node.0, members };
        let result = self.with_timeout(self.peer(peer_address).invite(self.request(request))).await;
        if result.as_ref().is_ok_and(|response| response.failure.is_some()) {
            // The invitation was refused, perhaps by the wrong node. Drop the connection, so that a
            // retry connects anew.
            self.0.dialer.evict(peer_address);
        }
        let response = result.map_err(|reason| {
            let detail = format!(
                "no node is reachable at peer address {peer_address} ({}): start the node first",
                reason.message()
            );
            Error::new(Kind::Unavailable, Code::UNREACHABLE, detail)
        })?;
        match response.failure {
            None => Ok(()),
            Some(failure) => Err(Error::new(
                Kind::from_number(failure.kind),
                Code(failure.code),
                failure.message,
            )),
        }
    }

    /// Starts removing a node: it gets no new replicas, its replicas move to other nodes, and then
    /// it is marked as removed. Returns the number of shards that have to move.
    ///
    /// # Errors
    /// The node is unknown, or too few nodes would be left for its shards.
    #[boxed]
    pub async fn remove_node(&self, node: NodeId) -> Result<usize, Error> {
        let (known, hosted, blocked) = self.with_catalog(|catalog| {
            let hosted = catalog
                .placements()
                .filter(|placement| placement.replicas().iter().any(|r| r.node() == node))
                .count();
            let blocked = plan::plan_drain(catalog, node, &plan::Observations::default()).blocked;
            (catalog.node(node).map(|node| node.state), hosted, blocked)
        });
        match known {
            None => {
                let detail =
                    format!("node {node} is not a member of the cluster: check the node id");
                return Err(Error::new(Kind::NotFound, Code::UNKNOWN_SHARD, detail));
            }
            Some(NodeState::Removed) => return Ok(0),
            Some(NodeState::Active | NodeState::Draining) => {}
        }
        if !blocked.is_empty() {
            let detail = format!(
                "cannot remove node {node}: no other node can host its replicas of {} shards (a \
                 node hosts at most one replica of each shard); add a node first",
                blocked.len()
            );
            return Err(Error::new(Kind::Conflict, Code::TOO_FEW_NODES, detail));
        }
        self.propose(Command::DrainNode { node }).await?;
        self.wake();
        Ok(hosted)
    }

    /// Cancels the removal of a node. The node keeps the replicas that have not moved yet.
    ///
    /// # Errors
    /// The node is unknown or already removed.
    #[boxed]
    pub async fn cancel_node_removal(&self, node: NodeId) -> Result<(), Error> {
        self.propose(Command::ActivateNode { node }).await.map(|_| ())
    }

    /// Raises the feature level to `level`, or by default to the newest that this node supports.
    /// Returns the new level.
    ///
    /// # Errors
    /// A node does not support the level, or it is below the current level.
    #[boxed]
    pub async fn raise_feature_level(&self, level: Option<u32>) -> Result<u32, Error> {
        let level = level.map_or(FeatureLevel::NEWEST, FeatureLevel);
        self.propose(Command::SetFeatureLevel { level }).await?;
        // Otherwise the messages of the next seconds would still be stored at the old level.
        let _ = tokio::time::timeout(ADOPTION_WAIT, upgrade::raise_shards(&self.0.shards)).await;
        Ok(level.0)
    }

    /// Places a shard on `nodes`, one replica each. The move runs in the background: new replicas
    /// catch up before old ones are removed. The shard is pinned until the next rebalance.
    ///
    /// # Errors
    /// The shard or a node is unknown, or a node does not accept replicas.
    #[boxed]
    pub async fn move_shard(&self, shard: ShardId, nodes: Vec<NodeId>) -> Result<(), Error> {
        let deadline = Instant::now() + self.0.options.call_timeout();
        loop {
            let version = self.with_catalog(|catalog| catalog.placement(shard).map(|p| p.version));
            let version = version.ok_or_else(|| unknown_shard(shard))?;
            let (nodes, reason) = (nodes.clone(), MoveReason::Manual);
            match self.place(plan::Move { shard, version, nodes, reason }).await {
                // The request depends on no version. This node's copy may be outdated, and the
                // shard's leader changes the placement whenever it reports its voters.
                Err(error) if error.code == PLACEMENT_CHANGED && Instant::now() < deadline => {
                    Box::pin(self.0.shards.catalog_barrier(deadline)).await?;
                }
                result => return result.map(|()| self.wake()),
            }
        }
    }

    /// Like [`move_shard`](Self::move_shard), and makes the first node the preferred leader.
    #[boxed]
    pub async fn reassign_shard(&self, shard: ShardId, order: ReplicaOrder) -> Result<(), Error> {
        self.move_shard(shard, order.nodes.clone()).await?;
        self.order_replicas(shard, Some(order)).await?;
        // A tool verifies the order through any node.
        Box::pin(self.0.shards.sync_catalog_all()).await;
        Ok(())
    }

    async fn order_replicas(
        &self,
        shard: ShardId,
        order: Option<ReplicaOrder>,
    ) -> Result<(), Error> {
        let command = KafkaCommand::OrderReplicas { shard, order };
        self.propose(Command::Kafka(Box::new(command))).await.map(drop)
    }

    /// Transfers the leadership of a shard to its replica on node `to`.
    ///
    /// # Errors
    /// The shard is unknown, has no leader now, or has no voter on that node.
    #[boxed]
    pub async fn transfer_leadership(&self, shard: ShardId, to: NodeId) -> Result<(), Error> {
        let placement = self.with_catalog(|catalog| catalog.placement(shard).cloned());
        let placement = placement.ok_or_else(|| unknown_shard(shard))?;
        let replica = placement.voters.iter().copied().find(|replica| replica.node() == to);
        let replica = replica.ok_or_else(|| {
            Error::invalid("to_node", to, &format!("a node with a voting replica of shard {shard}"))
        })?;
        let leader = self
            .leader_of(shard)
            .await
            .ok_or_else(|| Error::not_leader(&format!("shard {shard}"), None))?;
        let request = ControlShardRequest {
            action: Action::TransferLeader as i32,
            shard: shard.0,
            replica: replica.0,
        };
        if leader == self.0.node {
            return self.control(request).await;
        }
        let address = self.known_nodes().remove(&leader);
        let address = address.ok_or_else(|| Error::not_leader(&format!("shard {shard}"), None))?;
        let result = self
            .with_timeout(self.member_peer(leader, &address).control_shard(self.request(request)))
            .await;
        match result.map(|response| response.failure) {
            Ok(None) => Ok(()),
            Ok(Some(failure)) => Err(Error::new(
                Kind::from_number(failure.kind),
                Code(failure.code),
                failure.message,
            )),
            Err(reason) => {
                let detail = format!("node {leader} is unreachable: {}", reason.message());
                Err(Error::new(Kind::Unavailable, Code::UNREACHABLE, detail))
            }
        }
    }

    /// Balances replicas and leaders across the nodes, unpins all shards, and forgets the preferred
    /// leaders of Kafka's reassignments. Nothing moves to a node that is unreachable, or whose disk
    /// is full or stalled. With `dry_run`, only returns the plan.
    #[boxed]
    pub async fn rebalance(&self, dry_run: bool) -> Result<RebalanceResponse, Error> {
        let described = self.describe().await;
        let (observations, preferred) = self.with_catalog(|catalog| {
            (self.observe(catalog, &described), plan::balanced_leaders(catalog))
        });
        let moves = Box::pin(self.rebalance_replicas(&observations, dry_run)).await?;
        let is_available = |node| observations.nodes.get(&node).is_some_and(|it| it.is_available());
        let leaders: BTreeMap<ShardId, NodeId> =
            described.shards.iter().filter_map(|it| Some((it.shard, it.leader?))).collect();
        let transfers: Vec<Transfer> = preferred
            .into_iter()
            .filter_map(|(shard, to)| {
                let from = leaders.get(&shard).copied()?;
                let transfer = Transfer { shard: shard.0, from: from.0, to: to.0 };
                (from != to && is_available(to)).then_some(transfer)
            })
            .collect();
        if !dry_run {
            let ordered: Vec<ShardId> = self.with_catalog(|catalog| {
                catalog.placements().filter(|it| it.order.is_some()).map(|it| it.shard).collect()
            });
            for shard in ordered {
                self.order_replicas(shard, None).await?;
            }
            for transfer in &transfers {
                let (shard, to) = (ShardId(transfer.shard), NodeId(transfer.to));
                if let Err(error) = self.transfer_leadership(shard, to).await {
                    tracing::info!(%shard, %error, "leadership transfer failed");
                }
            }
            self.wake();
        }
        Ok(RebalanceResponse { moves, transfers })
    }

    /// Starts the replica moves of a rebalance, and returns them.
    async fn rebalance_replicas(
        &self,
        observations: &plan::Observations,
        dry_run: bool,
    ) -> Result<Vec<Move>, Error> {
        let deadline = Instant::now() + self.0.options.call_timeout();
        let mut moves = BTreeMap::new();
        'plan: loop {
            for planned in self.with_catalog(|it| plan::plan_rebalance(it, observations)) {
                let (shard, to) = (planned.shard, planned.nodes.clone());
                let from = self.with_catalog(|it| Some(it.placement(shard)?.desired_nodes()));
                match if dry_run { Ok(()) } else { self.place(planned).await } {
                    // The autopilot may be moving the same shards.
                    Err(error) if error.code == PLACEMENT_CHANGED && Instant::now() < deadline => {
                        Box::pin(self.0.shards.catalog_barrier(deadline)).await?;
                        continue 'plan;
                    }
                    result => result?,
                }
                if let Some(from) = from.filter(|from| *from != to) {
                    let [from, to] = [from, to].map(|nodes| nodes.iter().map(|it| it.0).collect());
                    moves.insert(shard, Move { shard: shard.0, from, to });
                }
            }
            return Ok(moves.into_values().collect());
        }
    }

    /// Handles another node's control request for a Raft group that this node leads.
    ///
    /// # Errors
    /// This node is not the group's leader, or the change is rejected.
    #[boxed]
    pub async fn control(&self, request: ControlShardRequest) -> Result<(), Error> {
        let id = ShardId(request.shard);
        let replica = ReplicaId(request.replica);
        let subject = format!("shard {id}");
        let shard = self.0.raft.shard(id).ok_or_else(|| unknown_shard(id))?;
        let failed = |error: ControlError| match error {
            ControlError::NotLeader { leader } => {
                Error::not_leader(&subject, leader.map(ReplicaId::node))
            }
            ControlError::Rejected(_)
            | ControlError::NoReplica { .. }
            | ControlError::ReplicaExists { .. }
            | ControlError::Stopped
            | ControlError::Storage(_) => {
                Error::new(Kind::Conflict, Code::CHANGE_REFUSED, error.to_string())
            }
        };
        match Action::try_from(request.action) {
            Ok(Action::TransferLeader) => {
                let checked = self.check_successor(&shard, replica).await;
                checked.map_err(|reason| failed(ControlError::Rejected(reason)))?;
                let mut role = shard.watch();
                shard.transfer_leader(replica).await.map_err(failed)?;
                let transferred = role.wait_for(|role| role.leader == Some(replica));
                let transferred =
                    tokio::time::timeout(self.0.options.call_timeout(), transferred).await;
                transferred.map(|_| ()).map_err(|_| {
                    let detail = format!(
                        "timed out transferring the leadership of {subject} to replica {replica}: \
                         check that its node is up and has caught up, then retry"
                    );
                    Error::new(Kind::Conflict, Code::CHANGE_REFUSED, detail)
                })
            }
            Ok(Action::FollowCatalog) if id == ShardId::CATALOG && is_follower(replica) => {
                let node = replica.node();
                let state = self.with_catalog(|catalog| catalog.node(node).map(|node| node.state));
                if state == Some(NodeState::Removed) {
                    let detail = format!("node {node} has been removed from the cluster");
                    return Err(Error::new(Kind::Conflict, Code::CHANGE_REFUSED, detail));
                }
                let earlier = shard.status().learners.into_iter();
                // Remove the node's earlier non-voting catalog replicas. Keep any other learner,
                // because it may be about to become a voter.
                let former =
                    |l: &ReplicaId| l.node() == replica.node() && *l != replica && is_follower(*l);
                for former in earlier.filter(former) {
                    shard.remove_learner(former).await.map_err(failed)?;
                }
                // A node with a corrupt catalog replica waits for this change to commit before it
                // replaces that replica.
                shard.add_learner(replica).await.map_err(failed)
            }
            Ok(Action::FollowCatalog | Action::Unspecified) | Err(_) => Err(Error::invalid(
                "action",
                request.action,
                "an action that is valid for this shard",
            )),
        }
    }

    /// Returns the reason why `replica` cannot take over the leadership of a shard, if any.
    async fn check_successor(
        &self,
        shard: &kontiki_raft::Shard,
        replica: ReplicaId,
    ) -> Result<(), String> {
        let (id, node) = (shard.id(), replica.node());
        if self.is_known_stalled(node) {
            return Err(format!("the disk of node {node} is stalled"));
        }
        if self.has_halted(&shard.status(), replica) {
            return Err(format!("shard {id} has halted on node {node}"));
        }
        if !self.wait_for_successor(shard, replica).await {
            return Err(format!(
                "node {node} has not caught up on shard {id}: wait until `kontiki cluster health` \
                 succeeds, then retry"
            ));
        }
        Ok(())
    }

    async fn leader_of(&self, shard: ShardId) -> Option<NodeId> {
        let here = self.0.raft.shard(shard).and_then(|shard| shard.role().leader);
        match here {
            Some(leader) => Some(leader.node()),
            None => self.leaders().await.remove(&shard),
        }
    }

    /// Returns the leader of each shard, according to the status reports of all nodes.
    pub(super) async fn leaders(&self) -> BTreeMap<ShardId, NodeId> {
        let described = self.describe().await;
        let shards = described.shards.into_iter();
        shards.filter_map(|shard| Some((shard.shard, shard.leader?))).collect()
    }
}

fn unknown_shard(shard: ShardId) -> Error {
    let detail = format!("shard {shard} does not exist: check the shard id");
    Error::new(Kind::NotFound, Code::UNKNOWN_SHARD, detail)
}
