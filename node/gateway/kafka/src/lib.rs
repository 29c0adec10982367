//! The gateway for Kafka clients: the protocol of Kafka 4.1, as far as it is about what a node has.
//!
//! Requests come as frames on a connection, each with the number of an API and its version. An API
//! is a file that implements [`Api`](api::Api), and a line in the table of its folder:
//!
//! | folder | APIs |
//! |---|---|
//! | `login` | who a client is, and what it may ask for |
//! | `data` | records: metadata, produce, fetch, offsets |
//! | `groups` | consumer groups |
//! | `admin` | what tools for administrators ask for |
//!
//! What all of them share:
//!
//! | module | what it holds |
//! |---|---|
//! | `api` | the table, and how a request becomes an answer |
//! | `connection` | the requests of a connection: read in order, answered in order |
//! | `frame`, `decode` | bytes of answers and requests |
//! | `retired` | the refusal of versions that Kafka 4 has dropped |
//! | `brokers` | which nodes are up, and which replicas in sync |
//! | `error` | from the broker's kinds of error to Kafka's codes, once |
//! | `topic_id`, `operations` | how topics and rights are called in this protocol |
//! | [`options`] | every limit |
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
mod frame;
mod groups;
mod login;
mod operations;
pub mod options;
mod retired;
#[cfg(test)]
mod tests;
mod topic_id;

use std::sync::{Arc, OnceLock};

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use kontiki_broker::{Broker, Listener, Protocol, Session};
use kontiki_gateway::accept::Acceptor;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::options::Options;
use self::topic_id::ClusterId;

/// What all connections of a listener share.
struct Gateway {
    broker: Broker,
    listener: Listener,
    options: Arc<Options>,
    cluster: OnceLock<ClusterId>,
}

impl Gateway {
    /// What the cluster is called.
    fn cluster(&self, session: &Session) -> ClusterId {
        if let Some(known) = self.cluster.get() {
            return *known;
        }
        match session.cluster_id() {
            Some(id) => *self.cluster.get_or_init(|| ClusterId::new(&id)),
            // There is none yet, and there are no topics.
            None => ClusterId::new(""),
        }
    }
}

/// Serves the clients of a listener with a name, or of the node's own, until `stop` is true, and
/// then until every connection has ended.
pub fn serve<'a>(
    broker: Broker,
    options: &'a Options,
    listener: Option<&'a str>,
    acceptor: Acceptor,
    mut stop: watch::Receiver<bool>,
) -> BoxFuture<'a, ()> {
    // Boxed, so that it is compiled and optimized in this crate instead of the caller's.
    Box::pin(async move {
        let listener = Listener { protocol: Protocol::Kafka, name: listener.map(Arc::from) };
        let (options, cluster) = (Arc::new(options.clone()), OnceLock::new());
        let gateway = Arc::new(Gateway { broker, listener, options, cluster });
        let accepted = acceptor.into_stream();
        tokio::pin!(accepted);
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                Some(accepted) = accepted.next() => {
                    if let Ok(connection) = accepted {
                        connections.spawn(connection::serve(Arc::clone(&gateway), connection));
                    }
                }
                // Finished connections stay in the set until they are joined.
                Some(_) = connections.join_next() => {}
                // Without a sender there is nobody left to serve for.
                _ = stop.wait_for(|stop| *stop) => break,
            }
        }
        while connections.join_next().await.is_some() {}
    })
}
