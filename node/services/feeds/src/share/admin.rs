//! Creates, resets, describes and deletes the feeds and queues of share groups.
//!
//! The command that creates a feed also deletes the partition's earlier queue and, in a reset, its
//! earlier feed. The queues are created afterwards, by whichever request misses them. The names
//! alone tell to which group and topic an object belongs, so an interruption leaves nothing behind.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_base::{Code, Error, Kind};
use kontiki_log::subscriptions::{NewSubscription, PatternSyntax};
use kontiki_queues::{Create, QueueSettings, counts};
use kontiki_shards::boxed;
use kontiki_state::catalog::{
    Catalog, Feed, SUBSCRIPTIONS_MAX, SharePartition, Start, Subscription, Topic,
};
use kontiki_state::group::TopicPartition;
use kontiki_storage::id::TopicId;
use kontiki_topics::Locator;

use super::{QueueNames, Settings, names, records};
use crate::Feeds;

/// Maximum number of partitions that a node creates, or that a request handles, at the same time.
pub(crate) const CREATING_MAX: usize = 16;
/// Maximum number of partitions of all groups. Readers create them, and must not be able to use up
/// the cluster's subscriptions.
const PARTITIONS_MAX: usize = SUBSCRIPTIONS_MAX as usize / 2;
/// The settings of a partition's queue that no config changes; `demand` usually keeps it far below
/// its limits. Any size fits, because a refused record would stop its partition. A copy is kept as
/// long as its record: see `cleanup`.
const QUEUE_SETTINGS: [(&str, &str); 6] = [
    ("retention_ms", "-1"),
    ("length_max", "50000"),
    ("bytes_max", "134217728"),
    ("message_bytes_max", "64MiB"),
    ("attempts_counted", "deliveries"),
    ("backoff_base_ms", "0"),
];
/// Failed records are kept as long as Kafka keeps a topic's by default: 7 days.
const FAILED_SETTINGS: [(&str, &str); 2] =
    [("retention_ms", "604800000"), ("message_bytes_max", "64MiB")];

type SettingMap = BTreeMap<String, String>;
/// The names of feeds, and the ids and names of queues.
pub(super) type Objects = (Vec<String>, Vec<(TopicId, String)>);

/// A share group's progress in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// The topic's name.
    pub topic: String,
    /// The topic's id and the partition's number.
    pub at: TopicPartition,
    /// The offset of the oldest record that is neither acknowledged nor failed.
    pub start: u64,
    /// The partition's last stable offset, or `start` if that is higher.
    pub end: u64,
    /// The number of records that are neither acknowledged nor failed.
    pub waiting: u64,
    /// When the first of them was copied, or else written, in milliseconds since 1970.
    pub oldest_ms: Option<i64>,
}

/// The objects of one partition, as they should be.
pub(super) struct Plan {
    pub(super) topic: String,
    /// The name of the feed and of the queue.
    pub(super) name: String,
    pub(super) settings: Settings,
    failed_queue: String,
}

impl Plan {
    fn new(catalog: &Catalog, group: &str, at: TopicPartition) -> Result<Self, Error> {
        let topic = source(catalog, at.topic);
        let topic = topic.ok_or_else(|| Error::unknown_topic(&format!("id {}", at.topic.0)))?;
        if at.partition as usize >= topic.partitions.len() {
            return Err(Error::unknown_partition(
                &topic.name,
                at.partition,
                topic.partitions.len(),
            ));
        }
        let QueueNames { waiting: name, failed: failed_queue } =
            QueueNames::of(group, topic, at.partition);
        Ok(Self {
            topic: topic.name.clone(),
            name,
            settings: Settings::of(catalog, group),
            failed_queue,
        })
    }

    /// Returns the queue's settings that follow the configs of the group.
    fn derived(&self) -> SettingMap {
        let Settings { delivery_limit, locks_max, .. } = self.settings;
        let values = [("attempts_max", delivery_limit), ("in_flight_max", locks_max)];
        values.map(|(name, value)| (name.to_owned(), value.to_string())).into()
    }

    fn is_current(&self, queue: &QueueSettings) -> bool {
        (queue.attempts_max, queue.in_flight_max)
            == (self.settings.delivery_limit, self.settings.locks_max)
    }

