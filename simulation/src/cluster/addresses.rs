//! Peer addresses: the address that each node advertises, and the host that it resolves to.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{PEER_PORT, host};

/// The peer addresses of a cluster, shared by all clones. Changes do not affect open connections.
#[derive(Debug, Clone, Default)]
pub struct Addresses(Arc<Mutex<AddressTable>>);

#[derive(Debug, Default)]
struct AddressTable {
    /// Two nodes that use each other's address.
    swapped: Option<(u32, u32)>,
    /// For each node whose address is stale, the other node that this address now leads to.
    stale: BTreeMap<u32, u32>,
    redirected_dials: u64,
}

/// Returns the address at which a node's host listens on the simulated network.
fn listener(node: u32) -> String {
    format!("{}:{PEER_PORT}", host(node))
}

impl AddressTable {
    fn advertised(&self, node: u32) -> String {
        match self.swapped {
            Some((one, other)) if node == one => listener(other),
            Some((one, other)) if node == other => listener(one),
            Some(_) | None => listener(node),
        }
    }
}

impl Addresses {
    /// Returns the peer address that a node is configured with if it starts now.
    pub fn advertised(&self, node: u32) -> String {
        self.0.lock().advertised(node)
    }

    /// Swaps the addresses of two stopped nodes for the rest of the run.
    pub fn swap(&self, one: u32, other: u32) {
        self.0.lock().swapped = Some((one, other));
    }

    /// Resolves a node's address to another node, until it is [restored](Self::restore).
    pub fn redirect(&self, node: u32, to: u32) {
        self.0.lock().stale.insert(node, to);
    }

    /// Resolves a node's address to that node again.
    pub fn restore(&self, node: u32) {
        self.0.lock().stale.remove(&node);
    }

    /// Returns the number of connection attempts that were led to another node by a stale address.
    pub fn redirected_dials(&self) -> u64 {
        self.0.lock().redirected_dials
    }

    /// Returns the listener that a connection to `address` reaches.
    pub(super) fn resolve(&self, address: &str) -> String {
        let mut table = self.0.lock();
        let stale = table.stale.iter().map(|(node, to)| (*node, *to));
        let swapped = table.swapped.into_iter().flat_map(|(a, b)| [(a, a), (b, b)]);
        let found = stale.chain(swapped).find(|(node, _)| table.advertised(*node) == address);
        let Some((_, to)) = found else { return address.to_owned() };
        table.redirected_dials += 1;
        listener(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_address_resolves_to_another_node_until_restored() {
        let addresses = Addresses::default();
        addresses.redirect(1, 2);
        assert_eq!(addresses.resolve(&listener(1)), listener(2));
        addresses.restore(1);
        assert_eq!(addresses.resolve(&listener(1)), listener(1));
        assert_eq!(addresses.redirected_dials(), 1);
    }

    #[test]
    fn swapped_nodes_are_reached_at_the_addresses_that_they_advertise() {
        let addresses = Addresses::default();
        addresses.swap(1, 2);
        assert_eq!(addresses.advertised(1), listener(2));
        for node in 1..=3 {
            assert_eq!(addresses.resolve(&addresses.advertised(node)), listener(node));
        }
    }
}
