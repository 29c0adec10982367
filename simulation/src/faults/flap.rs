//! Flapping network links.

use rand::Rng as _;
use rand::rngs::SmallRng;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{Cluster, host};
use crate::history::Ms;

/// A node's links are repeatedly cut and restored.
pub const FLAP: FaultKind = FaultKind {
    name: "flapping-link",
    description: "a node's links are repeatedly cut and restored",
    duration_ms: (2_000, 8_000),
    create: |rng| Box::new(Flap { rng, node: 0, cut: false, next: 0 }),
    ..DEFAULTS
};

struct Flap {
    rng: SmallRng,
    node: u32,
    cut: bool,
    next: Ms,
}

impl Fault for Flap {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        self.tick(cluster, number);
        Ok(host(self.node))
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        if cluster.now() < self.next {
            return;
        }
        self.next = cluster.now() + self.rng.random_range(50..700);
        self.cut = !self.cut;
        cluster.heal_links(number);
        if self.cut {
            let name = host(self.node);
            for other in cluster.other_hosts(self.node) {
                if self.rng.random_bool(0.7) {
                    cluster.cut(&name, &other, number);
                    cluster.cut(&other, &name, number);
                }
            }
        }
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}
