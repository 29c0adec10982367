//! Drops messages older than the queue's retention, before the feature level `QUEUE_SETTINGS`.
//! Batches are stored oldest first, so only the first ones need checking.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;

use super::Parts;
use super::purge::{Why, sweep};
use crate::settings::UNLIMITED;

/// Maximum number of batches whose age one command checks.
const BATCHES_AT_ONCE: usize = 64;

pub(super) fn apply(parts: &mut Parts<'_>, left: &mut u32) -> Result<(), Error> {
    if parts.settings.retention_ms == UNLIMITED || *left == 0 {
        return Ok(());
    }
    let newest_ms = parts.work.stamp.time_ms.saturating_sub(parts.settings.retention_ms);
    let from = Offset(parts.queue.state.retained_to);
    let mut to = from;
    for batch in parts.batches_from(from, BATCHES_AT_ONCE)? {
        if batch.row.append_time > newest_ms {
            break;
        }
        to = batch.next_offset();
    }
    if to > from {
        sweep(parts, from..to, left, Why::TooOld)?;
        if *left > 0 {
            parts.queue.state.retained_to = to.0;
            *left -= 1;
        }
    }
    Ok(())
}

/// Returns the time at which the oldest unchecked batch exceeds the retention.
pub(super) fn next_due(parts: &mut Parts<'_>) -> Result<Option<i64>, Error> {
    let retention_ms = parts.settings.retention_ms;
    let from = Offset(parts.queue.state.retained_to);
    let end = parts.partition.log_end_offset;
    if retention_ms == UNLIMITED || from >= end {
        return Ok(None);
    }
    let batch = parts.batches_from(from, 1)?.pop();
    Ok(batch.map(|batch| batch.row.append_time.saturating_add(retention_ms)))
}
