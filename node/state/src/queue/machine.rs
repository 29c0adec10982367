//! The in-memory state of a shard's queues.
//!
//! Memory: about 600 bytes per queue and 200 per in-flight message. A queue also tracks up to 1,024
//! skipped message groups (about 150 bytes each), and caches scan positions for up to 1,024 groups
//! (about 40 bytes each).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Row};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{Space, queue as keys};
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::bounds::ScanBounds;
use super::cache::RowCache;
use super::consumers::{ConsumerRow, ConsumerTable};
use super::delivery::{DeliveryRow, DeliveryState, Turn};
use super::pages;
use super::pending::BatchIndex;
use super::redrive::RedriveTask;
use super::state::QueueState;
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::partition::Partitions;
use crate::queue::tracking::page::Page;
use crate::stamp::Stamp;

/// The queues of one shard.
#[derive(Debug, Clone)]
pub struct Queues {
    pub(crate) space: Space,
    pub(super) queues: BTreeMap<PartitionId, Box<Queue>>,
    pub(crate) pending: PendingRows,
}

/// The state that a queue command changes: the queues, and the partitions that store their batches.
pub(crate) struct Machine<'a> {
    pub partitions: &'a mut Partitions,
    pub queues: &'a mut Queues,
}

/// The state that commands keep between themselves and storage.
#[derive(Debug, Clone, Default)]
pub(crate) struct PendingRows {
    /// The rows changed in the current write batch, so that reads see them before it is written.
    pub(super) index: BatchIndex,
    pub(super) cache: RowCache,
    /// The queues whose rows the next [`Queues::flush`] writes.
    unflushed: BTreeSet<PartitionId>,
}

/// The in-memory state of one queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Queue {
    pub state: QueueState,
    pub deliveries: BTreeMap<Offset, DeliveryRow>,
    /// The in-flight messages that have a row of their own, instead of being stored in a page.
    pub unpaged: BTreeSet<Offset>,
    /// The first offsets of the pages that the current command has changed, with repetitions.
    pub changed_pages: Vec<Offset>,
    /// For each in-flight message, the time of its next lease expiry, redelivery or expiry.
    pub deadlines: BTreeSet<(i64, Offset)>,
    /// Messages that can be redelivered now, ordered by priority.
    pub returned: BTreeSet<(u8, Offset)>,
    /// Messages awaiting a delayed redelivery, ordered by due time.
    pub delayed: BTreeSet<(i64, Offset)>,
    /// Leased messages, keyed by the id that a client sent to make its receive request retryable.
    pub attempts: BTreeSet<(u64, Offset)>,
    /// The offsets of in-flight messages, by message group. In a FIFO queue, they block the later
    /// messages of their group.
    pub groups: BTreeMap<u64, BTreeSet<Offset>>,
    /// The offset of each message group's first in-flight message, if that message can be
    /// redelivered now.
    pub redeliverable_heads: BTreeSet<Offset>,
    /// The same messages, in the order in which SQS receives take them.
    pub(super) redelivery_turns: BTreeSet<(Turn, Offset)>,
    /// Message groups with skipped messages that can now be delivered, keyed by the offset of the
    /// first such message.
    pub resume_points: BTreeMap<Offset, u64>,
    /// For each message group with skipped messages, the offset at which its delivery resumes.
    pub resume_by_group: BTreeMap<u64, Offset>,
    /// The message groups whose messages were skipped so that other groups get a fair share. Each
    /// entry is (the group's messages in flight, offset of its next message).
    pub skipped_groups: BTreeSet<(usize, Offset)>,
    /// Cached start keys for scans of the queue's rows, so that scans skip ranges of deleted rows.
    pub(super) bounds: ScanBounds,
    /// The ids of the redrives (moves of dead letters) that the queue keeps in its history.
    pub redrives: BTreeSet<u64>,
    /// The id of the redrive (a move of dead letters out of this queue) that is running, if any.
    pub active_redrive: Option<u64>,
    pub(super) consumers: ConsumerTable,
}

/// The context in which one queue command is applied, such as its time and its access to rows.
pub(crate) struct QueueContext<'a> {
    pub space: Space,
    pub id: PartitionId,
    pub view: &'a dyn View,
    pub stamp: Stamp,
    /// The shard's feature level.
    pub level: FeatureLevel,
    pub batch: &'a mut WriteBatch,
    pub(super) pending: &'a mut PendingRows,
    pub effects: &'a mut Vec<Effect>,
}

