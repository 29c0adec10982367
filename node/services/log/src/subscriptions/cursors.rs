//! The partitions of one open subscription, and its position in each.
//!
//! Memory: about 200 bytes per partition, for at most `broker.subscribe.partitions_max` partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_base::{Error, NameFilter};
use kontiki_routing::Pattern;
use kontiki_state::catalog::{Catalog, CatalogVersion, Subscription, Topic};
use kontiki_state::group::TopicPartition;
use kontiki_state::partition::ExpiredRange;
use kontiki_storage::id::{PartitionId, ShardId, TopicId};

use super::commit::{ByShard, Progress};
use super::{PartitionPosition, matching_topics, pattern_of};

/// A subscription's offsets in one partition.
#[derive(Debug, Clone)]
pub(super) struct PartitionCursor {
    pub(super) topic: Arc<str>,
    pub(super) number: u32,
    pub(super) shard: ShardId,
    /// Offset at which the next fetch from the partition's leader starts.
    pub(super) next: u64,
    /// All records below this offset were either delivered or skipped by the subscription's filter.
    pub(super) delivered: u64,
    /// Offset after the last record that was sent to the client. Later records that the filter
    /// skipped need no acknowledgment.
    last_record: u64,
    /// The client has acknowledged all records below this offset.
    acknowledged: u64,
    committed: u64,
    skipped: ExpiredRange,
    /// Whether the last fetch from the partition's leader failed. The partition is skipped until
    /// the subscription next updates its partition list.
    pub(super) failed: bool,
}

impl PartitionCursor {
    pub(super) fn position(&self) -> PartitionPosition {
        let (topic, partition) = (Arc::clone(&self.topic), self.number);
        PartitionPosition { topic, partition, offset: self.delivered }
    }

    /// Notes that the records from `next` up to `expired_to` were deleted before they were read.
    pub(super) fn skip_expired(&mut self, expired_to: Option<u64>) {
        self.skipped.add(self.next, expired_to.unwrap_or(0), self.committed);
    }

    /// Returns the offset up to which every record was acknowledged or filtered out, and which can
    /// therefore be committed.
    fn committable(&self) -> u64 {
        if self.acknowledged >= self.last_record { self.delivered } else { self.acknowledged }
    }
}

/// The partitions that a catalog refresh added and removed. One that has moved to another shard is
/// in both lists, and keeps its cursor.
#[derive(Debug, Default)]
pub(super) struct PartitionChanges {
    pub(super) joined: ByShard<()>,
    pub(super) left: Vec<PartitionId>,
}

/// The matching partitions of one open subscription, each with its cursor.
#[derive(Debug)]
pub(super) struct Cursors {
    pattern: Pattern,
    /// The topics that the client may read.
    readable: NameFilter,
    /// The only partition that is read, for the feed of a share group.
    only: Option<TopicPartition>,
    /// Matching topics, each with the number of its partitions that have a cursor.
    topics: BTreeMap<TopicId, usize>,
    /// The lowest topic id that has not been checked against the subscription's topic pattern yet.
    next_topic: TopicId,
    /// Catalog version at which the set of partitions was last updated.
    version: CatalogVersion,
    pub(super) all: BTreeMap<PartitionId, PartitionCursor>,
    numbers: BTreeMap<(Arc<str>, u32), PartitionId>,
    /// Partitions whose position has changed without the client being told, for example because
    /// records were filtered out.
    moved: BTreeSet<PartitionId>,
    /// Partitions whose position has changed since it was last committed.
    uncommitted: BTreeSet<PartitionId>,
}

/// Checks that a subscription does not exceed its partition limit.
pub(super) fn check_partition_limit(count: usize, limit: usize) -> Result<(), Error> {
    if count <= limit {
        return Ok(());
    }
    let expected = format!(
        "a pattern that matches at most {limit} partitions (broker.subscribe.partitions_max), not \
         {count}"
    );
    Err(Error::invalid("pattern", "too broad", &expected))
}

