//! Routes proposals and reads to the leader of a shard. Proposals keep the order of the calls,
//! except that others overtake the writes that an overloaded shard holds ([`admission`]).
//!
//! Each shard has a [`Pipeline`] that sends proposals to its leader, either locally or over a
//! stream to the leader's node ([`link`]). It resends refused proposals in their original order,
//! which the shard checks when it applies them.
//!
//! If a leader stops responding and another node takes over, idempotent proposals are retried
//! ([`Retries::Safe`]), and the others fail with an [unknown outcome](Kind::Unknown). While a shard
//! has no quorum ([`quorum`]), no proposals are appended to its log.

mod admission;
mod cadence;
mod connections;
mod consume;
mod leaders;
mod link;
mod pipeline;
mod proposal;
mod quorum;
mod read;
mod window;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kontiki_base::options::RouteOptions;
use kontiki_base::{Budget, Code, Error, Kind, Supervisor};
use kontiki_lock::RwLock;
use kontiki_proto::node::peer_client::PeerClient;
use kontiki_raft::{Dialer, PeerChannel, RaftNode};
use kontiki_state::queue::ConsumerWakeup;
use kontiki_state::shard::{Skipped, decode_outcome};
use kontiki_storage::id::{NodeId, ShardId};
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::admission::Admission;
use self::admission::Backlog;
use self::connections::{Connection, Connections};
use self::consume::ConsumeStreams;
pub(crate) use self::consume::RemoteReceive;
use self::link::Peers;
use self::pipeline::Pipeline;
pub use self::proposal::ProposalFuture;
use self::quorum::Quorums;
use crate::catalog::CatalogCopy;
use crate::machine::QueueEvents;

/// The handling of a request whose leader is another node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Routing {
    /// Forward the request to the leader.
    #[default]
    Forward,
    /// Fail with [`Kind::NotLeader`] and a leader hint.
    LeaderOnly,
    /// Only for fetches: read this node's replica if it keeps up with its leader, and otherwise
    /// forward the request.
    Replica,
}

/// Options for a proposal or a read.
#[derive(Debug, Clone, Copy)]
pub struct ProposeOptions {
    /// No attempt to send the request to a leader is started after this time.
    pub deadline: Instant,
    /// Whether the request may be forwarded to another node.
    pub routing: Routing,
    /// Set if this command may let consumers that wait on a queue receive messages. The command
    /// that leases those messages can then be proposed right after this one.
    pub brings: Option<ConsumerWakeup>,
    /// Whether the request may be retried after a lost response.
    pub retries: Retries,
    /// If the shard has no quorum, the request waits for one until this time, and then fails.
    pub quorum_deadline: Instant,
    /// The treatment of a proposal while its shard is overloaded.
    pub admission: Admission,
    /// If set, the leader may keep the command until then, so that it needs no entry of its own.
    pub deferred_until: Option<Instant>,
}

impl ProposeOptions {
    /// Returns the default options: forward to the leader, and wait until the command is applied.
    pub fn applied_by(deadline: Instant) -> Self {
        let (routing, brings, retries) = (Routing::Forward, None, Retries::Unsafe);
        let (admission, quorum_deadline, deferred_until) = (Admission::Immediate, deadline, None);
        Self { deadline, routing, brings, retries, quorum_deadline, admission, deferred_until }
    }

    /// Sets the treatment of the proposal while its shard is overloaded.
    pub fn with_admission(self, admission: Admission) -> Self {
        Self { admission, ..self }
    }

    /// Makes the request fail immediately if the shard has no quorum, instead of waiting for one.
    /// Use it when the client has not set a timeout.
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
    /// Identifies this process in the envelopes of its commands.
    sender: u64,
    peers: Peers,
    connections: Connections,
    consume_streams: ConsumeStreams,
    /// The last known leaders of the shards that have no local replica.
    hints: watch::Sender<BTreeMap<ShardId, NodeId>>,
    quorums: Quorums,
    /// The number of proposals that wait for a leader.
    waiting: Arc<Budget>,
    backlog: Backlog,
    stopping: AtomicBool,
    supervisor: Supervisor,
}

/// The parameters of [`Router::new`].
pub struct Start {
    pub raft: RaftNode,
    pub catalog: Arc<CatalogCopy>,
    pub dialer: Arc<dyn Dialer>,
    pub queues: Arc<dyn QueueEvents>,
    pub options: RouteOptions,
    pub random: [u8; 16],
}

impl Router {
    pub(crate) fn new(start: Start, held_bytes_max: usize, supervisor: Supervisor) -> Self {
        let Start { raft, catalog, dialer, queues, options, random } = start;
        let [_, _, _, _, _, _, _, _, sender @ ..] = random;
        Self(Arc::new(Inner {
            node: raft.node(),
            connections: Connections::new(Arc::clone(&dialer), options.clone()),
            waiting: Budget::new(options.waiting_max),
            backlog: Backlog::new(held_bytes_max),
            raft,
            catalog,
            dialer,
            queues,
            options,
            pipelines: RwLock::default(),
            sender: u64::from_be_bytes(sender),
            peers: Peers::default(),
            consume_streams: ConsumeStreams::default(),
            hints: watch::Sender::default(),
            quorums: Quorums::default(),
            stopping: AtomicBool::new(false),
            supervisor,
        }))
    }

