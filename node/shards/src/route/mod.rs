//! Routes proposals and reads to the leader of a shard. Proposals keep the order of the calls.
//!
//! Each shard has a [pipeline](Pipeline). While the leader is known and stable, a proposal goes
//! straight to it: to the local replica, or over the single stream to the leader's node ([`link`]).
//! If the leader changes, is unknown, or answers "not leader", rejected and new proposals wait
//! until the in-flight ones have completed. Then all go to the new leader in their original order.
//!
//! If a leader stops responding, its in-flight proposals are resolved as soon as another node
//! leads: idempotent ones are retried ([`Retries::Safe`]), and the others fail as
//! [unknown](Kind::Unknown). While a shard has no quorum ([`quorum`]), nothing more is appended to
//! its log.

mod connections;
mod leaders;
mod link;
mod pipeline;
mod proposal;
mod quorum;
mod read;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use bytes::Bytes;
use kontiki_proto::node::peer_client::PeerClient;
use kontiki_raft::{Dialer, PeerChannel, RaftNode};
use kontiki_state::queue::ConsumerWakeup;
use kontiki_state::shard::decode_outcome;
use kontiki_storage::id::{NodeId, ShardId};
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

use self::connections::{Connection, Connections};
use self::link::Link;
use self::pipeline::Pipeline;
pub use self::proposal::ProposalFuture;
pub use self::quorum::QuorumShortfall;
use self::quorum::Quorums;
use crate::catalog::CatalogCopy;
use crate::error::{Code, Error, Kind};
use crate::machine::QueueEvents;
use crate::options::RouteOptions;

/// The handling of a request whose leader is another node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Routing {
    /// Forward the request to the leader.
    #[default]
    Forward,
    /// Fail with [`Kind::NotLeader`] and a leader hint.
    LeaderOnly,
}

/// The point at which a proposal is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ack {
    /// After the command has been applied.
    Applied,
    /// After the leader has appended the command to its log. The reply is empty.
    Accepted,
}

/// Options for a proposal or a read.
#[derive(Debug, Clone, Copy)]
pub struct ProposeOptions {
    /// No attempt is started after this time.
    pub deadline: Instant,
    /// The point at which the proposal is acknowledged.
    pub ack: Ack,
    /// Whether the request may be forwarded to another node.
    pub routing: Routing,
    /// How this command affects consumers that wait on a queue, so that a command to lease messages
    /// to them can be proposed right after it.
    pub brings: Option<ConsumerWakeup>,
    /// Whether the request may be retried after a lost response.
    pub retries: Retries,
    /// The time until which the request waits for a shard that has no quorum.
    pub quorum_deadline: Instant,
}

impl ProposeOptions {
    /// Returns the default options: forward to the leader, and wait until the command is applied.
    pub fn applied_by(deadline: Instant) -> Self {
        let (ack, routing) = (Ack::Applied, Routing::Forward);
        let (brings, retries) = (None, Retries::Unsafe);
        Self { deadline, ack, routing, brings, retries, quorum_deadline: deadline }
    }

    /// Makes the request fail immediately if the shard has no quorum. For callers that have not set
    /// their own timeout.
    pub fn fail_fast(self) -> Self {
        Self { quorum_deadline: Instant::now(), ..self }
    }

    /// Sets whether the request may be retried after a lost response.
    pub fn with_retries(self, retries: Retries) -> Self {
        Self { retries, ..self }
    }
}

/// Whether a request may be retried after a lost response, when the leader may have served it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retries {
    /// The request is read-only or idempotent.
    Safe,
    /// The request is not idempotent: the caller decides whether to retry.
    Unsafe,
}

/// Routes requests to shard leaders. Cheap to clone.
#[derive(Clone)]
pub struct Router(Arc<Inner>);

struct Inner {
    node: NodeId,
    raft: RaftNode,
    catalog: Arc<CatalogCopy>,
    dialer: Arc<dyn Dialer>,
    queues: Arc<dyn QueueEvents>,
    options: RouteOptions,
    pipelines: RwLock<HashMap<ShardId, Arc<Pipeline>>>,
    links: Mutex<HashMap<NodeId, Arc<Link>>>,
    connections: Connections,
    /// The last known leaders of the shards that have no local replica.
    hints: watch::Sender<BTreeMap<ShardId, NodeId>>,
    quorums: Quorums,
    /// The number of proposals that wait for a leader.
    waiting: AtomicUsize,
    stopping: AtomicBool,
}

/// The parameters of [`Router::new`].
pub struct Start {
    pub raft: RaftNode,
    pub catalog: Arc<CatalogCopy>,
    pub dialer: Arc<dyn Dialer>,
    pub queues: Arc<dyn QueueEvents>,
    pub options: RouteOptions,
}

impl Router {
    pub(crate) fn new(start: Start) -> Self {
        let Start { raft, catalog, dialer, queues, options } = start;
        Self(Arc::new(Inner {
            node: raft.node(),
            connections: Connections::new(Arc::clone(&dialer), options.clone()),
            raft,
            catalog,
            dialer,
            queues,
            options,
            pipelines: RwLock::default(),
            links: Mutex::default(),
            hints: watch::Sender::default(),
            quorums: Quorums::default(),
            waiting: AtomicUsize::new(0),
            stopping: AtomicBool::new(false),
        }))
    }

