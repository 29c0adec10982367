//! Creates and deletes durable subscriptions, and lists durable and ephemeral ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kontiki_base::options::bounds;
use kontiki_base::{Code, Error, NameFilter};
use kontiki_proto::node::SubscriptionsRequest;
use kontiki_shards::wire::Size;
use kontiki_shards::{RetryOutcome, RetryPolicy, boxed};
use kontiki_state::catalog::{
    Command, CreateSubscription, Feed, NodeState, Reply, RequestId, Start, Subscription,
};
use kontiki_state::filter::{FilterText, PatternSyntax};
use kontiki_state::{Rejection, partition, shard};
use kontiki_storage::id::{NodeId, PartitionId, ShardId};
use tokio::time::Instant;

use super::commit::{self, ByShard};
use super::cursors::Cursors;
use super::{OpenSubscription, compile_new_pattern, compile_pattern, feeds, filters, start};
use crate::offsets::Unread;
use crate::{Log, moves};

/// Timeout for asking another node which subscriptions it is serving.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Parameters for creating a durable subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewSubscription {
    /// Subscription name.
    pub name: String,
    /// Pattern that selects topics by name.
    pub pattern: String,
    /// The syntax of `pattern`.
    pub syntax: PatternSyntax,
    /// Filter that records must match; `None` delivers all records.
    pub filter: Option<FilterText>,
    /// Start position in the partitions that already exist.
    pub start: Start,
    /// Whether to succeed if the subscription already exists with the same pattern and filter.
    pub if_not_exists: bool,
}

/// A durable subscription's definition and current state.
#[derive(Debug, Clone, PartialEq)]
pub struct SubscriptionDescription {
    /// Subscription name.
    pub name: String,
    /// Pattern that selects topics by name.
    pub pattern: String,
    /// The syntax of `pattern`.
    pub syntax: PatternSyntax,
    /// Filter that records must match; `None` delivers all records.
    pub filter: Option<FilterText>,
    /// The start position that the subscription was created with.
    pub start: Start,
    /// Creation time, in milliseconds since the Unix epoch.
    pub created_ms: i64,
    /// The consumer that is currently reading the subscription, if any.
    pub attached: Option<OpenSubscription>,
    /// Lag per partition; empty unless it was requested.
    pub lag: Vec<Lag>,
}

/// A subscription's lag in one partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Lag {
    /// Topic name.
    pub topic: Arc<str>,
    /// Partition number.
    pub partition: u32,
    /// The next offset that the subscription will read and the partition's last stable offset, or
    /// the error from querying them.
    pub outcome: Result<(u64, u64), Error>,
    /// The number of records between these offsets; 0 after an error.
    pub records: u64,
    /// The append time of the first of them, in milliseconds since the Unix epoch.
    pub oldest_ms: Option<i64>,
}

/// One page of a list of subscriptions.
#[derive(Debug, Clone, PartialEq)]
pub struct SubscriptionPage {
    /// Durable subscriptions, sorted by name.
    pub durable: Vec<SubscriptionDescription>,
    /// Whether more durable subscriptions follow this page.
    pub more: bool,
    /// Open ephemeral subscriptions on all nodes that responded.
    pub ephemeral: Vec<OpenSubscription>,
    /// Nodes that did not respond.
    pub unavailable: Vec<u32>,
}

impl Log {
    /// Returns the sorted names of the durable subscriptions whose pattern selects a topic.
    pub fn subscriptions_of(&self, topic: &str) -> Vec<String> {
        // The patterns are compiled after the catalog's lock is released.
        let all: Vec<_> = self.node.catalog.read(|catalog| {
            let rows = catalog.subscriptions_after("").map(|row| {
                let is_exact = row.feed.as_ref().is_some_and(|feed| feed.is_exact);
                (row.name.clone(), row.pattern.clone(), (!is_exact).then_some(row.syntax))
            });
            rows.collect()
        });
        let matching = all.into_iter().filter(|(_, pattern, syntax)| match syntax {
            Some(syntax) => compile_pattern(pattern, *syntax).is_ok_and(|it| it.matches(topic)),
            None => pattern == topic,
        });
        matching.map(|(name, ..)| name).collect()
    }

    /// Creates a durable subscription. Its start offsets are committed before this returns.
    ///
    /// # Errors
    /// The subscription already exists; its name, pattern or filter is invalid; a limit is reached;
    /// or the catalog or a partition leader does not respond in time.
    #[boxed]
    pub async fn create_subscription(
        self: &Arc<Self>,
        create: NewSubscription,
    ) -> Result<(), Error> {
        self.create_subscription_with(create, None).await
    }

