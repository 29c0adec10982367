//! The HTTP/1.1 server of all gateways: connections, timeouts, size limits and graceful shutdown.
//!
//! A gateway supplies a [`Handler`] and its [`Limits`]; routes and error formats are its own. TLS
//! and connection limits come from the [`Acceptor`].

mod body;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{self, BoxFuture};
use futures_util::{FutureExt as _, StreamExt as _};
use http::{Request, Response};
pub use hyper::body::Incoming;
pub use hyper::ext::ReasonPhrase;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kontiki_broker::memory::Memory;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

pub use self::body::{BodyError, BodyLimits, Continuation, evictable, read_body};
use crate::accept::Acceptor;
use crate::closing::StateWatch;
use crate::connection::Connection;
use crate::peer_info::PeerInfo;
use crate::wakeups::absorb_self_wakes;

/// Extra memory reserved for each HTTP connection, for hyper's buffers and one pending request.
const CONNECTION_BYTES: usize = 16 << 10;

/// The result of [`Handler::handle`].
pub type ResponseFuture<'a> = BoxFuture<'a, Response<Bytes>>;

/// The request handler of a gateway.
pub trait Handler: Send + Sync {
    /// Handles one request. The future is dropped if the client disconnects.
    fn handle<'a>(&'a self, request: Request<Incoming>, peer: &'a Peer) -> ResponseFuture<'a>;
}

/// The connection on which a request arrived.
#[derive(Debug, Clone, Default)]
pub struct Peer {
    /// The client's address, certificate and quota.
    pub info: PeerInfo,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    close: Arc<Notify>,
}

/// Limits of each connection.
#[derive(Debug, Clone)]
pub struct Limits {
    /// Maximum size of a request line with its headers; at least 8,192.
    pub header_bytes_max: usize,
    /// Time allowed for a client to send a request's headers, including the wait since the previous
    /// response.
    pub header_timeout: Option<Duration>,
    /// A connection is closed once it has been idle this long, or at most twice as long. This is
    /// cheaper than `header_timeout`, which resets a timer for each request.
    pub idle_timeout: Option<Duration>,
    /// A connection that is accepted while this many are open is closed after its first response.
    pub keep_alive_max: Option<usize>,
    /// Time allowed for an in-flight request to finish at shutdown.
    pub shutdown_timeout: Duration,
    /// The memory budget that the connection's buffers count against.
    pub memory: Option<Arc<Memory>>,
}

/// Serves until the node stops, `stop` is true or its sender is dropped. Then closes the port and
/// waits for all connections to end.
pub async fn serve(
    acceptor: Acceptor,
    handler: Arc<dyn Handler>,
    limits: Limits,
    mut stop: watch::Receiver<bool>,
) {
    let node = acceptor.node_state();
    let mut accepted = Box::pin(acceptor.into_stream());
    let (mut connections, stopped) = (JoinSet::new(), stop.clone());
    loop {
        tokio::select! {
            connection = accepted.next() => {
                let Some(Ok(connection)) = connection else { break };
                let (handler, limits) = (Arc::clone(&handler), limits.clone());
                let keeps_alive = limits.keep_alive_max.is_none_or(|max| connections.len() < max);
                let stop = must_close(node.clone(), stopped.clone());
                let served = serve_connection(connection, handler, limits, keeps_alive, stop);
                connections.spawn(absorb_self_wakes(served));
            }
            Some(_) = connections.join_next() => {}
            () = stop.wait_for(|stop| *stop).map(drop) => break,
        }
    }
    drop(accepted);
    while connections.join_next().await.is_some() {}
}

/// Resolves when a connection must close after its current request.
async fn must_close(node: StateWatch, mut stop: watch::Receiver<bool>) {
    tokio::select! {
        () = node.began_draining() => {}
        () = stop.wait_for(|stop| *stop).map(drop) => {}
    }
}

async fn serve_connection(
    connection: Connection,
    handler: Arc<dyn Handler>,
    limits: Limits,
    keeps_alive: bool,
    stop: impl Future<Output = ()>,
) {
    let _share =
        limits.memory.as_ref().map(|memory| memory.force_reserve_lasting(CONNECTION_BYTES));
    let (info, is_encrypted) = (connection.peer_info().clone(), connection.is_encrypted());
    let peer = &Peer { info, is_encrypted, close: Arc::default() };
    let (handler, active) = (&*handler, &AtomicBool::new(false));
    let service = service_fn(move |request: Request<Incoming>| async move {
        peer.info.set_user_agent(request.headers());
        active.store(true, Ordering::Relaxed);
        let response = handler.handle(request, peer).await;
        active.store(true, Ordering::Relaxed);
        Ok::<_, Infallible>(body::complete(response))
    });
    // Disable half-close, so that a client's disconnect cancels its request. Otherwise the long
    // poll of a killed consumer could still lease a message.
    let served = http1::Builder::new()
        .half_close(false)
        .keep_alive(keeps_alive)
        .timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout)
        .max_buf_size(limits.header_bytes_max)
        .serve_connection(TokioIo::new(connection), service);
    let mut served = pin!(served);
    let result = tokio::select! {
        biased;
        result = served.as_mut() => result,
        () = idle(active, limits.idle_timeout) => Ok(()),
        () = peer.close.notified() => Ok(()),
        () = stop => {
            served.as_mut().graceful_shutdown();
            tokio::time::timeout(limits.shutdown_timeout, served).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = result {
        tracing::debug!(%error, "HTTP connection failed");
    }
}

/// Resolves once the connection has had no request for a whole `period`. Each request sets
/// `active`.
async fn idle(active: &AtomicBool, period: Option<Duration>) {
    let Some(period) = period else { return future::pending().await };
    tokio::time::sleep(period).await;
    while active.swap(false, Ordering::Relaxed) {
        tokio::time::sleep(period).await;
    }
}
