//! Clock faults. Only one clock is wrong at a time, because the cluster trusts the majority of its
//! clocks. That clock may be off by any amount, on any node, without breaking an invariant.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::{DEFAULTS, Fault, FaultKind};
use crate::cluster::{AdminCommand, Cluster, host};

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// A clock jumps forward or backward, and may never be corrected.
pub const JUMP: FaultKind = FaultKind {
    name: "clock-jump",
    description: "a node's clock jumps forward or backward by up to an hour",
    create: |rng| Box::new(ClockJump { rng, node: 0 }),
    ..DEFAULTS
};

struct ClockJump {
    rng: SmallRng,
    node: u32,
}

impl Fault for ClockJump {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        self.node = pick_node(cluster, &mut self.rng)?;
        let magnitude_ms =
            *[500, 5_000, MINUTE, HOUR].choose(&mut self.rng).expect("the list is not empty");
        let ms = self.rng.random_range(-magnitude_ms..magnitude_ms);
        cluster.nodes[&self.node].clock.jump(ms);
        Ok(format!("{}, {ms} ms", host(self.node)))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        maybe_correct(cluster, self.node, &mut self.rng);
    }
}

/// A node whose clock is far ahead becomes the leader of each shard.
pub const AHEAD: FaultKind = FaultKind {
    name: "clock-ahead",
    description: "a node's clock is minutes to weeks ahead, and the node is made leader",
    duration_ms: (2_000, 8_000),
    create: |rng| Box::new(ClockAhead { rng, node: 0, shard: 0 }),
    ..DEFAULTS
};

struct ClockAhead {
    rng: SmallRng,
    node: u32,
    /// The next shard whose leadership is transferred to the node with the wrong clock.
    shard: u32,
}

impl Fault for ClockAhead {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        self.node = pick_node(cluster, &mut self.rng)?;
        let magnitude_ms = *[10 * MINUTE, HOUR, 8 * DAY, 40 * DAY]
            .choose(&mut self.rng)
            .expect("the list is not empty");
        cluster.nodes[&self.node].clock.jump(magnitude_ms);
        Ok(format!("{}, {magnitude_ms} ms", host(self.node)))
    }

    fn tick(&mut self, cluster: &mut Cluster, _: usize) {
        if self.shard <= cluster.shards && !cluster.operator.is_busy() {
            cluster.operator.command(AdminCommand::Transfer {
                shard: self.shard,
                to: self.node,
                through: None,
            });
            self.shard += 1;
        }
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        maybe_correct(cluster, self.node, &mut self.rng);
    }
}

/// A clock temporarily runs fast or slow.
pub const DRIFT: FaultKind = FaultKind {
    name: "clock-drift",
    description: "a node's clock runs up to 10% fast or slow",
    create: |rng| Box::new(ClockDrift { rng, node: 0 }),
    ..DEFAULTS
};

struct ClockDrift {
    rng: SmallRng,
    node: u32,
}

impl Fault for ClockDrift {
    fn begin(&mut self, cluster: &mut Cluster, _: usize) -> Result<String, String> {
        self.node = pick_node(cluster, &mut self.rng)?;
        let ppm = self.rng.random_range(-100_000..100_000);
        cluster.nodes[&self.node].clock.drift(ppm);
        Ok(format!("{}, {ppm} ppm", host(self.node)))
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.nodes[&self.node].clock.drift(0);
        maybe_correct(cluster, self.node, &mut self.rng);
    }
}

/// Returns the node whose clock is already wrong, if there is one, or else a random node.
fn pick_node(cluster: &Cluster, rng: &mut SmallRng) -> Result<u32, String> {
    let nodes: Vec<u32> = cluster.members().collect();
    let wrong = nodes.iter().find(|node| !cluster.nodes[node].clock.is_accurate());
    wrong
        .or_else(|| nodes.choose(rng))
        .copied()
        .ok_or_else(|| "the cluster has no nodes".to_owned())
}

/// Corrects the node's clock with a probability of 70%.
fn maybe_correct(cluster: &Cluster, node: u32, rng: &mut SmallRng) {
    if rng.random_bool(0.7) {
        cluster.nodes[&node].clock.correct();
    }
}
