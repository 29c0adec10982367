//! Figures of groups.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) saved: Counter,
    pub(crate) forgotten: Counter,
    pub(crate) attached: Gauge,
}

impl Metrics {
    pub(crate) fn register(&self, broker: &mut Registry) {
        let help = "Changes of consumer groups that coordinators of this node have stored";
        broker.register("group_changes", help, self.saved.clone());
        let help = "Consumer groups that were forgotten because nobody used them any more";
        broker.register("groups_forgotten", help, self.forgotten.clone());
        let help =
            "Members of consumer groups whose clients are connected with this node over gRPC";
        broker.register("group_members", help, self.attached.clone());
    }
}
