//! Runs one copier for each feed and each of its partitions that this node leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Tasks;
use kontiki_log::subscriptions::{Pattern, matching_topics, pattern_of};
use kontiki_raft::Shard;
use kontiki_shards::PartitionLocation;
use kontiki_state::catalog::{Catalog, CatalogVersion, Subscription, Topic};
use kontiki_state::group::TopicPartition;
use kontiki_state::partition::PositionKey;
use kontiki_storage::id::{ShardId, SubscriptionId, TopicId};
use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::Feeds;
use crate::copier::Copier;
use crate::source::Source;
use crate::status::{Assignment, COPIERS_MAX};

/// The interval between checks for leader changes, while any feed exists.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The delay after each check, which lets many catalog changes share the next one.
const CHECK_DELAY: Duration = Duration::from_millis(20);
/// The number of feeds whose topics are updated before the task yields.
const FEEDS_AT_ONCE: usize = 64;

/// Runs the copiers. Never returns.
pub(crate) async fn run(service: &Arc<Feeds>) {
    let scheduler = Scheduler {
        service: Arc::clone(service),
        version: None,
        feeds: BTreeMap::new(),
        led: BTreeSet::new(),
        copiers: BTreeMap::new(),
        tasks: Tasks::default(),
    };
    scheduler.run().await;
}

/// A feed and the topics that it reads.
struct TrackedFeed {
    row: Arc<Subscription>,
    pattern: Pattern,
    /// The lowest topic id that has not been compared with the pattern.
    next_topic: TopicId,
    topics: BTreeSet<TopicId>,
}

impl TrackedFeed {
    /// Returns `None` if the subscription is not a feed.
    fn of(row: &Subscription) -> Option<Self> {
        let pattern = row.feed.as_ref().and_then(|_| pattern_of(row).ok())?;
        let (row, topics) = (Arc::new(row.clone()), BTreeSet::new());
        Some(Self { row, pattern, next_topic: TopicId(0), topics })
    }

    fn refresh(&mut self, catalog: &Catalog) {
        self.topics.retain(|id| catalog.topic(*id).is_some_and(Topic::is_active));
        let new = matching_topics(catalog, &self.pattern, self.next_topic);
        self.topics.extend(new.iter().map(|it| it.topic));
        self.next_topic = catalog.next_topic();
    }

    /// Returns the feed's partitions in these shards, each with its topic and number.
    fn partitions<'a>(
        &self,
        catalog: &'a Catalog,
        shards: &BTreeSet<ShardId>,
    ) -> Vec<(&'a Topic, u32, PartitionLocation)> {
        let mut found = Vec::new();
        // A share group's queue is created after its feed.
        let share = catalog.subscription(self.row.id).and_then(Subscription::share);
        if share.is_some_and(|it| !it.is_queue_deleted)
            && catalog.topic_named(&self.row.name).is_none()
        {
            return found;
        }
        let (first, count) = share.map_or((0, usize::MAX), |it| (it.at.partition, 1));
        let topics = self.topics.iter().filter_map(|id| catalog.topic(*id));
        for topic in topics.filter(|topic| topic.is_active()) {
            for (number, at) in
                (first..).zip(topic.partitions.iter().skip(first as usize).take(count))
            {
                let (partition, shard) = (at.partition, at.shard);
                let location = PartitionLocation { topic: topic.topic, partition, shard };
                let is_read =
                    self.row.covers(TopicPartition { topic: topic.topic, partition: number });
                found.extend(
                    (is_read && shards.contains(&shard)).then_some((topic, number, location)),
                );
            }
        }
        found
    }
}

struct Scheduler {
    service: Arc<Feeds>,
    /// The catalog's version of topics and subscriptions that `feeds` reflects.
    version: Option<CatalogVersion>,
    feeds: BTreeMap<SubscriptionId, TrackedFeed>,
    /// The shards that this node leads; empty if there are no feeds.
    led: BTreeSet<ShardId>,
    /// A copier reads one shard, and this node can lead both shards of a move.
    copiers: BTreeMap<(PositionKey, ShardId), AbortHandle>,
    tasks: Tasks,
}

impl Scheduler {
    async fn run(mut self) {
        let node = Arc::clone(&self.service.node);
        let mut changes = node.catalog.watch_streams();
        loop {
            let version = Some(node.catalog.read(Catalog::streams_version));
            let is_changed = std::mem::replace(&mut self.version, version) != version;
            if is_changed {
                self.refresh_feeds().await;
            }
            let led = match self.feeds.is_empty() {
                true => BTreeSet::new(),
                false => node.led_shards().iter().map(Shard::id).collect(),
            };
            if is_changed || led != self.led {
                self.led = led;
                node.catalog.read(|catalog| self.assign(catalog));
                sleep(CHECK_DELAY).await;
            }
            tokio::select! {
                // This cannot fail, because the node owns the sender.
                _ = changes.changed() => {}
                () = sleep(LEADER_CHECK_INTERVAL), if !self.feeds.is_empty() => {}
                () = self.tasks.join_next() => {}
            }
        }
    }

    async fn refresh_feeds(&mut self) {
        let catalog = &self.service.node.catalog;
        catalog.read(|catalog| {
            self.feeds.retain(|id, _| catalog.subscription(*id).is_some());
            for row in catalog.subscriptions_after("") {
                if !self.feeds.contains_key(&row.id) {
                    self.feeds.extend(TrackedFeed::of(row).map(|feed| (row.id, feed)));
                }
            }
        });
        for (index, feed) in self.feeds.values_mut().enumerate() {
            catalog.read(|catalog| feed.refresh(catalog));
            if (index + 1).is_multiple_of(FEEDS_AT_ONCE) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Starts the missing copiers, and aborts the others. An abort is safe at any time, because a
    /// proposed unit of work continues by itself.
    fn assign(&mut self, catalog: &Catalog) {
        let mut previous = std::mem::take(&mut self.copiers);
        let mut assignment = Assignment::default();
        for (&subscription, feed) in &self.feeds {
            let partitions = feed.partitions(catalog, &self.led);
            if assignment.omitted > 0 || self.copiers.len() + partitions.len() > COPIERS_MAX {
                assignment.omitted_from.get_or_insert(subscription);
                assignment.omitted += partitions.len();
                continue;
            }
            for (topic, number, location) in partitions {
                let key = PositionKey { partition: location.partition, subscription };
                let copier = previous.remove(&(key, location.shard)).unwrap_or_else(|| {
                    let (row, is_store) = (Arc::clone(&feed.row), topic.settings().event_store);
                    let source = Source::new(row, (&topic.name, number), location, is_store);
                    self.tasks.spawn("copier", Box::pin(Copier::new(&self.service, source).run()))
                });
                self.copiers.insert((key, location.shard), copier);
                *assignment.readers.entry(key.partition).or_default() += 1;
            }
        }
        previous.values().for_each(AbortHandle::abort);
        self.service.statuses.assign(assignment);
    }
}
