//! Reads the state of queues directly from storage or from a snapshot. Safe to use while the state
//! machine applies commands.

use std::ops::Range;

use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space, queue as keys};
use kontiki_storage::{Error, Family, View};

use super::consumers::ConsumerRow;
use super::kept::NO_TARGET;
pub use super::kept::{MISSING_TARGET, NO_ROUTE};
use super::message::{Location, MessageRow};
pub use super::message::{OutboxRow, ParkedRow};
use super::pages;
use super::redrive::RedriveTask;
use super::state::QueueState;
use crate::partition::decode_batch;
use crate::partition::read::Batch;

/// Returns the state of a queue.
pub fn queue(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
) -> Result<Option<QueueState>, Error> {
    let row = view.get(Family::State, &keys::queue(space, queue))?;
    row.map(|row| QueueState::decode(space.shard, &row)).transpose()
}

/// Returns at most `limit` queues with ids after `after`.
pub fn queues(
    view: &dyn View,
    space: Space,
    after: Option<PartitionId>,
    limit: usize,
) -> Result<Vec<(PartitionId, QueueState)>, Error> {
    let mut range = keys::queues(space);
    if let Some(after) = after {
        range = range.after(&keys::queue(space, after));
    }
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let short = || Error::corrupt_row(space.shard, "queue", "its key is too short");
    rows.iter()
        .map(|(row_key, value)| {
            let id = key::partition_of(row_key).ok_or_else(short)?;
            Ok((id, QueueState::decode(space.shard, value)?))
        })
        .collect()
}

/// Returns the batch that contains `offset`, or `None` if the batch was settled and removed.
pub fn batch_of(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offset: Offset,
) -> Result<Option<Batch>, Error> {
    // Most reads begin at a batch's first offset, and a lookup is much cheaper than a scan.
    let row_key = key::batch(space, queue, offset);
    if let Some(row) = view.get(Family::State, &row_key)? {
        return decode_batch(space.shard, &(row_key, row)).map(Some);
    }
    let range = key::batches(space, queue, Offset(0), Offset(offset.0.saturating_add(1)));
    let rows = view.scan(Family::State, range, Order::Reverse, ScanLimit::rows(1))?;
    let batch = rows.first().map(|row| decode_batch(space.shard, row)).transpose()?;
    Ok(batch.filter(|batch| batch.next_offset() > offset))
}

/// Returns at most `rows` of a queue's record batches, starting at offset `from`.
pub fn batches(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    from: Offset,
    rows: usize,
) -> Result<Vec<Batch>, Error> {
    let range = key::batches(space, queue, from, Offset(u64::MAX));
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(rows))?;
    rows.iter().map(|row| decode_batch(space.shard, row)).collect()
}

/// Returns the oldest `limit` messages that are in transit from this queue to others, with their
/// sequence numbers.
pub fn outbox(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    state: &QueueState,
    limit: usize,
) -> Result<Vec<(u64, OutboxRow)>, Error> {
    let range = keys::outbox_range(space, queue, state.outbox_first, state.outbox_next);
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let short = || Error::corrupt_row(space.shard, "outbox", "its key is too short");
    rows.iter()
        .map(|(row_key, value)| {
            let sequence = keys::offset_of(row_key).ok_or_else(short)?.0;
            Ok((sequence, OutboxRow::decode(space.shard, value)?))
        })
        .collect()
}

/// Returns messages of `queue` that are waiting for the queue `target` to accept them, each with
/// its sequence number. Starts at number `from` and returns at most `limit`.
pub fn parked(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    (target, from): (PartitionId, u64),
    limit: usize,
) -> Result<Vec<(u64, ParkedRow)>, Error> {
    let range = keys::parked_for(space, queue, target, from..u64::MAX);
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let short = || Error::corrupt_row(space.shard, "parked message", "its key is too short");
    rows.iter()
        .map(|(row_key, value)| {
            let number = keys::offset_of(row_key).ok_or_else(short)?.0;
            Ok((number, ParkedRow::decode(space.shard, value)?))
        })
        .collect()
}

