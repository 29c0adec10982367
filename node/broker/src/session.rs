//! The session of a connected client, through which all its requests pass.
//!
//! | module | requests |
//! |---|---|
//! | `topics` | topics and metadata |
//! | `log` | records and subscriptions |
//! | `feeds` | subscriptions that copy their records to a queue |
//! | `schemas` | the schema registry |
//! | `lookups` | records by key |
//! | `tracking` | messages by id, and the processing figures of queues |
//! | `queues` | queues, their messages, requests and replies |
//! | `inspection` | scans and summaries of queues, and deleting messages by id |
//! | `replies` | reply addresses that accept many replies |
//! | `groups` | consumer groups and their offsets |
//! | `shares` | Kafka's share groups |
//! | `exchanges` | exchanges, bindings and publishing |
//! | `topology` | the graph of exchanges, and the path that a message would take |
//! | `transactions` | units of work and Kafka transactions |
//! | `events` | event stores and their streams |
//! | `conversion` | converted and decoded values for readers |
//! | `hosts` | virtual hosts, their permissions and policies |
//! | `cluster` | nodes and shards |
//! | `moves` | moves of partitions between shards |
//! | `connections` | client connections |
//! | `access` | users, roles and rules |
//! | `kafka_access` | Kafka's ACLs, SCRAM credentials and client quotas |
//! | `kafka_configs` | Kafka's configs of groups and brokers |
//! | `backup` | backup, restore and standby |
//! | `definitions` | the definitions of all objects |
//! | `diagnosis` | findings, and the consumers of a queue |
//! | `operations` | the operations that a user interface may offer |
//! | `mirrors` | copies of Kafka topics and their offsets |
//! | `activity`, `history` | statistics that the console polls |
//!
//! `caller` authorizes requests and counts their outcomes, once for all protocols. `revocation`
//! ends waiting calls whose client has lost access. `audit` writes changes and denials to the audit
//! log. `routes` checks the permissions on every destination that a setting names. `spans`
//! starts the trace spans of requests with messages. `redaction` removes the names of objects that
//! the client may not describe from responses. `encryption` refuses untrue attributes.

mod access;
mod activity;
mod audit;
mod backup;
mod caller;
mod cluster;
mod connections;
mod conversion;
mod definitions;
mod diagnosis;
mod disk_use;
mod encryption;
mod events;
mod exchanges;
mod feeds;
mod groups;
mod history;
mod hosts;
mod inspection;
mod kafka_access;
mod kafka_configs;
mod log;
mod lookups;
mod mirrors;
mod moves;
mod operations;
mod queues;
mod redaction;
mod replies;
mod revocation;
mod routes;
mod schemas;
mod shares;
mod spans;
mod suspended;
mod topics;
mod topology;
mod tracking;
mod transactions;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kontiki_access::Client;
use kontiki_base::Error;
use kontiki_base::memory::Memory;
use kontiki_cluster::Cluster;
use kontiki_shards::ShutdownGuard;
use kontiki_state::catalog::{KURRENT_LISTENER, NodeSpec};
use kontiki_storage::id::NodeId;

use crate::broker::Broker;
use crate::counters::RequestCounters;
use crate::services::Services;

use self::caller::Caller;
pub use self::exchanges::Publisher;
pub use self::operations::Operation;
pub use self::redaction::HIDDEN;
pub use self::routes::Destination;
pub use self::shares::require_share;
pub use crate::protocol::Protocol;

/// The listener that a client connected to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// The protocol that the listener serves.
    pub protocol: Protocol,
    /// The listener's name; `None` for the default listener. Clients of a named listener receive
    /// the addresses that other nodes advertise under the same name.
    pub name: Option<Arc<str>>,
}

impl Listener {
    /// Returns the node's default listener for a protocol.
    pub fn unnamed(protocol: Protocol) -> Self {
        Self { protocol, name: None }
    }

    /// Returns the address of `node` to advertise to this listener's clients; `None` if it has none
    /// for their protocol.
    fn address(&self, node: &NodeSpec) -> Option<String> {
        let name = self.name.as_deref();
        match self.protocol {
            Protocol::Grpc | Protocol::Http => Some(node.client_address_at(name).to_owned()),
            Protocol::Kafka => node.kafka_address_at(name).map(str::to_owned),
            Protocol::Kurrent => node.listeners.get(name.unwrap_or(KURRENT_LISTENER)).cloned(),
            // SQS, AMQP and registry clients keep using their configured address.
            Protocol::Sqs | Protocol::Amqp | Protocol::Registry => None,
        }
    }
}

/// The API of a node for one client. Cheap to clone, so background tasks can own a copy.
#[derive(Clone)]
pub struct Session {
    services: Arc<Services>,
    cluster: Cluster,
    listener: Listener,
    caller: Caller,
    address: Option<SocketAddr>,
    /// The address that the client dialed, if it replaces the configured addresses.
    dialed: Option<Arc<str>>,
}

impl Session {
    pub(crate) fn new(
        broker: &Broker,
        counters: Arc<RequestCounters>,
        listener: Listener,
        client: Client,
    ) -> Self {
        let protocol = listener.protocol;
        let catalog = Arc::clone(&broker.node().catalog);
        let caller = Caller { counters, protocol, client, auth: broker.auth.clone(), catalog };
        Self {
            services: Arc::clone(&broker.services),
            cluster: broker.cluster.clone(),
            listener,
            caller,
            address: None,
            dialed: None,
        }
    }

    /// Sets the address of the client's connection, by which findings name it.
    #[must_use]
    pub fn with_address(self, address: Option<SocketAddr>) -> Self {
        Self { address, ..self }
    }

