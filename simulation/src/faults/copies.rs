//! A node returns after the log was purged, and the copies to it are interrupted.

use rand::Rng as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::{AdminCommand, Cluster, StopMode, host};

/// A node is stopped for so long that it may need copies, which then fail repeatedly.
pub const INTERRUPTED_COPY: FaultKind = FaultKind {
    name: "interrupted-copy",
    description: "a node returns after a log purge; it or its leader fails during the copy",
    disk: true,
    membership: true,
    duration_ms: (7_000, 12_000),
    create: |rng| Box::new(InterruptedCopy { rng, node: 0, remaining: 3, mean_wait_ms: 1 }),
    ..DEFAULTS
};

struct InterruptedCopy {
    rng: SmallRng,
    node: u32,
    /// The number of further interruptions.
    remaining: u32,
    /// The mean time for which a copy runs before it is interrupted.
    mean_wait_ms: u32,
}

impl InterruptedCopy {
    /// Stops the receiver or the leader briefly, or transfers the leadership. Returns the name of
    /// the event.
    fn interrupt(&mut self, cluster: &mut Cluster, shard: u32, leader: u32) -> &'static str {
        let power_loss = StopMode::PowerLoss { seed: self.rng.random() };
        let others: Vec<u32> =
            cluster.running_nodes().filter(|it| ![self.node, leader].contains(it)).collect();
        let successor = others.choose(&mut self.rng).filter(|_| !cluster.operator.is_busy());
        let (node, mode, event) = match (self.rng.random_range(0..5), successor) {
            (0, Some(&to)) => {
                let through = Some(leader);
                cluster.operator.command(AdminCommand::Transfer { shard, to, through });
                return "leadership transferred during a copy";
            }
            (1, _) => (leader, power_loss, "sender stopped during a copy"),
            (2, _) => (self.node, StopMode::Killed, "receiver stopped during a copy"),
            (_, _) => (self.node, power_loss, "receiver stopped during a copy"),
        };
        cluster.stop(node, mode);
        cluster.start_at(node, cluster.now() + self.rng.random_range(50..600));
        event
    }
}

impl Fault for InterruptedCopy {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        self.node = pick_victim(cluster, &mut self.rng)?;
        self.mean_wait_ms = *[5, 30, 200].choose(&mut self.rng).expect("the list is not empty");
        cluster.impair(self.node, number);
        cluster.stop(self.node, StopMode::Killed);
        cluster.start_at(self.node, cluster.now() + self.rng.random_range(2_500..5_000));
        Ok(host(self.node))
    }

    fn tick(&mut self, cluster: &mut Cluster, number: usize) {
        if !cluster.is_up(self.node) || !self.rng.random_ratio(1, self.mean_wait_ms) {
            return;
        }
        let Some((shard, leader)) = cluster.copy_to(self.node) else { return };
        let event = self.interrupt(cluster, shard, leader);
        let detail = format!("shard {shard}, from n{leader} to n{}", self.node);
        cluster.record_event(Some(number), event, &detail);
        self.remaining -= 1;
    }

    fn is_done(&self) -> bool {
        self.remaining == 0
    }

    fn end(&mut self, cluster: &mut Cluster, _: usize) {
        cluster.start(self.node);
    }
}
