//! Decides whether a partition needs a sweep, from at most four row lookups.

use kontiki_base::Error;
use kontiki_state::accounting;
use kontiki_state::partition::{PartitionState, read};
use kontiki_state::settings::{Ratio, UNLIMITED};
use kontiki_storage::id::Offset;

use super::recent::Recent;
use super::replica::Replica;
use super::tombstones;

/// The work that a partition needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Due {
    Sweep,
    /// A search for a tombstone, and a sweep if there is one.
    Search,
}

/// Returns the partition's state if any work is due.
pub(super) async fn due_state(
    replica: &Replica,
    now_ms: i64,
) -> Result<Option<(Due, PartitionState)>, Error> {
    let Some(state) = replica.state().await? else { return Ok(None) };
    // A sweep also rewrites the clean batches, which a new index for lookups must read first.
    if state.lookups.is_some_and(|index| index.next < state.dirty_from()) {
        return Ok(None);
    }
    if has_expired(&state, now_ms) || is_dirty(replica, &state, now_ms).await? {
        return Ok(Some((Due::Sweep, state)));
    }
    Ok(tombstones::needs_search(replica, &state, now_ms).await?.then_some((Due::Search, state)))
}

/// Whether a sweep would remove the oldest tombstone or marker. The last stable record stays.
fn has_expired(state: &PartitionState, now_ms: i64) -> bool {
    let first = state.compaction.as_ref().and_then(|compaction| compaction.first_tombstone);
    state.tombstones_due(now_ms)
        && first.is_some_and(|first| first.0 + 1 < state.last_stable_offset().0)
}

/// Whether a batch is below the compactable end, and older than the minimum lag.
pub(super) fn is_sweepable(batch: &read::Batch, state: &PartitionState, now_ms: i64) -> bool {
    let lag_ms_min = state.settings.compaction_lag_ms_min;
    // Without a minimum lag, ignore the time: an append time can be ahead of `now_ms`.
    batch.next_offset() <= state.compactable_end()
        && (lag_ms_min <= 0 || age_ms(batch, now_ms) >= lag_ms_min)
}

pub(super) fn age_ms(batch: &read::Batch, now_ms: i64) -> i64 {
    now_ms.saturating_sub(batch.row.append_time)
}

/// Whether the sweepable dirty batches reach the dirty ratio or the maximum lag.
async fn is_dirty(replica: &Replica, state: &PartitionState, now_ms: i64) -> Result<bool, Error> {
    let (settings, from, end) = (&state.settings, state.dirty_from(), state.log_end_offset);
    let has_ratio = settings.dirty_ratio_min.is_reached(state.dirty_bytes(), state.bytes);
    let has_lag_max = settings.compaction_lag_ms_max != UNLIMITED;
    let stable = state.last_stable_offset();
    if from >= stable || !(has_ratio || has_lag_max) {
        return Ok(false);
    }
    let Some(oldest) = replica.batch_from(from).await? else { return Ok(false) };
    let recent = Recent::of(&replica.node, state);
    let is_recent = recent.delays(age_ms(&oldest, now_ms), oldest.row.payload.len() as u64);
    if is_recent || !is_sweepable(&oldest, state, now_ms) {
        return Ok(false);
    }
    if has_lag_max && age_ms(&oldest, now_ms) >= settings.compaction_lag_ms_max {
        return Ok(true);
    }
    let has_delay = settings.compaction_lag_ms_min > 0 || settings.compaction_spares_recent;
    if !has_ratio || (!has_delay && stable == end) {
        return Ok(has_ratio);
    }
    // Batches that cannot be swept yet do not count toward the ratio. Otherwise they could keep it
    // reached, and every check would start a sweep of the whole log for a few new batches.
    let clean_bytes = accounting::subtract(state.bytes, state.dirty_bytes());
    let records = records_for_ratio(
        settings.dirty_ratio_min,
        clean_bytes,
        state.dirty_bytes(),
        end.0 - from.0,
    );
    let needed = replica.batch_from(Offset(from.0 + records - 1)).await?;
    let needed_bytes = state.dirty_bytes() / (end.0 - from.0) * records;
    Ok(needed.is_some_and(|batch| {
        is_sweepable(&batch, state, now_ms) && !recent.spares(age_ms(&batch, now_ms), needed_bytes)
    }))
}

/// Estimates how many of the `records` dirty records reach `ratio`, assuming equal sizes. Returns 1
/// ..= `records`.
fn records_for_ratio(ratio: Ratio, clean_bytes: u64, dirty_bytes: u64, records: u64) -> u64 {
    let clean_millionths = 1_000_000_u32.saturating_sub(ratio.0).max(1);
    let bytes = u128::from(clean_bytes) * u128::from(ratio.0) / u128::from(clean_millionths);
    let needed = bytes.saturating_mul(records.into()) / u128::from(dirty_bytes.max(1));
    u64::try_from(needed).unwrap_or(u64::MAX).min(records).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_records_that_reach_a_ratio_grow_with_the_clean_bytes() {
        assert_eq!(records_for_ratio(Ratio(500_000), 0, 4_000, 40), 1);
        assert_eq!(records_for_ratio(Ratio(500_000), 1_000, 4_000, 40), 10);
        assert_eq!(records_for_ratio(Ratio(750_000), 1_000, 4_000, 40), 30);
        assert_eq!(records_for_ratio(Ratio(1_000_000), 1_000, 4_000, 40), 40);
    }
}
