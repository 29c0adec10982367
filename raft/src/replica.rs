//! openraft's state machine for one replica: applies entries in batches, with one engine write per
//! batch, and takes and installs snapshots.
//!
//! If applying an entry panics, the replica stores the entries before it and *halts*: it stops, and
//! keeps its log and its state. Nothing records the halt, so a restart applies the entry again.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use kontiki_lock::Mutex;
use kontiki_storage::engine::Engine;
use kontiki_storage::id::{LogIndex, ReplicaId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Accounting, Family, View, WriteBatch, blocking};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use crate::codec::{self, AppliedState};
use crate::digest;
use crate::log::{LogReader, ShardLog};
use crate::machine::{Machine, Stamp};
use crate::mutant::{self, Mutant};
use crate::probe::{AppliedEntry, Probe};
use crate::shard::Progress;
use crate::snapshot::Snapshot;
use crate::snapshot::{self, SnapshotData, Staging};
use crate::supervisor::panic_message;
use crate::types::{
    Entry, EntryPayload, LogId, Replies, SnapshotMeta, StoredMembership, Types, inline_size,
};

/// The maximum number of entries applied with one engine write.
const BATCH_ENTRIES: usize = 512;

/// Applied entries are written to storage once they total this many bytes, not counting payloads in
/// segment files.
const BATCH_BYTES: usize = 8 << 20;

/// A lock that is held while a shard's rows are written. It keeps compaction from moving a payload
/// that is being deleted. Its holder may wait for the disk, so take it with [`blocking::lock`].
pub type ApplyLock = Arc<Mutex<()>>;

/// The node resources that a state machine uses.
pub(crate) struct ReplicaContext {
    pub(crate) shard: ShardId,
    pub(crate) replica: ReplicaId,
    pub(crate) probe: Arc<dyn Probe>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) accounting: Arc<Accounting>,
    pub(crate) log: Arc<ShardLog>,
    pub(crate) staging: Staging,
    pub(crate) progress: Arc<Progress>,
    pub(crate) lock: ApplyLock,
}

/// The openraft instance of one replica.
pub(crate) type Raft = openraft::Raft<Types, StateMachine>;

/// One replica's state machine.
pub(crate) struct StateMachine {
    context: ReplicaContext,
    machine: Box<dyn Machine>,
    space: Space,
    applied: AppliedState,
}

type ApplyItem = (Entry, Option<ApplyResponder<Types>>);

/// The results of entries that are applied in memory, but not written yet.
struct Unwritten {
    rows: WriteBatch,
    /// The replies to each entry, up to the one that panicked.
    replies: Vec<Replies>,
    /// The index of the entry that panicked, if any, and the panic's message.
    panic: Option<(LogIndex, String)>,
}

impl StateMachine {
    /// Opens the stored state.
    pub(crate) fn open(
        context: ReplicaContext,
        mut machine: Box<dyn Machine>,
    ) -> Result<Self, io::Error> {
        let view: &dyn View = context.engine.as_ref();
        let space = snapshot::current_space(view, context.shard).map_err(crate::error::io)?;
        let mut applied = read_applied(view, space)?;
        if mutant::is(Mutant::ApplyTwiceAfterCrash) {
            applied.log_id = context.log.previous_log_id(applied.log_id);
            let mut row = WriteBatch::new();
            row.put(Family::State, key::applied(space), codec::encode_applied(&applied));
            context.engine.write(row).map_err(crate::error::io)?;
        }
        let row = view.get(Family::State, &key::applied(space)).map_err(crate::error::io)?;
        if row.is_some_and(|row| snapshot::is_incomplete(&row)) {
            context.progress.set_incomplete();
            context.progress.applied(&applied);
        } else {
            machine.reload(view, space).map_err(crate::error::io)?;
            machine.written();
            context.progress.reloaded(space, &applied);
        }
        let next = applied.log_id.map_or(0, |id| id.index + 1);
        context.probe.opened(context.shard, context.replica, next);
        Ok(Self { context, machine, space, applied })
    }

    /// Applies entries, writes their rows in one batch, and then sends the replies. An entry that
    /// panics and all later ones get no reply.
    fn apply_batch(&mut self, items: Vec<ApplyItem>) -> io::Result<()> {
        let lock = self.context.lock.clone();
        let guard = blocking::lock(&lock);
        if self.context.progress.is_incomplete() {
            // These entries were committed before the range copy began, and its result has them.
            return Ok(());
        }
        let Unwritten { mut rows, replies, panic } = self.apply_until_panic(&items)?;
        self.machine.flush(&mut rows);
        let applied = codec::encode_applied(&self.applied);
        rows.put(Family::State, key::applied(self.space), applied);
        let written = self.context.accounting.write(self.context.engine.as_ref(), self.space, rows);
        written.map_err(|error| self.failed(error))?;
        self.machine.written();
        drop(guard);
        let ReplicaContext { shard, replica, probe, progress, .. } = &self.context;
        progress.applied(&self.applied);
        if probe.observes_applied() {
            for ((entry, _), replies) in items.iter().zip(&replies) {
                probe.applied(*shard, *replica, applied_entry(entry, replies));
            }
        }
        if let Some((index, message)) = &panic {
            progress.halt(*index, message);
        }
        self.uncache_unless_leading(&items);
        for ((_, responder), replies) in items.into_iter().zip(replies) {
            if let Some(responder) = responder {
                responder.send(replies);
            }
        }
        // The error stops openraft.
        if panic.is_some() { Err(io::Error::other("the replica has halted")) } else { Ok(()) }
    }

