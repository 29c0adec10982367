//! Outgoing Raft connections: keeps one stream open to each peer, and matches responses to
//! requests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use kontiki_proto::node::raft_client::RaftClient;
use kontiki_proto::node::{Frame, FrameKind, Frames, Hello};
use kontiki_storage::id::{NodeId, ReplicaId};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tonic::Streaming;

use crate::clocks::{self, Clocks};
use crate::host::{Dialer, LOOKUP_TIMEOUT};
use crate::lease;
use crate::mutant::{self, Mutant};
use crate::supervisor::Supervisor;

/// The initial reconnect backoff.
const RETRY_MIN: Duration = Duration::from_millis(50);
/// The maximum delay between reconnect attempts. A new node waits longer than this before it
/// bootstraps a cluster, so that existing peers can reach it first.
const RETRY_MAX: Duration = Duration::from_millis(500);
/// Older releases do not report how long they refuse to vote after responding to a leader, so this
/// value is assumed. It limits the leader lease: too high a value would allow stale reads.
const LEGACY_PROMISE_MS: u32 = 300;
/// Timeout for opening a connection to a peer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of recent round-trip measurements to keep. Their minimum is used, which ignores temporary
/// delays.
const ROUND_TRIP_SAMPLES: usize = 4;

/// A peer is currently unreachable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("node {node} is unreachable: {reason}")]
pub(crate) struct Unreachable {
    pub(crate) node: NodeId,
    pub(crate) reason: String,
}

/// A node's outgoing Raft connections, one to each peer.
pub(crate) struct Links {
    own: NodeId,
    own_address: RwLock<String>,
    supervisor: Supervisor,
    cluster: RwLock<String>,
    dialer: Arc<dyn Dialer>,
    clocks: Arc<Clocks>,
    frames_max: usize,
    message_bytes_max: usize,
    heartbeat_linger: Duration,
    connect_timeout: Duration,
    /// The time for which this node refuses to vote after responding to a leader; see
    /// [`crate::lease`].
    promise_ms: u32,
    /// The shortest time for which any node refuses to vote after responding to a leader. The
    /// leader lease is derived from it.
    shortest_promise_ms: AtomicU64,
    links: RwLock<BTreeMap<NodeId, Arc<Link>>>,
    /// Announces the peer to which a connection was most recently lost.
    lost: watch::Sender<Option<NodeId>>,
}

/// The outgoing link to one peer.
pub(crate) struct Link {
    pub(crate) node: NodeId,
    address: watch::Sender<String>,
    /// The address that the peer advertised when it last connected to this node.
    advertised: Mutex<Option<String>>,
    connection: Mutex<Option<Connection>>,
    /// The time at which the last connection ended.
    lost_at: Mutex<Option<Instant>>,
    sessions: AtomicU64,
    /// The time for which the peer refuses to vote after responding to a leader; `u32::MAX` until
    /// the peer has reported it.
    promise_ms: AtomicU32,
    frames_max: usize,
    pub(crate) message_bytes_max: usize,
    /// Buffered heartbeats of all shards, to be sent in one batch.
    heartbeats: Mutex<Vec<Frame>>,
    heartbeat_linger: Duration,
}

struct Connection {
    frames: mpsc::Sender<Frame>,
    calls: BTreeMap<u64, oneshot::Sender<Frame>>,
    streams: BTreeMap<u64, mpsc::Sender<Frame>>,
    round_trips: VecDeque<Duration>,
}

/// A stream of AppendEntries requests on the connection to a peer.
pub(crate) struct AppendSession {
    link: Arc<Link>,
    pub(crate) id: u64,
    frames: mpsc::Sender<Frame>,
    pub(crate) responses: mpsc::Receiver<Frame>,
    close: Frame,
}

