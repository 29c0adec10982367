//! Selects the batches for a fetch, starting at an offset.

use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View};

use super::{Batch, batch_before, partition};
use crate::retention;
use crate::state::PartitionState;

/// Maximum bytes of rows per scan. A scan always returns at least one row.
const STEP_BYTES: usize = 1 << 20;

/// The size limits of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    /// Maximum total payload size. The first batch is returned even if it is larger.
    pub bytes_max: u64,
    /// Maximum number of batches. At least one is returned.
    pub rows_max: usize,
}

/// The batches that a fetch returns, or the reason why its offset is out of range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Plan {
    /// The selected batches; the first contains the offset. Empty if the offset is the log end.
    Batches(Vec<Batch>),
    /// The offset is below the log start.
    BelowStart,
    /// The offset is after the log end.
    AboveEnd,
}

/// Returns the batches from offset `from` up to the log end in `state`, which must not be newer
/// than `view`. If retention has removed batches since `state` was read, the result reflects the
/// newer state.
///
/// # Errors
/// Fails on a storage error. A batch missing from the middle of the log is reported as corruption.
pub fn batches_from(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    state: &PartitionState,
    from: Offset,
    limit: Limit,
) -> Result<Plan, Error> {
    if from < state.log_start_offset {
        return Ok(Plan::BelowStart);
    }
    if from > state.log_end_offset {
        return Ok(Plan::AboveEnd);
    }
    if from == state.log_end_offset {
        return Ok(Plan::Batches(Vec::new()));
    }
    let mut taken = Taken { batches: Vec::new(), bytes: 0, limit };
    let mut next = from;
    while next < state.log_end_offset {
        let step = step_rows(state, &taken);
        let range = key::batches(space, id, next, state.log_end_offset);
        let step = ScanLimit { rows: step, bytes: STEP_BYTES };
        let rows = view.scan(Family::State, range, Order::Forward, step)?;
        let mut found = rows.iter().map(|row| retention::decode(space.shard, row)).peekable();
        // A sequential reader starts at a batch boundary. Other readers may start inside a batch.
        let begins = matches!(found.peek(), Some(Ok(batch)) if batch.base_offset == next);
        if !begins {
            let containing = (taken.batches.is_empty())
                .then(|| batch_before(view, space, id, next))
                .transpose()?
                .flatten()
                .filter(|batch| batch.next_offset() > next);
            let Some(first) = containing else {
                return missing(view, space, id, next);
            };
            next = first.next_offset();
            if !taken.take(first) {
                break;
            }
        }
        let mut full = false;
        for batch in found {
            let batch = batch?;
            if batch.base_offset != next {
                return missing(view, space, id, next);
            }
            next = batch.next_offset();
            if !taken.take(batch) {
                full = true;
                break;
            }
        }
        if full {
            break;
        }
    }
    Ok(Plan::Batches(taken.batches))
}

struct Taken {
    batches: Vec<Batch>,
    bytes: u64,
    limit: Limit,
}

impl Taken {
    /// Adds a batch if it is within the limits. Returns whether another batch may fit.
    fn take(&mut self, batch: Batch) -> bool {
        let bytes = self.bytes + retention::length(&batch.row);
        if !self.batches.is_empty() && bytes > self.limit.bytes_max {
            return false;
        }
        self.bytes = bytes;
        self.batches.push(batch);
        bytes < self.limit.bytes_max && self.batches.len() < self.limit.rows_max
    }
}

/// Estimates how many more rows fit within the limits.
fn step_rows(state: &PartitionState, taken: &Taken) -> usize {
    let average = (state.bytes / state.batches.max(1)).max(1);
    let room = taken.limit.bytes_max.saturating_sub(taken.bytes) / average;
    let rows_left = taken.limit.rows_max.saturating_sub(taken.batches.len()).max(1);
    usize::try_from(room.saturating_add(2)).unwrap_or(usize::MAX).min(rows_left)
}

/// Handles an offset that no batch contains: it was either removed after the state was read, or
/// lost.
fn missing(view: &dyn View, space: Space, id: PartitionId, offset: Offset) -> Result<Plan, Error> {
    let now = partition(view, space, id)?;
    match now {
        Some(state) if offset >= state.log_start_offset && state.is_live() => {
            let why = format!("partition {id} has no batch containing offset {offset}");
            Err(Error::corrupt_row(space.shard, "batch", why))
        }
        Some(_) | None => Ok(Plan::BelowStart),
    }
}
