//! Forwards the proposals of one shard to its leader over a stream. Responses may arrive out of
//! order.
//!
//! The stream takes a proposal from the window only when the connection has room for it. On a slow
//! link, the backlog can therefore still be canceled, or sent to another leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use kontiki_base::Budget;
use kontiki_lock::Mutex;
use kontiki_proto::node::{ProposeRequest, ProposeResponse, propose_request};
use kontiki_raft::CommitTime;
use kontiki_raft::batching::wake_after_batch;
use kontiki_state::queue::ConsumerWakeup;
use kontiki_storage::id::NodeId;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::Router;
use super::connections::Connection;
use super::pipeline::Pipeline;
use super::window::{Proposal, Window};

/// The number of connections to one node over which the shards are spread. Streams on the same
/// connection take turns, but wait for each other's bytes in the socket.
const CONNECTIONS_MAX: u32 = 8;

/// The connections and limits that the streams to each node share.
#[derive(Default)]
pub(super) struct Peers(Mutex<BTreeMap<NodeId, Peer>>);

struct Peer {
    requests: Arc<Budget>,
    bytes: Arc<Budget>,
    connections: BTreeMap<u32, Arc<PeerConnection>>,
}

struct PeerConnection {
    node: NodeId,
    connection: Connection,
    created: Instant,
}

impl PeerConnection {
    /// The connection's own keepalive must tolerate a full link, so the control connection detects
    /// a network failure much earlier.
    fn is_lost(&self, router: &Router) -> bool {
        let since_lost = router.0.raft.since_link_lost(self.node);
        self.connection.is_misdirected.load(Ordering::Relaxed)
            || since_lost.is_some_and(|it| it < self.created.elapsed())
    }

    fn is_usable(&self, router: &Router) -> bool {
        !self.is_lost(router)
            && router.peer_address(self.node).is_some_and(|it| it == self.connection.address)
    }
}

/// A pipeline's handle of its stream, which ends when this is dropped.
pub(super) struct Link {
    stream: Arc<Stream>,
    requests: Arc<Budget>,
    bytes: Arc<Budget>,
}

struct Stream {
    peer: Arc<PeerConnection>,
    /// Set when the peer has accepted the stream. Nothing is sent earlier, so nothing was applied
    /// if that fails.
    is_accepted: AtomicBool,
    /// Set under the pipeline's lock when the [`Link`] is dropped.
    is_closed: AtomicBool,
    closed: Notify,
    sender: AtomicWaker,
}

impl Link {
    /// Starts to open a stream. Returns `None` if the node's address is unknown.
    pub(super) fn open(router: &Router, pipeline: &Arc<Pipeline>, node: NodeId) -> Option<Self> {
        let (address, options) = (router.peer_address(node)?, &router.0.options);
        let mut peers = router.0.peers.0.lock();
        let Peer { requests, bytes, connections } = peers.entry(node).or_insert_with(|| Peer {
            requests: Budget::new(options.forward_requests_max),
            bytes: Budget::new(options.forward_bytes_max),
            connections: BTreeMap::new(),
        });
        connections.retain(|_, it| it.is_usable(router));
        let peer = connections.entry(pipeline.shard.0 % CONNECTIONS_MAX).or_insert_with(|| {
            let channel = router.0.dialer.dial_dedicated(&address);
            let connection = Connection { address, channel, is_misdirected: Arc::default() };
            Arc::new(PeerConnection { node, connection, created: Instant::now() })
        });
        let stream = Arc::new(Stream {
            peer: Arc::clone(peer),
            is_accepted: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            closed: Notify::new(),
            sender: AtomicWaker::new(),
        });
        let task = Arc::clone(&stream).run(router.clone(), Arc::clone(pipeline));
        router.0.supervisor.spawn("proposal stream", task);
        Some(Self { stream, requests: Arc::clone(requests), bytes: Arc::clone(bytes) })
    }

    pub(super) fn is_usable(&self, router: &Router) -> bool {
        self.stream.peer.is_usable(router)
    }

    /// Whether the proposals in flight can still be answered, although the address has changed.
    pub(super) fn can_drain(&self, router: &Router) -> bool {
        let Stream { peer, is_accepted, .. } = &*self.stream;
        is_accepted.load(Ordering::Acquire)
            && !peer.is_lost(router)
            && router.0.raft.reachable(peer.node)
    }

    pub(super) fn is_half_free(&self) -> bool {
        self.requests.is_half_free() && self.bytes.is_half_free()
    }

