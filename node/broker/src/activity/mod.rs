//! What goes on in the whole cluster: what comes and goes, what waits, and how far subscriptions
//! are behind. For consoles that people look at.
//!
//! * `here`: what one node says
//! * `sample`: what all of them say at a moment
//! * `watch`: takes samples as long as somebody looks, and never otherwise
//!
//! Memory: some 300 bytes for each topic, queue and subscription while somebody looks.

mod here;
mod sample;
mod watch;

use std::collections::HashSet;
use std::sync::Arc;

use kontiki_queues::BreakerState;
use kontiki_shards::Seen;
use kontiki_state::catalog::{Catalog, Topic};

pub(crate) use self::here::tell;
use self::sample::Sample;
pub(crate) use self::watch::Watch;
use crate::rooms::Rooms;

/// Topics looked at in one step: whoever changes the catalog doesn't wait for all of them.
const STEP: usize = 1_000;

/// What comes and goes in a second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Flow {
    /// Records, or messages.
    pub records_in: f64,
    /// Their bytes.
    pub bytes_in: f64,
    /// Records that were read, or deliveries of messages.
    pub records_out: f64,
    /// Their bytes.
    pub bytes_out: f64,
}

/// A topic that isn't a queue.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicActivity {
    /// Its name.
    pub topic: String,
    /// How many partitions it has.
    pub partitions: u32,
    /// Records and bytes that are stored, if the leaders of all partitions have said so.
    pub stored: Option<(u64, u64)>,
    /// Not known from the first look.
    pub flow: Option<Flow>,
}

/// A queue.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueActivity {
    /// Its name.
    pub queue: String,
    /// Other queues have it as their dead-letter queue.
    pub has_dead_letters: bool,
    /// What is in it, if its leader has said so.
    pub content: Option<Content>,
    /// Not known from the first look.
    pub flow: Option<Flow>,
}

/// What is in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Content {
    /// Messages that can be received now.
    pub available: u64,
    /// Messages that consumers have.
    pub leased: u64,
    /// Messages that wait for a time.
    pub scheduled: u64,
    /// Messages on their way to another queue.
    pub moving: u64,
    /// Bytes of the stored batches.
    pub bytes: u64,
    /// When the oldest message was stored, in milliseconds since 1970.
    pub oldest_ms: Option<i64>,
    /// Consumers that are there.
    pub consumers: u32,
    /// Whether it delivers.
    pub breaker: BreakerState,
}

/// A durable subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionActivity {
    /// Its name.
    pub subscription: String,
    /// Over the names of topics.
    pub pattern: String,
    /// Records that it hasn't acknowledged, and when the oldest of them was stored, in milliseconds
    /// since 1970; if any leader has said so.
    pub behind: Option<(u64, Option<i64>)>,
    /// The node that its consumer is connected to.
    pub attached: Option<u32>,
}

/// See the module.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Activity {
    /// Topics by name, without queues.
    pub topics: Vec<TopicActivity>,
    /// Queues by name.
    pub queues: Vec<QueueActivity>,
    /// Durable subscriptions by name.
    pub subscriptions: Vec<SubscriptionActivity>,
    /// Nodes that have not said what they know: some figures are missing, or too low.
    pub silent: Vec<u32>,
    /// When that was so, in the time of the cluster: milliseconds since 1970.
    pub time_ms: i64,
}

/// As much of it as a client may see.
#[derive(Debug, Clone)]
pub struct SeenActivity {
    pub(crate) all: Arc<Activity>,
    pub(crate) topics: Seen,
    pub(crate) queues: Seen,
    pub(crate) subscriptions: Seen,
}

impl SeenActivity {
    /// Topics by name, without queues.
    pub fn topics(&self) -> impl Iterator<Item = &TopicActivity> {
        self.all.topics.iter().filter(|topic| self.topics.has(&topic.topic))
    }

    /// Queues by name.
    pub fn queues(&self) -> impl Iterator<Item = &QueueActivity> {
        self.all.queues.iter().filter(|queue| self.queues.has(&queue.queue))
    }

    /// Durable subscriptions by name.
    pub fn subscriptions(&self) -> impl Iterator<Item = &SubscriptionActivity> {
        let all = self.all.subscriptions.iter();
        all.filter(|subscription| self.subscriptions.has(&subscription.subscription))
    }

    /// See [`Activity::silent`].
    #[must_use]
    pub fn silent(&self) -> &[u32] {
        &self.all.silent
    }

    /// See [`Activity::time_ms`].
    #[must_use]
    pub fn time_ms(&self) -> i64 {
        self.all.time_ms
    }
}

impl Activity {
    /// Puts names to what nodes have said.
    fn of(rooms: &Rooms, now: &Sample, before: Option<&Sample>) -> Self {
        let (time_ms, silent) = (rooms.node.time_ms(), now.silent.clone());
        let mut activity = Self { time_ms, silent, ..Self::default() };
        let flows = now.flows(before);
        let mut dead_letters: HashSet<String> = HashSet::new();
        let mut add = |topic: &Topic| {
            let flow = before.map(|_| flows.get(&topic.topic.0).copied().unwrap_or_default());
            let name = topic.name.clone();
            let Some(settings) = &topic.queue else {
                let partitions = u32::try_from(topic.partitions.len()).expect("bounded by a u32");
                let stored = now.stored(topic.topic.0, partitions);
                activity.topics.push(TopicActivity { topic: name, partitions, stored, flow });
                return;
            };
            dead_letters.extend(settings.dead_letter.clone());
            let (content, has_dead_letters) = (now.content(topic.topic.0), false);
            let flow = flow.filter(|_| content.is_some());
            activity.queues.push(QueueActivity { queue: name, has_dead_letters, content, flow });
        };
        let mut after = String::new();
        loop {
            let last = rooms.node.catalog.look(|catalog: &Catalog| {
                let some = catalog.active_topics_after(&after).take(STEP);
                some.inspect(|topic| add(topic)).last().map(|topic| topic.name.clone())
            });
            let Some(last) = last else { break };
            after = last;
        }
        for queue in &mut activity.queues {
            queue.has_dead_letters = dead_letters.contains(&queue.queue);
        }
        activity.subscriptions = rooms.node.catalog.look(|catalog| {
            let all = catalog.subscriptions_after("").map(|row| SubscriptionActivity {
                subscription: row.name.clone(),
                pattern: row.pattern.clone(),
                behind: now.behind(row.id.0),
                attached: now.attached(&row.name),
            });
            all.collect()
        });
        activity
    }
}
