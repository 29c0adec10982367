//! Drops messages that are older than the queue's retention. Used only while the shard's feature
//! level is below 3.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;

use crate::queue::apply::QueueUpdate;
use crate::queue::apply::purge::{RemovalCause, sweep};
use crate::settings::UNLIMITED;

/// Maximum number of record batches that one command checks against the queue's retention.
const BATCHES_PER_SCAN: usize = 64;

pub(crate) fn apply(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    if update.settings.retention_ms == UNLIMITED || *left == 0 {
        return Ok(());
    }
    let newest_ms = update.ctx.stamp.time_ms.saturating_sub(update.settings.retention_ms);
    let from = Offset(update.queue.state.retained_to);
    let mut to = from;
    for batch in update.batches_from(from, BATCHES_PER_SCAN)? {
        if batch.row.append_time > newest_ms {
            break;
        }
        to = batch.next_offset();
    }
    if to > from {
        sweep(update, from..to, left, RemovalCause::Retention)?;
        if *left > 0 {
            update.queue.state.retained_to = to.0;
            *left -= 1;
        }
    }
    Ok(())
}

/// Returns when the queue's retention next has a batch of messages to drop.
pub(crate) fn next_due(update: &mut QueueUpdate<'_>) -> Result<Option<i64>, Error> {
    let retention_ms = update.settings.retention_ms;
    let from = Offset(update.queue.state.retained_to);
    let end = update.partition.log_end_offset;
    if retention_ms == UNLIMITED || from >= end {
        return Ok(None);
    }
    let batch = update.batches_from(from, 1)?.pop();
    Ok(batch.map(|batch| batch.row.append_time.saturating_add(retention_ms)))
}