    /// Rejects all further proposals.
    pub fn stop(&self) {
        self.0.stopping.store(true, Ordering::Release);
    }

    /// Proposes a command. Commands reach the shard in the order of the calls, even before the
    /// returned future is polled.
    pub fn propose(
        &self,
        shard: ShardId,
        command: Bytes,
        payloads: Vec<Bytes>,
        options: ProposeOptions,
    ) -> ProposalFuture {
        if self.0.stopping.load(Ordering::Acquire) {
            return ProposalFuture::failed(shard, Error::stopping());
        }
        let request = Request { command, payloads, options, maybe_applied: false };
        self.pipeline(shard).propose(self, request)
    }

    fn pipeline(&self, shard: ShardId) -> Arc<Pipeline> {
        let pipelines = &self.0.pipelines;
        if let Some(pipeline) =
            pipelines.read().expect("nothing panics under this lock").get(&shard)
        {
            return Arc::clone(pipeline);
        }
        let mut pipelines = pipelines.write().expect("nothing panics under this lock");
        Arc::clone(pipelines.entry(shard).or_insert_with(|| Arc::new(Pipeline::new(shard))))
    }

    fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        let address = self.peer_address(node)?;
        let mut links = self.0.links.lock().expect("nothing panics under this lock");
        let link = links.entry(node).or_insert_with(|| Arc::new(Link::new(node)));
        link.set_address(address);
        Some(Arc::clone(link))
    }

    fn peer_address(&self, node: NodeId) -> Option<String> {
        let recorded =
            self.0.catalog.read(|c| c.node(node).map(|node| node.spec.peer_address.clone()))?;
        Some(self.0.raft.peer_address(node, &recorded))
    }

    pub(crate) fn register(&self, broker: &mut Registry) {
        self.0.connections.register(broker);
    }

    /// Returns a client for calls to another node on behalf of clients, other than shard reads and
    /// proposals.
    pub fn peer(&self, node: NodeId) -> Option<PeerClient<PeerChannel>> {
        let address = self.peer_address(node)?;
        Some(self.dedicated_client(node, &self.0.connections.shared(node, &address)))
    }

    /// Returns a client for internal control calls, on the connection that Raft uses. Do not use it
    /// for calls whose number grows with client traffic.
    pub(crate) fn control_peer(&self, node: NodeId) -> Option<PeerClient<PeerChannel>> {
        self.peer_address(node).map(|address| self.client(node, &address))
    }

    fn client(&self, node: NodeId, address: &str) -> PeerClient<PeerChannel> {
        self.client_on(self.0.raft.peer_channel(node, address, self.0.dialer.dial(address)))
    }

    fn dedicated_client(&self, node: NodeId, connection: &Connection) -> PeerClient<PeerChannel> {
        let Connection { address, channel, is_misdirected } = connection;
        let channel = self.0.raft.peer_channel(node, address, channel.clone());
        self.client_on(channel.reporting_to(Arc::clone(is_misdirected)))
    }

    fn client_on(&self, channel: PeerChannel) -> PeerClient<PeerChannel> {
        let limit = self.0.options.message_bytes_max;
        PeerClient::new(channel).max_decoding_message_size(limit).max_encoding_message_size(limit)
    }
}

/// A command with its options. Kept while in flight, because it may be rejected and resent to
/// another leader; payloads are shared, not copied.
#[derive(Debug, Clone)]
struct Request {
    command: Bytes,
    payloads: Vec<Bytes>,
    options: ProposeOptions,
    /// Whether an earlier attempt to propose the command reached a leader and has an unknown
    /// outcome.
    maybe_applied: bool,
}

impl Request {
    fn bytes(&self) -> usize {
        self.command.len() + self.payloads.iter().map(Bytes::len).sum::<usize>()
    }

    /// Whether to resend the proposal after this result. Otherwise the result is final.
    fn should_retry(&mut self, result: &Result<Bytes, Error>) -> bool {
        let Err(error) = result else { return false };
        if self.options.routing == Routing::LeaderOnly {
            return false;
        }
        if proposal::is_reroutable(error) {
            return true;
        }
        let lost = error.kind == Kind::Unknown && error.code == Code::OUTCOME_UNKNOWN;
        let retry =
            lost && self.options.retries == Retries::Safe && Instant::now() < self.options.deadline;
        self.maybe_applied |= retry;
        retry
    }

    /// Returns the final result over all attempts. A failure becomes "outcome unknown" if an
    /// earlier attempt may have been applied.
    fn final_result(&self, shard: ShardId, result: Result<Bytes, Error>) -> Result<Bytes, Error> {
        let is_rejection =
            |reply: &Bytes| !reply.is_empty() && !matches!(decode_outcome(reply), Ok(Ok(_)));
        match result {
            Ok(reply) if !(self.maybe_applied && is_rejection(&reply)) => Ok(reply),
            Err(error) if !self.maybe_applied => Err(error),
            Ok(_) | Err(_) => {
                Err(Error::outcome_unknown(&format!("a former leader of shard {shard}")))
            }
        }
    }
}
