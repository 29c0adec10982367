//! The front door of a node: whatever protocol a gateway speaks, it calls use cases on a
//! [`Session`].
//!
//! Who calls is known here, once for every protocol: what a session may, the limits and the
//! reserved names that it has to respect, and what is counted of it. The use cases themselves are
//! in crates of their own, and reached through here:
//!
//! * [`topics`], [`metadata`]: what belongs to the catalog
//! * [`produce`], [`fetch`], [`offsets`], [`records`], [`subscriptions`]: the log
//! * [`queues`], [`exchanges`], [`requests`]: messages
//! * [`groups`]: consumer groups
//! * [`cluster`]: membership of nodes, and where shards are
//! * [`access`]: who clients are, and what they may do
//! * [`backup`]: copies of all shards, and their way into a new cluster
//! * [`activity`]: what goes on in all of it, for consoles
//! * [`error`], [`options`], [`memory`]: what all of them share

#![recursion_limit = "256"]

pub mod activity;
mod broker;
mod counts;
mod gateways;
mod headers;
mod peer;
mod rooms;
mod session;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

#[cfg(test)]
mod tests;

pub use kontiki_access as access;
pub use kontiki_access::{Client, Principal};
pub use kontiki_backup as backup;
pub use kontiki_cluster as cluster;
pub use kontiki_groups as groups;
pub use kontiki_log::{RememberedProducer, fetch, offsets, produce, records, subscriptions};
pub use kontiki_queues as queues;
pub use kontiki_queues::{exchanges, requests};
pub use kontiki_shards::{
    Code, Error, InvalidOption, Kind, Open, Options, Routing, error, memory, options,
};
pub use kontiki_state::catalog::{Component, FeatureLevel, Parameter, ParameterKey, host};
pub use kontiki_topics as topics;
pub use kontiki_topics::metadata;

pub use self::broker::{Broker, Start, StartError};
pub use self::peer::PeerService;
pub use self::session::{Destination, Listener, Protocol, Publisher, Session};