    /// On a [`DevNode`](crate::dev::DevNode), advertises the address that the client dialed: the
    /// `authority` of its request, or else the `local` address of its connection. Call it after
    /// [`with_address`](Self::with_address).
    #[must_use]
    pub fn with_dialed(mut self, authority: Option<&str>, local: Option<SocketAddr>) -> Self {
        if let Some(dev) = self.services.dev.get().filter(|_| self.listener.name.is_none()) {
            let source = self.address.map(|address| address.ip());
            self.dialed = dev.dialed(self.listener.protocol, source, authority, local);
        }
        self
    }

    /// Returns the address of `node` to advertise to this client.
    fn advertised(&self, node: &NodeSpec) -> Option<String> {
        let Some(dialed) = &self.dialed else { return self.listener.address(node) };
        // The client may be unable to reach the other nodes, so this one forwards its requests.
        // Only Kafka clients need an address for every leader.
        let is_listed = self.listener.protocol == Protocol::Kafka || node.node == self.node();
        is_listed.then(|| dialed.to_string())
    }

    /// Returns the address of the client's connection, if known.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Returns a session of the same client over another protocol.
    #[cfg(test)]
    pub(crate) fn with_protocol(&self, protocol: Protocol) -> Self {
        let caller = Caller { protocol, ..self.caller.clone() };
        Self { listener: Listener::unnamed(protocol), caller, ..self.clone() }
    }

    /// Returns the address at which this client can reach `node`, if known.
    pub fn client_address(&self, node: NodeId) -> Option<String> {
        self.services.topics.client_address(node, |node| self.advertised(node))
    }

    /// Returns the id of this node.
    pub fn node(&self) -> NodeId {
        self.services.node.id
    }

    /// Whether this node's writes wait for an overloaded shard. A gateway then starts no more of a
    /// connection's writes than fit into its [`WriteWindow`](crate::WriteWindow).
    pub fn is_congested(&self) -> bool {
        self.services.node.router.is_congested()
    }

    /// Returns the memory budget for data buffered for clients.
    pub fn memory(&self) -> Arc<Memory> {
        Arc::clone(&self.services.node.memory)
    }

    /// Charges one request to the client's rate limit, and returns how long the client must pause.
    /// For protocols that throttle clients instead of rejecting their requests.
    pub fn throttle_delay(&self) -> Duration {
        let usage = self.caller.client.usage();
        usage.map_or(Duration::ZERO, |usage| usage.charge_request())
    }

    /// Returns the client's identity and permissions.
    pub fn client(&self) -> &Client {
        &self.caller.client
    }

    /// Resolves with an error when long-lived streams must end: the node sends its clients
    /// elsewhere, the client's login has expired, or its permissions have changed or are unknown.
    pub async fn ended(&self) -> Error {
        tokio::select! {
            error = self.services.node.draining() => error,
            () = self.caller.client.changed() => Error::permissions_changed(),
            () = self.caller.client.rights_unknown() => Error::not_caught_up(),
        }
    }

    /// Resolves when the node begins to shut down.
    pub async fn stopped(&self) {
        self.services.node.stopped().await;
    }

    /// Returns a guard that briefly delays the node's shutdown, so that its holder can clean up.
    #[must_use]
    pub fn shutdown_guard(&self) -> ShutdownGuard {
        self.services.node.shutdown_guard()
    }

    /// Returns the cluster time in milliseconds since 1970. This node's own clock may be wrong.
    pub fn time_ms(&self) -> i64 {
        self.services.node.time_ms()
    }

    /// Returns the wall-clock time on which a majority of nodes agree. Use it for timestamps
    /// exchanged with clients. It can jump, so measure durations with [`time_ms`](Self::time_ms).
    pub fn wall_ms(&self) -> i64 {
        self.services.node.wall_ms()
    }

    /// Returns [`wall_ms`](Self::wall_ms) minus [`time_ms`](Self::time_ms); normally 0.
    pub fn clock_skew_ms(&self) -> i64 {
        self.services.node.raft.clock_skew_ms()
    }
}

/// Compile-time check that the futures of session calls are `Send`.
#[cfg(test)]
#[allow(dead_code, reason = "compile-time check only")]
fn session_futures_are_send(
    session: &Session,
    create: kontiki_topics::NewTopic,
    receive: kontiki_queues::Receive,
    publish: kontiki_queues::exchanges::Publish,
    request: kontiki_queues::requests::Request,
) {
    fn assert_send<T: Send>(_: T) {}
    assert_send(session.describe_cluster());
    assert_send(session.list_connections(Default::default()));
    assert_send(session.close_connection(1, 1, ""));
    assert_send(session.create_topic(create));
    assert_send(session.create_topic_feed(Default::default()));
    assert_send(session.describe_feed("a"));
    let schema = kontiki_schemas::Definition::new(kontiki_schemas::Format::Json, "{}");
    assert_send(session.register_schema(kontiki_schemas::Registration::new("a", schema)));
    assert_send(session.delete_schemas("a", None, false));
    assert_send(session.receive(receive));
    assert_send(session.find_message(Default::default()));
    assert_send(session.publish(publish.clone()));
    assert_send(session.publisher().publish(publish));
    assert_send(session.delete_exchange("a", true));
    assert_send(session.request(request));
    assert_send(session.commit_unit(Default::default()));
    assert_send(session.list_transactions(Default::default()));
    assert_send(session.append_events("", Vec::new()));
    assert_send(session.poll_events("", Default::default()));
}
