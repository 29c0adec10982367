//! Connections to the pages.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::connection::Connection;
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
pub async fn serve(
    mut acceptor: Acceptor,
    pages: Pages,
    limits: Limits,
    mut stop: watch::Receiver<bool>,
) {
    loop {
        tokio::select! {
            arrival = acceptor.accept() => {
                let (pages, stop) = (pages.clone(), stop.clone());
                tokio::spawn(async move {
                    if let Some(connection) = arrival.prove().await {
                        converse(connection, pages, limits, stop).await;
                    }
                });
            }
            () = told(&mut stop) => return,
        }
    }
}

/// Resolves when it is time to stop: it was said, or there is nobody left to say it.
async fn told(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn converse(
    connection: Connection,
    pages: Pages,
    limits: Limits,
    mut stop: watch::Receiver<bool>,
) {
    let line = connection.line().clone();
    let service = service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
        let (pages, line) = (pages.clone(), line.clone());
        async move { Ok::<_, Infallible>(pages.answer(&request, &line).await) }
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout)
        .max_buf_size(limits.header_bytes_max);
    let mut conversation = pin!(builder.serve_connection(TokioIo::new(connection), service));
    let ended = tokio::select! {
        ended = conversation.as_mut() => ended,
        () = told(&mut stop) => {
            conversation.as_mut().graceful_shutdown();
            conversation.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection to the pages ended");
    }
}
