//! This node's in-memory copy of the catalog.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kontiki_base::error;
use kontiki_lock::RwLock;
use kontiki_state::catalog::{Catalog, CatalogVersion, FeatureLevel, ReplicaOrders};
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::settings::Settings;
use kontiki_state::shard::ShardMachine;
use kontiki_storage::id::{PartitionId, ShardId, TopicId};
use kontiki_storage::key::Space;
use kontiki_storage::{Error, View};
use tokio::sync::{Notify, SetOnce, watch};
use tokio::time::Instant;

/// How often the node checks whether its copy of the catalog may be stale, so that it can notify
/// open client streams.
const LEASE_CHECK: Duration = Duration::from_millis(400);

/// Time after the end of the catalog lease for which requests may wait for its renewal. A node that
/// is cut off for longer rejects them at once, so that its clients move to another node.
const RENEWAL_WAIT: Duration = Duration::from_secs(5);
const RENEWAL_POLL: Duration = Duration::from_millis(20);

/// This node's copy of the catalog, which may be stale. A listed topic or queue may have been
/// deleted, which its shard's leader detects. An unlisted one is known not to exist only while
/// [`is_current`](Self::is_current) is true.
pub struct CatalogCopy {
    state: RwLock<CopyState>,
    version: watch::Sender<CatalogVersion>,
    streams_version: watch::Sender<CatalogVersion>,
    created: Instant,
    /// The time until which this catalog copy is known to be current (its lease), in milliseconds
    /// since `created`; 0 before the first lease.
    lease_end_ms: AtomicU64,
    /// The last version of this copy that every serving node is known to have.
    pub(crate) synced_version: AtomicU64,
    /// Whether the lease has ended for good, even if a renewal is still in flight.
    is_released: AtomicBool,
    /// Notified when this copy of the catalog may have become stale. Open client streams wait on it
    /// instead of each running a timer.
    expiry: Notify,
    /// False if no restore is unfinished. Every request reads it, so it avoids the lock.
    may_be_restoring: AtomicBool,
    has_reused_ids: AtomicBool,
    /// Set once the cluster is known to have reached [`FeatureLevel::FLOOR`].
    floor: SetOnce<()>,
    /// The replica orders of the version that was last asked for.
    orders: parking_lot::Mutex<Option<(CatalogVersion, Arc<ReplicaOrders>)>>,
}

struct CopyState {
    machine: ShardMachine,
    /// The old catalog, which readers use while this node's catalog replica is rebuilt. Without it,
    /// they would see no users or nodes.
    previous: Option<Box<ShardMachine>>,
}

impl CopyState {
    fn visible(&self) -> &Catalog {
        let machine = self.previous.as_deref().unwrap_or(&self.machine);
        machine.catalog().expect("shard 0 holds the catalog")
    }

    /// Switches readers to the rebuilt catalog once it has caught up with the previous one. Returns
    /// whether it switched.
    fn catch_up(&mut self) -> bool {
        let own = self.machine.catalog().map(Catalog::version);
        let previous = self.previous.as_ref().and_then(|previous| previous.catalog());
        let has_caught_up = previous.is_some_and(|previous| Some(previous.version()) <= own);
        if has_caught_up {
            self.previous = None;
        }
        has_caught_up
    }
}

/// The ids that locate a partition: its topic, partition and shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionLocation {
    /// The topic or queue.
    pub topic: TopicId,
    /// The partition's cluster-wide id.
    pub partition: PartitionId,
    /// The shard that hosts the partition.
    pub shard: ShardId,
}

impl CatalogCopy {
    /// Creates an empty in-memory catalog. It is filled when this node's catalog replica opens, so
    /// that corrupt rows fail only that replica and not the node.
    pub fn new(view: &dyn View) -> Result<Arc<Self>, Error> {
        // Start with an empty catalog by loading `generation` 0, under which nothing is ever
        // stored.
        let empty = Space { shard: ShardId::CATALOG, generation: 0 };
        let state = CopyState { machine: ShardMachine::load(view, empty)?, previous: None };
        let version = watch::channel(CatalogVersion(0)).0;
        let streams_version = watch::channel(CatalogVersion(0)).0;
        let (created, lease_end_ms) = (Instant::now(), AtomicU64::new(0));
        let expiry = Notify::new();
        Ok(Arc::new(Self {
            state: RwLock::new(state),
            version,
            streams_version,
            created,
            lease_end_ms,
            synced_version: AtomicU64::new(0),
            is_released: AtomicBool::new(false),
            expiry,
            may_be_restoring: AtomicBool::new(false),
            has_reused_ids: AtomicBool::new(false),
            floor: SetOnce::new(),
            orders: parking_lot::Mutex::default(),
        }))
    }

    /// Runs a closure on the catalog under a read lock. Not reentrant.
    pub fn read<T>(&self, read: impl FnOnce(&Catalog) -> T) -> T {
        read(self.state.read().visible())
    }

