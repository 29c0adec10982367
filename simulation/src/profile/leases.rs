//! The parameters of the `leases` profile.

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::SeedParams;
use crate::entropy::derive_seed;
use crate::workload::{Suite, Workload};

impl SeedParams {
    /// Sets up a run that tests leader leases: the leases are long, and some clients are able to
    /// detect stale reads.
    pub(super) fn with_long_leases(mut self, node_count: Option<u32>) -> Self {
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.seed, "leases"));
        // Use five nodes in half of the runs, so that the leader's replica can be moved to a node
        // that has none.
        self.nodes = node_count.unwrap_or(if rng.random_bool(0.5) { 3 } else { 5 });
        self.bootstrap_nodes = self.nodes;
        self.clients = vec![
            Workload::AllNodesWriter,
            Workload::AllNodesReader,
            Workload::TailingConsumer,
            Workload::IdempotentProducer,
        ];
        self.cluster.shards = 1;
        self.raft.election_timeout_ms_min = rng.random_range(600..=1_400);
        self.raft.election_timeout_ms_max =
            self.raft.election_timeout_ms_min + self.raft.heartbeat_ms;
        if rng.random_bool(0.25) {
            self.clients.extend(Suite::Groups.clients());
        }
        self
    }
}