    /// Checks that the feed may be created.
    fn check_limit(&self, catalog: &Catalog) -> Result<(), Error> {
        let has_feed = catalog.subscription_named(&self.name).is_some();
        if has_feed || feeds(catalog, SharePartition::PREFIX).count() < PARTITIONS_MAX {
            return Ok(());
        }
        let expected = format!("at most {PARTITIONS_MAX}: delete unused share groups");
        Err(Error::invalid("the partitions of all share groups", "too many", &expected))
    }

    /// Returns the id of the queue, if all objects exist and are current.
    fn find(&self, catalog: &Catalog) -> Option<TopicId> {
        let share = catalog.subscription_named(&self.name)?.share();
        share.filter(|it| !it.is_queue_deleted).and(catalog.topic_named(&self.failed_queue))?;
        let row = catalog.topic_named(&self.name)?;
        self.is_current(row.queue.as_ref()?).then_some(row.topic)
    }
}

/// Fails if the records that a feed has copied were deleted with its queue.
fn check_queue_kept(feed: &Subscription) -> Result<(), Error> {
    if feed.share().is_some_and(|it| it.is_queue_deleted) {
        let detail = format!(
            "queue {:?} was deleted with its waiting records: reset the group's offsets",
            feed.name
        );
        return Err(Error::new(Kind::Conflict, Code::POSITION_CHANGED, detail));
    }
    Ok(())
}

pub(super) fn source(catalog: &Catalog, id: TopicId) -> Option<&Topic> {
    catalog.topic(id).filter(|it| it.is_active() && it.queue.is_none())
}

pub(super) fn feeds<'a>(
    catalog: &'a Catalog,
    prefix: &'a str,
) -> impl Iterator<Item = &'a Subscription> {
    let named =
        catalog.subscriptions_after(prefix).take_while(move |it| it.name.starts_with(prefix));
    named.filter(|row| row.share().is_some())
}

/// Returns the feeds and queues whose names have the prefix and are selected.
pub(super) fn objects(catalog: &Catalog, prefix: &str, selects: impl Fn(&str) -> bool) -> Objects {
    let queues = catalog.active_topics_after(prefix).take_while(|it| it.name.starts_with(prefix));
    let queues = queues.filter(|it| it.queue.is_some()).map(|it| (it.topic, it.name.clone()));
    let feeds = feeds(catalog, prefix).map(|it| it.name.clone());
    (feeds.filter(|it| selects(it)).collect(), queues.filter(|(_, it)| selects(it)).collect())
}

