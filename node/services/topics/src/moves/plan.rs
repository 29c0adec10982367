//! Plans the moves that distribute partitions evenly over shards. This module does no I/O.
//!
//! The planner has four goals. It spreads each topic first, and no later step undoes that:
//!
//! 1. The shards have the same number of each topic's partitions, within one. The partitions of a
//!    topic usually have similar traffic, which their sizes need not show.
//! 2. The shards have a similar number of partitions.
//! 3. No shard has much more than the average bytes.
//! 4. If large partitions do not divide evenly, the fuller shards are on different nodes.
//!
//! A step may reassign a partition again. Only its final shard is part of the plan.

mod layout;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::id::{NodeId, ShardId, TopicId};

use self::layout::Layout;

/// Maximum repetitions of the steps, each of which can enable another.
const ROUNDS_MAX: usize = 16;
/// Maximum number of shards, and of partitions on each side, that are tried for one exchange.
const EXCHANGE_CANDIDATES_MAX: usize = 32;
/// For a default target, each partition adds the average size to its own, and at least this much.
/// A queue that is nearly empty may still be busy.
const PARTITION_WEIGHT_BYTES_MIN: u64 = 64 << 20;

/// The planner's input.
#[derive(Debug, Clone, Default)]
pub(super) struct Survey {
    /// The shards that may gain or lose partitions, and their nodes.
    pub(super) shards: BTreeMap<ShardId, Vec<NodeId>>,
    /// The bytes that each node can still accept; negative if it accepts no partition. Other nodes
    /// have no known limit.
    pub(super) room_bytes: BTreeMap<NodeId, i64>,
    /// The partitions. Those on other shards are ignored.
    pub(super) partitions: Vec<Partition>,
}

/// A partition, as the planner sees it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Partition {
    pub(super) topic: TopicId,
    /// The partition's shard, or the target of its running move.
    pub(super) shard: ShardId,
    /// A partition of unknown size is not moved.
    pub(super) bytes: Option<u64>,
    pub(super) mobility: Mobility,
}

/// Whether a plan may move a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mobility {
    Movable,
    /// The partition is short-lived, or its last move is decided but not finished.
    Fixed,
    /// The partition is moving, and still needs space on its target.
    Arriving,
}

/// The planner's result.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Indexes into [`Survey::partitions`], and their targets. Sources take turns, so that any
    /// prefix keeps all of them busy.
    pub(super) moves: Vec<(usize, ShardId)>,
    /// The shards that lacked the space for a partition.
    pub(super) full_shards: Vec<ShardId>,
}

/// Plans a rebalance. The plan is empty if the shards are balanced.
pub(super) fn rebalance(survey: &Survey) -> Plan {
    let mut layout = Layout::new(survey);
    spread_topics(&mut layout);
    for _ in 0..ROUNDS_MAX {
        let before = layout.changes;
        even_counts(&mut layout);
        even_bytes(&mut layout);
        while relieve_busiest_node(&mut layout).is_some() {}
        if layout.changes == before {
            break;
        }
    }
    layout.into_plan()
}

/// Returns the shards that have space for a partition, best first: by the number of partitions of
/// its topic, then by the number and the bytes of all partitions.
pub(super) fn targets(survey: &Survey, partition: &Partition) -> Vec<ShardId> {
    let layout = Layout::new(survey);
    let bytes = partition.bytes.unwrap_or(0);
    let fits = |shard: &usize| layout.room_bytes(*shard).is_some_and(|room| bytes <= room);
    let mut shards = Vec::from_iter((0..layout.shards.len()).filter(fits));
    let total: u64 = layout.shards.iter().map(|shard| shard.bytes).sum();
    let weight = (total / layout.items.len().max(1) as u64).max(PARTITION_WEIGHT_BYTES_MIN);
    shards.sort_by_key(|shard| {
        let (bytes, count) = layout.load(*shard);
        (layout.siblings(partition.topic, *shard), bytes + count as u64 * weight)
    });
    let ids = shards.into_iter().map(|shard| layout.shards[shard].id);
    ids.filter(|shard| *shard != partition.shard).collect()
}

