//! The metrics of event stores, counted on each store's leader.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

#[derive(Clone, Default)]
pub(crate) struct Metrics {
    pub(crate) appended: Counter,
    pub(crate) conflicts: Counter,
    pub(crate) duplicates: Counter,
    pub(crate) read: Counter,
    pub(crate) removed: Counter,
}

impl Metrics {
    pub(crate) fn register(&self, broker: &mut Registry) {
        let counters = [
            ("events_appended", "Events appended", &self.appended),
            ("event_conflicts", "Appends refused because of a condition", &self.conflicts),
            ("event_duplicates", "Appends whose events were already stored", &self.duplicates),
            ("events_read", "Events returned to readers and subscribers", &self.read),
            ("events_removed", "Deleted and truncated events removed from disk", &self.removed),
        ];
        for (name, subject, counter) in counters {
            let help = format!("{subject}, in the stores that this node leads");
            broker.register(name, help, counter.clone());
        }
    }
}