    pub(crate) fn catalog(&self) -> &CatalogCopy {
        &self.0.catalog
    }

    /// Returns the random number that identifies this process.
    pub(crate) fn process(&self) -> u64 {
        self.0.sender
    }

    /// Rejects all further proposals.
    pub fn stop(&self) {
        self.0.stopping.store(true, Ordering::Release);
    }

    /// Proposes a command. Commands reach the shard in the order of the calls, even before the
    /// returned future is polled. [`Admission::Immediate`] ones may overtake the others.
    pub fn propose(
        &self,
        shard: ShardId,
        command: Bytes,
        payloads: Vec<Bytes>,
        options: ProposeOptions,
    ) -> ProposalFuture {
        if self.0.stopping.load(Ordering::Acquire) {
            return ProposalFuture(Err(Error::stopping()));
        }
        if let Some(error) = self.refusal(shard) {
            return ProposalFuture(Err(error));
        }
        let request = Request { command, payloads, options, maybe_applied: false };
        let pipeline = self.pipeline(shard);
        pipeline.raise_level(self);
        ProposalFuture(pipeline.propose(self, request))
    }

    fn pipeline(&self, shard: ShardId) -> Arc<Pipeline> {
        let pipelines = &self.0.pipelines;
        if let Some(pipeline) = pipelines.read().get(&shard) {
            return Arc::clone(pipeline);
        }
        let mut pipelines = pipelines.write();
        let create = || Arc::new(Pipeline::new(shard, self.0.sender));
        Arc::clone(pipelines.entry(shard).or_insert_with(create))
    }

    fn throttled(&self, limit_name: &str, limit: usize) -> Error {
        let retry_ms = u32::try_from(self.0.options.retry_ms).unwrap_or(u32::MAX);
        Error::throttled(limit_name, limit, retry_ms)
    }

    fn peer_address(&self, node: NodeId) -> Option<String> {
        let recorded =
            self.0.catalog.read(|c| c.node(node).map(|node| node.spec.peer_address.clone()))?;
        Some(self.0.raft.peer_address(node, &recorded))
    }

    pub(crate) fn register(&self, broker: &mut Registry) {
        self.0.connections.register(broker);
    }

    /// Returns a gRPC client for forwarding client requests to another node. Shard reads and
    /// proposals do not use it.
    pub fn peer(&self, node: NodeId) -> Option<PeerClient<PeerChannel>> {
        let address = self.peer_address(node)?;
        Some(self.dedicated_client(node, &self.0.connections.shared(node, &address)))
    }

    /// Returns a gRPC client with its own connection, for a long stream of data.
    pub fn bulk_peer(&self, node: NodeId) -> Option<PeerClient<PeerChannel>> {
        let address = self.peer_address(node)?;
        let channel = self.0.dialer.dial_for_snapshot(&address);
        Some(self.client_on(self.0.raft.peer_channel(node, &address, channel)))
    }

    /// Returns a gRPC client for administrative calls to another node. It shares Raft's connection,
    /// so do not use it for calls whose number grows with client traffic.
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

/// A proposal with its options. It is kept until it is answered, so that it can be resent to a new
/// leader.
#[derive(Debug, Clone)]
struct Request {
    command: Bytes,
    payloads: Vec<Bytes>,
    options: ProposeOptions,
    /// Whether an earlier attempt may have been applied: it reached a leader, but its outcome is
    /// unknown.
    maybe_applied: bool,
}

impl Request {
    fn bytes(&self) -> usize {
        self.command.len() + self.payloads.iter().map(Bytes::len).sum::<usize>()
    }

    /// Whether to resend the proposal after this result. Otherwise the result is final.
    fn should_retry(&mut self, result: &Result<Bytes, Error>) -> bool {
        let error = match result {
            Ok(reply) => return Skipped::decode(reply).is_some(),
            Err(error) => error,
        };
        if self.options.routing == Routing::LeaderOnly {
            // The lease may have lapsed just before openraft saw the command. If this node has
            // lost its leadership instead, the pipeline fails the proposal.
            return error.kind == Kind::NotLeader && error.leader.is_none();
        }
        // After `NO_LEADER`, the proposal has already waited for a leader and timed out.
        if error.is_failover() && error.code != Code::NO_LEADER {
            return true;
        }
        let lost = error.kind == Kind::Unknown && error.code == Code::OUTCOME_UNKNOWN;
        let retry =
            lost && self.options.retries == Retries::Safe && Instant::now() < self.options.deadline;
        self.maybe_applied |= retry;
        retry
    }

    /// Returns the result to report to the caller. If the last attempt failed but an earlier one
    /// may have been applied, that is "outcome unknown".
    fn final_result(&self, shard: ShardId, result: Result<Bytes, Error>) -> Result<Bytes, Error> {
        let is_rejection = |reply: &Bytes| !matches!(decode_outcome(reply), Ok(Ok(_)));
        match result {
            Ok(reply) if !(self.maybe_applied && is_rejection(&reply)) => Ok(reply),
            Err(error) if !self.maybe_applied => Err(error),
            Ok(_) | Err(_) => {
                Err(Error::outcome_unknown(&format!("a former leader of shard {shard}")))
            }
        }
    }
}