    /// Like [`create_subscription`](Self::create_subscription), but creates a feed if `feed` is
    /// set.
    #[boxed]
    pub async fn create_subscription_with(
        self: &Arc<Self>,
        create: NewSubscription,
        feed: Option<Box<Feed>>,
    ) -> Result<(), Error> {
        let deadline = self.node.default_deadline();
        if !feed.as_ref().is_some_and(|feed| feed.is_exact) {
            compile_new_pattern(&create.pattern, create.syntax)?;
        } else if create.pattern.is_empty() {
            return Err(Error::invalid("topic", "empty", "the name of a topic"));
        }
        if let Some(filter) = &create.filter {
            filters::compile(filter)?;
        }
        let NewSubscription { name, pattern, syntax, filter, start, if_not_exists } = create;
        let command = Command::CreateSubscription(CreateSubscription {
            name: name.clone(),
            pattern: pattern.clone(),
            syntax,
            filter: filter.clone(),
            start,
            request: Some(RequestId(self.node.random())),
            feed: feed.clone(),
        });
        let result = self
            .node
            .propose_to_catalog(command, RetryPolicy::Always, deadline)
            .await
            .into_result();
        let exists = Code(Rejection::SubscriptionExists(String::new()).code().into());
        match result {
            Ok(Reply::SubscriptionCreated { .. }) => {}
            Ok(other) => {
                let detail = format!("unexpected reply to creating a subscription: {other:?}");
                return Err(Error::internal(detail));
            }
            Err(error) if !(if_not_exists && error.code == exists) => return Err(error),
            Err(error) => {
                self.node.catalog_barrier(deadline).await?;
                let known = self.node.catalog.read(|c| c.subscription_named(&name).cloned());
                let is_same = |row: &Subscription| {
                    (&row.pattern, row.syntax, &row.filter) == (&pattern, syntax, &filter)
                        && feeds::is_same_target(row.feed.as_deref(), feed.as_deref())
                };
                if !known.is_some_and(|row| is_same(&row)) {
                    return Err(error);
                }
            }
        }
        let initialized = self.commit_start(&name, deadline);
        let (initialized, ()) = tokio::join!(initialized, self.node.sync_catalog_all());
        initialized.map_err(|error| {
            let remedy = if feed.is_some() { "wait for the feed" } else { "attach a consumer" };
            let detail = format!(
                "subscription {name} was created, but its start offsets are not set in all \
                 partitions; {remedy} to set them, or delete the subscription and retry: {}",
                error.detail
            );
            Error { detail, ..error }
        })
    }

    /// Commits the start offsets of a new durable subscription.
    async fn commit_start(self: &Arc<Self>, name: &str, deadline: Instant) -> Result<(), Error> {
        self.node.catalog_barrier(deadline).await?;
        let row = self.node.catalog.read(|catalog| catalog.subscription_named(name).cloned());
        // The subscription may have been deleted already.
        let Some(row) = row else { return Ok(()) };
        let mut parts = Cursors::of(&row)?;
        let partitions = self.node.catalog.read(|catalog| parts.refresh(catalog).joined);
        start::durable_positions(self, &row, 0, &partitions, deadline).await.map(drop)
    }

    /// Deletes a durable subscription. Once this returns, its name can be reused, and a feed copies
    /// no more records.
    #[boxed]
    pub async fn delete_subscription(self: &Arc<Self>, name: &str) -> Result<(), Error> {
        let command = Command::DeleteSubscription { name: name.to_owned() };
        let deadline = self.node.default_deadline();
        self.node.ensure_current_catalog(deadline).await?;
        let feed = self.node.catalog.read(|catalog| {
            catalog.subscription_named(name).filter(|row| row.feed.is_some()).cloned()
        });
        let RetryOutcome { outcome, maybe_applied: maybe_before } =
            self.node.propose_to_catalog(command, RetryPolicy::Always, deadline).await;
        let not_found = Code(Rejection::UnknownSubscription(String::new()).code().into());
        match outcome {
            Ok(_) => {}
            // An earlier attempt already deleted the subscription.
            Err(error) if maybe_before && error.code == not_found => {}
            Err(error) => return Err(error),
        }
        self.node.sync_catalog_all().await;
        match feed {
            Some(row) => Box::pin(feeds::stop(self, &row, deadline)).await,
            None => Ok(()),
        }
    }

