//! Fails the calls of a connection whose node is unresponsive, long before the keepalive would.
//!
//! A short keepalive would also break healthy connections: its ping waits behind queued data, and
//! its timer runs while this process is stalled. Here, a late health check only triggers a second
//! one on a new connection. The node counts as unresponsive if it misses that one too, while
//! another node responds.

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
/// The last wait for a health check is split into sleeps of this length, so that a pause of this
/// process counts as only one sleep.
const STEP: Duration = Duration::from_millis(100);
/// Maximum interval between health checks on new connections, which doubles while they succeed.
/// They can go on for long: the check on the original connection waits while it is at its HTTP/2
/// stream limit.
const RECHECK_PAUSE_MAX: Duration = Duration::from_secs(16);
const REDIAL_PAUSE: Duration = Duration::from_millis(500);
/// Number of other nodes that get a health check when one node seems unresponsive. In a five-node
/// cluster with a healthy majority, any three nodes include a healthy one.
const WITNESSES_MAX: usize = 3;

/// Runs until the connection is dropped or aborted.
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

/// Returns once the node has failed a health check on a new connection while one of the `witnesses`
/// (other nodes) responded.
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

/// Reconnects until it can send a health check, and returns whether the node responded. Returns
/// false if the node closes the connection, as it does at its connection limit.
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
    // Dropping an unfinished response would reset its stream, and servers limit resets.
    let _ = response.into_body().collect().await;
    true
}
