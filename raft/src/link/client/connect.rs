//! Opens the control connection and the data connection to a peer, and reopens both if one fails.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join};
use futures_util::stream::{self, BoxStream, FuturesUnordered, StreamExt as _};
use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::{Frame, FrameKind, Frames, Hello};
use kontiki_storage::id::ReplicaId;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tonic::Streaming;

use super::{Connection, DISCONNECTED_ERROR, Link, Links};
use crate::clocks::POLL_INTERVAL;
use crate::host::LOOKUP_TIMEOUT;
use crate::link::outbox::Outbox;
use crate::link::{PeerChannel, VERSION, outgoing};
use crate::mutant::{self, Mutant};

/// The initial reconnect backoff.
const RETRY_MIN: Duration = Duration::from_millis(50);
/// The maximum delay between reconnect attempts. A new node waits longer than this before it
/// bootstraps a cluster, so that existing peers can reach it first.
const RETRY_MAX: Duration = Duration::from_millis(500);
/// The pause between the probes of a link that may be losing packets.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// A relay is left after this many successful probes of the direct link, one a second, because
/// another cut would pause the writes for seconds.
const REPAIR_PROBES: u32 = 10;

/// The responses of the control and of the data connection, and the queue of the latter.
type Streams = (Streaming<Frames>, Streaming<Frames>, Arc<Outbox>);

