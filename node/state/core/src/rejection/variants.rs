//! The refusals themselves: number and fields of each. Their texts are in `messages`.
//!
//! A new subject gets one variant here and its own type, like [`AccessRefusal`].

use kontiki_storage::id::{NodeId, Offset, PartitionId, ProducerId, ReplicaId, ShardId, TopicId};
use minicbor::{Decode, Encode};

use super::messages::{catalog, command, partition};
use super::queues::{QueueBytes, QueueFull, RedriveUnfinished, TransferOverlap};
use super::reasons::{BatchFault, Policy, TopicNameFault};
use super::{AccessRefusal, ExchangeRefusal, NodeState, PlacementVersion};
use crate::header::{ProducerEpoch, Sequence};
use crate::level::{FeatureLevel, FeatureRange};
use crate::settings::SettingName;

/// A committed refusal. Codes 1 to 99: any machine; 100 to 199: partitions; at least 200: catalog.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum Rejection {
    /// The command's bytes were not understood.
    #[error(fmt = command::unsupported_command)]
    #[n(1)]
    UnsupportedCommand {
        /// The version byte found; 0 when there was none.
        #[n(0)]
        version: u8,
        /// The newest version that this release understands.
        #[n(1)]
        supported: u8,
        /// How many bytes the command has.
        #[n(2)]
        bytes: u32,
    },
    /// The command belongs to the other kind of shard.
    #[error(fmt = command::wrong_shard)]
    #[n(2)]
    WrongShard {
        /// The shard that was asked.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
    },
    /// A field of the command is out of bounds.
    #[error(fmt = command::invalid_argument)]
    #[n(3)]
    InvalidArgument {
        /// The field.
        #[n(0)]
        field: String,
        /// What it was, shortened where it is long.
        #[n(1)]
        value: String,
        /// What it may be.
        #[n(2)]
        expected: String,
    },
    /// A setting is out of bounds.
    #[error(fmt = command::invalid_setting)]
    #[n(4)]
    InvalidSetting {
        /// The setting.
        #[n(0)]
        name: SettingName,
        /// What it was.
        #[n(1)]
        value: i64,
        /// The smallest value.
        #[n(2)]
        min: i64,
        /// The largest value.
        #[n(3)]
        max: i64,
    },
    /// A setting has a value that is known but not offered.
    #[error(fmt = command::unsupported_setting)]
    #[n(5)]
    UnsupportedSetting {
        /// The setting.
        #[n(0)]
        name: SettingName,
        /// What it was.
        #[n(1)]
        value: String,
        /// What it may be.
        #[n(2)]
        offered: String,
    },
    /// There is no such partition on this shard.
    #[error(fmt = partition::unknown_partition)]
    #[n(100)]
    UnknownPartition {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
    },
    /// The partition belongs to another topic.
    #[error(fmt = partition::partition_exists)]
    #[n(101)]
    PartitionExists {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The topic that it belongs to.
        #[cbor(n(1), with = "crate::codec::id")]
        topic: TopicId,
        /// The topic that the command named.
        #[cbor(n(2), with = "crate::codec::id")]
        asked: TopicId,
    },
    /// The partition was deleted; its id is not used again.
    #[error(fmt = partition::partition_deleted)]
    #[n(102)]
    PartitionDeleted {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
    },
    /// The batch is larger than the topic permits.
    #[error(fmt = partition::record_too_large)]
    #[n(103)]
    RecordTooLarge {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// Length of the batch.
        #[n(1)]
        bytes: u32,
        /// The setting in force.
        #[n(2)]
        bytes_max: u32,
    },
    /// The batch contradicts itself.
    #[error(fmt = partition::invalid_record)]
    #[n(104)]
    InvalidRecord {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// What is wrong.
        #[n(1)]
        fault: BatchFault,
    },
    /// A newer epoch of the producer has written already.
    #[error(fmt = partition::producer_fenced)]
    #[n(105)]
    ProducerFenced {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The producer.
        #[cbor(n(1), with = "crate::codec::id")]
        producer: ProducerId,
        /// The epoch that asked.
        #[n(2)]
        epoch: ProducerEpoch,
        /// The epoch that is in force.
        #[n(3)]
        current: ProducerEpoch,
    },
    /// The sequence is neither the next one nor one of the last batches'.
    #[error(fmt = partition::out_of_order_sequence)]
    #[n(106)]
    OutOfOrderSequence {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The producer.
        #[cbor(n(1), with = "crate::codec::id")]
        producer: ProducerId,
        /// Its epoch.
        #[n(2)]
        epoch: ProducerEpoch,
        /// The sequence that comes next.
        #[n(3)]
        expected: Sequence,
        /// The sequence that came.
        #[n(4)]
        got: Sequence,
    },
    /// Nothing is known of the producer, yet it doesn't begin at 0.
    #[error(fmt = partition::unknown_producer_id)]
    #[n(107)]
    UnknownProducerId {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The producer.
        #[cbor(n(1), with = "crate::codec::id")]
        producer: ProducerId,
        /// The sequence that came.
        #[n(2)]
        got: Sequence,
    },
    /// The leader changed between the request and its commit.
    #[error(fmt = partition::leader_epoch_changed)]
    #[n(108)]
    LeaderEpochChanged {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The term that the command asked for.
        #[n(1)]
        expected: u64,
        /// The term of its entry.
        #[n(2)]
        current: u64,
    },
    /// The batch is well-formed but the topic does not want it.
    #[error(fmt = partition::policy_violation)]
    #[n(109)]
    PolicyViolation {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// Which setting, and how.
        #[n(1)]
        policy: Policy,
    },
    /// The offset is not in the log.
    #[error(fmt = partition::offset_out_of_range)]
    #[n(110)]
    OffsetOutOfRange {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The offset that was asked for.
        #[cbor(n(1), with = "crate::codec::id")]
        offset: Offset,
        /// The log start offset.
        #[cbor(n(2), with = "crate::codec::id")]
        start: Offset,
        /// The log end offset.
        #[cbor(n(3), with = "crate::codec::id")]
        end: Offset,
    },
    /// The batch belongs to a transaction.
    #[error(fmt = partition::transactions_unsupported)]
    #[n(111)]
    TransactionsUnsupported(#[cbor(n(0), with = "crate::codec::id")] PartitionId),

    /// The partition is a log.
    #[error(fmt = partition::not_a_queue)]
    #[n(150)]
    NotAQueue(#[cbor(n(0), with = "crate::codec::id")] PartitionId),
    /// The partition is a queue.
    #[error(fmt = partition::is_a_queue)]
    #[n(151)]
    IsAQueue(#[cbor(n(0), with = "crate::codec::id")] PartitionId),
    /// The queue has as many messages as it may have.
    #[error("{0}")]
    #[n(152)]
    QueueFull(#[n(0)] QueueFull),
    /// The queue has as many bytes as it may have.
    #[error("{0}")]
    #[n(153)]
    QueueBytes(#[n(0)] QueueBytes),
    /// Some of what another queue hands over is here already.
    #[error("{0}")]
    #[n(154)]
    TransferOverlaps(#[n(0)] TransferOverlap),
    /// The queue moves messages to other queues already.
    #[error("{0}")]
    #[n(155)]
    RedriveUnfinished(#[n(0)] RedriveUnfinished),
    /// There is no cluster yet.
    #[error(fmt = catalog::not_founded)]
    #[n(200)]
    NotFounded,
    /// There is a cluster already, and it is another one.
    #[error(fmt = catalog::already_founded)]
    #[n(201)]
    AlreadyFounded(#[n(0)] String),
    /// There is no such node.
    #[error(fmt = catalog::unknown_node)]
    #[n(202)]
    UnknownNode(#[cbor(n(0), with = "crate::codec::id")] NodeId),
    /// The node is in the wrong state for this.
    #[error(fmt = catalog::node_not_ready)]
    #[n(203)]
    NodeNotReady {
        /// The node.
        #[cbor(n(0), with = "crate::codec::id")]
        node: NodeId,
        /// Its state.
        #[n(1)]
        state: NodeState,
        /// What to do.
        #[n(2)]
        advice: String,
    },
    /// The node still has replicas.
    #[error(fmt = catalog::node_has_replicas)]
    #[n(204)]
    NodeHasReplicas {
        /// The node.
        #[cbor(n(0), with = "crate::codec::id")]
        node: NodeId,
        /// How many.
        #[n(1)]
        replicas: u32,
        /// The first shard that has one there.
        #[cbor(n(2), with = "crate::codec::id")]
        shard: ShardId,
    },
    /// Another node has the address.
    #[error(fmt = catalog::address_in_use)]
    #[n(205)]
    AddressInUse {
        /// The address.
        #[n(0)]
        address: String,
        /// The node that has it.
        #[cbor(n(1), with = "crate::codec::id")]
        node: NodeId,
    },
    /// There are as many nodes as there may be.
    #[error(fmt = catalog::nodes_limit)]
    #[n(206)]
    NodesLimit {
        /// How many there are.
        #[n(0)]
        nodes: u32,
        /// The limit.
        #[n(1)]
        nodes_max: u32,
    },
    /// The node's release doesn't fit the cluster's feature level.
    #[error(fmt = catalog::feature_level_unsupported)]
    #[n(207)]
    FeatureLevelUnsupported {
        /// The node.
        #[cbor(n(0), with = "crate::codec::id")]
        node: NodeId,
        /// The level.
        #[n(1)]
        level: FeatureLevel,
        /// What it speaks.
        #[n(2)]
        speaks: FeatureRange,
    },
    /// The feature level never falls.
    #[error(fmt = catalog::feature_level_falls)]
    #[n(208)]
    FeatureLevelFalls {
        /// The level in force.
        #[n(0)]
        current: FeatureLevel,
        /// The level that was asked for.
        #[n(1)]
        asked: FeatureLevel,
    },
    /// The name is taken.
    #[error(fmt = catalog::topic_exists)]
    #[n(220)]
    TopicExists {
        /// The name.
        #[n(0)]
        name: String,
        /// The topic that bears it.
        #[cbor(n(1), with = "crate::codec::id")]
        topic: TopicId,
    },
    /// There is no such topic, or it is deleted.
    #[error(fmt = catalog::unknown_topic)]
    #[n(221)]
    UnknownTopic {
        /// The topic.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
    },
    /// The name has the wrong form.
    #[error(fmt = catalog::invalid_topic_name)]
    #[n(222)]
    InvalidTopicName {
        /// The name, shortened where it is too long.
        #[n(0)]
        name: String,
        /// What is wrong.
        #[n(1)]
        fault: TopicNameFault,
    },
    /// The name differs from another only in `.` and `_`.
    #[error(fmt = catalog::topic_name_collision)]
    #[n(223)]
    TopicNameCollision {
        /// The name that was asked for.
        #[n(0)]
        name: String,
        /// The topic that it collides with.
        #[n(1)]
        other: String,
    },
    /// There are as many topics as there may be.
    #[error(fmt = catalog::topics_limit)]
    #[n(224)]
    TopicsLimit {
        /// How many there are.
        #[n(0)]
        topics: u32,
        /// The limit.
        #[n(1)]
        topics_max: u32,
    },
    /// The topic would have too many partitions.
    #[error(fmt = catalog::topic_partitions_limit)]
    #[n(225)]
    TopicPartitionsLimit {
        /// How many it was to have.
        #[n(0)]
        asked: u32,
        /// The limit.
        #[n(1)]
        partitions_max: u32,
    },
    /// The cluster would have too many partitions.
    #[error(fmt = catalog::partitions_limit)]
    #[n(226)]
    PartitionsLimit {
        /// How many more it was to have.
        #[n(0)]
        asked: u32,
        /// How many it has.
        #[n(1)]
        partitions: u32,
        /// The limit.
        #[n(2)]
        partitions_max: u32,
    },
    /// Partitions are never taken away from a topic.
    #[error(fmt = catalog::partitions_fall)]
    #[n(227)]
    PartitionsFall {
        /// The topic.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
        /// How many it has.
        #[n(1)]
        partitions: u32,
        /// How many it was to have.
        #[n(2)]
        asked: u32,
    },
    /// Somebody else changed the settings first.
    #[error(fmt = catalog::settings_changed)]
    #[n(228)]
    SettingsChanged {
        /// The topic.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
        /// The version that the command was decided on.
        #[n(1)]
        expected: u64,
        /// The version in force.
        #[n(2)]
        current: u64,
    },
    /// The topic is not deleted, so nothing of it can have been purged.
    #[error(fmt = catalog::topic_not_deleting)]
    #[n(229)]
    TopicNotDeleting(#[cbor(n(0), with = "crate::codec::id")] TopicId),
    /// The topic is a log.
    #[error(fmt = catalog::topic_not_a_queue)]
    #[n(230)]
    TopicNotAQueue(#[cbor(n(0), with = "crate::codec::id")] TopicId),
    /// There is no such shard.
    #[error(fmt = catalog::unknown_shard)]
    #[n(240)]
    UnknownShard {
        /// The shard.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// How many data shards there are.
        #[n(1)]
        shard_count: u32,
    },
    /// Somebody else changed the placement first.
    #[error(fmt = catalog::placement_changed)]
    #[n(241)]
    PlacementChanged {
        /// The shard.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// The version that the command was decided on.
        #[n(1)]
        expected: PlacementVersion,
        /// The version in force.
        #[n(2)]
        current: PlacementVersion,
    },
    /// The shard's Raft group doesn't exist yet.
    #[error(fmt = catalog::shard_not_founded)]
    #[n(242)]
    ShardNotFounded(#[cbor(n(0), with = "crate::codec::id")] ShardId),
    /// The report or mark names a replica that the catalog doesn't know there.
    #[error(fmt = catalog::unknown_replica)]
    #[n(243)]
    UnknownReplica {
        /// The shard.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// The replica.
        #[cbor(n(1), with = "crate::codec::id")]
        replica: ReplicaId,
    },
    /// No producer ids are left.
    #[error(fmt = catalog::producer_ids_exhausted)]
    #[n(244)]
    ProducerIdsExhausted {
        /// How many were asked for.
        #[n(0)]
        asked: u32,
        /// How many are left.
        #[n(1)]
        left: u64,
    },
    /// An exchange or a binding.
    #[error("{0}")]
    #[n(260)]
    Exchange(#[n(0)] ExchangeRefusal),
    /// The name is taken.
    #[error(fmt = catalog::subscription_exists)]
    #[n(267)]
    SubscriptionExists(#[n(0)] String),
    /// There is no such subscription.
    #[error(fmt = catalog::unknown_subscription)]
    #[n(268)]
    UnknownSubscription(#[n(0)] String),
    /// There are as many subscriptions as there may be.
    #[error(fmt = catalog::subscriptions_limit)]
    #[n(269)]
    SubscriptionsLimit(#[n(0)] u32),
    /// A user, role or rule.
    #[error("{0}")]
    #[n(280)]
    Access(#[n(0)] AccessRefusal),
    /// A backup is being restored.
    #[error(fmt = catalog::restoring)]
    #[n(290)]
    Restoring(#[cbor(n(0), with = "crate::codec::id")] ShardId),
    /// A backup can't be restored here.
    #[error("{0}")]
    #[n(291)]
    NotRestorable(#[n(0)] String),
}
