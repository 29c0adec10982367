//! Adapts the domain state machines to Raft, and notifies waiters of the changes that they apply.

use std::collections::BTreeSet;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use bytes::Bytes;
use kontiki_raft::salvage::GapHandler;
use kontiki_raft::{Machine, MachineFactory, Shard, Stamp};
use kontiki_state::Effect;
use kontiki_state::catalog::{self, FeatureLevel, Routes, RoutingChange};
use kontiki_state::queue::{ConsumerWakeup, Queues};
use kontiki_state::shard::{Effects, ShardMachine};
use kontiki_storage::id::{PartitionId, ShardId};
use kontiki_storage::key::Space;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Error, View, WriteBatch};

use crate::catalog::CatalogCopy;
use crate::gaps::BatchGaps;
use crate::hub::ChangeHub;
use crate::moves::{ChangeTracker, ChangeTrackers};

/// Observes changes of queues and exchanges as this node's replicas apply them. Implementations
/// must not block: that would stall the shard's log.
pub trait QueueEvents: Send + Sync {
    /// The catalog was loaded, with these exchanges and bindings.
    fn routes_loaded(&self, routes: &Routes);

    /// Exchanges or bindings have changed.
    fn routes_changed(&self, changes: Vec<RoutingChange>);

    /// Called when this node has loaded the state of a shard, which contains `queues`.
    fn queues_loaded(&self, shard: ShardId, queues: &Queues);

    /// Called when the queues `ids` of a shard have changed. `queues` is `None` if the shard has no
    /// queues. `time_ms` is the timestamp of the last change.
    fn queues_changed(
        &self,
        shard: ShardId,
        queues: Option<&Queues>,
        ids: BTreeSet<PartitionId>,
        time_ms: i64,
    );

    /// Called when the changes of the queues `ids` are stored, after
    /// [`consumers_changed`](Self::consumers_changed). `machine` then equals the shard's rows.
    fn queues_written(
        &self,
        _shard: ShardId,
        _machine: &ShardMachine,
        _ids: &BTreeSet<PartitionId>,
    ) {
    }

    /// Called when consumers have changed, each given by its queue and key. The key 0 stands for a
    /// queue that was closed or deleted.
    fn consumers_changed(&self, shard: ShardId, queues: &Queues, changed: &[(PartitionId, u64)]);

    /// Called when a move or a restore has frozen or opened a partition, which may be a queue.
    fn queue_moved(&self, shard: ShardId, queue: PartitionId);

    /// Called when a leader on this node is given a command that may make messages available to
    /// consumers.
    fn submitted(&self, replica: &Shard, brings: ConsumerWakeup);
}

/// Creates the state machines of a node's replicas.
pub(crate) struct Machines {
    pub(crate) catalog: Arc<CatalogCopy>,
    pub(crate) hub: Arc<ChangeHub>,
    pub(crate) trackers: Arc<ChangeTrackers>,
    pub(crate) queues: Arc<dyn QueueEvents>,
}

impl MachineFactory for Machines {
    fn create(&self, shard: ShardId) -> Box<dyn Machine> {
        let (effects, queues) = (Effects::default(), Arc::clone(&self.queues));
        if shard == ShardId::CATALOG {
            let catalog = Arc::clone(&self.catalog);
            Box::new(CatalogReplica { catalog, space: Space::first(shard), queues, effects })
        } else {
            Box::new(PartitionsReplica {
                shard,
                machine: None,
                hub: Arc::clone(&self.hub),
                tracker: self.trackers.of(shard),
                queues,
                effects,
                restored: false,
                changed: BTreeSet::new(),
                changed_queues: BTreeSet::new(),
                queues_changed_ms: 0,
                changed_consumers: Vec::new(),
            })
        }
    }

    fn gap_handler(&self) -> Option<&dyn GapHandler> {
        Some(&BatchGaps)
    }
}