#[derive(Clone, Copy)]
enum Route<'a> {
    Direct(&'a str),
    Relay(&'a str),
}

/// Keeps the link to a peer up, until the peer is removed.
pub(super) async fn maintain(
    links: Arc<Links>,
    link: Weak<Link>,
    mut address: watch::Receiver<String>,
) {
    let (mut stalled_at, mut repaired, mut failed_relay) = (None, None, None);
    loop {
        // A change during a repair must still end the new connection.
        let target =
            if repaired.is_some() { address.borrow() } else { address.borrow_and_update() }.clone();
        let Some(link) = link.upgrade().filter(|_| !target.is_empty()) else { return };
        let (control, data, outbox) = match repaired.take() {
            Some(streams) => streams,
            None => tokio::select! {
                biased;
                _ = address.changed() => continue,
                streams = Box::pin(connect_directly(&links, &link, &target)) => streams,
                streams = Box::pin(connect_relayed(&links, &link, failed_relay.clone())) => streams,
            },
        };
        let (mut pause, mut relay_requests) = (RETRY_MIN, link.relay_requests.subscribe());
        let is_relayed = link.is_relayed();
        let reason = tokio::select! {
            biased;
            reason = receive(&link, control) => reason,
            reason = receive(&link, data) => format!("data connection: {reason}"),
            _ = address.changed() => "peer removed, or its address changed".to_owned(),
            _ = relay_requests.changed() => "the peer responds only to other nodes".to_owned(),
            () = wait_for_silence(&links, &link), if is_relayed => "no response".to_owned(),
            streams = Box::pin(connect_repaired(&links, &link, &target)), if is_relayed => {
                // The link stays up, so that forwarded calls can finish through the relay.
                outbox.close();
                repaired = Some(streams);
                continue;
            }
            () = poll_until_stalled(&links, &link, &outbox) => {
                pause = stall_pause(&links, stalled_at.replace(Instant::now()));
                "the peer responds, but receives no entries".to_owned()
            }
        };
        tracing::info!(peer = %link.node, %reason, "peer connection lost");
        failed_relay = link.relay_address.borrow().clone();
        *link.lost_at() = Some(Instant::now());
        link.disconnect();
        links.lost.send_replace(Some(link.node));
        drop(link);
        sleep(pause).await;
    }
}

/// Tries the peer's own address until it is connected.
async fn connect_directly(links: &Arc<Links>, link: &Link, address: &str) -> Streams {
    let mut wait = RETRY_MIN;
    loop {
        if !links.cluster().is_empty()
            && let Some(streams) = connect(links, link, Route::Direct(address)).await
        {
            return streams;
        }
        wait = (wait * 2).min(RETRY_MAX);
        sleep(wait).await;
    }
}

/// Tries the peers as relays after each request from now on, until one connects. If a relay has
/// just failed, the link is probably still cut, so the first round needs no request.
async fn connect_relayed(links: &Arc<Links>, link: &Link, failed: Option<String>) -> Streams {
    let (mut requests, mut requested) = (link.relay_requests.subscribe(), None::<String>);
    let mut is_due = failed.is_some();
    loop {
        if is_due {
            // A request rests on reports that are seconds old, so its relay may no longer work.
            let mut relays =
                Vec::from_iter(links.all().iter().filter_map(|it| it.direct_address()));
            relays.sort_by_key(|it| (requested.as_ref() != Some(it), failed.as_ref() == Some(it)));
            let attempts = Vec::from_iter(relays.into_iter().map(|it| try_relay(links, link, it)));
            if let Some(streams) = first_success(attempts, links.connect_timeout / 4).await {
                // Direct connections would fail only after a timeout, also those opened meanwhile.
                *link.lost_at() = Some(Instant::now());
                links.redial(&link.address.borrow());
                return streams;
            }
        }
        requests.changed().await.expect("the link has the sender");
        let relay = *requests.borrow();
        (requested, is_due) = (links.get(relay).and_then(|peer| peer.direct_address()), true);
    }
}

async fn try_relay(links: &Arc<Links>, link: &Link, address: String) -> Option<Streams> {
    timeout(links.connect_timeout * 2, connect(links, link, Route::Relay(&address))).await.ok()?
}

/// Returns the first result of the `attempts`. Each starts when an earlier one has failed, or at
/// the latest after `delay`, so that one that hangs does not block the others.
async fn first_success<T, F>(attempts: Vec<F>, delay: Duration) -> Option<T>
where
    F: Future<Output = Option<T>>,
{
    let mut running = FuturesUnordered::new();
    for attempt in attempts {
        running.push(attempt);
        if let Ok(Some(Some(value))) = timeout(delay, running.next()).await {
            return Some(value);
        }
    }
    loop {
        if let Some(value) = running.next().await? {
            return Some(value);
        }
    }
}

/// Replaces a relayed connection once the peer has accepted [`REPAIR_PROBES`] direct ones in a row.
async fn connect_repaired(links: &Arc<Links>, link: &Link, address: &str) -> Streams {
    let mut successes = 0;
    loop {
        sleep(POLL_INTERVAL).await;
        let channel =
            PeerChannel::new(links, link.node, address, links.dialer.dial_dedicated(address));
        // A request that never ends would keep its connection open.
        let probe = handshake(links, link, channel, stream::empty().boxed()).await;
        successes = if probe.is_ok() { successes + 1 } else { 0 };
        if successes >= REPAIR_PROBES
            && let Some(streams) = connect(links, link, Route::Direct(address)).await
        {
            return streams;
        }
    }
}

/// Detects the failure of a relayed link, whose keepalive pings reach only the relay.
async fn wait_for_silence(links: &Links, link: &Link) {
    while link.state().silence < links.connect_timeout * 2 {
        sleep(POLL_INTERVAL).await;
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

/// Makes one attempt to open both connections to a peer.
async fn connect(links: &Arc<Links>, link: &Link, route: Route<'_>) -> Option<Streams> {
    let (Route::Direct(address) | Route::Relay(address)) = route;
    let is_relayed = matches!(route, Route::Relay(_));
    let open = |channel, requests| {
        let mut channel = PeerChannel::new(links, link.node, address, channel);
        channel.is_relayed = is_relayed;
        handshake(links, link, channel, requests)
    };
    let (sender, frames) = mpsc::channel(link.frames_max);
    // The outbox starts after the handshakes, which would distort its first round-trip time.
    let (start, started) = oneshot::channel::<Arc<Outbox>>();
    let entries = stream::once(started).flat_map(stream::iter).flat_map(Outbox::messages);
    let handshakes = try_join(
        open(links.dialer.dial(address), outgoing(frames).boxed()),
        open(links.dialer.dial_for_entries(address), entries.boxed()),
    );
    let (control, data) = match handshakes.await {
        Ok(opened) => opened,
        Err(reason) => {
            tracing::debug!(peer = %link.node, address, is_relayed, %reason, "connect failed");
            if !is_relayed {
                // Drop the cached gRPC channel, which would stay connected to the node that just
                // rejected the handshake.
                links.redial(address);
            }
            return None;
        }
    };
    let outbox = Outbox::new(links.own, Arc::clone(&links.load));
    start.send(Arc::clone(&outbox)).ok()?;
    link.relay_address.send_replace(is_relayed.then(|| address.to_owned()));
    *link.connection.lock() = Some(Connection {
        control: sender,
        outbox: Arc::clone(&outbox),
        calls: BTreeMap::new(),
        streams: BTreeMap::new(),
        received_at: Instant::now(),
        listeners: Vec::new(),
    });
    link.contact().on_connected();
    tracing::info!(peer = %link.node, address, is_relayed, "peer connection established");
    Some((control, data, outbox))
}

/// Opens a stream that sends `requests`. Returns the responses that follow the peer's handshake.
async fn handshake(
    links: &Links,
    link: &Link,
    channel: PeerChannel,
    requests: BoxStream<'static, Frames>,
) -> Result<Streaming<Frames>, String> {
    let sent_at = Instant::now();
    let hello = Hello {
        version: VERSION,
        cluster_id: links.cluster(),
        from_node: links.own.0,
        to_node: link.node.0,
        promise_ms: links.promise_ms,
        peer_address: links.own_address.read().clone(),
        is_relayed: channel.is_relayed,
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
    Ok(responses)
}

/// Polls a peer's clock, and returns if the data connection delivers nothing meanwhile. It counts
/// responses instead of time, so a peer that is slow on both connections does not count as stalled.
async fn poll_until_stalled(links: &Links, link: &Link, outbox: &Outbox) {
    let polls_max = stalled_polls(links) as usize;
    loop {
        probe_until(links, link, Instant::now() + POLL_INTERVAL).await;
        let sent_at = Instant::now();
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

pub(super) fn clock_request(links: &Links) -> Frame {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the result of attempts with these durations and results, and the milliseconds that
    /// have passed on the paused clock.
    async fn race(attempts: &[(u64, Option<u32>)]) -> (Option<u32>, u128) {
        let attempt = |(ms, result): (u64, Option<u32>)| async move {
            sleep(Duration::from_millis(ms)).await;
            result
        };
        let (attempts, started) = (attempts.iter().copied().map(attempt).collect(), Instant::now());
        let result = first_success(attempts, Duration::from_millis(500)).await;
        (result, started.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_relay_that_hangs_or_refuses_does_not_block_the_next_one() {
        assert_eq!(race(&[(100, Some(1)), (1, Some(2))]).await, (Some(1), 100));
        assert_eq!(race(&[(4_000, None), (10, None), (10, Some(3))]).await, (Some(3), 520));
        assert_eq!(race(&[(900, Some(1)), (10, None)]).await, (Some(1), 900));
        assert_eq!(race(&[(4_000, None), (10, None)]).await, (None, 4_000));
    }
}
