//! Chooses the preferred leader of each shard.

use std::collections::BTreeMap;

use kontiki_storage::id::{NodeId, ShardId};

use crate::{Catalog, NodeState};

/// Returns the preferred leader of each shard, chosen among its voters on active nodes so that
/// leaderships are spread evenly. Omits shards that have no such voter.
pub fn leader_preferences(catalog: &Catalog) -> BTreeMap<ShardId, NodeId> {
    let mut leads: BTreeMap<NodeId, usize> = BTreeMap::new();
    let mut preferred = BTreeMap::new();
    for placement in catalog.placements() {
        let stays = |replica: &&_| {
            !placement.lost.contains(replica) && placement.desired_voters().contains(replica)
        };
        let active =
            |node: &NodeId| catalog.node(*node).is_some_and(|node| node.state == NodeState::Active);
        let nodes = placement.voters.iter().filter(stays).map(|replica| replica.node());
        let best =
            nodes.filter(active).min_by_key(|node| (leads.get(node).copied().unwrap_or(0), *node));
        if let Some(node) = best {
            *leads.entry(node).or_insert(0) += 1;
            preferred.insert(placement.shard, node);
        }
    }
    preferred
}
