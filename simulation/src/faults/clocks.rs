//! Clock faults. Only one clock is wrong at a time, because the cluster trusts the majority of its
//! clocks. That clock may be off by any amount, on any node, without breaking an invariant.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::{Fault, Kind, PLAIN};
use crate::cluster::{Cluster, Order, host};

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// A clock jumps forward or backward, and may never be corrected.
pub const JUMP: Kind = Kind {
    name: "clock-jump",
    about: "a node's clock jumps forward or backward by up to an hour",
    make: |rng| Box::new(Jump { rng, node: 0 }),
    ..PLAIN
};

struct Jump {
    rng: SmallRng,
    node: u32,
}

impl Fault for Jump {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        self.node = one(cluster, &mut self.rng)?;
        let far = *[500, 5_000, MINUTE, HOUR].choose(&mut self.rng).expect("the list is not empty");
        let ms = self.rng.random_range(-far..far);
        cluster.nodes[&self.node].clock.jump(ms);
        Ok(format!("{}, {ms} ms", host(self.node)))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        set_right(cluster, self.node, &mut self.rng);
    }
}

/// A node whose clock is far ahead becomes the leader of each shard.
pub const AHEAD: Kind = Kind {
    name: "clock-ahead",
    about: "a node's clock is minutes to weeks ahead, and the node is made leader",
    lasts: (2_000, 8_000),
    make: |rng| Box::new(Ahead { rng, node: 0, shard: 0 }),
    ..PLAIN
};

struct Ahead {
    rng: SmallRng,
    node: u32,
    /// The next shard whose leadership is transferred to the node.
    shard: u32,
}

impl Fault for Ahead {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        self.node = one(cluster, &mut self.rng)?;
        let far = *[10 * MINUTE, HOUR, 8 * DAY, 40 * DAY]
            .choose(&mut self.rng)
            .expect("the list is not empty");
        cluster.nodes[&self.node].clock.jump(far);
        Ok(format!("{}, {far} ms", host(self.node)))
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        if self.shard <= cluster.shape.cluster.shards && !cluster.operator.is_busy() {
            cluster.operator.order(Order::Transfer {
                shard: self.shard,
                to: self.node,
                through: None,
            });
            self.shard += 1;
        }
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        set_right(cluster, self.node, &mut self.rng);
    }
}

/// A clock temporarily runs fast or slow.
pub const DRIFT: Kind = Kind {
    name: "clock-drift",
    about: "a node's clock runs up to 10% fast or slow",
    make: |rng| Box::new(Drift { rng, node: 0 }),
    ..PLAIN
};

struct Drift {
    rng: SmallRng,
    node: u32,
}

impl Fault for Drift {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        self.node = one(cluster, &mut self.rng)?;
        let ppm = self.rng.random_range(-100_000..100_000);
        cluster.nodes[&self.node].clock.drift(ppm);
        Ok(format!("{}, {ppm} ppm", host(self.node)))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.nodes[&self.node].clock.drift(0);
        set_right(cluster, self.node, &mut self.rng);
    }
}

/// Returns the node whose clock is already wrong, if there is one, or else a random node.
fn one(cluster: &Cluster, rng: &mut SmallRng) -> Result<u32, String> {
    let nodes: Vec<u32> = cluster.members().collect();
    let wrong = nodes.iter().find(|node| !cluster.nodes[node].clock.is_right());
    wrong
        .or_else(|| nodes.choose(rng))
        .copied()
        .ok_or_else(|| "the cluster has no nodes".to_owned())
}

/// Corrects the node's clock with a probability of 70%.
fn set_right(cluster: &Cluster, node: u32, rng: &mut SmallRng) {
    if rng.random_bool(0.7) {
        cluster.nodes[&node].clock.correct();
    }
}
