//! Delayed, reordered and lost messages, and slow nodes.

use std::time::Duration;

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{Cluster, host};

/// A node's messages have high latency.
pub const LATENCY: FaultKind = FaultKind {
    name: "latency-spike",
    description: "a node's messages are delayed by up to a second",
    create: |rng| Box::new(Delay { rng, node: 0, max_ms: 1_000 }),
    ..DEFAULTS
};

/// Messages on different connections overtake each other.
pub const REORDER: FaultKind = FaultKind {
    name: "reordering",
    description: "a node's messages are delayed by 0.5 to 150 ms, which reorders them",
    create: |rng| Box::new(Delay { rng, node: 0, max_ms: 150 }),
    ..DEFAULTS
};

struct Delay {
    rng: SmallRng,
    node: u32,
    max_ms: u64,
}

impl Fault for Delay {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        let max = self.rng.random_range(self.max_ms / 4..self.max_ms);
        let (name, others) = (host(self.node), cluster.other_hosts(self.node));
        cluster.set_latency(&name, &others, Duration::from_millis(max));
        Ok(format!("{name}, up to {max} ms"))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        let (name, others) = (host(self.node), cluster.other_hosts(self.node));
        let latency = cluster.params.latency_max;
        cluster.set_latency(&name, &others, latency);
    }
}

/// Messages are lost, which breaks their connections.
pub const LOSS: FaultKind = FaultKind {
    name: "loss",
    description: "some of a node's messages are lost, which breaks their connections",
    create: |rng| Box::new(Loss { rng, node: 0 }),
    ..DEFAULTS
};

struct Loss {
    rng: SmallRng,
    node: u32,
}

impl Fault for Loss {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        let rate = *[0.001, 0.01, 0.05].choose(&mut self.rng).expect("the list is not empty");
        let (name, others) = (host(self.node), cluster.other_hosts(self.node));
        cluster.set_loss(&name, &others, rate);
        Ok(format!("{name}, loss rate {rate}"))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        let (name, others) = (host(self.node), cluster.other_hosts(self.node));
        cluster.set_loss(&name, &others, 0.0);
    }
}

/// A node's network and disk are both slow.
pub const SLOW_NODE: FaultKind = FaultKind {
    name: "slow-node",
    description: "a node's network and disk are slow",
    create: |rng| Box::new(SlowNode { rng, node: 0 }),
    ..DEFAULTS
};

struct SlowNode {
    rng: SmallRng,
    node: u32,
}

impl Fault for SlowNode {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        let (network, disk) = (self.rng.random_range(20..200), self.rng.random_range(20..400));
        let (name, others) = (host(self.node), cluster.other_hosts(self.node));
        cluster.set_latency(&name, &others, Duration::from_millis(network));
        cluster.nodes[&self.node].set_sync_ms(disk);
        Ok(format!("{name}, latency up to {network} ms, syncs take {disk} ms"))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        let (name, others) = (host(self.node), cluster.other_hosts(self.node));
        let (latency, sync) = (cluster.params.latency_max, cluster.params.sync_ms);
        cluster.set_latency(&name, &others, latency);
        cluster.nodes[&self.node].set_sync_ms(sync);
    }
}
