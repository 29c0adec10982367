//! Catalog commands, as stored in the Raft log.
//!
//! Field and variant numbers are append-only. A new field or variant may be proposed only once the
//! feature level guarantees that every node supports it.

use std::fmt;

use kontiki_storage::id::{NodeId, PartitionId, ReplicaId, ShardId, TopicId};
use minicbor::{Decode, Encode};

use super::access::{Password, Quota, QuotaChange, Rule};
use super::cluster::Limits;
use super::exchange::{Exchange, ExchangeKind, Labels, Route};
use super::kafka::KafkaCommand;
use super::node::NodeSpec;
use super::parameter::{Parameter, ParameterKey};
use super::schemas::SchemaCommand;
use super::subscription::{Feed, Start};
use super::topic::RequestId;
use super::{AutopilotMode, FeatureLevel, MoveReason, PlacementVersion};
use crate::filter::{FilterText, PatternSyntax};
use crate::queue_settings::QueueSettings;
use crate::settings::{Overrides, SettingName};

/// A catalog command.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Command {
    /// Bootstraps the cluster. Idempotent for the same cluster id.
    #[n(0)]
    InitCluster(#[n(0)] InitCluster),
    /// Registers a starting node: a new one, or a known one with or without its data.
    #[n(1)]
    JoinNode(#[n(0)] NodeSpec),
    /// Updates a running node's addresses, rack, labels or supported feature levels.
    #[n(2)]
    UpdateNode(#[n(0)] NodeSpec),
    /// Marks a node as draining: it gets no new replicas, and its replicas are moved away.
    #[n(3)]
    DrainNode {
        /// The node to drain.
        #[cbor(n(0), with = "crate::codec::id")]
        node: NodeId,
    },
    /// Cancels the draining of a node, so that it can get new replicas again.
    #[n(4)]
    ActivateNode {
        /// The draining node that becomes active again.
        #[cbor(n(0), with = "crate::codec::id")]
        node: NodeId,
    },
    /// Removes a node from the cluster. Rejected while the node has replicas.
    #[n(5)]
    RemoveNode {
        /// The node to remove.
        #[cbor(n(0), with = "crate::codec::id")]
        node: NodeId,
    },
    /// Marks a replica for replacement because its data is lost or corrupt, although its node is
    /// healthy.
    #[n(6)]
    MarkReplicaLost {
        /// The shard that the lost replica belongs to.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// The replica whose data is lost or corrupt.
        #[cbor(n(1), with = "crate::codec::id")]
        replica: ReplicaId,
    },
    /// Creates a topic.
    #[n(7)]
    CreateTopic(#[n(0)] CreateTopic),
    /// Changes a topic's settings.
    #[n(8)]
    AlterTopic(#[n(0)] AlterTopic),
    /// Adds partitions to a topic.
    #[n(9)]
    AddPartitions {
        /// The topic to which partitions are added.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
        /// The new partition count. If it equals the current count, nothing changes.
        #[n(1)]
        total: u32,
        /// Whether to validate the command without applying it.
        #[n(2)]
        validate_only: bool,
    },
    /// Deletes a topic. The name is freed immediately; the partitions are purged afterwards.
    /// Idempotent.
    #[n(10)]
    DeleteTopic {
        /// The topic to delete.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
    },
    /// Records that the shards have removed the data of these partitions of a deleted topic.
    #[n(11)]
    PartitionsPurged {
        /// The deleted topic that the partitions belonged to.
        #[cbor(n(0), with = "crate::codec::id")]
        topic: TopicId,
        /// The partitions whose data has been removed.
        #[cbor(n(1), with = "crate::codec::id")]
        partitions: Vec<PartitionId>,
    },
    /// Sets the nodes that should host a shard's replicas. A
    /// [starting](crate::catalog::Catalog::is_starting) shard gets a new Raft group, and keeps its
    /// nodes.
    #[n(12)]
    PlaceShard {
        /// The shard whose replicas are placed.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// The version of the shard's placement that the caller saw. The command is rejected if the
        /// placement has changed since.
        #[n(1)]
        version: PlacementVersion,
        /// The nodes that get one replica each. A node whose replica is lost gets a new one.
        #[cbor(n(2), with = "crate::codec::id")]
        nodes: Vec<NodeId>,
        /// The reason for the move.
        #[n(3)]
        reason: Option<MoveReason>,
    },
    /// Records the current voters of a shard's Raft group. The first such command also marks the
    /// group as initialized. The shard's leader sends it only after confirming that it still leads,
    /// so that the voters are not stale.
    #[n(13)]
    CommitPlacement {
        /// The shard whose voters are reported.
        #[cbor(n(0), with = "crate::codec::id")]
        shard: ShardId,
        /// The version of the shard's replica placement that its leader last saw. It keeps a
        /// delayed report from overwriting a newer one.
        #[n(1)]
        version: PlacementVersion,
        /// All current voters of the shard's Raft group, in any order.
        #[cbor(n(2), with = "crate::codec::id")]
        voters: Vec<ReplicaId>,
    },
    /// Allocates a range of unique producer ids.
    #[n(14)]
    AllocateProducerIds {
        /// Number of ids, from 1 to [`PRODUCER_IDS_MAX`].
        #[n(0)]
        count: u32,
    },
    /// Raises the feature level.
    #[n(15)]
    SetFeatureLevel {
        /// The cluster's new feature level.
        #[n(0)]
        level: FeatureLevel,
    },
    /// Changes the cluster-wide limits, such as the maximum number of topics. Existing resources
    /// are kept even if they exceed a new limit.
    #[n(16)]
    SetLimits {
        /// The new cluster-wide limits, such as the maximum number of topics.
        #[n(0)]
        limits: Limits,
    },
    /// Creates an exchange. A no-op if an equivalent exchange exists.
    #[n(17)]
    CreateExchange(#[n(0)] CreateExchange),
    /// Deletes an exchange and all bindings from and to it.
    #[n(18)]
    DeleteExchange {
        /// The exchange name.
        #[n(0)]
        name: String,
        /// Whether to reject the command if the exchange is the source of any binding.
        #[n(1)]
        if_unused: bool,
    },
    /// Binds a queue or an exchange to an exchange. Idempotent.
    #[n(19)]
    Bind(#[n(0)] Bind),
    /// Removes a binding. A no-op if it does not exist.
    #[n(20)]
    Unbind {
        /// The source, destination and match criteria of the binding to remove.
        #[n(0)]
        route: Route,
    },
    /// Creates a durable subscription.
    #[n(21)]
    CreateSubscription(#[n(0)] CreateSubscription),
    /// Deletes a durable subscription. The data shards then delete its committed offsets.
    #[n(22)]
    DeleteSubscription {
        /// The subscription name.
        #[n(0)]
        name: String,
    },
    /// Creates a user.
    #[n(23)]
    CreateUser(#[n(0)] CreateUser),
    /// Changes a user.
    #[n(24)]
    AlterUser(#[n(0)] AlterUser),
    /// Deletes a user. Rules that name the user are kept.
    #[n(25)]
    DeleteUser {
        /// The user name.
        #[n(0)]
        name: String,
    },
    /// Creates a role.
    #[n(26)]
    CreateRole {
        /// The role name.
        #[n(0)]
        name: String,
    },
    /// Deletes a role that no user or rule refers to.
    #[n(27)]
    DeleteRole {
        /// The role name.
        #[n(0)]
        name: String,
    },
    /// Adds an access rule. A no-op if an identical rule exists.
    #[n(28)]
    AddRule {
        /// The access rule to add.
        #[n(0)]
        rule: Rule,
    },
    /// Deletes an access rule.
    #[n(29)]
    DeleteRule {
        /// The number that identifies the access rule.
        #[n(0)]
        number: u64,
    },
    /// Changes an exchange.
    #[n(30)]
    AlterExchange(#[n(0)] AlterExchange),
    /// Creates or replaces a RabbitMQ-style runtime parameter, such as a policy or a virtual host.
    #[n(31)]
    SetParameter(#[n(0)] Parameter),
    /// Deletes a RabbitMQ-style runtime parameter if it exists. Deleting a virtual host also
    /// deletes its contents.
    #[n(32)]
    ClearParameter(#[n(0)] ParameterKey),
    /// Reattaches an SNS subscription, whose queue was deleted, to a new queue with the same name.
    /// Does nothing if the subscription or the new queue no longer exists.
    #[n(40)]
    ResumeBinding {
        /// The id of the binding that implements the SNS subscription.
        #[n(0)]
        binding: super::BindingId,
        /// The new queue to which the SNS subscription delivers.
        #[cbor(n(1), with = "crate::codec::id")]
        queue: TopicId,
    },
    /// Sets and removes single labels of an exchange, so that concurrent changes of other labels
    /// are kept.
    #[n(58)]
    LabelExchange {
        /// The exchange name.
        #[n(0)]
        name: String,
        /// The labels to add or replace.
        #[n(1)]
        set: Labels,
        /// The names of the labels to remove.
        #[n(2)]
        remove: Vec<String>,
        /// The values that labels must have for the change to apply; empty for an absent label.
        #[n(3)]
        expected: Option<Labels>,
    },
    /// Records a complete backup, unless a newer one is recorded.
    #[n(62)]
    RecordBackup {
        /// The backup's point in time, in milliseconds since the Unix epoch.
        #[n(0)]
        time_ms: i64,
    },
    /// Replaces the label of a feed.
    #[n(41)]
    SetFeedLabel {
        /// The subscription name.
        #[n(0)]
        name: String,
        /// The new label.
        #[n(1)]
        label: String,
    },
    /// Changes the schema registry.
    #[n(42)]
    Schemas(#[n(0)] Box<SchemaCommand>),
    /// Changes ACLs, SCRAM credentials or client quotas.
    #[n(47)]
    Kafka(#[n(0)] Box<KafkaCommand>),
    /// Like [`CreateTopic`](Self::CreateTopic), but prefers some shards while they are not much
    /// fuller than the others.
    #[n(59)]
    CreateTopicOn {
        /// The topic to create.
        #[n(0)]
        create: CreateTopic,
        /// The preferred shards. Those that do not exist are ignored.
        #[cbor(n(1), with = "crate::codec::id")]
        preferred: Vec<ShardId>,
    },
    /// Adds data shards on the nodes with the fewest replicas. Each is
    /// [starting](crate::catalog::Catalog::is_starting) until its first
    /// [`CommitPlacement`](Self::CommitPlacement).
    #[n(60)]
    AddShards {
        /// The new number of data shards. If the cluster has at least as many, nothing changes.
        #[n(0)]
        total: u32,
        /// Nodes that get replicas only if no other node can take them.
        #[cbor(n(1), with = "crate::codec::id")]
        unavailable: Option<Vec<NodeId>>,
    },
    /// Records that the creation of this topic was refused, so that it is not created automatically
    /// for a time.
    #[n(70)]
    DelayAutoCreation(#[n(0)] String),
    /// Sets the autopilot's mode.
    #[n(71)]
    SetAutopilot(#[n(0)] AutopilotMode),
    /// A step of moving a partition.
    #[n(72)]
    Move(#[n(0)] super::MoveCommand),
    /// Replaces the stored outages.
    #[n(73)]
    RecordOutages(#[n(0)] Vec<super::Outage>),
    /// Changes the grace period of one topic, or of all.
    #[n(77)]
    Grace(#[n(0)] Option<u64>, #[n(1)] crate::grace::GraceChange),
    /// Replaces the filters of the named feed.
    #[n(78)]
    SetFeedFilter(#[n(0)] Box<super::FeedFilter>),
    /// Replaces the owner of the named feed. Requires [`FeatureLevel::FEED_OWNERS`].
    #[n(79)]
    SetFeedOwner(#[n(0)] String, #[n(1)] Option<Box<super::FeedOwner>>),
}

/// See [`Command::CreateUser`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CreateUser {
    /// The user name: 1 to 255 bytes. A name with a colon cannot have a password.
    #[n(0)]
    pub name: String,
    /// The password, as SCRAM credentials.
    #[n(1)]
    pub password: Option<Password>,
    /// The user's roles, which must exist.
    #[n(2)]
    pub roles: Vec<String>,
    /// The user's own quota; `None` uses the default quota configured on the nodes.
    #[n(3)]
    pub quota: Option<Quota>,
}

/// See [`Command::AlterUser`]. Fields that are `None` are left unchanged.
#[derive(Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct AlterUser {
    /// The user name.
    #[n(0)]
    pub name: String,
    /// A new password.
    #[n(1)]
    pub password: Option<Password>,
    /// The complete new list of roles.
    #[n(2)]
    pub roles: Option<Vec<String>>,
    /// Whether authentication as this user is denied.
    #[n(3)]
    pub disabled: Option<bool>,
    /// The user's new quota.
    #[n(4)]
    pub quota: Option<Quota>,
    /// An access key to add: id and secret.
    #[n(5)]
    pub add_key: Option<(String, String)>,
    /// The id of an access key to remove.
    #[n(6)]
    pub remove_key: Option<String>,
    /// Changes individual limits in the user's quota, so that concurrent changes to different
    /// limits all take effect. If the user has no quota yet, `quota` is used instead.
    #[n(7)]
    pub quota_change: Option<QuotaChange>,
    /// The user's new origin.
    #[n(8)]
    pub origin: Option<super::Origin>,
}

impl fmt::Debug for AlterUser {
    /// Prints only the user name, so that passwords and keys are never logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AlterUser").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Arguments of [`Command::CreateSubscription`]. The node that proposes it must check that the
/// pattern and filter are valid.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CreateSubscription {
    /// The subscription name: 1 to 249 characters from `[a-zA-Z0-9._-]`, and not `.` or `..`.
    #[n(0)]
    pub name: String,
    /// The pattern that selects topics by name; at most 255 bytes.
    #[n(1)]
    pub pattern: String,
    /// The syntax of the pattern.
    #[n(2)]
    pub syntax: PatternSyntax,
    /// The record filter; `None` selects all records.
    #[n(3)]
    pub filter: Option<FilterText>,
    /// Where the subscription starts reading in the partitions that already exist.
    #[n(4)]
    pub start: Start,
    /// Identifies the request, so that it can be retried after an unknown outcome.
    #[n(5)]
    pub request: Option<RequestId>,
    /// Set to create a feed.
    #[n(6)]
    pub feed: Option<Box<Feed>>,
}

/// Maximum number of producer ids that one command may allocate.
pub const PRODUCER_IDS_MAX: u32 = 1_000_000;

/// See [`Command::InitCluster`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct InitCluster {
    /// The cluster id shown to clients: 1 to 64 characters from `[a-zA-Z0-9_-]`.
    #[n(0)]
    pub cluster_id: String,
    /// The initial number of data shards.
    #[n(1)]
    pub shard_count: u32,
    /// Target number of replicas per shard.
    #[n(2)]
    pub replication_factor: u32,
    /// The initial nodes. Nodes that join later get replicas through rebalancing.
    #[n(3)]
    pub nodes: Vec<NodeSpec>,
    /// The nodes that host the first replicas of the catalog. These are the members of the Raft
    /// group that commits this command.
    #[cbor(n(4), with = "crate::codec::id")]
    pub catalog_nodes: Vec<NodeId>,
    /// The initial cluster-wide limits, such as the maximum number of topics.
    #[n(5)]
    pub limits: Limits,
    /// The initial feature level.
    #[n(6)]
    pub feature_level: FeatureLevel,
}

/// See [`Command::CreateTopic`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CreateTopic {
    /// The topic name: 1 to 249 characters from `[a-zA-Z0-9._-]`, and not `.` or `..`.
    #[n(0)]
    pub name: String,
    /// Number of partitions, at least 1.
    #[n(1)]
    pub partitions: u32,
    /// The settings that differ from the defaults.
    #[n(2)]
    pub overrides: Overrides,
    /// Identifies the request, so that it can be retried after an unknown outcome.
    #[n(3)]
    pub request: Option<RequestId>,
    /// Whether to validate the command without applying it.
    #[n(4)]
    pub validate_only: bool,
    /// Set to create a queue, which must have exactly one partition.
    #[n(5)]
    pub queue: Option<QueueSettings>,
}

/// See [`Command::AlterTopic`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AlterTopic {
    /// The topic whose settings are changed.
    #[cbor(n(0), with = "crate::codec::id")]
    pub topic: TopicId,
    /// The settings to override.
    #[n(1)]
    pub set: Overrides,
    /// The settings to reset to their defaults; applied before `set`.
    #[n(2)]
    pub reset: Vec<SettingName>,
    /// If set, the command is rejected unless the topic's settings still have this version.
    #[n(3)]
    pub settings_version: Option<u64>,
    /// Whether to validate the command without applying it.
    #[n(4)]
    pub validate_only: bool,
    /// The complete new queue settings; `None` leaves them unchanged.
    #[n(5)]
    pub queue: Option<QueueSettings>,
}

/// See [`Command::CreateExchange`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CreateExchange {
    /// The exchange name: 1 to 1,024 bytes. The prefixes `kontiki.` and `amq.` are reserved.
    #[n(0)]
    pub name: String,
    /// The routing algorithm.
    #[n(1)]
    pub kind: ExchangeKind,
    /// The exchange that receives messages that match no binding. It need not exist.
    #[n(2)]
    pub alternate: Option<String>,
    /// Whether clients are forbidden to publish to the exchange.
    #[n(3)]
    pub internal: bool,
    /// Whether the exchange is deleted when its last outgoing binding is removed.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub auto_delete: bool,
    /// Whether published messages are delayed by the milliseconds in their `x-delay` header.
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub delayed: bool,
    /// Free-form labels stored with the exchange.
    #[cbor(n(6), with = "crate::codec::unset", has_nil)]
    pub labels: Labels,
}

impl CreateExchange {
    /// Returns a command with the given name and kind, and defaults for the rest.
    pub fn new(name: impl Into<String>, kind: ExchangeKind) -> Self {
        Self {
            name: name.into(),
            kind,
            alternate: None,
            internal: false,
            auto_delete: false,
            delayed: false,
            labels: Labels::new(),
        }
    }

    /// Returns the exchange that this command creates.
    pub fn into_exchange(self, created_ms: i64) -> Exchange {
        let Self { name, kind, alternate, internal, auto_delete, delayed, labels } = self;
        Exchange { name, kind, alternate, internal, created_ms, auto_delete, delayed, labels }
    }
}

/// See [`Command::AlterExchange`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AlterExchange {
    /// The exchange name.
    #[n(0)]
    pub name: String,
    /// The new alternate exchange.
    #[n(1)]
    pub alternate: Option<String>,
    /// The complete new set of labels.
    #[n(2)]
    pub labels: Labels,
}

impl AlterExchange {
    /// Returns the change that sets and removes these labels of `exchange`, and keeps the rest.
    pub fn relabel(exchange: &Exchange, set: &Labels, remove: &[String]) -> Self {
        let mut labels = exchange.labels.clone();
        labels.retain(|name, _| !remove.contains(name));
        labels.extend(set.clone());
        Self { name: exchange.name.clone(), alternate: exchange.alternate.clone(), labels }
    }
}

/// See [`Command::Bind`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Bind {
    /// The source, destination and match criteria.
    #[n(0)]
    pub route: Route,
    /// A filter that messages must also match.
    #[n(1)]
    pub filter: Option<FilterText>,
    /// Free-form labels. If not empty, they replace the labels of an existing identical binding.
    #[cbor(n(2), with = "crate::codec::unset", has_nil)]
    pub labels: Labels,
}
