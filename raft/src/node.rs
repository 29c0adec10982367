//! All replicas of one node: opens, creates and drops them, and finds them for everyone else.

mod suspension;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_proto::node::raft_server::RaftServer;
use kontiki_storage::engine::{Engine, Order, ScanLimit};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use kontiki_storage::payload::Payloads;
use kontiki_storage::{Accounting, Error, Family, View, WriteBatch, key};
use openraft::errors::{InitializeError, RaftError};
use openraft::impls::EmptyNode;
use tokio::time::Instant;

pub use self::suspension::Suspension;
use crate::clocks::{self, ClockOffset, Clocks};
use crate::committer::{CommitQueue, Committer};
use crate::disk::{self, DiskMonitor};
use crate::error::{ControlError, StartError};
use crate::host::{Clock, Dialer, FatalHook};
use crate::lease::{self, Promise};
use crate::link::{ForeignCallers, Links, NetworkFactory, QuorumProbe, RaftService};
use crate::log::{LogContext, LogStore, ShardLog, TailBudget};
use crate::machine::MachineFactory;
use crate::metrics::Metrics;
use crate::observer::observe;
use crate::options::Options;
use crate::probe::Probe;
use crate::replica::Raft;
use crate::replica::{ReplicaContext, StateMachine};
use crate::reversion::{self, Followers};
use crate::shard::{Intake, Progress, Shard, ShardClock, ShardInner, Submitter};
use crate::snapshot::{self, Staging};
use crate::stall::StallGuard;
use crate::supervisor::Supervisor;
use crate::syncs::SyncMonitor;

/// What a node's Raft is made of.
pub struct Start {
    /// This node.
    pub node: NodeId,
    /// Limits and times.
    pub options: Options,
    /// Where rows are.
    pub engine: Arc<dyn Engine>,
    /// Where payloads are.
    pub payloads: Arc<dyn Payloads>,
    /// Which payloads are live.
    pub accounting: Arc<Accounting>,
    /// How other nodes are reached.
    pub dialer: Arc<dyn Dialer>,
    /// The shards' state machines.
    pub machines: Arc<dyn MachineFactory>,
    /// The node's clock.
    pub clock: Clock,
    /// What to do when storage has failed.
    pub fatal: FatalHook,
    /// Who hears what replicas do; [`NoProbe`](crate::NoProbe) in production.
    pub probe: Arc<dyn Probe>,
    /// Counters.
    pub metrics: Metrics,
}

/// All replicas of one node. Cheap to clone.
#[derive(Clone)]
pub struct RaftNode(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) node: NodeId,
    pub(crate) options: Options,
    /// When this process had taken the node's storage over from the one before.
    started: Instant,
    pub(crate) staging: Staging,
    pub(crate) links: Arc<Links>,
    pub(crate) intake: Arc<Intake>,
    pub(crate) disk: DiskMonitor,
    pub(crate) syncs: Arc<SyncMonitor>,
    pub(crate) metrics: Metrics,
    pub(crate) budget: Arc<TailBudget>,
    pub(crate) clocks: Arc<Clocks>,
    machines: Arc<dyn MachineFactory>,
    pub(crate) foreign_callers: ForeignCallers,
    supervisor: Supervisor,
    probe: Arc<dyn Probe>,
    shards: RwLock<BTreeMap<ShardId, Shard>>,
    /// Replicas whose rows can't be opened.
    broken: Mutex<BTreeMap<ShardId, ReplicaId>>,
    /// Those of them that are only suspended, and since when.
    unopened: Mutex<BTreeMap<ShardId, Instant>>,
    /// Creating and dropping take turns.
    pub(crate) turn: tokio::sync::Mutex<()>,
}

impl Inner {
    fn log_context(&self) -> LogContext {
        LogContext {
            engine: self.staging.engine.clone(),
            payloads: self.staging.payloads.clone(),
            queue: self.staging.queue.clone(),
            budget: self.budget.clone(),
            inline_bytes_max: self.options.inline_bytes_max,
            append_bytes_max: self.options.append_bytes_max,
        }
    }

    fn network(
        &self,
        shard: ShardId,
        own: ReplicaId,
        log: &Arc<ShardLog>,
        progress: &Arc<Progress>,
    ) -> NetworkFactory {
        let options = &self.options;
        NetworkFactory {
            shard,
            own,
            links: self.links.clone(),
            payloads: self.staging.payloads.clone(),
            window: options.append_window,
            timeout: Duration::from_millis(options.append_timeout_ms),
            commit_gather: options.commit_gather(shard),
            snapshot_part_bytes: options.snapshot_part_bytes,
            log: log.clone(),
            progress: progress.clone(),
            followers: Followers::default(),
            quorum_probe: Arc::new(QuorumProbe::new(options)),
        }
    }
}

