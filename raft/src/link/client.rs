//! Outgoing Raft links, one to each peer: sends requests, and matches responses to them.

mod connect;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use kontiki_lock::{Mutex, RwLock};
use kontiki_proto::node::{Frame, FrameKind};
use kontiki_storage::id::NodeId;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use self::connect::clock_request;
use super::contact::{Contact, LinkState};
use super::outbox::{Outbox, Priority, RECEIPT_SESSION};
use crate::clocks::Clocks;
use crate::host::Dialer;
use crate::lease;
use crate::load::Load;
use crate::mutant::{self, Mutant};
use crate::supervisor::Supervisor;

/// Timeout for opening a connection to a peer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The error text of a request that got no response because the link is down.
pub(super) const DISCONNECTED_ERROR: &str = "not connected";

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
    pub(crate) load: Arc<Load>,
    frames_max: usize,
    message_bytes_max: usize,
    heartbeat_linger: Duration,
    connect_timeout: Duration,
    append_timeout: Duration,
    /// The time in which followers replace a leader whose link is down, even after split votes.
    election_time: Duration,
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
    /// The address of the node that relays the current connection.
    pub(super) relay_address: watch::Sender<Option<String>>,
    /// Each value is a request to reconnect through that node.
    pub(super) relay_requests: watch::Sender<NodeId>,
    /// The address that the peer advertised when it last connected to this node.
    advertised: Mutex<Option<String>>,
    connection: Mutex<Option<Connection>>,
    /// The time at which the last connection ended.
    lost_at: Mutex<Option<Instant>>,
    contact: Mutex<Contact>,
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

/// The state of a link while both of its connections are open.
struct Connection {
    control: mpsc::Sender<Frame>,
    outbox: Arc<Outbox>,
    calls: BTreeMap<u64, oneshot::Sender<Frame>>,
    streams: BTreeMap<u64, mpsc::Sender<Frame>>,
    received_at: Instant,
    /// The callers that wait for any response.
    listeners: Vec<oneshot::Sender<()>>,
}

/// A stream of AppendEntries requests on the connection to a peer.
pub(crate) struct AppendSession {
    link: Arc<Link>,
    pub(crate) id: u64,
    outbox: Arc<Outbox>,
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
            load: Load::new(options),
            frames_max: options.link_frames_max,
            message_bytes_max: options.link_message_bytes_max,
            heartbeat_linger: Duration::from_millis(options.heartbeat_linger_ms()),
            connect_timeout: CONNECT_TIMEOUT.max(Duration::from_millis(options.round_trips_ms(10))),
            append_timeout: Duration::from_millis(options.append_timeout_ms),
            election_time: Duration::from_millis(options.election_timeout_ms_max) * 6,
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
        id.clone_into(&mut self.cluster.write());
    }

    pub(crate) fn cluster(&self) -> String {
        self.cluster.read().clone()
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
        // Take the write lock, so that concurrent calls cannot store an outdated
        // `shortest_promise_ms`.
        let links = self.links.write();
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

    /// Whether heartbeats may wait for those of other shards. Late ones need that time to renew the
    /// leader lease.
    pub(super) fn may_batch_heartbeats(&self) -> bool {
        self.load.control_delay() < self.heartbeat_linger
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
        self.links.read().values().cloned().collect()
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<Arc<Link>> {
        self.links.read().get(&node).cloned()
    }

    /// Opens links to new peers, closes links to removed peers, and reconnects on address changes.
    pub(crate) fn set_peers(self: &Arc<Self>, peers: &BTreeMap<NodeId, String>) {
        if let Some(address) = peers.get(&self.own) {
            self.own_address.write().clone_from(address);
        }
        let mut links = self.links.write();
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
                        relay_address: watch::Sender::new(None),
                        relay_requests: watch::Sender::new(*node),
                        advertised: Mutex::default(),
                        connection: Mutex::new(None),
                        lost_at: Mutex::default(),
                        contact: Mutex::new(Contact::new()),
                        sessions: AtomicU64::new(RECEIPT_SESSION + 1),
                        promise_ms: AtomicU32::new(u32::MAX),
                        frames_max: self.frames_max,
                        message_bytes_max: self.message_bytes_max,
                        heartbeats: Mutex::default(),
                        heartbeat_linger: self.heartbeat_linger,
                    });
                    links.insert(*node, link.clone());
                    self.supervisor.spawn(connect::maintain(
                        self.clone(),
                        Arc::downgrade(&link),
                        link.address.subscribe(),
                    ));
                }
            }
        }
    }
}

