//! Reads the rows of the index, and the batches that are not indexed yet.

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::Offset;
use kontiki_storage::key::index::{self, IndexKeys};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View, key};

use super::rows::LookupRow;
use crate::partition::LookupProgress;
use crate::partition::read::{self, AbortedRange, Batch, BatchReadPlan, FetchLimit};

/// The next part of a log to index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unindexed {
    /// The index's current progress.
    pub progress: LookupProgress,
    /// The first offset to index. It can be inside the first batch.
    pub from: Offset,
    /// The offset after the part.
    pub end: Offset,
    /// The part's batches, without markers and those of aborted transactions.
    pub batches: Vec<Batch>,
}

/// Returns the next part of the log below the last stable offset; `None` if the index is complete
/// or disabled. `view` must be a snapshot.
pub fn unindexed(
    view: &dyn View,
    IndexKeys { space, partition }: IndexKeys,
    limit: FetchLimit,
) -> Result<Option<Unindexed>, Error> {
    let state = read::partition(view, space, partition)?;
    let Some(state) = state.filter(|state| state.is_live()) else { return Ok(None) };
    let stable = state.last_stable_offset();
    let Some(progress) = state.lookups.filter(|index| index.next < stable) else { return Ok(None) };
    let from = progress.next.max(state.log_start_offset);
    let plan = read::batches_from(view, space, partition, &state, from, limit)?;
    let BatchReadPlan::Batches(mut batches) = plan else { return Ok(None) };
    let end = batches.last().map_or(stable, Batch::next_offset).min(stable);
    batches.retain(|batch| from < end && batch.base_offset < end && !batch.is_marker());
    if state.has_transactions() {
        let aborted = read::aborted(view, space, partition, from, end)?;
        batches.retain(|batch| !aborted.iter().any(|range| contains(range, batch)));
    }
    Ok(Some(Unindexed { progress, from, end, batches }))
}

/// While its transaction is open, a producer can append only transactional batches.
fn contains(range: &AbortedRange, batch: &Batch) -> bool {
    batch.row.producer.is_some_and(|producer| producer.id == range.producer)
        && (range.first_offset..range.marker_offset).contains(&batch.base_offset)
}

/// Returns the row of a key.
pub fn row(view: &dyn View, keys: IndexKeys, key: &[u8]) -> Result<Option<LookupRow>, Error> {
    let value = view.get(Family::State, &keys.lookup(key))?;
    value.map(|value| LookupRow::decode(keys.space.shard, &value)).transpose()
}

/// Returns the first keys and rows in `range`, which is a part of [`IndexKeys::lookups`].
pub fn rows(
    view: &dyn View,
    keys: IndexKeys,
    range: KeyRange,
    limit: ScanLimit,
) -> Result<Vec<(Bytes, LookupRow)>, Error> {
    if range.is_empty() {
        return Ok(Vec::new());
    }
    let decode = |(row_key, value): Row| {
        let row = LookupRow::decode(keys.space.shard, &value)?;
        Ok((row_key.slice_ref(index::fields(&row_key)), row))
    };
    view.scan(Family::State, range, Order::Forward, limit)?.into_iter().map(decode).collect()
}

/// Returns the batch that a row refers to, unless it has been removed.
pub fn batch(view: &dyn View, keys: IndexKeys, row: LookupRow) -> Result<Option<Batch>, Error> {
    let base_offset = row.base_offset;
    let value = view.get(Family::State, &key::batch(keys.space, keys.partition, base_offset))?;
    value.map(|value| Ok(Batch { base_offset, row: BatchRow::decode(&value)? })).transpose()
}