impl Links {
    pub(crate) fn new(
        own: NodeId,
        dialer: Arc<dyn Dialer>,
        clocks: Arc<Clocks>,
        supervisor: Supervisor,
        options: &crate::Options,
    ) -> Arc<Self> {
        Arc::new(Self {
            own,
            own_address: RwLock::default(),
            supervisor,
            cluster: RwLock::default(),
            dialer,
            clocks,
            frames_max: options.link_frames_max,
            message_bytes_max: options.link_message_bytes_max,
            heartbeat_linger: Duration::from_millis(options.heartbeat_linger_ms()),
            connect_timeout: CONNECT_TIMEOUT.max(Duration::from_millis(options.round_trips_ms(10))),
            promise_ms: u32::try_from(options.promise_ms()).unwrap_or(u32::MAX),
            shortest_promise_ms: AtomicU64::new(options.promise_ms()),
            links: RwLock::default(),
            lost: watch::channel(None).0,
        })
    }

    /// Subscribes to notifications of lost peer connections. A slow receiver may miss one; the
    /// shards led by that peer then fail over after the normal election timeout.
    pub(crate) fn watch_lost(&self) -> watch::Receiver<Option<NodeId>> {
        self.lost.subscribe()
    }

    /// Sets this node's cluster id. Connections to peers are opened only after it is set.
    pub(crate) fn set_cluster(&self, id: &str) {
        id.clone_into(&mut self.cluster.write().expect("nothing panics under this lock"));
    }

    pub(crate) fn cluster(&self) -> String {
        self.cluster.read().expect("nothing panics under this lock").clone()
    }

    /// Returns the time for which this node refuses to vote after responding to a leader.
    pub(crate) fn promise_ms(&self) -> u32 {
        self.promise_ms
    }

    /// Returns the duration of a leader lease. It is derived from how long nodes refuse to vote
    /// after responding to a leader, using the shortest such time.
    pub(crate) fn lease(&self) -> Duration {
        lease::lease_for(self.shortest_promise_ms.load(Ordering::SeqCst))
    }

    /// Records how long a peer refuses to vote after responding to a leader, which limits the
    /// leader lease. Called before any Raft response from that peer is handled.
    pub(crate) fn set_peer_promise(&self, link: &Link, promise_ms: u32) {
        let promise_ms = if promise_ms == 0 { LEGACY_PROMISE_MS } else { promise_ms };
        // Take the write lock, so that concurrent calls cannot store an outdated
        // `shortest_promise_ms`.
        let links = self.links.write().expect("nothing panics under this lock");
        link.promise_ms.store(promise_ms, Ordering::SeqCst);
        let peers = links.values().map(|link| link.promise_ms.load(Ordering::SeqCst));
        let shortest = peers.chain([self.promise_ms]).min().unwrap_or_default();
        self.shortest_promise_ms.store(u64::from(shortest), Ordering::SeqCst);
    }

    /// Returns the longest time for which any connected peer refuses to vote after responding to a
    /// leader.
    pub(super) fn longest_promise(&self) -> Duration {
        let connected = self.all().into_iter().filter(|link| link.is_up());
        let longest = connected.map(|link| link.promise_ms.load(Ordering::SeqCst)).max();
        Duration::from_millis(longest.unwrap_or_default().into())
    }

    pub(crate) fn dialer(&self) -> &Arc<dyn Dialer> {
        &self.dialer
    }

    /// Makes the next call to `address` use a new DNS lookup and connection.
    pub(super) fn redial(&self, address: &str) {
        if !mutant::is(Mutant::KeepWrongConnection) {
            self.dialer.evict(address);
        }
    }

