//! The Kafka gateway: implements the Kafka 4.1 protocol for the features that Kontiki has.
//!
//! Each request frame carries an API key and version. Each API is one file that implements
//! [`Api`](api::Api), plus an entry in the table of its module:
//!
//! | module | APIs |
//! |---|---|
//! | `login` | authentication and API version negotiation |
//! | `data` | records: metadata, produce, fetch, offsets |
//! | `groups` | consumer groups |
//! | `share` | share groups |
//! | `sessions` | fetch sessions and share sessions |
//! | `transactions` | transactions |
//! | `admin` | topic, config, cluster and security administration |
//!
//! Shared modules:
//!
//! | module | contents |
//! |---|---|
//! | `api`, `table` | request dispatch, and the table of all APIs |
//! | `connection` | reads requests and writes responses, in order |
//! | `frame`, `decode` | response encoding and request decoding |
//! | `retired` | rejects the versions that Kafka 4 has removed |
//! | `brokers` | live brokers and in-sync replicas |
//! | `failed_batches` | the recent failures of idempotent producers |
//! | `error` | maps broker errors to Kafka error codes |
//! | `topic_id`, `operations` | Kafka's representation of topic IDs and permissions |
//! | [`options`] | settings and limits |
//!
//! Format: <https://kafka.apache.org/protocol.html>; the codec is the crate `kafka-protocol`.

#![recursion_limit = "256"]

mod admin;
mod api;
mod brokers;
mod connection;
mod data;
mod decode;
mod error;
mod failed_batches;
mod frame;
mod groups;
mod login;
mod operations;
pub mod options;
mod retired;
mod sessions;
mod share;
mod table;
#[cfg(test)]
mod tests;
mod topic_id;
mod transactions;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use kontiki_broker::{Broker, Listener, Protocol, Session};
use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::connection::Connection;
use tokio::sync::{Semaphore, watch};

pub use self::admin::{check_stored_config, mirror_spec};
pub use self::connection::{Socket, serve_connection};
use self::failed_batches::FailedBatches;
pub use self::options::Options;
use self::sessions::share::ShareSessions;
use self::topic_id::ClusterId;
use self::transactions::connections::ProducerConnections;

/// State shared by all connections of a listener.
pub struct Gateway {
    broker: Broker,
    listener: Listener,
    options: Arc<Options>,
    cluster: OnceLock<ClusterId>,
    /// The number of the next connection.
    next_connection: AtomicU64,
    producers: Arc<ProducerConnections>,
    failed_batches: Arc<FailedBatches>,
    shares: Arc<ShareSessions>,
    /// Has a permit for each partition that fetch sessions may still cache.
    fetch_session_room: Arc<Semaphore>,
}

impl Gateway {
    /// Creates the state of the named `listener`, or of the node's default listener if `None`.
    pub fn new(broker: Broker, options: &Options, listener: Option<&str>) -> Arc<Self> {
        let listener = Listener { protocol: Protocol::Kafka, name: listener.map(Arc::from) };
        let (options, cluster) = (Arc::new(options.clone()), OnceLock::new());
        let (next_connection, producers) = (AtomicU64::new(0), Arc::default());
        let failed_batches = Arc::default();
        Arc::new(Self {
            broker,
            listener,
            options,
            cluster,
            next_connection,
            producers,
            failed_batches,
            shares: Arc::default(),
            fetch_session_room: Arc::new(Semaphore::new(sessions::fetch::PARTITIONS_MAX)),
        })
    }

    /// Returns the cluster ID, which is cached once it is known.
    fn cluster(&self, session: &Session) -> ClusterId {
        if let Some(known) = self.cluster.get() {
            return *known;
        }
        match session.cluster_id() {
            Some(id) => *self.cluster.get_or_init(|| ClusterId::new(&id)),
            // The cluster has no ID before it is bootstrapped. A placeholder is harmless, because
            // no topic IDs are derived from it yet.
            None => ClusterId::new(""),
        }
    }
}

/// Serves Kafka clients on the named `listener`, or on the node's default listener if `None`.
/// Returns once `stop` is true and all connections have closed.
pub fn serve<'a>(
    broker: Broker,
    options: &'a Options,
    listener: Option<&'a str>,
    acceptor: Acceptor,
    mut stop: watch::Receiver<bool>,
) -> BoxFuture<'a, ()> {
    // Box the future, so that its code is compiled and optimized in this crate instead of the
    // caller's.
    Box::pin(async move {
        let gateway = Gateway::new(broker, options, listener);
        let stopped = async {
            // An error means that the sender of `stop` was dropped, which also stops the listener.
            let _ = stop.wait_for(|stop| *stop).await;
        };
        let handle = |accepted: Connection| {
            let peer = accepted.peer_info().clone();
            serve_connection(Arc::clone(&gateway), Box::new(accepted), peer)
        };
        acceptor.serve(stopped, handle).await;
    })
}
