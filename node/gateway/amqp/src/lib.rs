//! The gateway for clients of AMQP 0-9-1, with RabbitMQ's extensions.
//!
//! | module | what it holds |
//! |---|---|
//! | `wire` | frames, methods, tables and properties as bytes |
//! | `connection` | handshake and login; frames become `command`s of channels |
//! | `channel` | publishing, consuming, and every other method |
//! | `link`, `output`, `gauge` | what the channels of a connection share, and its limits |
//! | [`message`] | AMQP messages as ours, and back |
//! | [`topology`] | virtual hosts, and what clients declare in them |
//! | [`registry`] | who is connected |
//! | [`options`] | every limit |

// The futures of the broker's use cases are deep.
#![recursion_limit = "256"]

mod channel;
mod command;
mod connection;
mod gauge;
mod link;
pub mod message;
pub mod options;
mod output;
pub mod registry;
#[cfg(test)]
mod tests;
pub mod topology;
mod wire;

use std::pin::pin;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use kontiki_broker::{Broker, Listener, Protocol};
use kontiki_gateway::accept::Acceptor;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::connection::serve_connection;
pub use self::options::Options;
pub use self::registry::Registry;

/// What all connections of a listener share.
pub struct Gateway {
    broker: Broker,
    listener: Listener,
    options: Arc<Options>,
    registry: Registry,
    began: tokio::time::Instant,
}

impl Gateway {
    /// For a listener with a name, or the node's own.
    #[must_use]
    pub fn new(
        broker: Broker,
        options: &Options,
        listener: Option<&str>,
        registry: Registry,
    ) -> Arc<Self> {
        let listener = Listener { protocol: Protocol::Amqp, name: listener.map(Arc::from) };
        Arc::new(Self {
            began: tokio::time::Instant::now(),
            broker,
            listener,
            options: Arc::new(options.clone()),
            registry,
        })
    }
}

/// Serves the clients of a listener with a name, or of the node's own, until `stop` is true, and
/// then until every connection has ended.
pub fn serve<'a>(
    broker: Broker,
    options: &'a Options,
    listener: Option<&'a str>,
    acceptor: Acceptor,
    registry: Registry,
    mut stop: watch::Receiver<bool>,
) -> BoxFuture<'a, ()> {
    // Boxed, so that it is compiled and optimized in this crate instead of the caller's.
    Box::pin(async move {
        let gateway = Gateway::new(broker, options, listener, registry);
        let mut upkeep = Box::pin(gateway.registry.hosts.run(&gateway.broker));
        let mut accepted = pin!(acceptor.into_stream());
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                Some(accepted) = accepted.next() => {
                    if let Ok(connection) = accepted {
                        let line = connection.line().clone();
                        connections.spawn(serve_connection(Arc::clone(&gateway), connection, line));
                    }
                }
                // Finished connections stay in the set until they are joined.
                Some(_) = connections.join_next() => {}
                () = &mut upkeep => break,
                // Without a sender there is nobody left to serve for.
                _ = stop.wait_for(|stop| *stop) => break,
            }
        }
        drop(upkeep);
        while connections.join_next().await.is_some() {}
    })
}