    /// Frees the memory and the page cache that a follower's applied entries use, because only the
    /// leader serves reads.
    fn uncache_unless_leading(&self, items: &[ApplyItem]) {
        if self.context.progress.role.borrow().leads {
            return;
        }
        let mut locations = Vec::new();
        for (entry, _) in items {
            if let EntryPayload::Normal(proposal) = &entry.payload {
                let payloads = proposal.commands.iter().flat_map(|command| &command.payloads);
                locations.extend(payloads.filter_map(|payload| payload.location));
            }
        }
        self.context.staging.payloads.uncache(&locations);
        self.context.log.trim_tail(self.applied.log_id.map_or(0, |id| id.index));
    }

    /// Applies entries in memory, up to the first one that panics.
    fn apply_until_panic(&mut self, mut items: &[ApplyItem]) -> io::Result<Unwritten> {
        let mut panic = None;
        loop {
            let (mut rows, mut replies) = (WriteBatch::new(), Vec::with_capacity(items.len()));
            let apply = AssertUnwindSafe(|| -> Result<(), kontiki_storage::Error> {
                for (entry, _) in items {
                    replies.push(self.apply_entry(entry, &mut rows)?);
                }
                Ok(())
            });
            let cause = match catch_unwind(apply) {
                Ok(Ok(())) => return Ok(Unwritten { rows, replies, panic }),
                Ok(Err(error)) => return Err(self.failed(error)),
                Err(cause) => cause,
            };
            let index = LogIndex(items[replies.len()].0.log_id.index);
            panic = Some((index, panic_message(cause.as_ref()).to_owned()));
            // The rows and the machine include a part of the failed entry. Discard both, and apply
            // the earlier entries again. A panic in `reload` is fatal, because it leaves the
            // replica without a valid state.
            items = &items[..replies.len()];
            let view: &dyn View = self.context.engine.as_ref();
            self.applied = read_applied(view, self.space)
                .inspect_err(|error| record_failure(&self.context.progress, error))?;
            self.machine.reload(view, self.space).map_err(|error| self.failed(error))?;
        }
    }

    fn apply_entry(
        &mut self,
        entry: &Entry,
        batch: &mut WriteBatch,
    ) -> Result<Replies, kontiki_storage::Error> {
        let id = entry.log_id;
        let before = self.applied.log_id;
        assert!(before < Some(id), "entries are applied once, in order");
        self.applied.log_id = Some(id);
        match &entry.payload {
            EntryPayload::Blank => Ok(Replies::default()),
            EntryPayload::Membership(membership) => {
                self.applied.membership = StoredMembership::new(Some(id), membership.clone());
                Ok(Replies::default())
            }
            EntryPayload::Normal(proposal) => {
                self.applied.time_ms = self.applied.time_ms.max(proposal.time_ms);
                let stamp = Stamp {
                    index: LogIndex(id.index),
                    term: id.leader_id.term,
                    time_ms: self.applied.time_ms,
                };
                let stamp = if mutant::is(Mutant::WallClockInApply) {
                    Stamp { time_ms: mutant::wall_clock_ms(self.context.replica), ..stamp }
                } else {
                    stamp
                };
                let view: &dyn View = self.context.engine.as_ref();
                let mut replies = Vec::with_capacity(proposal.commands.len());
                for command in &proposal.commands {
                    let payloads: Vec<PayloadRef> =
                        command.payloads.iter().map(crate::types::Payload::reference).collect();
                    let machine = &mut self.machine;
                    replies.push(machine.apply(view, stamp, &command.bytes, &payloads, batch)?);
                }
                Ok(Replies(replies))
            }
        }
    }

    fn failed(&self, error: kontiki_storage::Error) -> io::Error {
        self.context.progress.machine_error.get_or_init(|| error.to_string());
        self.context.progress.failed(&error);
        crate::error::io(error)
    }
}

impl Drop for StateMachine {
    fn drop(&mut self) {
        // A range copy checks the flag under this lock, so it writes nothing afterwards either.
        let _guard = blocking::lock(&self.context.lock);
        self.context.progress.machine_closed.send_replace(true);
    }
}

