//! The metrics of lookups, counted on each partition's leader.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Default)]
pub(crate) struct Metrics {
    pub(crate) keys: Counter,
    pub(crate) waits: Counter,
    pub(crate) updates: Counter,
    pub(crate) pruned: Counter,
    pub(crate) failures: Counter,
    pub(crate) lag: Gauge,
}

impl Metrics {
    pub(crate) fn register(&self, broker: &mut Registry) {
        let help = |subject: &str| format!("{subject}, in the partitions that this node leads");
        let counters = [
            ("lookup_keys", "Keys that Get and List looked up", &self.keys),
            ("lookup_waits", "Reads that waited for the index of keys", &self.waits),
            ("lookup_index_updates", "Keys updated or deleted in the index", &self.updates),
            ("lookup_index_pruned", "Keys removed because the log start passed them", &self.pruned),
            ("lookup_index_failures", "Failed attempts to update the index", &self.failures),
        ];
        for (name, subject, counter) in counters {
            broker.register(name, help(subject), counter.clone());
        }
        let lag = help("Stable offsets that the index of keys has not reached");
        broker.register("lookup_index_lag", lag, self.lag.clone());
    }
}
