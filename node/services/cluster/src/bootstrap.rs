//! Bootstraps a new cluster or joins an existing one.
//!
//! Bootstrap is unanimous: the first initial member creates the cluster only if all initial members
//! respond, are empty, and have the same initial members configured. An empty node that finds an
//! existing cluster joins it. A node that has lost its disk therefore cannot bootstrap a second
//! cluster, or vote without its earlier Raft state.
//!
//! A node never bootstraps if it knows of another cluster id, whether from an initial member or
//! from a node that has contacted it (see `admission`).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kontiki_proto::node::{
    FoundRequest, FoundResponse, IdentifyRequest, IdentifyResponse, InviteRequest, InviteResponse,
    JoinRequest, JoinResponse, Member,
};
use kontiki_state::catalog::{
    Command, FeatureLevel, InitCluster, Limits, NodeSpec, NodeState, Reply,
};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::time::Instant;
use tonic::Status;

use super::identity::{Identity, Membership};
use super::{Cluster, MemberState, is_follower, new_follower, upgrade};
use kontiki_base::{Backoff, Code, Error};
use kontiki_shards::boxed;

const BACKOFF: Backoff = Backoff::from_millis(100, 2_000);
/// How long an empty node tries only its configured addresses. A node that was moved to another
/// cluster is still contacted by the former one, and must not return there after a brief outage.
const FALLBACK_DELAY: Duration = Duration::from_secs(10);

impl Cluster {
    /// Bootstraps or joins a cluster unless the node is already a member, then starts as a member.
    pub(super) async fn bootstrap_or_join(&self) -> Result<(), Error> {
        let mut backoff = BACKOFF;
        let (mut logged, mut rejected_by) = (String::new(), None);
        let bootstrap_at = Instant::now() + Duration::from_millis(self.0.options.founding_wait_ms);
        while self.identity().membership.is_none() {
            let attempted_at = Instant::now();
            match self.try_bootstrap_or_join(bootstrap_at, &mut rejected_by).await {
                Ok(()) => break,
                Err(reason) => {
                    if reason != logged {
                        tracing::info!(%reason, "waiting to bootstrap or join a cluster");
                        self.0.wait_reason.lock().clone_from(&reason);
                        logged = reason;
                    }
                    // This sync fails if the disk has failed, which ends the retries: only a
                    // restart clears that error.
                    self.0.engine.sync().await?;
                }
            }
            tokio::select! {
                () = backoff.wait() => {}
                () = tokio::time::sleep_until(bootstrap_at), if attempted_at < bootstrap_at => {}
                () = self.0.wake.notified() => {}
            }
        }
        self.start_as_member().await
    }

    /// Opens the replicas on disk, and creates the catalog replica if it is missing.
    async fn start_as_member(&self) -> Result<(), Error> {
        let membership = self.identity().membership.expect("the node is a member");
        let internal = |error: &dyn std::fmt::Display| Error::internal(error.to_string());
        let raft = &self.0.raft;
        raft.set_cluster(&membership.cluster_id);
        let members = membership.members.iter().map(|(node, at)| (NodeId(*node), at.clone()));
        // Peers learn this node's address when it connects, and the stored one may be outdated.
        let own = (self.0.node, self.0.spec.peer_address.clone());
        raft.set_peers(&members.chain([own]).collect());
        if !self.0.opened.swap(true, Ordering::Relaxed) {
            raft.open_replicas().await.map_err(|error| internal(&error))?;
        }
        let node = self.0.node;
        let is_corrupt = raft.failed().iter().any(|(shard, _)| *shard == ShardId::CATALOG);
        if !is_corrupt && raft.shard(ShardId::CATALOG).is_none() {
            let replica = ReplicaId(membership.catalog_replica);
            let created = raft.create_replica(ShardId::CATALOG, replica).await;
            created.map_err(|error| internal(&error))?;
        }
        if !membership.bootstrap_nodes.is_empty() {
            self.initialize_catalog(&membership).await?;
        }
        tracing::info!(cluster = membership.cluster_id, %node, "started as a cluster member");
        Ok(())
    }