impl Link {
    /// Returns the address to which calls for the peer are sent: its own, or its relay's.
    pub(crate) fn address(&self) -> String {
        self.relay_address.borrow().clone().unwrap_or_else(|| self.address.borrow().clone())
    }

    /// Returns the peer's address, if the link is up without a relay.
    pub(super) fn direct_address(&self) -> Option<String> {
        (self.is_up() && !self.is_relayed()).then(|| self.address.borrow().clone())
    }

    fn is_relayed(&self) -> bool {
        self.relay_address.borrow().is_some()
    }

    pub(super) fn state(&self) -> LinkState {
        LinkState { is_relayed: self.is_relayed(), ..self.contact().state(self.node) }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.connection.lock().is_some()
    }

    pub(crate) fn lost_at(&self) -> kontiki_lock::MutexGuard<'_, Option<Instant>> {
        self.lost_at.lock()
    }

    pub(super) fn advertised(&self) -> kontiki_lock::MutexGuard<'_, Option<String>> {
        self.advertised.lock()
    }

    pub(super) fn contact(&self) -> kontiki_lock::MutexGuard<'_, Contact> {
        self.contact.lock()
    }

    /// Returns how long entries have recently waited for this link; `None` while it is down.
    pub(super) fn send_delay(&self) -> Option<Duration> {
        Some(self.connection.lock().as_ref()?.outbox.wait())
    }

    fn disconnect(&self) {
        let was_relayed = self.relay_address.send_replace(None).is_some();
        self.contact().on_disconnected(was_relayed);
        // Dropping the connection's state fails all requests and streams that are waiting on it.
        if let Some(connection) = self.connection.lock().take() {
            connection.outbox.close();
        }
    }

    fn deliver(&self, frames: Vec<Frame>) {
        let mut guard = self.connection.lock();
        let Some(connection) = guard.as_mut() else { return };
        connection.received_at = Instant::now();
        for listener in connection.listeners.drain(..) {
            let _ = listener.send(());
        }
        for frame in frames {
            if frame.session == RECEIPT_SESSION {
                connection.outbox.on_receipt();
            } else if let Some(stream) = connection.streams.get(&frame.session) {
                // The channel is never full: its capacity exceeds the number of requests that may
                // be in flight.
                let _ = stream.try_send(frame);
            } else if let Some(call) = connection.calls.remove(&frame.session) {
                let _ = call.send(frame);
            }
        }
    }

    /// See [`RaftNode::responds_since`](crate::RaftNode::responds_since).
    pub(super) async fn responds_since(
        &self,
        links: &Links,
        since: Instant,
        silence_max: Duration,
    ) -> Option<bool> {
        let (listener, response) = oneshot::channel();
        let deadline = {
            let mut guard = self.connection.lock();
            let connection = guard.as_mut()?;
            let deadline = connection.received_at + silence_max;
            if connection.received_at >= since || Instant::now() >= deadline {
                return Some(connection.received_at >= since);
            }
            if connection.listeners.is_empty() {
                let session = self.sessions.fetch_add(1, Ordering::Relaxed);
                // If the queue is full, its requests will cause responses.
                let _ = connection.control.try_send(Frame { session, ..clock_request(links) });
            }
            connection.listeners.push(listener);
            deadline
        };
        Some(matches!(tokio::time::timeout_at(deadline, response).await, Ok(Ok(()))))
    }

    fn unreachable(&self, reason: &str) -> Unreachable {
        Unreachable { node: self.node, reason: reason.to_owned() }
    }

    /// Sends one request to the peer and waits for its response. Sets the frame's `session` id,
    /// which matches the two.
    pub(crate) async fn call(&self, frame: Frame) -> Result<Frame, Unreachable> {
        let (frame, frames, receiver) = self.register_call(frame)?;
        let call_guard = CallGuard { link: self, session: frame.session };
        if frame.kind != FrameKind::TransferLeader as i32 {
            frames.send(frame).await.map_err(|_| self.unreachable(DISCONNECTED_ERROR))?;
        } else if let Some(connection) = self.connection.lock().as_ref() {
            // The successor needs the entries that are queued for it, and waits only briefly.
            connection.outbox.push(frame, Priority::Client);
        }
        self.await_response(receiver, call_guard).await
    }

    /// Like [`call`](Self::call), but waits briefly so that the heartbeats of several shards are
    /// sent together.
    pub(crate) async fn send_heartbeat(
        self: &Arc<Self>,
        frame: Frame,
    ) -> Result<Frame, Unreachable> {
        let (frame, frames, receiver) = self.register_call(frame)?;
        let call_guard = CallGuard { link: self, session: frame.session };
        let first = {
            let mut heartbeats = self.heartbeats.lock();
            heartbeats.push(frame);
            heartbeats.len() == 1
        };
        if first {
            let link = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(link.heartbeat_linger).await;
                let heartbeats = std::mem::take(&mut *link.heartbeats.lock());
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
        let mut guard = self.connection.lock();
        let connection = guard.as_mut().ok_or_else(|| self.unreachable(DISCONNECTED_ERROR))?;
        connection.calls.insert(frame.session, sender);
        Ok((frame, connection.control.clone(), receiver))
    }

    async fn await_response(
        &self,
        receiver: oneshot::Receiver<Frame>,
        call_guard: CallGuard<'_>,
    ) -> Result<Frame, Unreachable> {
        let response = receiver.await.map_err(|_| self.unreachable(DISCONNECTED_ERROR))?;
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
        let mut guard = self.connection.lock();
        let connection = guard.as_mut().ok_or_else(|| self.unreachable(DISCONNECTED_ERROR))?;
        connection.streams.insert(id, sender);
        let close = Frame {
            kind: FrameKind::Close as i32,
            shard,
            from,
            to,
            session: id,
            ..Frame::default()
        };
        let outbox = Arc::clone(&connection.outbox);
        Ok(AppendSession { link: self.clone(), id, outbox, responses, close })
    }
}

