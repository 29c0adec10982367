//! The API of a node: every gateway translates its protocol into calls on a [`Session`].
//!
//! This crate enforces permissions, limits and reserved names, and counts requests, once for all
//! protocols. The services that handle the requests are separate crates, re-exported here:
//!
//! * [`topics`], [`metadata`]: topic administration and cluster metadata
//! * [`produce`], [`fetch`], [`offsets`], [`records`], [`subscriptions`], [`browse`]: the log
//! * [`queues`], [`exchanges`], [`requests`]: messaging
//! * [`inspection`]: searches, summarizes and deletes the messages of a queue
//! * [`topology`]: the graph of exchanges and bindings
//! * [`groups`]: consumer groups
//! * [`transactions`]: units of work and Kafka transactions
//! * [`schemas`]: the schema registry
//! * [`cluster`]: node membership and shard placement
//! * [`access`]: authentication and authorization
//! * [`backup`]: backup of all shards, and restore into a new cluster
//! * [`activity`]: cluster-wide statistics for the console
//! * [`diagnosis`]: the objects that need attention
//! * [`connections`]: the client connections of all nodes
//! * [`dev`]: the addresses and readiness of a node of `kontiki dev`
//! * [`limits`]: warnings before a limit stops producers
//! * [`headers`]: reserved headers, and the properties that all protocols share
//! * [`v1`]: the messages of the gRPC API, which some administrative calls take and return
//! * [`error`], [`options`], [`memory`]: types shared by all services

#![recursion_limit = "256"]

mod broker;
mod counters;
pub mod dev;
mod gateways;
pub mod headers;
mod owners;
mod peer;
mod protocol;
mod services;
mod session;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod topology;

#[cfg(test)]
mod tests;

pub use kontiki_access as access;
pub use kontiki_access::{Client, Principal};
pub use kontiki_base::{
    Backoff, Code, Error, InvalidOption, Kind, Options, WriteSlot, WriteWindow, error, memory,
    options, trace, violation,
};
pub use kontiki_cluster as cluster;
pub use kontiki_cluster::backup;
pub use kontiki_events as events;
pub use kontiki_feeds as feeds;
pub use kontiki_groups as groups;
pub use kontiki_log::{
    ProducerInfo, browse, fetch, mirror, offsets, produce, records, subscriptions,
};
pub use kontiki_lookups as lookups;
pub use kontiki_monitoring::{activity, connections, diagnosis, limits};
pub use kontiki_proto::v1;
pub use kontiki_queues as queues;
pub use kontiki_queues::{exchanges, inspection, requests};
pub use kontiki_schemas as schemas;
pub use kontiki_shards::{
    BatchGaps, DeclarationTurn, Routing, ServingState, ShutdownGuard, TaskGroup, batching, boxed,
};
pub use kontiki_state::accounting;
pub use kontiki_state::catalog::{
    Component, FeatureLevel, Parameter, ParameterKey, ReplicaOrder, ReplicaOrders, SharePartition,
    configs, host, validate_name,
};
pub use kontiki_state::partition::ProducerEpoch;
pub use kontiki_topics as topics;
pub use kontiki_topics::metadata;
pub use kontiki_transactions as transactions;

pub use self::broker::{Broker, BrokerConfig, StartError};
pub use self::owners::{Owner, OwnerState};
pub use self::peer::PeerService;
pub use self::session::{
    Destination, HIDDEN, Listener, Operation, Protocol, Publisher, Session, require_share,
};
