//! Applies the results of log compaction, which the shard's leader plans.

use std::collections::BTreeSet;

use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::{ApplyError, Context, append};
use crate::accounting;
use crate::merged::MergedView;
use crate::partition::read::{self, Batch};
use crate::partition::retention::{self, payload_len};
use crate::partition::transaction::marker;
use crate::partition::{
    BatchChange, CHANGES_MAX, PartitionState, Partitions, RemovedTombstones, Reply, SweepEnd,
};

const NOT_APPLIED: Reply = Reply::Compacted { applied: false };

/// A stored batch and the row that replaces it, if any.
type ValidChange = (Batch, Option<BatchRow>);

pub(super) fn rewrite(
    machine: &mut Partitions,
    context: Context<'_>,
    partition: PartitionId,
    changes: &[BatchChange],
) -> Result<Reply, ApplyError> {
    let applied =
        compacts(machine.live(partition)?) && change_batches(machine, context, partition, changes)?;
    Ok(Reply::Compacted { applied })
}

/// Removes or replaces batches. Returns false, and does nothing, if a change is stale or invalid.
pub(crate) fn change_batches(
    machine: &mut Partitions,
    context: Context<'_>,
    partition: PartitionId,
    changes: &[BatchChange],
) -> Result<bool, ApplyError> {
    let at = (machine.space, partition);
    let Some(valid) = check(&context, at, machine.live(partition)?, changes)? else {
        return Ok(false);
    };
    let Context { view, batch, .. } = context;
    let state = machine.row_mut(partition);
    let first = state.first_base_offset;
    let removes_first = valid.iter().any(|(old, new)| old.base_offset == first && new.is_none());
    for change in valid {
        perform(batch, at, state, change);
    }
    if removes_first {
        let oldest = retention::oldest_rows(view, batch, at, state)?;
        state.first_base_offset = retention::decode(at.0.shard, &oldest[0])?.base_offset;
    }
    state.bound_compaction();
    machine.put(partition, batch);
    Ok(true)
}

fn compacts(state: &PartitionState) -> bool {
    state.settings.is_compacted() && !state.kind.is_queue()
}

/// Validates all changes against the stored batches. Returns `None` if any is stale or invalid.
fn check(
    context: &Context<'_>,
    (space, id): (Space, PartitionId),
    state: &PartitionState,
    changes: &[BatchChange],
) -> Result<Option<Vec<ValidChange>>, Error> {
    // A payload has exactly one owning row.
    let mut used = BTreeSet::new();
    let is_well_formed = changes.len() <= CHANGES_MAX
        && changes.is_sorted_by(|a, b| a.base_offset < b.base_offset)
        && changes.iter().filter_map(|change| change.replacement).all(|r| used.insert(r.payload));
    if !is_well_formed {
        return Ok(None);
    }
    let rows = MergedView::new(context.view, context.batch);
    let mut valid = Vec::with_capacity(changes.len());
    for change in changes {
        let base_offset = change.base_offset;
        let Some(value) = rows.get(Family::State, &key::batch(space, id, base_offset))? else {
            return Ok(None);
        };
        let old = Batch { base_offset, row: BatchRow::decode(&value)? };
        let Some(change) = check_change(state, old, change, context.payloads) else {
            return Ok(None);
        };
        valid.push(change);
    }
    Ok(Some(valid))
}

fn check_change(
    state: &PartitionState,
    old: Batch,
    change: &BatchChange,
    payloads: &[PayloadRef],
) -> Option<ValidChange> {
    // Every compaction lowers the record count, so the count identifies the remaining records.
    if old.row.record_count != change.record_count {
        return None;
    }
    if old.next_offset() > state.compactable_end() {
        return None;
    }
    let is_last = old.next_offset() == state.log_end_offset;
    let Some(new) = change.replacement else { return (!is_last).then_some((old, None)) };
    let payload = payloads.get(usize::from(new.payload))?;
    let cut = old.row.last_offset_delta.checked_sub(new.last_offset_delta)?;
    let is_valid = (1..old.row.record_count).contains(&new.record_count)
        && new.record_count - 1 <= new.last_offset_delta
        && (cut == 0 || !is_last)
        && !payload.is_empty();
    let row = BatchRow {
        payload: payload.clone(),
        last_offset_delta: new.last_offset_delta,
        record_count: new.record_count,
        // The search by timestamp requires that no batch exceeds its running maximum.
        max_timestamp: new.max_timestamp.min(old.row.max_timestamp).max(-1),
        // The leader may have read the records before they were erased.
        erased: 0,
        ..old.row.clone()
    };
    is_valid.then_some((old, Some(row)))
}

pub(super) fn perform(
    batch: &mut WriteBatch,
    (space, id): (Space, PartitionId),
    state: &mut PartitionState,
    (old, new): ValidChange,
) {
    let (old_bytes, new_bytes) = (payload_len(&old.row), new.as_ref().map_or(0, payload_len));
    state.bytes = accounting::subtract(state.bytes + new_bytes, old_bytes);
    state.resize_clean(old.base_offset, old_bytes, new_bytes);
    let compaction = state.compaction.get_or_insert_default();
    compaction.compacted_to = compaction.compacted_to.max(old.next_offset());

    let row_key = key::batch(space, id, old.base_offset);
    if let PayloadRef::Stored(location) = old.row.payload {
        batch.release(location);
    }
    if let Some(row) = new {
        append::put_row(batch, row_key, &row);
    } else {
        marker::delete_range_of(batch, (space, id), &old);
        batch.delete(Family::State, row_key);
        state.batches -= 1;
    }
}

pub(super) fn finish_sweep(
    machine: &mut Partitions,
    context: Context<'_>,
    partition: PartitionId,
    end: Offset,
    clean_bytes: u64,
    (first_tombstone, removed): (Option<Offset>, Option<RemovedTombstones>),
) -> Result<Reply, ApplyError> {
    let state = machine.live(partition)?;
    let is_valid = compacts(state)
        && end <= state.last_stable_offset()
        && state.compaction.as_ref().is_none_or(|compaction| compaction.dirty_from <= end)
        && first_tombstone.is_none_or(|first| first < end);
    if !is_valid {
        return Ok(NOT_APPLIED);
    }
    let rows = MergedView::new(context.view, context.batch);
    if read::base_offset_of(&rows, machine.space, partition, end)? != end {
        return Ok(NOT_APPLIED);
    }
    let state = machine.row_mut(partition);
    let compaction = state.compaction.get_or_insert_default();
    compaction.dirty_from = end;
    compaction.clean_bytes = clean_bytes;
    compaction.first_tombstone = first_tombstone;
    let sweep = SweepEnd { end, time_ms: context.stamp.time_ms };
    let removed = removed.map(|it| RemovedTombstones { time_ms: sweep.time_ms, ..it });
    compaction.removed = removed.or(compaction.removed);
    compaction.add_sweep(sweep, state.settings.delete_retention_ms);
    state.bound_compaction();
    machine.put(partition, context.batch);
    Ok(Reply::Compacted { applied: true })
}
