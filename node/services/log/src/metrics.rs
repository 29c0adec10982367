//! Metrics of the log service.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// Produce, fetch, subscription and compaction metrics of one node.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    pub(crate) produce_seconds: Histogram,
    pub(crate) produced_batches: Counter,
    pub(crate) produced_records: Counter,
    pub(crate) produced_bytes: Counter,
    pub(crate) produce_failures: Counter,
    pub(crate) fetch_seconds: Histogram,
    pub(crate) fetched_batches: Counter,
    pub(crate) fetched_bytes: Counter,
    pub(crate) fetch_failures: Counter,
    pub(crate) subscriptions: SubscriptionMetrics,
    pub(crate) compaction: CompactionMetrics,
}

/// Totals of log compaction in the partitions that one node leads.
#[derive(Clone, Debug, Default)]
pub(crate) struct CompactionMetrics {
    pub(crate) sweeps: Counter,
    pub(crate) failures: Counter,
    pub(crate) records: Counter,
    pub(crate) bytes: Counter,
}

impl CompactionMetrics {
    fn register(&self, broker: &mut Registry) {
        let help = "Compaction sweeps that this node finished";
        broker.register("compaction_sweeps", help, self.sweeps.clone());
        let help = "Compaction sweeps that failed on this node and will be retried";
        broker.register("compaction_failures", help, self.failures.clone());
        let help = "Records removed by compaction in the shards that this node leads";
        broker.register("compacted_records", help, self.records.clone());
        let help = "Bytes removed by compaction in the shards that this node leads";
        broker.register("compacted_bytes", help, self.bytes.clone());
    }
}

/// Totals over all current and past subscriptions on one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubscriptionMetrics {
    pub(crate) open: Gauge,
    pub(crate) matched: Counter,
    pub(crate) unmatched: Counter,
    pub(crate) filter_errors: Counter,
    pub(crate) delivered: Counter,
    pub(crate) taken_over: Counter,
    pub(crate) commit_failures: Counter,
}

impl SubscriptionMetrics {
    fn register(&self, broker: &mut Registry) {
        let help = "Subscriptions whose consumers are connected to this node";
        broker.register("subscriptions_open", help, self.open.clone());
        let counters = [
            ("matched", "Records that matched a subscription on this node", &self.matched),
            ("unmatched", "Records that did not match a subscription's filter", &self.unmatched),
            (
                "filter_errors",
                "Records skipped because a subscription's filter failed to evaluate",
                &self.filter_errors,
            ),
            ("delivered", "Records delivered to subscription consumers", &self.delivered),
            (
                "taken_over",
                "Consumers disconnected because another consumer took over their subscription",
                &self.taken_over,
            ),
            (
                "commit_failures",
                "Failed commits of subscription positions; retried while the consumer is attached",
                &self.commit_failures,
            ),
        ];
        for (name, help, counter) in counters {
            broker.register(format!("subscription_{name}"), help, counter.clone());
        }
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let seconds = || Histogram::new(exponential_buckets(0.000_1, 2.0, 18));
        Self {
            produce_seconds: seconds(),
            produced_batches: Counter::default(),
            produced_records: Counter::default(),
            produced_bytes: Counter::default(),
            produce_failures: Counter::default(),
            fetch_seconds: seconds(),
            fetched_batches: Counter::default(),
            fetched_bytes: Counter::default(),
            fetch_failures: Counter::default(),
            subscriptions: SubscriptionMetrics::default(),
            compaction: CompactionMetrics::default(),
        }
    }
}

impl Metrics {
    /// Registers all metrics of the log service.
    pub(crate) fn register(&self, broker: &mut Registry) {
        let help = "Latency of produce requests, in seconds";
        broker.register("produce_seconds", help, self.produce_seconds.clone());
        let help = "Record batches that clients produced through this node";
        broker.register("produced_batches", help, self.produced_batches.clone());
        let help = "Records that clients produced through this node";
        broker.register("produced_records", help, self.produced_records.clone());
        let help = "Bytes of record batches that clients produced through this node";
        broker.register("produced_bytes", help, self.produced_bytes.clone());
        let help = "Partitions of produce requests that were rejected or failed";
        broker.register("produce_failures", help, self.produce_failures.clone());
        let help = "Latency of fetch requests, including the wait for records, in seconds";
        broker.register("fetch_seconds", help, self.fetch_seconds.clone());
        let help = "Record batches that clients fetched through this node";
        broker.register("fetched_batches", help, self.fetched_batches.clone());
        let help = "Bytes of record batches that clients fetched through this node";
        broker.register("fetched_bytes", help, self.fetched_bytes.clone());
        let help = "Partitions of fetch requests that were rejected or failed";
        broker.register("fetch_failures", help, self.fetch_failures.clone());
        self.subscriptions.register(broker);
        self.compaction.register(broker);
    }
}