    /// Initializes the catalog's Raft group on each initial member. Idempotent.
    async fn initialize_catalog(&self, membership: &Membership) -> Result<(), Error> {
        let founder = |node: &u32| ReplicaId::new(NodeId(*node), 1);
        let voters: Vec<ReplicaId> = membership.bootstrap_nodes.iter().map(founder).collect();
        let here = self.0.raft.shard(ShardId::CATALOG).map(|shard| shard.replica());
        if !here.is_some_and(|here| voters.contains(&here)) {
            return Ok(());
        }
        let initialized = self.0.raft.initialize(ShardId::CATALOG, &voters).await;
        initialized.map_err(|error| Error::internal(error.to_string()))
    }

    /// `rejected_by` keeps the id of the last cluster that rejected this node, across attempts.
    async fn try_bootstrap_or_join(
        &self,
        bootstrap_at: Instant,
        rejected_by: &mut Option<String>,
    ) -> Result<(), String> {
        let join = self.0.join.lock().clone();
        let mut addresses = join;
        let others = self.0.initial_members.iter().filter(|(node, _)| **node != self.0.node);
        addresses.extend(others.map(|(_, address)| address.clone()));
        addresses.dedup();
        let mut unreachable = Vec::new();
        let mut responses = Vec::new();
        let mut rejection = None;
        for address in &addresses {
            match self.identify(address).await {
                Ok(response) if response.founded => match self.join(address, &response).await {
                    Ok(()) => return Ok(()),
                    Err(reason) => rejection = rejection.or(Some((response.cluster_id, reason))),
                },
                Ok(response) => responses.push((address.clone(), response)),
                Err(reason) => unreachable.push(format!("{address}: {}", reason.message())),
            }
        }
        if self.identity().membership.is_some() {
            // Meanwhile, another node has bootstrapped the cluster with this node as a member.
            return Ok(());
        }
        let existing = self.existing_members(self.identity().bootstrapping.as_deref());
        // The configured members may all have been removed. The current ones still contact this
        // node if it has lost its disk.
        *rejected_by = rejection.as_ref().map(|(id, _)| id.clone()).or(rejected_by.take());
        let recent = self.take_recent_callers(&existing);
        let has_failed = rejection.is_some() || !unreachable.is_empty();
        if has_failed
            && Instant::now() >= bootstrap_at + FALLBACK_DELAY
            && self.join_callers(recent, rejected_by.clone()).await
        {
            return Ok(());
        }
        if let Some((_, reason)) = rejection {
            return Err(reason);
        }
        if !self.0.initial_members.contains_key(&self.0.node) {
            let text = if addresses.is_empty() {
                "neither node.initial_members nor node.join is set: run `kontiki cluster add-node` \
                 against the cluster"
            } else {
                "no cluster member is reachable at the addresses in node.join"
            };
            return Err(text.to_owned());
        }
        if !unreachable.is_empty() {
            return Err(format!("initial members are unreachable: {}", unreachable.join("; ")));
        }
        if !existing.is_empty() {
            return self.join_existing(&existing).await;
        }
        self.check_initial_members(&responses)?;
        if Instant::now() < bootstrap_at {
            return Err(
                "waiting for an existing cluster to connect before bootstrapping a new one"
                    .to_owned(),
            );
        }
        self.bootstrap(&responses).await
    }

    pub(super) async fn identify(&self, address: &str) -> Result<IdentifyResponse, Status> {
        let request = self.request(IdentifyRequest { from_node: self.0.node.0 });
        let response = self.with_timeout(self.peer(address).identify(request)).await?;
        let expected = self.0.initial_members.get(&NodeId(response.node_id));
        let is_initial = expected.is_some_and(|at| at == address);
        if !response.founded && (!is_initial || response.founding != self.bootstrap_config()) {
            // Drop the connection, because the host name may have resolved to the wrong node.
            self.0.dialer.evict(address);
        }
        Ok(response)
    }

