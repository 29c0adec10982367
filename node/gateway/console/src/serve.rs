//! Connections to the pages.

use std::sync::Arc;
use std::time::Duration;

use http::Request;
use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::http::{Handler, Incoming, Peer, ResponseFuture};
use tokio::sync::watch;

use crate::pages::Pages;

/// What a request may take.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Time to send its headers, also of the next one on the same connection.
    pub header_timeout: Duration,
    /// Bytes of its headers; at least 8,192.
    pub header_bytes_max: usize,
}

/// Answers until `stop` is true or its sender is gone.
pub async fn serve(acceptor: Acceptor, pages: Pages, limits: Limits, stop: watch::Receiver<bool>) {
    let limits = kontiki_gateway::http::Limits {
        header_bytes_max: limits.header_bytes_max,
        header_timeout: Some(limits.header_timeout),
        idle_timeout: None,
        shutdown_timeout: Duration::from_secs(1),
        memory: None,
    };
    kontiki_gateway::http::serve(acceptor, Arc::new(pages), limits, stop).await;
}

impl Handler for Pages {
    fn handle<'a>(&'a self, request: Request<Incoming>, peer: &'a Peer) -> ResponseFuture<'a> {
        Box::pin(async move { self.answer(&request, &peer.line).await.map(Into::into) })
    }
}
