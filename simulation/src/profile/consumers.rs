//! The parameters of the `consumers` profile.

use super::SeedParams;
use crate::workload::{AUTO_DELETE, EXCLUSIVE, IF_UNUSED, SINGLE_ACTIVE, Suite, Workload};

/// The faults that change a leader or end a node.
pub(super) const KINDS: [&str; 8] = [
    "transfer-leadership",
    "move-shard",
    "crash",
    "restart",
    "power-loss",
    "partition",
    "one-way-partition",
    "partial-partition",
];

impl SeedParams {
    pub(super) fn with_connected_consumers(mut self) -> Self {
        self.clients = vec![Workload::ConsumerFeeder, Workload::ConsumerCounter];
        for (queue, count) in [(SINGLE_ACTIVE, 3), (EXCLUSIVE, 2), (AUTO_DELETE, 2), (IF_UNUSED, 1)]
        {
            self.clients.extend(vec![Workload::ConnectedConsumer(queue); count]);
        }
        if self.seed.is_multiple_of(4) {
            self.clients.extend([Suite::Consumers, Suite::Streams].map(Suite::clients).concat());
        }
        // With one shard, every change of a data shard's leader affects every queue.
        self.cluster.shards = 1;
        // Short leases would expire about when a detach must release them, and hide its failure.
        self.amqp_lease_ms = kontiki_amqp::Options::default().lease_ms;
        self
    }
}