    /// The configuration that all initial members must agree on.
    fn bootstrap_config(&self) -> String {
        let options = &self.0.options;
        let mut text = format!("shards={} rf={}", options.shards, options.replication_factor);
        for (node, address) in &self.0.initial_members {
            text.push_str(&format!(" {node}={address}"));
        }
        text
    }

    /// Checks that this node may bootstrap. Only the first initial member does; the others wait.
    fn check_initial_members(
        &self,
        responses: &[(String, IdentifyResponse)],
    ) -> Result<(), String> {
        let (local, started_id) = (self.bootstrap_config(), self.identity().bootstrapping);
        for (address, response) in responses {
            check_initial_member(address, response, &local, started_id.as_deref())?;
        }
        let first = self.0.initial_members.keys().next().expect("this node is an initial member");
        if *first != self.0.node {
            return Err(format!("waiting for node {first} to bootstrap the cluster"));
        }
        Ok(())
    }

    async fn bootstrap(&self, responses: &[(String, IdentifyResponse)]) -> Result<(), String> {
        let local = self.bootstrap_config();
        let mut identity = self.identity();
        let cluster_id = identity.bootstrapping.clone().unwrap_or_else(|| hex((self.0.random)()));
        if identity.bootstrapping.is_none() && !responses.is_empty() {
            identity.bootstrapping = Some(cluster_id.clone());
            self.store_identity(identity).await.map_err(|error| error.to_string())?;
        }
        for (address, _) in responses {
            let request = FoundRequest {
                cluster_id: cluster_id.clone(),
                from_node: self.0.node.0,
                founding: local.clone(),
                members: members(&self.0.initial_members),
            };
            let result = self.with_timeout(self.peer(address).found(self.request(request))).await;
            result.map_err(|reason| {
                format!("bootstrap request to {address} failed: {}", reason.message())
            })?;
        }
        self.become_member(&cluster_id).await.map_err(|error| error.to_string())
    }

    async fn become_member(&self, cluster_id: &str) -> Result<(), kontiki_storage::Error> {
        let founders = self.0.initial_members.iter();
        let membership = Membership {
            cluster_id: cluster_id.to_owned(),
            members: founders.clone().map(|(node, at)| (node.0, at.clone())).collect(),
            bootstrap_nodes: founders.map(|(node, _)| node.0).collect(),
            catalog_replica: ReplicaId::new(self.0.node, 1).0,
            acted_at: 0,
            dropped_replica: None,
        };
        self.store_membership(membership).await
    }

    /// Replaces this node's catalog replica with a new one, in a crash-safe order.
    pub(super) async fn replace_catalog(
        &self,
        old: ReplicaId,
        new: ReplicaId,
    ) -> Result<(), Error> {
        let internal = |error: &dyn std::fmt::Display| Error::internal(error.to_string());
        let Some(mut membership) = self.identity().membership else { return Ok(()) };
        membership.catalog_replica = new.0;
        if !is_follower(old) {
            membership.dropped_replica = Some(old.0);
        }
        self.store_membership(membership).await.map_err(|error| internal(&error))?;
        let raft = &self.0.raft;
        let dropped = raft.drop_replica(ShardId::CATALOG, old).await;
        dropped.map_err(|error| internal(&error))?;
        let created = raft.create_replica(ShardId::CATALOG, new).await;
        created.map(|_| ()).map_err(|error| internal(&error))
    }

    /// Whether this node's copy of the catalog is recent enough to use. It must list the node's
    /// current data directory, and be no older than any version that the node has acted on.
    pub(super) fn catalog_is_current(&self) -> bool {
        let acted_at = self.identity().membership.map_or(0, |membership| membership.acted_at);
        let disk = self.disk();
        self.with_catalog(|catalog| {
            let knows = catalog.node(self.0.node).is_some_and(|node| node.spec.disk == disk);
            knows && catalog.version().0 >= acted_at
        })
    }

