//! Reads partitions directly from rows, through an engine or a snapshot, concurrently with the
//! state machine. Rows hold only applied, and therefore committed, data.

mod aborted;
mod batches;
mod timestamp;

use bytes::Bytes;
use kontiki_storage::engine::{Order, Row, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId, ProducerId, ShardId, SubscriptionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View, WriteBatch};

pub(crate) use self::aborted::AbortedRow;
pub use self::aborted::{AbortedRange, aborted};
pub use self::batches::{BatchReadPlan, FetchLimit, batches_before, batches_from, dense_from};
pub use self::timestamp::{TimestampSearch, batch_at_timestamp, batch_of_max_timestamp};
use super::command::{OriginRow, PositionKey};
use super::position::Position;
use super::retention;
use super::sequence::ProducerState;
use super::state::PartitionState;
use crate::codec;
use crate::level::FeatureLevel;
use crate::partition::transaction::marker;

const LEVEL_VERSION: u8 = 1;
const FLOOR_VERSION: u8 = 1;

/// A record batch of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The offset of the batch's first record, which compaction may have removed.
    pub base_offset: Offset,
    /// The batch's stored row.
    pub row: BatchRow,
}

impl Batch {
    /// The offset of the batch's last record.
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0 + u64::from(self.row.last_offset_delta))
    }

    /// The offset after the batch's last record.
    pub fn next_offset(&self) -> Offset {
        retention::next_offset(self.base_offset, self.row.last_offset_delta)
    }

    /// Returns the number of the batch's records at the offsets `from..to`. It can be too high if
    /// the range covers only a part of a compacted batch.
    pub fn records_between(&self, from: Offset, to: Offset) -> u64 {
        let offsets = self.next_offset().min(to).0.saturating_sub(self.base_offset.max(from).0);
        offsets.min(self.row.record_count.into())
    }

    /// Whether the batch is the commit or abort marker of a transaction.
    pub fn is_marker(&self) -> bool {
        self.row.producer.is_some_and(|producer| producer.base_sequence == marker::SEQUENCE.0)
    }
}

/// Returns the feature level that a data shard has reached, which determines how it applies
/// commands.
pub fn level(view: &dyn View, space: Space) -> Result<FeatureLevel, Error> {
    let row = view.get(Family::State, &key::level(space))?;
    let Some(row) = row else { return Ok(FeatureLevel::OLDEST) };
    decode_level(space.shard, &row)
}

pub(super) fn decode_level(shard: ShardId, row: &[u8]) -> Result<FeatureLevel, Error> {
    codec::decode(LEVEL_VERSION, row)
        .map_err(|error| Error::corrupt_row(shard, "level", error.to_string()))
}

pub(super) fn encode_level(level: FeatureLevel) -> Bytes {
    codec::encode(LEVEL_VERSION, &level)
}

/// Returns the lowest partition id that the shard may still create. Lower ids can never be created
/// again, so their deletion need not be remembered.
pub fn floor(view: &dyn View, space: Space) -> Result<PartitionId, Error> {
    let row = view.get(Family::State, &key::floor::row(space))?;
    let Some(row) = row else { return Ok(PartitionId(0)) };
    codec::decode(FLOOR_VERSION, &row)
        .map(PartitionId)
        .map_err(|error| Error::corrupt_row(space.shard, "floor", error.to_string()))
}

pub(super) fn encode_floor(floor: PartitionId) -> Bytes {
    codec::encode(FLOOR_VERSION, &floor.0)
}

/// Lists the rows that queues use to deduplicate messages moved in from other queues: at most
/// `limit`, after `after`. `renumbered` selects the rows for messages that the source queue had set
/// aside and given new sequence numbers.
pub fn origins(
    view: &dyn View,
    space: Space,
    renumbered: bool,
    after: Option<OriginRow>,
    limit: usize,
) -> Result<Vec<OriginRow>, Error> {
    let mut range = key::queue::all_origins(space, renumbered);
    if let Some(after) = after {
        range = range.after(&after.key(space));
    }
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let short = || Error::corrupt_row(space.shard, "origin", "its key is too short");
    let decode = |(row_key, _): &Row| {
        let queue = key::partition_of(row_key).ok_or_else(short)?;
        let source = key::queue::target_of(row_key).ok_or_else(short)?;
        Ok(OriginRow { queue, source, renumbered })
    };
    rows.iter().map(decode).collect()
}

/// Returns the state of a partition, even if it is deleted or being deleted.
pub fn partition(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
) -> Result<Option<PartitionState>, Error> {
    let row = view.get(Family::State, &key::partition(space, partition))?;
    row.map(|row| PartitionState::decode(space.shard, &row)).transpose()
}

