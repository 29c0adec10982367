//! The node: its shared state, startup and shutdown.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use kontiki_base::discards::Discards;
use kontiki_base::memory::Memory;
use kontiki_base::validator::Validator;
use kontiki_base::{Budget, Error, InvalidOption, Options, RefusalLog, Share, Supervisor, Tasks};
use kontiki_proto::node::raft_server::RaftServer;
use kontiki_raft::{Clock, Committer, Dialer, FatalHook, RaftNode, RaftService, Shard};
use kontiki_storage::Accounting;
use kontiki_storage::engine::Engine;
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::payload::Payloads;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::catalog::CatalogCopy;
use crate::catalog_lease::LeaseTable;
use crate::declarations::Declarations;
use crate::hub::ChangeHub;
use crate::machine::{Machines, QueueEvents};
use crate::moves::{AppendOrder, ChangeTrackers};
use crate::read::ReadHandler;
use crate::read_limits::ReadLimits;
use crate::route::{self, Router};
use crate::serving::ServingState;

/// The longest time that shutdown waits for connections and streams to clean up.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// The interval at which shutdown checks whether they have.
const SHUTDOWN_CHECK: Duration = Duration::from_millis(5);

/// The parameters of [`Node::start`].
pub struct Start {
    /// The node id.
    pub node: NodeId,
    /// The storage engine for rows.
    pub engine: Arc<dyn Engine>,
    /// The payload store.
    pub payloads: Arc<dyn Payloads>,
    /// Opens connections to other nodes.
    pub dialer: Arc<dyn Dialer>,
    /// The node's clock.
    pub clock: Clock,
    /// The source of random bytes.
    pub random: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
    /// Called when storage fails.
    pub fatal: FatalHook,
    /// A hook through which tests observe replica events. Production uses
    /// [`NoProbe`](kontiki_raft::NoProbe).
    pub probe: Arc<dyn kontiki_raft::Probe>,
    /// Observes changes of queues and exchanges.
    pub queues: Arc<dyn QueueEvents>,
    /// Broker settings.
    pub options: Options,
    /// Raft settings.
    pub raft: kontiki_raft::Options,
}

