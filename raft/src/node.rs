//! The registry of all replicas on one node: opens, creates, drops, and looks them up.

mod suspension;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_lock::{Mutex, RwLock};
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
use crate::damage::{self, DamageMonitor};
use crate::disk::{self, DiskMonitor};
use crate::error::{ControlError, StartError};
use crate::host::{Clock, Dialer, FatalHook};
use crate::lease::{self, VotePromise};
use crate::link::{CopySource, ForeignCallers, Links, NetworkFactory, QuorumProbe, RaftService};
use crate::log::{LogContext, LogStore, ShardLog, TailBudget};
use crate::machine::MachineFactory;
use crate::metrics::Metrics;
use crate::observer::observe;
use crate::options::Options;
use crate::options::linger;
use crate::probe::Probe;
use crate::replica::Raft;
use crate::replica::{ReplicaContext, StateMachine};
use crate::reversion::{self, Followers};
use crate::shard::{Admission, Progress, Shard, ShardClock, ShardInner, Submitter};
use crate::snapshot::Staging;
use crate::stall::StallGuard;
use crate::supervisor::Supervisor;
use crate::syncs::SyncMonitor;

/// The settings and dependencies for starting a [`RaftNode`].
pub struct RaftNodeConfig {
    /// This node's id.
    pub node: NodeId,
    /// Limits and timeouts.
    pub options: Options,
    /// The key-value engine that stores log and state rows.
    pub engine: Arc<dyn Engine>,
    /// The segment store for payloads.
    pub payloads: Arc<dyn Payloads>,
    /// Tracks which stored payloads are still referenced, so that the space of the others can be
    /// reclaimed.
    pub accounting: Arc<Accounting>,
    /// Connects to other nodes.
    pub dialer: Arc<dyn Dialer>,
    /// Creates the state machines of the shards.
    pub machines: Arc<dyn MachineFactory>,
    /// The node's wall clock.
    pub clock: Clock,
    /// Called on an error that must terminate the process, such as a storage failure.
    pub fatal: FatalHook,
    /// A hook through which tests observe replica events. Production uses
    /// [`NoProbe`](crate::NoProbe).
    pub probe: Arc<dyn Probe>,
    /// The metrics to update.
    pub metrics: Metrics,
}

/// All replicas of one node. Cheap to clone.
#[derive(Clone)]
pub struct RaftNode(pub(crate) Arc<NodeInner>);

pub(crate) struct NodeInner {
    pub(crate) node: NodeId,
    pub(crate) options: Options,
    /// When this node started. Its previous process had stopped by then.
    started: Instant,
    pub(crate) staging: Staging,
    pub(crate) source: Arc<CopySource>,
    pub(crate) damage: Arc<DamageMonitor>,
    pub(crate) links: Arc<Links>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) disk: DiskMonitor,
    pub(crate) syncs: Arc<SyncMonitor>,
    pub(crate) metrics: Metrics,
    pub(crate) budget: Arc<TailBudget>,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) machines: Arc<dyn MachineFactory>,
    pub(crate) foreign_callers: ForeignCallers,
    pub(crate) supervisor: Supervisor,
    probe: Arc<dyn Probe>,
    shards: RwLock<BTreeMap<ShardId, Shard>>,
    /// Replicas whose stored data failed to open.
    broken: Mutex<BTreeMap<ShardId, ReplicaId>>,
    /// Replicas that failed to open for a possibly transient reason, with the time of the failure.
    /// A subset of `broken`.
    unopened: Mutex<BTreeMap<ShardId, Instant>>,
    /// Serializes creating and dropping replicas.
    pub(crate) lifecycle: tokio::sync::Mutex<()>,
}

impl NodeInner {
    fn log_context(&self) -> LogContext {
        LogContext {
            engine: self.staging.engine.clone(),
            payloads: self.damage.clone(),
            queue: self.staging.queue.clone(),
            budget: self.budget.clone(),
            inline_bytes_max: self.options.inline_bytes_max,
            append_bytes_max: self.options.append_bytes_max,
        }
    }

    pub(crate) fn network(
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
            source: self.source.clone(),
            window: options.append_window,
            window_bytes: options.append_window.saturating_mul(options.append_bytes_max),
            timeout: Duration::from_millis(options.append_timeout_ms),
            commit_linger: linger(shard, options.commit_gather_ms),
            replication_linger: linger(shard, options.replication_gather_ms),
            append_requests: self.metrics.append_requests.clone(),
            log: log.clone(),
            progress: progress.clone(),
            followers: Followers::default(),
            quorum_probe: Arc::new(QuorumProbe::new(options)),
        }
    }
}

