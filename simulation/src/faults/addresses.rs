//! Peer addresses that resolve to the wrong node, as stale DNS records do after a restart.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::{Fault, Kind, PLAIN, victim};
use crate::cluster::{Cluster, Ending};

/// Peers that redial a stopped node reach another one.
pub const STALE_ADDRESS: Kind = Kind {
    name: "stale-address",
    about: "a node is killed, and its address resolves to another node until it restarts",
    make: |rng| Box::new(StaleAddress { rng, node: 0 }),
    ..PLAIN
};

struct StaleAddress {
    rng: SmallRng,
    node: u32,
}

impl Fault for StaleAddress {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = victim(cluster, &mut self.rng)?;
        let others: Vec<u32> = cluster.up().filter(|other| *other != node).collect();
        let to = *others.choose(&mut self.rng).ok_or("no other node is running")?;
        self.node = node;
        cluster.impair(node, number);
        cluster.addresses.redirect(node, to);
        cluster.end(node, Ending::Killed);
        Ok(format!("the address of n{node} resolves to n{to}"))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.addresses.restore(self.node);
        cluster.start(self.node);
    }
}
