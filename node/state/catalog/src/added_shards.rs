//! The state of shards that were added after bootstrap.
//!
//! An added shard stores nothing until its leader has reported to the catalog. Until then its Raft
//! group can therefore be abandoned for a new one, for example if its nodes lose their disks.

use kontiki_storage::id::{ReplicaId, ShardId};

use super::placement::Placement;
use super::state::Catalog;

impl Catalog {
    /// Whether any shard was added after bootstrap.
    pub fn has_added_shards(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.bootstrap_shard_count.is_some())
    }

    /// Whether a shard was added and cannot serve yet. Such a shard gets no partitions.
    pub fn is_starting(&self, shard: ShardId) -> bool {
        self.added(shard).is_some_and(|placement| !placement.initialized)
    }

    /// Returns the shards that were added and cannot serve yet, in order.
    pub fn starting_shards(&self) -> impl Iterator<Item = ShardId> {
        self.data_shards().filter(|shard| self.is_starting(*shard))
    }

    /// Returns the data shards that may store something, in order.
    pub fn serving_shards(&self) -> impl Iterator<Item = ShardId> {
        self.data_shards().filter(|shard| !self.is_starting(*shard))
    }

    /// Whether `voters` belong to a Raft group that was replaced while its shard was starting. The
    /// two groups have no replica id in common.
    pub fn is_abandoned_group(&self, shard: ShardId, voters: &[ReplicaId]) -> bool {
        self.added(shard).is_some_and(|placement| {
            !placement.replicas().iter().any(|replica| voters.contains(replica))
        })
    }

    fn data_shards(&self) -> impl Iterator<Item = ShardId> {
        (1..=self.cluster().map_or(0, |cluster| cluster.shard_count)).map(ShardId)
    }

    /// Returns the placement of a shard, if the shard was added after bootstrap.
    fn added(&self, shard: ShardId) -> Option<&Placement> {
        let bootstrapped = self.cluster()?.bootstrap_shard_count?;
        self.placement(shard).filter(|_| shard.0 > bootstrapped)
    }
}
