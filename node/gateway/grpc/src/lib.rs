//! The gateway for gRPC: `kontiki.v1`, with health and reflection.
//!
//! | module | what it holds |
//! |---|---|
//! | `log` | records, a file for each verb |
//! | `queue` | messages of queues, and queues |
//! | `exchange` | exchanges, bindings, and what is published |
//! | `pubsub` | subscriptions to topics |
//! | `groups` | consumer groups |
//! | `requests` | messages that are answered |
//! | `topics`, `cluster`, `access`, `backup` | what administrators ask for |
//! | `gate` | who calls |
//! | `fields`, `deadline` | what all verbs check: fields, and how long a caller waits |
//! | `size` | how large answers may be |
//! | `held` | what calls hold in memory, counted against the node's budget |
//! | `error` | from the broker's kinds to status codes, once |
//! | `health`, `reflection` | the standard services |
//! | [`options`] | every limit |
//!
//! A request that can't be understood is refused as a whole, with the name of the field. What
//! concerns one partition (it doesn't exist, it has no leader) is said in its place in the answer.

// The futures of use cases are nested deeply.
#![recursion_limit = "256"]

mod access;
mod backup;
mod cluster;
mod deadline;
mod error;
mod exchange;
mod fields;
mod filters;
mod gate;
mod groups;
mod health;
mod held;
mod log;
pub mod options;
mod pubsub;
mod queue;
mod reflection;
mod requests;
mod routes;
mod size;
mod topics;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_broker::{Error, Session};
use kontiki_gateway::accept::Acceptor;
use kontiki_proto::v1;
use tokio::sync::watch;
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::Server;

pub use self::options::Options;
pub use self::routes::{peer_routes, routes};

/// What the answers of all verbs need. Cheap to clone.
#[derive(Clone)]
struct Service {
    session: Session,
    options: Arc<Options>,
    /// Counts fetches, so that their answers don't all begin with the same partition.
    turn: Arc<AtomicUsize>,
}

impl Service {
    fn turn(&self) -> usize {
        self.turn.fetch_add(1, Ordering::Relaxed)
    }

    /// A failure, inside an answer.
    fn error(&self, error: Error) -> v1::Error {
        error::wire(error, |node| self.session.client_address(node))
    }

    /// A failure of the whole call.
    fn status(&self, error: Error) -> Status {
        error::status(error, |node| self.session.client_address(node))
    }
}

/// Sets what connections of clients may do.
#[must_use]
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

/// Serves until `stop` is true, and then until every connection has ended.
///
/// # Errors
/// The transport error of tonic.
pub fn serve(
    mut server: Server,
    acceptor: Acceptor,
    routes: Routes,
    mut stop: watch::Receiver<bool>,
) -> BoxFuture<'static, Result<(), String>> {
    let stopped = async move {
        // Without a sender there is nobody left to serve for.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    // Boxed, so that it is compiled and optimized in this crate instead of the caller's.
    Box::pin(async move {
        let router = server.add_routes(routes);
        let served = router.serve_with_incoming_shutdown(acceptor.into_stream(), stopped).await;
        served.map_err(|error| error.to_string())
    })
}
