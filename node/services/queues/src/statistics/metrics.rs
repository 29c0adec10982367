//! Counters for queues and exchanges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_base::discards::RECENT;
use kontiki_base::object_metrics::top;
use kontiki_state::queue::{Action, SettleOutcome};
use kontiki_storage::id::PartitionId;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use tokio::time::Instant;

/// Counters of one node's queues and exchanges.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) published_messages: Counter,
    pub(crate) publish_failures: Counter,
    pub(crate) unroutable_messages: Counter,
    pub(crate) unroutable_dead_letters: Counter,
    pub(crate) binding_filter_errors: Counter,
    pub(crate) queue: QueueMetrics,
    pub(crate) queues_gone: Counter,
    pub(crate) consumers_lost: Counter,
    pub(crate) uncopied: Arc<Mutex<Uncopied>>,
}

/// For each queue of a share group, the number of records that still wait in their topic, and the
/// append time of the first in milliseconds since 1970.
pub type Uncopied = BTreeMap<PartitionId, (u64, Option<i64>)>;

/// Message counters, summed over all queues. A message is counted on the node that handled the
/// request or, for background work, on the leader. Per-queue values are in `gauges` and
/// `DescribeQueue`.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueueMetrics {
    pub(crate) sent: Counter,
    pub(crate) duplicates: Counter,
    pub(crate) delivered: Counter,
    pub(crate) acknowledged: Counter,
    pub(crate) released: Counter,
    pub(crate) failed: Counter,
    pub(crate) rejected: Counter,
    pub(crate) extended: Counter,
    pub(crate) settled_late: Counter,
    pub(crate) leases_ended: Counter,
    pub(crate) dead_lettered: Counter,
    pub(crate) redriven: Counter,
    pub(crate) came_back: Counter,
    pub(crate) went_round: Counter,
    pub(crate) filter_errors: Counter,
    pub(crate) dead_letters: DeadLetters,
    pub(crate) send_seconds: Latency,
}

/// A histogram of seconds, with the buckets of the log's and the transactions' latencies.
#[derive(Clone, Debug)]
pub(crate) struct Latency(pub(crate) Histogram);

impl Default for Latency {
    fn default() -> Self {
        Self(Histogram::new(exponential_buckets(0.000_1, 2.0, 18)))
    }
}

/// The number of messages that each queue has dead-lettered, and when it last did so.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeadLetters(Arc<Mutex<BTreeMap<PartitionId, (Instant, u64)>>>);

impl DeadLetters {
    pub(crate) fn add(&self, queue: PartitionId, messages: u64) {
        let mut counts = self.0.lock();
        let before = counts.get(&queue).map_or(0, |(_, count)| *count);
        counts.insert(queue, (Instant::now(), before + messages));
    }

    /// Removes the counts of queues that no longer exist.
    pub(crate) fn retain(&self, exists: impl Fn(PartitionId) -> bool) {
        self.0.lock().retain(|queue, _| exists(*queue));
    }

    /// Returns the counts of up to `limit` queues: first those with recent dead letters, then the
    /// `sampled` ones, whose zeros let a rate include their first dead letters, then the others.
    pub(crate) fn exported(
        &self,
        limit: usize,
        sampled: &BTreeSet<PartitionId>,
        name: impl Fn(PartitionId) -> Option<String>,
    ) -> Vec<(String, u64)> {
        let mut all: BTreeMap<PartitionId, (Option<Instant>, u64)> =
            sampled.iter().map(|queue| (*queue, (None, 0))).collect();
        let counts = self.0.lock();
        all.extend(counts.iter().map(|(queue, (at, count))| (*queue, (Some(*at), *count))));
        drop(counts);
        let named = all.into_iter().filter_map(|(id, entry)| Some((name(id)?, (id, entry))));
        let exported = top(named, limit, |_, (queue, (at, _))| {
            (at.filter(|at| at.elapsed() < RECENT), sampled.contains(queue), *at)
        });
        exported.into_iter().map(|(name, (_, (_, count)))| (name, count)).collect()
    }
}