    pub(super) fn all(&self) -> Vec<Arc<Link>> {
        self.links.read().expect("nothing panics under this lock").values().cloned().collect()
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<Arc<Link>> {
        self.links.read().expect("nothing panics under this lock").get(&node).cloned()
    }

    /// Opens links to new peers, closes links to removed peers, and reconnects on address changes.
    pub(crate) fn set_peers(self: &Arc<Self>, peers: &BTreeMap<NodeId, String>) {
        if let Some(address) = peers.get(&self.own) {
            self.own_address.write().expect("nothing panics under this lock").clone_from(address);
        }
        let mut links = self.links.write().expect("nothing panics under this lock");
        links.retain(|node, link| {
            let is_member = peers.contains_key(node);
            if !is_member {
                // An empty address tells the task that maintains this peer's connection to exit.
                link.address.send_replace(String::new());
            }
            is_member
        });
        for (node, address) in peers.iter().filter(|(node, _)| **node != self.own) {
            match links.get(node) {
                Some(link) => {
                    link.address.send_if_modified(|known| {
                        let moved = known != address;
                        address.clone_into(known);
                        moved
                    });
                }
                None => {
                    let link = Arc::new(Link {
                        node: *node,
                        address: watch::channel(address.clone()).0,
                        advertised: Mutex::default(),
                        connection: Mutex::new(None),
                        lost_at: Mutex::default(),
                        sessions: AtomicU64::new(1),
                        promise_ms: AtomicU32::new(u32::MAX),
                        frames_max: self.frames_max,
                        message_bytes_max: self.message_bytes_max,
                        heartbeats: Mutex::default(),
                        heartbeat_linger: self.heartbeat_linger,
                    });
                    links.insert(*node, link.clone());
                    self.supervisor.spawn(maintain_link(
                        self.clone(),
                        Arc::downgrade(&link),
                        link.address.subscribe(),
                    ));
                }
            }
        }
    }
}

/// Keeps the connection to a peer open, reconnecting as needed, until the peer is removed.
async fn maintain_link(
    links: Arc<Links>,
    link: std::sync::Weak<Link>,
    mut address: watch::Receiver<String>,
) {
    let mut wait = RETRY_MIN;
    loop {
        let target = address.borrow_and_update().clone();
        if target.is_empty() {
            return;
        }
        {
            let Some(link) = link.upgrade() else { return };
            let cluster = links.cluster();
            if !cluster.is_empty() {
                match connect(&links, &link, &target, cluster).await {
                    Ok((responses, has_clock)) => {
                        wait = RETRY_MIN;
                        let received = receive(&link, responses, &mut address);
                        let reason = tokio::select! {
                            biased;
                            reason = received => reason,
                            () = poll_clock(&links, &link), if has_clock => String::new(),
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
                link.disconnect();
            }
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(RETRY_MAX);
    }
}

/// Connects to a peer. Returns its response stream, and whether it can be asked for its clock's
/// time.
async fn connect(
    links: &Links,
    link: &Arc<Link>,
    address: &str,
    cluster_id: String,
) -> Result<(Streaming<Frames>, bool), String> {
    let (sender, frames) = mpsc::channel(link.frames_max);
    let sent_at = Instant::now();
    let hello = Hello {
        version: super::VERSION,
        cluster_id,
        from_node: links.own.0,
        to_node: link.node.0,
        promise_ms: links.promise_ms,
        clock: None,
        peer_address: links.own_address.read().expect("nothing panics under this lock").clone(),
    };
    let mut client = RaftClient::new(links.dialer.dial(address))
        .max_decoding_message_size(link.message_bytes_max)
        .max_encoding_message_size(link.message_bytes_max);
    let call = client.link(super::outgoing(Some(hello), frames));
    let response = tokio::time::timeout(LOOKUP_TIMEOUT + links.connect_timeout, call)
        .await
        .map_err(|_| "connection timed out".to_owned())?
        .map_err(|status| status.message().to_owned())?;
    let mut responses = response.into_inner();
    // Wait for the peer's handshake, which confirms that this address belongs to the expected node.
    let handshake = tokio::time::timeout(links.connect_timeout, responses.message())
        .await
        .map_err(|_| "handshake timed out".to_owned())?
        .map_err(|status| status.message().to_owned())?;
    let peer_hello = handshake.and_then(|frames| frames.hello).ok_or("peer sent no handshake")?;
    links.set_peer_promise(link, peer_hello.promise_ms);
    // Record the peer's clock reading before votes can use this connection. A newly elected leader
    // then knows the clocks of a quorum.
    if let Some(clock) = peer_hello.clock {
        links.clocks.record_reading(link.node, sent_at, clock);
    }
    let connection = Connection {
        frames: sender,
        calls: BTreeMap::new(),
        streams: BTreeMap::new(),
        round_trips: VecDeque::new(),
    };
    *link.lock() = Some(connection);
    tracing::info!(peer = %link.node, address, "peer connection established");
    Ok((responses, peer_hello.clock.is_some()))
}

/// Polls a peer's clock forever. The caller drops the future when the link is lost.
async fn poll_clock(links: &Links, link: &Link) {
    loop {
        tokio::time::sleep(clocks::POLL_INTERVAL).await;
        let frame = Frame {
            kind: FrameKind::Clock as i32,
            from: ReplicaId::new(links.own, 0).0,
            ..Frame::default()
        };
        let sent_at = Instant::now();
        if let Ok(Frame { clock: Some(clock), .. }) = link.call(frame).await {
            link.record_round_trip(sent_at.elapsed());
            links.clocks.record_reading(link.node, sent_at, clock);
        }
    }
}

async fn receive(
    link: &Arc<Link>,
    mut responses: Streaming<Frames>,
    address: &mut watch::Receiver<String>,
) -> String {
    loop {
        tokio::select! {
            biased;
            message = responses.message() => match message {
                Ok(Some(frames)) => link.deliver(frames.frames),
                Ok(None) => return "closed by the peer".to_owned(),
                Err(status) => return status.message().to_owned(),
            },
            changed = address.changed() => {
                let moved = changed.is_ok() && !address.borrow().is_empty();
                let reason = if moved { "peer address changed" } else { "peer removed" };
                return reason.to_owned();
            }
        }
    }
}

impl Link {
    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Connection>> {
        self.connection.lock().expect("nothing panics under this lock")
    }

    pub(crate) fn address(&self) -> String {
        self.address.borrow().clone()
    }

    pub(crate) fn is_up(&self) -> bool {
        self.lock().is_some()
    }

    pub(crate) fn lost_at(&self) -> std::sync::MutexGuard<'_, Option<Instant>> {
        self.lost_at.lock().expect("nothing panics under this lock")
    }

    pub(super) fn advertised(&self) -> std::sync::MutexGuard<'_, Option<String>> {
        self.advertised.lock().expect("nothing panics under this lock")
    }

    /// Returns the recent round-trip time; `None` until the connection has enough samples.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        let guard = self.lock();
        let samples = &guard.as_ref()?.round_trips;
        samples.iter().min().copied().filter(|_| samples.len() == ROUND_TRIP_SAMPLES)
    }

    fn record_round_trip(&self, time: Duration) {
        if let Some(connection) = self.lock().as_mut() {
            connection.round_trips.truncate(ROUND_TRIP_SAMPLES - 1);
            connection.round_trips.push_front(time);
        }
    }

    fn disconnect(&self) {
        // Dropping the connection's state fails all requests and streams that are waiting on it.
        drop(self.lock().take());
    }

    fn deliver(&self, frames: Vec<Frame>) {
        let mut guard = self.lock();
        let Some(connection) = guard.as_mut() else { return };
        for frame in frames {
            if let Some(stream) = connection.streams.get(&frame.session) {
                // The channel is never full: its capacity exceeds the number of requests that may
                // be in flight.
                let _ = stream.try_send(frame);
            } else if let Some(call) = connection.calls.remove(&frame.session) {
                let _ = call.send(frame);
            }
        }
    }

    fn unreachable(&self, reason: &str) -> Unreachable {
        Unreachable { node: self.node, reason: reason.to_owned() }
    }

    /// Sends one request to the peer and waits for its response. Sets the frame's `session` id,
    /// which matches the two.
    pub(crate) async fn call(&self, frame: Frame) -> Result<Frame, Unreachable> {
        let (frame, frames, receiver) = self.register_call(frame)?;
        let call_guard = CallGuard { link: self, session: frame.session };
        frames.send(frame).await.map_err(|_| self.unreachable("connection lost"))?;
        self.await_response(receiver, call_guard).await
    }

    /// Like [`call`](Self::call), but waits briefly so that the heartbeats of several shards are
    /// sent together.
    pub(crate) async fn send_heartbeat(
        self: &Arc<Self>,
        frame: Frame,
    ) -> Result<Frame, Unreachable> {
        if self.heartbeat_linger.is_zero() {
            return self.call(frame).await;
        }
        let (frame, frames, receiver) = self.register_call(frame)?;
        let call_guard = CallGuard { link: self, session: frame.session };
        let first = {
            let mut heartbeats = self.heartbeats.lock().expect("nothing panics under this lock");
            heartbeats.push(frame);
            heartbeats.len() == 1
        };
        if first {
            let link = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(link.heartbeat_linger).await;
                let heartbeats = std::mem::take(
                    &mut *link.heartbeats.lock().expect("nothing panics under this lock"),
                );
                for frame in heartbeats {
                    // A send error is ignored: it means that the connection closed, which already
                    // fails the waiting caller.
                    let _ = frames.send(frame).await;
                }
            });
        }
        self.await_response(receiver, call_guard).await
    }

