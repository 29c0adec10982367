//! The catalog, shard 0: the cluster, its nodes, where the replicas of each shard are, and the
//! topics with their partitions, exchanges and bindings.
//!
//! [`Catalog`] is the state machine; all of it is in memory on every node, bounded by [`Limits`].
//! [`plan`] says which replicas should move. What is decided here is carried out by the broker.

pub mod access;
mod apply;
pub mod backup;
mod changes;
mod cluster;
mod command;
mod exchange;
pub mod host;
mod node;
mod parameter;
mod placement;
pub mod plan;
mod reply;
mod restoring;
mod routes;
mod rows;
pub mod sns;
mod state;
mod subscription;
mod topic;

pub use self::cluster::{
    BINDINGS_MAX, CatalogVersion, Cluster, EXCHANGES_MAX, FeatureLevel, FeatureRange, Limits,
    REPLICATION_FACTOR_MAX, SHARDS_MAX,
};
pub use self::command::{
    AlterExchange, AlterTopic, AlterUser, Bind, Command, CreateExchange, CreateSubscription,
    CreateTopic, CreateUser, InitCluster, PRODUCER_IDS_MAX,
};
pub use self::exchange::check_text;
pub use self::exchange::{
    Argument, BUILT_IN_EXCHANGES, Binding, BindingId, Destination, EXCHANGE_NAME_BYTES_MAX,
    Exchange, ExchangeKind, Labels, Route,
};
pub use self::node::{
    DiskId, ENTRIES_MAX, KAFKA_LISTENER, Node, NodeSpec, NodeState, TEXT_BYTES_MAX,
};
pub use self::parameter::{Component, Parameter, ParameterKey, Parameters};
pub use self::placement::{Placement, PlacementVersion};
pub use self::reply::{LostReplica, Reply};
pub use self::routes::{Routes, RoutingChange};
pub use self::state::{Catalog, PartitionRef};
pub use self::subscription::{PATTERN_BYTES_MAX, SUBSCRIPTIONS_MAX, Start, Subscription};
pub use self::topic::{
    NAME_LENGTH_MAX, PartitionPlacement, RequestId, Topic, TopicState, check_long_name,
    collision_key, validate_name, validate_new, validate_queue_name,
};
