//! Transaction metrics.

use kontiki_state::transaction::{Origin, Transaction};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use tokio::time::Instant;

use crate::Decision;

/// The value of the label `kind`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Form {
    Unit,
    Kafka,
}

/// The value of the label `outcome`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Outcome {
    Committed,
    Aborted,
    TimedOut,
    Duplicate,
}

/// The label values, in the order of the variants.
const FORMS: [&str; 2] = ["unit", "kafka"];
const OUTCOMES: [&str; 4] = ["committed", "aborted", "timed_out", "duplicate"];

impl Form {
    pub(crate) fn of(row: &Transaction) -> Self {
        match row.origin {
            Origin::Unit { .. } => Self::Unit,
            Origin::Kafka { .. } => Self::Kafka,
        }
    }
}

impl From<Decision> for Outcome {
    fn from(decision: Decision) -> Self {
        match decision {
            Decision::Commit => Self::Committed,
            Decision::Abort => Self::Aborted,
        }
    }
}

type Labels<const N: usize> = [(&'static str, &'static str); N];

/// The transaction metrics of one node. The gauges cover the shards that it leads.
#[derive(Debug)]
pub(crate) struct Metrics {
    outcomes: Family<Labels<2>, Counter>,
    commit_seconds: Family<Labels<1>, Histogram>,
    pub(crate) open: Gauge,
    pub(crate) prepared: Gauge,
    pub(crate) oldest_seconds: Gauge,
    pub(crate) keys: Gauge,
    pub(crate) ids: Gauge,
    pub(crate) staged_bytes: Gauge,
}

impl Metrics {
    /// Creates all series, so that a rate includes the first event.
    pub(crate) fn new() -> Self {
        let seconds: fn() -> Histogram = || Histogram::new(exponential_buckets(0.000_1, 2.0, 18));
        let metrics = Self {
            outcomes: Family::default(),
            commit_seconds: Family::new_with_constructor(seconds),
            open: Gauge::default(),
            prepared: Gauge::default(),
            oldest_seconds: Gauge::default(),
            keys: Gauge::default(),
            ids: Gauge::default(),
            staged_bytes: Gauge::default(),
        };
        for kind in FORMS {
            drop(metrics.commit_seconds.get_or_create(&[("kind", kind)]));
            for outcome in OUTCOMES {
                drop(metrics.outcomes.get_or_create(&[("kind", kind), ("outcome", outcome)]));
            }
        }
        metrics
    }

    pub(crate) fn count(&self, form: Form, outcome: Outcome) {
        let labels = [("kind", FORMS[form as usize]), ("outcome", OUTCOMES[outcome as usize])];
        self.outcomes.get_or_create(&labels).inc();
    }

    pub(crate) fn observe_commit(&self, form: Form, started: Instant) {
        let labels = [("kind", FORMS[form as usize])];
        self.commit_seconds.get_or_create(&labels).observe(started.elapsed().as_secs_f64());
    }

    pub(crate) fn register(&self, broker: &mut Registry) {
        let help = "Transactions decided through this node, by kind and outcome";
        broker.register("transactions", help, self.outcomes.clone());
        let help = "Latency of successful transaction commits, in seconds, by kind";
        broker.register("transaction_commit_seconds", help, self.commit_seconds.clone());
        for (name, subject, gauge) in [
            ("transactions_open", "Unfinished transactions that are not prepared", &self.open),
            ("transactions_prepared", "Prepared units of work", &self.prepared),
            (
                "transaction_oldest_seconds",
                "Age in seconds of the oldest unfinished transaction",
                &self.oldest_seconds,
            ),
            ("transaction_keys", "Idempotency keys", &self.keys),
            ("transactional_ids", "Kafka transactional ids", &self.ids),
            ("transaction_staged_bytes", "Bytes staged by units of work", &self.staged_bytes),
        ] {
            let help = format!("{subject}, in the shards that this node leads");
            broker.register(name, help, gauge.clone());
        }
    }
}
