//! The parameters of a run in which shards and nodes are added.

use super::{Profile, SeedParams};
use crate::workload::{Suite, Workload};

impl SeedParams {
    /// Keeps the faults and settings, and replaces the clients with those of the `growth` profile.
    pub(super) fn with_growth(mut self, duration_ms: Option<u64>) -> Self {
        self.clients =
            vec![Workload::IdempotentProducer, Workload::QueueSender, Workload::QueueWorker];
        let suites = [Suite::Growth, Suite::Groups, Suite::Units, Suite::KafkaTransactions];
        self.clients.extend(suites.iter().flat_map(|suite| suite.clients()));
        // The faults of these profiles need the initial number of nodes.
        if !matches!(self.profile, Profile::Identity | Profile::Leases) {
            self.joining_nodes = 2;
        }
        self.work_ms = duration_ms.unwrap_or(30_000);
        self
    }
}
