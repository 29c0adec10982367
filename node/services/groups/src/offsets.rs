//! Committed offsets and lag of consumer groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_base::options::bounds;
use kontiki_base::{Code, Error, Kind, NameFilter};
use kontiki_log::offsets::{Backlog, FoundOffset, OffsetSpec, Query, Unread, unread_offsets};
use kontiki_shards::{Routing, boxed};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::group::{CommittedOffset, OFFSETS_MAX, PartitionCommit};
use kontiki_storage::id::{ShardId, TopicId};
use tokio::time::{Instant, timeout_at};

use crate::Groups;
use crate::coordinator::{Committer, Partitions, TopicPartition};
use crate::error::subscribed_to;
use crate::request::{Commit, DeleteOffsets, DeleteUnsubscribed, GetOffsets, GroupOperation};

/// An offset to commit: the position from which the group resumes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offset {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// Offset of the next record to read.
    pub offset: u64,
    /// Leader epoch of the last record read, if known.
    pub leader_epoch: Option<u32>,
    /// Arbitrary client metadata that is stored with the offset.
    pub metadata: String,
}

impl Offset {
    /// Committing this value deletes the offset, as a negative offset does for Kafka clients.
    pub const NONE: u64 = PartitionCommit::NONE;
}

/// Offsets that a transaction may stage; see [`Groups::validate_transactional`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidatedOffsets {
    /// The shard that stores the group.
    pub shard: ShardId,
    /// The group's stored version under which the committer is valid. Staging is refused once the
    /// version has changed.
    pub version: u64,
    /// One result per offset, in request order.
    pub offsets: Vec<Result<PartitionCommit, Error>>,
}

/// A group's committed offset in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// The committed offset, if there is one.
    pub committed: Option<CommittedOffset>,
}

/// A group's lag in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lag {
    /// The partition and the group's committed offset.
    pub position: Position,
    /// The partition's log start offset and high watermark.
    pub range: Result<(u64, u64), Error>,
    /// Append time of the oldest unread record, in milliseconds since the Unix epoch.
    pub oldest_ms: Option<i64>,
    records: Option<u64>,
}

impl Lag {
    /// Returns a lag whose records the caller has counted.
    pub fn counted(position: Position, range: (u64, u64), records: u64) -> Self {
        Self { position, range: Ok(range), oldest_ms: None, records: Some(records) }
    }

    /// Returns the lag in a partition whose leader did not respond.
    pub fn unknown(position: Position, error: Error) -> Self {
        Self { position, range: Err(error), oldest_ms: None, records: None }
    }

    /// Returns the number of unread records, without markers, aborted records and gaps; `None` if
    /// it is unknown.
    pub fn records(&self) -> Option<u64> {
        self.records
    }

    fn unread(&self) -> Unread {
        let Position { topic, partition, committed } = &self.position;
        let next = committed.as_ref().map_or(0, |committed| committed.offset);
        let offsets =
            self.range.as_ref().map_or(0..0, |(start, end)| unread_offsets(next, *start..*end));
        Unread { topic: topic.clone(), partition: *partition, offsets }
    }
}

/// The place of a commit among those that one connection has in flight. It is dropped when the
/// commit ends.
pub trait CommitOrder: Send {
    /// Lets the next commit start before this one has ended.
    fn start_next(&mut self);

    /// Waits until the earlier commits have ended. Returns whether this one must be repeated,
    /// because it has failed, or the repeat of an earlier one may have overwritten it.
    fn must_repeat(&mut self, has_failed: bool) -> BoxFuture<'_, bool>;
}

/// Splits items into parts that fit into one write. No items make one empty part, because the
/// coordinator must still check the request.
fn split<T: Clone>(items: &[T]) -> Vec<Vec<T>> {
    let parts = items.chunks(OFFSETS_MAX).chain(items.is_empty().then_some(items));
    parts.map(<[T]>::to_vec).collect()
}