/// Lists the target queues for which `queue` holds messages that they have not accepted yet.
/// Returns at most `limit`, with ids greater than `after`.
pub fn parked_targets(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    after: Option<PartitionId>,
    limit: usize,
) -> Result<Vec<PartitionId>, Error> {
    let mut found = Vec::new();
    let mut range = match after {
        Some(after) => keys::parked_after(space, queue, after),
        None => keys::all_parked(space, queue),
    };
    while found.len() < limit {
        let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(1))?;
        let Some((row_key, _)) = rows.first() else { break };
        let short = || Error::corrupt_row(space.shard, "parked message", "its key is too short");
        let target = keys::target_of(row_key).ok_or_else(short)?;
        found.extend((target != NO_TARGET).then_some(target));
        range = keys::parked_after(space, queue, target);
    }
    Ok(found)
}

/// Returns a message's failure history, if one was recorded.
pub fn history(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offset: Offset,
) -> Result<Option<super::FailureHistory>, Error> {
    let row = view.get(Family::State, &keys::history(space, queue, offset))?;
    row.map(|row| super::FailureHistory::decode(space.shard, &row)).transpose()
}

/// Returns the number that identifies a message's current lease, if it is leased. A pinned lease
/// never expires, so it is left out once its deadline is at or before `now_ms`: its consumer may be
/// gone.
pub fn lease(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offset: Offset,
    now_ms: i64,
) -> Result<Option<u64>, Error> {
    let Some(delivery) = pages::read(view, space, queue, offset)? else { return Ok(None) };
    match delivery.state {
        super::DeliveryState::Leased { lease, until_ms } => {
            Ok((!delivery.is_pinned || now_ms < until_ms).then_some(lease))
        }
        super::DeliveryState::Returned { .. } => Ok(None),
    }
}

/// The state of an unsettled message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageState {
    /// Deliverable now, or as soon as its FIFO group is unblocked.
    Available,
    /// Leased until this time, in milliseconds since 1970.
    Leased(i64),
    /// Scheduled for delivery at this time, in milliseconds since 1970; 0 for an expired message
    /// that a grace period holds.
    Scheduled(i64),
    /// In transit to another queue.
    Moving,
    /// [Kept](super::Kept) as a dead letter without a target.
    Kept,
}

/// Returns why and since when a message is [kept](super::Kept), or `None` if it is not.
pub fn kept(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offset: Offset,
) -> Result<Option<OutboxRow>, Error> {
    let row = view.get(Family::State, &keys::parked(space, queue, NO_TARGET, offset.0))?;
    row.map(|row| Ok(ParkedRow::decode(space.shard, &row)?.outgoing)).transpose()
}

/// Returns a message's state and metadata, or `None` if it is settled.
pub fn message_state(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    state: &QueueState,
    offset: Offset,
) -> Result<Option<(MessageState, super::Message)>, Error> {
    if let Some(delivery) = pages::read(view, space, queue, offset)? {
        let message_state = match delivery.state {
            super::DeliveryState::Leased { until_ms, .. } => MessageState::Leased(until_ms),
            super::DeliveryState::Returned { due_ms: None } => MessageState::Available,
            super::DeliveryState::Returned { due_ms: Some(due) } => MessageState::Scheduled(due),
        };
        return Ok(Some((message_state, delivery.message)));
    }
    if state.kept.messages > 0
        && let Some(row) = kept(view, space, queue, offset)?
    {
        return Ok(Some((MessageState::Kept, row.message)));
    }
    if state.message_rows > 0
        && let Some(row) = view.get(Family::State, &keys::message(space, queue, offset))?
    {
        let mark = MessageRow::decode(space.shard, &row)?;
        let message_state = match mark.location {
            Location::Settled => return Ok(None),
            Location::InOrder { due_ms: Some(due) } => MessageState::Scheduled(due),
            Location::InOrder { due_ms: None } | Location::Ready | Location::GroupHead => {
                MessageState::Available
            }
            Location::Due { due_ms } if state.is_overdue(due_ms, offset) => MessageState::Available,
            Location::Due { due_ms } => MessageState::Scheduled(due_ms),
            Location::Outbox { .. } => MessageState::Moving,
            Location::Held => MessageState::Scheduled(0),
        };
        return Ok(Some((message_state, mark.message)));
    }
    let is_queued = state.is_queued(offset);
    Ok(is_queued.then(|| (MessageState::Available, super::Message::plain())))
}

