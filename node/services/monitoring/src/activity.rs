//! Cluster-wide statistics for the console: throughput, queue depths and lag.
//!
//! * `dead_letters`: recognizes dead-letter queues and retry queues
//! * `groups`: the lag of consumer groups
//! * [`history`]: a day of these statistics
//! * `local`: one node's report
//! * `missed`: the records that retention deletes before groups have read them
//! * `progress`: for how long groups have not advanced
//! * `readers`: how far the clients of groups have fetched
//! * `sample`: the reports of all nodes at one point in time
//! * `sampler`: takes samples, but only while clients request statistics
//! * `shares`: the lag of share groups
//!
//! Memory: about 400 bytes per topic, queue, subscription and group, and 24 bytes per committed
//! offset, while sampling runs.

mod dead_letters;
mod groups;
pub mod history;
mod local;
mod missed;
mod progress;
mod readers;
mod sample;
mod sampler;
mod shares;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};

use kontiki_access::Kind;
use kontiki_base::NameFilter;
use kontiki_base::discards::Reason;
use kontiki_feeds as feeds;
use kontiki_queues::{BreakerState, Counts, Outcomes, QueueSettings};
use kontiki_state::catalog::{Catalog, Cluster, Topic};
use kontiki_transactions::inspection::Oldest;
use tokio::time::Instant;

pub use self::groups::{GroupActivity, TopicLag};
pub use self::local::stream_report;
pub use self::readers::{GroupUse, LocalReaders};
use self::sample::Sample;
pub use self::sampler::Sampler;
use crate::state::Monitoring;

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
    /// Whether this queue collects the dead letters of another queue or of an SNS subscription.
    pub is_dead_letter: bool,
    /// Whether this queue only holds messages until they expire and return to a work queue.
    pub is_retry: bool,
    /// Message and consumer counts; `None` unless the queue's leader reported.
    pub stats: Option<QueueStats>,
    /// Throughput; `None` until the counters have been read twice.
    pub flow: Option<Throughput>,
    /// The outcomes of recent deliveries, if the queue's leader reported them.
    pub(crate) outcomes: Outcomes,
    pub(crate) settings: Arc<QueueSettings>,
}

impl QueueActivity {
    /// Returns the number of dead letters: all messages of a dead-letter queue, and otherwise
    /// those that cannot reach their destination.
    pub fn dead_letters(&self) -> Option<u64> {
        let QueueStats { counts, stuck, .. } = self.stats?;
        let Counts { available, leased, scheduled, moving, .. } = counts;
        Some(if self.is_dead_letter { available + leased + scheduled + moving } else { stuck })
    }
}

/// The state of a queue, as its leader reported it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueStats {
    /// The numbers of messages and consumers.
    pub counts: Counts,
    /// The moving messages that are parked, or have made no progress since the previous sample.
    pub stuck: u64,
    /// Bytes of the stored batches.
    pub bytes: u64,
    /// When the oldest message was stored, in milliseconds since 1970.
    pub oldest_ms: Option<i64>,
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
    /// Whether the cluster copies the records to a queue, so that no consumer connects.
    pub is_feed: bool,
    pub(crate) denial: Option<feeds::OwnerDenial>,
    pub(crate) delay: progress::Delay,
}

/// Statistics of all topics, queues, durable subscriptions and consumer groups in the cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Activity {
    /// Topics sorted by name, excluding queues.
    pub topics: Vec<TopicActivity>,
    /// Queues sorted by name.
    pub queues: Vec<QueueActivity>,
    /// Durable subscriptions sorted by name.
    pub subscriptions: Vec<SubscriptionActivity>,
    /// Consumer groups sorted by name.
    pub groups: Vec<GroupActivity>,
    /// Whether the leaders of all shards reported their groups.
    pub has_all_groups: bool,
    /// Nodes that did not report. If there are any, some statistics are missing or too low.
    pub unresponsive: Vec<u32>,
    /// The time at which the statistics were collected, in milliseconds since 1970.
    pub time_ms: i64,
    /// When their collection began.
    pub(crate) sampled_at: Option<Instant>,
    /// The oldest unfinished transactions.
    pub(crate) transactions: Oldest,
    /// The recent discards of the objects that still exist, by reason and name.
    pub(crate) discards: BTreeMap<(Reason, String), u64>,
}