impl Groups {
    /// Returns the limit that a native commit carries, which makes its offsets permanent; `None` if
    /// the cluster's feature level is too low for that.
    pub fn permanent_max(&self) -> Option<u32> {
        let limit = self.node.options.groups.permanent_max;
        self.node.supports(FeatureLevel::PERMANENT_GROUPS).then_some(limit)
    }

    /// Like [`commit`](Self::commit) with forwarding, for Kafka clients, whose offsets expire. On
    /// the group's coordinator, it does not wait for the connection's earlier commits before it is
    /// proposed. Offsets beyond [`OFFSETS_MAX`] go into further writes, so an error can leave the
    /// first ones committed.
    #[boxed]
    pub async fn commit_in_order(
        self: &Arc<Self>,
        group: &str,
        by: Committer,
        offsets: Vec<Offset>,
        mut order: Box<dyn CommitOrder>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let mut commits = Vec::with_capacity(offsets.len());
        let resolve = |offset: Offset| self.resolve_offset(offset).map(|it| commits.push(it));
        let outcomes = offsets.into_iter().map(resolve).collect();
        let operation = GroupOperation::Commit {
            by: by.clone(),
            offsets: commits.clone(),
            permanent_max: None,
        };
        let mut is_stored = false;
        if commits.len() <= OFFSETS_MAX
            && let Some(response) = self.try_enqueue(group, operation)
        {
            order.start_next();
            let response = timeout_at(self.node.default_deadline(), response).await;
            let response =
                response.map_err(|_| Error::leader_timeout("the group's coordinator"))?;
            is_stored = matches!(response, Ok(Ok(_)));
        }
        if order.must_repeat(!is_stored).await {
            for part in split(&commits) {
                self.call_leader(group, Commit(by.clone(), part, None), Routing::Forward).await?;
            }
        }
        Ok(outcomes)
    }

    /// Commits offsets that never expire. Returns one result per offset, in request order.
    ///
    /// # Errors
    /// There are too many offsets or permanent groups, or the coordinator rejects the committer.
    /// Nothing is committed.
    #[boxed]
    pub async fn commit(
        &self,
        group: &str,
        by: Committer,
        offsets: Vec<Offset>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let mut commits = Vec::with_capacity(offsets.len());
        let resolved = self.resolve_offsets(offsets)?.into_iter();
        let outcomes = resolved.map(|one| one.map(|commit| commits.push(commit))).collect();
        self.call_leader(group, Commit(by, commits, self.permanent_max()), routing).await?;
        Ok(outcomes)
    }

    /// Validates offsets and resolves their topics. Fails as a whole if there are too many.
    pub(crate) fn resolve_offsets(
        &self,
        offsets: Vec<Offset>,
    ) -> Result<Vec<Result<PartitionCommit, Error>>, Error> {
        if offsets.len() > OFFSETS_MAX {
            let expected = format!("at most {OFFSETS_MAX}");
            return Err(Error::invalid("the number of offsets", offsets.len(), &expected));
        }
        Ok(offsets.into_iter().map(|offset| self.resolve_offset(offset)).collect())
    }

    fn resolve_offset(&self, offset: Offset) -> Result<PartitionCommit, Error> {
        let Offset { topic, partition, offset, leader_epoch, metadata } = offset;
        let limit = bounds::OFFSET_METADATA_BYTES_MAX;
        if metadata.len() > limit {
            let detail = format!(
                "{topic}/{partition}: offset metadata of {} bytes exceeds the limit of {limit} \
                 bytes: shorten it",
                metadata.len()
            );
            return Err(Error::new(Kind::Invalid, Code::OFFSET_METADATA, detail));
        }
        let topic = self.node.catalog.locate(&topic, partition)?.topic;
        let topic_partition = TopicPartition { topic, partition };
        Ok(PartitionCommit { topic_partition, offset, leader_epoch, metadata })
    }

