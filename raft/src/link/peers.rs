//! Addresses, channels and round trips of peers, for the layers above Raft.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_storage::id::NodeId;

use super::{PeerChannel, RecipientCheck};
use crate::node::RaftNode;

impl RaftNode {
    /// A channel to a member. `address` is used only while its link is down: a working link has a
    /// verified address, which the catalog may not know yet.
    #[must_use]
    pub fn peer_channel(&self, node: NodeId, address: &str) -> PeerChannel {
        let link = self.0.links.get(node).filter(|link| link.is_up());
        let address = link.map_or_else(|| address.to_owned(), |link| link.address());
        PeerChannel::new(&self.0.links, node, address)
    }

    /// The interceptor for services that are called through a [`PeerChannel`].
    #[must_use]
    pub fn recipient_check(&self) -> RecipientCheck {
        RecipientCheck { node: self.0.node, links: Arc::clone(&self.0.links) }
    }

    /// The addresses that peers gave when they last dialled this node.
    #[must_use]
    pub fn advertised_addresses(&self) -> BTreeMap<NodeId, String> {
        let links = self.0.links.all();
        links.iter().filter_map(|link| Some((link.node, link.advertised().clone()?))).collect()
    }

    /// Recent round-trip times to the connected peers.
    #[must_use]
    pub fn measured_round_trips(&self) -> Vec<(NodeId, Duration)> {
        let links = self.0.links.all();
        links.iter().filter_map(|link| Some((link.node, link.round_trip()?))).collect()
    }

    /// The longest round trip that this node's heartbeat and election timeouts allow.
    #[must_use]
    pub fn round_trip_limit(&self) -> Duration {
        Duration::from_millis(self.0.options.round_trip_limit_ms())
    }

    /// The time of `count` round trips of `raft.round_trip_ms_max`.
    #[must_use]
    pub fn round_trips(&self, count: u64) -> Duration {
        Duration::from_millis(self.0.options.round_trips_ms(count))
    }
}