impl RaftNode {
    /// Creates the node without starting any replica. Run the returned [`Committer`], which writes
    /// the Raft logs, before opening one.
    pub fn start(start: RaftNodeConfig) -> Result<(Self, Committer), StartError> {
        start.options.validate()?;
        let RaftNodeConfig { node, options, engine, payloads, accounting, dialer, .. } = start;
        let options = options.effective();
        let (committer, queue) = Committer::new(
            engine.clone(),
            payloads.clone(),
            &options,
            start.fatal.clone(),
            start.metrics.clone(),
        );
        let damage = DamageMonitor::new(payloads);
        let staging = Staging::new(engine, damage.clone(), accounting, queue);
        let clocks = Clocks::new(node, start.clock, &options, start.metrics.clone());
        let admission = Admission::new(node, &options);
        let supervisor = Supervisor::new(start.fatal.clone(), Arc::clone(&admission));
        let links = Links::new(node, dialer, Arc::clone(&clocks), supervisor.clone(), &options);
        let lost = links.watch_lost();
        let load = Arc::clone(&links.load);
        supervisor.spawn(crate::load::run(Arc::downgrade(&load), start.metrics.clone()));
        let inner = NodeInner {
            node,
            links,
            admission,
            disk: DiskMonitor::new(options.free_bytes_propose_min),
            syncs: Arc::clone(&committer.syncs),
            budget: TailBudget::new(options.tail_bytes_max),
            source: Arc::new(CopySource::new(
                staging.clone(),
                damage.clone(),
                load,
                &options,
                &start.metrics,
            )),
            damage,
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
            lifecycle: tokio::sync::Mutex::new(()),
        };
        let inner = Arc::new(inner);
        inner.supervisor.spawn(crate::failover::run(Arc::downgrade(&inner), lost));
        inner.supervisor.spawn(clocks::run(Arc::downgrade(&inner.clocks)));
        inner.supervisor.spawn(disk::watch_syncs(Arc::downgrade(&inner), start.fatal));
        Ok((Self(inner), committer))
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        self.0.node
    }

    /// Sets this node's cluster id. Raft connections are opened only after this call, and are
    /// accepted only from nodes of the same cluster.
    pub fn set_cluster(&self, cluster_id: &str) {
        self.0.links.set_cluster(cluster_id);
    }

    /// Returns the nodes of other clusters whose Raft connections this node has rejected.
    pub fn foreign_callers(&self) -> &ForeignCallers {
        &self.0.foreign_callers
    }

    /// Sets the peer addresses. Opens links to new peers and closes those to removed peers.
    pub fn set_peers(&self, peers: &BTreeMap<NodeId, String>) {
        self.0.clocks.add_members(peers.keys().copied());
        self.0.links.set_peers(peers);
    }

    /// Sets all nodes of the cluster. A majority of their clocks determines the cluster time.
    pub fn set_members(&self, nodes: impl Iterator<Item = NodeId>) {
        self.0.clocks.set_members(nodes);
    }

    /// Whether the link to a node is up.
    pub fn reachable(&self, node: NodeId) -> bool {
        node == self.0.node || self.0.links.get(node).is_some_and(|link| link.is_up())
    }

    /// Returns the time since the link to a node last went down; `None` if it never has.
    pub fn since_link_lost(&self, node: NodeId) -> Option<Duration> {
        let link = self.0.links.get(node)?;
        link.lost_at().map(|lost_at| lost_at.elapsed())
    }

    /// Returns the time that a majority of the nodes' clocks agree on, in milliseconds since the
    /// Unix epoch. Until they agree, it is estimated from the timestamp of the latest Raft command.
    pub fn time_ms(&self) -> i64 {
        let last = || self.shards().iter().filter_map(|shard| shard.0.progress.time_ms()).max();
        self.0.clocks.time_ms().or_else(last).unwrap_or_else(|| self.0.clocks.wall_ms())
    }

    /// Returns how far most nodes' wall clocks are ahead of [`time_ms`](Self::time_ms); negative if
    /// behind. It is 0 unless those clocks have jumped.
    pub fn clock_skew_ms(&self) -> i64 {
        self.0.clocks.skew_ms()
    }