    /// Returns a group's committed offsets for the given partitions, in the same order, or for all
    /// partitions that have one.
    #[boxed]
    pub async fn committed(
        &self,
        group: &str,
        wanted: Option<Vec<(String, u32)>>,
        routing: Routing,
    ) -> Result<Vec<Position>, Error> {
        // Update this node's catalog first. Otherwise the committed offsets of new topics would be
        // missing, and the consumer would skip records.
        self.node.ensure_current_catalog(self.node.default_deadline()).await?;
        let Some(wanted) = wanted else {
            let found = self.read_committed(group, None, routing).await?;
            let mut positions = self.with_topic_names(found);
            positions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
            return Ok(positions);
        };
        let resolved = self.resolve_partitions(&wanted);
        let requested = resolved.iter().flatten().copied().collect();
        let found = self.read_committed(group, Some(requested), routing).await?;
        let found: BTreeMap<TopicPartition, CommittedOffset> = found.into_iter().collect();
        let position = |((topic, partition), at): ((String, u32), Option<TopicPartition>)| {
            let committed = at.and_then(|at| found.get(&at).cloned());
            Position { topic, partition, committed }
        };
        Ok(wanted.into_iter().zip(resolved).map(position).collect())
    }

    /// Resolves topic names to ids; `None` for a partition that does not exist.
    pub(crate) fn resolve_partitions(
        &self,
        named: &[(String, u32)],
    ) -> Vec<Option<TopicPartition>> {
        let resolve = |(topic, partition): &(String, u32)| {
            let location = self.node.catalog.locate(topic, *partition).ok()?;
            Some(TopicPartition { topic: location.topic, partition: *partition })
        };
        named.iter().map(resolve).collect()
    }

    pub(crate) async fn read_committed(
        &self,
        group: &str,
        wanted: Option<Vec<TopicPartition>>,
        routing: Routing,
    ) -> Result<Vec<(TopicPartition, CommittedOffset)>, Error> {
        self.call_leader(group, GetOffsets(wanted), routing).await
    }

    /// Resolves topic ids to names. Offsets of deleted topics are omitted.
    pub(crate) fn with_topic_names(
        &self,
        found: Vec<(TopicPartition, CommittedOffset)>,
    ) -> Vec<Position> {
        let mut names: BTreeMap<TopicId, Option<String>> = BTreeMap::new();
        self.node.catalog.read(|catalog| {
            let name = |topic: TopicId| {
                let known = catalog.topic(topic).filter(|topic| topic.is_active());
                known.map(|topic| topic.name.clone())
            };
            let position = |(at, committed): (TopicPartition, CommittedOffset)| {
                let topic = names.entry(at.topic).or_insert_with(|| name(at.topic)).clone()?;
                Some(Position { topic, partition: at.partition, committed: Some(committed) })
            };
            found.into_iter().filter_map(position).collect()
        })
    }

    /// Deletes a group's committed offsets for the given partitions. The group must be empty.
    ///
    /// # Errors
    /// The group has members or does not exist, or its coordinator is unavailable.
    #[boxed]
    pub async fn delete_offsets(
        &self,
        group: &str,
        partitions: Vec<(String, u32)>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let resolved = self.locate_partitions(&partitions);
        let existing = resolved.iter().filter_map(|at| at.as_ref().ok()).copied().collect();
        self.call_leader(group, DeleteOffsets(existing), routing).await?;
        Ok(resolved.into_iter().map(|at| at.map(drop)).collect())
    }

    /// Like [`delete_offsets`](Self::delete_offsets), but a group of consumers may have members.
    /// The partitions of topics that a member subscribes to keep their offsets, and get an error.
    ///
    /// # Errors
    /// The group does not exist, or its coordinator is unavailable. The group has members that are
    /// not consumers.
    #[boxed]
    pub async fn delete_unsubscribed_offsets(
        &self,
        group: &str,
        partitions: Vec<(String, u32)>,
        routing: Routing,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let resolved = self.locate_partitions(&partitions);
        let existing: Vec<TopicPartition> = resolved.iter().flatten().copied().collect();
        let mut subscribed = Partitions::default();
        for part in split(&existing) {
            let kept = self.call_leader(group, DeleteUnsubscribed(part), routing).await?;
            subscribed.0.extend(kept.0);
        }
        let outcomes = resolved.into_iter().zip(partitions).map(|(at, (topic, _))| {
            if subscribed.0.contains(&at?) { Err(subscribed_to(group, &topic)) } else { Ok(()) }
        });
        Ok(outcomes.collect())
    }

