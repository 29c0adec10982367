//! The size of each message, as `bytes_max` counts it.
//!
//! The proposing node measures messages, and their batch's row keeps the sizes. The queue keeps
//! the sums, so a message's bytes are free when it leaves, whatever becomes of its batch.

use kontiki_state_core::apply::Context;
use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;
use kontiki_storage::row::Sizes;

use super::Parts;
use crate::Enqueue;
use crate::level::FeatureLevel;
use crate::machine::Machine;
use crate::ready::Next;
use crate::rejection::Rejection;

/// Checks that there is a size for each message, or for none.
pub(super) fn check(level: FeatureLevel, enqueue: &Enqueue) -> Result<(), Rejection> {
    let (given, records) = (enqueue.sizes.len(), enqueue.header.record_count as usize);
    if level < FeatureLevel::MESSAGE_LIMITS || given == 0 || given == records {
        return Ok(());
    }
    Err(Rejection::invalid("the number of sizes", given, &format!("0 or {records}")))
}

/// The size of a message by its number. A node that has not learnt of the feature level yet
/// sends no sizes.
pub(super) fn of(enqueue: &Enqueue, number: u32) -> u32 {
    let share = || enqueue.header.bytes / enqueue.header.record_count;
    enqueue.sizes.get(number as usize).copied().unwrap_or_else(share)
}

/// The sizes for the row of a batch.
pub(super) fn stored(level: FeatureLevel, enqueue: &Enqueue) -> Sizes {
    if level < FeatureLevel::MESSAGE_LIMITS {
        Sizes::default()
    } else if enqueue.sizes.is_empty() {
        Sizes::new(&[of(enqueue, 0)])
    } else {
        Sizes::new(&enqueue.sizes)
    }
}

impl Parts<'_> {
    /// The size of a stored message; 0 before the feature level.
    pub(super) fn size(&mut self, next: &Next) -> Result<u64, Error> {
        if !self.work.has_sizes() {
            return Ok(0);
        }
        let estimate = self.queue.state.estimated_size;
        let batch = self.batch(next.base.unwrap_or(next.offset))?;
        let index = usize::try_from(next.offset.0 - batch.base_offset.0).expect("within a batch");
        Ok(batch.row.sizes.get(index).map_or(estimate, u64::from))
    }

    /// A message no longer counts for `bytes_max`.
    pub(super) fn release_bytes(&mut self, next: &Next) -> Result<(), Error> {
        let size = self.size(next)?;
        self.queue.state.bytes = self.queue.state.bytes.saturating_sub(size);
        Ok(())
    }
}

impl Machine<'_> {
    /// To be called once, when the shard reaches [`FeatureLevel::MESSAGE_LIMITS`]. Reading all
    /// stored messages would take unbounded time, so each counts as the average of its queue.
    pub(crate) fn estimate_message_sizes(&mut self, mut context: Context<'_>) {
        let in_use = self.queues.iter().filter(|(_, state)| state.unsettled > 0);
        let in_use: Vec<PartitionId> = in_use.map(|(id, _)| id).collect();
        for id in in_use {
            // A draining queue counts too: a tick may still expire its messages.
            let Ok(parts) = Parts::of_source(self, context.again(), id) else { continue };
            let state = &mut parts.queue.state;
            let counted = state.unsettled - state.moving();
            // An estimate must not be the reason for dropping a message.
            let limit = u64::try_from(parts.settings.bytes_max).unwrap_or(u64::MAX);
            let size = (parts.partition.bytes / state.unsettled).min(limit / counted.max(1));
            state.estimated_size = size;
            state.bytes = size * counted;
            state.leased_bytes = size * state.leased;
            parts.finish();
        }
    }
}