    /// Lists up to `limit` durable subscriptions whose names start with `prefix` and sort after
    /// `after`, and all open ephemeral ones. A `limit` of 0 selects the default.
    #[boxed]
    pub async fn list_subscriptions(
        self: &Arc<Self>,
        prefix: &str,
        after: &str,
        limit: u32,
        with_lag: bool,
        visible: &NameFilter,
    ) -> Result<SubscriptionPage, Error> {
        let limit = bounds::LIST_REMOTE.size(limit)? as usize;
        let deadline = self.node.default_deadline();
        self.node
            .catalog
            .read(|catalog| catalog.cluster().map(drop).ok_or_else(Error::not_ready))?;
        self.node.catalog_barrier(deadline).await?;
        let (rows, more) = self.node.catalog.read(|catalog| {
            let first = catalog.subscription_named(prefix).filter(|_| after < prefix);
            let rest = catalog.subscriptions_after(after.max(prefix));
            let matching = first.into_iter().chain(rest);
            let matching = matching.take_while(|row| row.name.starts_with(prefix));
            let mut matching = matching.filter(|row| visible.allows(&row.name));
            let rows: Vec<Subscription> = matching.by_ref().take(limit).cloned().collect();
            (rows, matching.next().is_some())
        });
        let (open, unavailable) = self.open_on_all_nodes().await;
        // Filter by permission. An ephemeral subscription has an empty name, so only users who may
        // see all subscriptions see it.
        let open = open.into_iter().filter(|open| visible.allows(&open.name));
        let (ephemeral, attached): (Vec<OpenSubscription>, Vec<OpenSubscription>) =
            open.partition(|open| open.name.is_empty());
        let mut durable = Vec::with_capacity(rows.len());
        for row in rows {
            let lag =
                if with_lag { self.subscription_lag(&row, deadline).await } else { Vec::new() };
            // Right after a takeover, both the old and the new consumer may be reported. Show the
            // new one.
            let consumers = attached.iter().filter(|open| open.name == row.name);
            durable.push(SubscriptionDescription {
                attached: consumers.max_by_key(|open| open.since_ms).cloned(),
                name: row.name,
                pattern: row.pattern,
                syntax: row.syntax,
                filter: row.filter,
                start: row.start,
                created_ms: row.created_ms,
                lag,
            });
        }
        Ok(SubscriptionPage { durable, more, ephemeral, unavailable })
    }
}

impl Log {
    /// Returns the open subscriptions of all nodes, and the nodes that did not respond.
    pub(super) async fn open_on_all_nodes(&self) -> (Vec<OpenSubscription>, Vec<u32>) {
        let nodes: Vec<NodeId> = self.node.catalog.read(|catalog| {
            let nodes = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            nodes.map(|node| node.spec.node).filter(|node| *node != self.node.id).collect()
        });
        let requests = nodes.into_iter().map(|node| async move {
            let reachable = self.node.raft.reachable(node);
            let client = self.node.router.peer(node).filter(|_| reachable);
            let Some(mut client) = client else { return (node, None) };
            let requests =
                tokio::time::timeout(PEER_TIMEOUT, client.subscriptions(SubscriptionsRequest {}));
            let response = requests.await.ok().and_then(Result::ok);
            (node, response.map(|response| response.into_inner().subscriptions))
        });
        let (mut open, mut unavailable) = (self.sessions.all(), Vec::new());
        for (node, partitions) in join_all(requests).await {
            match partitions {
                Some(partitions) => open.extend(
                    partitions.into_iter().map(|one| OpenSubscription::from_peer(node.0, one)),
                ),
                None => unavailable.push(node.0),
            }
        }
        (open, unavailable)
    }

