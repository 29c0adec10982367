//! Cluster-wide statistics for the console: throughput, queue depths and subscription lag.
//!
//! * `local`: one node's report
//! * `sample`: the reports of all nodes at one point in time
//! * `sampler`: takes samples, but only while clients request statistics
//!
//! Memory: about 300 bytes per topic, queue and subscription while sampling runs.

mod local;
mod sample;
mod sampler;

use std::collections::HashSet;
use std::sync::Arc;

use kontiki_queues::BreakerState;
use kontiki_shards::NameFilter;
use kontiki_state::catalog::{Catalog, Topic};

pub(crate) use self::local::stream_report;
use self::sample::Sample;
pub(crate) use self::sampler::Sampler;
use crate::services::Services;

/// Number of topics that are read from the catalog at a time, so that a long scan does not block
/// catalog updates.
const SCAN_TOPICS: usize = 1_000;

/// Throughput per second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Throughput {
    /// Records produced, or messages sent.
    pub records_in: f64,
    /// Bytes produced or sent.
    pub bytes_in: f64,
    /// Records read, or messages delivered.
    pub records_out: f64,
    /// Bytes read or delivered.
    pub bytes_out: f64,
}

/// Statistics of a topic that is not a queue.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicActivity {
    /// Topic name.
    pub topic: String,
    /// Number of partitions.
    pub partitions: u32,
    /// Stored records and bytes; `None` unless the leaders of all partitions reported.
    pub stored: Option<(u64, u64)>,
    /// Throughput; `None` until the counters have been read twice.
    pub flow: Option<Throughput>,
}

/// Statistics of a queue.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueActivity {
    /// Queue name.
    pub queue: String,
    /// Whether this is the dead-letter queue of another queue.
    pub is_dead_letter: bool,
    /// Message and consumer counts; `None` unless the queue's leader reported.
    pub stats: Option<QueueStats>,
    /// Throughput; `None` until the counters have been read twice.
    pub flow: Option<Throughput>,
}

/// Message and consumer counts of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueStats {
    /// Messages that can be received now.
    pub available: u64,
    /// Messages leased to consumers.
    pub leased: u64,
    /// Messages scheduled for later delivery.
    pub scheduled: u64,
    /// Messages being transferred to another queue.
    pub moving: u64,
    /// Bytes of the stored batches.
    pub bytes: u64,
    /// When the oldest message was stored, in milliseconds since 1970.
    pub oldest_ms: Option<i64>,
    /// Number of active consumers.
    pub consumers: u32,
    /// State of the circuit breaker, which can pause delivery.
    pub breaker: BreakerState,
}

/// Statistics of a durable subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionActivity {
    /// Subscription name.
    pub subscription: String,
    /// Pattern that selects topics by name.
    pub pattern: String,
    /// The number of unacknowledged records, and the time at which the oldest was stored, in
    /// milliseconds since 1970. `None` if no partition leader responded.
    pub lag: Option<(u64, Option<i64>)>,
    /// The node that the subscription's consumer is connected to.
    pub attached: Option<u32>,
}

/// Statistics of all topics, queues and durable subscriptions in the cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Activity {
    /// Topics sorted by name, excluding queues.
    pub topics: Vec<TopicActivity>,
    /// Queues sorted by name.
    pub queues: Vec<QueueActivity>,
    /// Durable subscriptions sorted by name.
    pub subscriptions: Vec<SubscriptionActivity>,
    /// Nodes that did not report. If there are any, some statistics are missing or too low.
    pub unresponsive: Vec<u32>,
    /// The time at which the statistics were collected, in milliseconds since 1970.
    pub time_ms: i64,
}

/// Cluster statistics, limited to the topics, queues and subscriptions that a client is allowed to
/// see.
#[derive(Debug, Clone)]
pub struct VisibleActivity {
    pub(crate) all: Arc<Activity>,
    pub(crate) topics: NameFilter,
    pub(crate) queues: NameFilter,
    pub(crate) subscriptions: NameFilter,
}

impl VisibleActivity {
    /// Returns the topics that the client is allowed to see, sorted by name. Queues are not
    /// included.
    pub fn topics(&self) -> impl Iterator<Item = &TopicActivity> {
        self.all.topics.iter().filter(|topic| self.topics.allows(&topic.topic))
    }

    /// Returns the queues that the client is allowed to see, sorted by name.
    pub fn queues(&self) -> impl Iterator<Item = &QueueActivity> {
        self.all.queues.iter().filter(|queue| self.queues.allows(&queue.queue))
    }

    /// Returns the durable subscriptions that the client is allowed to see, sorted by name.
    pub fn subscriptions(&self) -> impl Iterator<Item = &SubscriptionActivity> {
        let all = self.all.subscriptions.iter();
        all.filter(|subscription| self.subscriptions.allows(&subscription.subscription))
    }

    /// Returns the nodes that did not report their statistics.
    #[must_use]
    pub fn unresponsive(&self) -> &[u32] {
        &self.all.unresponsive
    }

    /// Returns the time at which the statistics were collected, in milliseconds since 1970.
    #[must_use]
    pub fn time_ms(&self) -> i64 {
        self.all.time_ms
    }
}

impl Activity {
    /// Builds the statistics from the nodes' counters in `now`, and adds names from the catalog.
    /// Rates are computed from the change since `before`.
    fn from_sample(services: &Services, now: &Sample, before: Option<&Sample>) -> Self {
        let (time_ms, unresponsive) = (services.node.time_ms(), now.unresponsive.clone());
        let mut activity = Self { time_ms, unresponsive, ..Self::default() };
        let flows = now.flows(before);
        let mut dead_letters: HashSet<String> = HashSet::new();
        let mut add = |topic: &Topic| {
            let flow = before.map(|_| flows.get(&topic.topic.0).copied().unwrap_or_default());
            let name = topic.name.clone();
            let Some(settings) = &topic.queue else {
                let partitions = u32::try_from(topic.partitions.len()).expect("the count is a u32");
                let stored = now.stored(topic.topic.0, partitions);
                activity.topics.push(TopicActivity { topic: name, partitions, stored, flow });
                return;
            };
            dead_letters.extend(settings.dead_letter.clone());
            let (stats, is_dead_letter) = (now.queue_stats(topic.topic.0), false);
            let flow = flow.filter(|_| stats.is_some());
            activity.queues.push(QueueActivity { queue: name, is_dead_letter, stats, flow });
        };
        let mut after = String::new();
        loop {
            let last = services.node.catalog.read(|catalog: &Catalog| {
                let page = catalog.active_topics_after(&after).take(SCAN_TOPICS);
                page.inspect(|topic| add(topic)).last().map(|topic| topic.name.clone())
            });
            let Some(last) = last else { break };
            after = last;
        }
        for queue in &mut activity.queues {
            queue.is_dead_letter = dead_letters.contains(&queue.queue);
        }
        activity.subscriptions = services.node.catalog.read(|catalog| {
            let all = catalog.subscriptions_after("").map(|row| SubscriptionActivity {
                subscription: row.name.clone(),
                pattern: row.pattern.clone(),
                lag: now.lag(row.id.0),
                attached: now.attached(&row.name),
            });
            all.collect()
        });
        activity
    }
}
