//! Decides which batches at the start of a log may be removed, and removes them.

use kontiki_storage::engine::Row;
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::read::{self, AbortedRange, Batch};
use super::state::PartitionState;
use crate::accounting;
use crate::grace::Limit;
use crate::level::FeatureLevel;
use crate::merged::MergedView;
use crate::model_mutant::ModelMutant;
use crate::mutant::{self, Mutant};
use crate::overlay;
use crate::partition::transaction::marker;
use crate::settings::{Settings, UNLIMITED};

/// Maximum number of rows that one storage scan reads.
const SCAN_ROWS: usize = 256;

/// A batch with old timestamps stays this long after its append, unless the retention is shorter.
/// Programs rely on that, because it is the interval of Kafka's retention checks.
const RECENT_MS: i64 = 300_000;

/// Whether the oldest batch of a partition may be removed at `now_ms`. Batches from the last stable
/// offset on are kept, or an open transaction could commit with only some of its records.
pub(super) fn is_removable(
    state: &PartitionState,
    oldest: &Batch,
    now_ms: i64,
    level: FeatureLevel,
) -> bool {
    let is_stable = oldest.next_offset() <= state.last_stable_offset()
        || level < FeatureLevel::STABLE_RETENTION
        || ModelMutant::RetentionIgnoresTransactions.is_enabled();
    is_stable && is_expired(state, oldest, now_ms, level)
}

/// Whether the oldest batch of a partition is deleted, or beyond its retention at `now_ms`.
fn is_expired(state: &PartitionState, oldest: &Batch, now_ms: i64, level: FeatureLevel) -> bool {
    let row = &oldest.row;
    if below_start(state, oldest) {
        return true;
    }
    let settings = &state.settings;
    // Kafka expires whole segments, so its consumers can read records that are beyond retention.
    if settings.is_mirror || !settings.cleanup_policy.deletes() {
        return false;
    }
    let newest = if row.max_timestamp >= 0 { row.max_timestamp } else { row.append_time };
    let applies = |limit| !state.spares(limit, oldest.base_offset, now_ms);
    if mutant::is(Mutant::TopicExpiresByDefault)
        && newest < now_ms.saturating_sub(Settings::default().retention_ms)
    {
        return true;
    }
    // An append time far in the future is from a wrong clock, and must not suspend retention.
    let recent = -RECENT_MS..=RECENT_MS.min(settings.retention_ms);
    let is_recent = level >= FeatureLevel::RECENT_APPENDS
        && recent.contains(&now_ms.saturating_sub(row.append_time));
    if settings.retention_ms != UNLIMITED
        && newest < now_ms.saturating_sub(settings.retention_ms)
        && !is_recent
        && applies(Limit::Age)
    {
        return true;
    }
    let Ok(kept) = u64::try_from(settings.retention_bytes) else { return false };
    let rest = accounting::subtract(state.bytes, payload_len(row));
    rest >= kept && applies(Limit::Size)
}

/// Whether a batch lies entirely below the log start offset.
pub(super) fn below_start(state: &PartitionState, batch: &Batch) -> bool {
    batch.next_offset() <= state.log_start_offset
}

/// Totals of the batches removed by one call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RemovalTotals {
    /// Number of removed batches.
    pub batches: u32,
    /// Total payload size of the removed batches.
    pub bytes: u64,
    /// Whether more batches are ready to be removed.
    pub more: bool,
    /// The offset after the last removed batch; 0 if none was removed.
    pub end: Offset,
    /// Like `end`, for the batches that are not transaction markers.
    pub data_end: Offset,
    /// Like `data_end`, without the batches of aborted transactions.
    pub committed_end: Offset,
}

