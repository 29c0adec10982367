//! The assignment of partitions to shards that the planner changes, with its totals and indexes.
//! Partitions, shards and nodes are identified by their positions in this structure.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use kontiki_storage::id::{ShardId, TopicId};

use super::{Mobility, Plan, Survey};

/// A smaller difference between shards is never worth a move.
const MARGIN_BYTES_MIN: u64 = 256 << 10;
/// Maximum number of partitions that a search skips because of their topic's spread.
const SEARCH_STEPS_MAX: usize = 128;

/// Sizes and positions of partitions.
type BySize = BTreeSet<(u64, usize)>;

#[derive(Clone, Copy)]
pub(super) struct Item {
    pub(super) topic: TopicId,
    pub(super) bytes: u64,
    pub(super) shard: usize,
    pub(super) is_movable: bool,
    /// Whether the topic has other partitions.
    pub(super) has_siblings: bool,
    origin: usize,
    survey_index: usize,
}

pub(super) struct Shard {
    pub(super) id: ShardId,
    pub(super) nodes: Vec<usize>,
    pub(super) bytes: u64,
    pub(super) count: usize,
    /// The movable partitions without and with siblings. They are separate so that partitions which
    /// their topic's spread keeps in place cannot hide queues from a bounded search.
    movable: [BySize; 2],
    /// Whether a partition was refused for lack of space.
    was_full: Cell<bool>,
}

#[derive(Default)]
pub(super) struct Layout {
    pub(super) items: Vec<Item>,
    pub(super) shards: Vec<Shard>,
    pub(super) by_bytes: BTreeSet<(u64, usize)>,
    pub(super) by_count: BTreeSet<(usize, usize)>,
    /// The bytes of all replicas on each node.
    pub(super) node_bytes: Vec<u64>,
    pub(super) average_bytes: u64,
    /// The smallest difference between shards that matters.
    pub(super) margin_bytes: u64,
    /// The number of assignments so far.
    pub(super) changes: usize,
    node_room_bytes: Vec<i64>,
    siblings: BTreeMap<(TopicId, usize), usize>,
}

impl Layout {
    pub(super) fn new(survey: &Survey) -> Self {
        let mut layout = Self::default();
        let nodes = Vec::from_iter(BTreeSet::from_iter(survey.shards.values().flatten()));
        let room = nodes.iter().map(|node| survey.room_bytes.get(node).map_or(i64::MAX, |it| *it));
        (layout.node_room_bytes, layout.node_bytes) = (room.collect(), vec![0; nodes.len()]);
        for (position, (id, hosts)) in survey.shards.iter().enumerate() {
            let nodes = hosts.iter().filter_map(|node| nodes.binary_search(&node).ok()).collect();
            let (movable, was_full) = Default::default();
            layout.shards.push(Shard { id: *id, nodes, bytes: 0, count: 0, movable, was_full });
            layout.by_bytes.insert((0, position));
            layout.by_count.insert((0, position));
        }
        let mut topics: BTreeMap<TopicId, usize> = BTreeMap::new();
        for partition in &survey.partitions {
            *topics.entry(partition.topic).or_default() += 1;
        }
        for (survey_index, partition) in survey.partitions.iter().enumerate() {
            let shard = layout.shards.binary_search_by_key(&partition.shard, |shard| shard.id);
            let Ok(shard) = shard else { continue };
            let bytes = partition.bytes.unwrap_or(0);
            layout.items.push(Item {
                topic: partition.topic,
                bytes,
                shard,
                is_movable: partition.mobility == Mobility::Movable && partition.bytes.is_some(),
                has_siblings: topics[&partition.topic] > 1,
                origin: shard,
                survey_index,
            });
            layout.account(layout.items.len() - 1, 1);
            if partition.mobility == Mobility::Arriving {
                layout.reserve(shard, signed(bytes));
            }
        }
        let total: u64 = layout.shards.iter().map(|shard| shard.bytes).sum();
        layout.average_bytes = total / layout.shards.len().max(1) as u64;
        layout.margin_bytes = (layout.average_bytes / 20).max(MARGIN_BYTES_MIN);
        layout
    }

    /// Returns the size up to which a shard counts as balanced.
    pub(super) fn bytes_limit(&self) -> u64 {
        self.average_bytes + self.margin_bytes
    }

    /// Returns a key that orders shards by load.
    pub(super) fn load(&self, shard: usize) -> (u64, usize) {
        (self.shards[shard].bytes, self.shards[shard].count)
    }

    /// Returns the number of a topic's partitions on a shard.
    pub(super) fn siblings(&self, topic: TopicId, shard: usize) -> usize {
        self.siblings.get(&(topic, shard)).copied().unwrap_or(0)
    }

    /// Whether a partition's topic is at least as evenly spread after a move to `target`.
    pub(super) fn keeps_spread(&self, index: usize, target: usize) -> bool {
        let Item { topic, shard, has_siblings, .. } = self.items[index];
        !has_siblings || self.siblings(topic, target) < self.siblings(topic, shard)
    }

