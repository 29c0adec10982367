//! The HTTP server of the operator endpoint.

use std::sync::Arc;
use std::time::Duration;

use http::Request;
use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::http::{Handler, Incoming, Peer, ResponseFuture};
use tokio::sync::watch;

use crate::endpoint::HttpEndpoint;

/// Limits of one request.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Time limit for receiving the request headers; also the idle timeout between requests.
    pub header_timeout: Duration,
    /// Maximum size of the request headers in bytes; at least 8,192.
    pub header_bytes_max: usize,
}

/// Serves requests until `stop` is true or its sender is dropped.
pub async fn serve(
    acceptor: Acceptor,
    endpoint: HttpEndpoint,
    limits: Limits,
    stop: watch::Receiver<bool>,
) {
    let limits = kontiki_gateway::http::Limits {
        header_bytes_max: limits.header_bytes_max,
        header_timeout: Some(limits.header_timeout),
        idle_timeout: None,
        // Each browser keeps up to six connections open. Leave room for health probes and scrapes.
        keep_alive_max: Some(acceptor.connections_max().div_ceil(2)),
        shutdown_timeout: Duration::from_secs(1),
        memory: None,
    };
    kontiki_gateway::http::serve(acceptor, Arc::new(endpoint), limits, stop).await;
}

impl Handler for HttpEndpoint {
    fn handle<'a>(&'a self, request: Request<Incoming>, peer: &'a Peer) -> ResponseFuture<'a> {
        Box::pin(self.respond(request, peer))
    }
}
