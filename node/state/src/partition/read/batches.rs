//! Selects the batches for a fetch, starting at an offset.

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View};

use super::{Batch, batch_before, partition};
use crate::partition::retention;
use crate::partition::state::PartitionState;

/// Maximum bytes of rows per scan. A scan always returns at least one row.
const SCAN_BYTES_MAX: usize = 1 << 20;

/// The size limits of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchLimit {
    /// Maximum total payload size. The first batch is returned even if it is larger.
    pub bytes_max: u64,
    /// Maximum number of batches. At least one is returned.
    pub rows_max: usize,
}

/// The batches that a fetch returns, or the reason why its offset is out of range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchReadPlan {
    /// The batches to return; the first is the oldest that ends at or after the requested offset.
    /// Empty if that offset is the log end, or if compaction has removed all batches up to an
    /// outdated log end.
    Batches(Vec<Batch>),
    /// The offset is below the log start.
    BelowStart,
    /// The offset is after the log end.
    AboveEnd,
}

/// Returns the batches from offset `from` up to the log end in `state`. Read `state` no later than
/// `view`. Batches that retention removed in between count as below the log start. Gaps that
/// compaction or a jump made are skipped.
///
/// # Errors
/// Fails on a storage error. Any other gap in the log is reported as corruption.
pub fn batches_from(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    state: &PartitionState,
    from: Offset,
    limit: FetchLimit,
) -> Result<BatchReadPlan, Error> {
    if from < state.log_start_offset {
        return Ok(BatchReadPlan::BelowStart);
    }
    if from > state.log_end_offset {
        return Ok(BatchReadPlan::AboveEnd);
    }
    if from == state.log_end_offset {
        return Ok(BatchReadPlan::Batches(Vec::new()));
    }
    let mut selection = Selection { batches: Vec::new(), bytes: 0, limit };
    let mut next = from;
    'scan: while next < state.log_end_offset {
        let step = ScanLimit { rows: rows_to_scan(state, &selection), bytes: SCAN_BYTES_MAX };
        let begin = next.max(state.first_base_offset);
        let range = key::batches(space, id, begin, state.log_end_offset);
        let rows = view.scan(Family::State, range, Order::Forward, step)?;
        let mut found = rows.iter().map(|row| retention::decode(space.shard, row)).peekable();
        // If no batch starts exactly at the requested offset, look for an earlier batch that
        // contains it.
        let is_at_boundary = matches!(found.peek(), Some(Ok(batch)) if batch.base_offset == begin);
        if !is_at_boundary
            && selection.batches.is_empty()
            && let Some(first) = batch_before(view, space, id, next)?
            && first.next_offset() > next
        {
            next = first.next_offset();
            if !selection.try_add(first) {
                break;
            }
        }
        let mut gaps = GapCheck { view, space, id, current: None };
        if rows.is_empty() {
            if gaps.is_deleted(next, state.log_end_offset)? {
                return Ok(BatchReadPlan::BelowStart);
            }
            break;
        }
        for batch in found {
            let batch = batch?;
            if gaps.is_deleted(next, batch.base_offset)? {
                return Ok(BatchReadPlan::BelowStart);
            }
            next = batch.next_offset();
            if !selection.try_add(batch) {
                break 'scan;
            }
        }
    }
    Ok(BatchReadPlan::Batches(selection.batches))
}

/// Returns at most `rows` batches that begin below the offset `to`, newest first. The last of them
/// can be below the log start.
pub fn batches_before(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    state: &PartitionState,
    to: Offset,
    rows: usize,
) -> Result<Vec<Batch>, Error> {
    if to <= state.first_base_offset {
        return Ok(Vec::new());
    }
    let range = key::batches(space, id, state.first_base_offset, to);
    let limit = ScanLimit { rows, bytes: SCAN_BYTES_MAX };
    let found = view.scan(Family::State, range, Order::Reverse, limit)?;
    found.iter().map(|row| retention::decode(space.shard, row)).collect()
}

/// Returns an offset from which the log has no marker, aborted record or gap.
pub fn dense_from(state: &PartitionState) -> Offset {
    if state.has_transactions() {
        return state.log_end_offset;
    }
    let compacted_to = state.compaction.as_ref().map_or(Offset(0), |it| it.compacted_to);
    compacted_to.max(Offset(state.jumps.end()))
}

struct Selection {
    batches: Vec<Batch>,
    bytes: u64,
    limit: FetchLimit,
}

impl Selection {
    /// Adds a batch if it is within the limits. Returns whether another batch may fit.
    fn try_add(&mut self, batch: Batch) -> bool {
        let bytes = self.bytes + retention::payload_len(&batch.row);
        if !self.batches.is_empty() && bytes > self.limit.bytes_max {
            return false;
        }
        self.bytes = bytes;
        self.batches.push(batch);
        bytes < self.limit.bytes_max && self.batches.len() < self.limit.rows_max
    }
}

/// Estimates how many more batches fit in the fetch response, which is how many rows to scan next.
fn rows_to_scan(state: &PartitionState, selection: &Selection) -> usize {
    let average = (state.bytes / state.batches.max(1)).max(1);
    let batches_left = selection.limit.bytes_max.saturating_sub(selection.bytes) / average;
    let rows_left = selection.limit.rows_max.saturating_sub(selection.batches.len()).max(1);
    usize::try_from(batches_left.saturating_add(2)).unwrap_or(usize::MAX).min(rows_left)
}

/// Finds the cause of gaps between the rows of one scan.
struct GapCheck<'a> {
    view: &'a dyn View,
    space: Space,
    id: PartitionId,
    /// The partition's state, read at the first gap. Unlike the caller's state, it is at least as
    /// new as the scanned rows.
    current: Option<PartitionState>,
}

impl GapCheck<'_> {
    /// Whether the missing offsets `from..to` begin below the log start, or their partition is
    /// deleted. Returns false if the range is empty, compacted or skipped by a jump, and otherwise
    /// reports corruption.
    fn is_deleted(&mut self, from: Offset, to: Offset) -> Result<bool, Error> {
        if from == to {
            return Ok(false);
        }
        if self.current.is_none() {
            self.current = partition(self.view, self.space, self.id)?;
        }
        match &self.current {
            Some(state) if from >= state.log_start_offset && state.is_live() => {
                if from < to && state.allows_gap(from, to) {
                    return Ok(false);
                }
                let detail = format!("partition {} has no batch containing offset {from}", self.id);
                Err(Error::corrupt_row(self.space.shard, "batch", detail))
            }
            Some(_) | None => Ok(true),
        }
    }
}