impl RaftNode {
    /// Prepares the node; no replica runs yet. The committer must be run before one is opened.
    ///
    /// # Errors
    /// Settings that can't work.
    pub fn start(start: Start) -> Result<(Self, Committer), StartError> {
        start.options.validate()?;
        let Start { node, options, engine, payloads, accounting, dialer, .. } = start;
        let options = options.effective();
        let (committer, queue) = Committer::new(
            engine.clone(),
            payloads.clone(),
            &options,
            start.fatal.clone(),
            start.metrics.clone(),
        );
        let staging = Staging::new(engine, payloads, accounting, queue);
        let clocks = Clocks::new(node, start.clock, &options, start.metrics.clone());
        let intake = Intake::new(node, &options);
        let supervisor = Supervisor::new(start.fatal, Arc::clone(&intake));
        let links = Links::new(node, dialer, Arc::clone(&clocks), supervisor.clone(), &options);
        let lost = links.lost();
        let inner = Inner {
            node,
            links,
            intake,
            disk: DiskMonitor::new(options.free_bytes_propose_min),
            syncs: Arc::clone(&committer.syncs),
            budget: TailBudget::new(options.tail_bytes_max),
            staging,
            started: Instant::now(),
            options,
            metrics: start.metrics,
            machines: start.machines,
            clocks,
            foreign_callers: ForeignCallers::default(),
            supervisor,
            probe: start.probe,
            shards: RwLock::default(),
            broken: Mutex::default(),
            unopened: Mutex::default(),
            turn: tokio::sync::Mutex::new(()),
        };
        let inner = Arc::new(inner);
        inner.supervisor.spawn(crate::succession::run(Arc::downgrade(&inner), lost));
        inner.supervisor.spawn(clocks::run(Arc::downgrade(&inner.clocks)));
        inner.supervisor.spawn(disk::watch_syncs(Arc::downgrade(&inner)));
        Ok((Self(inner), committer))
    }