/// The reason why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is out of range.
    #[error(transparent)]
    Options(#[from] InvalidOption),
    /// Storage failed.
    #[error(transparent)]
    Storage(#[from] kontiki_storage::Error),
    /// Raft failed to start.
    #[error(transparent)]
    Raft(#[from] kontiki_raft::StartError),
}

/// The state of one node that all services share: replicas, catalog copy, router and budgets.
pub struct Node {
    /// The node id.
    pub id: NodeId,
    /// Broker settings.
    pub options: Options,
    /// The node's Raft replicas.
    pub raft: RaftNode,
    /// The node's copy of the catalog.
    pub catalog: Arc<CatalogCopy>,
    pub(crate) leases: LeaseTable,
    pub(crate) declarations: Declarations,
    /// Wakes tasks that wait for partition changes.
    pub hub: Arc<ChangeHub>,
    /// Routes requests to the leader of each shard.
    pub router: Router,
    /// The payload store. A failed read starts the payload's repair.
    pub payloads: Arc<dyn Payloads>,
    /// The memory budget for clients.
    pub memory: Arc<Memory>,
    writes: Arc<Budget>,
    /// Limits on the memory that client reads use, and on the number of waiting reads.
    pub reads: ReadLimits,
    pub(crate) queues: Arc<dyn QueueEvents>,
    random: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
    read_handler: OnceLock<Weak<dyn ReadHandler>>,
    validator: OnceLock<Weak<dyn Validator>>,
    /// The messages that have failed to reach a reader.
    pub discards: Arc<Discards>,
    pub(crate) schema_refusals: Counter,
    pub(crate) refusal_log: RefusalLog,
    /// The setting `raft.erasure_deadline_ms`.
    pub erasure_deadline_ms: u64,
    /// The setting `raft.copy_bytes_per_second`.
    pub copy_bytes_per_second: u64,
    pub(crate) appends: AppendOrder,
    pub(crate) trackers: Arc<ChangeTrackers>,
    reads_waiting: Gauge,
    raft_metrics: kontiki_raft::Metrics,
    supervisor: Supervisor,
    pub(crate) serving: watch::Sender<ServingState>,
    pub(crate) isolated: Gauge,
    /// The number of existing [`ShutdownGuard`]s, each of which delays shutdown.
    guards: Arc<Budget>,
    /// The number of those that are [write guards](Self::write_guard).
    write_guards: Arc<Budget>,
}

/// Delays the node's shutdown so that its holder can clean up, for example release leased messages.
/// Shutdown waits at most 2 s for it, unless a [write guard](Node::write_guard) exists.
pub struct ShutdownGuard {
    _shares: [Option<Share>; 2],
}

impl Node {
    /// Creates a node. The caller must run the returned [`Committer`], which writes and syncs the
    /// Raft logs, on a dedicated thread.
    pub fn start(start: Start) -> Result<(Arc<Self>, Committer), StartError> {
        let Start { node, engine, payloads, dialer, options, .. } = start;
        options.validate()?;
        let accounting = Arc::new(Accounting::open(engine.as_ref())?);
        let catalog = CatalogCopy::new(engine.as_ref())?;
        let (hub, trackers) = (Arc::new(ChangeHub::default()), Arc::new(ChangeTrackers::default()));
        let machines = Machines {
            trackers: Arc::clone(&trackers),
            catalog: Arc::clone(&catalog),
            hub: Arc::clone(&hub),
            queues: Arc::clone(&start.queues),
        };
        let kontiki_raft::Options { erasure_deadline_ms, copy_bytes_per_second, .. } = start.raft;
        let (raft_metrics, supervisor) = (kontiki_raft::Metrics::default(), Supervisor::default());
        let (raft, committer) = RaftNode::start(kontiki_raft::RaftNodeConfig {
            node,
            options: start.raft,
            engine,
            payloads,
            accounting,
            dialer: Arc::clone(&dialer),
            machines: Arc::new(machines),
            clock: start.clock,
            fatal: start.fatal,
            probe: start.probe,
            metrics: raft_metrics.clone(),
        })?;
        let routing = route::Start {
            raft: raft.clone(),
            catalog: Arc::clone(&catalog),
            dialer,
            queues: Arc::clone(&start.queues),
            options: options.route.clone(),
            random: (start.random)(),
        };
        let (memory, reads_waiting) = (Memory::new(options.memory.clone()), Gauge::default());
        let started = Self {
            id: node,
            payloads: raft.payloads(),
            raft,
            catalog,
            leases: LeaseTable::new(),
            declarations: Declarations::new(),
            hub,
            router: Router::new(routing, options.produce.in_flight_bytes_max, supervisor.clone()),
            writes: Budget::new(options.produce.in_flight_bytes_max),
            reads: ReadLimits::new(&options.fetch, reads_waiting.clone(), &memory),
            memory,
            queues: start.queues,
            random: start.random,
            read_handler: OnceLock::new(),
            validator: OnceLock::new(),
            discards: Arc::default(),
            schema_refusals: Counter::default(),
            refusal_log: RefusalLog::default(),
            erasure_deadline_ms,
            copy_bytes_per_second,
            appends: AppendOrder::default(),
            trackers,
            reads_waiting,
            raft_metrics,
            supervisor,
            serving: watch::Sender::new(ServingState::CatchingUp),
            isolated: Gauge::default(),
            guards: Budget::new(usize::MAX),
            write_guards: Budget::new(usize::MAX),
            options,
        };
        Ok((Arc::new(started), committer))
    }

    /// Sets the handler that serves reads of the shards that this node leads. Must be called once,
    /// before any read can arrive.
    pub fn attach(&self, read_handler: Weak<dyn ReadHandler>) {
        assert!(
            self.read_handler.set(read_handler).is_ok(),
            "the read handler is attached only once"
        );
    }

    /// Returns the read handler; `None` once the services have been dropped.
    pub(crate) fn read_handler(&self) -> Option<Arc<dyn ReadHandler>> {
        self.read_handler.get().and_then(Weak::upgrade)
    }

    /// Sets the validator of values. Must be called once, before any write can arrive.
    pub fn attach_validator(&self, validator: Weak<dyn Validator>) {
        assert!(self.validator.set(validator).is_ok(), "the validator is attached only once");
    }

    /// Returns the validator; `None` once the services have been dropped.
    pub fn validator(&self) -> Option<Arc<dyn Validator>> {
        self.validator.get().and_then(Weak::upgrade)
    }

    /// Starts the tasks that track shard leaders and quorum losses, and renew the lease that
    /// guarantees that this node's catalog copy is current.
    pub fn spawn_tasks(self: &Arc<Self>, tasks: &mut Tasks) {
        tasks.spawn_with("leader polling", self, |it| {
            Box::pin(it.router.watch_leaders(Duration::from_secs(1)))
        });
        tasks.spawn_with("quorum checks", self, |it| Box::pin(it.router.watch_quorums()));
        tasks.spawn_with("catalog lease renewal", self, |it| Box::pin(it.renew_catalog_lease()));
        tasks.spawn_with("catalog lease expiry", self, |it| Box::pin(it.catalog.watch_lease()));
        tasks.spawn_with("client admission", self, |it| Box::pin(it.admit_clients()));
        tasks.spawn_with("batch cache expiry", self, |it| Box::pin(it.reads.batches.expire()));
        tasks.spawn_with("on-demand task", self, |it| Box::pin(it.supervisor.run()));
    }

    /// Starts a task that ends by itself, such as a queue's dispatcher. Its panic stops the node,
    /// so that other nodes take over its work.
    pub fn spawn(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        self.supervisor.spawn(name, task)
    }

    /// Shuts down gracefully; call it after transferring leaderships. Streams release their
    /// messages, new requests are rejected, and in-flight requests finish.
    pub async fn shutdown(&self) {
        self.set_draining(ServingState::Stopping, true);
        self.hub.all_changed();
        tokio::select! {
            biased;
            () = self.drained() => {}
            // The background tasks have ended, but the deletion of an exclusive queue would wait
            // for this node's own lease.
            () = Box::pin(self.renew_catalog_lease()) => {}
        }
        Box::pin(self.release_catalog_lease()).await;
        self.router.stop();
        self.raft.shutdown().await;
    }

    /// Resolves when shutdown has started and all connections have cleaned up.
    pub(crate) async fn drained(&self) {
        self.stopped().await;
        let mut deadline = Instant::now() + SHUTDOWN_GRACE;
        while self.guards.used() > 0 {
            // The lease ends without a quorum, such as when the whole cluster stops.
            if self.write_guards.used() > 0 && self.catalog.is_current() {
                deadline = Instant::now() + SHUTDOWN_GRACE;
            } else if Instant::now() >= deadline {
                tracing::debug!("timed out waiting for connections to clean up");
                return;
            }
            tokio::time::sleep(SHUTDOWN_CHECK).await;
        }
    }

    /// Returns the Raft gRPC service, for the peer listener.
    pub fn raft_service(&self) -> RaftServer<RaftService> {
        self.raft.service()
    }

    /// Returns a guard that delays shutdown until its holder has cleaned up.
    #[must_use]
    pub fn shutdown_guard(&self) -> ShutdownGuard {
        ShutdownGuard { _shares: [self.guards.try_reserve(1), None] }
    }

    /// Returns a guard for writes that no client would repeat. It delays shutdown for as long as
    /// the node has a quorum, so only the caller of [`shutdown`](Self::shutdown) limits the time.
    #[must_use]
    pub fn write_guard(&self) -> ShutdownGuard {
        ShutdownGuard { _shares: [self.guards.try_reserve(1), self.write_guards.try_reserve(1)] }
    }

    /// Reserves memory for a client's write, to be held until the response is sent.
    ///
    /// # Errors
    /// Throttled: `broker.produce.in_flight_bytes_max` is reached.
    /// Unavailable: the node is isolated.
    pub fn reserve_write(&self, bytes: usize) -> Result<Share, Error> {
        if self.is_isolated() {
            self.check_serving()?;
        }
        self.writes.try_reserve(bytes).ok_or_else(|| self.writes_throttled())
    }

    /// Raises a reservation from [`reserve_write`](Self::reserve_write) to at least `bytes`.
    ///
    /// # Errors
    /// Throttled: `broker.produce.in_flight_bytes_max` is reached.
    pub fn grow_write(&self, share: &mut Share, bytes: usize) -> Result<(), Error> {
        if share.try_grow_to(bytes) { Ok(()) } else { Err(self.writes_throttled()) }
    }

    /// Whether at most half of `broker.produce.in_flight_bytes_max` is reserved.
    pub fn has_spare_write_budget(&self) -> bool {
        self.writes.is_half_free()
    }

    fn writes_throttled(&self) -> Error {
        let options = &self.options.produce;
        let (name, limit) = ("broker.produce.in_flight_bytes_max", options.in_flight_bytes_max);
        Error::throttled(name, limit, options.retry_after_ms)
    }

    /// Returns the time that the cluster's nodes agree on, in milliseconds since 1970. Unlike the
    /// local wall clock, it never jumps.
    pub fn time_ms(&self) -> i64 {
        self.raft.time_ms()
    }

    /// Returns 16 random bytes.
    pub fn random(&self) -> [u8; 16] {
        (self.random)()
    }

    /// Returns a unique name of 32 random hexadecimal digits.
    pub fn random_name(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.random()))
    }

    /// Returns the deadline for a request that does not specify one.
    pub fn default_deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.options.route.timeout_ms)
    }

    /// Returns the data shards that this node leads.
    pub fn led_shards(&self) -> Vec<Shard> {
        let shards = self.raft.shards().into_iter();
        let led = shards.filter(|shard| shard.id() != ShardId::CATALOG && is_ready_leader(shard));
        led.filter(|shard| !self.lacks_restored_catalog(shard)).collect()
    }

    /// Registers the fetch, validation and routing metrics in `broker`, the broker's sub-registry.
    pub fn register(&self, broker: &mut Registry) {
        let help = "Fetches that are waiting for records";
        broker.register("fetch_waiting", help, self.reads_waiting.clone());
        let help = "Reads of other nodes that have waited for their turn on a full link";
        broker.register("read_link_waits", help, self.reads.link_waits.clone());
        let help = "Writes refused because a value did not match the destination's schema_subject";
        broker.register("schema_refusals", help, self.schema_refusals.clone());
        let help = "1 while this node is cut off from its peers and sends its clients elsewhere";
        broker.register("isolated", help, self.isolated.clone());
        self.discards.register(broker);
        self.router.register(broker);
    }

    /// Registers the Raft and client memory metrics.
    pub fn register_shared(&self, registry: &mut Registry) {
        self.raft_metrics.register(registry);
        registry.register_collector(Box::new(self.memory.metrics()));
    }
}

/// Whether a replica is its shard's leader, has applied its whole log, and has not failed.
pub fn is_ready_leader(shard: &Shard) -> bool {
    shard.role().ready && !shard.has_failed()
}

/// Converts the result of a storage read to an `Option`. If the read found corruption, takes the
/// replica out of service.
pub async fn check_corruption<T>(
    shard: &Shard,
    found: Result<T, kontiki_storage::Error>,
) -> Option<T> {
    match found {
        Ok(found) => Some(found),
        Err(error) if error.is_corrupt() => {
            shard.quarantine_for(&error).await;
            None
        }
        Err(error) => {
            tracing::warn!(shard = %shard.id(), %error, "failed to read rows");
            None
        }
    }
}