    /// Durably records the catalog version that this node is about to use, so that it ignores older
    /// copies of the catalog later.
    pub(super) async fn store_acted_at(&self, version: u64) -> Result<(), kontiki_storage::Error> {
        match self.identity().membership {
            Some(mut membership) if membership.acted_at < version => {
                membership.acted_at = version;
                self.store_membership(membership).await
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Stores the current members' addresses outside the catalog. The node needs them to reach the
    /// cluster if its catalog replica has to be rebuilt.
    pub(super) async fn store_members(&self) {
        if !self.catalog_is_current() {
            return;
        }
        let Some(mut membership) = self.identity().membership else { return };
        let known = self.known_nodes().into_iter();
        let members = known.map(|(node, address)| (node.0, address)).collect();
        if membership.members == members {
            return;
        }
        membership.members = members;
        if let Err(error) = self.store_membership(membership).await {
            tracing::warn!(%error, "failed to store the peer addresses; retrying");
        }
    }

    pub(super) async fn store_membership(
        &self,
        membership: Membership,
    ) -> Result<(), kontiki_storage::Error> {
        let mut identity = self.identity();
        identity.membership = Some(membership);
        self.store_identity(identity).await
    }

    pub(super) async fn store_identity(
        &self,
        identity: Identity,
    ) -> Result<(), kontiki_storage::Error> {
        identity.store(self.0.engine.as_ref()).await?;
        *self.0.identity.lock() = identity;
        Ok(())
    }

    /// Sends a join request to the member at `address`.
    pub(super) async fn join(
        &self,
        address: &str,
        member: &IdentifyResponse,
    ) -> Result<(), String> {
        upgrade::check_release(member)?;
        let invited_to = self.0.invited_to.lock().clone();
        let invited = invited_to.as_ref() == Some(&member.cluster_id);
        let request = JoinRequest { spec: encode_spec(&self.spec()), invited };
        let result = self.with_timeout(self.peer(address).join(self.request(request))).await;
        let response = result.map_err(|reason| format!("{address}: {}", reason.message()))?;
        if let Some(failure) = response.failure {
            // Drop the connection, because the host name may have resolved to a node of another
            // cluster.
            self.0.dialer.evict(address);
            if invited && failure.code == Code::CHANGE_REFUSED.0 {
                // A running member already has this node's id. Forget the operator's invitation to
                // join, so that this node does not take that member's place when the member
                // restarts.
                *self.0.invited_to.lock() = None;
            }
            return Err(format!("join request to {address} failed: {}", failure.message));
        }
        if self.identity().membership.is_some() {
            // While the join request was in flight, another node bootstrapped the cluster with this
            // node as a member.
            return Ok(());
        }
        let known = response.members.into_iter();
        let membership = Membership {
            cluster_id: response.cluster_id,
            members: known.map(|member| (member.node_id, member.peer_address)).collect(),
            bootstrap_nodes: Vec::new(),
            catalog_replica: new_follower(self.0.node, (self.0.random)()).0,
            acted_at: 0,
            dropped_replica: None,
        };
        self.store_membership(membership).await.map_err(|error| error.to_string())
    }

    /// Proposes the command that initializes the cluster. Runs on the leader of an empty catalog.
    pub(super) async fn init_cluster(&self) {
        let Some(membership) = self.identity().membership else { return };
        let mut nodes = vec![self.spec()];
        for (node, address) in membership.members.iter().filter(|(n, _)| **n != self.0.node.0) {
            let request = FoundRequest {
                cluster_id: membership.cluster_id.clone(),
                from_node: self.0.node.0,
                founding: self.bootstrap_config(),
                members: members(&self.0.initial_members),
            };
            let result = self.with_timeout(self.peer(address).found(self.request(request))).await;
            match result.map_err(|reason| reason.message().to_owned()).and_then(
                |FoundResponse { spec }| {
                    minicbor::decode::<NodeSpec>(&spec).map_err(|reason| reason.to_string())
                },
            ) {
                Ok(spec) => nodes.push(spec),
                Err(reason) => {
                    tracing::info!(node, reason, "waiting for an initial member");
                    return;
                }
            }
        }
        // Start at the highest feature level that all initial members support.
        let newest = nodes.iter().map(|node| node.features.newest);
        let feature_level = newest.fold(FeatureLevel::NEWEST, FeatureLevel::min);
        let init = InitCluster {
            cluster_id: membership.cluster_id,
            shard_count: self.0.options.shards,
            replication_factor: self.0.options.replication_factor,
            nodes,
            catalog_nodes: membership.bootstrap_nodes.iter().map(|node| NodeId(*node)).collect(),
            limits: Limits::default(),
            feature_level,
        };
        match self.propose(Command::InitCluster(init)).await {
            Ok(_) => tracing::info!("cluster bootstrapped"),
            Err(error) => tracing::warn!(%error, "cluster bootstrap failed; retrying"),
        }
    }

    /// Handles an identify request: returns this node's id, cluster and bootstrap configuration.
    pub fn identify_self(&self) -> IdentifyResponse {
        let cluster_id = self.cluster_id().unwrap_or_default();
        let founded = !cluster_id.is_empty() && !self.is_bootstrapping();
        IdentifyResponse {
            node_id: self.0.node.0,
            cluster_id,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            founding: self.bootstrap_config(),
            founded,
            client_address: self.0.spec.client_address.clone(),
        }
    }

    /// Whether this node is creating a new cluster. An empty catalog does not prove that, because
    /// the replica may also be unopened, corrupt or being rebuilt.
    fn is_bootstrapping(&self) -> bool {
        let first = ReplicaId::new(self.0.node, 1);
        let replica = self.0.raft.shard(ShardId::CATALOG);
        replica.is_some_and(|shard| shard.replica() == first && !shard.has_failed())
            && self.identity().membership.is_some_and(|membership| membership.acted_at == 0)
            && self.with_catalog(|catalog| catalog.cluster().is_none())
    }

    /// Handles a bootstrap request from the first initial member. Idempotent.
    ///
    /// # Errors
    /// The node belongs to another cluster, or is configured for other members.
    #[boxed]
    pub async fn handle_bootstrap(&self, request: FoundRequest) -> Result<FoundResponse, Status> {
        let local = self.bootstrap_config();
        if request.founding != local {
            let text = format!(
                "bootstrap configuration mismatch: the node has [{local}], the request has [{}]",
                request.founding
            );
            return Err(Status::failed_precondition(text));
        }
        match self.cluster_id() {
            None => {
                if let Some(caller) = self.existing_members(Some(&request.cluster_id)).first() {
                    let (node, id) = (self.0.node, &caller.cluster_id);
                    let text = format!("the existing cluster {id} expects node {node}");
                    return Err(Status::failed_precondition(text));
                }
                let done = self.become_member(&request.cluster_id).await;
                done.map_err(|error| Status::internal(error.to_string()))?;
                self.wake();
            }
            Some(id) if id == request.cluster_id => {}
            Some(id) => {
                let text = format!("node {} already belongs to cluster {id}", self.0.node);
                return Err(Status::failed_precondition(text));
            }
        }
        Ok(FoundResponse { spec: encode_spec(&self.spec()) })
    }

    /// Handles a join request. Any member can do so.
    #[boxed]
    pub async fn handle_join(&self, request: JoinRequest) -> Result<JoinResponse, Error> {
        let spec = minicbor::decode::<NodeSpec>(&request.spec)
            .map_err(|reason| Error::invalid("spec", reason, "an encoded node specification"))?;
        let node = spec.node;
        self.check_replacement(&spec, request.invited).await?;
        let reply = self.propose(Command::JoinNode(spec)).await?;
        let Reply::NodeJoined { incarnation, lost } = reply else {
            return Err(Error::internal("unexpected catalog reply to a join command"));
        };
        if !lost.is_empty() {
            tracing::warn!(%node, replicas = lost.len(), "node rejoined without its data");
        }
        Ok(JoinResponse {
            failure: None,
            cluster_id: self
                .cluster_id()
                .ok_or_else(|| super::not_ready("the cluster is not bootstrapped yet"))?,
            incarnation,
            members: members(&self.known_nodes()),
        })
    }

    /// Handles a member's invitation to join its cluster.
    ///
    /// # Errors
    /// The node belongs to another cluster, or has a different id.
    pub fn accept_invitation(&self, request: &InviteRequest) -> Result<InviteResponse, Error> {
        if request.node_id != self.0.node.0 {
            let expected = format!("{}, the id of the node at this address", self.0.node);
            return Err(Error::invalid("node_id", request.node_id, &expected));
        }
        match self.cluster_id() {
            Some(id) if id == request.cluster_id => {
                self.0.member_state.send_modify(|state| {
                    if *state == MemberState::Removed {
                        *state = MemberState::Invited;
                    }
                });
            }
            Some(id) => {
                let expected =
                    format!("{id}, the cluster that node {} already belongs to", self.0.node);
                return Err(Error::invalid("cluster_id", &request.cluster_id, &expected));
            }
            None => {
                let mut join = self.0.join.lock();
                join.clone_from(&request.members);
                *self.0.invited_to.lock() = Some(request.cluster_id.clone());
            }
        }
        self.wake();
        Ok(InviteResponse { failure: None })
    }

    /// Updates this node's addresses and other details in the catalog if they have changed.
    pub(super) async fn announce(&self) {
        let known = self.with_catalog(|catalog| {
            catalog.node(self.0.node).map(|node| (node.spec.clone(), node.state))
        });
        let Some((known, state)) = known else { return };
        let spec = self.spec();
        if state == NodeState::Removed || known == spec || known.disk != spec.disk {
            return;
        }
        let spec = self.release_addresses(&known).await.unwrap_or(spec);
        if let Err(error) = self.propose(Command::UpdateNode(spec)).await {
            tracing::debug!(%error, "failed to update this node's addresses in the catalog");
        }
    }
}

/// Checks that another initial member can bootstrap a cluster with this node. `started_id` is the
/// id of the cluster that this node has started to bootstrap, if any.
fn check_initial_member(
    address: &str,
    response: &IdentifyResponse,
    local: &str,
    started_id: Option<&str>,
) -> Result<(), String> {
    let (node, id, remote) = (response.node_id, &response.cluster_id, &response.founding);
    // Do not bootstrap if the other node already belongs to a cluster, even one that is still
    // starting.
    if !id.is_empty() && started_id != Some(id.as_str()) {
        return Err(format!(
            "node {node} at {address} belongs to cluster {id}, which does not accept joins yet; if \
             that cluster has never been ready and does not become ready, empty the data \
             directories of its nodes"
        ));
    }
    if remote != local {
        return Err(format!(
            "node {node} at {address} is configured with [{remote}], this node with [{local}]: use \
             the same node.initial_members and cluster.shards on all nodes"
        ));
    }
    Ok(())
}

pub(super) fn members(nodes: &BTreeMap<NodeId, String>) -> Vec<Member> {
    let member = |(node, address): (&NodeId, &String)| Member {
        node_id: node.0,
        peer_address: address.clone(),
    };
    nodes.iter().map(member).collect()
}

fn encode_spec(spec: &NodeSpec) -> bytes::Bytes {
    minicbor::to_vec(spec).expect("writing to a Vec cannot fail").into()
}

fn hex(bytes: [u8; 16]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_node_that_started_a_bootstrap_resumes_it() {
        let allowed = |cluster_id: &str, started_id| {
            let (cluster_id, founding) = (cluster_id.to_owned(), "shards=1".to_owned());
            let response = IdentifyResponse { cluster_id, founding, ..IdentifyResponse::default() };
            check_initial_member("b:1", &response, "shards=1", started_id).is_ok()
        };
        assert!(allowed("", None) && allowed("", Some("x")) && allowed("x", Some("x")));
        assert!(!allowed("x", None) && !allowed("x", Some("y")));
    }
}
