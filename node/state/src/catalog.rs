//! The catalog (shard 0): cluster metadata, nodes, replica placements, topics and their partitions,
//! exchanges, bindings and schemas.
//!
//! [`Catalog`] is the state machine. Every node keeps all of it in memory, bounded by [`Limits`].
//! [`plan`] computes which replicas should move. The broker carries out the decisions recorded
//! here.

pub mod access;
mod added_shards;
mod apply;
mod autopilot;
pub mod backup;
mod changes;
pub mod client_quota;
mod cluster;
mod command;
pub mod configs;
mod deleted_mirrors;
mod effect;
mod encryption;
mod exchange;
pub mod host;
pub mod kafka;
mod moves;
mod node;
mod origin;
mod parameter;
mod placement;
pub mod plan;
mod recovery;
mod refused;
mod replica_order;
mod reply;
mod restoring;
mod routes;
mod rows;
pub mod schemas;
pub mod sns;
mod state;
mod subscription;
mod topic;

pub use self::autopilot::{AutopilotMode, MoveReason, Outage};
pub use self::cluster::{
    BINDINGS_MAX, CatalogVersion, Cluster, EXCHANGES_MAX, Limits, REPLICATION_FACTOR_MAX,
    SHARDS_MAX,
};
pub use self::command::{
    AlterExchange, AlterTopic, AlterUser, Bind, Command, CreateExchange, CreateSubscription,
    CreateTopic, CreateUser, InitCluster, PRODUCER_IDS_MAX,
};
pub use self::effect::Effect;
pub use self::encryption::NodeEncryption;
pub use self::exchange::{
    Argument, BUILT_IN_EXCHANGES, Binding, BindingId, Destination, EXCHANGE_NAME_BYTES_MAX,
    Exchange, ExchangeKind, Labels, Route,
};
pub use self::moves::{MoveCommand, MoveOutcome, PARTITION_MOVES_MAX, PartitionMove};
pub use self::node::{
    DiskId, ENTRIES_MAX, KAFKA_LISTENER, KURRENT_LISTENER, Node, NodeSpec, TEXT_BYTES_MAX,
};
pub use self::origin::Origin;
pub use self::parameter::{Component, Parameter, ParameterKey, Parameters};
pub use self::placement::Placement;
pub use self::replica_order::{ReplicaOrder, ReplicaOrders};
pub use self::reply::{LostReplica, Reply};
pub use self::routes::{Routes, RoutingChange};
pub use self::state::{Catalog, PartitionRef};
pub use self::subscription::{
    FEED_LABEL_BYTES_MAX, Feed, FeedFilter, FeedOwner, PATTERN_BYTES_MAX, SUBSCRIPTIONS_MAX,
    SharePartition, Start, Subscription,
};
pub use self::topic::{PartitionPlacement, RequestId, Topic, TopicState, collision_key};
pub use crate::level::{FeatureLevel, FeatureRange, LevelTooLow};
pub use crate::name::{
    NAME_LENGTH_MAX, check_long_name, check_text, validate_name, validate_new, validate_queue_name,
};
pub use crate::rejection::{NodeState, PlacementVersion};

#[cfg(test)]
mod tests;
