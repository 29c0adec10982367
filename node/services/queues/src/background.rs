//! Entry points for the background tasks and metrics of queues.

use std::sync::Arc;

use kontiki_base::Tasks;
use prometheus_client::registry::Registry;

use crate::administration::cleanup;
use crate::consumers::{gateway, liveness};
use crate::delivery::ticks;
use crate::state::Queues;
use crate::statistics::gauges::Gauges;
use crate::transfer::{redrive_runner, transfers};

impl Queues {
    /// Starts the background tasks for the queues that this node leads.
    ///
    /// The tasks fire timers, transfer messages between queues, advance redrives and delete unused
    /// queues. They propose only commands that change state, so an idle cluster stays cheap.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("queue timers", self, |it| Box::pin(ticks::run(it)));
        tasks.spawn_with("transfers", self, |it| Box::pin(transfers::run(it)));
        tasks.spawn_with("redrives", self, |it| Box::pin(redrive_runner::run(it)));
        tasks.spawn_with("queue cleanup", self, |it| Box::pin(cleanup::run(it)));
        tasks.spawn_with("consumer heartbeats", self, |it| Box::pin(gateway::send_heartbeats(it)));
        tasks.spawn_with("consumer liveness", self, |it| Box::pin(liveness::run(it)));
    }

    /// Registers the counters that are aggregated over all queues.
    pub fn register(self: &Arc<Self>, broker: &mut Registry) {
        self.metrics.register(broker);
    }

    /// Returns the collector of per-queue metrics for `/metrics`.
    pub fn gauges(self: &Arc<Self>) -> Gauges {
        Gauges::new(self)
    }
}
