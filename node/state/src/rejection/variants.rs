//! The number and fields of each rejection. The error messages are in `messages`.
//!
//! To add rejections for a new kind of resource, add one variant here that wraps a separate enum,
//! like [`AccessRejection`].

use kontiki_storage::id::{NodeId, Offset, PartitionId, ProducerId, ReplicaId, ShardId, TopicId};
use minicbor::{Decode, Encode};

use super::messages::{catalog, command, group, partition};
use super::queues::{QueueBytesExceeded, QueueFull, RedriveUnfinished, TransferOverlap};
use super::reasons::{BatchFault, Policy, StoreOperation, TopicNameFault};
use super::{AccessRejection, ExchangeRejection, NodeState, PlacementVersion};
use crate::header::{ProducerEpoch, Sequence};
use crate::level::{FeatureLevel, FeatureRange};
use crate::settings::SettingName;

/// The committed outcome of a rejected command. Codes 1 to 99 apply to any state machine, 100 to
/// 199 to partitions, and most others to the catalog.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum Rejection {
    /// The command could not be decoded.
    #[error(fmt = command::unsupported_command)]
    #[n(1)]
    UnsupportedCommand {
        /// The version byte found; 0 if the command was empty.
        #[n(0)]
        version: u8,
        /// The newest version that this release supports.
        #[n(1)]
        supported: u8,
        /// The command's length, in bytes.
        #[n(2)]
        bytes: u32,
    },
    /// A catalog command was sent to a data shard, or vice versa.
    #[error(fmt = command::wrong_shard)]
    #[n(2)]
    WrongShard {
        /// The shard that received the command.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
    },
    /// A field of the command is invalid.
    #[error(fmt = command::invalid_argument)]
    #[n(3)]
    InvalidArgument {
        /// The name of the invalid field.
        #[n(0)]
        field: String,
        /// The invalid value, truncated if it is long.
        #[n(1)]
        value: String,
        /// A description of the valid values.
        #[n(2)]
        expected: String,
    },
    /// A setting is out of range.
    #[error(fmt = command::invalid_setting)]
    #[n(4)]
    InvalidSetting {
        /// The name of the setting that is out of range.
        #[n(0)]
        name: SettingName,
        /// The invalid value.
        #[n(1)]
        value: i64,
        /// The minimum value.
        #[n(2)]
        min: i64,
        /// The maximum value.
        #[n(3)]
        max: i64,
    },
    /// A setting has a value that this release recognizes but does not support.
    #[error(fmt = command::unsupported_setting)]
    #[n(5)]
    UnsupportedSetting {
        /// The name of the setting with the unsupported value.
        #[n(0)]
        name: SettingName,
        /// The unsupported value.
        #[n(1)]
        value: String,
        /// The supported values.
        #[n(2)]
        supported: String,
    },
    /// The partition does not exist on this shard.
    #[error(fmt = partition::unknown_partition)]
    #[n(100)]
    UnknownPartition {
        /// The partition that the command named.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
    },
    /// The partition belongs to another topic.
    #[error(fmt = partition::partition_exists)]
    #[n(101)]
    PartitionExists {
        /// The partition id that is already in use.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The topic that the partition belongs to.
        #[cbor(n(1), with = "crate::codec::id")]
        topic: TopicId,
        /// The topic that the command named.
        #[cbor(n(2), with = "crate::codec::id")]
        requested: TopicId,
    },
    /// The partition was deleted; its id is never reused.
    #[error(fmt = partition::partition_deleted)]
    #[n(102)]
    PartitionDeleted {
        /// The deleted partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
    },
    /// The batch exceeds the topic's `message_bytes_max`.
    #[error(fmt = partition::record_too_large)]
    #[n(103)]
    RecordTooLarge {
        /// The partition that the batch was sent to.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The batch size, in bytes.
        #[n(1)]
        bytes: u32,
        /// The value of `message_bytes_max`.
        #[n(2)]
        bytes_max: u32,
    },
    /// The batch is malformed.
    #[error(fmt = partition::invalid_record)]
    #[n(104)]
    InvalidRecord {
        /// The partition that the batch was sent to.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The reason why the batch is malformed.
        #[n(1)]
        fault: BatchFault,
    },
    /// The producer is fenced: a newer epoch has already written to the partition.
    #[error(fmt = partition::producer_fenced)]
    #[n(105)]
    ProducerFenced {
        /// The partition that the batch was sent to.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The fenced producer.
        #[cbor(n(1), with = "crate::codec::id")]
        producer: ProducerId,
        /// The epoch in the request.
        #[n(2)]
        epoch: ProducerEpoch,
        /// The producer's current epoch.
        #[n(3)]
        current: ProducerEpoch,
    },
    /// The sequence number is neither the next expected one nor a retry of a recent batch.
    #[error(fmt = partition::out_of_order_sequence)]
    #[n(106)]
    OutOfOrderSequence {
        /// The partition that the batch was sent to.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The producer that sent the batch.
        #[cbor(n(1), with = "crate::codec::id")]
        producer: ProducerId,
        /// The producer epoch.
        #[n(2)]
        epoch: ProducerEpoch,
        /// The expected sequence number.
        #[n(3)]
        expected: Sequence,
        /// The received sequence number.
        #[n(4)]
        got: Sequence,
    },
    /// The producer is unknown, and its sequence does not start at 0.
    #[error(fmt = partition::unknown_producer_id)]
    #[n(107)]
    UnknownProducerId {
        /// The partition that the batch was sent to.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The producer id that the partition does not know.
        #[cbor(n(1), with = "crate::codec::id")]
        producer: ProducerId,
        /// The received sequence number.
        #[n(2)]
        got: Sequence,
    },
    /// The leader changed between the request and its commit.
    #[error(fmt = partition::leader_epoch_changed)]
    #[n(108)]
    LeaderEpochChanged {
        /// The partition that the command named.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The Raft term that the command expected.
        #[n(1)]
        expected: u64,
        /// The Raft term of the command's log entry.
        #[n(2)]
        current: u64,
    },
    /// The batch is well-formed but violates a topic setting.
    #[error(fmt = partition::policy_violation)]
    #[n(109)]
    PolicyViolation {
        /// The partition that the batch was sent to.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The topic setting that the batch violates, with details.
        #[n(1)]
        policy: Policy,
    },
    /// The offset is not in the log.
    #[error(fmt = partition::offset_out_of_range)]
    #[n(110)]
    OffsetOutOfRange {
        /// The partition that the command named.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The requested offset.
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
    /// The topic is an event store. Services report the same condition, so it has their code.
    #[error("the topic is an event store, which {0}")]
    #[n(112)]
    IsAnEventStore(#[n(0)] StoreOperation),
    /// The partition is moving, or has moved, to another shard.
    #[error("partition {partition} is moving to another shard; the request was not applied: retry")]
    #[n(113)]
    PartitionMoved {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
    },
    /// The shard cannot take a step of a move yet. Clients never get this rejection.
    #[error("shard {0} is not ready for the move: its clock or state lags; retry")]
    #[n(114)]
    MoveNotReady(#[cbor(n(0), with = "crate::codec::id")] ShardId),
    /// The topic is a mirror. Services report the same condition, so it has their code.
    #[error("the topic is a mirror, which only its link can change: run `kontiki link promote`")]
    #[n(115)]
    IsAMirror,
    /// The topic is not, or no longer, a mirror of this source.
    #[error("the topic is not a mirror of this source: it was promoted, or has another origin")]
    #[n(116)]
    NotAMirror,

    /// The partition is a log, not a queue.
    #[error(fmt = partition::not_a_queue)]
    #[n(150)]
    NotAQueue(#[cbor(n(0), with = "crate::codec::id")] PartitionId),
    /// The partition is a queue, not a log.
    #[error(fmt = partition::is_a_queue)]
    #[n(151)]
    IsAQueue(#[cbor(n(0), with = "crate::codec::id")] PartitionId),
    /// The queue has reached `length_max`.
    #[error("{0}")]
    #[n(152)]
    QueueFull(#[n(0)] QueueFull),
    /// The queue has reached `bytes_max`.
    #[error("{0}")]
    #[n(153)]
    QueueBytesExceeded(#[n(0)] QueueBytesExceeded),
    /// The target queue has already stored some of the messages being moved to it from another
    /// queue.
    #[error("{0}")]
    #[n(154)]
    TransferOverlaps(#[n(0)] TransferOverlap),
    /// The queue already has a redrive in progress.
    #[error("{0}")]
    #[n(155)]
    RedriveUnfinished(#[n(0)] RedriveUnfinished),
    /// The cluster is not bootstrapped yet.
    #[error(fmt = catalog::not_founded)]
    #[n(200)]
    NotBootstrapped,
    /// The cluster is already bootstrapped with a different id.
    #[error(fmt = catalog::already_founded)]
    #[n(201)]
    AlreadyBootstrapped(#[n(0)] String),
    /// The node is not a cluster member.
    #[error(fmt = catalog::unknown_node)]
    #[n(202)]
    UnknownNode(#[cbor(n(0), with = "crate::codec::id")] NodeId),
    /// The node's state does not allow the command.
    #[error(fmt = catalog::node_not_ready)]
    #[n(203)]
    NodeNotReady {
        /// The node that the command named.
        #[cbor(n(0), with = "crate::codec::id")]
        node: NodeId,
        /// The node's state.
        #[n(1)]
        state: NodeState,
        /// Advice on how to resolve the error, included in its message.
        #[n(2)]
        advice: String,
    },
    /// The node still has replicas.
    #[error(fmt = catalog::node_has_replicas)]
    #[n(204)]
    NodeHasReplicas {
        /// The node that still has replicas.
        #[cbor(n(0), with = "crate::codec::id")]
        node: NodeId,
        /// Number of replicas on the node.
        #[n(1)]
        replicas: u32,
        /// The first shard with a replica on the node.
        #[cbor(n(2), with = "crate::codec::id")]
        shard: ShardId,
    },
    /// Another node already uses the address.
    #[error(fmt = catalog::address_in_use)]
    #[n(205)]
    AddressInUse {
        /// The address that is already in use.
        #[n(0)]
        address: String,
        /// The node that uses the address.
        #[cbor(n(1), with = "crate::codec::id")]
        node: NodeId,
    },
    /// The cluster has reached `nodes_max`.
    #[error(fmt = catalog::nodes_limit)]
    #[n(206)]
    NodesLimit {
        /// The current number of nodes.
        #[n(0)]
        nodes: u32,
        /// The maximum number of nodes in the cluster.
        #[n(1)]
        nodes_max: u32,
    },
    /// The node's release does not support the feature level.
    #[error(fmt = catalog::feature_level_unsupported)]
    #[n(207)]
    FeatureLevelUnsupported {
        /// The node that lacks support for the feature level.
        #[cbor(n(0), with = "crate::codec::id")]
        node: NodeId,
        /// The required feature level.
        #[n(1)]
        level: FeatureLevel,
        /// The levels that the node supports.
        #[n(2)]
        supported: FeatureRange,
    },
    /// The feature level cannot be lowered.
    #[error(fmt = catalog::feature_level_falls)]
    #[n(208)]
    FeatureLevelDowngrade {
        /// The cluster's current feature level.
        #[n(0)]
        current: FeatureLevel,
        /// The requested feature level.
        #[n(1)]
        requested: FeatureLevel,
    },
    /// A topic with this name already exists.
    #[error(fmt = catalog::topic_exists)]
    #[n(220)]
    TopicExists {
        /// The requested topic name.
        #[n(0)]
        name: String,
        /// The existing topic.
        #[cbor(n(1), with = "crate::codec::id")]
        topic: TopicId,
    },
    /// The topic does not exist or is deleted.
    #[error(fmt = catalog::unknown_topic)]
    #[n(221)]
    UnknownTopic {
        /// The topic that the command named.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
    },
    /// The topic name is invalid.
    #[error(fmt = catalog::invalid_topic_name)]
    #[n(222)]
    InvalidTopicName {
        /// The name, truncated if it is too long.
        #[n(0)]
        name: String,
        /// The reason why the name is invalid.
        #[n(1)]
        fault: TopicNameFault,
    },
    /// The name differs from that of an existing topic only in `.` and `_`.
    #[error(fmt = catalog::topic_name_collision)]
    #[n(223)]
    TopicNameCollision {
        /// The requested name.
        #[n(0)]
        name: String,
        /// The name of the existing topic.
        #[n(1)]
        other: String,
    },
    /// The cluster has reached `topics_max`.
    #[error(fmt = catalog::topics_limit)]
    #[n(224)]
    TopicsLimit {
        /// The current number of topics.
        #[n(0)]
        topics: u32,
        /// The maximum number of topics in the cluster.
        #[n(1)]
        topics_max: u32,
    },
    /// The topic would have too many partitions.
    #[error(fmt = catalog::topic_partitions_limit)]
    #[n(225)]
    TopicPartitionsLimit {
        /// The requested partition count.
        #[n(0)]
        requested: u32,
        /// The maximum number of partitions per topic.
        #[n(1)]
        partitions_max: u32,
    },
    /// The cluster would have too many partitions.
    #[error(fmt = catalog::partitions_limit)]
    #[n(226)]
    PartitionsLimit {
        /// Number of partitions to add.
        #[n(0)]
        requested: u32,
        /// The current number of partitions in the cluster.
        #[n(1)]
        partitions: u32,
        /// The maximum number of partitions in the cluster.
        #[n(2)]
        partitions_max: u32,
    },
    /// A topic's partition count cannot be reduced.
    #[error(fmt = catalog::partitions_fall)]
    #[n(227)]
    PartitionCountDecrease {
        /// The topic that the command named.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
        /// The current partition count.
        #[n(1)]
        partitions: u32,
        /// The requested partition count.
        #[n(2)]
        requested: u32,
    },
    /// The topic's settings were changed concurrently.
    #[error(fmt = catalog::settings_changed)]
    #[n(228)]
    SettingsChanged {
        /// The topic whose settings changed.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
        /// The version of the topic's settings that the command is based on.
        #[n(1)]
        expected: u64,
        /// The current version of the topic's settings.
        #[n(2)]
        current: u64,
    },
    /// A command reported the partitions of a topic as purged, but the topic is not being deleted.
    #[error(fmt = catalog::topic_not_deleting)]
    #[n(229)]
    TopicNotDeleting(#[cbor(n(0), with = "crate::codec::id")] TopicId),
    /// The topic is not a queue.
    #[error(fmt = catalog::topic_not_a_queue)]
    #[n(230)]
    TopicNotAQueue(#[cbor(n(0), with = "crate::codec::id")] TopicId),
    /// The shard does not exist.
    #[error(fmt = catalog::unknown_shard)]
    #[n(240)]
    UnknownShard {
        /// The shard that the command named.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// Number of data shards.
        #[n(1)]
        shard_count: u32,
    },
    /// The shard's replica placement was changed concurrently.
    #[error(fmt = catalog::placement_changed)]
    #[n(241)]
    PlacementChanged {
        /// The shard whose replica placement changed.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// The version of the replica placement that the command is based on.
        #[n(1)]
        expected: PlacementVersion,
        /// The current version of the shard's replica placement.
        #[n(2)]
        current: PlacementVersion,
    },
    /// The shard's Raft group is not initialized yet.
    #[error(fmt = catalog::shard_not_founded)]
    #[n(242)]
    ShardNotInitialized(#[cbor(n(0), with = "crate::codec::id")] ShardId),
    /// The command names a replica that is not in the shard's placement.
    #[error(fmt = catalog::unknown_replica)]
    #[n(243)]
    UnknownReplica {
        /// The shard that the command named.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// The replica that the command named.
        #[cbor(n(1), with = "crate::codec::id")]
        replica: ReplicaId,
    },
    /// Not enough producer ids remain.
    #[error(fmt = catalog::producer_ids_exhausted)]
    #[n(244)]
    ProducerIdsExhausted {
        /// Number of producer ids requested.
        #[n(0)]
        requested: u32,
        /// Number of producer ids that can still be allocated.
        #[n(1)]
        remaining: u64,
    },
    /// A move of a partition cannot begin or continue.
    #[error("{0}")]
    #[n(245)]
    MoveConflict(#[n(0)] String),
    /// A command for an exchange or binding was rejected.
    #[error("{0}")]
    #[n(260)]
    Exchange(#[n(0)] ExchangeRejection),
    /// A durable subscription with this name already exists.
    #[error(fmt = catalog::subscription_exists)]
    #[n(267)]
    SubscriptionExists(#[n(0)] String),
    /// The durable subscription does not exist.
    #[error(fmt = catalog::unknown_subscription)]
    #[n(268)]
    UnknownSubscription(#[n(0)] String),
    /// The limit on durable subscriptions is reached.
    #[error(fmt = catalog::subscriptions_limit)]
    #[n(269)]
    SubscriptionsLimit(#[n(0)] u32),
    /// A command for a user, role or rule was rejected.
    #[error("{0}")]
    #[n(280)]
    Access(#[n(0)] AccessRejection),
    /// A backup is being restored.
    #[error(fmt = catalog::restoring)]
    #[n(290)]
    Restoring(#[cbor(n(0), with = "crate::codec::id")] ShardId),
    /// The backup cannot be restored into this cluster.
    #[error("{0}")]
    #[n(291)]
    NotRestorable(#[n(0)] String),
    /// A planned switch to this standby has stopped the cluster's writes.
    #[error("this cluster is fenced by a planned switch: retry, or connect to cluster {0}")]
    #[n(293)]
    Fenced(#[n(0)] String),
    /// A step of a planned switch does not fit the cluster's state.
    #[error("{0}")]
    #[n(294)]
    SwitchConflict(#[n(0)] String),
    /// A step or write of a transaction was rejected.
    #[error("{0}")]
    #[n(300)]
    Transaction(#[n(0)] super::TransactionRejection),
    /// A change of the schema registry was rejected.
    #[error("{0}")]
    #[n(320)]
    Schema(#[n(0)] super::SchemaRejection),
    /// The shard has reached this limit of consumer groups that never expire.
    #[error(fmt = group::permanent_groups_limit)]
    #[n(340)]
    PermanentGroupsLimit(#[n(0)] u32),
}
