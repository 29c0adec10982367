//! What is true of the cluster as a whole: its identity, its fixed number of shards, its feature
//! level and its limits.

use std::fmt;

use minicbor::{Decode, Encode};

use crate::era::Lineage;
use crate::rejection::Rejection;

/// Counts the changes of the catalog; a watcher that knows version `v` has seen them up to `v`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct CatalogVersion(#[n(0)] pub u64);

impl fmt::Display for CatalogVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Which commands and fields may be used. It is raised by an operator once every node runs a
/// release that understands it, and never falls.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct FeatureLevel(#[n(0)] pub u32);

impl FeatureLevel {
    /// The oldest level that this release still speaks.
    pub const OLDEST: Self = Self(1);
    /// From this level on, bindings between exchanges may have a filter: before, nodes would not
    /// ask it.
    pub const EXCHANGE_FILTERS: Self = Self(2);
    /// From this level on, messages on their way to a queue that doesn't take them are parked, and
    /// hold up nothing behind them.
    pub const PARKING: Self = Self(3);
    /// From this level on, queues follow what they are set to at the moment (before, messages had
    /// copies of some settings), and new ones have a backoff.
    pub const QUEUE_SETTINGS: Self = Self(3);
    /// From this level on, there are users, roles and rules.
    pub const ACCESS: Self = Self(4);
    /// From this level on, a backup can be restored.
    pub const RESTORE: Self = Self(4);
    /// From this level on, a restore starts an [era](crate::era).
    pub const RESTORE_ERAS: Self = Self(8);
    /// From this level on, there are consumer groups.
    pub const GROUPS: Self = Self(5);
    /// From this level on, queues and exchanges have what clients of SQS and AMQP need of them.
    pub const SQS_AMQP: Self = Self(6);
    /// From this level on, queues have the setting `priority_min`.
    pub const PRIORITY_MIN: Self = Self(7);
    /// From this level on, queues have the setting `deduplication_header`.
    pub const DEDUPLICATION_HEADER: Self = Self(7);
    /// From this level on, a command can change single limits of a user.
    pub const QUOTA_CHANGES: Self = Self(8);
    /// From this level on, an append can carry the majority's wall time.
    pub const WALL_TIME: Self = Self(8);
    /// From this level on, queue limits apply to each message by its own size, however messages
    /// are batched, and queues have the setting `limit_scope`.
    pub const MESSAGE_LIMITS: Self = Self(8);
    /// From this level on, nodes sync small writes in a journal, which older releases would ignore.
    pub const JOURNAL: Self = Self(7);
    /// From this level on, all nodes hold leases on their copies of the catalog.
    pub const CATALOG_LEASES: Self = Self(8);
    /// From this level on, shards remove the markers of deleted partitions at once, and the rows
    /// that queues keep about deleted sources.
    pub const FORGET_DELETED: Self = Self(8);
    /// From this level on, a deleted queue still hands over its messages in transit.
    pub const DRAINING: Self = Self(8);
    /// From this level on, SNS subscriptions outlive their queues, and each FIFO topic has its own
    /// deduplication ids.
    pub const SNS_TOPICS: Self = Self(8);
    /// From this level on, a data directory records its level, and older releases refuse it.
    pub const DIRECTORY_FORMAT: Self = Self(8);
    /// The pattern of a group member matches only the topics that its user may read.
    pub const PATTERN_READER: Self = Self(8);
    /// The newest level that this release speaks.
    pub const NEWEST: Self = Self(8);
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The levels that a node's release speaks, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct FeatureRange {
    /// The oldest.
    #[n(0)]
    pub oldest: FeatureLevel,
    /// The newest.
    #[n(1)]
    pub newest: FeatureLevel,
}

impl FeatureRange {
    /// The levels of this release.
    pub const THIS_RELEASE: Self =
        Self { oldest: FeatureLevel::OLDEST, newest: FeatureLevel::NEWEST };

    /// Whether a node with this range can work in a cluster at `level`.
    pub fn speaks(self, level: FeatureLevel) -> bool {
        (self.oldest..=self.newest).contains(&level)
    }
}

/// The largest number of data shards that a cluster may be created with.
pub const SHARDS_MAX: u32 = 4096;
/// The largest number of replicas that a shard may be asked to have.
pub const REPLICATION_FACTOR_MAX: u32 = 9;

/// The cluster row.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Cluster {
    /// The name that clients see; chosen once, never changed. 1 to 64 of `[a-zA-Z0-9_-]`.
    #[n(0)]
    pub cluster_id: String,
    /// When the cluster was founded, in milliseconds since 1970.
    #[n(1)]
    pub created_ms: i64,
    /// How many data shards there are: shards `1..=shard_count`. Fixed for good.
    #[n(2)]
    pub shard_count: u32,
    /// How many replicas a shard should have, once there are that many nodes.
    #[n(3)]
    pub replication_factor: u32,
    /// The feature level in force.
    #[n(4)]
    pub feature_level: FeatureLevel,
    /// The limits in force.
    #[n(5)]
    pub limits: Limits,
    /// Set by a restore, from [`FeatureLevel::RESTORE_ERAS`] on.
    #[n(6)]
    pub lineage: Option<Lineage>,
}

impl Cluster {
    /// The id of the cluster in which this one's data began: its own, unless it was restored.
    pub fn origin_id(&self) -> &str {
        self.lineage.as_ref().map_or(&self.cluster_id, |lineage| &lineage.origin_id)
    }
}

/// How much a cluster may hold: the catalog lives in memory on every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Limits {
    /// Topics, including deleted ones whose partitions are not purged yet. From the feature level
    /// [`DRAINING`](FeatureLevel::DRAINING) on, deleted queues count in no limit here.
    #[n(0)]
    pub topics_max: u32,
    /// Partitions of one topic.
    #[n(1)]
    pub partitions_per_topic_max: u32,
    /// Partitions of all topics together, including deleted ones that are not purged yet.
    #[n(2)]
    pub partitions_max: u32,
    /// Nodes, including removed ones.
    #[n(3)]
    pub nodes_max: u32,
    /// Exchanges; `None` = [`EXCHANGES_MAX`].
    #[n(4)]
    pub exchanges_max: Option<u32>,
    /// Bindings of all exchanges together; `None` = [`BINDINGS_MAX`]. Bounds memory on every node:
    /// about 1 KiB each.
    #[n(5)]
    pub bindings_max: Option<u32>,
}

/// How many exchanges there may be where nobody has said otherwise.
pub const EXCHANGES_MAX: u32 = 10_000;
/// How many bindings there may be where nobody has said otherwise.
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
    /// Checks that every limit lets at least one thing exist.
    ///
    /// # Errors
    /// [`Rejection::InvalidArgument`] names the first that doesn't.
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
