//! The state that only nodes of `kontiki dev` have.
//!
//! A node in a container has no single address: the host reaches it through mapped ports, and other
//! containers directly. It therefore advertises to each client the address that the client dialed.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kontiki_lock::Mutex;

use crate::protocol::Protocol;

/// The reason why a node that could serve is not ready until `kontiki dev` has applied its file.
pub const APPLYING_DEFINITIONS: &str = "the definitions have not been applied yet";

/// The most source addresses with a mapped Kafka address. The oldest is dropped first.
const SOURCES_MAX: usize = 256;

/// The state of a node of `kontiki dev`.
#[derive(Debug, Default)]
pub struct DevNode {
    /// The protocols that advertise the dialed address; empty if the node listens on loopback.
    dialed_protocols: Vec<Protocol>,
    is_applying: AtomicBool,
    kafka_addresses: Mutex<VecDeque<(IpAddr, Arc<str>)>>,
}

impl DevNode {
    /// Creates the state of a node that advertises the dialed address for these protocols.
    pub fn new(dialed_protocols: Vec<Protocol>) -> Self {
        Self { dialed_protocols, ..Self::default() }
    }

    /// Whether the node listens on all interfaces.
    pub fn listens_on_all(&self) -> bool {
        !self.dialed_protocols.is_empty()
    }

    /// Sets whether the node's readiness waits for the definitions.
    pub fn set_applying(&self, is_applying: bool) {
        self.is_applying.store(is_applying, Ordering::Relaxed);
    }

    pub(crate) fn is_applying(&self) -> bool {
        self.is_applying.load(Ordering::Relaxed)
    }

    /// Sets the address that Kafka clients from `source` have dialed, which their requests do not
    /// reveal. All connections through a container's mapped ports have the same source address.
    pub fn set_kafka_address(&self, source: IpAddr, address: &str) {
        let mut addresses = self.kafka_addresses.lock();
        addresses.retain(|(other, _)| *other != source);
        addresses.truncate(SOURCES_MAX - 1);
        addresses.push_front((source, address.into()));
    }

    /// Returns the address to advertise to a client instead of the configured ones, if any.
    pub(crate) fn dialed(
        &self,
        protocol: Protocol,
        source: Option<IpAddr>,
        authority: Option<&str>,
        local: Option<SocketAddr>,
    ) -> Option<Arc<str>> {
        if protocol == Protocol::Kafka
            && let Some((_, address)) =
                self.kafka_addresses.lock().iter().find(|it| Some(it.0) == source)
        {
            return Some(Arc::clone(address));
        }
        if !self.dialed_protocols.contains(&protocol) {
            return None;
        }
        authority.map(Arc::from).or_else(|| Some(local?.to_string().into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dialed(node: &DevNode, protocol: Protocol, source: u32) -> Option<String> {
        let (source, local) = (IpAddr::from(source.to_be_bytes()), ([10, 0, 0, 2], 9092).into());
        node.dialed(protocol, Some(source), None, Some(local)).map(|it| it.to_string())
    }

    #[test]
    fn a_mapped_address_applies_only_to_kafka_clients_from_its_source() {
        let node = DevNode::new(vec![Protocol::Kafka]);
        node.set_kafka_address([0, 0, 0, 1].into(), "localhost:1");
        node.set_kafka_address([0, 0, 0, 1].into(), "localhost:2");
        assert_eq!(dialed(&node, Protocol::Kafka, 1).unwrap(), "localhost:2");
        assert_eq!(dialed(&node, Protocol::Kafka, 2).unwrap(), "10.0.0.2:9092");
        assert_eq!(dialed(&node, Protocol::Grpc, 1), None);
    }

    #[test]
    fn the_oldest_source_is_dropped_at_the_limit() {
        let node = DevNode::default();
        for source in 0..=u32::try_from(SOURCES_MAX).unwrap() {
            node.set_kafka_address(source.to_be_bytes().into(), "localhost:1");
        }
        assert_eq!(dialed(&node, Protocol::Kafka, 0), None);
        assert!(dialed(&node, Protocol::Kafka, 1).is_some());
    }
}
