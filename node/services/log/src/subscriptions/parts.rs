//! The partitions of one open subscription, and its position in each.
//!
//! Memory: about 200 bytes per partition, for at most `broker.subscribe.partitions_max` partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kontiki_routing::Pattern;
use kontiki_shards::Seen;
use kontiki_state::catalog::{Catalog, CatalogVersion, Topic};
use kontiki_storage::id::{PartitionId, ShardId, TopicId};

use super::PositionAt;
use super::commit::ByShard;

/// A subscription's offsets in one partition.
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub(super) topic: Arc<str>,
    pub(super) number: u32,
    pub(super) shard: ShardId,
    /// Offset of the next request to the leader.
    pub(super) next: u64,
    /// All records below this offset were delivered or do not match.
    pub(super) delivered: u64,
    /// Offset after the last delivered record. Beyond it, no acknowledgment is needed to commit.
    last_record: u64,
    /// The client has acknowledged all records below this offset.
    acknowledged: u64,
    committed: u64,
    /// Whether the leader returned an error. The partition is then skipped until the next catalog
    /// refresh.
    pub(super) refused: bool,
}

impl Part {
    pub(super) fn position(&self) -> PositionAt {
        let (topic, partition) = (Arc::clone(&self.topic), self.number);
        PositionAt { topic, partition, offset: self.delivered }
    }

    /// Returns the offset that a durable subscription may commit.
    fn settled(&self) -> u64 {
        if self.acknowledged >= self.last_record { self.delivered } else { self.acknowledged }
    }
}

/// The partitions that a catalog refresh added and removed.
#[derive(Debug, Default)]
pub(super) struct Change {
    pub(super) joined: ByShard<()>,
    pub(super) left: Vec<PartitionId>,
}

/// The matching partitions of one open subscription, each with its cursor.
#[derive(Debug)]
pub(super) struct Parts {
    pattern: Pattern,
    /// The topics that the client may read.
    readable: Seen,
    /// Matching topics, each with the number of its partitions that have a cursor.
    topics: BTreeMap<TopicId, usize>,
    /// Topics with a lower id have already been matched against the pattern.
    seen: TopicId,
    /// Catalog version at the last refresh.
    version: CatalogVersion,
    pub(super) all: BTreeMap<PartitionId, Part>,
    numbers: BTreeMap<(Arc<str>, u32), PartitionId>,
    /// Partitions whose position has changed since it was last sent to the client.
    moved: BTreeSet<PartitionId>,
    /// Partitions whose position has changed since it was last committed.
    uncommitted: BTreeSet<PartitionId>,
}

impl Parts {
    pub(super) fn new(pattern: Pattern, readable: Seen) -> Self {
        Self {
            pattern,
            readable,
            topics: BTreeMap::new(),
            seen: TopicId(0),
            version: CatalogVersion(0),
            all: BTreeMap::new(),
            numbers: BTreeMap::new(),
            moved: BTreeSet::new(),
            uncommitted: BTreeSet::new(),
        }
    }

    /// Whether `catalog` is older than at the last refresh, which happens while a corrupt copy is
    /// rebuilt. Topics that are missing from such a copy must not be treated as deleted.
    pub(super) fn is_ahead_of(&self, catalog: &Catalog) -> bool {
        catalog.version() < self.version
    }

    /// Adds and removes partitions to match the catalog, unless [the catalog is
    /// stale](Self::is_ahead_of). New partitions start at their log start offset unless
    /// [`begin`](Self::begin) sets another. Each topic is matched against the pattern only once.
    pub(super) fn look(&mut self, catalog: &Catalog) -> Change {
        let mut change = Change::default();
        if self.is_ahead_of(catalog) {
            return change;
        }
        self.version = catalog.version();
        let gone: Vec<TopicId> = (self.topics.keys().copied())
            .filter(|id| !catalog.topic(*id).is_some_and(Topic::is_active))
            .collect();
        if !gone.is_empty() {
            self.topics.retain(|id, _| !gone.contains(id));
            let is_there = |id: &PartitionId| {
                let place = catalog.partition(*id);
                place.is_some_and(|place| self.topics.contains_key(&place.topic))
            };
            let left = self.all.keys().copied().filter(|id| !is_there(id));
            change.left = left.collect();
        }
        for id in &change.left {
            self.remove(*id);
        }
        let known: Vec<TopicId> = self.topics.keys().copied().collect();
        let known = known.into_iter().filter_map(|id| catalog.topic(id));
        let fresh = catalog.topics_from(self.seen).filter(|topic| {
            let is_topic = topic.is_active() && topic.queue.is_none();
            is_topic && self.pattern.matches(&topic.name) && self.readable.has(&topic.name)
        });
        let matching: Vec<&Topic> = known.chain(fresh).collect();
        for topic in matching {
            let before = self.topics.insert(topic.topic, topic.partitions.len()).unwrap_or(0);
            if before == topic.partitions.len() {
                continue;
            }
            let name: Arc<str> = topic.name.as_str().into();
            for (number, place) in (0..).zip(&topic.partitions).skip(before) {
                change.joined.entry(place.shard).or_default().push((place.partition, ()));
                self.insert(place.partition, Arc::clone(&name), number, place.shard);
            }
        }
        self.seen = catalog.next_topic();
        self.all.values_mut().for_each(|part| part.refused = false);
        change
    }