/// The state machine of shard 0. Applies commands directly to the node's shared catalog copy.
struct CatalogReplica {
    catalog: Arc<CatalogCopy>,
    space: Space,
    queues: Arc<dyn QueueEvents>,
    effects: Effects,
}

impl CatalogReplica {
    fn notify_routes(&self) {
        self.catalog.read(|catalog| self.queues.routes_loaded(catalog.routes()));
    }
}

impl Machine for CatalogReplica {
    fn reload(&mut self, view: &dyn View, space: Space) -> Result<(), Error> {
        (self.space, self.effects) = (space, Effects::default());
        self.catalog.load(load(view, space)?);
        self.notify_routes();
        Ok(())
    }

    fn apply(
        &mut self,
        view: &dyn View,
        stamp: Stamp,
        command: &Bytes,
        payloads: &[PayloadRef],
        batch: &mut WriteBatch,
    ) -> Result<Bytes, Error> {
        let effects = &mut self.effects;
        let stamp = domain_stamp(stamp);
        let reply = change_catalog(&self.catalog, view, self.space, |machine| {
            let reply = machine.apply(view, stamp, command, payloads, batch, effects)?;
            check_level(machine).map(|()| reply)
        });
        let routing = self.effects.catalog.drain(..).filter_map(|effect| match effect {
            catalog::Effect::RoutingChanged(change) => Some(change),
            catalog::Effect::CatalogChanged { .. } => None,
        });
        let routing: Vec<RoutingChange> = routing.collect();
        if !routing.is_empty() && !self.catalog.is_behind() {
            self.queues.routes_changed(routing);
        }
        reply
    }

    fn written(&mut self) {
        if self.catalog.catch_up() {
            self.notify_routes();
        }
        self.catalog.publish();
    }
}

/// Changes the node's copy of the catalog. If `change` panics, the stored catalog is restored
/// before the lock is released, so that the node keeps running and readers find no partial change.
fn change_catalog(
    catalog: &CatalogCopy,
    view: &dyn View,
    space: Space,
    change: impl FnOnce(&mut ShardMachine) -> Result<Bytes, Error>,
) -> Result<Bytes, Error> {
    let outcome = catalog.write(|machine| {
        let outcome = catch_unwind(AssertUnwindSafe(|| change(&mut *machine)));
        if outcome.is_err() {
            *machine = load(view, space)?;
        }
        Ok::<_, Error>(outcome)
    });
    // Unlike corruption, an I/O error ends the process, which has no usable catalog any more.
    let fatal = |error| Error::io("reloading the catalog after a panic", io::Error::other(error));
    outcome.map_err(fatal)?.unwrap_or_else(|panic| resume_unwind(panic))
}

/// The state machine of a data shard.
struct PartitionsReplica {
    shard: ShardId,
    machine: Option<ShardMachine>,
    hub: Arc<ChangeHub>,
    tracker: Arc<ChangeTracker>,
    queues: Arc<dyn QueueEvents>,
    effects: Effects,
    /// Whether a restore from a backup has replaced the shard's state since changes were last
    /// written to storage.
    restored: bool,
    changed: BTreeSet<PartitionId>,
    /// The ids of the queues that have changed: a subset of `changed`.
    changed_queues: BTreeSet<PartitionId>,
    /// The timestamp of the last command that changed a queue.
    queues_changed_ms: i64,
    changed_consumers: Vec<(PartitionId, u64)>,
}

impl PartitionsReplica {
    /// Notifies the queue service and all waiting reads that the shard's whole state was loaded or
    /// replaced.
    fn notify_loaded(&self) {
        if let Some(queues) = self.machine.as_ref().and_then(ShardMachine::queues) {
            self.queues.queues_loaded(self.shard, queues);
        }
        self.hub.all_changed();
    }
}

impl Machine for PartitionsReplica {
    fn reload(&mut self, view: &dyn View, space: Space) -> Result<(), Error> {
        self.effects = Effects::default();
        self.machine = Some(load(view, space)?);
        self.notify_loaded();
        Ok(())
    }

