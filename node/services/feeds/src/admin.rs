//! Creates, changes, lists and describes feeds. The log service deletes them like other durable
//! subscriptions.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kontiki_base::options::bounds;
use kontiki_base::{Code, Error, Kind, NameFilter};
use kontiki_events::filter::CompiledFilter;
use kontiki_log::subscriptions::{
    Lag, NewSubscription, PatternSyntax, Start, check_filter, compile_pattern, matching_topics,
};
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{Positions, Response, call};
use kontiki_shards::{RetryPolicy, boxed};
use kontiki_state::Rejection;
use kontiki_state::catalog::{Command, FeatureLevel, Feed, FeedFilter, FeedOwner};
use kontiki_state::partition::{PositionKey, read};
use kontiki_storage::id::{PartitionId, ShardId, SubscriptionId, TopicId};
use tokio::time::Instant;

use crate::Feeds;
use crate::request::{CreateFeed, FeedInfo, FeedPartition, NewFeed, NewOwner};

impl Feeds {
    /// Creates a feed from all topics that match a pattern. With an `owner`, it copies only from
    /// the topics that this user may read.
    ///
    /// # Errors
    /// The name is in use, the queue does not exist, an argument is invalid, or a shard is
    /// unavailable.
    #[boxed]
    pub async fn create(&self, create: CreateFeed, owner: Option<FeedOwner>) -> Result<(), Error> {
        let CreateFeed { mut subscription, queue, start_offset, events } = create;
        if start_offset.is_some() {
            subscription.start = Start::Earliest;
        }
        let feed = Feed { queue, start_offset, events, owner, ..Feed::default() };
        self.create_subscription(subscription, feed).await
    }

    /// Creates a feed from one topic.
    #[boxed]
    pub async fn create_for_topic(&self, feed: NewFeed) -> Result<(), Error> {
        let NewFeed { name, topic, queue, start_offset, events, label } = feed;
        let subscription = NewSubscription {
            name,
            pattern: topic,
            syntax: PatternSyntax::Amqp,
            filter: None,
            start: Start::Earliest,
            if_not_exists: false,
        };
        let start_offset = Some(start_offset);
        let feed = Feed { queue, start_offset, events, label, is_exact: true, ..Feed::default() };
        self.create_subscription(subscription, feed).await
    }

    async fn create_subscription(&self, create: NewSubscription, feed: Feed) -> Result<(), Error> {
        CompiledFilter::new(&feed.events)?;
        self.queues.queue(&feed.queue)?;
        // Subscriptions never match queues, so such a feed would copy nothing.
        if self.queues.queue(&create.pattern).is_ok() {
            let source = &create.pattern;
            let detail = format!("{source:?} is a queue, and a feed reads topics: name a topic");
            return Err(Error::new(Kind::Invalid, Code::NOT_A_TOPIC, detail));
        }
        self.log.create_subscription_with(create, Some(Box::new(feed))).await
    }

    /// Returns the names of the existing topics that a feed with this pattern would read.
    pub fn sources(&self, pattern: &str, syntax: PatternSyntax) -> Result<Vec<String>, Error> {
        let pattern = compile_pattern(pattern, syntax)?;
        Ok(self.node.catalog.read(|catalog| {
            let topics = matching_topics(catalog, &pattern, TopicId(0));
            topics.into_iter().map(|topic| topic.name.clone()).collect()
        }))
    }

    /// Replaces the label of a feed.
    ///
    /// # Errors
    /// The feed does not exist, the label is too long, or the catalog is unavailable.
    #[boxed]
    pub async fn set_label(&self, name: &str, label: String) -> Result<(), Error> {
        self.alter(Command::SetFeedLabel { name: name.to_owned(), label }).await
    }

    /// Replaces the filters of a feed, which keeps its positions.
    ///
    /// # Errors
    /// The feed does not exist, a filter is invalid, or the catalog is unavailable.
    #[boxed]
    pub async fn set_filter(&self, change: FeedFilter) -> Result<(), Error> {
        CompiledFilter::new(&change.events)?;
        check_filter(change.filter.as_ref())?;
        self.alter(Command::SetFeedFilter(Box::new(change))).await
    }

    /// Replaces the owner of a feed, which keeps its positions.
    ///
    /// # Errors
    /// The feed or the user does not exist, the user is denied a topic that a wildcard matches, or
    /// the catalog is unavailable.
    #[boxed]
    pub async fn set_owner(&self, name: &str, owner: NewOwner) -> Result<(), Error> {
        self.node.require_level(FeatureLevel::FEED_OWNERS, "changes of a feed's owner")?;
        let owner = match owner {
            NewOwner::Defined(owner) => owner,
            NewOwner::User(user) => {
                self.node.ensure_current_catalog(self.node.default_deadline()).await?;
                let found = self.node.catalog.read(|it| Some(it.access().user(&user)?.created_ms));
                if found.is_none() {
                    let expected = "the name of a stored user: run `kontiki user create` first";
                    return Err(Error::invalid("user", format_args!("{user:.255}"), expected));
                }
                Some(FeedOwner { user, roles: Vec::new(), created_ms: found })
            }
        };
        if let Some(owner) = &owner {
            self.node.catalog.read(|it| kontiki_access::check_feed_owner(it, name, owner))?;
        }
        self.alter(Command::SetFeedOwner(name.to_owned(), owner.map(Box::new))).await
    }

    async fn alter(&self, command: Command) -> Result<(), Error> {
        let deadline = self.node.default_deadline();
        self.node.propose_to_catalog(command, RetryPolicy::Always, deadline).await.into_result()?;
        self.node.sync_catalog_all().await;
        Ok(())
    }