fn spread_topics(layout: &mut Layout) {
    let mut topics: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for (index, item) in layout.items.iter().enumerate().filter(|(_, item)| item.has_siblings) {
        topics.entry(item.topic).or_default().push(index);
    }
    // Large topics go first, so that small ones can fill the gaps.
    let mut topics = Vec::from_iter(topics.into_values());
    let bytes = |topic: &Vec<usize>| topic.iter().map(|it| layout.items[*it].bytes).sum::<u64>();
    topics.sort_by_cached_key(|topic| Reverse(bytes(topic)));
    for topic in topics {
        spread_topic(layout, topic);
    }
}

fn spread_topic(layout: &mut Layout, mut partitions: Vec<usize>) {
    let mut counts = vec![0_usize; layout.shards.len()];
    let mut movable: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    partitions.sort_by_key(|index| Reverse(layout.items[*index].bytes));
    for index in partitions {
        let item = layout.items[index];
        counts[item.shard] += 1;
        if item.is_movable {
            movable.entry(item.shard).or_default().push(index);
        }
    }
    let mut full = vec![false; counts.len()];
    while let Some(&source) = movable.keys().max_by_key(|it| (counts[**it], layout.load(**it))) {
        let smallest = movable.get_mut(&source).and_then(Vec::pop);
        let Some(index) = smallest.filter(|_| counts[source] > 1) else {
            movable.remove(&source);
            continue;
        };
        loop {
            let targets = (0..counts.len()).filter(|it| counts[*it] + 1 < counts[source]);
            let targets = targets.filter(|it| !full[*it]);
            let Some(target) = targets.min_by_key(|it| (counts[*it], layout.load(*it))) else {
                return;
            };
            if layout.has_room(index, target) {
                counts[source] -= 1;
                counts[target] += 1;
                layout.assign(index, target);
                break;
            }
            full[target] = true;
        }
    }
}

fn even_counts(layout: &mut Layout) {
    let tolerance = (layout.items.len() / layout.shards.len().max(1) / 10).max(1);
    let mut exhausted = BTreeSet::new();
    while let Some(&(count, source)) = layout.by_count.iter().rfind(|it| !exhausted.contains(&it.1))
    {
        let source_bytes = layout.shards[source].bytes;
        let mut targets = layout.by_count.iter().take_while(|it| it.0 + tolerance < count);
        let found = targets.find_map(|&(target_count, target)| {
            let target_bytes = layout.shards[target].bytes;
            // Partitions of this size even out the bytes together with the counts.
            let ideal = source_bytes.saturating_sub(target_bytes) / (count - target_count) as u64;
            let largest = layout.bytes_limit().max(source_bytes).saturating_sub(target_bytes);
            Some((layout.nearest(source, target, ideal, 0..=largest)?, target))
        });
        match found {
            Some((index, target)) => layout.assign(index, target),
            None => drop(exhausted.insert(source)),
        }
    }
}

fn even_bytes(layout: &mut Layout) {
    // The threshold is above the limit, so that a little growth does not cause another plan.
    let threshold = layout.bytes_limit() + layout.margin_bytes;
    let mut sources = Vec::from_iter(0..layout.shards.len());
    sources.retain(|shard| layout.shards[*shard].bytes > threshold);
    let bytes = |layout: &Layout, shard: usize| (layout.shards[shard].bytes, shard);
    let mut sources = BTreeSet::from_iter(sources.into_iter().map(|it| bytes(layout, it)));
    while let Some((_, source)) = sources.pop_last() {
        let has_shed = shed(layout, source).or_else(|| exchange(layout, source)).is_some();
        if has_shed && layout.shards[source].bytes > layout.bytes_limit() {
            sources.insert(bytes(layout, source));
        }
    }
}