/// Returns at most `limit` partitions with ids after `after`, including deleted ones.
pub fn partitions(
    view: &dyn View,
    space: Space,
    after: Option<PartitionId>,
    limit: usize,
) -> Result<Vec<(PartitionId, PartitionState)>, Error> {
    let mut range = key::partitions(space);
    if let Some(after) = after {
        range = range.after(&key::partition(space, after));
    }
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let short = || Error::corrupt_row(space.shard, "partition", "its key is too short");
    let decode = |(row_key, value): &Row| {
        let id = key::partition_of(row_key).ok_or_else(short)?;
        Ok((id, PartitionState::decode(space.shard, value)?))
    };
    rows.iter().map(decode).collect()
}

/// Returns at most `limit` of a partition's producers, in id order.
pub fn producers(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
    limit: usize,
) -> Result<Vec<(ProducerId, ProducerState)>, Error> {
    let range = key::producers(space, partition);
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let short = || Error::corrupt_row(space.shard, "producer", "its key is too short");
    let decode = |(row_key, value): &Row| {
        let (_, id) = key::producer_of(row_key).ok_or_else(short)?;
        Ok((id, ProducerState::decode(space.shard, value)?))
    };
    rows.iter().map(decode).collect()
}

/// Returns a durable subscription's committed position in a partition, if any.
pub fn position(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
    subscription: SubscriptionId,
) -> Result<Option<Position>, Error> {
    let row = view.get(Family::State, &key::position(space, partition, subscription))?;
    row.map(|row| Position::decode(space.shard, &row)).transpose()
}

/// Lists the keys of the durable subscription positions stored in a shard: at most `limit`, after
/// `after`.
pub fn positions(
    view: &dyn View,
    space: Space,
    after: Option<PositionKey>,
    limit: usize,
) -> Result<Vec<PositionKey>, Error> {
    let committed = committed_positions(view, space, after, limit)?;
    Ok(committed.into_iter().map(|(of, _)| of).collect())
}

/// Lists the durable subscription positions stored in a shard, with their keys: at most `limit`,
/// after `after`.
pub fn committed_positions(
    view: &dyn View,
    space: Space,
    after: Option<PositionKey>,
    limit: usize,
) -> Result<Vec<(PositionKey, Position)>, Error> {
    let mut range = key::all_positions(space);
    if let Some(PositionKey { partition, subscription }) = after {
        range = range.after(&key::position(space, partition, subscription));
    }
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let short = || Error::corrupt_row(space.shard, "position", "its key is too short");
    let decode = |(row_key, value): &Row| {
        let (partition, subscription) = key::position_of(row_key).ok_or_else(short)?;
        let position = Position::decode(space.shard, value)?;
        Ok((PositionKey { partition, subscription }, position))
    };
    rows.iter().map(decode).collect()
}

/// Whether retention would remove any records from the partition at `now_ms`. It follows the newest
/// rules, which keep the most, so that a leader delays the removal at older feature levels too.
pub fn retention_due(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
    state: &PartitionState,
    now_ms: i64,
) -> Result<bool, Error> {
    if !state.is_live() || state.batches == 0 || state.kind.is_queue() {
        return Ok(false);
    }
    let from = state.first_base_offset;
    let oldest = first_batch(view, space, partition, from, state.log_end_offset)?;
    Ok(oldest.is_some_and(|oldest| {
        retention::is_removable(state, &oldest, now_ms, FeatureLevel::NEWEST)
    }))
}

/// Returns the offset at which the log would start if retention ran at `now_ms`. Examines at most
/// `limit` batches.
pub fn retained_from(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
    state: &PartitionState,
    now_ms: i64,
    limit: u32,
) -> Result<Offset, Error> {
    // Run retention on a copy of the state and discard its writes.
    let (mut state, mut discarded) = (state.clone(), WriteBatch::new());
    let at = (space, partition);
    let removed =
        retention::remove_head(view, &mut discarded, at, &mut state, limit, |state, oldest| {
            retention::is_removable(state, oldest, now_ms, FeatureLevel::NEWEST)
        })?;
    Ok(removed.end.max(state.first_base_offset.min(state.log_start_offset)))
}

/// Returns the first batch whose base offset is in `from..to`.
fn first_batch(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
    from: Offset,
    to: Offset,
) -> Result<Option<Batch>, Error> {
    let range = key::batches(space, partition, from, to);
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(1))?;
    rows.first().map(|row| retention::decode(space.shard, row)).transpose()
}

/// Returns the last batch that begins at or before `offset`.
pub(crate) fn batch_before(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
    offset: Offset,
) -> Result<Option<Batch>, Error> {
    let range = key::batches(space, partition, Offset(0), Offset(offset.0 + 1));
    let rows = view.scan(Family::State, range, Order::Reverse, ScanLimit::rows(1))?;
    rows.first().map(|row| retention::decode(space.shard, row)).transpose()
}

/// Returns the base offset of the batch that contains `offset`, or `offset` if there is none.
pub(crate) fn base_offset_of(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    offset: Offset,
) -> Result<Offset, Error> {
    let batch = batch_before(view, space, id, offset)?;
    let batch = batch.filter(|batch| batch.next_offset() > offset);
    Ok(batch.map_or(offset, |batch| batch.base_offset))
}
