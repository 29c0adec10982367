//! The in-memory state of a shard's queues.
//!
//! Memory: about 600 bytes per queue and 200 per in-flight message. A group skipped for fair
//! delivery takes about 150 bytes, and a group's scan bound about 40; a queue has at most 1,024 of
//! each.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space, queue as keys};
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::begins::Begins;
use super::held::{Held, Place};
use super::pending::Pending;
use super::redrive::RedriveTask;
use super::state::QueueState;
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::partition::Partitions;
use crate::stamp::Stamp;

/// Rows per scan while loading a shard.
const LOAD_ROWS: usize = 4_096;

/// The queues of one shard.
#[derive(Debug, Clone)]
pub struct Queues {
    pub(crate) space: Space,
    pub(crate) queues: BTreeMap<PartitionId, Box<Queue>>,
    pub(crate) pending: PendingRows,
}

/// The state that a queue command changes: the queues, and the partitions that store their batches.
pub(crate) struct Machine<'a> {
    pub partitions: &'a mut Partitions,
    pub queues: &'a mut Queues,
}

/// The changes in the write batch that are not yet in the engine.
#[derive(Debug, Clone, Default)]
pub(crate) struct PendingRows(pub(super) Pending);

/// The in-memory state of one queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Queue {
    pub state: QueueState,
    pub held: BTreeMap<Offset, Held>,
    /// The next timer of each in-flight message, by time.
    pub deadlines: BTreeSet<(i64, Offset)>,
    /// Messages that can be redelivered now, by priority class.
    pub returned: BTreeSet<(u8, Offset)>,
    /// Messages awaiting a delayed redelivery, by due time.
    pub paused: BTreeSet<(i64, Offset)>,
    /// Leased messages by receive attempt id, for receives that had one.
    pub attempts: BTreeSet<(u64, Offset)>,
    /// In-flight messages by group. In a FIFO queue, they block the group's later messages.
    pub groups: BTreeMap<u64, BTreeSet<Offset>>,
    /// The first in-flight message of each group, if it can be redelivered now.
    pub turns: BTreeSet<Offset>,
    /// Groups that can resume before the cursor, by the offset of their next message.
    pub free: BTreeMap<Offset, u64>,
    /// The offset at which each group can resume before the cursor.
    pub free_groups: BTreeMap<u64, Offset>,
    /// With fair groups: the skipped groups, by in-flight count and next message.
    pub shares: BTreeSet<(usize, Offset)>,
    /// Hints for where to start row scans.
    pub begins: Begins,
    /// The numbers of the stored redrive tasks. Old tasks are evicted.
    pub redrives: BTreeSet<u64>,
    /// The number of the active redrive task.
    pub redriving: Option<u64>,
}

/// The context of one queue command: its stamp (log index, term and time), feature level, row
/// access and effects.
pub(super) struct Work<'a> {
    pub space: Space,
    pub id: PartitionId,
    pub view: &'a dyn View,
    pub stamp: Stamp,
    /// The shard's feature level.
    pub level: FeatureLevel,
    pub batch: &'a mut WriteBatch,
    pub pending: &'a mut Pending,
    pub effects: &'a mut Vec<Effect>,
}

impl Work<'_> {
    /// Whether the command must be applied as by releases before
    /// [`FeatureLevel::QUEUE_SETTINGS`], because replicas of such a release may apply it too.
    pub(super) fn is_old(&self) -> bool {
        self.level < FeatureLevel::QUEUE_SETTINGS
    }

    /// Whether limits apply to each message by its own size.
    pub(super) fn has_sizes(&self) -> bool {
        self.level >= FeatureLevel::MESSAGE_LIMITS
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.pending.get(self.view, self.batch, key)
    }

    pub(super) fn scan(&mut self, range: KeyRange, rows: usize) -> Result<Vec<Row>, Error> {
        if range.start >= range.end {
            return Ok(Vec::new());
        }
        self.pending.scan(self.view, self.batch, range, rows)
    }

    pub(super) fn first(&mut self, range: KeyRange) -> Result<Option<Row>, Error> {
        Ok(self.scan(range, 1)?.pop())
    }

    pub(super) fn last(&mut self, range: &KeyRange) -> Result<Option<Row>, Error> {
        self.pending.last(self.view, self.batch, range)
    }

    pub(super) fn put(&mut self, key: Bytes, value: Bytes) {
        self.batch.put(Family::State, key, value);
    }

    pub(super) fn delete(&mut self, key: Bytes) {
        self.batch.delete(Family::State, key);
    }

    pub(super) fn corrupt(&self, what: &'static str, why: impl Into<String>) -> Error {
        Error::corrupt_row(self.space.shard, what, why)
    }
}