impl Cursors {
    pub(super) fn new(pattern: Pattern, readable: NameFilter) -> Self {
        Self {
            pattern,
            readable,
            only: None,
            topics: BTreeMap::new(),
            next_topic: TopicId(0),
            version: CatalogVersion(0),
            all: BTreeMap::new(),
            numbers: BTreeMap::new(),
            moved: BTreeSet::new(),
            uncommitted: BTreeSet::new(),
        }
    }

    /// Returns cursors for all topics of a durable subscription.
    pub(super) fn of(row: &Subscription) -> Result<Self, Error> {
        let only = row.share().map(|share| share.at);
        Ok(Self { only, ..Self::new(pattern_of(row)?, NameFilter::all()) })
    }

    /// Whether `catalog` is older than one that this subscription has already seen, for example
    /// while the node rebuilds its catalog replica. Topics that it lacks may still exist.
    pub(super) fn is_ahead_of(&self, catalog: &Catalog) -> bool {
        catalog.version() < self.version
    }

    /// Updates the subscription's partitions to match `catalog`, unless that is
    /// [outdated](Self::is_ahead_of). New partitions are read from the beginning unless
    /// [`set_start`](Self::set_start) is called.
    pub(super) fn refresh(&mut self, catalog: &Catalog) -> PartitionChanges {
        let mut change = PartitionChanges::default();
        if self.is_ahead_of(catalog) {
            return change;
        }
        self.version = catalog.version();
        let deleted: Vec<TopicId> = (self.topics.keys().copied())
            .filter(|id| !catalog.topic(*id).is_some_and(Topic::is_active))
            .collect();
        if !deleted.is_empty() {
            self.topics.retain(|id, _| !deleted.contains(id));
            let exists = |id: &PartitionId| {
                let location = catalog.partition(*id);
                location.is_some_and(|location| self.topics.contains_key(&location.topic))
            };
            let left = self.all.keys().copied().filter(|id| !exists(id));
            change.left = left.collect();
        }
        for id in &change.left {
            self.remove(*id);
        }
        let known: Vec<TopicId> = self.topics.keys().copied().collect();
        let known = known.into_iter().filter_map(|id| catalog.topic(id));
        let fresh = matching_topics(catalog, &self.pattern, self.next_topic).into_iter();
        let fresh = fresh.filter(|topic| self.readable.allows(&topic.name));
        let matching: Vec<&Topic> = known.chain(fresh).collect();
        for topic in matching {
            let before = self.topics.insert(topic.topic, topic.partitions.len()).unwrap_or(0);
            if before == topic.partitions.len() {
                continue;
            }
            let name: Arc<str> = topic.name.as_str().into();
            for (number, location) in (0..).zip(&topic.partitions).skip(before) {
                let at = TopicPartition { topic: topic.topic, partition: number };
                if self.only.is_some_and(|only| only != at) {
                    continue;
                }
                change.joined.entry(location.shard).or_default().push((location.partition, ()));
                self.insert(location.partition, Arc::clone(&name), number, location.shard);
            }
        }
        self.next_topic = catalog.next_topic();
        for (id, cursor) in &mut self.all {
            cursor.failed = false;
            if let Some(at) = catalog.partition(*id).filter(|at| at.shard != cursor.shard) {
                cursor.shard = at.shard;
                change.left.push(*id);
                change.joined.entry(at.shard).or_default().push((*id, ()));
            }
        }
        change
    }

    fn insert(&mut self, id: PartitionId, topic: Arc<str>, number: u32, shard: ShardId) {
        self.numbers.insert((Arc::clone(&topic), number), id);
        let cursor = PartitionCursor {
            topic,
            number,
            shard,
            next: 0,
            delivered: 0,
            last_record: 0,
            acknowledged: 0,
            committed: 0,
            skipped: ExpiredRange::default(),
            failed: false,
        };
        self.all.insert(id, cursor);
        self.moved.insert(id);
    }

