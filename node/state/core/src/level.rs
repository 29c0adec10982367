//! Feature levels, which let two releases run in one cluster.

use std::fmt;

use minicbor::{Decode, Encode};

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
