//! Consumer group metrics.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The consumer group counters and gauges of one node.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) saved: Counter,
    pub(crate) expired: Counter,
    pub(crate) attached: Gauge,
}

impl Metrics {
    pub(crate) fn register(&self, broker: &mut Registry) {
        let help = "Consumer group state changes stored by coordinators on this node";
        broker.register("group_changes", help, self.saved.clone());
        let help = "Unused consumer groups deleted after the retention period";
        broker.register("groups_forgotten", help, self.expired.clone());
        let help = "Consumer group members connected to this node over gRPC";
        broker.register("group_members", help, self.attached.clone());
    }
}
