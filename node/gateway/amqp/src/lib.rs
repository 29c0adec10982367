//! The AMQP 0-9-1 gateway, with RabbitMQ's extensions.
//!
//! | module | contents |
//! |---|---|
//! | `wire` | encoding of frames, methods, tables and properties |
//! | `connection` | handshake and login; turns frames into channel `command`s |
//! | `channel` | publishing, consuming, and all other channel methods |
//! | `context`, `output`, `gauge` | state and limits shared by the channels of a connection |
//! | [`message`] | conversion between AMQP and native messages |
//! | [`topology`] | virtual hosts, queues, exchanges, bindings and policies |
//! | [`registry`] | open connections, for the management API |
//! | [`options`] | settings and limits |

// The broker's futures are deeply nested.
#![recursion_limit = "256"]

mod catalog_retry;
mod channel;
mod command;
mod connection;
mod context;
mod gauge;
pub mod message;
pub mod options;
mod output;
pub mod registry;
#[cfg(test)]
mod tests;
pub mod topology;
mod wire;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_broker::{Broker, Listener, Protocol};
use kontiki_gateway::accept::Acceptor;
use tokio::sync::watch;

pub use self::connection::serve_connection;
pub use self::options::Options;
pub use self::registry::Registry;

/// State shared by all connections of a listener.
pub struct Gateway {
    broker: Broker,
    listener: Listener,
    options: Arc<Options>,
    registry: Registry,
    started_at: tokio::time::Instant,
}

impl Gateway {
    /// Creates the gateway for a named listener, or for the default listener if `listener` is
    /// `None`.
    pub fn new(
        broker: Broker,
        options: &Options,
        listener: Option<&str>,
        registry: Registry,
    ) -> Arc<Self> {
        let listener = Listener { protocol: Protocol::Amqp, name: listener.map(Arc::from) };
        Arc::new(Self {
            started_at: tokio::time::Instant::now(),
            broker,
            listener,
            options: Arc::new(options.clone()),
            registry,
        })
    }
}

/// Accepts and serves connections until `stop` is true, then waits for the open ones to close.
/// `listener` is `None` for the default listener.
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
        let maintenance = Box::pin(gateway.registry.hosts.run(&gateway.broker));
        let stopped = async {
            tokio::select! {
                () = maintenance => {}
                // A dropped sender also means stop.
                _ = stop.wait_for(|stop| *stop) => {}
            }
        };
        let served = acceptor.serve(stopped, |connection| {
            let peer = connection.peer_info().clone();
            serve_connection(Arc::clone(&gateway), connection, peer)
        });
        served.await;
    })
}