impl QueueContext<'_> {
    /// Whether the shard's feature level is below 3. If so, commands must behave exactly as in
    /// older releases, which other replicas may still run.
    pub(super) fn is_legacy(&self) -> bool {
        self.level < FeatureLevel::QUEUE_SETTINGS
    }

    /// Whether the shard's feature level is high enough for queue limits to use the sizes of
    /// individual messages.
    pub(super) fn has_sizes(&self) -> bool {
        self.level >= FeatureLevel::MESSAGE_LIMITS
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.pending.index.get(self.view, self.batch, key)
    }

    pub(crate) fn scan(&mut self, range: KeyRange, rows: usize) -> Result<Vec<Row>, Error> {
        if range.start >= range.end {
            return Ok(Vec::new());
        }
        self.pending.index.scan(self.view, self.batch, range, rows)
    }

    pub(super) fn first(&mut self, range: KeyRange) -> Result<Option<Row>, Error> {
        Ok(self.scan(range, 1)?.pop())
    }

    pub(crate) fn last(&mut self, range: &KeyRange) -> Result<Option<Row>, Error> {
        self.pending.index.last(self.view, self.batch, range)
    }

    pub(super) fn put(&mut self, key: Bytes, value: Bytes) {
        self.batch.put(Family::State, key, value);
    }

    pub(super) fn delete(&mut self, key: Bytes) {
        self.batch.delete(Family::State, key);
    }

    pub(super) fn corrupt(&self, what: &'static str, detail: impl Into<String>) -> Error {
        Error::corrupt_row(self.space.shard, what, detail)
    }
}

impl Queue {
    /// Stores an in-flight message in memory and writes its row.
    pub(super) fn add_delivery(
        &mut self,
        ctx: &mut QueueContext<'_>,
        offset: Offset,
        delivery: DeliveryRow,
    ) {
        self.index(offset, delivery);
        self.store_delivery(ctx, offset);
    }

    pub(super) fn index(&mut self, offset: Offset, delivery: DeliveryRow) {
        self.update_group(delivery.message.group, |queue| queue.insert_indexes(offset, delivery));
    }

    fn insert_indexes(&mut self, offset: Offset, delivery: DeliveryRow) {
        let known = self.deliveries.insert(offset, delivery);
        assert!(known.is_none(), "message {offset} is already in flight");
        if delivery.consumer != 0 {
            self.consumers.leases.insert((delivery.consumer, offset));
        }
        self.attempts.extend(delivery.attempt.map(|(attempt, _)| (attempt, offset)));
        if let Some(deadline) = delivery.deadline_ms() {
            self.deadlines.insert((deadline, offset));
            self.state.wake_at(deadline);
        }
        match delivery.state {
            DeliveryState::Leased { .. } => {}
            DeliveryState::Returned { due_ms: None } => {
                self.returned.insert((delivery.message.class, offset));
            }
            DeliveryState::Returned { due_ms: Some(due_ms) } => {
                self.delayed.insert((due_ms, offset));
            }
        }
        if let Some(group) = delivery.message.group {
            self.groups.entry(group).or_default().insert(offset);
            self.update_in_flight(group, |now| now - 1);
        }
    }

    /// Removes an in-flight message from memory. The caller deletes or rewrites its row.
    pub(super) fn remove_delivery(&mut self, offset: Offset) -> DeliveryRow {
        let group = self.deliveries.get(&offset).and_then(|delivery| delivery.message.group);
        self.update_group(group, |queue| queue.remove_indexes(offset))
    }

    fn remove_indexes(&mut self, offset: Offset) -> DeliveryRow {
        let delivery =
            self.deliveries.remove(&offset).expect("the caller checked that it is in flight");
        if delivery.consumer != 0 {
            self.consumers.leases.remove(&(delivery.consumer, offset));
        }
        if let Some((attempt, _)) = delivery.attempt {
            self.attempts.remove(&(attempt, offset));
        }
        if let Some(deadline) = delivery.deadline_ms() {
            self.deadlines.remove(&(deadline, offset));
        }
        match delivery.state {
            DeliveryState::Leased { .. } => {}
            DeliveryState::Returned { due_ms: None } => {
                self.returned.remove(&(delivery.message.class, offset));
            }
            DeliveryState::Returned { due_ms: Some(due_ms) } => {
                self.delayed.remove(&(due_ms, offset));
            }
        }
        if let Some(group) = delivery.message.group
            && let Some(offsets) = self.groups.get_mut(&group)
        {
            offsets.remove(&offset);
            if offsets.is_empty() {
                self.groups.remove(&group);
            }
            self.update_in_flight(group, |now| now + 1);
        }
        delivery
    }

    /// Records that delivery of a message group resumes at `offset`, a message that was skipped
    /// earlier.
    pub(super) fn set_resume_point(
        &mut self,
        ctx: &mut QueueContext<'_>,
        group: u64,
        offset: Offset,
    ) {
        self.resume_points.insert(offset, group);
        self.resume_by_group.insert(group, offset);
        let row = keys::resume_point(ctx.space, ctx.id, offset);
        ctx.put(row, Bytes::copy_from_slice(&group.to_be_bytes()));
    }

    /// Removes the record that delivery of a message group resumes at `offset`.
    pub(super) fn clear_resume_point(&mut self, ctx: &mut QueueContext<'_>, offset: Offset) {
        let group = self
            .resume_points
            .remove(&offset)
            .expect("the caller checked that a group resumes here");
        self.resume_by_group.remove(&group);
        ctx.delete(keys::resume_point(ctx.space, ctx.id, offset));
    }

