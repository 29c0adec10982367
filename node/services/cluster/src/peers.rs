//! Requests to other nodes, and tracking of their addresses and reachability.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_proto::node::peer_client::PeerClient;
use kontiki_raft::{PeerChannel, RaftNode};
use kontiki_state::catalog::{NodeSpec, NodeState};
use kontiki_storage::id::{NodeId, ShardId};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::Cluster;

/// Tracks how long each peer has been fit to lead, and how long this node has led each shard.
#[derive(Default)]
pub(super) struct PeerTracker {
    fit: BTreeMap<NodeId, Instant>,
    led: BTreeMap<ShardId, (u64, Instant)>,
    /// Nodes that are dialed at an address other than the one in the catalog.
    moved: BTreeSet<NodeId>,
}

impl PeerTracker {
    /// Tries other addresses for unreachable nodes, because the catalog's may be outdated. Dialing
    /// alternates between the catalog's address and the one that the node advertised or, failing
    /// that, the one in `initial`.
    pub(super) fn override_addresses(
        &mut self,
        raft: &RaftNode,
        initial: &BTreeMap<NodeId, String>,
        nodes: &mut BTreeMap<NodeId, String>,
    ) {
        let mut candidates = initial.clone();
        candidates.extend(raft.advertised_addresses());
        self.moved.retain(|node| candidates.contains_key(node));
        for (node, address) in &candidates {
            let Some(known) = nodes.get_mut(node) else { continue };
            if known == address {
                self.moved.remove(node);
                continue;
            }
            if !raft.reachable(*node) && !self.moved.remove(node) {
                self.moved.insert(*node);
            }
            if self.moved.contains(node) {
                known.clone_from(address);
            }
        }
    }

    pub(super) fn update(&mut self, raft: &RaftNode, fit: impl Iterator<Item = NodeId>) {
        let now = Instant::now();
        self.fit = fit.map(|node| (node, self.fit.get(&node).copied().unwrap_or(now))).collect();
        let before = std::mem::take(&mut self.led);
        for shard in raft.shards() {
            let role = shard.role();
            if role.leads {
                let known = before.get(&shard.id()).filter(|(term, _)| *term == role.term);
                let since = known.map_or(now, |(_, since)| *since);
                self.led.insert(shard.id(), (role.term, since));
            }
        }
    }

    /// Whether this node has led a shard for at least `ms` milliseconds.
    pub(super) fn led_for(&self, shard: ShardId, ms: u64) -> bool {
        let since = self.led.get(&shard);
        since.is_some_and(|(_, since)| since.elapsed().as_millis() >= u128::from(ms))
    }

    /// Whether a node has been fit to lead for at least `ms` milliseconds.
    pub(super) fn fit_for(&self, node: NodeId, ms: u64) -> bool {
        self.fit.get(&node).is_some_and(|since| since.elapsed().as_millis() >= u128::from(ms))
    }
}

impl Cluster {
    /// Returns the other nodes whose links are up, with their addresses.
    pub(super) fn connected_peers(&self) -> impl Iterator<Item = (NodeId, String)> {
        let nodes = self.known_nodes().into_iter();
        nodes.filter(|(node, _)| *node != self.0.node && self.0.raft.reachable(*node))
    }

    /// Returns a client for a specific member. Any other node at its address rejects the calls.
    pub(super) fn member_peer(&self, node: NodeId, address: &str) -> PeerClient<PeerChannel> {
        let address = self.0.raft.peer_address(node, address);
        PeerClient::new(self.0.raft.peer_channel(node, &address, self.0.dialer.dial(&address)))
    }

    /// Returns a client for whichever node is at `address`, for use before bootstrap or join.
    pub(super) fn peer(&self, address: &str) -> PeerClient<Channel> {
        PeerClient::new(self.0.dialer.dial(address))
    }

    /// Resolves an address swap between two nodes, which the catalog would reject because each new
    /// address is still taken. Returns this node's catalog entry with placeholder addresses, to be
    /// stored before the real ones.
    pub(super) async fn release_addresses(&self, recorded: &NodeSpec) -> Option<NodeSpec> {
        match self.release_peer_address(recorded).await {
            Some(spec) => Some(spec),
            None => self.release_client_address(recorded).await,
        }
    }

    /// Returns a placeholder address in a reserved domain (RFC 2606) that never resolves.
    fn placeholder(&self, port: u16) -> String {
        format!("node-{}.moving.invalid:{port}", self.0.node)
    }

    /// Frees this node's old client address by returning its catalog entry with a placeholder
    /// instead. Does so only if the member that is listed with this node's new address has stopped
    /// using it, so a duplicate configured by mistake changes nothing.
    async fn release_client_address(&self, recorded: &NodeSpec) -> Option<NodeSpec> {
        let (wanted, placeholder) = (&self.0.spec.client_address, self.placeholder(2));
        if recorded.client_address == *wanted || recorded.client_address == placeholder {
            return None;
        }
        let holder = self.with_catalog(|catalog| {
            let mut members = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            members.find(|node| node.spec.client_address == *wanted).map(|node| node.spec.clone())
        });
        let holder = holder.filter(|holder| self.0.raft.reachable(holder.node))?;
        let address = self.0.raft.peer_address(holder.node, &holder.peer_address);
        let response = self.identify(&address).await.ok()?;
        let has_left = response.node_id == holder.node.0
            && !response.client_address.is_empty()
            && response.client_address != *wanted;
        has_left.then(|| NodeSpec { client_address: placeholder, ..recorded.clone() })
    }

    /// Frees this node's old peer address if another member now responds there. Returns this node's
    /// catalog entry, with placeholders instead of the addresses that changed.
    async fn release_peer_address(&self, recorded: &NodeSpec) -> Option<NodeSpec> {
        let mut spec = self.spec();
        let wanted = [&spec.peer_address, &spec.client_address];
        let is_blocked = self.with_catalog(|catalog| {
            let members = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            members.filter(|node| node.spec.node != spec.node).any(|node| {
                wanted.contains(&&node.spec.peer_address)
                    || wanted.contains(&&node.spec.client_address)
            })
        });
        let old = &recorded.peer_address;
        if !is_blocked || *old == spec.peer_address || *old == self.placeholder(1) {
            return None;
        }
        let occupant = self.identify(old).await.ok()?;
        if occupant.node_id == spec.node.0 || Some(occupant.cluster_id) != self.cluster_id() {
            return None;
        }
        spec.peer_address = self.placeholder(1);
        if spec.client_address != recorded.client_address {
            spec.client_address = self.placeholder(2);
        }
        Some(spec)
    }

    /// Wraps a message in a gRPC request that times out after `call_timeout_ms`.
    pub(super) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.0.options.call_timeout());
        request
    }

    /// Waits for a response, for at most the call timeout.
    pub(super) async fn with_timeout<T>(
        &self,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, Status> {
        match tokio::time::timeout(self.0.options.call_timeout(), call).await {
            Ok(response) => response.map(tonic::Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded("request timed out")),
        }
    }
}
