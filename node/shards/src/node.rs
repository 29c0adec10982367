//! One node, from its start to its end.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use kontiki_proto::node::raft_server::RaftServer;
use kontiki_raft::{Clock, Committer, Dialer, FatalHook, RaftNode, RaftService, Shard};
use kontiki_storage::Accounting;
use kontiki_storage::engine::Engine;
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::payload::Payloads;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::budget::{Budget, Share};
use crate::catalog::CatalogCopy;
use crate::catalog_lease::LeaseTable;
use crate::error::Error;
use crate::hub::Hub;
use crate::machine::{Machines, QueueEvents};
use crate::memory::Memory;
use crate::options::{InvalidOption, Options};
use crate::read::Reads;
use crate::reads::Limits;
use crate::route::{self, Router};

/// How long a node that stops waits for those that have something to end in order.
const IN_ORDER: Duration = Duration::from_secs(2);

/// What a node is made of.
pub struct Start {
    /// Its number.
    pub node: NodeId,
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
    /// Who hears what becomes of queues and exchanges.
    pub queues: Arc<dyn QueueEvents>,
    /// Settings.
    pub options: Options,
    /// Settings of Raft.
    pub raft: kontiki_raft::Options,
}

/// Why a node can't start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting.
    #[error(transparent)]
    Options(#[from] InvalidOption),
    /// Storage.
    #[error(transparent)]
    Storage(#[from] kontiki_storage::Error),
    /// Raft.
    #[error(transparent)]
    Raft(#[from] kontiki_raft::StartError),
}

/// See the crate.
pub struct Node {
    /// Its number.
    pub id: NodeId,
    /// Settings.
    pub options: Options,
    /// Its replicas.
    pub raft: RaftNode,
    /// Its copy of the catalog.
    pub catalog: Arc<CatalogCopy>,
    pub(crate) leases: LeaseTable,
    /// Who waits for changes of partitions.
    pub hub: Arc<Hub>,
    /// The way to the leader of each shard.
    pub router: Router,
    /// Where payloads are.
    pub payloads: Arc<dyn Payloads>,
    /// Memory that is held for clients.
    pub memory: Arc<Memory>,
    writes: Arc<Budget>,
    /// What is read for clients, and who waits for it.
    pub reads: Limits,
    pub(crate) queues: Arc<dyn QueueEvents>,
    random: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
    rooms: OnceLock<Weak<dyn Reads>>,
    reads_waiting: Gauge,
    raft_metrics: kontiki_raft::Metrics,
    stopping: watch::Sender<bool>,
    /// Those that have something to end in order.
    open: watch::Sender<usize>,
}

/// Somebody who has something to end in order when the node stops, such as to give back messages.
/// The node takes commands until this is dropped, for 2 s at most after
/// [`stopped`](Node::stopped).
pub struct Open(Arc<Node>);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.open.send_modify(|open| *open -= 1);
    }
}

impl Node {
    /// Prepares a node. Run the committer on a thread of its own.
    ///
    /// # Errors
    /// Settings that can't work, or storage.
    pub fn start(start: Start) -> Result<(Arc<Self>, Committer), StartError> {
        let Start { node, engine, payloads, dialer, options, .. } = start;
        options.validate()?;
        let accounting = Arc::new(Accounting::open(engine.as_ref())?);
        let catalog = CatalogCopy::new(engine.as_ref())?;
        let hub = Arc::new(Hub::default());
        let machines = Machines {
            catalog: Arc::clone(&catalog),
            hub: Arc::clone(&hub),
            queues: Arc::clone(&start.queues),
        };
        let raft_metrics = kontiki_raft::Metrics::default();
        let (raft, committer) = RaftNode::start(kontiki_raft::Start {
            node,
            options: start.raft,
            engine,
            payloads: Arc::clone(&payloads),
            accounting,
            dialer: Arc::clone(&dialer),
            machines: Arc::new(machines),
            clock: start.clock,
            fatal: start.fatal,
            probe: start.probe,
            metrics: raft_metrics.clone(),
        })?;
        let router = Router::new(route::Start {
            raft: raft.clone(),
            catalog: Arc::clone(&catalog),
            dialer,
            queues: Arc::clone(&start.queues),
            options: options.route.clone(),
        });
        let memory = Memory::new(options.memory.clone());
        let reads_waiting = Gauge::default();
        let started = Self {
            id: node,
            raft,
            catalog,
            leases: LeaseTable::new(),
            hub,
            router,
            payloads,
            writes: Budget::new(options.produce.in_flight_bytes_max),
            reads: Limits::new(&options.fetch, reads_waiting.clone(), &memory),
            memory,
            queues: start.queues,
            random: start.random,
            rooms: OnceLock::new(),
            reads_waiting,
            raft_metrics,
            stopping: watch::channel(false).0,
            open: watch::channel(0).0,
            options,
        };
        Ok((Arc::new(started), committer))
    }