    fn locate_partitions(&self, named: &[(String, u32)]) -> Vec<Result<TopicPartition, Error>> {
        let locate = |(topic, partition): &(String, u32)| {
            let location = self.node.catalog.locate(topic, *partition)?;
            Ok(TopicPartition { topic: location.topic, partition: *partition })
        };
        named.iter().map(locate).collect()
    }

    /// Returns a page of a group's lag per partition, starting after `after`, and whether more
    /// follow. A partition is listed if its topic passes `visible`, and the group reads it.
    #[boxed]
    pub async fn lag(
        &self,
        group: &str,
        after: Option<(String, u32)>,
        visible: &NameFilter,
    ) -> Result<(Vec<Lag>, bool), Error> {
        let mut positions = self.committed(group, None, Routing::Forward).await?;
        match self.describe(group, Routing::Forward).await {
            Ok(described) => self.add_uncommitted(&described, &mut positions),
            Err(error) if error.code == Code::UNKNOWN_GROUP => {}
            Err(error) => return Err(error),
        }
        // Remove hidden topics before cutting the page. Otherwise a page could be empty, and the
        // client would not know where to continue.
        positions.retain(|one| visible.allows(&one.topic));
        positions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        if let Some((topic, partition)) = after {
            let after = (topic.as_str(), partition);
            positions.retain(|one| (one.topic.as_str(), one.partition) > after);
        }
        let more = positions.len() > bounds::PARTITIONS_MAX;
        positions.truncate(bounds::PARTITIONS_MAX);
        let timeout = Duration::from_millis(self.node.options.route.timeout_ms);
        Ok((self.lags(positions, timeout).await?, more))
    }

    /// Returns the lag at each position, in the same order. `timeout` applies to each request.
    pub(crate) async fn lags(
        &self,
        positions: Vec<Position>,
        timeout: Duration,
    ) -> Result<Vec<Lag>, Error> {
        let mut lags = Vec::with_capacity(positions.len());
        for chunk in positions.chunks(bounds::PARTITIONS_MAX) {
            let list_offsets = |at: OffsetSpec| {
                let query = |one: &Position| Query {
                    topic: one.topic.clone(),
                    partition: one.partition,
                    at,
                };
                let (queries, deadline) =
                    (chunk.iter().map(query).collect(), Instant::now() + timeout);
                Box::pin(self.log.list_offsets_until(queries, Routing::Forward, deadline))
            };
            let (starts, ends) = tokio::try_join!(
                list_offsets(OffsetSpec::Earliest),
                list_offsets(OffsetSpec::Latest)
            )?;
            for ((position, start), end) in chunk.iter().zip(starts).zip(ends) {
                let offset = |found: FoundOffset| found.offset.map_or(0, |it| it.0);
                let range = start.and_then(|start| Ok((offset(start), offset(end?))));
                lags.push(Lag {
                    position: position.clone(),
                    range,
                    oldest_ms: None,
                    records: None,
                });
            }
        }
        let ranges: Vec<Unread> = lags.iter().map(Lag::unread).collect();
        let backlogs = self.log.backlogs(ranges, Instant::now() + timeout).await;
        for (lag, backlog) in lags.iter_mut().zip(backlogs) {
            if let (Ok(_), Ok(Backlog { records, oldest_ms, .. })) = (&lag.range, backlog) {
                (lag.records, lag.oldest_ms) = (Some(records), oldest_ms);
            }
        }
        Ok(lags)
    }
}
