//! Migrates queues of earlier releases, so that their current settings apply to stored messages.
//!
//! Earlier releases copied the queue's time to live into a message when it was sent or first
//! delivered, and such a copy looks like the message's own value. The migration therefore records
//! the queue's current time to live: an expiry exactly that long after the append time is treated
//! as a copy. Copies of older settings are treated as the message's own.

use kontiki_state_core::apply::Context;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::queue as keys;

use super::Parts;
use crate::machine::Machine;
use crate::settings::UNLIMITED;

impl Machine<'_> {
    /// Migrates all non-empty queues. Must be called once, when the shard reaches
    /// [`QUEUE_SETTINGS`](crate::level::FeatureLevel::QUEUE_SETTINGS).
    pub(crate) fn follow_queue_settings(&mut self, mut context: Context<'_>) -> Result<(), Error> {
        let in_use = self.queues.iter().filter(|(_, state)| state.unsettled > 0);
        let in_use: Vec<PartitionId> = in_use.map(|(id, _)| id).collect();
        for id in in_use {
            // Skip queues that are being deleted.
            if let Ok(mut parts) = Parts::of(self, context.again(), id) {
                follow(&mut parts)?;
                parts.finish();
            }
        }
        Ok(())
    }
}

fn follow(parts: &mut Parts<'_>) -> Result<(), Error> {
    let end = parts.partition.log_end_offset.0;
    let time_to_live_ms = parts.settings.time_to_live_ms;
    if time_to_live_ms != UNLIMITED {
        parts.queue.state.copied = Some((end, time_to_live_ms));
    }
    if parts.settings.fifo && parts.queue.state.scheduled > 0 {
        // The queue's delay may have been shortened in the past.
        let all = keys::dues(parts.work.space, parts.work.id, (0, Offset(0)), i64::MAX - 1);
        let last = parts.work.last(&all)?.and_then(|(row_key, _)| keys::time_of(&row_key));
        parts.queue.state.unordered = last.map(|(due_ms, _)| (end, due_ms));
    }
    parts.queue.state.wake_at(parts.work.stamp.time_ms);
    Ok(())
}
