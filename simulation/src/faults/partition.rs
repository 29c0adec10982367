//! Network partitions.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use super::{Fault, Kind, PLAIN, victim};
use crate::cluster::{Cluster, host};

/// One node is isolated from all other nodes.
pub const ISOLATE: Kind = Kind {
    name: "partition",
    about: "one node is isolated from the other nodes, and sometimes from clients",
    make: |rng| Box::new(Isolate { rng }),
    ..PLAIN
};

struct Isolate {
    rng: SmallRng,
}

impl Fault for Isolate {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = victim(cluster, &mut self.rng)?;
        let from_clients = self.rng.random_bool(0.5);
        let name = host(node);
        cluster.impair(node, number);
        for other in others(cluster, node, from_clients) {
            cluster.cut(&name, &other, number);
            cluster.cut(&other, &name, number);
        }
        Ok(format!("{name} isolated{}", if from_clients { ", also from clients" } else { "" }))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.mend(number);
    }
}

/// The nodes are split into two groups that cannot reach each other.
pub const SPLIT: Kind = Kind {
    name: "split",
    about: "the nodes are split into two groups that cannot reach each other",
    make: |rng| Box::new(Split { rng }),
    ..PLAIN
};

struct Split {
    rng: SmallRng,
}

impl Fault for Split {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let mut nodes: Vec<u32> = cluster.members().collect();
        nodes.shuffle(&mut self.rng);
        let most = cluster.shape.budget().min(nodes.len() / 2).max(1);
        let (few, many) = nodes.split_at(self.rng.random_range(1..=most));
        if !few.iter().all(|node| cluster.may_impair(*node)) {
            return Err("too many nodes would be impaired".to_owned());
        }
        for one in few {
            cluster.impair(*one, number);
            for other in many {
                cluster.cut(&host(*one), &host(*other), number);
                cluster.cut(&host(*other), &host(*one), number);
            }
        }
        Ok(format!("{few:?} | {many:?}"))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.mend(number);
    }
}

/// Messages to or from one node are dropped in one direction only.
pub const ONE_WAY: Kind = Kind {
    name: "one-way-partition",
    about: "one node can receive but not send, or send but not receive",
    make: |rng| Box::new(OneWay { rng }),
    ..PLAIN
};

struct OneWay {
    rng: SmallRng,
}

impl Fault for OneWay {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = victim(cluster, &mut self.rng)?;
        let (deaf, clients) = (self.rng.random_bool(0.5), self.rng.random_bool(0.5));
        let all = self.rng.random_bool(0.7);
        let name = host(node);
        cluster.impair(node, number);
        for other in others(cluster, node, clients) {
            if !all && self.rng.random_bool(0.5) {
                continue;
            }
            if deaf {
                cluster.cut(&other, &name, number);
            } else {
                cluster.cut(&name, &other, number);
            }
        }
        Ok(format!("{name} {}", if deaf { "cannot receive" } else { "cannot send" }))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.mend(number);
    }
}

/// One node can reach only a single other node, which can reach all nodes.
pub const PARTIAL: Kind = Kind {
    name: "partial-partition",
    about: "one node is cut off from all other nodes except one",
    make: |rng| Box::new(Partial { rng }),
    ..PLAIN
};

struct Partial {
    rng: SmallRng,
}

impl Fault for Partial {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = victim(cluster, &mut self.rng)?;
        let peers: Vec<u32> = cluster.members().filter(|peer| *peer != node).collect();
        let bridge = *peers.choose(&mut self.rng).ok_or("the cluster has no other node")?;
        cluster.impair(node, number);
        cut_all_but(cluster, node, bridge, number);
        Ok(format!("n{node} reaches only n{bridge}"))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.mend(number);
    }
}

/// Cuts the links between a node and all other nodes except `bridge`.
pub(super) fn cut_all_but(cluster: &mut Cluster, node: u32, bridge: u32, number: usize) {
    let peers: Vec<u32> = cluster.members().filter(|peer| ![node, bridge].contains(peer)).collect();
    for peer in peers {
        cluster.cut(&host(node), &host(peer), number);
        cluster.cut(&host(peer), &host(node), number);
    }
}

fn others(cluster: &Cluster, node: u32, clients: bool) -> Vec<String> {
    let mut others = cluster.others(node);
    others.retain(|name| clients || name.starts_with('n'));
    others
}