    /// Adds a proposal to the round, or fails it as throttled.
    pub(super) fn send(&self, router: &Router, window: &mut Window, mut proposal: Proposal) {
        let (options, bytes) = (&router.0.options, proposal.request.bytes());
        proposal.shares = [self.bytes.try_reserve(bytes), self.requests.try_reserve(1)];
        let (limit_name, limit) = match proposal.shares {
            [None, _] => ("broker.route.forward_bytes_max", options.forward_bytes_max),
            [_, None] => ("broker.route.forward_requests_max", options.forward_requests_max),
            [Some(_), Some(_)] => {
                window.unsent.push_back(proposal);
                return self.stream.sender.take().into_iter().for_each(wake_after_batch);
            }
        };
        window.resolve(proposal, Err(router.throttled(limit_name, limit)));
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.stream.is_closed.store(true, Ordering::Release);
        self.stream.closed.notify_one();
        self.stream.sender.wake();
    }
}

impl Stream {
    async fn run(self: Arc<Self>, router: Router, pipeline: Arc<Pipeline>) {
        let ended = tokio::select! {
            biased;
            ended = self.forward(&router, &pipeline) => ended,
            () = self.closed.notified() => return,
        };
        let reason = ended.as_ref().map_or_else(Status::message, |()| "the peer closed the stream");
        let mut state = pipeline.lock();
        if !self.is_closed.load(Ordering::Acquire) {
            pipeline.fail_link(&mut state, self.peer.node, reason);
        }
    }

    async fn forward(
        self: &Arc<Self>,
        router: &Router,
        pipeline: &Arc<Pipeline>,
    ) -> Result<(), Status> {
        let (stream, source) = (Arc::clone(self), Arc::clone(pipeline));
        let requests = futures_util::stream::poll_fn(move |it| stream.poll_request(&source, it));
        let mut client = router.dedicated_client(self.peer.node, &self.peer.connection);
        let unreachable = async {
            loop {
                sleep(Duration::from_millis(router.0.options.open_timeout_ms)).await;
                if !router.0.raft.reachable(self.peer.node) {
                    return Status::unavailable("connection timed out");
                }
            }
        };
        let mut responses = tokio::select! {
            biased;
            opened = client.propose_stream(requests) => opened?.into_inner(),
            status = unreachable => return Err(status),
        };
        self.is_accepted.store(true, Ordering::Release);
        self.sender.wake();
        while let Some(response) = responses.message().await? {
            let ProposeResponse { correlation_id, failure, reply, has_short_commits, commit_us } =
                response;
            let result = failure.map_or(Ok(reply), |failure| Err(failure.into()));
            let state = &mut *pipeline.lock();
            if result.is_ok() {
                let duration = Duration::from_micros(commit_us.into());
                state.commit_time = CommitTime { duration, is_short: has_short_commits };
            }
            pipeline.update_locked(&mut state.window, |it| it.complete(correlation_id, result));
        }
        Ok(())
    }

    fn poll_request(
        &self,
        pipeline: &Pipeline,
        context: &Context<'_>,
    ) -> Poll<Option<ProposeRequest>> {
        self.sender.register(context.waker());
        let window = &mut pipeline.lock().window;
        if self.is_closed.load(Ordering::Acquire) {
            return Poll::Ready(None);
        }
        if !self.is_accepted.load(Ordering::Acquire) {
            return Poll::Pending;
        }
        let now = Instant::now();
        let Some(proposal) = window.next_unsent(now) else { return Poll::Pending };
        let request = &proposal.request;
        let (correlation_id, command) = window.encode(&request.command);
        let left = request.options.deadline.saturating_duration_since(now);
        let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        let message = ProposeRequest {
            correlation_id,
            shard: pipeline.shard.0,
            command,
            payloads: request.payloads.clone(),
            timeout_ms: millis(left).max(1),
            expiry_ms: request.expiry(now).map_or(0, |within| millis(within).max(1)),
            defer_ms: request.options.deferred_until.map_or(0, |until| millis(until - now)),
            brings: request.options.brings.map(wire),
            message_count: match request.options.brings {
                Some(ConsumerWakeup::Messages(_, count)) => count,
                Some(ConsumerWakeup::Unblocked(_)) | None => 0,
            },
            round: window.unchecked_round(),
        };
        window.record_sent(proposal);
        Poll::Ready(Some(message))
    }
}

fn wire(brings: ConsumerWakeup) -> propose_request::Brings {
    match brings {
        ConsumerWakeup::Messages(queue, _) => propose_request::Brings::Messages(queue.0),
        ConsumerWakeup::Unblocked(queue) => propose_request::Brings::Turns(queue.0),
    }
}
