//! Message sizes as counted toward `bytes_max`.
//!
//! The node that proposes a batch measures its messages, and the sizes are stored with the batch. A
//! removed message stops counting at once, even if its batch is still stored.

use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;
use kontiki_storage::row::Sizes;

use super::QueueUpdate;
use crate::accounting;
use crate::apply::Context;
use crate::level::FeatureLevel;
use crate::queue::Enqueue;
use crate::queue::machine::Machine;
use crate::queue::search::Detached;
use crate::rejection::Rejection;

/// Checks that there is a size for each message, or for none.
pub(super) fn check(level: FeatureLevel, enqueue: &Enqueue) -> Result<(), Rejection> {
    let (given, records) = (enqueue.sizes.len(), enqueue.header.record_count as usize);
    if level < FeatureLevel::MESSAGE_LIMITS || given == 0 || given == records {
        return Ok(());
    }
    Err(Rejection::invalid("the number of sizes", given, &format!("0 or {records}")))
}

/// Returns the size of message `number` in the batch. Commands at older feature levels carry no
/// sizes; the batch's average is used then.
pub(super) fn message_size(enqueue: &Enqueue, number: u32) -> u32 {
    let share = || enqueue.header.bytes / enqueue.header.record_count;
    enqueue.sizes.get(number as usize).copied().unwrap_or_else(share)
}

/// Returns the message sizes to store with a batch.
pub(super) fn stored(level: FeatureLevel, enqueue: &Enqueue) -> Sizes {
    if level < FeatureLevel::MESSAGE_LIMITS {
        Sizes::default()
    } else if enqueue.sizes.is_empty() {
        Sizes::new(&[message_size(enqueue, 0)])
    } else {
        Sizes::new(&enqueue.sizes)
    }
}

impl QueueUpdate<'_> {
    /// Returns the size of a stored message, or 0 if the cluster's feature level is too old to
    /// track sizes.
    pub(super) fn size(&mut self, next: &Detached) -> Result<u64, Error> {
        if !self.ctx.has_sizes() {
            return Ok(0);
        }
        let estimate = self.queue.state.estimated_size;
        let batch = self.batch(next.base.unwrap_or(next.offset))?;
        let index = usize::try_from(next.offset.0 - batch.base_offset.0)
            .expect("an index within a batch fits in usize");
        Ok(batch.row.sizes.get(index).map_or(estimate, u64::from))
    }

    /// Stops counting a message toward `bytes_max`.
    pub(super) fn release_bytes(&mut self, next: &Detached) -> Result<(), Error> {
        let size = self.size(next)?;
        self.queue.state.bytes = accounting::subtract(self.queue.state.bytes, size);
        if let Some(spared) = self.queue.state.spared_at(next.offset) {
            spared.stored.remove(size);
        }
        Ok(())
    }
}

impl Machine<'_> {
    /// Sets an estimated size for existing messages: the average of their queue. Measuring each one
    /// would take too long. Call once, when the shard reaches feature level 8.
    pub(crate) fn estimate_message_sizes(&mut self, mut context: Context<'_>) {
        let in_use = self.queues.iter().filter(|(_, state)| state.unsettled > 0);
        let in_use: Vec<PartitionId> = in_use.map(|(id, _)| id).collect();
        for id in in_use {
            // Include deleted queues that are still moving messages out: their messages may still
            // expire.
            let Ok(update) = QueueUpdate::of_source(self, context.reborrow(), id) else { continue };
            let state = &mut update.queue.state;
            let counted = state.unsettled - state.moving();
            // Cap the estimate, so that it cannot push the queue over `bytes_max` and cause
            // messages to be dropped.
            let limit = u64::try_from(update.settings.bytes_max).unwrap_or(u64::MAX);
            let size = (update.partition.bytes / state.unsettled).min(limit / counted.max(1));
            state.estimated_size = size;
            state.bytes = size * counted;
            state.leased_bytes = size * state.leased;
            update.finish();
        }
    }
}
