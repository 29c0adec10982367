//! The gRPC gateway: `kontiki.v1`, plus health checks and reflection.
//!
//! | module | contents |
//! |---|---|
//! | `log` | producing and fetching records, one file per method |
//! | `lookups` | records by key |
//! | `tracking` | messages by id |
//! | `queue` | queues and their messages |
//! | `inspection` | scans and summaries of queues, and deleting messages by id |
//! | `exchange` | exchanges, bindings and publishing |
//! | `pubsub` | topic subscriptions and feeds |
//! | `groups` | consumer groups |
//! | `requests` | request/reply messaging |
//! | `transactions` | units of work, and the administration of transactions |
//! | `events` | event stores |
//! | `schemas`, `conversion` | the schema registry, and converted values for readers |
//! | `topics`, `cluster`, `access`, `backup`, `definitions` | administration |
//! | `authentication` | credentials and sessions |
//! | `call` | the wrapper around the handlers of all methods |
//! | `fields`, `deadline` | field validation and call deadlines |
//! | `size` | response size limits |
//! | `metering` | memory accounting of calls against the node's budget |
//! | `error` | conversion of broker errors to status codes |
//! | `health`, `reflection` | the standard gRPC services |
//! | [`options`] | settings |
//!
//! An invalid request is rejected as a whole, with an error that names the field. An error that
//! affects only one partition (it does not exist, or has no leader) is returned in that partition's
//! result.

// The broker's futures are deeply nested.
#![recursion_limit = "256"]

mod access;
mod authentication;
mod backup;
mod call;
mod cluster;
mod conversion;
mod deadline;
mod definitions;
mod error;
mod events;
mod exchange;
mod fields;
mod filters;
mod groups;
mod health;
mod inspection;
mod log;
mod lookups;
mod metering;
mod mirrors;
pub mod options;
mod pubsub;
mod queue;
mod reflection;
mod requests;
mod routes;
mod schemas;
mod size;
mod topics;
mod tracking;
mod transactions;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_broker::{Error, Session};
use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::definitions::DefinitionHandler;
use kontiki_proto::v1;
use tokio::sync::watch;
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::Server;

pub use self::metering::{DecodeCosts, Metered, Reservations};
pub use self::options::Options;
pub use self::routes::{peer_routes, routes};

/// The implementation of all `kontiki.v1` services for one session. Cheap to clone.
#[derive(Clone)]
struct Service {
    session: Session,
    options: Arc<Options>,
    /// Counts fetch requests, so that each one serves a different partition first.
    fetch_count: Arc<AtomicUsize>,
    /// `None` only in this crate's tests, which do not link the other gateways.
    definitions: Option<&'static dyn DefinitionHandler>,
}

impl Service {
    fn definitions(&self) -> Result<&'static dyn DefinitionHandler, Error> {
        self.definitions.ok_or_else(|| Error::internal("the listener has no definition handler"))
    }

    fn next_rotation(&self) -> usize {
        self.fetch_count.fetch_add(1, Ordering::Relaxed)
    }

    /// Converts an error for embedding in a response.
    fn wire_error(&self, error: Error) -> v1::Error {
        error::to_wire(error, |node| self.session.client_address(node))
    }

    /// Converts an error to the status of the whole call.
    fn status(&self, error: Error) -> Status {
        error::status(error, |node| self.session.client_address(node))
    }
}

/// Applies the HTTP/2 and TCP settings for client connections.
pub fn configure(server: Server, options: &Options) -> Server {
    server
        .max_concurrent_streams(options.streams_max)
        .http2_keepalive_interval(Some(Duration::from_millis(options.keepalive_interval_ms)))
        .http2_keepalive_timeout(Some(Duration::from_millis(options.keepalive_timeout_ms)))
        .initial_stream_window_size(options.stream_window_bytes)
        .initial_connection_window_size(options.connection_window_bytes)
        .http2_max_header_list_size(options.header_bytes_max)
        .tcp_nodelay(true)
}

/// Serves until `stop` is true, then waits for all connections to end.
///
/// # Errors
/// Returns tonic's transport error as text.
pub fn serve(
    mut server: Server,
    acceptor: Acceptor,
    routes: Routes,
    mut stop: watch::Receiver<bool>,
) -> BoxFuture<'static, Result<(), String>> {
    let stopped = async move {
        // The server also stops if the sender of `stop` is dropped.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    // Box the server's future, so that it is compiled and optimized in this crate instead of the
    // caller's.
    Box::pin(async move {
        let router = server.add_routes(routes);
        let served = router.serve_with_incoming_shutdown(acceptor.into_stream(), stopped).await;
        served.map_err(|error| error.to_string())
    })
}
