//! Cluster-wide state: id, shard count, feature level and limits.

use std::fmt;

use minicbor::{Decode, Encode};

use super::{AutopilotMode, Outage};
use crate::era::Lineage;
use crate::level::FeatureLevel;
use crate::rejection::Rejection;
use crate::switch::{Decision, Fence};

/// The catalog's version, which increases with every change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct CatalogVersion(#[n(0)] pub u64);

impl fmt::Display for CatalogVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Maximum number of data shards in a cluster.
pub const SHARDS_MAX: u32 = 4096;
/// Maximum number of replicas per shard.
pub const REPLICATION_FACTOR_MAX: u32 = 9;

/// The cluster-wide state, stored as one catalog row.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Cluster {
    /// The immutable cluster id shown to clients: 1 to 64 characters from `[a-zA-Z0-9_-]`.
    #[n(0)]
    pub cluster_id: String,
    /// Bootstrap time, in milliseconds since the Unix epoch.
    #[n(1)]
    pub created_ms: i64,
    /// Number of data shards, numbered `1..=shard_count`. Never decreases.
    #[n(2)]
    pub shard_count: u32,
    /// Target number of replicas per shard, reached once the cluster has enough nodes.
    #[n(3)]
    pub replication_factor: u32,
    /// The current feature level.
    #[n(4)]
    pub feature_level: FeatureLevel,
    /// The current limits.
    #[n(5)]
    pub limits: Limits,
    /// The history of the backup restores that led to this cluster. Recorded from feature level 8
    /// on.
    #[n(6)]
    pub lineage: Option<Lineage>,
    /// The number of data shards that this cluster was bootstrapped with; `None` until shards are
    /// added. A restore does not change it.
    #[n(7)]
    pub bootstrap_shard_count: Option<u32>,
    /// The result of [`hashed_shards`](Self::hashed_shards); `None` if it is `shard_count`. A
    /// restore takes it from the backup.
    #[n(8)]
    pub hashed_shard_count: Option<u32>,
    /// The point in time of this cluster's newest complete backup, in milliseconds since the Unix
    /// epoch. Recorded from feature level 8 on.
    #[n(9)]
    pub last_backup_ms: Option<i64>,
    /// The autopilot's mode. `None` means off: the cluster was bootstrapped below feature level 9.
    /// A restore does not change it.
    #[n(10)]
    pub autopilot: Option<AutopilotMode>,
    /// The outages of replicas; `None` if there are none. A restore does not change them.
    #[n(11)]
    pub outages: Option<Vec<Outage>>,
    /// The summary of the topics' grace periods; `None` if there was none.
    #[n(12)]
    pub grace: Option<crate::grace::GraceSummary>,
    /// The last planned switch away from this cluster. A restore does not copy it.
    #[n(13)]
    pub fence: Option<Fence>,
    /// This standby's last decision on a planned switch. A restore does not copy it.
    #[n(14)]
    pub switch: Option<Decision>,
    /// The id of the first queue that an AMQP declaration can put under policies. Earlier ones are
    /// from before feature level 10, and an upgrade must not make them drop messages.
    #[n(15)]
    pub adopts_from: Option<u64>,
    /// The wall-clock time at which the last planned switch from or to this cluster began. Recorded
    /// from feature level 11 on.
    #[n(16)]
    pub fenced_ms: Option<i64>,
}

impl Cluster {
    /// Returns [`adopts_from`](Self::adopts_from) for this cluster's data at a new feature level.
    pub(super) fn adopts_from_at(&self, level: FeatureLevel, next_topic: u64) -> Option<u64> {
        let needed = FeatureLevel::OWNED_DEFINITIONS;
        if self.feature_level < needed && level >= needed {
            Some(next_topic)
        } else {
            self.adopts_from
        }
    }

    /// Returns the number of shards that the names of groups, transactional ids and idempotency
    /// keys are hashed to. Adding shards does not change it, because their state does not move.
    pub fn hashed_shards(&self) -> u32 {
        self.hashed_shard_count.unwrap_or(self.shard_count)
    }

    /// Returns the id of the cluster in which the data originated: this cluster's id, unless it was
    /// restored from a backup.
    pub fn origin_id(&self) -> &str {
        self.lineage.as_ref().map_or(&self.cluster_id, |lineage| &lineage.origin_id)
    }
}

/// Cluster-wide resource limits. They bound the catalog, which every node keeps in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Limits {
    /// Maximum number of topics, including deleted ones whose data is not yet removed. From feature
    /// level 8 on, deleted queues do not count toward the cluster's limits.
    #[n(0)]
    pub topics_max: u32,
    /// Maximum number of partitions per topic.
    #[n(1)]
    pub partitions_per_topic_max: u32,
    /// Maximum number of partitions in the cluster, including deleted ones that are not purged yet.
    #[n(2)]
    pub partitions_max: u32,
    /// Maximum number of nodes, including removed ones.
    #[n(3)]
    pub nodes_max: u32,
    /// Maximum number of exchanges; `None` means [`EXCHANGES_MAX`].
    #[n(4)]
    pub exchanges_max: Option<u32>,
    /// Maximum number of bindings in the cluster; `None` means [`BINDINGS_MAX`]. Each binding uses
    /// about 1 KiB of memory on every node.
    #[n(5)]
    pub bindings_max: Option<u32>,
}

/// Default limit on the number of exchanges.
pub const EXCHANGES_MAX: u32 = 10_000;
/// Default limit on the number of bindings.
pub const BINDINGS_MAX: u32 = 1_000_000;

impl Default for Limits {
    fn default() -> Self {
        Self {
            topics_max: 100_000,
            partitions_per_topic_max: 10_000,
            partitions_max: 200_000,
            nodes_max: 256,
            exchanges_max: None,
            bindings_max: None,
        }
    }
}

impl Limits {
    /// Checks that every limit is at least 1.
    ///
    /// # Errors
    /// [`Rejection::InvalidArgument`] for the first limit that is 0.
    pub fn validate(&self) -> Result<(), Rejection> {
        let rows = [
            ("topics_max", self.topics_max),
            ("partitions_per_topic_max", self.partitions_per_topic_max),
            ("partitions_max", self.partitions_max),
            ("nodes_max", self.nodes_max),
            ("exchanges_max", self.exchanges_max.unwrap_or(EXCHANGES_MAX)),
            ("bindings_max", self.bindings_max.unwrap_or(BINDINGS_MAX)),
        ];
        match rows.into_iter().find(|(_, value)| *value == 0) {
            None => Ok(()),
            Some((field, _)) => Err(Rejection::invalid(field, 0, "at least 1")),
        }
    }
}