/// Returns a batch's settled messages as ascending ranges of offset deltas, each without its end.
/// The result can be wrong if `view` changes during the call.
pub fn settled(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    batch: &Batch,
) -> Result<Vec<(u32, u32)>, Error> {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    let Some(state) = queue(view, space, id)? else { return Ok(ranges) };
    for delta in 0..=batch.row.last_offset_delta {
        let offset = Offset(batch.base_offset.0 + u64::from(delta));
        if message_state(view, space, id, &state, offset)?.is_none() {
            match ranges.last_mut() {
                Some((_, end)) if *end == delta => *end += 1,
                Some(_) | None => ranges.push((delta, delta + 1)),
            }
        }
    }
    Ok(ranges)
}

/// Returns one of a queue's redrives (moves of its messages to other queues).
pub fn redrive(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    number: u64,
) -> Result<Option<RedriveTask>, Error> {
    let row = view.get(Family::State, &keys::redrive(space, queue, number))?;
    row.map(|row| RedriveTask::decode(space.shard, &row)).transpose()
}

/// Returns a queue's running and recent redrives (moves of its messages to other queues), oldest
/// first.
pub fn redrives(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
) -> Result<Vec<(u64, RedriveTask)>, Error> {
    let rows = ScanLimit::rows(2 * super::redrive::limits::FINISHED_MAX + 1);
    let rows = view.scan(Family::State, keys::redrives(space, queue), Order::Forward, rows)?;
    let short = || Error::corrupt_row(space.shard, "redrive", "its key is too short");
    rows.iter()
        .map(|(row_key, value)| {
            let number = keys::offset_of(row_key).ok_or_else(short)?.0;
            Ok((number, RedriveTask::decode(space.shard, value)?))
        })
        .collect()
}

/// Returns a queue's consumer.
pub fn consumer(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    key: u64,
) -> Result<Option<ConsumerRow>, Error> {
    let row = view.get(Family::State, &keys::consumer(space, queue, key))?;
    row.map(|row| ConsumerRow::decode(space.shard, &row)).transpose()
}

/// A message that was delivered at least once, and is not settled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempted {
    /// The message's offset.
    pub offset: Offset,
    /// Its delivery counters.
    pub message: super::Message,
    /// While it is leased: the key of its consumer or 0, and the start of the lease if known.
    pub lease: Option<(u64, Option<i64>)>,
}

/// Returns the messages that are leased or await redelivery, from the first `rows` pages that
/// overlap `offsets`.
pub fn in_flight(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offsets: Range<Offset>,
    rows: usize,
) -> Result<Vec<Attempted>, Error> {
    let [start, end] =
        [pages::page_of(offsets.start), offsets.end].map(|at| keys::delivery(space, queue, at));
    let (range, mut found) = (KeyRange::new(start, end), Vec::new());
    for (key, row) in view.scan(Family::State, range, Order::Forward, ScanLimit::rows(rows))? {
        for (offset, delivery) in pages::decode(space.shard, message_offset(space, &key)?, &row)? {
            let is_leased = matches!(delivery.state, super::DeliveryState::Leased { .. });
            let lease = is_leased.then(|| (delivery.consumer, delivery.leased_ms()));
            found.push(Attempted { offset, message: delivery.message, lease });
        }
    }
    Ok(found)
}

/// Returns the messages that wait for a retry outside of [`in_flight`], from the first `rows`
/// message rows in `offsets`.
pub fn retrying(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    offsets: Range<Offset>,
    rows: usize,
) -> Result<Vec<Attempted>, Error> {
    let (range, mut found) = (keys::messages(space, queue, offsets.start, offsets.end), Vec::new());
    for (key, row) in view.scan(Family::State, range, Order::Forward, ScanLimit::rows(rows))? {
        let MessageRow { location, message, .. } = MessageRow::decode(space.shard, &row)?;
        let has_left =
            matches!(location, Location::Settled | Location::Outbox { .. } | Location::Held);
        if message.acquired > 0 && !has_left {
            found.push(Attempted { offset: message_offset(space, &key)?, message, lease: None });
        }
    }
    Ok(found)
}

fn message_offset(space: Space, key: &[u8]) -> Result<Offset, Error> {
    let short = || Error::corrupt_row(space.shard, "message", "its key is too short");
    keys::offset_of(key).ok_or_else(short)
}
