//! Loads the in-memory state of queues from their rows.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space, queue as keys};
use kontiki_storage::{Error, Family, View};

use super::machine::{PendingRows, Queue};
use super::{ConsumerRow, QueueState, Queues, RedriveTask, pages};
use crate::partition::PartitionState;

/// Rows per scan while loading a shard.
const LOAD_ROWS: usize = 4_096;

/// Adds a row to a queue, given the number at the end of its key, and its value.
type AddRow = fn(&mut Queue, Space, Offset, &[u8]) -> Result<(), Error>;

impl Queues {
    /// Loads all queues of a shard from their rows, except the moving ones.
    pub fn load(view: &dyn View, space: Space) -> Result<Self, Error> {
        let mut loaded = Self { space, queues: BTreeMap::new(), pending: PendingRows::default() };
        loaded.load_queues(view, None)?;
        Ok(loaded)
    }

    /// Loads the queue `only`, or else all.
    pub(super) fn load_queues(
        &mut self,
        view: &dyn View,
        only: Option<PartitionId>,
    ) -> Result<(), Error> {
        let (space, mut moving) = (self.space, BTreeSet::new());
        let short = || Error::corrupt_row(space.shard, "queue", "its key is too short");
        let within = |kind: KeyRange| match only {
            Some(id) => key::partition_ranges(space, id).find(|range| range.overlaps(&kind)),
            None => Some(kind),
        };
        for_each_row(view, within(key::partitions(space)), |row_key, value| {
            if PartitionState::decode(space.shard, value)?.is_moving() {
                moving.extend(key::partition_of(row_key));
            }
            Ok(())
        })?;
        for_each_row(view, within(keys::queues(space)), |row_key, value| {
            let id = key::partition_of(row_key).ok_or_else(short)?;
            if !moving.contains(&id) {
                let state = QueueState::decode(space.shard, value)?;
                self.queues.insert(id, Box::new(Queue { state, ..Queue::default() }));
            }
            Ok(())
        })?;
        let kinds: [(KeyRange, AddRow); 4] = [
            (keys::all_deliveries(space), add_deliveries),
            (keys::all_resume_points(space), add_resume_point),
            (keys::all_redrives(space), add_redrive),
            (keys::all_consumers(space), add_consumer),
        ];
        for (kind, add) in kinds {
            for_each_row(view, within(kind), |row_key, value| {
                let id = key::partition_of(row_key).ok_or_else(short)?;
                if moving.contains(&id) {
                    return Ok(());
                }
                let queue = self.queues.get_mut(&id).ok_or_else(short)?;
                add(queue, space, keys::offset_of(row_key).ok_or_else(short)?, value)
            })?;
        }
        Ok(())
    }
}

fn add_deliveries(queue: &mut Queue, space: Space, at: Offset, value: &[u8]) -> Result<(), Error> {
    let due_ms = queue.state.due_ms;
    for (offset, delivery) in pages::decode(space.shard, at, value)? {
        queue.index(offset, delivery);
    }
    if !pages::is_page(value) {
        queue.unpaged.insert(at);
    }
    queue.state.due_ms = due_ms;
    Ok(())
}

fn add_resume_point(
    queue: &mut Queue,
    space: Space,
    at: Offset,
    value: &[u8],
) -> Result<(), Error> {
    let invalid = |_| Error::corrupt_row(space.shard, "group", "invalid length");
    let group = u64::from_be_bytes(value.try_into().map_err(invalid)?);
    queue.resume_points.insert(at, group);
    queue.resume_by_group.insert(group, at);
    if queue.state.skipped_groups > 0 {
        queue.skipped_groups.insert((queue.in_flight(group), at));
    }
    Ok(())
}

fn add_redrive(queue: &mut Queue, space: Space, number: Offset, value: &[u8]) -> Result<(), Error> {
    queue.redrives.insert(number.0);
    if RedriveTask::decode(space.shard, value)?.status.is_active() {
        queue.active_redrive = Some(number.0);
    }
    Ok(())
}

fn add_consumer(queue: &mut Queue, space: Space, key: Offset, value: &[u8]) -> Result<(), Error> {
    queue.consumers.insert(key.0, ConsumerRow::decode(space.shard, value)?);
    Ok(())
}

fn for_each_row(
    view: &dyn View,
    range: Option<KeyRange>,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    let Some(mut range) = range else { return Ok(()) };
    loop {
        let limit = ScanLimit::rows(LOAD_ROWS);
        let rows = view.scan(Family::State, range.clone(), Order::Forward, limit)?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        range = range.after(last);
        for (row_key, value) in &rows {
            visit(row_key, value)?;
        }
    }
}
