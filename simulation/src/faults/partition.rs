//! Network partitions.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{Cluster, host};

/// One node is isolated from all other nodes.
pub const ISOLATE: FaultKind = FaultKind {
    name: "partition",
    description: "one node is isolated from the other nodes, and sometimes from clients",
    create: |rng| Box::new(Isolate { rng }),
    ..DEFAULTS
};

struct Isolate {
    rng: SmallRng,
}

impl Fault for Isolate {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = pick_victim(cluster, &mut self.rng)?;
        // Scripts need the responses of the isolated node.
        let from_clients = self.rng.random_bool(0.5) && !cluster.params.is_scripted;
        let name = host(node);
        cluster.impair(node, number);
        for other in others(cluster, node, from_clients) {
            cluster.cut(&name, &other, number);
            cluster.cut(&other, &name, number);
        }
        Ok(format!("{name} isolated{}", if from_clients { ", also from clients" } else { "" }))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}

/// The nodes are split into two groups that cannot reach each other.
pub const SPLIT: FaultKind = FaultKind {
    name: "split",
    description: "the nodes are split into two groups that cannot reach each other",
    create: |rng| Box::new(Split { rng }),
    ..DEFAULTS
};

struct Split {
    rng: SmallRng,
}

impl Fault for Split {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let mut nodes: Vec<u32> = cluster.members().collect();
        nodes.shuffle(&mut self.rng);
        let minority_max = cluster.params.fault_budget().min(nodes.len() / 2).max(1);
        let (minority, majority) = nodes.split_at(self.rng.random_range(1..=minority_max));
        if !minority.iter().all(|node| cluster.may_impair(*node)) {
            return Err("too many nodes would be impaired".to_owned());
        }
        for one in minority {
            cluster.impair(*one, number);
        }
        cluster.cut_between(minority, majority, number);
        Ok(format!("{minority:?} | {majority:?}"))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}

/// Messages to or from one node are dropped in one direction only.
pub const ONE_WAY: FaultKind = FaultKind {
    name: "one-way-partition",
    description: "one node can receive but not send, or send but not receive",
    create: |rng| Box::new(OneWay { rng }),
    ..DEFAULTS
};

struct OneWay {
    rng: SmallRng,
}

impl Fault for OneWay {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = pick_victim(cluster, &mut self.rng)?;
        let (drops_inbound, clients) = (self.rng.random_bool(0.5), self.rng.random_bool(0.5));
        let all = self.rng.random_bool(0.7);
        let name = host(node);
        cluster.impair(node, number);
        for other in others(cluster, node, clients) {
            if !all && self.rng.random_bool(0.5) {
                continue;
            }
            if drops_inbound {
                cluster.cut(&other, &name, number);
            } else {
                cluster.cut(&name, &other, number);
            }
        }
        Ok(format!("{name} {}", if drops_inbound { "cannot receive" } else { "cannot send" }))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}

/// One node can reach only a single other node, which can reach all nodes.
pub const PARTIAL: FaultKind = FaultKind {
    name: "partial-partition",
    description: "one node is cut off from all other nodes except one",
    create: |rng| Box::new(Partial { rng }),
    ..DEFAULTS
};

struct Partial {
    rng: SmallRng,
}

impl Fault for Partial {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = pick_victim(cluster, &mut self.rng)?;
        let peers: Vec<u32> = cluster.members().filter(|peer| *peer != node).collect();
        let bridge = *peers.choose(&mut self.rng).ok_or("the cluster has no other node")?;
        cluster.impair(node, number);
        cut_all_but(cluster, node, bridge, number);
        Ok(format!("n{node} reaches only n{bridge}"))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}

/// Cuts the links between a node and all other nodes except `bridge`.
pub(super) fn cut_all_but(cluster: &mut Cluster, node: u32, bridge: u32, number: usize) {
    let peers: Vec<u32> = cluster.members().filter(|peer| ![node, bridge].contains(peer)).collect();
    cluster.cut_between(&[node], &peers, number);
}

fn others(cluster: &Cluster, node: u32, clients: bool) -> Vec<String> {
    let mut others = cluster.other_hosts(node);
    others.retain(|name| clients || name.starts_with('n'));
    others
}
