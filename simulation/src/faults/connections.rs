//! Connections between nodes that fail alone, while the others on their link keep working.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{Blackhole, Cluster, Direction, Scope};
use crate::history::Ms;

/// Single connections are reset.
pub const RESET: FaultKind = FaultKind {
    name: "connection-reset",
    description: "a node's connections to its peers are reset, one at a time",
    create: |rng| Box::new(Reset { rng, node: 0, next_at: 0 }),
    ..DEFAULTS
};

struct Reset {
    rng: SmallRng,
    node: u32,
    next_at: Ms,
}

impl Fault for Reset {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        cluster.impair(self.node, number);
        Ok(format!("n{}", self.node))
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        if cluster.now() < self.next_at {
            return;
        }
        self.next_at = cluster.now() + self.rng.random_range(100..1_000);
        if let Some((origin, role)) = cluster.network.connections(self.node).choose(&mut self.rng) {
            cluster.reset_connection(self.node, *origin, number);
            cluster.record_event(None, "connection closed", &format!("{role:?} from {origin}"));
        }
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}

/// Some connections silently deliver nothing.
pub const BLACKHOLE: FaultKind = FaultKind {
    name: "connection-blackhole",
    description: "one connection of a node, or all its control or data connections, deliver \
                  nothing in one or both directions",
    duration_ms: (500, 8_000),
    create: |rng| Box::new(Silence { rng }),
    ..DEFAULTS
};

struct Silence {
    rng: SmallRng,
}

impl Fault for Silence {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = pick_victim(cluster, &mut self.rng)?;
        let connections = cluster.network.connections(node);
        let (origin, role) = connections.choose(&mut self.rng).ok_or("no connection is open")?;
        let scopes = [Scope::Control, Scope::Entries, Scope::Data];
        let (scope, name) = match scopes.get(self.rng.random_range(0..2 * scopes.len())) {
            Some(scope) => (*scope, format!("all {scope:?}")),
            None => (Scope::One(*origin), format!("{role:?} from {origin}")),
        };
        let directions = [Direction::Inbound, Direction::Outbound, Direction::Both];
        let direction = *directions.choose(&mut self.rng).expect("the list is not empty");
        cluster.impair(node, number);
        cluster.block(Blackhole { node, scope, direction }, number);
        Ok(format!("n{node}, {name}, {direction:?}"))
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.heal_links(number);
    }
}