impl AppendSession {
    pub(super) fn send(&self, frame: Frame, priority: Priority) -> Result<(), Unreachable> {
        let is_queued = if mutant::is(Mutant::HeartbeatsBehindEntries) {
            self.link
                .connection
                .lock()
                .as_ref()
                .is_some_and(|it| it.control.try_send(frame).is_ok())
        } else {
            self.outbox.push(frame, priority)
        };
        if is_queued { Ok(()) } else { Err(self.error(DISCONNECTED_ERROR)) }
    }

    /// See [`Outbox::drained_at`].
    pub(super) fn drained_at(&self) -> Option<Instant> {
        self.outbox.drained_at(self.close.shard)
    }

    pub(crate) fn error(&self, reason: &str) -> Unreachable {
        self.link.unreachable(reason)
    }
}

impl Drop for AppendSession {
    fn drop(&mut self) {
        if let Some(connection) = self.link.connection.lock().as_mut() {
            connection.streams.remove(&self.id);
        }
        self.outbox.push(std::mem::take(&mut self.close), Priority::Client);
    }
}

/// A guard that makes the connection forget a pending request when its caller stops waiting.
struct CallGuard<'a> {
    link: &'a Link,
    session: u64,
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        if let Some(connection) = self.link.connection.lock().as_mut() {
            connection.calls.remove(&self.session);
        }
    }
}