    /// This node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.node
    }

    /// Which cluster this node belongs to. Links to peers are opened from then on, and only
    /// members of the same cluster are listened to.
    pub fn set_cluster(&self, cluster_id: &str) {
        self.0.links.set_cluster(cluster_id);
    }

    /// Nodes whose links were refused because this node was not in their cluster.
    #[must_use]
    pub fn foreign_callers(&self) -> &ForeignCallers {
        &self.0.foreign_callers
    }

    /// Where the other nodes are. Links to new ones are opened, to missing ones closed.
    pub fn set_peers(&self, peers: &BTreeMap<NodeId, String>) {
        self.0.clocks.add_members(peers.keys().copied());
        self.0.links.set_peers(peers);
    }

    /// All nodes of the cluster: a majority of their clocks tells the time.
    pub fn set_members(&self, nodes: impl Iterator<Item = NodeId>) {
        self.0.clocks.set_members(nodes);
    }

    /// Whether the link to a node is up.
    #[must_use]
    pub fn reachable(&self, node: NodeId) -> bool {
        node == self.0.node || self.0.links.get(node).is_some_and(|link| link.is_up())
    }

    /// The time of the cluster, milliseconds since 1970: never that of a single wrong clock. While
    /// no quorum tells it, that of the last command of any shard, and what has passed since.
    #[must_use]
    pub fn time_ms(&self) -> i64 {
        let last = || self.shards().iter().filter_map(|shard| shard.0.progress.time_ms()).max();
        self.0.clocks.time_ms().or_else(last).unwrap_or_else(|| self.0.clocks.wall_ms())
    }

    /// How far the wall clocks of a majority are ahead of [`time_ms`](Self::time_ms), after they
    /// have stepped; negative if behind, and normally 0.
    #[must_use]
    pub fn clock_skew_ms(&self) -> i64 {
        self.0.clocks.skew_ms()
    }

    /// The time that the cluster will have when the wall clocks show `wall_ms`.
    #[must_use]
    pub fn time_at_wall_ms(&self, wall_ms: i64) -> i64 {
        self.0.clocks.time_at_wall_ms(wall_ms)
    }

    /// How far the clocks of the nodes are from the time of the cluster; without those of nodes
    /// that can't be reached, and none while the time isn't known.
    #[must_use]
    pub fn clock_offsets(&self) -> Vec<ClockOffset> {
        self.0.clocks.offsets()
    }

    /// Bytes of commands that wait or are under way.
    #[must_use]
    pub fn waiting_bytes(&self) -> usize {
        self.0.intake.waiting()
    }

    /// Starts every replica that is on disk, and the upkeep of all.
    ///
    /// # Errors
    /// I/O. A replica with damaged rows is no error: it is in [`failed`](Self::failed).
    pub async fn open_replicas(&self) -> Result<(), StartError> {
        let _turn = self.turn().await.ok_or_else(Error::stopped)?;
        let inner = &self.0;
        let (view, commits) = (inner.staging.engine.as_ref(), &inner.staging.queue);
        let promise_ms = inner.options.promise_ms();
        let bound_until = lease::begin(view, commits, inner.started, promise_ms).await?;
        for (shard, replica) in self.replicas_on_disk()? {
            match self.open(shard, replica, bound_until).await {
                Ok(_) => {}
                Err(StartError::Storage(error)) if error.is_corrupt() => {
                    tracing::error!(%shard, %error, "a replica is damaged and must be rebuilt");
                    inner.metrics.damaged.inc();
                    self.set_suspended(shard, error.is_unreadable().then(Instant::now));
                    self.broken().insert(shard, replica);
                }
                Err(error) => return Err(error),
            }
        }
        inner.supervisor.spawn(crate::upkeep::run(Arc::downgrade(&self.0)));
        inner.supervisor.spawn(disk::run(Arc::downgrade(&self.0)));
        Ok(())
    }

    fn replicas_on_disk(&self) -> Result<Vec<(ShardId, ReplicaId)>, StartError> {
        let view: &dyn View = self.0.staging.engine.as_ref();
        let all = ScanLimit { rows: usize::MAX, bytes: usize::MAX };
        let rows = view.scan(Family::State, key::replicas(), Order::Forward, all)?;
        let decode = |(row_key, value): (Bytes, Bytes)| {
            let shard = key::replica_shard(&row_key);
            let replica = <[u8; 8]>::try_from(value.as_ref()).map(u64::from_be_bytes);
            match (shard, replica) {
                (Some(shard), Ok(replica)) => Ok((shard, ReplicaId(replica))),
                (_, _) => Err(Error::corrupt("a replica row", "it doesn't decode").into()),
            }
        };
        rows.into_iter().map(decode).collect()
    }

    /// Starts a replica; what it has promised to a leader may bind it until that time.
    ///
    /// Boxed, so that a replica with all of openraft is compiled here, and not again in every crate
    /// that awaits it.
    fn open(
        &self,
        shard: ShardId,
        replica: ReplicaId,
        bound_until: Instant,
    ) -> BoxFuture<'_, Result<Shard, StartError>> {
        Box::pin(self.open_here(shard, replica, bound_until))
    }

    async fn open_here(
        &self,
        shard: ShardId,
        replica: ReplicaId,
        bound_until: Instant,
    ) -> Result<Shard, StartError> {
        let inner = &self.0;
        let options = &inner.options;
        let refused = |why: String| StartError::Raft { shard, why };
        reversion::check(inner.staging.engine.as_ref(), shard, replica)?;
        let supervisor = inner.supervisor.for_shard(shard);
        let log =
            ShardLog::open(shard, inner.log_context()).map_err(|error| opened(shard, error))?;
        let progress = Arc::new(Progress::new(shard));
        // Compaction may still hold the lock of a replica that is resumed.
        let lock = self.shard(shard).map(|old| old.apply_lock()).unwrap_or_default();
        let context = ReplicaContext {
            shard,
            replica,
            probe: inner.probe.clone(),
            engine: inner.staging.engine.clone(),
            accounting: inner.staging.accounting.clone(),
            log: log.clone(),
            staging: inner.staging.clone(),
            progress: progress.clone(),
            lock: lock.clone(),
        };
        let machine = StateMachine::open(context, inner.machines.create(shard))
            .map_err(|error| opened(shard, error))?;
        let promise = Promise::of(log.vote().as_ref(), replica, bound_until);
        let config = openraft::Config { enable_elect: promise.is_none(), ..options.raft(shard) };
        let config = config.validate().map_err(|error| refused(error.to_string()))?;
        let network = inner.network(shard, replica, &log, &progress);
        let (store, quorum_probe) = (LogStore(log.clone()), network.quorum_probe.clone());
        // Entries that were committed and not applied are read, and applied, before it returns.
        let started = Raft::new(replica.0, Arc::new(config), network, store, machine);
        let raft = supervisor
            .scope(started)
            .await
            .map_err(|error| suspension::start_error(shard, &log, &progress, error.to_string()))?;
        quorum_probe.attach(&raft);
        let submitter = Submitter::new(shard, inner.intake.clone(), options);
        let clock = Arc::new(ShardClock::new(inner.clocks.clone(), progress.clone()));
        crate::mutant_learners::register(replica, shard, &raft);
        let opened = Shard(Arc::new(ShardInner {
            id: shard,
            replica,
            raft: raft.clone(),
            log,
            engine: inner.staging.engine.clone(),
            progress,
            submitter: submitter.clone(),
            lock,
            links: inner.links.clone(),
            promise,
            clock: Arc::clone(&clock),
        }));
        if let Some(promise) = promise {
            supervisor.spawn(elect_after(promise, raft.clone()));
        }
        let replicated = inner.metrics.replicate_seconds.clone();
        supervisor.spawn(submitter.run(raft, clock, inner.free_bytes(), replicated));
        let observers = (supervisor.clone(), inner.probe.clone(), inner.metrics.clone());
        supervisor.spawn(observe(opened.clone(), observers));
        supervisor.spawn(StallGuard::new(opened.clone(), inner.syncs.clone(), options).run());
        self.shards_mut().insert(shard, opened.clone());
        Ok(opened)
    }

    /// Makes a replica of a shard on this node, durably, and starts it: an empty one, which takes
    /// part when it is initialized or when the shard's leader adds it. It is no error where this
    /// replica is here already.
    ///
    /// # Errors
    /// Another replica of the shard is here, or storage failed.
    pub async fn create_replica(
        &self,
        shard: ShardId,
        replica: ReplicaId,
    ) -> Result<Shard, ControlError> {
        let _turn = self.turn().await.ok_or(ControlError::Stopped)?;
        let node = self.0.node;
        if let Some(present) = self.shard(shard) {
            let present_id = present.replica();
            return if present_id == replica {
                Ok(present)
            } else {
                Err(ControlError::Present { node, shard, present: present_id })
            };
        }
        if let Some(present) = self.broken().get(&shard).copied() {
            return Err(ControlError::Present { node, shard, present });
        }
        let mut rows = self.erase_state(shard)?;
        rows.delete_range(Family::Log, key::raft_rows(shard));
        let value = Bytes::copy_from_slice(&replica.0.to_be_bytes());
        rows.put(Family::State, key::replica(shard), value);
        self.0.staging.queue.write(rows, false).await.map_err(ControlError::Storage)?;
        let opened = self.open(shard, replica, Instant::now()).await;
        opened.map_err(|error| ControlError::Refused(error.to_string()))
    }

    /// Stops a replica and removes everything that it has on this node. It is no error where it
    /// isn't here.
    ///
    /// # Errors
    /// Another replica of the shard is here, or storage failed.
    pub async fn drop_replica(
        &self,
        shard: ShardId,
        replica: ReplicaId,
    ) -> Result<(), ControlError> {
        let _turn = self.turn().await.ok_or(ControlError::Stopped)?;
        let node = self.0.node;
        let present = self.shard(shard);
        let here = present.as_ref().map(Shard::replica);
        match here.or_else(|| self.broken().get(&shard).copied()) {
            None => return Ok(()),
            Some(present) if present != replica => {
                return Err(ControlError::Present { node, shard, present });
            }
            Some(_) => {}
        }
        self.shards_mut().remove(&shard);
        if let Some(present) = present {
            stop(&present).await;
            // openraft does not wait for its state machine, which may still be applying entries.
            let mut closed = present.0.progress.machine_closed.subscribe();
            let _ = closed.wait_for(|closed| *closed).await;
        }
        // First what would let it take part again, at once and durably; then the rest.
        let mut rows = WriteBatch::new();
        rows.delete(Family::State, key::replica(shard));
        rows.delete_range(Family::Log, key::raft_rows(shard));
        self.0.staging.queue.write(rows, false).await.map_err(ControlError::Storage)?;
        let rows = self.erase_state(shard)?;
        self.0.staging.queue.write(rows, false).await.map_err(ControlError::Storage)?;
        self.broken().remove(&shard);
        Ok(())
    }

    /// Removes the states of a shard; the rows returned remove the last traces.
    fn erase_state(&self, shard: ShardId) -> Result<WriteBatch, ControlError> {
        let staging = &self.0.staging;
        let failed = |error: Error| ControlError::Storage(Arc::new(error));
        let current = snapshot::current_space(staging.engine.as_ref(), shard).map_err(failed)?;
        let next = key::Space { shard, generation: current.generation + 1 };
        for space in [next, current] {
            let engine = staging.engine.as_ref();
            staging.accounting.delete_space(engine, space).map_err(failed)?;
        }
        let mut rows = WriteBatch::new();
        rows.delete_range(Family::State, key::shard_state(shard));
        Ok(rows)
    }

    /// Founds a shard with these voters. To be called with the same voters on each of them (or on
    /// one); it is no error where the shard is founded already.
    ///
    /// # Errors
    /// No replica is here, or it has stopped.
    pub async fn initialize(
        &self,
        shard: ShardId,
        voters: &[ReplicaId],
    ) -> Result<(), ControlError> {
        let node = self.0.node;
        let present = self.shard(shard).ok_or(ControlError::NoReplica { node, shard })?;
        let members: BTreeMap<u64, EmptyNode> =
            voters.iter().map(|replica| (replica.0, EmptyNode::default())).collect();
        match present.0.raft.initialize(members).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(error @ InitializeError::NotInMembers(_))) => {
                Err(ControlError::Refused(error.to_string()))
            }
            Err(RaftError::Fatal(_)) => Err(ControlError::Stopped),
        }
    }

    /// A shard's replica on this node.
    #[must_use]
    pub fn shard(&self, shard: ShardId) -> Option<Shard> {
        self.0.shards.read().expect("nothing panics under this lock").get(&shard).cloned()
    }

    /// All replicas on this node, by shard.
    #[must_use]
    pub fn shards(&self) -> Vec<Shard> {
        self.0.shards.read().expect("nothing panics under this lock").values().cloned().collect()
    }

    /// Replicas on this node that have failed and must be rebuilt under a new id.
    #[must_use]
    pub fn failed(&self) -> Vec<(ShardId, ReplicaId)> {
        let mut failed: BTreeMap<ShardId, ReplicaId> = self.broken().clone();
        for shard in self.shards().into_iter().filter(Shard::has_failed) {
            failed.insert(shard.id(), shard.replica());
        }
        failed.into_iter().collect()
    }

    /// The gRPC service that the other nodes speak to.
    #[must_use]
    pub fn service(&self) -> RaftServer<RaftService> {
        let limit = self.0.options.link_message_bytes_max;
        RaftServer::new(RaftService::new(self.clone()))
            .max_decoding_message_size(limit)
            .max_encoding_message_size(limit)
    }

    /// Stops all replicas; what was acknowledged is durable. Commands that wait are refused.
    pub async fn shutdown(&self) {
        self.0.intake.stop();
        // A replica that is just starting would outlive the committer, and fail the process.
        let _turn = self.0.turn.lock().await;
        for shard in self.shards() {
            stop(&shard).await;
        }
        self.0.links.set_peers(&BTreeMap::new());
        // A failure here has been reported by the committer.
        let _ = self.0.staging.queue.write(WriteBatch::new(), true).await;
        self.0.staging.queue.stop().await;
    }

    /// The turn to start or remove replicas; `None` once the node is stopping.
    async fn turn(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        let turn = self.0.turn.lock().await;
        (!self.0.intake.is_stopping()).then_some(turn)
    }

    fn broken(&self) -> std::sync::MutexGuard<'_, BTreeMap<ShardId, ReplicaId>> {
        self.0.broken.lock().expect("nothing panics under this lock")
    }

    fn shards_mut(&self) -> std::sync::RwLockWriteGuard<'_, BTreeMap<ShardId, Shard>> {
        self.0.shards.write().expect("nothing panics under this lock")
    }

    pub(crate) fn commits(&self) -> &CommitQueue {
        &self.0.staging.queue
    }
}

async fn elect_after(promise: Promise, raft: Raft) {
    promise.over().await;
    raft.runtime_config().elect(true);
}

async fn stop(shard: &Shard) {
    shard.0.submitter.close();
    if let Err(error) = shard.0.raft.shutdown().await {
        tracing::warn!(shard = %shard.id(), %error, "a replica didn't stop in order");
    }
}

/// The storage error inside of an I/O error of this crate.
fn opened(shard: ShardId, error: std::io::Error) -> StartError {
    let text = error.to_string();
    let corrupt = error.kind() == std::io::ErrorKind::InvalidData;
    match error.downcast::<Error>() {
        Ok(error) => StartError::Storage(error),
        Err(_) if corrupt => StartError::Storage(Error::corrupt(format!("shard {shard}"), text)),
        Err(_) => StartError::Raft { shard, why: text },
    }
}
