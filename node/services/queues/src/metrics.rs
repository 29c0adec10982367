//! What queues and exchanges say about themselves.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use kontiki_state::queue::{Action, Settled};
use kontiki_storage::id::PartitionId;
use prometheus_client::metrics::counter::Counter;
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
}

/// Messages of all queues. Counted by the node that clients asked, and where nobody asked by the
/// leader. Per queue there are gauges of some, see `queues::gauges`, and totals in `DescribeQueue`.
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
}

/// Dead letters by the queue that they were in; a few bytes for each queue that had any.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeadLetters(Arc<Mutex<BTreeMap<PartitionId, (Instant, u64)>>>);

impl DeadLetters {
    pub(crate) fn add(&self, queue: PartitionId, messages: u64) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = counts.get(&queue).map_or(0, |(_, count)| *count);
        counts.insert(queue, (Instant::now(), before + messages));
    }

    /// Forgets all other queues.
    pub(crate) fn retain(&self, is_there: impl Fn(PartitionId) -> bool) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).retain(|queue, _| is_there(*queue));
    }

    /// Of the queues that have a name, the `most` that had a dead letter last.
    pub(crate) fn shown(
        &self,
        most: usize,
        name: impl Fn(PartitionId) -> Option<String>,
    ) -> Vec<(String, u64)> {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut named = Vec::with_capacity(counts.len());
        counts.retain(|queue, count| name(*queue).map(|name| named.push((name, *count))).is_some());
        drop(counts);
        named.sort_by(|(name, count), (other, more)| more.cmp(count).then_with(|| name.cmp(other)));
        let latest = named.into_iter().take(most).map(|(name, (_, count))| (name, count));
        let mut named: Vec<(String, u64)> = latest.collect();
        named.sort();
        named
    }
}

impl QueueMetrics {
    /// Counts what became of settlements.
    pub(crate) fn count(&self, actions: &[Action], settled: &[Settled]) {
        let (mut acknowledged, mut released, mut failed, mut rejected) = (0, 0, 0, 0);
        let (mut extended, mut late) = (0, 0);
        for (action, settled) in actions.iter().zip(settled) {
            let counter = match (settled, action) {
                (Settled::LeaseEnded, _) => &mut late,
                (_, Action::Acknowledge | Action::Delete) => &mut acknowledged,
                (_, Action::Release { failed: false, .. }) => &mut released,
                (_, Action::Release { failed: true, .. }) => &mut failed,
                (_, Action::Reject) => &mut rejected,
                (_, Action::Extend { .. }) => &mut extended,
                // Nobody was given it.
                (_, Action::Return | Action::Withdraw) => continue,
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
            ("queue_duplicates", "Messages among them that had been sent before", &self.duplicates),
            ("queue_delivered", "Messages delivered through this node", &self.delivered),
            ("queue_acknowledged", "Messages acknowledged through this node", &self.acknowledged),
            ("queue_released", "Messages released through this node, not failed", &self.released),
            ("queue_failed", "Messages released as failed through this node", &self.failed),
            ("queue_rejected", "Messages rejected through this node", &self.rejected),
            ("queue_extended", "Leases made longer through this node", &self.extended),
            (
                "queue_settled_late",
                "Settlements through this node of leases that had ended",
                &self.settled_late,
            ),
            (
                "queue_leases_ended",
                "Leases that ended by themselves, on the leaders of this node",
                &self.leases_ended,
            ),
            (
                "queue_dead_lettered",
                "Messages moved to dead-letter queues, by the leaders of this node",
                &self.dead_lettered,
            ),
            (
                "queue_redriven",
                "Messages moved because an operator wanted so, by the leaders of this node",
                &self.redriven,
            ),
            (
                "queue_came_back",
                "Messages that the target of a redrive could not take, back in their own queue",
                &self.came_back,
            ),
            (
                "queue_went_round",
                "Dead letters dropped because they went round between queues by themselves",
                &self.went_round,
            ),
            (
                "queue_filter_errors",
                "Messages on which the filter of a redrive could not be evaluated",
                &self.filter_errors,
            ),
        ];
        for (name, help, counter) in counters {
            broker.register(name, help, counter.clone());
        }
    }
}

impl Metrics {
    /// Registers everything.
    pub(crate) fn register(&self, broker: &mut Registry) {
        let help = "Messages that clients published to exchanges through this node";
        broker.register("published_messages", help, self.published_messages.clone());
        let help = "Published messages that a queue refused or may not have";
        broker.register("publish_failures", help, self.publish_failures.clone());
        let help = "Published messages that no queue gets: dropped, or returned where mandatory";
        broker.register("unroutable_messages", help, self.unroutable_messages.clone());
        let help = "Messages dropped because a dead-letter exchange led them to no queue";
        broker.register("unroutable_dead_letters", help, self.unroutable_dead_letters.clone());
        let help = "Filters of bindings that could not be evaluated on a message: no match";
        broker.register("binding_filter_errors", help, self.binding_filter_errors.clone());
        self.queue.register(broker);
        let help = "Queues deleted because nobody used them, by the leaders of this node";
        broker.register("queues_gone", help, self.queues_gone.clone());
    }
}