    /// Returns the replica orders. They are computed once per version, because that balances the
    /// leaders of all shards.
    pub fn replica_orders(&self) -> Arc<ReplicaOrders> {
        self.read(|catalog| {
            let mut cached = self.orders.lock();
            cached.take_if(|(version, _)| *version != catalog.version());
            let compute = || (catalog.version(), Arc::new(ReplicaOrders::of(catalog)));
            Arc::clone(&cached.get_or_insert_with(compute).1)
        })
    }

    /// Runs a closure under the write lock. Only for the state machine of shard 0.
    pub fn write<T>(&self, write: impl FnOnce(&mut ShardMachine) -> T) -> T {
        let mut state = self.state.write();
        let output = write(&mut state.machine);
        self.update_flags(&state);
        output
    }

    fn update_flags(&self, state: &CopyState) {
        // Readers may switch from the first to the second at any time.
        let both = || [state.visible()].into_iter().chain(state.machine.catalog());
        self.may_be_restoring.store(both().any(Catalog::is_restoring), Ordering::Release);
        let is_reused = both().filter_map(Catalog::lineage).any(|it| it.reused_below.is_some());
        self.has_reused_ids.store(is_reused, Ordering::Release);
        if state.visible().cluster().is_some_and(|it| it.feature_level >= FeatureLevel::FLOOR) {
            self.set_at_floor();
        }
    }

    /// Returns the cluster's feature level, or the floor if that is higher.
    pub fn feature_level(&self) -> FeatureLevel {
        let level = self.read(|catalog| catalog.cluster().map(|cluster| cluster.feature_level));
        level.unwrap_or_default().max(FeatureLevel::FLOOR)
    }

    /// Records that the cluster has reached the floor. This copy may not show it yet.
    pub fn set_at_floor(&self) {
        let _ = self.floor.set(());
    }

    /// Whether the cluster is known to have reached the floor, so that services may run.
    pub fn is_at_floor(&self) -> bool {
        self.floor.initialized()
    }

    /// Waits until [`is_at_floor`](Self::is_at_floor).
    pub async fn wait_for_floor(&self) {
        self.floor.wait().await;
    }

    /// Checks [`is_at_floor`](Self::is_at_floor).
    ///
    /// # Errors
    /// [`Unavailable`](error::Kind::Unavailable): the node has no catalog yet, or an older one.
    pub fn require_floor(&self) -> Result<(), error::Error> {
        match self.is_at_floor() {
            true => Ok(()),
            false if self.read(|it| it.cluster().is_none()) => Err(error::Error::not_ready()),
            false => Err(error::Error::upgrade_waiting()),
        }
    }

    /// Whether restored topics may have the ids of topics that were deleted before the restore.
    pub fn has_reused_ids(&self) -> bool {
        self.has_reused_ids.load(Ordering::Acquire)
    }

    /// Checks that this cluster is at the floor, and neither a standby nor being restored.
    ///
    /// # Errors
    /// As [`require_floor`](Self::require_floor) and [`error::Error::check_restored`].
    pub fn require_restored(&self) -> Result<(), error::Error> {
        self.require_floor()?;
        match self.may_be_restoring.load(Ordering::Acquire) {
            true => self.read(error::Error::check_restored),
            false => Ok(()),
        }
    }

    /// Installs the catalog state of a new replica. Readers keep seeing the previous state until
    /// the new one has caught up.
    pub(crate) fn load(&self, loaded: ShardMachine) {
        let mut state = self.state.write();
        let before = std::mem::replace(&mut state.machine, loaded);
        state.previous.get_or_insert_with(|| Box::new(before));
        state.catch_up();
        self.update_flags(&state);
    }

    /// Whether the catalog's replica is being rebuilt, so that readers still see the state from
    /// before the rebuild.
    pub(crate) fn is_behind(&self) -> bool {
        self.state.read().previous.is_some()
    }

    /// If this node's catalog replica is being rebuilt and has caught up, switches readers to it.
    /// Returns whether it did. Called after entries are applied.
    pub(crate) fn catch_up(&self) -> bool {
        self.is_behind() && self.state.write().catch_up()
    }

    /// Clears this node's copy of the catalog and marks it as stale. Called when the node rejoins
    /// the cluster without its data.
    pub fn reset(&self) {
        self.lease_end_ms.store(0, Ordering::Release);
        let mut state = self.state.write();
        if let Some(known) = state.machine.catalog() {
            state.machine = ShardMachine::Catalog(known.emptied());
        }
        state.previous = None;
    }