/// Cluster statistics, limited to the objects that a client is allowed to see.
#[derive(Debug, Clone)]
pub struct VisibleActivity {
    pub(crate) all: Arc<Activity>,
    pub(crate) topics: NameFilter,
    pub(crate) queues: NameFilter,
    pub(crate) exchanges: NameFilter,
    pub(crate) subscriptions: NameFilter,
    /// The subscriptions whose pattern is the name of a hidden topic, without that name.
    pub(crate) redacted_subscriptions: HashMap<String, SubscriptionActivity>,
    pub(crate) groups: NameFilter,
    /// The visible groups that read hidden topics, without those topics. Computed on first use.
    pub(crate) redacted: OnceLock<HashMap<String, GroupActivity>>,
    pub(crate) transactions: NameFilter,
}

impl VisibleActivity {
    /// Limits `all` to a client's view. `visible` returns the names of some kinds that the client
    /// may see, and `redact_pattern` removes the name of a hidden topic from a pattern.
    pub fn new(
        all: Arc<Activity>,
        visible: impl Fn(&'static [Kind]) -> NameFilter,
        redact_pattern: impl Fn(&mut String),
    ) -> Self {
        let redact = |one: &SubscriptionActivity| {
            let mut pattern = one.pattern.clone();
            redact_pattern(&mut pattern);
            (pattern != one.pattern).then(|| {
                (one.subscription.clone(), SubscriptionActivity { pattern, ..one.clone() })
            })
        };
        let redacted_subscriptions = all.subscriptions.iter().filter_map(redact).collect();
        Self {
            all,
            topics: visible(&[Kind::Topic]),
            queues: visible(&[Kind::Queue]),
            exchanges: visible(&[Kind::Exchange]),
            subscriptions: visible(&[Kind::Subscription]),
            redacted_subscriptions,
            groups: visible(&[Kind::Group]),
            redacted: OnceLock::new(),
            transactions: visible(&[Kind::Transaction]),
        }
    }

    /// Returns the time at which the collection of the statistics began.
    pub fn sampled_at(&self) -> Option<Instant> {
        self.all.sampled_at
    }

    /// Whether all figures that findings depend on are known.
    pub fn is_complete(&self) -> bool {
        // Like a rate, the progress of transfers is unknown until the second sample.
        let is_known = |queue: &QueueActivity| {
            queue.stats.is_some_and(|stats| stats.counts.moving == 0 || queue.flow.is_some())
        };
        self.unresponsive().is_empty()
            && self.has_all_groups()
            && self.all.transactions.unavailable.is_empty()
            && !self.groups().any(GroupActivity::is_undecided)
            && self.queues().all(is_known)
            && self.groups().all(|group| group.lag.is_some() || group.topics.is_empty())
    }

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
        let visible = all.filter(|one| self.subscriptions.allows(&one.subscription));
        visible.map(|one| self.redacted_subscriptions.get(&one.subscription).unwrap_or(one))
    }

    /// Returns the consumer groups that the client is allowed to see, sorted by name. Their topics
    /// and lag cover only the topics that it is allowed to see.
    pub fn groups(&self) -> impl Iterator<Item = &GroupActivity> {
        let visible = self.all.groups.iter().filter(|one| self.groups.allows(&one.group));
        let redacted = self.redacted.get_or_init(|| {
            let changed = visible.clone().filter_map(|one| one.redact(&self.topics));
            changed.map(|one| (one.group.clone(), one)).collect()
        });
        visible.map(move |one| redacted.get(&one.group).unwrap_or(one))
    }

    /// Whether the leaders of all shards reported their groups. If not, some may be missing.
    pub fn has_all_groups(&self) -> bool {
        self.all.has_all_groups
    }

    /// Returns the nodes that did not report their statistics.
    pub fn unresponsive(&self) -> &[u32] {
        &self.all.unresponsive
    }

    /// Returns the time at which the statistics were collected, in milliseconds since 1970.
    pub fn time_ms(&self) -> i64 {
        self.all.time_ms
    }
}

