//! A client that is connected: whatever it asks of the node, it asks here.
//!
//! | module | use cases |
//! |---|---|
//! | `topics` | topics and metadata |
//! | `log` | records and subscriptions |
//! | `queues` | queues, their messages, requests and replies |
//! | `replies` | addresses that take many replies |
//! | `groups` | consumer groups and their offsets |
//! | `exchanges` | exchanges, bindings, and what is published |
//! | `hosts` | virtual hosts, their permissions and policies |
//! | `cluster` | nodes and shards |
//! | `access` | users, roles and rules |
//! | `backup` | copies of the cluster, and their way into a new one |
//! | `activity` | what is shown to people who look at the cluster for long |
//!
//! `caller` counts what a request was and how it ended, and refuses what the client may not do,
//! once for all protocols. `revocation` ends waiting calls whose client has lost access.
//! `audit` writes changes and refusals to the audit log. `routes` checks the rights to every
//! destination that a setting names.

mod access;
mod activity;
mod audit;
mod backup;
mod caller;
mod cluster;
mod exchanges;
mod groups;
mod hosts;
mod log;
mod queues;
mod replies;
mod revocation;
mod routes;
mod suspended;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use kontiki_access::Client;
use kontiki_cluster::Cluster;
use kontiki_shards::memory::Memory;
use kontiki_shards::{Error, Open};
use kontiki_state::catalog::NodeSpec;
use kontiki_storage::id::NodeId;

use crate::broker::Broker;
use crate::counts::Counts;
use crate::rooms::Rooms;

use self::caller::Caller;
pub use self::exchanges::Publisher;
pub use self::routes::Destination;

/// What a client speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// `kontiki.v1`.
    Grpc,
    /// Kafka's protocol.
    Kafka,
    /// The console.
    Http,
    /// The protocols of SQS and SNS.
    Sqs,
    /// AMQP 0-9-1, and the management API that goes with it.
    Amqp,
}

impl Protocol {
    pub(crate) const ALL: [Self; 5] = [Self::Grpc, Self::Kafka, Self::Http, Self::Sqs, Self::Amqp];

    /// Its name in metrics and logs.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Kafka => "kafka",
            Self::Http => "http",
            Self::Sqs => "sqs",
            Self::Amqp => "amqp",
        }
    }
}

/// Where a client came in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// What it speaks there.
    pub protocol: Protocol,
    /// The listener's name, where it is not the node's own: its clients are told the addresses that
    /// other nodes have for listeners of this name.
    pub name: Option<Arc<str>>,
}

impl Listener {
    /// The node's own listener of a protocol.
    #[must_use]
    pub fn own(protocol: Protocol) -> Self {
        Self { protocol, name: None }
    }

    /// What its clients are told to connect to at a node; none, where nothing there speaks their
    /// protocol.
    fn address(&self, node: &NodeSpec) -> Option<String> {
        let name = self.name.as_deref();
        match self.protocol {
            Protocol::Grpc | Protocol::Http => Some(node.client_address_at(name).to_owned()),
            Protocol::Kafka => node.kafka_address_at(name).map(str::to_owned),
            // Their clients stay with the address that they were given.
            Protocol::Sqs | Protocol::Amqp => None,
        }
    }
}

/// See the module. Cheap to clone: what runs beside a call has one of its own.
#[derive(Clone)]
pub struct Session {
    rooms: Arc<Rooms>,
    cluster: Cluster,
    listener: Listener,
    caller: Caller,
}

impl Session {
    pub(crate) fn new(
        broker: &Broker,
        counts: Arc<Counts>,
        listener: Listener,
        client: Client,
    ) -> Self {
        let protocol = listener.protocol;
        let caller = Caller { counts, protocol, client, door: broker.door.clone() };
        Self { rooms: Arc::clone(&broker.rooms), cluster: broker.cluster.clone(), listener, caller }
    }

    /// Where this client reaches a node, as far as this one knows.
    #[must_use]
    pub fn client_address(&self, node: NodeId) -> Option<String> {
        self.rooms.topics.client_address(node, |node| self.listener.address(node))
    }

    /// The node that it is connected to.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.rooms.node.id
    }

    /// The budget for all that is held for clients.
    #[must_use]
    pub fn memory(&self) -> Arc<Memory> {
        Arc::clone(&self.rooms.node.memory)
    }

    /// Counts a request of a client that isn't refused when it makes more than it may: how long it
    /// has to pause instead.
    #[must_use]
    pub fn pace(&self) -> Duration {
        let usage = self.caller.client.usage();
        usage.map_or(Duration::ZERO, |usage| usage.request_in_advance())
    }

    /// Who it is, and what they may do.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.caller.client
    }

    /// Resolves when streams that would go on for ever have to end, with the reason: the node is
    /// about to stop, or the client's login has ended or its rights have changed.
    pub async fn ended(&self) -> Error {
        tokio::select! {
            () = self.rooms.node.stopped() => Error::stopping(),
            error = self.rights_ended() => error,
        }
    }

    /// Resolves when the client's rights have changed, or this node may have missed such a change.
    pub async fn rights_ended(&self) -> Error {
        tokio::select! {
            () = self.caller.client.changed() => Error::rights_changed(),
            () = self.caller.client.rights_unknown() => Error::not_caught_up(),
        }
    }

    /// Resolves when the node is about to stop.
    pub async fn stopped(&self) {
        self.rooms.node.stopped().await;
    }

    /// There is something to end in order when the node stops.
    #[must_use]
    pub fn open(&self) -> Open {
        self.rooms.node.open()
    }

    /// The time of the cluster, in milliseconds since 1970: this node's clock may be wrong.
    #[must_use]
    pub fn time_ms(&self) -> i64 {
        self.rooms.node.time_ms()
    }

    /// The time by the wall clocks of a majority, for absolute times that clients give or read. It
    /// can step, so durations use [`time_ms`](Self::time_ms).
    #[must_use]
    pub fn wall_ms(&self) -> i64 {
        self.rooms.node.wall_ms()
    }

    /// [`wall_ms`](Self::wall_ms) less [`time_ms`](Self::time_ms); normally 0.
    #[must_use]
    pub fn clock_skew_ms(&self) -> i64 {
        self.rooms.node.raft.clock_skew_ms()
    }
}

/// Whoever calls may go on in another thread while it waits.
#[cfg(test)]
#[allow(dead_code, reason = "it is enough that it compiles")]
fn calls_can_move_between_threads(
    session: &Session,
    create: kontiki_topics::Create,
    receive: kontiki_queues::Receive,
    publish: kontiki_queues::exchanges::Publish,
    request: kontiki_queues::requests::Request,
) {
    fn can_move<T: Send>(_: T) {}
    can_move(session.describe_cluster());
    can_move(session.create_topic(create));
    can_move(session.receive(receive));
    can_move(session.publish(publish.clone()));
    can_move(session.publisher().publish(publish));
    can_move(session.delete_exchange("a", true));
    can_move(session.request(request));
}