    /// Gives it those that answer reads; to be called once, before any can come.
    pub fn attach(&self, rooms: Weak<dyn Reads>) {
        assert!(self.rooms.set(rooms).is_ok(), "use cases are attached once");
    }

    /// Those that answer reads; `None`: the node has ended.
    pub(crate) fn rooms(&self) -> Option<Arc<dyn Reads>> {
        self.rooms.get().and_then(Weak::upgrade)
    }

    /// Tracks leaders and lost quorums, and renews the catalog lease. Never returns.
    pub async fn watch_shards(&self) {
        let leaders = self.router.watch_leaders(Duration::from_secs(1));
        let expiry = self.catalog.watch_lease();
        tokio::join!(leaders, self.router.watch_quorums(), self.renew_catalog_lease(), expiry);
    }

    /// Ends in order, when its leaderships have moved away: streams give back what they have,
    /// nothing new is taken, what is under way is finished.
    pub async fn shutdown(&self) {
        self.stopping.send_replace(true);
        self.hub.all_changed();
        self.drained().await;
        self.router.stop();
        self.raft.shutdown().await;
    }

    /// Resolves when the node is about to end, and its connections have cleaned up.
    pub(crate) async fn drained(&self) {
        self.stopped().await;
        let mut open = self.open.subscribe();
        let ended = open.wait_for(|open| *open == 0);
        if tokio::time::timeout(IN_ORDER, ended).await.is_err() {
            tracing::debug!("not everything has ended in order");
        }
    }

    /// Raft between nodes, for the listener for peers.
    #[must_use]
    pub fn raft_service(&self) -> RaftServer<RaftService> {
        self.raft.service()
    }

    /// Somebody has something to end in order when the node stops.
    #[must_use]
    pub fn open(self: &Arc<Self>) -> Open {
        self.open.send_modify(|open| *open += 1);
        Open(Arc::clone(self))
    }

    /// The node is about to end.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Resolves when the node is about to end.
    pub async fn stopped(&self) {
        // The sender lives as long as the node.
        let _ = self.stopping.subscribe().wait_for(|stopping| *stopping).await;
    }

    /// Memory for what a client writes, until that is answered.
    ///
    /// # Errors
    /// Throttled.
    pub fn take_write(&self, bytes: usize) -> Result<Share, Error> {
        let options = &self.options.produce;
        let (name, limit) = ("broker.produce.in_flight_bytes_max", options.in_flight_bytes_max);
        let share = self.writes.take(bytes);
        share.ok_or_else(|| Error::throttled(name, limit, options.retry_after_ms))
    }

    /// The time of the cluster, in milliseconds since 1970: the clock of this node may be wrong.
    #[must_use]
    pub fn time_ms(&self) -> i64 {
        self.raft.time_ms()
    }

    /// Random bytes.
    #[must_use]
    pub fn random(&self) -> [u8; 16] {
        (self.random)()
    }

    /// 32 characters that nobody else has.
    #[must_use]
    pub fn random_name(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.random()))
    }

    /// When a call has to be answered that has no deadline of its own.
    #[must_use]
    pub fn default_deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.options.route.timeout_ms)
    }

    /// The shards with partitions that this node leads.
    #[must_use]
    pub fn led(&self) -> Vec<Shard> {
        let shards = self.raft.shards().into_iter();
        shards.filter(|shard| shard.id() != ShardId::CATALOG && leads(shard)).collect()
    }

    /// Registers its own metrics, and those of Raft; `broker` has the prefix of the others.
    pub fn register(&self, broker: &mut Registry) {
        let help = "Fetches that wait for records";
        broker.register("fetch_waiting", help, self.reads_waiting.clone());
        self.router.register(broker);
    }

    /// Registers the metrics of Raft, and of the memory for clients.
    pub fn register_shared(&self, registry: &mut Registry) {
        self.raft_metrics.register(registry);
        registry.register_collector(Box::new(self.memory.figures()));
    }
}

/// Whether a replica leads its shard, and has all of its log.
#[must_use]
pub fn leads(shard: &Shard) -> bool {
    shard.role().ready && !shard.has_failed()
}

/// What the rows say. A replica with damaged rows is taken out of service.
pub async fn sound<T>(shard: &Shard, found: Result<T, kontiki_storage::Error>) -> Option<T> {
    match found {
        Ok(found) => Some(found),
        Err(error) if error.is_corrupt() => {
            shard.condemn_for(&error).await;
            None
        }
        Err(error) => {
            tracing::warn!(shard = %shard.id(), %error, "rows can't be read");
            None
        }
    }
}
