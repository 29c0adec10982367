//! Finds the tombstones that make a sweep due, so that a deleted value is erased in time even if
//! the partition never reaches its dirty ratio.
//!
//! No row tells whether a batch has a tombstone. The leader therefore reads the batches that stay
//! dirty for long, and remembers how far it has found none.

use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_records::Decompressor;
use kontiki_shards::Node;
use kontiki_state::partition::{PartitionState, read};

use super::due::{age_ms, is_sweepable};
use super::replica::{PageBatch, Replica};
use super::throttle::Throttle;

/// Returns the age at which a tombstone makes a sweep due; `None` if erasure is disabled.
fn due_ms(node: &Node) -> Option<i64> {
    i64::try_from(node.erasure_deadline_ms / 4).ok().filter(|ms| *ms > 0)
}

/// Whether the first dirty batch that has not been searched is old enough to make a sweep due.
pub(super) async fn needs_search(
    replica: &Replica,
    state: &PartitionState,
    now_ms: i64,
) -> Result<bool, Error> {
    let from = replica.searched_to.max(state.dirty_from());
    let due_ms = due_ms(&replica.node).filter(|_| from < state.last_stable_offset());
    let Some(due_ms) = due_ms else { return Ok(false) };
    let first = replica.batch_from(from).await?;
    Ok(first.is_some_and(|it| age_ms(&it, now_ms) >= due_ms && is_sweepable(&it, state, now_ms)))
}

/// Advances `replica.searched_to`. At a tombstone it stops, and limits the replica's lag.
pub(super) async fn search(
    replica: &mut Replica,
    state: &PartitionState,
    now_ms: i64,
    throttle: &mut Throttle,
) -> Result<(), Error> {
    let Some(due_ms) = due_ms(&replica.node) else { return Ok(()) };
    // Like the sweep, include half that age. Otherwise each following batch would start a search.
    let is_old =
        |it: &read::Batch| age_ms(it, now_ms) >= due_ms / 2 && is_sweepable(it, state, now_ms);
    let (end, mut decompressor) = (state.last_stable_offset(), Decompressor::default());
    let mut from = replica.searched_to.max(state.dirty_from());
    while let Some(page) = replica.page(from, end, is_old).await? {
        for PageBatch { stored, records, .. } in &page.batches {
            if !is_old(stored) {
                return Ok(());
            }
            if let Some(batch) = records {
                let bytes = batch.decompressed(&STORED_LIMITS, &mut decompressor)?;
                for record in batch.record_refs(&bytes, &STORED_LIMITS) {
                    let record = record?;
                    if record.key.is_some() && record.value.is_none() {
                        replica.lag_ms_max = Some(due_ms);
                        return Ok(());
                    }
                }
            }
            from = stored.next_offset();
            replica.searched_to = from;
            throttle.pause_if_due().await;
        }
        throttle.pause().await;
    }
    Ok(())
}