fn setting_map(pairs: &[(&str, &str)]) -> SettingMap {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn ignore<T>(kind: Kind, result: Result<T, Error>) -> Result<(), Error> {
    result.map(drop).or_else(|error| if error.kind == kind { Ok(()) } else { Err(error) })
}

impl Feeds {
    /// Returns the effective configs of a share group.
    pub fn share_settings(&self, group: &str) -> Settings {
        self.node.catalog.read(|catalog| Settings::of(catalog, group))
    }

    /// Whether this node's catalog has a feed or queue of a share group with this name.
    pub fn has_shares(&self, group: &str) -> bool {
        let prefix = names::group_prefix(group);
        self.node.catalog.read(|catalog| {
            let queue = catalog.active_topics_after(&prefix).next();
            queue.is_some_and(|it| it.name.starts_with(&prefix))
                || feeds(catalog, &prefix).next().is_some()
        })
    }

    /// Refuses the feed of a share group, whose next fetch would start at the group's default.
    ///
    /// # Errors
    /// The subscription with this name is such a feed.
    pub fn check_not_share(&self, name: &str) -> Result<(), Error> {
        let share = self.node.catalog.read(|it| it.subscription_named(name)?.share().cloned());
        let Some(SharePartition { group, .. }) = share else { return Ok(()) };
        let expected = format!("not a part of share group {group:?}: reset or delete the group");
        Err(Error::invalid("subscription", name, &expected))
    }

    /// Creates what a partition lacks. Returns its plan, and the id of its queue.
    pub(super) async fn prepare_share(
        &self,
        group: &str,
        at: TopicPartition,
    ) -> Result<(Plan, TopicId), Error> {
        let find =
            |catalog: &Catalog| Plan::new(catalog, group, at).map(|it| (it.find(catalog), it));
        if let (Some(queue), plan) = self.node.catalog.look_up(find)? {
            return Ok((plan, queue));
        }
        let _permit = self.creating.acquire().await.expect("the semaphore is never closed");
        self.node.ensure_current_catalog(self.node.default_deadline()).await?;
        if let (None, plan) = self.node.catalog.look_up(find)? {
            self.groups.ensure_share(group).await?;
            let feed = self.node.catalog.read(|it| it.subscription_named(&plan.name).cloned());
            match feed {
                Some(feed) => check_queue_kept(&feed)?,
                None => ignore(Kind::Exists, self.create_share_feed(group, at, &plan, None).await)?,
            }
            self.create_share_queues(&plan, at.partition).await?;
        }
        let (queue, plan) = self.node.catalog.look_up(find)?;
        Ok((plan, queue.ok_or_else(Error::not_ready)?))
    }

    /// Creates a partition's feed. With a `start_offset`, it replaces an existing one.
    #[boxed]
    async fn create_share_feed(
        &self,
        group: &str,
        at: TopicPartition,
        plan: &Plan,
        start_offset: Option<u64>,
    ) -> Result<(), Error> {
        self.node.catalog.read(|catalog| plan.check_limit(catalog))?;
        let start = self.node.catalog.read(|catalog| {
            let topic = source(catalog, at.topic)?;
            let id = topic.partitions.get(at.partition as usize)?.partition;
            // The group expects all records of a partition that was added while it read the topic.
            let prefix = names::topic_prefix(group, topic);
            let is_added = feeds(catalog, &prefix).any(|it| it.next_partition <= id);
            (is_added || start_offset.is_some()).then_some(Start::Earliest)
        });
        let subscription = NewSubscription {
            name: plan.name.clone(),
            pattern: plan.topic.clone(),
            syntax: PatternSyntax::Amqp,
            filter: None,
            start: start.unwrap_or_else(|| plan.settings.reset.start(self.node.time_ms())),
            if_not_exists: false,
        };
        let share = Some(SharePartition { group: group.to_owned(), at, is_queue_deleted: false });
        let queue = plan.name.clone();
        let feed = Feed { queue, start_offset, is_exact: true, share, ..Feed::default() };
        self.log.create_subscription_with(subscription, Some(Box::new(feed))).await
    }

    /// Creates or updates the queues of a partition that has a feed.
    #[boxed]
    async fn create_share_queues(&self, plan: &Plan, partition: u32) -> Result<(), Error> {
        // This node may still know a queue that another one has deleted by creating the feed.
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let mut settings = setting_map(&QUEUE_SETTINGS);
        settings.extend(plan.derived());
        settings.insert("dead_letter".to_owned(), plan.failed_queue.clone());
        let failed = (&plan.failed_queue, setting_map(&FAILED_SETTINGS), Locator::ClientLocal);
        // In the partition's shard, one commit stores the copies and the feed's position. The queue
        // also has the partition's leader, from which clients fetch, after every leader change.
        let shard = self.node.catalog.locate(&plan.topic, partition)?.shard;
        for (name, settings, locator) in [failed, (&plan.name, settings, Locator::Shard(shard))] {
            if self.queues.queue(name).is_err() {
                let queue = name.clone();
                let create = Create { queue, settings, validate_only: false, if_not_exists: false };
                let created = self.queues.create_queue(create, locator, |_| Ok(()));
                ignore(Kind::Exists, Box::pin(created).await)?;
            }
        }
        if self.queues.queue(&plan.name).is_ok_and(|(_, queue)| !plan.is_current(&queue)) {
            let set = plan.derived();
            Box::pin(self.queues.alter_queue(&plan.name, set, Vec::new(), false, |_, _| Ok(())))
                .await?;
        }
        self.node.catalog_barrier(self.node.default_deadline()).await
    }

    /// Makes a group without members start again at `offset`. Its failed records stay.
    ///
    /// # Errors
    /// The partition does not exist, or a shard is unavailable. The group then has either its
    /// earlier position with all waiting records, or the new one.
    #[boxed]
    pub async fn reset_share(
        &self,
        group: &str,
        at: TopicPartition,
        offset: u64,
    ) -> Result<(), Error> {
        let plan = self.node.catalog.look_up(|catalog| Plan::new(catalog, group, at))?;
        let _permit = self.creating.acquire().await.expect("the semaphore is never closed");
        self.create_share_feed(group, at, &plan, Some(offset)).await?;
        self.create_share_queues(&plan, at.partition).await
    }

    /// Deletes the positions and the failed records of a group without members, in one topic or in
    /// all. Returns whether it had any.
    #[boxed]
    pub async fn delete_shares(&self, group: &str, topic: Option<TopicId>) -> Result<bool, Error> {
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let selects = |name: &str| topic.is_none() || names::topic_of(name) == topic;
        let found = self.node.catalog.read(|it| objects(it, &names::group_prefix(group), selects));
        let has_any = !found.0.is_empty() || !found.1.is_empty();
        self.delete_objects(found).await.map(|()| has_any)
    }

    pub(super) async fn delete_objects(&self, (feeds, queues): Objects) -> Result<(), Error> {
        let delete_feed = |name: String| async move {
            ignore(Kind::NotFound, self.log.delete_subscription(&name).await)
        };
        stream::iter(feeds).map(Ok).try_for_each_concurrent(CREATING_MAX, delete_feed).await?;
        let delete_queue = |(id, name): (TopicId, String)| async move {
            ignore(Kind::NotFound, self.queues.delete_queue_by_id(id, &name).await)
        };
        stream::iter(queues).map(Ok).try_for_each_concurrent(CREATING_MAX, delete_queue).await
    }

    /// Returns a group's progress in the partitions in which it has a position, sorted by topic and
    /// partition. `selects` chooses them by the topic's name and the partition's number.
    #[boxed]
    pub async fn share_progress(
        &self,
        group: &str,
        selects: &(dyn Fn(&str, u32) -> bool + Sync),
    ) -> Result<Vec<Progress>, Error> {
        self.node.ensure_current_catalog(self.node.default_deadline()).await?;
        let rows: Vec<(Subscription, TopicPartition, Plan)> = self.node.catalog.read(|catalog| {
            let planned = |row: &Subscription| {
                let share = row.share().filter(|it| !it.is_queue_deleted);
                let at = share.filter(|it| selects(&row.pattern, it.at.partition))?.at;
                Some((row.clone(), at, Plan::new(catalog, group, at).ok()?))
            };
            feeds(catalog, &names::group_prefix(group)).filter_map(planned).collect()
        });
        let each = rows.into_iter().map(|(row, at, plan)| self.progress_of(row, at, plan));
        let each = Vec::from_iter(each);
        let mut all: Vec<Progress> =
            stream::iter(each).buffered(CREATING_MAX).try_collect().await?;
        all.sort_by(|a, b| (&a.topic, a.at).cmp(&(&b.topic, b.at)));
        Ok(all)
    }

    #[boxed]
    async fn progress_of(
        &self,
        row: Subscription,
        at: TopicPartition,
        plan: Plan,
    ) -> Result<Progress, Error> {
        // The feed is read before the queue, so that a record between them is counted.
        let lag = self.log.subscription_lag(&row, self.node.default_deadline()).await.pop();
        let lag = lag.ok_or_else(|| Error::unknown_topic(&plan.topic))?;
        let (position, end) = lag.outcome?;
        let Plan { topic, name: queue, .. } = plan;
        if self.queues.queue(&queue).is_err() {
            let (end, waiting, oldest_ms) = (end.max(position), lag.records, lag.oldest_ms);
            return Ok(Progress { topic, at, start: position, end, waiting, oldest_ms });
        }
        let (first, described) =
            tokio::try_join!(self.queues.peek(&queue, 0, 1), self.queues.describe_queue(&queue))?;
        let first = first.messages.first();
        let first = first.and_then(|(it, _)| records::offset_of(it, &topic, at.partition));
        let start = first.unwrap_or(position);
        let waiting = lag.records + counts::length(described.counts);
        let oldest_ms = described.oldest_ms.into_iter().chain(lag.oldest_ms).min();
        Ok(Progress { topic, at, start, end: end.max(start), waiting, oldest_ms })
    }
}
