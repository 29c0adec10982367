//! Entry points for the background tasks and metrics of queues.

use std::sync::Arc;

use prometheus_client::registry::Registry;

use crate::consumers::{gateway, liveness};
use crate::gauges::Gauges;
use crate::state::Queues;
use crate::{cleanup, redrive_runner, ticks, transfers};

impl Queues {
    /// Runs the background tasks for the queues that this node leads. Never returns.
    ///
    /// The tasks fire timers, transfer messages between queues, advance redrives and delete unused
    /// queues. They propose only commands that change state, so an idle cluster stays cheap.
    pub async fn run(self: &Arc<Self>) {
        tokio::join!(
            ticks::run(self),
            transfers::run(self),
            redrive_runner::run(self),
            cleanup::run(self),
            gateway::send_heartbeats(self),
            liveness::run(self)
        );
    }

    /// Registers the counters that are aggregated over all queues.
    pub fn register(self: &Arc<Self>, broker: &mut Registry) {
        self.metrics.register(broker);
    }

    /// Returns the collector of per-queue metrics for `/metrics`.
    #[must_use]
    pub fn gauges(self: &Arc<Self>) -> Gauges {
        Gauges::new(self)
    }
}
