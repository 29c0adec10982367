//! Migrates queues of earlier releases, so that their current settings apply to stored messages.
//!
//! Earlier releases copied the queue's time to live into each message. The migration records the
//! queue's current time to live, and messages with exactly that value are then treated as having
//! none of their own. Messages that copied an older value keep it.

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::queue as keys;

use crate::apply::Context;
use crate::queue::apply::QueueUpdate;
use crate::queue::machine::Machine;
use crate::settings::UNLIMITED;

impl Machine<'_> {
    /// Migrates all non-empty queues. Must be called once, when the shard reaches feature level 3.
    pub(crate) fn migrate_queue_settings(&mut self, mut context: Context<'_>) -> Result<(), Error> {
        let in_use = self.queues.iter().filter(|(_, state)| state.unsettled > 0);
        let in_use: Vec<PartitionId> = in_use.map(|(id, _)| id).collect();
        for id in in_use {
            // Skip queues that are being deleted.
            if let Ok(mut update) = QueueUpdate::of(self, context.reborrow(), id) {
                migrate_queue(&mut update)?;
                update.finish();
            }
        }
        Ok(())
    }
}

fn migrate_queue(update: &mut QueueUpdate<'_>) -> Result<(), Error> {
    let end = update.partition.log_end_offset.0;
    let time_to_live_ms = update.settings.time_to_live_ms;
    if time_to_live_ms != UNLIMITED {
        update.queue.state.copied_ttl = Some((end, time_to_live_ms));
    }
    if update.settings.fifo && update.queue.state.scheduled > 0 {
        // Older messages may be due later than newer ones if the queue's delay was ever shortened.
        // Record the latest due time, after which all existing messages are in order again.
        let all = keys::due_range(update.ctx.space, update.ctx.id, (0, Offset(0)), i64::MAX - 1);
        let last = update.ctx.last(&all)?.and_then(|(row_key, _)| keys::time_of(&row_key));
        update.queue.state.unordered = last.map(|(due_ms, _)| (end, due_ms));
    }
    update.queue.state.wake_at(update.ctx.stamp.time_ms);
    Ok(())
}
