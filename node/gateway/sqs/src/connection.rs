//! One HTTP/1.1 connection, from its first request until it is closed or idle.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kontiki_gateway::connection::Connection;
use tokio::sync::watch;

use crate::gateway::Gateway;
use crate::request::{self, Peer};

/// The largest request line with its headers.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// What the buffers of HTTP and a waiting request take, beyond what the acceptor has counted.
const HTTP_BYTES: usize = 16 << 10;
/// How long a request may go on after the listener has stopped.
const GRACE: Duration = Duration::from_secs(2);

pub(crate) async fn serve(
    gateway: Arc<Gateway>,
    connection: Connection,
    mut stop: watch::Receiver<bool>,
) {
    let _share = gateway.memory.hold(HTTP_BYTES);
    let (line, is_encrypted) = (connection.line().clone(), connection.is_encrypted());
    let peer = &Peer { line, is_encrypted, close: Arc::default() };
    let (gateway, active) = (&*gateway, &AtomicBool::new(false));
    let service = service_fn(move |request| {
        let answered = async move {
            active.store(true, Ordering::Relaxed);
            let response = request::answer(gateway, peer, request).await;
            active.store(true, Ordering::Relaxed);
            Ok::<_, Infallible>(response)
        };
        answered.boxed()
    });
    // Without half-closed connections, the end of the input drops the request that is under way:
    // so the long poll of a killed consumer takes no message.
    let served = http1::Builder::new()
        .half_close(false)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(connection), service);
    tokio::pin!(served);
    tokio::select! {
        biased;
        ended = &mut served => {
            if let Err(error) = ended {
                tracing::debug!(%error, "a connection of an SQS client has ended");
            }
        }
        () = idle(active, Duration::from_millis(gateway.options.idle_ms)) => {}
        () = peer.close.notified() => {}
        () = stop.wait_for(|stop| *stop).map(drop) => {
            served.as_mut().graceful_shutdown();
            // The client repeats a request that isn't answered by then.
            let _ = tokio::time::timeout(GRACE, served).await;
        }
    }
}

/// Resolves after a period in which no request began or ended. Requests only set a flag: they
/// don't touch a timer.
async fn idle(active: &AtomicBool, period: Duration) {
    loop {
        tokio::time::sleep(period).await;
        if !active.swap(false, Ordering::Relaxed) {
            return;
        }
    }
}
