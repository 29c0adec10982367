//! A node's process is paused while all clocks advance, so it does not notice its leases expire.

use rand::Rng as _;
use rand::rngs::SmallRng;

use super::{DEFAULTS, Fault, FaultKind, pick_victim};
use crate::cluster::Cluster;
use crate::history::Ms;

/// The longest pause. It exceeds the longest lease plus an election.
const PAUSE_MS_MAX: Ms = 4_500;

/// A node runs no code for a while, and then continues where it stopped.
pub const PAUSE: FaultKind = FaultKind {
    name: "pause",
    description: "a node's process is paused for up to 4.5 seconds, while its clocks advance",
    leases: true,
    duration_ms: (PAUSE_MS_MAX, PAUSE_MS_MAX),
    create: |rng| Box::new(Pause { rng, remaining_ms: 0 }),
    ..DEFAULTS
};

struct Pause {
    rng: SmallRng,
    remaining_ms: Ms,
}

impl Fault for Pause {
    fn begin(&mut self, cluster: &mut Cluster, number: usize) -> Result<String, String> {
        let node = pick_victim(cluster, &mut self.rng)?;
        // A short pause ends around the expiry of a lease, or during the election after it.
        let short_ms = 3 * cluster.params.raft.election_timeout_ms_max;
        let limit_ms = if self.rng.random() { short_ms.min(PAUSE_MS_MAX) } else { PAUSE_MS_MAX };
        let shortest_ms = if cluster.params.is_scripted { PAUSE_MS_MAX } else { 20 };
        self.remaining_ms = self.rng.random_range(shortest_ms..=limit_ms.max(shortest_ms));
        cluster.pause(node, self.remaining_ms, number)?;
        cluster.impair(node, number);
        Ok(format!("n{node} for {} ms", self.remaining_ms))
    }

    fn tick(&mut self, _: &mut Cluster, _: usize) {
        self.remaining_ms -= 1;
    }

    fn is_done(&self) -> bool {
        self.remaining_ms == 0
    }

    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        cluster.resume(number);
    }
}