    fn elapsed_ms(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.created).as_millis()).unwrap_or(u64::MAX)
    }

    pub(crate) fn extend_lease(&self, until: Instant) {
        self.lease_end_ms.fetch_max(self.elapsed_ms(until), Ordering::AcqRel);
    }

    pub(crate) fn release_lease(&self) {
        self.is_released.store(true, Ordering::SeqCst);
    }

    /// Whether this copy of the catalog has every acknowledged change. Call it before
    /// [`read`](Self::read), never inside the closure.
    pub fn is_current(&self) -> bool {
        match self.lease_end_ms.load(Ordering::Acquire) {
            0 => false,
            _ if self.is_released.load(Ordering::SeqCst) => false,
            end if self.elapsed_ms(Instant::now()) < end => true,
            _ if mutant::is(Mutant::CatalogLeaseNeverEnds) => true,
            // In a single-node cluster, this node applies every change itself, so its catalog is
            // always current.
            _ => self.read(|catalog| catalog.nodes().count() == 1),
        }
    }

    /// Checks that an object which this copy lacks does not exist.
    ///
    /// # Errors
    /// [`Unavailable`](error::Kind::Unavailable): the copy may be stale, or awaits a backup's rows.
    pub fn require_current(&self) -> Result<(), error::Error> {
        self.require_lease()?;
        self.require_restored()
    }

    /// Returns an error unless [`is_current`](Self::is_current).
    ///
    /// # Errors
    /// [`Unavailable`](error::Kind::Unavailable): the copy may be stale.
    pub fn require_lease(&self) -> Result<(), error::Error> {
        if self.is_current() {
            return Ok(());
        }
        let is_member = self.read(|catalog| catalog.cluster().is_some());
        Err(if is_member { error::Error::not_caught_up() } else { error::Error::not_ready() })
    }

    /// Waits for the renewal of a lease that has just expired. Returns whether the copy
    /// [is current](Self::is_current).
    pub async fn await_renewal(&self) -> bool {
        let end = Duration::from_millis(self.lease_end_ms.load(Ordering::Acquire));
        while !self.is_current() {
            if self.created.elapsed() >= end + RENEWAL_WAIT {
                return false;
            }
            tokio::time::sleep(RENEWAL_POLL).await;
        }
        true
    }

    /// Completes when this node's copy of the catalog is no longer known to be current.
    pub async fn lease_expired(&self) {
        loop {
            // Register for the notification before checking, so that an expiry in between is not
            // missed.
            let expired = self.expiry.notified();
            if !self.is_current() {
                return;
            }
            expired.await;
        }
    }

    /// Runs forever, and wakes the callers of [`lease_expired`](Self::lease_expired) whenever this
    /// copy of the catalog may be stale.
    pub(crate) async fn watch_lease(&self) {
        loop {
            tokio::time::sleep(LEASE_CHECK).await;
            if !self.is_current() {
                self.expiry.notify_waiters();
            }
        }
    }

    /// Looks up an object in this node's copy of the catalog. Reports "not found" only if the copy
    /// is known to be current.
    ///
    /// # Errors
    /// Any error of `find`, or unavailable if the copy may be stale.
    pub fn look_up<T>(
        &self,
        find: impl Fn(&Catalog) -> Result<T, error::Error>,
    ) -> Result<T, error::Error> {
        match self.read(&find) {
            Err(error) if error.kind == error::Kind::NotFound => {
                self.require_current()?;
                // Look again: the catalog copy may have been stale during the first lookup.
                self.read(&find)
            }
            found => found,
        }
    }

    /// Notifies watchers of the catalog's new version. Called once the changes are written to
    /// storage, or loaded from it.
    pub fn publish(&self) {
        let version = self.read(Catalog::version);
        self.version.send_if_modified(|known| std::mem::replace(known, version) != version);
        let streams = self.read(Catalog::streams_version);
        self.streams_version.send_if_modified(|known| std::mem::replace(known, streams) != streams);
    }

    /// Watches for changes of durable subscriptions, and of topics that are not queues.
    pub fn watch_streams(&self) -> watch::Receiver<CatalogVersion> {
        self.streams_version.subscribe()
    }

    /// Watches the catalog version of this copy.
    pub fn watch(&self) -> watch::Receiver<CatalogVersion> {
        self.version.subscribe()
    }

    /// Returns the location of a partition, by topic name and partition number.
    ///
    /// # Errors
    /// The topic or partition does not exist, or the node has no catalog yet.
    pub fn locate(&self, topic: &str, partition: u32) -> Result<PartitionLocation, error::Error> {
        self.look_up(|catalog| {
            if catalog.cluster().is_none() {
                return Err(error::Error::not_ready());
            }
            let found = catalog.topic_named(topic);
            let found = found.ok_or_else(|| error::Error::unknown_topic(topic))?;
            let at = found.partitions.get(partition as usize).ok_or_else(|| {
                error::Error::unknown_partition(topic, partition, found.partitions.len())
            })?;
            Ok(PartitionLocation { topic: found.topic, partition: at.partition, shard: at.shard })
        })
    }

    /// Returns a topic's settings, or the defaults if the topic does not exist.
    pub fn settings_of(&self, topic: TopicId) -> Settings {
        self.read(|catalog| catalog.topic(topic).map(|topic| topic.settings())).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
