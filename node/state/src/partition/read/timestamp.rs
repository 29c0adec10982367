//! Finds batches by timestamp.
//!
//! Each batch stores the highest timestamp of all batches up to itself. This running maximum allows
//! a binary search. It may stem from a deleted or compacted record, so the search ends with a
//! linear scan. Transaction markers are never found.

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View};

use super::{Batch, base_offset_of, batch_before, first_batch};
use crate::partition::retention;
use crate::partition::state::PartitionState;

/// Row and byte limits of one scan.
const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 256, bytes: 1 << 20 };

/// The result of a search by timestamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TimestampSearch {
    /// This batch contains a record at or after the timestamp. The caller must read the batch to
    /// find that record.
    Found(Batch),
    /// No record is at or after the timestamp.
    None,
    /// Not found within the limit: call again with this offset as `from`.
    Continue(Offset),
}

/// Finds the first batch at or after `from` whose maximum timestamp is at least `timestamp`.
/// Examines up to `rows_max` batches (at least one), plus about 40 for the binary search.
pub fn batch_at_timestamp(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    state: &PartitionState,
    timestamp: i64,
    from: Option<Offset>,
    rows_max: usize,
) -> Result<TimestampSearch, Error> {
    if state.running_max_timestamp < timestamp || state.records() == 0 {
        return Ok(TimestampSearch::None);
    }
    let begin = match from {
        Some(from) => from.max(state.log_start_offset),
        None => bisect(view, space, id, state, timestamp)?,
    };
    let mut next = base_offset_of(view, space, id, begin)?;
    let mut left = rows_max.max(1);
    while next < state.log_end_offset {
        let range = key::batches(space, id, next, state.log_end_offset);
        let step = ScanLimit { rows: SCAN_LIMIT.rows.min(left), ..SCAN_LIMIT };
        let rows = view.scan(Family::State, range, Order::Forward, step)?;
        if rows.is_empty() {
            break;
        }
        for row in &rows {
            let batch = retention::decode(space.shard, row)?;
            next = batch.next_offset();
            if batch.row.max_timestamp >= timestamp && !batch.is_marker() {
                return Ok(TimestampSearch::Found(batch));
            }
        }
        left -= rows.len().min(left);
        if left == 0 && next < state.log_end_offset {
            return Ok(TimestampSearch::Continue(next));
        }
    }
    Ok(TimestampSearch::None)
}

/// Returns the first batch that has the log's highest timestamp, or `None` if no batch has a
/// timestamp. If the highest timestamp ever written has been deleted or compacted away, searches
/// only the last `rows_max` batches (at least one).
pub fn batch_of_max_timestamp(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    state: &PartitionState,
    rows_max: usize,
) -> Result<Option<Batch>, Error> {
    if state.running_max_timestamp < 0 || state.records() == 0 {
        return Ok(None);
    }
    let newest = state.running_max_timestamp;
    let begin = bisect(view, space, id, state, newest)?;
    let begin = base_offset_of(view, space, id, begin)?;
    if let Some(batch) = first_batch(view, space, id, begin, state.log_end_offset)?
        && batch.row.max_timestamp == newest
    {
        return Ok(Some(batch));
    }
    let first = base_offset_of(view, space, id, state.log_start_offset)?;
    let mut range = key::batches(space, id, first, state.log_end_offset);
    let mut best: Option<Batch> = None;
    let mut left = rows_max.max(1);
    while left > 0 {
        let step = ScanLimit { rows: SCAN_LIMIT.rows.min(left), ..SCAN_LIMIT };
        let rows = view.scan(Family::State, range.clone(), Order::Reverse, step)?;
        let Some((last, _)) = rows.last() else { break };
        range = range.before(last);
        left -= rows.len().min(left);
        for row in &rows {
            let batch = retention::decode(space.shard, row)?;
            let better = |best: &Batch| batch.row.max_timestamp >= best.row.max_timestamp;
            if batch.row.max_timestamp >= 0 && best.as_ref().is_none_or(better) {
                best = Some(batch);
            }
        }
    }
    Ok(best)
}

/// Binary-searches for the first batch at which the log's running maximum timestamp reaches
/// `timestamp`. Returns an offset in that batch, or in the compaction gap before it.
fn bisect(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    state: &PartitionState,
    timestamp: i64,
) -> Result<Offset, Error> {
    // Invariant: the running maximum timestamp is less than `timestamp` before offset `low`, and at
    // least `timestamp` in the batch that contains `high`.
    let (mut low, mut high) = (state.log_start_offset.0, state.log_end_offset.0 - 1);
    while low < high {
        let middle = low + (high - low) / 2;
        match batch_before(view, space, id, Offset(middle))? {
            Some(batch) if batch.row.running_max_timestamp >= timestamp => {
                high = batch.base_offset.0.clamp(low, middle);
            }
            Some(batch) => low = batch.next_offset().0.clamp(middle + 1, high),
            None => low = middle + 1,
        }
    }
    Ok(Offset(high))
}