/// Moves one partition from `source` to a shard that then still has fewer bytes than `source` had.
fn shed(layout: &mut Layout, source: usize) -> Option<()> {
    let (bytes, average) = (layout.shards[source].bytes, layout.average_bytes);
    // Moving small partitions away from a large one would not relieve the shard.
    let smallest = (bytes / layout.shards[source].count.max(1) as u64 / 10).max(1);
    let mut targets = layout.by_bytes.iter().take_while(|it| it.0 < average);
    let (index, target) = targets.find_map(|&(target_bytes, target)| {
        let ideal = bytes.saturating_sub(average).min(average - target_bytes);
        let largest = bytes.checked_sub(target_bytes + layout.margin_bytes)?;
        Some((layout.nearest(source, target, ideal, smallest..=largest)?, target))
    })?;
    layout.assign(index, target);
    Some(())
}

/// Exchanges a partition of `source` for a smaller one. Unlike a single move, this can keep a topic
/// spread.
fn exchange(layout: &mut Layout, source: usize) -> Option<()> {
    let (bytes, margin) = (layout.shards[source].bytes, layout.margin_bytes);
    let mut targets = layout.by_bytes.iter().take(EXCHANGE_CANDIDATES_MAX);
    let (large, small, target) = targets.find_map(|&(target_bytes, target)| {
        let gap = bytes.checked_sub(target_bytes)?;
        let outgoing = layout.largest(source, EXCHANGE_CANDIDATES_MAX);
        let pairs = outgoing.flat_map(|large| {
            layout.smallest(target, EXCHANGE_CANDIDATES_MAX).map(move |small| (large, small))
        });
        let gains = pairs.filter_map(|(large, small)| {
            let (out, back) = (layout.items[large], layout.items[small]);
            let difference = out.bytes.checked_sub(back.bytes)?;
            let gain = difference.min(gap.checked_sub(difference)?);
            let keeps_spread = || {
                out.topic == back.topic
                    || (layout.keeps_spread(large, target) && layout.keeps_spread(small, source))
            };
            let fits = || layout.has_room(large, target) && layout.has_room(small, source);
            (gain >= margin && keeps_spread() && fits()).then_some((gain, large, small))
        });
        gains.max().map(|(_, large, small)| (large, small, target))
    })?;
    layout.assign(large, target);
    layout.assign(small, source);
    Some(())
}

/// Moves a partition off one of the nodes with too many bytes, if the shards stay as even as they
/// were.
fn relieve_busiest_node(layout: &mut Layout) -> Option<()> {
    let average = layout.node_bytes.iter().sum::<u64>() / layout.node_bytes.len().max(1) as u64;
    let margin = layout.margin_bytes;
    let mut nodes = Vec::from_iter(layout.node_bytes.iter().copied().zip(0_usize..));
    nodes.retain(|(bytes, _)| *bytes > average + average / 10 + margin);
    nodes.sort_unstable();
    let (_, index, target) = nodes.into_iter().rev().find_map(|(node_bytes, node)| {
        let shards = 0..layout.shards.len();
        let (sources, targets): (Vec<_>, Vec<_>) =
            shards.partition(|shard| layout.shards[*shard].nodes.contains(&node));
        let pairs = sources.iter().flat_map(|from| targets.iter().map(move |to| (*from, *to)));
        let options = pairs.filter_map(|(source, target)| {
            let (from, to) = (&layout.shards[source], &layout.shards[target]);
            let gaining = to.nodes.iter().filter(|node| !from.nodes.contains(node));
            let peak = gaining.map(|node| layout.node_bytes[*node]).max()?;
            let node_gap = node_bytes.checked_sub(peak + margin)?;
            let shard_gap = (from.bytes + margin - 1).checked_sub(to.bytes)?;
            let sizes = (from.count > to.count).then_some(margin..=node_gap.min(shard_gap))?;
            Some((peak, layout.nearest(source, target, node_gap / 2, sizes)?, target))
        });
        options.min()
    })?;
    layout.assign(index, target);
    Some(())
}
