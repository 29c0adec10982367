//! Results of successful catalog commands.

use kontiki_storage::id::{ProducerId, ReplicaId, ShardId, SubscriptionId, TopicId};
use minicbor::{Decode, Encode};

use super::PlacementVersion;
use super::schemas::Version;
use super::topic::PartitionPlacement;
use crate::settings::Settings;

/// The result of a successful catalog command.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Reply {
    /// The command succeeded and returns no data.
    #[n(0)]
    Done,
    /// A validate-only command would have succeeded.
    #[n(1)]
    Valid,
    /// The node is registered.
    #[n(2)]
    NodeJoined {
        /// Number of data directories that the node has had, starting at 1.
        #[n(0)]
        incarnation: u32,
        /// The replicas that the node lost when its data directory was replaced. They must be
        /// rebuilt.
        #[n(1)]
        lost: Vec<LostReplica>,
    },
    /// The topic was created.
    #[n(3)]
    TopicCreated {
        /// The topic id.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
        /// The partitions, ordered by partition number.
        #[n(1)]
        partitions: Vec<PartitionPlacement>,
        /// The settings with which the topic's partitions must be created.
        #[n(2)]
        settings: Settings,
        /// Whether the topic already existed because this request is a retry.
        #[n(3)]
        existed: bool,
    },
    /// The topic's settings after the command.
    #[n(4)]
    TopicAltered {
        /// The settings version, starting at 1.
        #[n(0)]
        settings_version: u64,
        /// The settings to apply to every partition.
        #[n(1)]
        settings: Settings,
        /// All partitions of the topic.
        #[n(2)]
        partitions: Vec<PartitionPlacement>,
    },
    /// Partitions were added to the topic.
    #[n(5)]
    PartitionsAdded {
        /// The partition number of the first new partition.
        #[n(0)]
        first: u32,
        /// The new partitions.
        #[n(1)]
        partitions: Vec<PartitionPlacement>,
        /// The settings to create the partitions with.
        #[n(2)]
        settings: Settings,
    },
    /// The topic is deleted.
    #[n(6)]
    TopicDeleted {
        /// The partitions whose data is still to be removed.
        #[n(0)]
        partitions: Vec<PartitionPlacement>,
    },
    /// The catalog recorded that the data of some partitions of a deleted topic has been removed.
    #[n(7)]
    Purged {
        /// Number of the deleted topic's partitions that still have data. When it reaches 0, the
        /// topic is removed from the catalog.
        #[n(0)]
        remaining: u32,
    },
    /// The nodes that should host the shard were recorded.
    #[n(8)]
    Placed {
        /// The new version of the shard's placement (the list of nodes that host it).
        #[n(0)]
        version: PlacementVersion,
        /// The replicas that should become the shard's voters, sorted.
        #[cbor(n(1), with = "crate::codec::id")]
        target: Vec<ReplicaId>,
    },
    /// The catalog recorded the shard's current voters, as reported by its leader.
    #[n(9)]
    PlacementCommitted {
        /// The new version of the shard's placement (the list of nodes that host it).
        #[n(0)]
        version: PlacementVersion,
        /// Whether the shard's voters are now the ones that the catalog has planned for it.
        #[n(1)]
        settled: bool,
    },
    /// The producer ids `first..first + count` were allocated to the caller.
    #[n(10)]
    ProducerIds {
        /// The first id.
        #[cbor(n(0), with = "crate::codec::id")]
        first: ProducerId,
        /// Number of ids.
        #[n(1)]
        count: u32,
    },
    /// The exchange or binding is now in the requested state.
    #[n(11)]
    RoutingUpdated {
        /// Whether this command changed anything.
        #[n(0)]
        changed: bool,
        /// Number of bindings deleted together with an exchange.
        #[n(1)]
        unbound: u64,
    },
    /// The subscription was created.
    #[n(21)]
    SubscriptionCreated {
        /// The subscription id.
        #[cbor(n(0), with = "crate::codec::id")]
        subscription: SubscriptionId,
        /// Whether the subscription already existed because this request is a retry.
        #[n(1)]
        existed: bool,
    },
    /// The rule was added.
    #[n(22)]
    RuleAdded {
        /// The number that identifies the access rule.
        #[n(0)]
        number: u64,
        /// Whether an identical rule already existed.
        #[n(1)]
        existed: bool,
    },
    /// The version of the subject that has the schema.
    #[n(23)]
    SchemaRegistered(#[n(0)] Version),
    /// The last move of a partition.
    #[n(24)]
    Move(#[n(0)] Box<super::PartitionMove>),
}

/// A replica that lost its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct LostReplica {
    /// The replica's shard.
    #[cbor(n(0), with = "crate::codec::id")]
    pub shard: ShardId,
    /// The replica.
    #[cbor(n(1), with = "crate::codec::id")]
    pub replica: ReplicaId,
}
