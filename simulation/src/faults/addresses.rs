//! Peer addresses that resolve to the wrong node, as stale DNS records do after a restart.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{Cluster, StopMode};

/// A fault in which a stopped node's address leads to a different node.
pub const STALE_ADDRESS: FaultKind = FaultKind {
    name: "stale-address",
    description: "a node is killed, and its address resolves to another node until it restarts",
    create: |rng| Box::new(StaleAddress { rng, node: 0 }),
    ..DEFAULTS
};

struct StaleAddress {
    rng: SmallRng,
    node: u32,
}

impl Fault for StaleAddress {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = pick_victim(cluster, &mut self.rng)?;
        let others: Vec<u32> = cluster.running_nodes().filter(|other| *other != node).collect();
        let to = *others.choose(&mut self.rng).ok_or("no other node is running")?;
        self.node = node;
        cluster.impair(node, number);
        cluster.addresses.redirect(node, to);
        cluster.stop(node, StopMode::Killed);
        Ok(format!("the address of n{node} resolves to n{to}"))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.addresses.restore(self.node);
        cluster.start(self.node);
    }
}
