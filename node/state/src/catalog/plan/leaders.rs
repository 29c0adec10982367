//! Chooses the preferred leader of each shard.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kontiki_storage::id::{NodeId, ShardId};

use crate::catalog::{Catalog, NodeState, Placement};

/// Maximum number of improvements of the first assignment. It bounds the time for thousands of
/// shards, where the remaining imbalance is a small part of a node's leaderships.
const SHIFTS_MAX: usize = 64;

/// The nodes that may lead each data shard.
type Candidates = BTreeMap<ShardId, Vec<NodeId>>;

/// Returns the preferred leader of each shard: the first node of its assigned order if that may
/// lead, and otherwise the one of [`balanced_leaders`].
pub fn leader_preferences(catalog: &Catalog) -> BTreeMap<ShardId, NodeId> {
    let mut preferred = balanced_leaders(catalog);
    for placement in catalog.placements() {
        let first = placement.order.as_ref().and_then(|order| order.nodes.first());
        if let Some(first) = first.filter(|node| eligible(catalog, placement).contains(node)) {
            preferred.insert(placement.shard, *first);
        }
    }
    preferred
}

/// Returns the nodes that may lead a shard: those of its voters that stay, on active nodes.
fn eligible(catalog: &Catalog, placement: &Placement) -> Vec<NodeId> {
    let stays = |replica: &&_| {
        !placement.lost.contains(replica) && placement.desired_voters().contains(replica)
    };
    let active =
        |node: &NodeId| catalog.node(*node).is_some_and(|node| node.state == NodeState::Active);
    placement.voters.iter().filter(stays).map(|replica| replica.node()).filter(active).collect()
}

/// Chooses a leader for each shard so that leaderships are spread evenly. Omits shards that no node
/// may lead.
pub fn balanced_leaders(catalog: &Catalog) -> BTreeMap<ShardId, NodeId> {
    let mut leads: BTreeMap<NodeId, usize> = BTreeMap::new();
    let mut preferred = BTreeMap::new();
    let mut candidates = Candidates::new();
    for placement in catalog.placements() {
        let nodes = eligible(catalog, placement);
        let best = nodes.iter().min_by_key(|node| (leads.get(*node).copied().unwrap_or(0), **node));
        if let Some(node) = best.copied() {
            *leads.entry(node).or_insert(0) += 1;
            preferred.insert(placement.shard, node);
            candidates.insert(placement.shard, nodes);
        }
    }
    // Older releases stop here, and nodes that disagreed would pass leaderships back and forth.
    if catalog.balances_data_shards() {
        // The catalog carries no records, so leading it is no substitute for a data shard.
        candidates.remove(&ShardId::CATALOG);
        for _ in 0..SHIFTS_MAX {
            if !shift_once(&candidates, &mut preferred) {
                break;
            }
        }
    }
    preferred
}

/// Takes one leadership from a node and gives one to a node that has at least two fewer. If the two
/// share no shard, nodes between them each take one and pass one on (an augmenting path). Returns
/// whether there was such a path.
fn shift_once(candidates: &Candidates, preferred: &mut BTreeMap<ShardId, NodeId>) -> bool {
    let mut led: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
    for shard in candidates.keys() {
        led.entry(preferred[shard]).or_default().push(*shard);
    }
    let count = |node: NodeId| led.get(&node).map_or(0, Vec::len);
    let counts: BTreeSet<usize> = led.values().map(Vec::len).collect();
    for high in counts.into_iter().rev() {
        let mut queue: VecDeque<NodeId> =
            led.keys().copied().filter(|node| count(*node) >= high).collect();
        // For each node that the search has reached, the shard that it would take over.
        let mut takes: BTreeMap<NodeId, Option<ShardId>> =
            queue.iter().map(|node| (*node, None)).collect();
        while let Some(from) = queue.pop_front() {
            for shard in led.get(&from).into_iter().flatten() {
                for mut to in candidates[shard].iter().copied() {
                    if takes.contains_key(&to) {
                        continue;
                    }
                    takes.insert(to, Some(*shard));
                    if count(to) + 2 > high {
                        queue.push_back(to);
                        continue;
                    }
                    while let Some(shard) = takes[&to] {
                        to = preferred.insert(shard, to).expect("the shard had a preferred leader");
                    }
                    return true;
                }
            }
        }
    }
    false
}
