//! One node's broker: how it starts, what it does by itself, and how it ends.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use kontiki_access::{Client, Door};
use kontiki_backup::Backups;
use kontiki_cluster::{self as cluster, Cluster, ClusterDescription, Severity};
use kontiki_cluster::{Identity, IdentityError};
use kontiki_groups::Groups;
use kontiki_log::Log;
use kontiki_proto::node::peer_server::PeerServer;
use kontiki_proto::node::raft_server::RaftServer;
use kontiki_queues::{Events, Queues};
use kontiki_raft::{Clock, Committer, Dialer, FatalHook, RaftService, RecipientCheck};
use kontiki_shards::memory::Memory;
use kontiki_shards::{Error, InvalidOption, Node, Options};
use kontiki_state::catalog::{Catalog, NodeSpec, NodeState};
use kontiki_storage::engine::Engine;
use kontiki_storage::id::NodeId;
use kontiki_storage::payload::Payloads;
use kontiki_topics::Topics;
use prometheus_client::registry::Registry;
use tonic::service::interceptor::InterceptedService;

use crate::activity::Watch;
use crate::counts::{Counts, ShowCounts};
use crate::gateways::Responder;
use crate::peer::PeerService;
use crate::rooms::Rooms;
use crate::session::{Listener, Session};

/// What a broker is made of.
pub struct Start {
    /// The node; its disk is read from the engine.
    pub spec: NodeSpec,
    /// Where rows are.
    pub engine: Arc<dyn Engine>,
    /// Where payloads are.
    pub payloads: Arc<dyn Payloads>,
    /// How other nodes are reached.
    pub dialer: Arc<dyn Dialer>,
    /// The node's clock.
    pub clock: Clock,
    /// Random bytes.
    pub random: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
    /// What to do when storage has failed.
    pub fatal: FatalHook,
    /// Who hears what replicas do; [`NoProbe`](kontiki_raft::NoProbe) in production.
    pub probe: Arc<dyn kontiki_raft::Probe>,
    /// Peer addresses of the nodes that found the cluster together; empty on a node that joins.
    pub initial_members: BTreeMap<NodeId, String>,
    /// Peer addresses of members of a cluster to join.
    pub join: Vec<String>,
    /// Settings of the broker.
    pub options: Options,
    /// Settings of membership.
    pub cluster: cluster::Options,
    /// Settings of Raft.
    pub raft: kontiki_raft::Options,
    /// Who is let in.
    pub access: kontiki_access::Options,
}

impl Start {
    /// Raises the timeouts of calls between nodes to fit `raft.round_trip_ms_max`.
    fn fit_round_trip(&mut self) {
        let route = &mut self.options.route;
        for (timeout_ms, round_trips) in [
            (&mut route.settle_ms, 3),
            (&mut route.open_timeout_ms, 10),
            (&mut route.quorum_wait_ms, 10),
            (&mut self.options.topics.visible_ms, 5),
            (&mut self.cluster.call_timeout_ms, 15),
            (&mut self.cluster.founding_wait_ms, 10),
        ] {
            *timeout_ms = self.raft.round_trips_ms(round_trips).max(*timeout_ms);
        }
    }
}