    /// Converts a wall clock time to the cluster's agreed time ([`time_ms`](Self::time_ms)). The
    /// two differ after the nodes' clocks have jumped.
    pub fn time_at_wall_ms(&self, wall_ms: i64) -> i64 {
        self.0.clocks.time_at_wall_ms(wall_ms)
    }

    /// Returns how far each reachable node's clock is from the time that the cluster agrees on.
    /// Empty until the cluster has agreed.
    pub fn clock_offsets(&self) -> Vec<ClockOffset> {
        self.0.clocks.offsets()
    }

    /// Starts every stored replica, and the background maintenance tasks.
    ///
    /// # Errors
    /// I/O errors. A corrupt replica is not an error: it is listed in [`failed`](Self::failed).
    pub async fn open_replicas(&self) -> Result<(), StartError> {
        let _lifecycle = self.lock_lifecycle().await.ok_or_else(Error::stopped)?;
        let inner = &self.0;
        let (view, commits) = (inner.staging.engine.as_ref(), &inner.staging.queue);
        let promise_ms = inner.options.promise_ms();
        let bound_until =
            lease::recover_promise_deadline(view, commits, inner.started, promise_ms).await?;
        for (shard, replica) in self.replicas_on_disk()? {
            match self.open(shard, replica, bound_until).await {
                Ok(_) => {}
                Err(StartError::Storage(error)) if error.is_corrupt() => {
                    tracing::error!(%shard, %error, "replica is corrupt and must be rebuilt");
                    inner.metrics.corrupt.inc();
                    self.set_suspended(shard, error.is_unreadable().then(Instant::now));
                    self.0.broken.lock().insert(shard, replica);
                }
                Err(error) => return Err(error),
            }
        }
        inner.supervisor.spawn(crate::maintenance::run(Arc::downgrade(&self.0)));
        inner.supervisor.spawn(crate::maintenance::run_metrics(Arc::downgrade(&self.0)));
        inner.supervisor.spawn(disk::run(Arc::downgrade(&self.0)));
        inner.supervisor.spawn(damage::run(inner.damage.clone(), Arc::downgrade(&self.0)));
        inner.supervisor.spawn(crate::scrub::run(Arc::downgrade(&self.0)));
        inner.supervisor.spawn(crate::salvage::completion::run(Arc::downgrade(&self.0)));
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
                (_, _) => Err(Error::corrupt("a replica row", "invalid key or value").into()),
            }
        };
        rows.into_iter().map(decode).collect()
    }

    /// Starts a replica. It votes for no new candidate until `bound_until`, because its leader's
    /// lease from before the restart may still be valid.
    ///
    /// Boxed, so that openraft is compiled in this crate and not again in every caller's crate.
    fn open(
        &self,
        shard: ShardId,
        replica: ReplicaId,
        bound_until: Instant,
    ) -> BoxFuture<'_, Result<Shard, StartError>> {
        Box::pin(self.open_unboxed(shard, replica, bound_until))
    }

    fn shard_clock(&self, progress: Arc<Progress>) -> ShardClock {
        let node = Arc::downgrade(&self.0);
        let catalog_ms =
            move || Self(node.upgrade()?).shard(ShardId::CATALOG)?.0.progress.time_ms();
        ShardClock::new(self.0.clocks.clone(), progress, Box::new(catalog_ms))
    }

    async fn open_unboxed(
        &self,
        shard: ShardId,
        replica: ReplicaId,
        bound_until: Instant,
    ) -> Result<Shard, StartError> {
        let inner = &self.0;
        let options = &inner.options;
        let invalid = |reason: String| StartError::Raft { shard, reason };
        let halted = reversion::check(inner.staging.engine.as_ref(), shard, replica)?;
        let supervisor = inner.supervisor.for_shard(shard);
        let log = ShardLog::open(shard, inner.log_context())
            .map_err(|error| suspension::open_error(shard, error))?;
        let progress = Arc::new(Progress::new(shard));
        // When reopening a replica, keep its apply lock: segment compaction may still hold it.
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
            .map_err(|error| suspension::open_error(shard, error))?;
        let promise = VotePromise::from_vote(log.vote().as_ref(), replica, bound_until);
        // The `StallGuard` enables elections when the promise expires.
        let config = openraft::Config { enable_elect: promise.is_none(), ..options.raft(shard) };
        let config = config.validate().map_err(|error| invalid(error.to_string()))?;
        let network = inner.network(shard, replica, &log, &progress);
        let (store, quorum_probe) = (LogStore(log.clone()), network.quorum_probe.clone());
        // `Raft::new` applies all committed but unapplied entries before it returns.
        let started = Raft::new(replica.0, Arc::new(config), network, store, machine);
        let raft = supervisor
            .scope(started)
            .await
            .map_err(|error| suspension::start_error(shard, &log, &progress, error.to_string()))?;
        quorum_probe.attach(&raft);
        let submitter = Submitter::new(shard, inner.admission.clone(), options);
        let clock = Arc::new(self.shard_clock(progress.clone()));
        crate::mutant_learners::register(replica, shard, &raft);
        let opened = Shard(Arc::new(ShardInner {
            id: shard,
            replica,
            raft,
            log,
            engine: inner.staging.engine.clone(),
            progress,
            submitter: submitter.clone(),
            lock,
            links: inner.links.clone(),
            promise: promise.map(|promise| promise.after_start(options)),
            clock,
        }));
        reversion::restore_halt(&opened, halted).await;
        let replicated = inner.metrics.replicate_seconds.clone();
        supervisor.spawn_grouped(submitter.run(opened.clone(), inner.free_bytes(), replicated));
        let observers = (supervisor.clone(), inner.probe.clone(), inner.metrics.clone());
        supervisor.spawn_grouped(observe(opened.clone(), observers));
        supervisor.spawn(StallGuard::new(opened.clone(), inner.syncs.clone(), options).run());
        self.0.shards.write().insert(shard, opened.clone());
        Ok(opened)
    }

    /// Durably creates an empty replica of a shard on this node and starts it. The replica joins
    /// the group when it is initialized or the leader adds it. Succeeds if it already exists.
    ///
    /// # Errors
    /// This node has a different replica of the shard, or storage failed.
    pub async fn create_replica(
        &self,
        shard: ShardId,
        replica: ReplicaId,
    ) -> Result<Shard, ControlError> {
        let _lifecycle = self.lock_lifecycle().await.ok_or(ControlError::Stopped)?;
        let node = self.0.node;
        if let Some(existing) = self.shard(shard) {
            let existing_id = existing.replica();
            return if existing_id == replica {
                Ok(existing)
            } else {
                Err(ControlError::ReplicaExists { node, shard, existing: existing_id })
            };
        }
        if let Some(existing) = self.0.broken.lock().get(&shard).copied() {
            return Err(ControlError::ReplicaExists { node, shard, existing });
        }
        let mut rows = self.erase_state(shard)?;
        rows.delete_range(Family::Log, key::raft_rows(shard));
        let value = Bytes::copy_from_slice(&replica.0.to_be_bytes());
        rows.put(Family::State, key::replica(shard), value);
        self.0.staging.queue.write(rows, false).await.map_err(ControlError::Storage)?;
        let opened = self.open(shard, replica, Instant::now()).await;
        opened.map_err(|error| ControlError::Rejected(error.to_string()))
    }

    /// Stops a replica and deletes all its data on this node. Succeeds if it does not exist.
    ///
    /// # Errors
    /// This node has a different replica of the shard, or storage failed.
    pub async fn drop_replica(
        &self,
        shard: ShardId,
        replica: ReplicaId,
    ) -> Result<(), ControlError> {
        let _lifecycle = self.lock_lifecycle().await.ok_or(ControlError::Stopped)?;
        let node = self.0.node;
        let existing = self.shard(shard);
        let running = existing.as_ref().map(Shard::replica);
        match running.or_else(|| self.0.broken.lock().get(&shard).copied()) {
            None => return Ok(()),
            Some(existing) if existing != replica => {
                return Err(ControlError::ReplicaExists { node, shard, existing });
            }
            Some(_) => {}
        }
        self.0.shards.write().remove(&shard);
        if let Some(existing) = existing {
            stop(&existing).await;
            // openraft's shutdown does not wait for the state machine, so wait here until it has
            // stopped applying entries.
            let mut closed = existing.0.progress.machine_closed.subscribe();
            let _ = closed.wait_for(|closed| *closed).await;
        }
        // Delete the replica's metadata and Raft log first, in one write, so that it cannot rejoin
        // the group after a crash. Then delete its state.
        let mut rows = WriteBatch::new();
        rows.delete(Family::State, key::replica(shard));
        rows.delete_range(Family::Log, key::raft_rows(shard));
        self.0.staging.queue.write(rows, false).await.map_err(ControlError::Storage)?;
        let rows = self.erase_state(shard)?;
        self.0.staging.queue.write(rows, false).await.map_err(ControlError::Storage)?;
        self.0.broken.lock().remove(&shard);
        Ok(())
    }

    /// Deletes a shard's current state and any partly received snapshot. Returns a batch that the
    /// caller must write to delete the shard's remaining rows.
    fn erase_state(&self, shard: ShardId) -> Result<WriteBatch, ControlError> {
        self.0.staging.clear_shard(shard).map_err(|error| ControlError::Storage(error.into()))?;
        let mut rows = WriteBatch::new();
        rows.delete_range(Family::State, key::shard_state(shard));
        Ok(rows)
    }

    /// Bootstraps a shard with these voters. Call it on one voter, or on several with the same
    /// list. Succeeds if the shard is already initialized.
    ///
    /// # Errors
    /// This node has no replica of the shard, or the replica has stopped.
    pub async fn initialize(
        &self,
        shard: ShardId,
        voters: &[ReplicaId],
    ) -> Result<(), ControlError> {
        let node = self.0.node;
        let existing = self.shard(shard).ok_or(ControlError::NoReplica { node, shard })?;
        let members: BTreeMap<u64, EmptyNode> =
            voters.iter().map(|replica| (replica.0, EmptyNode::default())).collect();
        match existing.0.raft.initialize(members).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(error)) => Err(ControlError::Rejected(error.to_string())),
            // A replica that has halted had entries to apply, so it is initialized.
            Err(RaftError::Fatal(_)) if existing.halted_at().is_some() => Ok(()),
            Err(RaftError::Fatal(_)) => Err(ControlError::Stopped),
        }
    }

    /// Returns this node's replica of a shard.
    pub fn shard(&self, shard: ShardId) -> Option<Shard> {
        self.0.shards.read().get(&shard).cloned()
    }

    /// Returns all replicas on this node, ordered by shard.
    pub fn shards(&self) -> Vec<Shard> {
        self.0.shards.read().values().cloned().collect()
    }

    /// Returns the replicas on this node that have failed and must be rebuilt under a new id.
    /// Halted replicas are not among them.
    pub fn failed(&self) -> Vec<(ShardId, ReplicaId)> {
        let mut failed: BTreeMap<ShardId, ReplicaId> = self.0.broken.lock().clone();
        for shard in self.shards().iter().filter(|it| it.has_failed() && it.halted_at().is_none()) {
            failed.insert(shard.id(), shard.replica());
        }
        failed.into_iter().collect()
    }

    /// Returns the gRPC service that serves Raft requests from peers.
    pub fn service(&self) -> RaftServer<RaftService> {
        let limit = self.0.options.link_message_bytes_max;
        RaftServer::new(RaftService::new(self.clone()))
            .max_decoding_message_size(limit)
            .max_encoding_message_size(limit)
    }

    /// Stops all replicas and rejects queued commands. Everything acknowledged is durable.
    pub async fn shutdown(&self) {
        self.0.admission.stop();
        // Wait for replicas that are still starting. If one wrote to its log after the log writer
        // stopped, that would be a fatal error.
        let _lifecycle = self.0.lifecycle.lock().await;
        for shard in self.shards() {
            stop(&shard).await;
        }
        self.0.links.set_peers(&BTreeMap::new());
        // Sync all pending writes. The result can be ignored, because the log writer reports its
        // own errors.
        let _ = self.0.staging.queue.write(WriteBatch::new(), true).await;
        self.0.staging.queue.stop().await;
    }

    /// Takes the lock for starting or removing replicas; `None` once the node is stopping.
    async fn lock_lifecycle(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        let lifecycle = self.0.lifecycle.lock().await;
        (!self.0.admission.is_stopping()).then_some(lifecycle)
    }

    pub(crate) fn commits(&self) -> &CommitQueue {
        &self.0.staging.queue
    }
}

async fn stop(shard: &Shard) {
    shard.0.submitter.close();
    if let Err(error) = shard.0.raft.shutdown().await {
        tracing::warn!(shard = %shard.id(), %error, "replica did not shut down cleanly");
    }
}