/// Returns the discards in a sample, without those of deleted objects.
fn discards(monitoring: &Monitoring, sample: &Sample) -> BTreeMap<(Reason, String), u64> {
    let (mut all, catalog) = (sample.discards(), &monitoring.node.catalog);
    all.retain(|(reason, name), _| match reason {
        Reason::BindingFilter => monitoring.queues.exchange_info(name).is_ok(),
        Reason::Overtaken | Reason::QueueFull | Reason::PolicyDenied => {
            catalog.read(|it| it.topic_named(name).is_some())
        }
        Reason::SubscriptionMissed | Reason::SubscriptionFilter => {
            catalog.read(|it| it.subscription_named(name).is_some())
        }
        Reason::GroupMissed | Reason::FeedSkipped | Reason::QueueDeleted => false,
    });
    all
}

impl Activity {
    /// Builds the statistics from the nodes' counters in `now`, and adds names from the catalog.
    /// Rates are computed from the change since `before`.
    fn from_sample(monitoring: &Monitoring, now: &Sample, before: Option<&Sample>) -> Self {
        let (time_ms, unresponsive) = (monitoring.node.time_ms(), now.unresponsive.clone());
        let (sampled_at, transactions) = (Some(now.at), now.transactions.clone());
        let discards = discards(monitoring, now);
        let mut activity =
            Self { time_ms, unresponsive, sampled_at, transactions, discards, ..Self::default() };
        let flows = now.flows(before);
        let mut settings_by_queue = Vec::new();
        let mut add = |topic: &Topic| {
            let flow = before.map(|_| flows.get(&topic.topic.0).copied().unwrap_or_default());
            let name = topic.name.clone();
            let Some(settings) = &topic.queue else {
                let partitions = u32::try_from(topic.partitions.len()).expect("the count is a u32");
                let stored = now.stored(topic.topic.0, partitions);
                activity.topics.push(TopicActivity { topic: name, partitions, stored, flow });
                return;
            };
            settings_by_queue.push((topic.topic, Arc::clone(settings)));
            let stats = now.queue_stats(topic.topic.0, before);
            let (is_dead_letter, is_retry) = (false, false);
            let has_baseline = before.is_some_and(|before| before.has_queue(topic.topic.0));
            let flow = flow.filter(|_| has_baseline && stats.is_some());
            activity.queues.push(QueueActivity {
                queue: name,
                is_dead_letter,
                is_retry,
                stats,
                flow,
                outcomes: now.outcomes(topic.topic.0),
                settings: Arc::clone(settings),
            });
        };
        let mut after = String::new();
        loop {
            let last = monitoring.node.catalog.read(|catalog: &Catalog| {
                let page = catalog.active_topics_after(&after).take(SCAN_TOPICS);
                page.inspect(|topic| add(topic)).last().map(|topic| topic.name.clone())
            });
            let Some(last) = last else { break };
            after = last;
        }
        dead_letters::classify(&monitoring.node, &mut activity.queues, &settings_by_queue);
        activity.groups = groups::from_sample(monitoring, now, &flows);
        let shards = monitoring.node.catalog.read(|it| it.cluster().map(Cluster::hashed_shards));
        activity.has_all_groups =
            shards.is_some_and(|count| (1..=count).all(|shard| now.has_groups_of(shard)));
        activity.subscriptions = monitoring.node.catalog.read(|catalog| {
            let mut denied = feeds::denied_feeds(catalog);
            let all = catalog.subscriptions_after("").map(|row| SubscriptionActivity {
                subscription: row.name.clone(),
                pattern: row.pattern.clone(),
                lag: now.lag(row.id.0),
                attached: now.attached(&row.name),
                is_feed: row.feed.is_some(),
                denial: denied.remove(&row.name),
                delay: progress::Delay::default(),
            });
            all.collect()
        });
        let mut progress = monitoring.sampler.progress.lock();
        for one in &mut activity.subscriptions {
            one.delay = progress.observe_subscription(one, now.at);
        }
        drop(progress);
        shares::add_lag(monitoring, &mut activity, now.at, &flows);
        activity
    }
}
