//! To the leader of a shard: proposals in the order of the calls, and reads.
//!
//! Each shard has a [`lane`](Lane). While its leader is known and stays, a proposal goes straight
//! to it: into the replica here, or over the one stream to the node that leads ([`link`]). When a
//! leader refuses because it leads no more, when another one leads, or when none is known, the lane
//! is *stirred*: what was refused and what comes after it waits, until those that are under way
//! have been answered; then everything goes to the new leader, in the order in which it came.
//!
//! A leader that has fallen silent answers nothing. As soon as another one leads, what the silent
//! one may have done is asked again where that does no harm ([`Retries::Safe`]), and is
//! [unknown](Kind::Unknown) otherwise. While too few nodes of a shard can be reached ([`quorum`]),
//! nothing more goes into its log.

mod connections;
mod lane;
mod leaders;
mod link;
mod proposed;
mod quorum;
mod read;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use bytes::Bytes;
use kontiki_proto::node::peer_client::PeerClient;
use kontiki_raft::{Dialer, PeerChannel, RaftNode};
use kontiki_state::queue::Brings;
use kontiki_state::shard::decode_outcome;
use kontiki_storage::id::{NodeId, ShardId};
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

use self::connections::{Connection, Connections};
use self::lane::Lane;
use self::link::Link;
pub use self::proposed::Proposed;
pub use self::quorum::Missing;
use self::quorum::Quorums;
use crate::catalog::CatalogCopy;
use crate::error::{Code, Error, Kind};
use crate::machine::QueueEvents;
use crate::options::RouteOptions;

/// What a node does with a request whose leader is another node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Routing {
    /// Forward it.
    #[default]
    Forward,
    /// Answer [`Kind::NotLeader`] with a hint.
    LeaderOnly,
}

/// When a proposal is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ack {
    /// When it has been applied.
    Applied,
    /// When the leader has taken it into its log; there is no reply then.
    Accepted,
}

/// How a command is proposed, or a read is asked for.
#[derive(Debug, Clone, Copy)]
pub struct ProposeOptions {
    /// Nothing is begun after it.
    pub deadline: Instant,
    /// When it is answered.
    pub ack: Ack,
    /// Whether it may be led elsewhere.
    pub routing: Routing,
    /// What it may bring receivers: what they wait with goes right behind it.
    pub brings: Option<Brings>,
    /// Whether it may be asked again where an answer is lost.
    pub retries: Retries,
    /// Until then it also waits for a shard that has no quorum.
    pub patience: Instant,
}

impl ProposeOptions {
    /// Wait for it to be applied, wherever that is.
    pub fn applied_by(deadline: Instant) -> Self {
        let (ack, routing) = (Ack::Applied, Routing::Forward);
        let (brings, retries) = (None, Retries::Unsafe);
        Self { deadline, ack, routing, brings, retries, patience: deadline }
    }

    /// Whoever asks hasn't said how long they wait: they are told soon that there is no quorum.
    pub fn impatient(self) -> Self {
        Self { patience: Instant::now(), ..self }
    }

    /// The same for something that may be done again, or may not.
    pub fn of(self, retries: Retries) -> Self {
        Self { retries, ..self }
    }
}

/// Whether something whose answer is lost may be asked again, where the leader may have served it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retries {
    /// It changes nothing, or nothing more when it is done again.
    Safe,
    /// It changes something each time: whoever asked decides.
    Unsafe,
}

/// Finds leaders. Cheap to clone.
#[derive(Clone)]
pub struct Router(Arc<Inner>);

struct Inner {
    node: NodeId,
    raft: RaftNode,
    catalog: Arc<CatalogCopy>,
    dialer: Arc<dyn Dialer>,
    queues: Arc<dyn QueueEvents>,
    options: RouteOptions,
    lanes: RwLock<HashMap<ShardId, Arc<Lane>>>,
    links: Mutex<HashMap<NodeId, Arc<Link>>>,
    connections: Connections,
    /// Who leads the shards that have no replica here, as far as it is known.
    hints: watch::Sender<BTreeMap<ShardId, NodeId>>,
    quorums: Quorums,
    /// Proposals that wait for a leader.
    waiting: AtomicUsize,
    stopping: AtomicBool,
}

