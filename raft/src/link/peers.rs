//! Addresses, channels and round trips of peers, for the layers above Raft.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_storage::id::NodeId;
use tonic::transport::Channel;

use super::{PeerChannel, RecipientCheck};
use crate::node::RaftNode;

impl RaftNode {
    /// The address of a member: that of its working link, which the catalog may not know yet, or
    /// else the `recorded` one.
    #[must_use]
    pub fn peer_address(&self, node: NodeId, recorded: &str) -> String {
        let link = self.0.links.get(node).filter(|link| link.is_up());
        link.map_or_else(|| recorded.to_owned(), |link| link.address())
    }

    /// Restricts `channel`, which was dialled to `address`, to calls that only `node` accepts.
    #[must_use]
    pub fn peer_channel(&self, node: NodeId, address: &str, channel: Channel) -> PeerChannel {
        PeerChannel::new(&self.0.links, node, address, channel)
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
