//! The state of shards that were added after bootstrap.
//!
//! An added shard stores nothing until its leader has reported to the catalog. Until then its Raft
//! group can therefore be abandoned for a new one, for example if its nodes lose their disks.
//!
//! The new group is always on the same nodes. A node runs one replica per shard, so the old group
//! has lost its quorum by the time the new one has elected a leader.

use kontiki_storage::id::{ReplicaId, ShardId};

use super::FeatureLevel;
use super::placement::Placement;
use super::state::Catalog;

/// The default of `cluster.shards`.
const DEFAULT_SHARDS: u32 = 4;

impl Catalog {
    /// Whether any shard was added after bootstrap.
    pub fn has_added_shards(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.bootstrap_shard_count.is_some())
    }

    /// Whether replicas and leaders are balanced over the data shards only: in a cluster that has
    /// grown, was restored from one that had, or has more than the default number of shards. None
    /// of these has nodes of older releases, which would disagree.
    pub(crate) fn balances_data_shards(&self) -> bool {
        self.cluster().is_some_and(|cluster| {
            let is_large = cluster.shard_count > DEFAULT_SHARDS
                && cluster.feature_level >= FeatureLevel::ADD_SHARDS;
            is_large || cluster.hashed_shard_count.is_some() || self.has_added_shards()
        })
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

    /// Returns the added shards that have no partitions, in order.
    pub fn empty_added_shards(&self) -> impl Iterator<Item = ShardId> {
        self.data_shards().filter(|it| self.added(*it).is_some() && self.partitions_on(*it) == 0)
    }

    /// Whether `voters` belong to a replaced Raft group of a starting shard. The two groups have no
    /// replica id in common. Once the shard serves, no replaced group has a quorum.
    pub fn is_abandoned_group(&self, shard: ShardId, voters: &[ReplicaId]) -> bool {
        self.added(shard).is_some_and(|placement| {
            !placement.initialized && !placement.voters.iter().any(|it| voters.contains(it))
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