    /// Writes the changed pages now, and the queue's row at the next [`Queues::flush`].
    pub(super) fn put(&mut self, ctx: &mut QueueContext<'_>) {
        self.flush_pages(ctx);
        self.state.delayed = self.delayed.len() as u64;
        let state = &self.state;
        assert_eq!(
            state.leased + self.returned_count(),
            self.deliveries.len() as u64,
            "the queue's counters do not match its in-flight messages"
        );
        ctx.pending.unflushed.insert(ctx.id);
    }

    /// Returns the (due time, offset) at which to start scanning for messages that are still
    /// delayed.
    pub(super) fn scheduled_from(&self) -> (i64, Offset) {
        let after_due = self.state.due_through.map(|(ms, offset)| (ms, Offset(offset + 1)));
        after_due.map_or(self.bounds.due_times.get(), |after_due| {
            after_due.max(self.bounds.due_times.get())
        })
    }

    /// Lets later scans for delayed messages start at `due`, because a scan found none before it.
    pub(super) fn advance_scheduled(&mut self, due: (i64, Offset)) {
        if self.state.overdue == 0 {
            self.bounds.due_times.advance_to(due);
        }
    }

    fn returned_count(&self) -> u64 {
        self.state.returned
    }
}

impl Queues {
    /// Checks that a row can be decoded, if it belongs to a queue. Other rows are not checked.
    pub fn check_row(space: Space, row_key: &[u8], value: &[u8]) -> Result<(), Error> {
        let shard = space.shard;
        if keys::queues(space).contains(row_key) {
            QueueState::decode(shard, value).map(drop)
        } else if keys::all_deliveries(space).contains(row_key) {
            pages::decode(shard, Offset(0), value).map(drop)
        } else if keys::all_redrives(space).contains(row_key) {
            RedriveTask::decode(shard, value).map(drop)
        } else if keys::all_consumers(space).contains(row_key) {
            ConsumerRow::decode(shard, value).map(drop)
        } else if keys::is_track_page(row_key) {
            Page::decode(shard, value).map(drop)
        } else if keys::all_resume_points(space).contains(row_key) && value.len() != 8 {
            Err(Error::corrupt_row(shard, "group", "invalid length"))
        } else {
            Ok(())
        }
    }

    /// Prepares reads to see the uncommitted changes in `batch`. Must be called before each
    /// command.
    pub fn begin(&mut self, batch: &WriteBatch) {
        self.pending.index.begin(batch);
    }

    /// Writes the rows that commands have deferred, except those of queues that were deleted since.
    pub(crate) fn flush(&mut self, batch: &mut WriteBatch) {
        while let Some(id) = self.pending.unflushed.pop_first() {
            if let Some(state) = self.get(id) {
                batch.put(Family::State, keys::queue(self.space, id), state.encode());
            }
        }
    }

    /// Forgets the cached rows. Must be called before other code changes or removes them.
    pub(crate) fn clear_cache(&mut self) {
        self.pending.cache = RowCache::default();
    }

    /// Marks all current leases as [interrupted](QueueState::interrupted_below).
    pub(crate) fn interrupt_leases(&mut self, batch: &mut WriteBatch) {
        for (id, queue) in self.queues.iter_mut().filter(|(_, queue)| queue.state.leased > 0) {
            queue.state.interrupted_below = queue.state.next_lease;
            batch.put(Family::State, keys::queue(self.space, *id), queue.state.encode());
        }
    }

    /// The state of a queue.
    pub fn get(&self, queue: PartitionId) -> Option<&QueueState> {
        self.queues.get(&queue).map(|queue| &queue.state)
    }

    /// Returns the number of a queue's running redrive (a move of its dead letters), if any.
    pub fn active_redrive(&self, queue: PartitionId) -> Option<u64> {
        self.queues.get(&queue).and_then(|queue| queue.active_redrive)
    }

    /// Returns a queue's consumers, by key.
    pub fn consumers(&self, queue: PartitionId) -> Option<&BTreeMap<u64, ConsumerRow>> {
        self.queues.get(&queue).map(|queue| &queue.consumers.rows)
    }

    /// Returns all queues in id order.
    pub fn iter(&self) -> impl Iterator<Item = (PartitionId, &QueueState)> {
        self.queues.iter().map(|(id, queue)| (*id, &queue.state))
    }

    /// Returns the number of queues.
    pub fn count(&self) -> usize {
        self.queues.len()
    }

    pub(super) fn queue_and_pending(
        &mut self,
        queue: PartitionId,
    ) -> Option<(&mut Queue, &mut PendingRows)> {
        let Self { queues, pending, .. } = self;
        Some((queues.get_mut(&queue)?, pending))
    }

    /// Whether both state machines hold the same state, ignoring caches.
    pub fn same_state(&self, other: &Self) -> bool {
        self.queues == other.queues
    }
}