    fn apply(
        &mut self,
        view: &dyn View,
        stamp: Stamp,
        command: &Bytes,
        payloads: &[PayloadRef],
        batch: &mut WriteBatch,
    ) -> Result<Bytes, Error> {
        let machine =
            self.machine.as_mut().expect("the state is loaded before any entry is applied");
        let earlier_ops = batch.ops().len();
        let reply =
            machine.apply(view, domain_stamp(stamp), command, payloads, batch, &mut self.effects);
        self.tracker.applied(&batch.ops()[earlier_ops..]);
        check_level(machine)?;
        for effect in self.effects.data.drain(..) {
            match effect {
                Effect::Appended { partition, .. }
                | Effect::LogStartMoved { partition, .. }
                | Effect::StreamChanged { watch_id: partition }
                | Effect::LookupsChanged { partition }
                | Effect::PartitionCreated { partition } => {
                    self.changed.insert(partition);
                }
                Effect::PartitionMoved { partition } => {
                    self.queues.queue_moved(self.shard, partition);
                    self.changed.insert(partition);
                }
                Effect::ConsumerChanged { queue, key } => self.changed_consumers.push((queue, key)),
                Effect::PartitionDeleted { partition } => {
                    self.changed_consumers.push((partition, 0));
                    self.changed.insert(partition);
                }
                Effect::QueueChanged { queue } => {
                    self.changed.insert(queue);
                    self.changed_queues.insert(queue);
                    self.queues_changed_ms = stamp.time_ms;
                }
                Effect::Restored => self.restored = true,
            }
        }
        reply
    }

    fn flush(&mut self, batch: &mut WriteBatch) {
        if let Some(machine) = &mut self.machine {
            let earlier_ops = batch.ops().len();
            machine.flush(batch);
            self.tracker.applied(&batch.ops()[earlier_ops..]);
        }
    }

    fn written(&mut self) {
        self.tracker.written();
        if std::mem::take(&mut self.restored) {
            // A deleted queue with the same id may have left its consumers' state in memory.
            if let Some(queues) = self.machine.as_ref().and_then(ShardMachine::queues) {
                queues.iter().for_each(|(id, _)| self.queues.queue_moved(self.shard, id));
            }
            self.notify_loaded();
        }
        if !self.changed_consumers.is_empty()
            && let Some(queues) = self.machine.as_ref().and_then(ShardMachine::queues)
        {
            self.queues.consumers_changed(
                self.shard,
                queues,
                &std::mem::take(&mut self.changed_consumers),
            );
        }
        if !self.changed_queues.is_empty()
            && let Some(machine) = &self.machine
        {
            let changed = std::mem::take(&mut self.changed_queues);
            self.queues.queues_written(self.shard, machine, &changed);
            self.queues.queues_changed(
                self.shard,
                machine.queues(),
                changed,
                self.queues_changed_ms,
            );
        }
        while let Some(partition) = self.changed.pop_first() {
            self.hub.changed(partition);
        }
    }
}

fn load(view: &dyn View, space: Space) -> Result<ShardMachine, Error> {
    let machine = ShardMachine::load(view, space)?;
    check_level(&machine).map(|()| machine)
}

/// Fails if the shard's feature level is too new for this release, which would then apply commands
/// differently from other nodes. This error ends the process.
fn check_level(machine: &ShardMachine) -> Result<(), Error> {
    let newest = FeatureLevel::NEWEST;
    let Some(level) = machine.feature_level().filter(|level| *level > newest) else {
        return Ok(());
    };
    let reason = format!(
        "the cluster is at feature level {level}, and this release supports levels up to \
         {newest}: run a newer release"
    );
    Err(Error::io("applying the log", io::Error::new(io::ErrorKind::Unsupported, reason)))
}

fn domain_stamp(stamp: Stamp) -> kontiki_state::Stamp {
    kontiki_state::Stamp { index: stamp.index, term: stamp.term, time_ms: stamp.time_ms }
}