impl Queue {
    /// Stores an in-flight message in memory and writes its row.
    pub(super) fn hold(&mut self, work: &mut Work<'_>, offset: Offset, held: Held) {
        self.index(offset, held);
        work.put(keys::held(work.space, work.id, offset), held.encode());
    }

    fn index(&mut self, offset: Offset, held: Held) {
        self.in_group(held.message.group, |queue| queue.put_in(offset, held));
    }

    fn put_in(&mut self, offset: Offset, held: Held) {
        let known = self.held.insert(offset, held);
        assert!(known.is_none(), "message {offset} is already in flight");
        self.attempts.extend(held.attempt.map(|(attempt, _)| (attempt, offset)));
        if let Some(deadline) = held.deadline_ms() {
            self.deadlines.insert((deadline, offset));
            self.state.wake_at(deadline);
        }
        match held.place {
            Place::Leased { .. } => {}
            Place::Returned { due_ms: None } => {
                self.returned.insert((held.message.class, offset));
            }
            Place::Returned { due_ms: Some(due_ms) } => {
                self.paused.insert((due_ms, offset));
            }
        }
        if let Some(group) = held.message.group {
            self.groups.entry(group).or_default().insert(offset);
            self.note_in_flight(group, |now| now - 1);
        }
    }

    /// Removes an in-flight message from memory. The caller deletes or rewrites its row.
    pub(super) fn let_go(&mut self, offset: Offset) -> Held {
        let group = self.held.get(&offset).and_then(|held| held.message.group);
        self.in_group(group, |queue| queue.take_out(offset))
    }

    fn take_out(&mut self, offset: Offset) -> Held {
        let held = self.held.remove(&offset).expect("the caller checked that it is in flight");
        if let Some((attempt, _)) = held.attempt {
            self.attempts.remove(&(attempt, offset));
        }
        if let Some(deadline) = held.deadline_ms() {
            self.deadlines.remove(&(deadline, offset));
        }
        match held.place {
            Place::Leased { .. } => {}
            Place::Returned { due_ms: None } => {
                self.returned.remove(&(held.message.class, offset));
            }
            Place::Returned { due_ms: Some(due_ms) } => {
                self.paused.remove(&(due_ms, offset));
            }
        }
        if let Some(group) = held.message.group
            && let Some(offsets) = self.groups.get_mut(&group)
        {
            offsets.remove(&offset);
            if offsets.is_empty() {
                self.groups.remove(&group);
            }
            self.note_in_flight(group, |now| now + 1);
        }
        held
    }

    /// Records that a group can resume at `offset`, before the cursor.
    pub(super) fn free(&mut self, work: &mut Work<'_>, group: u64, offset: Offset) {
        self.free.insert(offset, group);
        self.free_groups.insert(group, offset);
        let row = keys::free_group(work.space, work.id, offset);
        work.put(row, Bytes::copy_from_slice(&group.to_be_bytes()));
    }

    /// Removes the resume point of the group at `offset`.
    pub(super) fn unfree(&mut self, work: &mut Work<'_>, offset: Offset) {
        let group =
            self.free.remove(&offset).expect("the caller checked that a group resumes here");
        self.free_groups.remove(&group);
        work.delete(keys::free_group(work.space, work.id, offset));
    }

    pub(super) fn put(&mut self, work: &mut Work<'_>) {
        self.state.paused = self.paused.len() as u64;
        let state = &self.state;
        assert_eq!(
            state.leased + self.returned_all(),
            self.held.len() as u64,
            "the queue's counters do not match its in-flight messages"
        );
        work.batch.put(Family::State, keys::queue(work.space, work.id), state.encode());
    }

    /// Returns the key at which a scan for messages that are not yet due starts.
    pub(super) fn scheduled_from(&self) -> (i64, Offset) {
        let behind = self.state.due_through.map(|(ms, offset)| (ms, Offset(offset + 1)));
        behind.map_or(self.begins.dues.get(), |behind| behind.max(self.begins.dues.get()))
    }

    /// Records that a scan found no scheduled message before `due`.
    pub(super) fn scheduled_begins_at(&mut self, due: (i64, Offset)) {
        if self.state.overdue == 0 {
            self.begins.dues.begin_at(due);
        }
    }

    fn returned_all(&self) -> u64 {
        self.state.returned
    }
}