    fn register_call(
        &self,
        mut frame: Frame,
    ) -> Result<(Frame, mpsc::Sender<Frame>, oneshot::Receiver<Frame>), Unreachable> {
        frame.session = self.sessions.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = oneshot::channel();
        let mut guard = self.lock();
        let connection = guard.as_mut().ok_or_else(|| self.unreachable("not connected"))?;
        connection.calls.insert(frame.session, sender);
        Ok((frame, connection.frames.clone(), receiver))
    }

    async fn await_response(
        &self,
        receiver: oneshot::Receiver<Frame>,
        call_guard: CallGuard<'_>,
    ) -> Result<Frame, Unreachable> {
        let response = receiver.await.map_err(|_| self.unreachable("connection lost"))?;
        drop(call_guard);
        if response.kind == FrameKind::Error as i32 {
            return Err(self.unreachable(&String::from_utf8_lossy(&response.body)));
        }
        Ok(response)
    }

    /// Opens an AppendEntries stream that buffers up to `window` responses.
    pub(crate) fn open(
        self: &Arc<Self>,
        shard: u32,
        from: u64,
        to: u64,
        window: usize,
    ) -> Result<AppendSession, Unreachable> {
        let id = self.sessions.fetch_add(1, Ordering::Relaxed);
        let (sender, responses) = mpsc::channel(window + 1);
        let mut guard = self.lock();
        let connection = guard.as_mut().ok_or_else(|| self.unreachable("not connected"))?;
        connection.streams.insert(id, sender);
        let close = Frame {
            kind: FrameKind::Close as i32,
            shard,
            from,
            to,
            session: id,
            ..Frame::default()
        };
        let frames = connection.frames.clone();
        Ok(AppendSession { link: self.clone(), id, frames, responses, close })
    }
}

impl AppendSession {
    pub(crate) async fn send(&self, frame: Frame) -> Result<(), Unreachable> {
        let sent = self.frames.send(frame).await;
        sent.map_err(|_| self.link.unreachable("connection lost"))
    }

    pub(crate) fn error(&self, reason: &str) -> Unreachable {
        self.link.unreachable(reason)
    }
}

impl Drop for AppendSession {
    fn drop(&mut self) {
        if let Some(connection) = self.link.lock().as_mut() {
            connection.streams.remove(&self.id);
        }
        // If the send buffer is full, the close frame is dropped; the peer then closes this stream
        // when the connection ends.
        let _ = self.frames.try_send(std::mem::take(&mut self.close));
    }
}

/// A guard that makes the connection forget a pending request when its caller stops waiting.
struct CallGuard<'a> {
    link: &'a Link,
    session: u64,
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        if let Some(connection) = self.link.lock().as_mut() {
            connection.calls.remove(&self.session);
        }
    }
}