    /// Returns the bytes that all nodes of a shard can accept, or `None` if one accepts nothing.
    pub(super) fn room_bytes(&self, shard: usize) -> Option<u64> {
        let nodes = self.shards[shard].nodes.iter();
        nodes.map(|node| self.node_room_bytes[*node]).min().unwrap_or(i64::MAX).try_into().ok()
    }

    /// Whether `target` has the space for a partition. A refusal is reported in the plan.
    pub(super) fn has_room(&self, index: usize, target: usize) -> bool {
        let Item { bytes, origin, .. } = self.items[index];
        let has_room = origin == target || self.room_bytes(target).is_some_and(|it| bytes <= it);
        if !has_room {
            self.shards[target].was_full.set(true);
        }
        has_room
    }

    /// Returns the partition of `source` that can move to `target`, and whose size is within
    /// `sizes` and closest to `ideal`.
    pub(super) fn nearest(
        &self,
        source: usize,
        target: usize,
        ideal: u64,
        sizes: RangeInclusive<u64>,
    ) -> Option<usize> {
        let search = |least: u64, most: u64| {
            let ideal = (least <= most).then(|| ideal.clamp(least, most))?;
            let (mut distance, mut found) = (u64::MAX, None);
            let mut scan = |candidates: &mut dyn Iterator<Item = &(u64, usize)>| {
                let closer = candidates.take_while(|it| it.0.abs_diff(ideal) < distance);
                let allowed =
                    closer.take(SEARCH_STEPS_MAX).find(|it| self.keeps_spread(it.1, target));
                if let Some(&(bytes, index)) = allowed {
                    (distance, found) = (bytes.abs_diff(ideal), Some(index));
                }
            };
            for set in &self.shards[source].movable {
                scan(&mut set.range((least, 0)..(ideal, 0)).rev());
                scan(&mut set.range((ideal, 0)..=(most, usize::MAX)));
            }
            found
        };
        let best = search(*sizes.start(), *sizes.end())?;
        if self.has_room(best, target) {
            return Some(best);
        }
        search(*sizes.start(), self.room_bytes(target)?.min(*sizes.end()))
    }

    /// Returns a shard's largest movable partitions: up to `count` with and without siblings.
    pub(super) fn largest(&self, shard: usize, count: usize) -> impl Iterator<Item = usize> {
        let sets = self.shards[shard].movable.iter();
        sets.flat_map(move |set| set.iter().rev().take(count)).map(|(_, index)| *index)
    }

    /// Like [`largest`](Self::largest), for the smallest partitions.
    pub(super) fn smallest(&self, shard: usize, count: usize) -> impl Iterator<Item = usize> {
        let sets = self.shards[shard].movable.iter();
        sets.flat_map(move |set| set.iter().take(count)).map(|(_, index)| *index)
    }

    /// Assigns a partition to another shard. Its original shard gains no space, because other
    /// copies may arrive there before this one is removed.
    pub(super) fn assign(&mut self, index: usize, target: usize) {
        let Item { bytes, shard, origin, .. } = self.items[index];
        self.account(index, -1);
        self.items[index].shard = target;
        self.account(index, 1);
        if shard != origin {
            self.reserve(shard, -signed(bytes));
        }
        if target != origin {
            self.reserve(target, signed(bytes));
        }
        self.changes += 1;
    }

    fn reserve(&mut self, shard: usize, bytes: i64) {
        for node in &self.shards[shard].nodes {
            self.node_room_bytes[*node] = self.node_room_bytes[*node].saturating_sub(bytes);
        }
    }

    /// Adds a partition to the totals of its shard if `sign` is 1, and removes it if it is -1.
    fn account(&mut self, index: usize, sign: i8) {
        let item = self.items[index];
        let bytes = signed(item.bytes) * i64::from(sign);
        let shard = &mut self.shards[item.shard];
        self.by_bytes.remove(&(shard.bytes, item.shard));
        self.by_count.remove(&(shard.count, item.shard));
        shard.bytes = shard.bytes.saturating_add_signed(bytes);
        shard.count = shard.count.saturating_add_signed(sign.into());
        self.by_bytes.insert((shard.bytes, item.shard));
        self.by_count.insert((shard.count, item.shard));
        for node in &shard.nodes {
            self.node_bytes[*node] = self.node_bytes[*node].saturating_add_signed(bytes);
        }
        if item.has_siblings {
            let siblings = self.siblings.entry((item.topic, item.shard)).or_default();
            *siblings = siblings.saturating_add_signed(sign.into());
        }
        let movable = &mut shard.movable[usize::from(item.has_siblings)];
        if sign < 0 {
            movable.remove(&(item.bytes, index));
        } else if item.is_movable {
            movable.insert((item.bytes, index));
        }
    }

    pub(super) fn into_plan(self) -> Plan {
        let mut turns = vec![0_usize; self.shards.len()];
        let mut moves = Vec::new();
        for item in self.items.iter().filter(|item| item.shard != item.origin) {
            turns[item.origin] += 1;
            moves.push((turns[item.origin], item.survey_index, self.shards[item.shard].id));
        }
        moves.sort_unstable();
        let full = self.shards.iter().filter(|shard| shard.was_full.get());
        Plan {
            moves: moves.into_iter().map(|(_, index, target)| (index, target)).collect(),
            full_shards: full.map(|shard| shard.id).collect(),
        }
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
