//! What the log says about itself.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// Counters of one node's log.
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
}

/// All subscriptions that are, or were, open on one node.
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
            ("matched", "Records that matched a subscription of this node", &self.matched),
            ("unmatched", "Records that the filter of a subscription left out", &self.unmatched),
            (
                "filter_errors",
                "Records on which the filter of a subscription could not be evaluated: no match",
                &self.filter_errors,
            ),
            ("delivered", "Records given to consumers of subscriptions", &self.delivered),
            (
                "taken_over",
                "Consumers that ended because another one took their subscription over",
                &self.taken_over,
            ),
            (
                "commit_failures",
                "Commits of positions that failed; they are tried again while a consumer is there",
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
        }
    }
}

impl Metrics {
    /// Registers everything.
    pub(crate) fn register(&self, broker: &mut Registry) {
        let help = "Time from a produce request to its answer, in seconds";
        broker.register("produce_seconds", help, self.produce_seconds.clone());
        let help = "Record batches that clients produced through this node";
        broker.register("produced_batches", help, self.produced_batches.clone());
        let help = "Records that clients produced through this node";
        broker.register("produced_records", help, self.produced_records.clone());
        let help = "Bytes of record batches that clients produced through this node";
        broker.register("produced_bytes", help, self.produced_bytes.clone());
        let help = "Partitions of produce requests that were refused or failed";
        broker.register("produce_failures", help, self.produce_failures.clone());
        let help = "Time from a fetch request to its answer, waiting included, in seconds";
        broker.register("fetch_seconds", help, self.fetch_seconds.clone());
        let help = "Record batches that clients fetched through this node";
        broker.register("fetched_batches", help, self.fetched_batches.clone());
        let help = "Bytes of record batches that clients fetched through this node";
        broker.register("fetched_bytes", help, self.fetched_bytes.clone());
        let help = "Partitions of fetch requests that were refused or failed";
        broker.register("fetch_failures", help, self.fetch_failures.clone());
        self.subscriptions.register(broker);
    }
}
