//! Chooses the nodes of added shards.

use kontiki_storage::id::{NodeId, ShardId};

use super::{ReplicaDistribution, catalog_nodes};
use crate::catalog::Catalog;

/// A shard to add.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewShard {
    /// The shard's id.
    pub shard: ShardId,
    /// The nodes that get one replica each, sorted; empty if no node is active.
    pub nodes: Vec<NodeId>,
}

/// Plans the shards that bring the cluster to `total` data shards. Each replica goes to the active
/// node with the fewest data replicas, in a rack that the shard does not use yet if there is one.
/// Within that rule for racks, the `unavailable` nodes come last.
pub fn plan_shards(catalog: &Catalog, total: u32, unavailable: &[NodeId]) -> Vec<NewShard> {
    let Some(cluster) = catalog.cluster() else { return Vec::new() };
    let mut distribution = ReplicaDistribution::of(catalog);
    distribution.exclude_catalog(catalog_nodes(catalog));
    let plan = |shard| {
        let mut nodes = distribution.add_shard(cluster.replication_factor, unavailable);
        nodes.sort_unstable();
        NewShard { shard: ShardId(shard), nodes }
    };
    (cluster.shard_count + 1..=total).map(plan).collect()
}
