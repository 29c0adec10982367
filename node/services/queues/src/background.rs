//! What leaders do for queues by themselves.

use std::sync::Arc;

use prometheus_client::registry::Registry;

use crate::gauges::Gauges;
use crate::state::Queues;
use crate::{moves, redrives, ticks, unused};

impl Queues {
    /// Does it. Ends never.
    ///
    /// What becomes due (`ticks`), messages on their way to other queues (`moves`), redrives, and
    /// queues that go because nobody uses them. Nothing of it is urgent, and an idle cluster costs
    /// next to nothing: nothing is proposed that would change nothing.
    pub async fn run(self: &Arc<Self>) {
        tokio::join!(ticks::run(self), moves::run(self), redrives::run(self), unused::run(self));
    }

    /// Registers metrics: those of all queues, and figures of the longest ones.
    pub fn register(self: &Arc<Self>, broker: &mut Registry) {
        self.metrics.register(broker);
    }

    /// Figures of single queues, for `/metrics`.
    #[must_use]
    pub fn gauges(self: &Arc<Self>) -> Gauges {
        Gauges::new(self)
    }
}