/// Why a broker can't start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting.
    #[error(transparent)]
    Options(#[from] InvalidOption),
    /// The data directory is another node's, or can't be read.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Storage.
    #[error(transparent)]
    Storage(#[from] kontiki_storage::Error),
    /// Raft.
    #[error(transparent)]
    Raft(#[from] kontiki_raft::StartError),
    /// A file that says who is let in.
    #[error("{0}")]
    Access(String),
}

impl From<kontiki_shards::StartError> for StartError {
    fn from(error: kontiki_shards::StartError) -> Self {
        match error {
            kontiki_shards::StartError::Options(error) => Self::Options(error),
            kontiki_shards::StartError::Storage(error) => Self::Storage(error),
            kontiki_shards::StartError::Raft(error) => Self::Raft(error),
        }
    }
}

/// A node's broker. Cheap to clone.
#[derive(Clone)]
pub struct Broker {
    pub(crate) rooms: Arc<Rooms>,
    pub(crate) cluster: Cluster,
    pub(crate) door: Door,
    counts: Arc<Counts>,
    pub(crate) responder: Arc<OnceLock<Responder>>,
}

impl Broker {
    /// Prepares a node. Run the committer on a thread of its own before [`run`](Self::run).
    ///
    /// # Errors
    /// Settings that can't work, a data directory that isn't this node's, storage.
    pub fn start(start: Start) -> BoxFuture<'static, Result<(Self, Committer), StartError>> {
        // Boxed, as are `run` and `shutdown`: they are compiled here, and not in each crate that
        // awaits them.
        Box::pin(Self::start_here(start))
    }

    async fn start_here(mut start: Start) -> Result<(Self, Committer), StartError> {
        start.options.validate()?;
        start.fit_round_trip();
        let (engine, random) = (start.engine, start.random);
        let identity = Identity::open(engine.as_ref(), start.spec.node, || random()).await?;
        let seed = random()[..8].try_into().expect("eight of sixteen bytes");
        let events = Events::new(u64::from_be_bytes(seed));
        let (node, committer) = Node::start(kontiki_shards::Start {
            node: start.spec.node,
            engine: Arc::clone(&engine),
            payloads: start.payloads,
            dialer: Arc::clone(&start.dialer),
            clock: start.clock,
            random: Arc::clone(&random),
            fatal: start.fatal,
            probe: start.probe,
            queues: Arc::clone(&events) as _,
            options: start.options,
            raft: start.raft,
        })?;
        let cluster = Cluster::new(cluster::Start {
            spec: start.spec,
            identity,
            initial_members: start.initial_members,
            join: start.join,
            options: start.cluster,
            shards: Arc::clone(&node),
            engine,
            dialer: start.dialer,
            random,
        })?;
        let door = Door::new(&node, start.access).map_err(StartError::Access)?;
        let topics = Arc::new(Topics::new(&node));
        let log = Log::new(&node, &topics);
        let queues = Queues::new(&node, &topics, &events);
        let backups = Backups::new(&node);
        let groups = Groups::new(&node, &log);
        let watch = Watch::default();
        let rooms = Arc::new(Rooms { node, topics, log, queues, groups, backups, watch });
        rooms.node.attach(Arc::downgrade(&rooms) as _);
        Ok((
            Self { rooms, cluster, door, counts: Arc::default(), responder: Arc::default() },
            committer,
        ))
    }

    /// A client that is connected, with what it is: every use case is called on a session.
    #[must_use]
    pub fn session(&self, listener: Listener, client: Client) -> Session {
        Session::new(self, Arc::clone(&self.counts), listener, client)
    }

    /// Who lets clients in.
    #[must_use]
    pub fn door(&self) -> &Door {
        &self.door
    }

    /// Founds, joins or comes back, and does what a member does. Ends after
    /// [`shutdown`](Self::shutdown).
    ///
    /// # Errors
    /// What makes it impossible to be a member; the process should end.
    pub fn run(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.run_here())
    }

    async fn run_here(&self) -> Result<(), Error> {
        let Rooms { node, topics, log, queues, groups, .. } = &*self.rooms;
        tokio::select! {
            done = self.cluster.run() => done,
            () = node.watch_shards() => Ok(()),
            () = topics.run() => Ok(()),
            () = log.run() => Ok(()),
            () = queues.run() => Ok(()),
            () = groups.run() => Ok(()),
            () = self.door.run() => Ok(()),
            () = node.stopped() => Ok(()),
        }
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        &self.rooms.node
    }

    /// The budget for all that is held for clients.
    #[must_use]
    pub fn memory(&self) -> Arc<Memory> {
        Arc::clone(&self.node().memory)
    }

    /// Raft between nodes, for the listener for peers.
    #[must_use]
    pub fn raft_service(&self) -> RaftServer<RaftService> {
        self.node().raft_service()
    }

    /// Everything else between nodes, for the listener for peers.
    #[must_use]
    pub fn peer_service(&self) -> InterceptedService<PeerServer<PeerService>, RecipientCheck> {
        let limit = self.node().options.route.message_bytes_max;
        let server = PeerServer::new(PeerService::new(self.clone()))
            .max_decoding_message_size(limit)
            .max_encoding_message_size(limit);
        InterceptedService::new(server, self.node().raft.recipient_check())
    }

    /// Whether clients can be served: this node's replicas have caught up since it started, and the
    /// catalog and some of its shards work.
    ///
    /// # Errors
    /// Why not, for people.
    pub fn is_ready(&self) -> Result<(), String> {
        if self.node().is_stopping() {
            return Err("the node is stopping".to_owned());
        }
        self.cluster.is_ready()
    }

    /// Problems that an operator should solve although the node serves clients.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let seen = self.overview();
        let bad = seen.problems.iter().filter(|it| it.kind.severity() > Severity::Notice);
        let texts: Vec<String> = bad.map(|it| format!("{}: {}", it.text, it.advice)).collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }

    /// Health with reasons and advice, nodes and shards, as this node saw them about a second ago.
    /// Costs nothing, and asks nobody: for pages that are open all day.
    #[must_use]
    pub fn overview(&self) -> Arc<ClusterDescription> {
        self.cluster.latest()
    }

    /// Whether a node has left the cluster for good, as far as this one has heard.
    #[must_use]
    pub fn has_left(&self, node: NodeId) -> bool {
        self.node().catalog.look(|catalog: &Catalog| {
            catalog.node(node).is_some_and(|node| node.state == NodeState::Removed)
        })
    }

    /// Whether this node has been removed from its cluster.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.cluster.is_removed()
    }

    /// Resolves when the node is about to end: for streams that would go on for ever.
    pub async fn stopped(&self) {
        self.node().stopped().await;
    }

    /// Registers the metrics of the broker and of Raft.
    pub fn register_metrics(&self, registry: &mut Registry) {
        let Rooms { node, topics, log, queues, groups, .. } = &*self.rooms;
        let broker = registry.sub_registry_with_prefix("broker");
        log.register(broker);
        node.register(broker);
        topics.register(broker);
        queues.register(broker);
        groups.register(broker);
        node.register_shared(registry);
        self.door.register(registry);
        registry.register_collector(Box::new(queues.gauges()));
        registry.register_collector(groups.gauges());
        log.collectors().into_iter().for_each(|figures| registry.register_collector(figures));
        registry.register_collector(Box::new(self.cluster.figures()));
        registry.register_collector(Box::new(ShowCounts(Arc::clone(&self.counts))));
    }

    /// The replicas of this node, as they are.
    #[must_use]
    pub fn shard_statuses(&self) -> Vec<kontiki_raft::Status> {
        self.node().raft.shards().iter().map(kontiki_raft::Shard::status).collect()
    }

    /// Ends in order: leaderships move away, streams give back what they have, nothing new is
    /// taken, what is under way is finished.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.cluster.hand_over().await;
            self.node().shutdown().await;
        })
    }
}