impl Queues {
    /// Loads all queues of a shard from their rows.
    ///
    /// # Errors
    /// Fails on a storage error.
    pub fn load(view: &dyn View, space: Space) -> Result<Self, Error> {
        let mut queues: BTreeMap<PartitionId, Box<Queue>> = BTreeMap::new();
        let short = || Error::corrupt_row(space.shard, "queue", "its key is too short");
        each(view, keys::queues(space), |row_key, value| {
            let id = key::partition_of(row_key).ok_or_else(short)?;
            let state = QueueState::decode(space.shard, value)?;
            queues.insert(id, Box::new(Queue { state, ..Queue::default() }));
            Ok(())
        })?;
        each(view, keys::all_held(space), |row_key, value| {
            let id = key::partition_of(row_key).ok_or_else(short)?;
            let offset = keys::offset_of(row_key).ok_or_else(short)?;
            let queue = queues.get_mut(&id).ok_or_else(short)?;
            let due_ms = queue.state.due_ms;
            queue.index(offset, Held::decode(space.shard, value)?);
            queue.state.due_ms = due_ms;
            Ok(())
        })?;
        each(view, keys::all_free_groups(space), |row_key, value| {
            let id = key::partition_of(row_key).ok_or_else(short)?;
            let offset = keys::offset_of(row_key).ok_or_else(short)?;
            let group = u64::from_be_bytes(value.try_into().map_err(|_| short())?);
            let queue = queues.get_mut(&id).ok_or_else(short)?;
            queue.free.insert(offset, group);
            queue.free_groups.insert(group, offset);
            if queue.state.passed > 0 {
                queue.shares.insert((queue.in_flight(group), offset));
            }
            Ok(())
        })?;
        each(view, keys::all_redrives(space), |row_key, value| {
            let id = key::partition_of(row_key).ok_or_else(short)?;
            let number = keys::offset_of(row_key).ok_or_else(short)?.0;
            let queue = queues.get_mut(&id).ok_or_else(short)?;
            queue.redrives.insert(number);
            if RedriveTask::decode(space.shard, value)?.status.is_under_way() {
                queue.redriving = Some(number);
            }
            Ok(())
        })?;
        Ok(Self { space, queues, pending: PendingRows::default() })
    }

    /// Checks that a queue row decodes. Other rows always pass.
    pub fn check_row(space: Space, row_key: &[u8], value: &[u8]) -> Result<(), Error> {
        let shard = space.shard;
        if keys::queues(space).contains(row_key) {
            QueueState::decode(shard, value).map(drop)
        } else if keys::all_held(space).contains(row_key) {
            Held::decode(shard, value).map(drop)
        } else if keys::all_redrives(space).contains(row_key) {
            RedriveTask::decode(shard, value).map(drop)
        } else if keys::all_free_groups(space).contains(row_key) && value.len() != 8 {
            Err(Error::corrupt_row(shard, "group", "invalid length"))
        } else {
            Ok(())
        }
    }

    /// Must be called before each command.
    pub fn begin(&mut self, batch: &WriteBatch) {
        self.pending.0.begin(batch);
    }

    /// The state of a queue.
    pub fn get(&self, queue: PartitionId) -> Option<&QueueState> {
        self.queues.get(&queue).map(|queue| &queue.state)
    }

    /// Returns the number of a queue's active redrive task, if any.
    pub fn redriving(&self, queue: PartitionId) -> Option<u64> {
        self.queues.get(&queue).and_then(|queue| queue.redriving)
    }

    /// Returns all queues in id order.
    pub fn iter(&self) -> impl Iterator<Item = (PartitionId, &QueueState)> {
        self.queues.iter().map(|(id, queue)| (*id, &queue.state))
    }

    /// Returns the number of queues.
    pub fn count(&self) -> usize {
        self.queues.len()
    }

    pub(super) fn parts(&mut self, queue: PartitionId) -> Option<(&mut Queue, &mut Pending)> {
        let Self { queues, pending, .. } = self;
        Some((queues.get_mut(&queue)?, &mut pending.0))
    }

    /// Whether both state machines hold the same state, ignoring caches.
    pub fn same(&self, other: &Self) -> bool {
        self.queues == other.queues
    }
}

fn each(
    view: &dyn View,
    mut range: KeyRange,
    mut take: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    loop {
        let limit = ScanLimit::rows(LOAD_ROWS);
        let rows = view.scan(Family::State, range.clone(), Order::Forward, limit)?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        range = range.after(last);
        for (row_key, value) in &rows {
            take(row_key, value)?;
        }
    }
}
