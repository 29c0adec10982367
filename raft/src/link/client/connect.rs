//! Opens the control connection and the data connection to a peer, and reopens both if one fails.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::{Frame, FrameKind, Frames, Hello};
use kontiki_storage::id::ReplicaId;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tonic::Streaming;
use tonic::transport::Channel;

use super::{Connection, DISCONNECTED_ERROR, Link, Links};
use crate::clocks::POLL_INTERVAL;
use crate::host::LOOKUP_TIMEOUT;
use crate::link::outbox::Outbox;
use crate::link::{VERSION, outgoing};
use crate::mutant::{self, Mutant};

/// The initial reconnect backoff.
const RETRY_MIN: Duration = Duration::from_millis(50);
/// The maximum delay between reconnect attempts. A new node waits longer than this before it
/// bootstraps a cluster, so that existing peers can reach it first.
const RETRY_MAX: Duration = Duration::from_millis(500);
/// The pause between the probes of a link that may be losing packets.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// Keeps the link to a peer up, until the peer is removed.
pub(super) async fn maintain(
    links: Arc<Links>,
    link: Weak<Link>,
    mut address: watch::Receiver<String>,
) {
    let (mut wait, mut stalled_at) = (RETRY_MIN, None);
    loop {
        let target = address.borrow_and_update().clone();
        let Some(link) = link.upgrade().filter(|_| !target.is_empty()) else { return };
        if !links.cluster().is_empty() {
            match Box::pin(connect(&links, &link, &target)).await {
                Ok((control, data, outbox)) => {
                    wait = RETRY_MIN;
                    let reason = tokio::select! {
                        biased;
                        reason = receive(&link, control) => reason,
                        reason = receive(&link, data) => format!("data connection: {reason}"),
                        _ = address.changed() => "peer removed, or its address changed".to_owned(),
                        () = poll_until_stalled(&links, &link, &outbox) => {
                            wait = stall_pause(&links, stalled_at.replace(Instant::now()));
                            "the peer responds, but receives no entries".to_owned()
                        }
                    };
                    tracing::info!(peer = %link.node, %reason, "peer connection lost");
                    *link.lost_at() = Some(Instant::now());
                    link.disconnect();
                    links.lost.send_replace(Some(link.node));
                }
                Err(reason) => {
                    tracing::debug!(peer = %link.node, %target, %reason, "connect failed");
                    // Drop the cached gRPC channel, which would stay connected to the node that
                    // just rejected the handshake.
                    links.redial(&target);
                }
            }
        }
        drop(link);
        sleep(wait).await;
        wait = (wait * 2).min(RETRY_MAX);
    }
}

/// Returns how long a link stays down after its data connection has stalled. The next one may stall
/// too, so the followers need this time without heartbeats to elect another leader.
fn stall_pause(links: &Links, previous_stall: Option<Instant>) -> Duration {
    let pause = links.election_time + POLL_INTERVAL;
    // Links that stall in turn are down together only if each is down for longer than it is up.
    let long_pause = pause + POLL_INTERVAL * stalled_polls(links);
    if previous_stall.is_some_and(|at| at.elapsed() < long_pause * 3) { long_pause } else { pause }
}

/// Returns the number of clock polls after which a silent data connection counts as stalled.
fn stalled_polls(links: &Links) -> u32 {
    links.append_timeout.div_duration_f64(POLL_INTERVAL).max(3.0) as u32
}

/// Connects to a peer. Returns the responses of the control and of the data connection.
async fn connect(
    links: &Links,
    link: &Link,
    address: &str,
) -> Result<(Streaming<Frames>, Streaming<Frames>, Arc<Outbox>), String> {
    let (sender, frames) = mpsc::channel(link.frames_max);
    // The outbox starts after the handshakes, which would distort its first round-trip time.
    let (start, started) = oneshot::channel::<Arc<Outbox>>();
    let entries = stream::once(started).flat_map(stream::iter).flat_map(Outbox::messages);
    let ((control, hello), (data, _)) = try_join(
        handshake(links, link, links.dialer.dial(address), outgoing(None, frames).boxed()),
        handshake(links, link, links.dialer.dial_for_entries(address), entries.boxed()),
    )
    .await?;
    let outbox = Outbox::new(links.own, Arc::clone(&links.load), hello.accepts_fragments);
    start.send(Arc::clone(&outbox)).map_err(|_| "closed by the peer")?;
    *link.lock() = Some(Connection {
        control: sender,
        outbox: Arc::clone(&outbox),
        calls: BTreeMap::new(),
        streams: BTreeMap::new(),
    });
    link.contact().on_connected();
    tracing::info!(peer = %link.node, address, "peer connection established");
    Ok((control, data, outbox))
}

