//! Spreads replicas evenly over all nodes.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use super::{Move, ReplicaDistribution, catalog_nodes};
use crate::catalog::Catalog;

/// The planned nodes of each shard that may be moved.
type Layout = BTreeMap<ShardId, Vec<NodeId>>;

/// Plans moves that bring each shard up to the replication factor, put its replicas in different
/// racks, and balance the replica count per node, as far as the nodes allow. In a large or grown
/// cluster, only the data shards are balanced. No replica moves to one of the `unavailable` nodes.
///
/// Skips shards that are moving, not initialized yet, or have lost replicas: plan again later.
pub fn plan_rebalance(catalog: &Catalog, unavailable: &BTreeSet<NodeId>) -> Vec<Move> {
    let Some(cluster) = catalog.cluster() else { return Vec::new() };
    let mut distribution = ReplicaDistribution::of(catalog).with_unavailable(unavailable);
    let mut layout: Layout = catalog
        .placements()
        .filter(|at| at.initialized && at.target.is_none() && at.lost.is_empty())
        .map(|at| (at.shard, at.voters.iter().copied().map(ReplicaId::node).collect()))
        .collect();
    let replication_factor =
        usize::try_from(cluster.replication_factor).expect("the replication factor is at most 9");
    add_missing_replicas(&mut layout, &mut distribution, replication_factor);
    spread_across_racks(&mut layout, &mut distribution);
    let mut excluded = None;
    if catalog.balances_data_shards() {
        excluded = layout.remove(&ShardId::CATALOG);
        distribution.exclude_catalog(excluded.clone().unwrap_or_else(|| catalog_nodes(catalog)));
    }
    while balance_once(&mut layout, &mut distribution) {}
    layout.extend(excluded.map(|nodes| (ShardId::CATALOG, nodes)));

    let mut moves = Vec::new();
    for (shard, nodes) in layout {
        let placement =
            catalog.placement(shard).expect("the layout was built from the catalog's placements");
        let planned = Move::of(placement, nodes);
        let mut present: Vec<NodeId> =
            placement.voters.iter().copied().map(ReplicaId::node).collect();
        present.sort_unstable();
        if planned.nodes != present {
            moves.push(planned);
        }
    }
    moves
}

fn add_missing_replicas(
    layout: &mut Layout,
    distribution: &mut ReplicaDistribution,
    replication_factor: usize,
) {
    for nodes in layout.values_mut() {
        while nodes.len() < replication_factor
            && let Some(node) = distribution.best_available_node(nodes)
        {
            distribution.add_replica(node);
            nodes.push(node);
        }
    }
}

/// Moves replicas out of racks that hold several replicas of one shard, if a less crowded rack is
/// available.
fn spread_across_racks(layout: &mut Layout, distribution: &mut ReplicaDistribution) {
    for nodes in layout.values_mut() {
        for at in 0..nodes.len() {
            let crowded = distribution.same_rack_count(nodes[at], nodes);
            let mut others = nodes.clone();
            others.remove(at);
            if crowded == 0 {
                continue;
            }
            if let Some(better) = distribution.best_available_node(nodes)
                && distribution.same_rack_count(better, &others) < crowded
            {
                distribution.remove_replica(nodes[at]);
                distribution.add_replica(better);
                nodes[at] = better;
            }
        }
    }
}

/// Moves one replica to a node that has at least two replicas fewer than its current node. Every
/// move makes the distribution more even, so repeating it terminates.
fn balance_once(layout: &mut Layout, distribution: &mut ReplicaDistribution) -> bool {
    let order = distribution.by_replicas();
    for from in order.iter().rev().copied() {
        for to in order.iter().copied() {
            if distribution.replicas(to) + 2 > distribution.replicas(from) {
                break;
            }
            if distribution.is_available(to) && move_one(layout, distribution, from, to) {
                return true;
            }
        }
    }
    false
}

fn move_one(
    layout: &mut Layout,
    distribution: &mut ReplicaDistribution,
    from: NodeId,
    to: NodeId,
) -> bool {
    for nodes in layout.values_mut() {
        if nodes.contains(&to) {
            continue;
        }
        let Some(at) = nodes.iter().position(|node| *node == from) else { continue };
        let mut others = nodes.clone();
        others.remove(at);
        if distribution.same_rack_count(to, &others) > distribution.same_rack_count(from, &others) {
            continue;
        }
        nodes[at] = to;
        distribution.remove_replica(from);
        distribution.add_replica(to);
        return true;
    }
    false
}
