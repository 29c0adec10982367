//! Id newtypes, so that a shard id can't be confused with a partition id.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! id {
    ($(#[$meta:meta])* $name:ident($inner:ty)) => {
        $(#[$meta])*
        #[derive(
            Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
            Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }
    };
}

id! {
    /// Id of a shard (a Raft group). 0 is the catalog; the others hold partitions.
    ShardId(u32)
}
id! {
    /// Configured id of a node, starting at 1.
    NodeId(u32)
}
id! {
    /// Raft's id of one replica of a shard: the node in the upper 32 bits, its incarnation in the
    /// lower. A replica that has lost its data rejoins with a new incarnation, so it can't vote
    /// twice in one term.
    ReplicaId(u64)
}
id! {
    /// Id of a topic. Never reused, even after the topic is deleted.
    TopicId(u64)
}
id! {
    /// Id of a partition, unique in the cluster. Never reused.
    PartitionId(u64)
}
id! {
    /// Id of an idempotent producer.
    ProducerId(u64)
}
id! {
    /// Id of a durable subscription. Never reused.
    SubscriptionId(u64)
}
id! {
    /// Id of a payload segment, local to one node.
    SegmentId(u64)
}
id! {
    /// Position of a record in its partition. Offsets start at 0 and have no gaps.
    Offset(u64)
}
id! {
    /// Index of an entry in a shard's Raft log. Never exposed as an offset.
    LogIndex(u64)
}

impl ShardId {
    /// The shard of the catalog.
    pub const CATALOG: Self = Self(0);
    /// A reserved id that names no shard. It is the key prefix of rows that are local to this node.
    pub const NODE: Self = Self(u32::MAX);
}

impl ReplicaId {
    /// Creates the id of a node's replica with the given incarnation.
    pub fn new(node: NodeId, incarnation: u32) -> Self {
        Self((u64::from(node.0) << 32) | u64::from(incarnation))
    }

    /// Returns the node that hosts the replica.
    pub fn node(self) -> NodeId {
        NodeId((self.0 >> 32) as u32)
    }

    /// Returns the incarnation: 1 for a node's first replica of a shard, and higher for each
    /// replacement.
    pub fn incarnation(self) -> u32 {
        self.0 as u32
    }
}