/// Opens a stream that sends `requests`. Returns its responses, and the peer's handshake.
async fn handshake(
    links: &Links,
    link: &Link,
    channel: Channel,
    requests: BoxStream<'static, Frames>,
) -> Result<(Streaming<Frames>, Hello), String> {
    let sent_at = Instant::now();
    let hello = Hello {
        version: VERSION,
        cluster_id: links.cluster(),
        from_node: links.own.0,
        to_node: link.node.0,
        promise_ms: links.promise_ms,
        peer_address: links.own_address.read().expect("nothing panics under this lock").clone(),
        ..Hello::default()
    };
    let mut client = RaftClient::new(channel)
        .max_decoding_message_size(link.message_bytes_max)
        .max_encoding_message_size(link.message_bytes_max);
    let first = Frames { hello: Some(hello), frames: Vec::new() };
    let call: BoxFuture<'_, _> = Box::pin(client.link(stream::iter([first]).chain(requests)));
    let response = timeout(LOOKUP_TIMEOUT + links.connect_timeout, call)
        .await
        .map_err(|_| "connection timed out".to_owned())?
        .map_err(|status| status.message().to_owned())?;
    let mut responses = response.into_inner();
    // Wait for the peer's handshake, which confirms that this address belongs to the expected node.
    let first = timeout(links.connect_timeout, responses.message())
        .await
        .map_err(|_| "handshake timed out".to_owned())?
        .map_err(|status| status.message().to_owned())?;
    let hello = first.and_then(|frames| frames.hello).ok_or("peer sent no handshake")?;
    links.set_peer_promise(link, hello.promise_ms);
    // Record the peer's clock reading before votes can use this connection. A newly elected leader
    // then knows the clocks of a quorum.
    if let Some(clock) = hello.clock {
        links.clocks.record_reading(link.node, sent_at, clock);
    }
    Ok((responses, hello))
}

/// Polls a peer's clock, and returns if the data connection delivers nothing meanwhile. It counts
/// responses instead of time, so a peer that is slow on both connections does not count as stalled.
async fn poll_until_stalled(links: &Links, link: &Link, outbox: &Outbox) {
    let polls_max = stalled_polls(links) as usize;
    loop {
        probe_until(links, link, Instant::now() + POLL_INTERVAL).await;
        let sent_at = Instant::now();
        // The oldest release responds with an error.
        let response = link.call(clock_request(links)).await;
        links.load.record_control(sent_at.elapsed());
        if !response.as_ref().is_err_and(|error| error.reason == DISCONNECTED_ERROR) {
            link.contact().on_response(sent_at.elapsed());
        }
        if let Ok(Frame { clock: Some(clock), .. }) = response {
            links.clocks.record_reading(link.node, sent_at, clock);
        }
        if outbox.tick() >= polls_max && !mutant::is(Mutant::LeadWithoutReplication) {
            return;
        }
    }
}

/// Waits until `deadline`, and meanwhile measures more round trips if the link may be lossy.
async fn probe_until(links: &Links, link: &Link, deadline: Instant) {
    while link.contact().needs_probes() && Instant::now() + PROBE_INTERVAL < deadline {
        sleep(PROBE_INTERVAL).await;
        let sent_at = Instant::now();
        // Only the duration matters, and the next poll measures the rest of a long one.
        let _ = timeout_at(deadline, link.call(clock_request(links))).await;
        // Among so many round trips, some include a pause of this node.
        link.contact().on_probe(sent_at.elapsed().saturating_sub(links.load.scheduling_delay()));
    }
    sleep_until(deadline).await;
}

fn clock_request(links: &Links) -> Frame {
    let (kind, from) = (FrameKind::Clock as i32, ReplicaId::new(links.own, 0).0);
    Frame { kind, from, ..Frame::default() }
}

/// Delivers the responses of one connection, and returns why it has ended.
async fn receive(link: &Link, mut responses: Streaming<Frames>) -> String {
    loop {
        match responses.message().await {
            Ok(Some(frames)) => link.deliver(frames.frames),
            Ok(None) => return "closed by the peer".to_owned(),
            Err(status) => return status.message().to_owned(),
        }
    }
}
