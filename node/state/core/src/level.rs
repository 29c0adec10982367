//! Feature levels, which let two releases run in one cluster.

use std::fmt;

use minicbor::{Decode, Encode};

/// Determines which commands and fields may be used. An operator raises it once every node runs a
/// release that supports the new level. It never decreases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct FeatureLevel(#[n(0)] pub u32);

impl FeatureLevel {
    /// The oldest level that this release supports.
    pub const OLDEST: Self = Self(1);
    /// Allows filters on bindings between exchanges. Older nodes would ignore such filters.
    pub const EXCHANGE_FILTERS: Self = Self(2);
    /// Parks (sets aside) dead-lettered or redriven messages that their target queue does not
    /// accept, so that they do not block later ones.
    pub const PARKING: Self = Self(3);
    /// Applies a queue's current settings to all its messages, instead of per-message copies of
    /// some settings, and gives new queues a default backoff.
    pub const QUEUE_SETTINGS: Self = Self(3);
    /// Enables users, roles and rules.
    pub const ACCESS: Self = Self(4);
    /// Enables restoring backups.
    pub const RESTORE: Self = Self(4);
    /// Makes each restore start a new [era](crate::era): a range of ids that cannot collide with
    /// those issued before the restore.
    pub const RESTORE_ERAS: Self = Self(8);
    /// Enables consumer groups.
    pub const GROUPS: Self = Self(5);
    /// Enables the queue and exchange features that SQS and AMQP clients need.
    pub const SQS_AMQP: Self = Self(6);
    /// Enables the queue setting `priority_min`.
    pub const PRIORITY_MIN: Self = Self(7);
    /// Enables the queue setting `deduplication_header`.
    pub const DEDUPLICATION_HEADER: Self = Self(7);
    /// Allows changing individual limits of a user's quota.
    pub const QUOTA_CHANGES: Self = Self(8);
    /// Allows an append to carry the wall-clock time of the majority of nodes.
    pub const WALL_TIME: Self = Self(8);
    /// Applies queue limits to each message by its own size, regardless of batching, and enables
    /// the queue setting `limit_scope`.
    pub const MESSAGE_LIMITS: Self = Self(8);
    /// Lets nodes make small writes durable in a journal file instead of the WAL. Older releases
    /// would ignore that file.
    pub const JOURNAL: Self = Self(7);
    /// Makes all nodes hold leases on their copies of the catalog.
    pub const CATALOG_LEASES: Self = Self(8);
    /// Makes shards immediately remove the tombstones of deleted partitions, and the rows that
    /// queues keep about deleted source queues.
    pub const DELETED_CLEANUP: Self = Self(8);
    /// Lets a deleted queue finish moving its dead-lettered and redriven messages to other queues.
    pub const DRAINING: Self = Self(8);
    /// Lets SNS subscriptions outlive their queues, and gives each FIFO topic its own deduplication
    /// ids.
    pub const SNS_TOPICS: Self = Self(8);
    /// Records the feature level in the data directory, so that older releases reject the
    /// directory.
    pub const DIRECTORY_FORMAT: Self = Self(8);
    /// Restricts a group member's topic pattern to the topics that its user may read.
    pub const PATTERN_READER: Self = Self(8);
    /// The newest level that this release supports.
    pub const NEWEST: Self = Self(8);
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The inclusive range of feature levels that a node's release supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct FeatureRange {
    /// The oldest supported level.
    #[n(0)]
    pub oldest: FeatureLevel,
    /// The newest supported level.
    #[n(1)]
    pub newest: FeatureLevel,
}

impl FeatureRange {
    /// The levels that this release supports.
    pub const THIS_RELEASE: Self =
        Self { oldest: FeatureLevel::OLDEST, newest: FeatureLevel::NEWEST };

    /// Whether a node with this range can work in a cluster at `level`.
    pub fn supports(self, level: FeatureLevel) -> bool {
        (self.oldest..=self.newest).contains(&level)
    }
}