/// What a router is made of.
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
            lanes: RwLock::default(),
            links: Mutex::default(),
            hints: watch::Sender::default(),
            quorums: Quorums::default(),
            waiting: AtomicUsize::new(0),
            stopping: AtomicBool::new(false),
        }))
    }

    /// Nothing new is taken.
    pub fn stop(&self) {
        self.0.stopping.store(true, Ordering::Release);
    }

    /// Proposes a command. It takes its place in the order of the shard at once; the future is its
    /// outcome.
    pub fn propose(
        &self,
        shard: ShardId,
        command: Bytes,
        payloads: Vec<Bytes>,
        options: ProposeOptions,
    ) -> Proposed {
        if self.0.stopping.load(Ordering::Acquire) {
            return Proposed::failed(shard, Error::stopping());
        }
        let request = Request { command, payloads, options, maybe_done: false };
        self.lane(shard).propose(self, request)
    }

    fn lane(&self, shard: ShardId) -> Arc<Lane> {
        let lanes = &self.0.lanes;
        if let Some(lane) = lanes.read().expect("nothing panics under this lock").get(&shard) {
            return Arc::clone(lane);
        }
        let mut lanes = lanes.write().expect("nothing panics under this lock");
        Arc::clone(lanes.entry(shard).or_insert_with(|| Arc::new(Lane::new(shard))))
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
            self.0.catalog.look(|c| c.node(node).map(|node| node.spec.peer_address.clone()))?;
        Some(self.0.raft.peer_address(node, &recorded))
    }

    pub(crate) fn register(&self, broker: &mut Registry) {
        self.0.connections.register(broker);
    }

    /// For calls to another node on behalf of clients that are not about one shard.
    pub fn peer(&self, node: NodeId) -> Option<PeerClient<PeerChannel>> {
        let address = self.peer_address(node)?;
        Some(self.dedicated_client(node, &self.0.connections.shared(node, &address)))
    }

    /// For control traffic, on the connection that Raft uses. Clients must not be able to multiply
    /// these calls.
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

/// A command and how it is to be proposed. Kept while it is under way, for it may be refused and
/// go elsewhere; payloads are shared, not copied.
#[derive(Debug, Clone)]
struct Request {
    command: Bytes,
    payloads: Vec<Bytes>,
    options: ProposeOptions,
    /// A leader had it and didn't say what became of it.
    maybe_done: bool,
}

impl Request {
    fn bytes(&self) -> usize {
        self.command.len() + self.payloads.iter().map(Bytes::len).sum::<usize>()
    }

    /// Whether it goes to a leader again after this answer, which is its last one otherwise.
    fn goes_back(&mut self, answer: &Result<Bytes, Error>) -> bool {
        let Err(error) = answer else { return false };
        if self.options.routing == Routing::LeaderOnly {
            return false;
        }
        if proposed::is_refusal(error) {
            return true;
        }
        let lost = error.kind == Kind::Unknown && error.code == Code::OUTCOME_UNKNOWN;
        let again =
            lost && self.options.retries == Retries::Safe && Instant::now() < self.options.deadline;
        self.maybe_done |= again;
        again
    }

    /// What its last answer says about all that was tried: a refusal is no news of an earlier
    /// attempt.
    fn told(&self, shard: ShardId, answer: Result<Bytes, Error>) -> Result<Bytes, Error> {
        let refused =
            |reply: &Bytes| !reply.is_empty() && !matches!(decode_outcome(reply), Ok(Ok(_)));
        match answer {
            Ok(reply) if !(self.maybe_done && refused(&reply)) => Ok(reply),
            Err(error) if !self.maybe_done => Err(error),
            Ok(_) | Err(_) => {
                Err(Error::outcome_unknown(&format!("a former leader of shard {shard}")))
            }
        }
    }
}