/// Removes up to `limit` of a partition's oldest batches, while `should_remove` returns true. The
/// caller must store the updated `state`.
pub(super) fn remove_head(
    view: &dyn View,
    batch: &mut WriteBatch,
    (space, id): (Space, PartitionId),
    state: &mut PartitionState,
    limit: u32,
    should_remove: impl Fn(&PartitionState, &Batch) -> bool,
) -> Result<RemovalTotals, Error> {
    let mut removed = RemovalTotals::default();
    'scan: while state.batches > 0 {
        let rows = oldest_rows(view, batch, (space, id), state)?;
        let aborted = aborted_among(view, batch, (space, id), state, &rows)?;
        for stored in rows {
            let oldest = decode(space.shard, &stored)?;
            // A gap between batches is normal in a queue, which removes settled batches in any
            // order. In a topic, it is corruption unless compaction or a jump made it.
            if oldest.base_offset != state.first_base_offset && !state.kind.is_queue() {
                if !state.allows_gap(state.first_base_offset, oldest.base_offset) {
                    let detail =
                        format!("partition {id} has a gap at offset {}", state.first_base_offset);
                    return Err(Error::corrupt_row(space.shard, "batch", detail));
                }
                state.first_base_offset = oldest.base_offset;
            }
            if !should_remove(state, &oldest) {
                break 'scan;
            }
            if removed.batches == limit {
                removed.more = true;
                break 'scan;
            }
            marker::delete_range_of(batch, (space, id), &oldest);
            remove(batch, state, &oldest, stored, &mut removed);
            if !oldest.is_marker() && !aborted.iter().any(|range| range.contains(&oldest)) {
                removed.committed_end = removed.end;
            }
        }
    }
    state.bound_compaction();
    Ok(removed)
}

/// Returns the aborted transactions that overlap `rows`, which are a partition's oldest batches.
fn aborted_among(
    view: &dyn View,
    batch: &WriteBatch,
    (space, id): (Space, PartitionId),
    state: &PartitionState,
    rows: &[Row],
) -> Result<Vec<AbortedRange>, Error> {
    let Some(last) = rows.last().filter(|_| state.transactions.is_some()) else {
        return Ok(Vec::new());
    };
    let end = decode(space.shard, last)?.next_offset();
    read::aborted(&MergedView::new(view, batch), space, id, state.first_base_offset, end)
}

/// Returns at least one row of the oldest batches of a partition that is not empty.
pub(super) fn oldest_rows(
    view: &dyn View,
    batch: &WriteBatch,
    (space, id): (Space, PartitionId),
    state: &PartitionState,
) -> Result<Vec<Row>, Error> {
    let range = key::batches(space, id, state.first_base_offset, state.log_end_offset);
    let rows = overlay::scan(view, batch, range, SCAN_ROWS)?;
    if rows.is_empty() {
        let detail = format!("partition {id} is missing batches");
        return Err(Error::corrupt_row(space.shard, "batch", detail));
    }
    Ok(rows)
}

fn remove(
    batch: &mut WriteBatch,
    state: &mut PartitionState,
    oldest: &Batch,
    (row_key, _): Row,
    removed: &mut RemovalTotals,
) {
    batch.delete(Family::State, row_key);
    match oldest.row.payload {
        PayloadRef::Stored(location) => batch.release(location),
        PayloadRef::Inline(_) => {}
    }
    let bytes = payload_len(&oldest.row);
    assert!(bytes <= state.bytes, "a batch is larger than its partition's byte count");
    state.bytes -= bytes;
    state.resize_clean(oldest.base_offset, bytes, 0);
    state.batches -= 1;
    state.first_base_offset = oldest.next_offset();
    assert!(state.first_base_offset <= state.log_end_offset, "a batch extends past the log end");
    // A queue removes settled batches in any order, so its last remaining batch may end before the
    // log does.
    if state.batches == 0 && state.kind.is_queue() {
        state.first_base_offset = state.log_end_offset;
    }
    removed.batches += 1;
    removed.bytes += bytes;
    removed.end = oldest.next_offset();
    if !oldest.is_marker() {
        removed.data_end = removed.end;
    }
}

/// Decodes the row of a record batch.
pub fn decode(shard: ShardId, (row_key, value): &Row) -> Result<Batch, Error> {
    let base_offset = key::batch_offset(row_key)
        .ok_or_else(|| Error::corrupt_row(shard, "batch", "its key is too short"))?;
    Ok(Batch { base_offset, row: BatchRow::decode(value)? })
}

/// Length of a batch's payload.
pub(super) fn payload_len(row: &BatchRow) -> u64 {
    u64::try_from(row.payload.len()).expect("a usize fits in u64")
}

/// Returns the offset that follows a batch whose base offset is `offset`.
pub(super) fn next_offset(offset: Offset, last_offset_delta: u32) -> Offset {
    Offset(offset.0 + u64::from(last_offset_delta) + 1)
}