    /// Returns the visible feeds whose names start with `prefix`, sorted by name.
    #[boxed]
    pub async fn list(&self, prefix: &str, visible: &NameFilter) -> Result<Vec<FeedInfo>, Error> {
        self.node.ensure_current_catalog(self.node.default_deadline()).await?;
        Ok(self.node.catalog.read(|catalog| {
            let first = catalog.subscription_named(prefix).into_iter();
            let rows = first.chain(catalog.subscriptions_after(prefix));
            let rows = rows.take_while(|row| row.name.starts_with(prefix));
            rows.filter(|row| visible.allows(&row.name)).filter_map(FeedInfo::of).collect()
        }))
    }

    /// Returns the definition of a feed, and its progress sorted by topic and partition.
    ///
    /// # Errors
    /// The feed does not exist, or the catalog or all of its partitions are unavailable.
    #[boxed]
    pub async fn describe(&self, name: &str) -> Result<(FeedInfo, Vec<FeedPartition>), Error> {
        let deadline = self.node.default_deadline();
        self.node.ensure_current_catalog(deadline).await?;
        let row = self.node.catalog.read(|catalog| catalog.subscription_named(name).cloned());
        let row = row.ok_or_else(|| Rejection::UnknownSubscription(name.to_owned()))?;
        let info = FeedInfo::of(&row).ok_or_else(|| {
            let detail = format!(
                "subscription {name:?} is not a feed: run `kontiki subscription list --lag` to see \
                 its progress"
            );
            Error::new(Kind::Invalid, Code::INVALID_FIELD, detail)
        })?;
        let lags = self.log.subscription_lag(&row, deadline).await;
        if let Some(Lag { outcome: Err(error), .. }) = lags.first()
            && lags.iter().all(|lag| lag.outcome.is_err())
        {
            return Err(error.clone());
        }
        let mut partitions: Vec<FeedPartition> = lags.into_iter().map(progress).collect();
        Box::pin(self.add_pause_reasons(row.id, &mut partitions, deadline)).await;
        // An idle copier notices a deleted queue late, so the catalog is the better source.
        if let Err(error) = self.queues.queue(&info.queue) {
            partitions.iter_mut().for_each(|it| it.error.clone_from(&error.detail));
        }
        Ok((info, partitions))
    }

    /// Asks the partitions' leaders why the feed is paused, and how many records it has missed.
    async fn add_pause_reasons(
        &self,
        feed: SubscriptionId,
        partitions: &mut [FeedPartition],
        deadline: Instant,
    ) {
        let mut by_shard: BTreeMap<ShardId, Vec<(usize, PartitionId)>> = BTreeMap::new();
        for (index, one) in partitions.iter().enumerate().filter(|(_, it)| it.error.is_empty()) {
            if let Ok(location) = self.node.catalog.locate(&one.topic, one.partition) {
                by_shard.entry(location.shard).or_default().push((index, location.partition));
            }
        }
        let (mut chunks, mut requests) = (Vec::new(), Vec::new());
        for (shard, all) in &by_shard {
            for chunk in all.chunks(bounds::PARTITIONS_MAX) {
                let partitions = chunk.iter().map(|(_, id)| id.0).collect();
                let request = Positions { subscription: feed.0, partitions };
                requests.push(self.pause_reasons(*shard, request, deadline));
                chunks.push(chunk);
            }
        }
        for (chunk, found) in chunks.into_iter().zip(join_all(requests).await) {
            let (reasons, missed) =
                found.unwrap_or_else(|error| (vec![error.detail; chunk.len()], Vec::new()));
            for (at, ((index, _), reason)) in chunk.iter().zip(reasons).enumerate() {
                partitions[*index].error = reason;
                partitions[*index].missed = missed.get(at).copied().unwrap_or(0);
            }
        }
    }

    pub(super) async fn pause_reasons(
        &self,
        shard: ShardId,
        request: Positions,
        deadline: Instant,
    ) -> Result<(Vec<String>, Vec<u64>), Error> {
        Ok(self.node.read_shard(shard, call::FeedPauses(request), deadline).await?.0)
    }

    /// Handles a request for the reasons why a feed is paused, on a shard's leader.
    pub async fn serve_pauses(
        &self,
        reading: &ReadContext<'_>,
        request: &Positions,
    ) -> Result<ReadOutput, Error> {
        let subscription = SubscriptionId(request.subscription);
        let missed = reading.read_confirmed(|view, space| {
            let missed = |id: PartitionId| {
                let position = read::position(view, space, id, subscription)?;
                let found = position.zip(read::partition(view, space, id)?);
                let key = PositionKey { partition: id, subscription };
                Ok(found.map_or(0, |(at, state)| self.log.missed_records(key, &at, &state)))
            };
            request.partitions.iter().copied().map(PartitionId).map(missed).collect()
        });
        let missed: Vec<u64> = missed.await?;
        let key = |id: &u64| PositionKey { partition: PartitionId(*id), subscription };
        let reasons = request.partitions.iter().map(|id| self.statuses.reason(key(id)));
        Ok(Response::FeedPauses(reasons.collect(), missed).into())
    }
}

fn progress(Lag { topic, partition, outcome, records: lag, .. }: Lag) -> FeedPartition {
    let ((offset, end_offset), error) = match outcome {
        Ok(offsets) => (offsets, String::new()),
        Err(error) => ((0, 0), error.detail),
    };
    FeedPartition { topic: topic.to_string(), partition, offset, end_offset, lag, missed: 0, error }
}