    fn remove(&mut self, id: PartitionId) {
        if let Some(cursor) = self.all.remove(&id) {
            let name = (cursor.topic, cursor.number);
            // Keep the entry if it now refers to a partition of a recreated topic with the same
            // name.
            if self.numbers.get(&name) == Some(&id) {
                self.numbers.remove(&name);
            }
        }
        self.moved.remove(&id);
        self.uncommitted.remove(&id);
    }

    /// Sets a partition's start offset.
    pub(super) fn set_start(&mut self, id: PartitionId, offset: u64) {
        if let Some(cursor) = self.all.get_mut(&id) {
            cursor.next = offset;
            cursor.delivered = offset;
            cursor.last_record = offset;
            cursor.acknowledged = offset;
            cursor.committed = offset;
        }
    }

    /// Moves a partition's read position back to the log end offset `end`. It can be beyond the end
    /// if the topic was deleted and recreated.
    pub(super) fn rewind(&mut self, id: PartitionId, end: u64) {
        let Some(cursor) = self.all.get_mut(&id) else { return };
        cursor.next = end;
        cursor.delivered = cursor.delivered.min(end);
        cursor.last_record = cursor.last_record.min(end);
        cursor.acknowledged = cursor.acknowledged.min(end);
        self.moved.insert(id);
    }

    /// Returns the id of the partition that a position refers to.
    pub(super) fn partition_id(&self, position: &PartitionPosition) -> Option<PartitionId> {
        self.numbers.get(&(Arc::clone(&position.topic), position.partition)).copied()
    }

    /// Advances a partition's delivery position to `offset`. `last_record` is the offset after the
    /// last record sent to the client; `None` if the filter matched none.
    pub(super) fn deliver(&mut self, id: PartitionId, offset: u64, last_record: Option<u64>) {
        let Some(cursor) = self.all.get_mut(&id) else { return };
        cursor.delivered = cursor.delivered.max(offset);
        self.uncommitted.insert(id);
        match last_record {
            Some(next) => {
                cursor.last_record = next;
                self.moved.remove(&id);
            }
            None => {
                self.moved.insert(id);
            }
        }
    }

    /// Acknowledges the records below `position`, but only those that this stream has delivered.
    /// The position can be higher if the client previously read from another node or from a deleted
    /// topic of the same name.
    pub(super) fn acknowledge(&mut self, position: &PartitionPosition) {
        let Some(id) = self.partition_id(position) else { return };
        let Some(cursor) = self.all.get_mut(&id) else { return };
        let offset = position.offset.min(cursor.delivered);
        if offset > cursor.acknowledged {
            cursor.acknowledged = offset;
            self.uncommitted.insert(id);
        }
    }

    /// Returns up to `max` changed partition positions to report to the client, and marks them as
    /// reported.
    pub(super) fn take_moved(&mut self, max: usize) -> Vec<PartitionPosition> {
        let ids: Vec<PartitionId> = self.moved.iter().take(max).copied().collect();
        let mut positions = Vec::with_capacity(ids.len());
        for id in ids {
            self.moved.remove(&id);
            positions.extend(self.all.get(&id).map(PartitionCursor::position));
        }
        positions
    }

    /// Takes the positions that need to be committed.
    pub(super) fn take_uncommitted(&mut self) -> ByShard<Progress> {
        let mut positions = ByShard::new();
        for id in std::mem::take(&mut self.uncommitted) {
            let Some(cursor) = self.all.get_mut(&id) else { continue };
            let committable = cursor.committable();
            if committable > cursor.committed {
                cursor.committed = committable;
                let progress = (committable, Some(cursor.skipped));
                positions.entry(cursor.shard).or_default().push((id, progress));
            }
        }
        positions
    }

    /// Marks positions as uncommitted again after a failed commit.
    pub(super) fn mark_uncommitted(&mut self, positions: &ByShard<Progress>) {
        for (id, _) in positions.values().flatten() {
            if let Some(cursor) = self.all.get_mut(id) {
                cursor.committed = 0;
                self.uncommitted.insert(*id);
            }
        }
    }
}
