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

pub(super) const CLIENTS: [Workload; 10] = [
    Workload::ConsumerFeeder,
    Workload::ConsumerCounter,
    Workload::ConnectedConsumer(SINGLE_ACTIVE),
    Workload::ConnectedConsumer(SINGLE_ACTIVE),
    Workload::ConnectedConsumer(SINGLE_ACTIVE),
    Workload::ConnectedConsumer(EXCLUSIVE),
    Workload::ConnectedConsumer(EXCLUSIVE),
    Workload::ConnectedConsumer(AUTO_DELETE),
    Workload::ConnectedConsumer(AUTO_DELETE),
    Workload::ConnectedConsumer(IF_UNUSED),
];

/// Returns the lease duration of AMQP deliveries. Short leases would expire about when a detach
/// must release them, and hide its failure.
pub(super) fn lease_ms() -> u32 {
    kontiki_amqp::Options::default().lease_ms
}

impl SeedParams {
    pub(super) fn with_connected_consumers(mut self) -> Self {
        self.clients = CLIENTS.to_vec();
        if self.seed.is_multiple_of(4) {
            self.clients.extend([Suite::Consumers, Suite::Streams].map(Suite::clients).concat());
        }
        // With one shard, every change of a data shard's leader affects every queue.
        self.cluster.shards = 1;
        self.amqp_lease_ms = lease_ms();
        self
    }
}