    fn insert(&mut self, id: PartitionId, topic: Arc<str>, number: u32, shard: ShardId) {
        self.numbers.insert((Arc::clone(&topic), number), id);
        let part = Part {
            topic,
            number,
            shard,
            next: 0,
            delivered: 0,
            last_record: 0,
            acknowledged: 0,
            committed: 0,
            refused: false,
        };
        self.all.insert(id, part);
        self.moved.insert(id);
    }

    fn remove(&mut self, id: PartitionId) {
        if let Some(part) = self.all.remove(&id) {
            let name = (part.topic, part.number);
            // The name may now belong to a newer topic.
            if self.numbers.get(&name) == Some(&id) {
                self.numbers.remove(&name);
            }
        }
        self.moved.remove(&id);
        self.uncommitted.remove(&id);
    }

    /// Sets a partition's start offset.
    pub(super) fn begin(&mut self, id: PartitionId, offset: u64) {
        if let Some(part) = self.all.get_mut(&id) {
            part.next = offset;
            part.delivered = offset;
            part.last_record = offset;
            part.acknowledged = offset;
            part.committed = offset;
        }
    }

    /// Rewinds a cursor to the log end offset. A position beyond it stems from a deleted topic with
    /// the same name.
    pub(super) fn go_back(&mut self, id: PartitionId, end: u64) {
        let Some(part) = self.all.get_mut(&id) else { return };
        part.next = end;
        part.delivered = part.delivered.min(end);
        part.last_record = part.last_record.min(end);
        part.acknowledged = part.acknowledged.min(end);
        self.moved.insert(id);
    }

    /// Returns the id of the partition that a position refers to.
    pub(super) fn named(&self, position: &PositionAt) -> Option<PartitionId> {
        self.numbers.get(&(Arc::clone(&position.topic), position.partition)).copied()
    }

    /// Records that all records below `offset` were delivered or do not match. `last_record` is the
    /// offset after the last delivered record, if there was one.
    pub(super) fn deliver(&mut self, id: PartitionId, offset: u64, last_record: Option<u64>) {
        let Some(part) = self.all.get_mut(&id) else { return };
        part.delivered = part.delivered.max(offset);
        self.uncommitted.insert(id);
        match last_record {
            Some(next) => {
                part.last_record = next;
                self.moved.remove(&id);
            }
            None => {
                self.moved.insert(id);
            }
        }
    }

    /// Acknowledges all records below a position, capped at the delivered offset. Higher offsets
    /// stem from a deleted topic with the same name, or were delivered by another node and will be
    /// redelivered.
    pub(super) fn acknowledge(&mut self, position: &PositionAt) {
        let Some(id) = self.named(position) else { return };
        let Some(part) = self.all.get_mut(&id) else { return };
        let offset = position.offset.min(part.delivered);
        if offset > part.acknowledged {
            part.acknowledged = offset;
            self.uncommitted.insert(id);
        }
    }

    /// Takes up to `max` positions that have not been sent to the client yet.
    pub(super) fn take_moved(&mut self, max: usize) -> Vec<PositionAt> {
        let some: Vec<PartitionId> = self.moved.iter().take(max).copied().collect();
        let mut positions = Vec::with_capacity(some.len());
        for id in some {
            self.moved.remove(&id);
            positions.extend(self.all.get(&id).map(Part::position));
        }
        positions
    }

    /// Takes the positions that need to be committed.
    pub(super) fn take_uncommitted(&mut self) -> ByShard<u64> {
        let mut positions = ByShard::new();
        for id in std::mem::take(&mut self.uncommitted) {
            let Some(part) = self.all.get_mut(&id) else { continue };
            let settled = part.settled();
            if settled > part.committed {
                part.committed = settled;
                positions.entry(part.shard).or_default().push((id, settled));
            }
        }
        positions
    }

    /// Marks positions as uncommitted again after a failed commit.
    pub(super) fn put_back(&mut self, positions: &ByShard<u64>) {
        for (id, _) in positions.values().flatten() {
            if let Some(part) = self.all.get_mut(id) {
                part.committed = 0;
                self.uncommitted.insert(*id);
            }
        }
    }
}
