//! Detects an unresponsive node sooner than the HTTP/2 keepalive does, and fails the calls to it.
//!
//! If a health check is late, a second one is sent on a new connection. The node counts as
//! unresponsive if it misses that one too while another node responds. A shorter keepalive is no
//! alternative: it would break healthy connections when pings wait behind data or this process
//! stalls.

use std::future::{pending, poll_fn};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select_all;
use http_body_util::{BodyExt, Full};
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tonic::codegen::{Service, http};

use super::{Pool, QUARANTINE};
use crate::connection::Connection;
use crate::security::Channel;

/// Interval between health checks on a connection with open calls. Idle connections are not
/// checked.
const PROBE_INTERVAL: Duration = Duration::from_millis(1_500);
/// Minimum timeout of a health check, both on the existing connection and on a new one.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// On slow networks, the health check timeout is this multiple of the measured round-trip time.
const ROUND_TRIPS: u32 = 4;
/// A health check's timeout is counted in sleeps of this length, so that a stall of this process
/// cannot use up the whole timeout.
const STEP: Duration = Duration::from_millis(100);
/// Maximum pause between the extra health checks that run on new connections while a regular check
/// is unanswered. The pause doubles up to this value, because a regular check can wait long on a
/// busy connection.
const RECHECK_PAUSE_MAX: Duration = Duration::from_secs(16);
const REDIAL_PAUSE: Duration = Duration::from_millis(500);
/// Number of other nodes that are checked for comparison when one node seems unresponsive. With
/// three, at least one is healthy if a five-node cluster has a quorum.
const WITNESSES_MAX: usize = 3;

/// Checks the health of a node periodically, and aborts the connection if the node is unresponsive.
/// Ends when the connection is dropped or aborted.
pub(super) async fn run(pool: Weak<Pool>, address: Arc<str>, connection: Weak<Connection>) {
    let mut round_trip = Duration::ZERO;
    loop {
        sleep(PROBE_INTERVAL).await;
        let (Some(pool), Some(connection)) = (pool.upgrade(), connection.upgrade()) else { return };
        if !connection.has_open_calls() {
            continue;
        }
        let mut witnesses = pool.metadata.candidates();
        witnesses.retain(|other| *other != address);
        witnesses.truncate(WITNESSES_MAX);
        if witnesses.is_empty() {
            continue;
        }
        let sent_at = Instant::now();
        tokio::select! {
            biased;
            _ = probe(pool.security.channel(Arc::clone(&connection))) => {
                round_trip = sent_at.elapsed().min(PROBE_TIMEOUT);
                continue;
            }
            () = until_unresponsive(&pool, &address, &witnesses, round_trip) => {}
        }
        tracing::debug!(%address, "node is unresponsive while others respond; closing its \
                                   connection");
        pool.quarantine(&address);
        connection.abort();
        let _ = timeout(QUARANTINE, until_reachable(&pool, &address)).await;
        pool.quarantined().remove(&address);
        return;
    }
}

/// Returns once the node at `address` misses a health check on a new connection, although another
/// node (one of `witnesses`) responds.
async fn until_unresponsive(
    pool: &Pool,
    address: &Arc<str>,
    witnesses: &[Arc<str>],
    usual: Duration,
) {
    let mut pause = PROBE_TIMEOUT;
    loop {
        sleep(pause).await;
        pause = (pause * 2).min(RECHECK_PAUSE_MAX);
        let overdue = async {
            let began = Instant::now();
            let probes = witnesses.iter().map(|witness| Box::pin(until_responsive(pool, witness)));
            select_all(probes).await;
            let mut left = PROBE_TIMEOUT.max(began.elapsed().max(usual) * ROUND_TRIPS);
            while !left.is_zero() {
                sleep(STEP).await;
                left = left.saturating_sub(STEP);
            }
        };
        tokio::select! {
            biased;
            _ = until_reachable(pool, address) => {}
            () = overdue => return,
        }
    }
}

/// Sends a health check on a new connection, retrying the connect until it succeeds. Returns true
/// if the node responds, and false if it closes the connection, for example at its connection
/// limit.
async fn until_reachable(pool: &Pool, address: &Arc<str>) -> bool {
    loop {
        match Box::pin(pool.connect(address)).await {
            Ok(channel) => return probe(channel).await,
            Err(failure) if failure.is_closed_by_node => return false,
            Err(_) => sleep(REDIAL_PAUSE).await,
        }
    }
}

async fn until_responsive(pool: &Pool, address: &Arc<str>) {
    if !until_reachable(pool, address).await {
        pending::<()>().await;
    }
}

/// Sends a gRPC health check. Returns true for any response, even an error status, and false if the
/// connection broke.
async fn probe(mut channel: Channel) -> bool {
    // The gRPC frame of an empty message.
    let body = Body::new(Full::new(Bytes::from_static(&[0; 5])));
    let request = http::Request::post("/grpc.health.v1.Health/Check")
        .version(http::Version::HTTP_2)
        .header(http::header::CONTENT_TYPE, "application/grpc")
        .header(http::header::TE, "trailers")
        .body(body)
        .expect("the path and the headers are constants");
    if poll_fn(|context| channel.poll_ready(context)).await.is_err() {
        return false;
    }
    let Ok(response) = channel.call(request).await else { return false };
    // Read the response to its end. Dropping it early would reset the HTTP/2 stream, and servers
    // limit the number of resets.
    let _ = response.into_body().collect().await;
    true
}