    /// Returns a durable subscription's lag in every matching partition.
    #[boxed]
    pub async fn subscription_lag(
        self: &Arc<Self>,
        row: &Subscription,
        deadline: Instant,
    ) -> Vec<Lag> {
        let Ok(mut parts) = Cursors::of(row) else { return Vec::new() };
        let partitions = self.node.catalog.read(|catalog| parts.refresh(catalog).joined);
        let committed = commit::read_committed(self, row.id, &partitions, deadline).await;
        let sizes = self.sizes(&partitions, deadline).await;
        let one = |(id, part): (&PartitionId, &super::cursors::PartitionCursor)| {
            let outcome = match (&committed, sizes.get(id)) {
                (Err(error), _) | (Ok(_), Some(Err(error))) => Err(error.clone()),
                (Ok(_), None) => Err(Error::leader_timeout(&format!("shard {}", part.shard))),
                (Ok(committed), Some(Ok(size))) => {
                    let first = size.log_start_offset;
                    let end = size.last_stable_offset.unwrap_or(size.high_watermark);
                    let is_new = id.0 >= row.next_partition.0;
                    let from = if is_new || row.start == Start::Earliest { first } else { end };
                    let start =
                        row.feed.as_ref().and_then(|it| it.start_offset.filter(|_| !is_new));
                    let position = committed.get(id).copied().or(start).unwrap_or(from);
                    Ok((position.clamp(first, end), end))
                }
            };
            let records = match (&outcome, sizes.get(id)) {
                (Ok((position, end)), Some(Ok(size))) => size.jumps.count_used(*position..*end),
                (Err(_), _) | (Ok(_), Some(Err(_)) | None) => 0,
            };
            let topic = Arc::clone(&part.topic);
            Lag { topic, partition: part.number, outcome, records, oldest_ms: None }
        };
        let mut lag: Vec<Lag> = parts.all.iter().map(one).collect();
        lag.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        self.count_records(&mut lag, deadline).await;
        lag
    }

    /// Replaces the numbers of offsets by the numbers of records, where the leaders respond.
    async fn count_records(&self, lags: &mut [Lag], deadline: Instant) {
        let unread = |lag: &Lag| Unread {
            topic: lag.topic.to_string(),
            partition: lag.partition,
            offsets: lag.outcome.as_ref().map_or(0..0, |(position, end)| *position..*end),
        };
        let ranges: Vec<Unread> = lags.iter().map(unread).collect();
        let backlogs = self.backlogs(ranges, deadline).await;
        for (lag, backlog) in lags.iter_mut().zip(backlogs) {
            if let Ok(backlog) = backlog {
                (lag.records, lag.oldest_ms) = (backlog.records, backlog.oldest_ms);
            }
        }
    }

    pub(crate) async fn sizes(
        self: &Arc<Self>,
        partitions: &ByShard<()>,
        deadline: Instant,
    ) -> BTreeMap<PartitionId, Result<Size, Error>> {
        let chunks = partitions.iter().flat_map(|(shard, ids)| {
            ids.chunks(bounds::PARTITIONS_MAX).map(move |some| (*shard, some))
        });
        let requests = chunks.map(|(shard, some): (ShardId, &[(PartitionId, ())])| async move {
            let ids: Vec<PartitionId> = some.iter().map(|(id, ())| *id).collect();
            let read = |shard, some: Vec<(PartitionId, ())>| async move {
                let ids: Vec<PartitionId> = some.into_iter().map(|(id, ())| id).collect();
                self.topics.read_sizes(shard, &ids, deadline).await
            };
            match moves::follow(&self.node, shard, some, deadline, read).await {
                Ok(sizes) => ids.into_iter().zip(sizes).collect::<Vec<_>>(),
                Err(error) => ids.into_iter().map(|id| (id, Err(error.clone()))).collect(),
            }
        });
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Scans one page of a shard's subscription offsets, and deletes those whose subscription no
    /// longer exists. Returns where to continue, if there may be more.
    pub(crate) async fn delete_orphaned_positions(
        self: &Arc<Self>,
        replica: &kontiki_raft::Shard,
        after: Option<partition::PositionKey>,
    ) -> Result<Option<partition::PositionKey>, Error> {
        let (view, space) = replica.view();
        let limit = partition::POSITIONS_MAX;
        let found = partition::read::positions(view.as_ref(), space, after, limit)?;
        // Delete nothing during a restore from a backup: a subscription's offsets may be restored
        // before the subscription itself.
        let is_restoring = shard::is_restoring(view.as_ref(), space)?;
        drop(view);
        let last = found.last().copied().filter(|_| found.len() == limit);
        if found.is_empty() || is_restoring {
            return Ok(None);
        }
        // Update this node's copy of the catalog first, so that a newly created subscription is not
        // mistaken for a deleted one.
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let orphaned: Vec<partition::PositionKey> = self.node.catalog.read(|catalog| {
            let is_orphaned =
                |of: &partition::PositionKey| catalog.subscription(of.subscription).is_none();
            found.into_iter().filter(is_orphaned).collect()
        });
        if !orphaned.is_empty() {
            let command = partition::Command::DeletePositions(orphaned);
            self.node.call_partitions(replica.id(), command, self.node.default_deadline()).await?;
        }
        Ok(last)
    }
}
