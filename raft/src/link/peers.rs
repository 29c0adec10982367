//! Peer addresses, channels, and round-trip times, for the layers above Raft.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_storage::id::NodeId;
use tokio::time::Instant;
use tonic::transport::Channel;

use super::{LinkState, PeerChannel, RecipientCheck};
use crate::node::RaftNode;

impl RaftNode {
    /// Returns the address at which this node is currently connected to `node`, which may be a
    /// relay's. Otherwise returns `recorded`, the possibly older address from the catalog.
    pub fn peer_address(&self, node: NodeId, recorded: &str) -> String {
        let link = self.0.links.get(node).filter(|link| link.is_up());
        link.map_or_else(|| recorded.to_owned(), |link| link.address())
    }

    /// Wraps a gRPC channel to `address` so that each call names `node` as its recipient. Any other
    /// node at that address rejects the call.
    pub fn peer_channel(&self, node: NodeId, address: &str, channel: Channel) -> PeerChannel {
        PeerChannel::new(&self.0.links, node, address, channel)
    }

    /// Returns a gRPC interceptor that rejects calls meant for a different node. Use it on services
    /// that are called through a [`PeerChannel`].
    pub fn recipient_check(&self) -> RecipientCheck {
        RecipientCheck { node: self.0.node, links: Arc::clone(&self.0.links) }
    }

    /// Returns the addresses that peers advertised when they last connected to this node.
    pub fn advertised_addresses(&self) -> BTreeMap<NodeId, String> {
        let links = self.0.links.all();
        links.iter().filter_map(|link| Some((link.node, link.advertised().clone()?))).collect()
    }

    /// Returns the state of the link to each peer.
    pub fn link_states(&self) -> Vec<LinkState> {
        self.0.links.all().iter().map(|link| link.state()).collect()
    }

    /// Whether `node` has responded to anything since `since`. Otherwise asks for a response, and
    /// waits until the node has been silent for `silence_max`. `None` if the link is down.
    pub async fn responds_since(
        &self,
        node: NodeId,
        since: Instant,
        silence_max: Duration,
    ) -> Option<bool> {
        self.0.links.get(node)?.responds_since(&self.0.links, since, silence_max).await
    }

    /// Returns the recent round-trip time to a connected peer.
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.0.links.get(node)?.state().round_trip
    }

    /// Recent round-trip times to the connected peers.
    pub fn measured_round_trips(&self) -> Vec<(NodeId, Duration)> {
        self.link_states().iter().filter_map(|link| Some((link.node, link.round_trip?))).collect()
    }

    /// Returns the total bytes of clients' entries that were sent after waiting for a link.
    pub fn delayed_bytes(&self) -> u64 {
        self.0.links.load.delayed_bytes()
    }

    /// Returns how late this node's timers have recently run, which shows a lack of CPU time.
    pub fn scheduling_delay(&self) -> Duration {
        self.0.links.load.scheduling_delay()
    }

    /// Returns how long disk syncs have recently taken.
    pub fn sync_delay(&self) -> Duration {
        self.0.syncs.delay()
    }

    /// Returns how long the last disk syncs took, and the time since the last one.
    pub fn last_syncs(&self) -> (Duration, Duration) {
        self.0.syncs.last()
    }

    /// Returns how long entries have recently waited for the link to each connected peer.
    pub fn send_delays(&self) -> Vec<(NodeId, Duration)> {
        let links = self.0.links.all();
        links.iter().filter_map(|link| Some((link.node, link.send_delay()?))).collect()
    }

    /// Returns how long a connected node may currently be silent without counting as failed; see
    /// `raft.leader_patience_ms`.
    pub fn patience(&self) -> Duration {
        self.0.links.load.patience()
    }

    /// Delays `bytes` of a bulk transfer, by a few seconds at most, while entries wait for a link.
    pub async fn yield_to_clients(&self, bytes: u64) {
        self.0.links.load.yield_to_clients(bytes).await;
    }

    /// Returns the longest network round-trip time that this node's heartbeat and election timeouts
    /// can tolerate.
    pub fn round_trip_limit(&self) -> Duration {
        Duration::from_millis(self.0.options.round_trip_limit_ms())
    }

    /// Returns how long a leader accepts writes after it sent a message that a quorum answered.
    pub fn write_lease(&self) -> Duration {
        Duration::from_millis(self.0.options.election_timeout_ms_max)
    }

    /// Returns a timeout that allows for `count` network round trips, each of
    /// `raft.round_trip_ms_max`.
    pub fn round_trips(&self, count: u64) -> Duration {
        Duration::from_millis(self.0.options.round_trips_ms(count))
    }
}