impl QueueMetrics {
    /// Counts settlements by outcome.
    pub(crate) fn count(&self, actions: &[Action], settled: &[SettleOutcome]) {
        let (mut acknowledged, mut released, mut failed, mut rejected) = (0, 0, 0, 0);
        let (mut extended, mut late) = (0, 0);
        for (action, settled) in actions.iter().zip(settled) {
            let counter = match (settled, action) {
                (SettleOutcome::LeaseEnded | SettleOutcome::Pinned, _) => &mut late,
                (_, Action::Acknowledge | Action::Delete) => &mut acknowledged,
                (
                    _,
                    Action::Release { failed: false, .. }
                    | Action::ChangeVisibility { timeout_ms: 0 },
                ) => &mut released,
                (_, Action::Release { failed: true, .. }) => &mut failed,
                (_, Action::Reject | Action::Discard) => &mut rejected,
                (_, Action::Extend { .. } | Action::ChangeVisibility { .. }) => &mut extended,
                // Messages that the node itself takes back are not counted, because no consumer
                // processed them.
                (_, Action::Return | Action::Abandon | Action::Withdraw) => continue,
            };
            *counter += 1;
        }
        self.acknowledged.inc_by(acknowledged);
        self.released.inc_by(released);
        self.failed.inc_by(failed);
        self.rejected.inc_by(rejected);
        self.extended.inc_by(extended);
        self.settled_late.inc_by(late);
    }

    fn register(&self, broker: &mut Registry) {
        let counters = [
            ("queue_sent", "Messages that clients sent through this node", &self.sent),
            ("queue_duplicates", "Sent messages discarded as duplicates", &self.duplicates),
            ("queue_delivered", "Messages delivered through this node", &self.delivered),
            ("queue_acknowledged", "Messages acknowledged through this node", &self.acknowledged),
            (
                "queue_released",
                "Messages released without failure through this node",
                &self.released,
            ),
            ("queue_failed", "Messages released as failed through this node", &self.failed),
            ("queue_rejected", "Messages rejected through this node", &self.rejected),
            ("queue_extended", "Leases extended through this node", &self.extended),
            (
                "queue_settled_late",
                "Settlements through this node that arrived after the lease had ended",
                &self.settled_late,
            ),
            (
                "queue_leases_ended",
                "Leases that expired in queues led by this node",
                &self.leases_ended,
            ),
            (
                "queue_dead_lettered",
                "Messages moved to dead-letter queues from queues led by this node",
                &self.dead_lettered,
            ),
            (
                "queue_redriven",
                "Messages moved at an operator's request from queues led by this node",
                &self.redriven,
            ),
            (
                "queue_came_back",
                "Redriven messages returned to their source queue because the target rejected them",
                &self.came_back,
            ),
            (
                "queue_went_round",
                "Dead letters dropped because of a dead-letter cycle without a consumer",
                &self.went_round,
            ),
            (
                "queue_filter_errors",
                "Messages on which a redrive filter failed to evaluate",
                &self.filter_errors,
            ),
        ];
        for (name, help, counter) in counters {
            broker.register(name, help, counter.clone());
        }
    }
}

impl Metrics {
    pub(crate) fn register(&self, broker: &mut Registry) {
        let help = "Messages that clients published to exchanges through this node";
        broker.register("published_messages", help, self.published_messages.clone());
        let help = "Published messages that were rejected or may not have reached every queue";
        broker.register("publish_failures", help, self.publish_failures.clone());
        let help = "Published messages that matched no queue: dropped, or returned if mandatory";
        broker.register("unroutable_messages", help, self.unroutable_messages.clone());
        let help = "Dead letters dropped because they had no route to a queue";
        broker.register("unroutable_dead_letters", help, self.unroutable_dead_letters.clone());
        let help = "Binding filter evaluations that failed and were treated as no match";
        broker.register("binding_filter_errors", help, self.binding_filter_errors.clone());
        self.queue.register(broker);
        let help = "Latency of successful sends and publishes to a queue, in seconds";
        broker.register("queue_send_seconds", help, self.queue.send_seconds.0.clone());
        let help = "Unused queues deleted automatically while this node was their leader";
        broker.register("queues_gone", help, self.queues_gone.clone());
        let help = "Consumers detached from queues led by this node because their node was silent";
        broker.register("queue_consumers_lost", help, self.consumers_lost.clone());
    }
}