/// Records the error with which the state machine stops. Corruption marks this replica as failed,
/// so that it does not stop the whole process.
fn record_failure(progress: &Progress, error: &io::Error) {
    progress.machine_error.get_or_init(|| error.to_string());
    let cause = error.get_ref().and_then(|it| it.downcast_ref::<kontiki_storage::Error>());
    if let Some(corruption) = cause.filter(|cause| cause.is_corrupt()) {
        progress.failed(corruption);
    }
}

fn applied_entry(entry: &Entry, replies: &Replies) -> AppliedEntry {
    AppliedEntry {
        index: entry.log_id.index,
        term: entry.log_id.leader_id.term,
        entry: digest::entry(entry),
        replies: digest::replies(replies),
    }
}

fn read_applied(view: &dyn View, space: Space) -> io::Result<AppliedState> {
    let row = view.get(Family::State, &key::applied(space)).map_err(crate::error::io)?;
    let applied = row.map(snapshot::without_mark).map(codec::decode_applied).transpose();
    Ok(applied.map_err(|error| crate::error::corrupt("applied row", &error))?.unwrap_or_default())
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied.log_id, self.applied.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        self.apply_stream(entries).await.inspect_err(|error| {
            self.context.progress.machine_error.get_or_init(|| error.to_string());
        })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let progress = self.context.progress.clone();
        SnapshotBuilder {
            context: self.context.staging.clone(),
            shard: self.context.shard,
            progress,
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> Result<(), io::Error> {
        let SnapshotData::Staged(staged) = data else {
            return Err(io::Error::other("only a received snapshot can be installed"));
        };
        let old = self.space;
        let new = staged.space();
        let applied = match staged.applied.clone() {
            Some(applied) => applied,
            None => read_applied(self.context.engine.as_ref(), new)
                .inspect_err(|error| record_failure(&self.context.progress, error))?,
        };
        assert_eq!(applied.log_id, meta.last_log_id, "a snapshot's state matches its metadata");
        let switched = self.context.staging.switch(old, staged).await;
        switched.inspect_err(|error| record_failure(&self.context.progress, error))?;
        let view: &dyn View = self.context.engine.as_ref();
        self.machine.reload(view, new).map_err(|error| self.failed(error))?;
        self.machine.written();
        self.space = new;
        self.applied = applied;
        self.context.progress.reloaded(new, &self.applied);
        let next = self.applied.log_id.map_or(0, |id| id.index + 1);
        self.context.probe.installed(self.context.shard, self.context.replica, next);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        if self.applied.log_id.is_none() {
            return Ok(None);
        }
        take_snapshot(&self.context.staging, self.context.shard)
            .inspect_err(|error| record_failure(&self.context.progress, error))
            .map(Some)
    }
}

impl StateMachine {
    async fn apply_stream(
        &mut self,
        mut entries: impl Stream<Item = io::Result<ApplyItem>> + Unpin,
    ) -> io::Result<()> {
        let mut reader = LogReader::new(self.context.log.clone());
        let mut items: Vec<ApplyItem> = Vec::new();
        let mut bytes = 0;
        while let Some(item) = entries.next().await {
            let mut item = item?;
            reader.restore_commands(&mut item.0)?;
            bytes += inline_size(&item.0);
            items.push(item);
            if items.len() < BATCH_ENTRIES && bytes < BATCH_BYTES {
                continue;
            }
            bytes = 0;
            self.apply_durable(&mut items).await?;
        }
        self.apply_durable(&mut items).await
    }

    /// Applies entries once they are durable on this node. Being committed is not enough: an entry
    /// may refer to payloads that only other nodes have synced so far.
    async fn apply_durable(&mut self, items: &mut Vec<ApplyItem>) -> io::Result<()> {
        let Some((last, _)) = items.last() else { return Ok(()) };
        self.context.log.wait_flushed(last.log_id.index).await?;
        self.apply_batch(std::mem::take(items))
    }
}

/// Builds Raft snapshots. A snapshot is a point-in-time view of the storage engine, not a copy.
pub(crate) struct SnapshotBuilder {
    context: Staging,
    shard: ShardId,
    progress: Arc<Progress>,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        take_snapshot(&self.context, self.shard)
            .inspect_err(|error| record_failure(&self.progress, error))
    }
}

pub(crate) fn take_snapshot(staging: &Staging, shard: ShardId) -> io::Result<Snapshot> {
    let live = staging.live(shard).map_err(crate::error::io)?;
    let applied = read_applied(live.view.as_ref(), live.space)?;
    let meta = SnapshotMeta { last_log_id: applied.log_id, last_membership: applied.membership };
    Ok(Snapshot { meta, snapshot: SnapshotData::Live(live) })
}

#[cfg(test)]
mod tests;
