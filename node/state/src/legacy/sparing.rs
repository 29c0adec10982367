//! Decides which messages a raise from below feature level 3 [spares](crate::queue::Spared).
//!
//! From level 3, a queue's current settings apply to all its messages. Below it:
//!
//! | setting | earlier rule | spared |
//! |---|---|---|
//! | `length_max`, `bytes_max` | Only a send drops messages. | all, if they exceed the limit |
//! | `time_to_live_ms` | The first delivery fixes the expiry. | those that were delivered |
//! | `attempts_max` | An exhausted message is never delivered again. | none |
//! | `retention_ms` | The current value applies. | none |

use kontiki_storage::id::PartitionId;

use crate::apply::Context;
use crate::queue::apply::QueueUpdate;
use crate::queue::machine::Machine;
use crate::queue::spared::Limits;
use crate::settings::UNLIMITED;

impl Machine<'_> {
    /// Spares messages in all queues. Their sizes must have been estimated.
    pub(crate) fn spare_stored(&mut self, mut context: Context<'_>) {
        let in_use = self.queues.iter().filter(|(_, state)| state.unsettled > 0);
        let in_use: Vec<PartitionId> = in_use.map(|(id, _)| id).collect();
        for id in in_use {
            // Skip queues that are being deleted.
            if let Ok(mut update) = QueueUpdate::of(self, context.reborrow(), id) {
                spare_queue(&mut update);
                update.finish();
            }
        }
    }
}

fn spare_queue(update: &mut QueueUpdate<'_>) {
    let (state, settings) = (&update.queue.state, &update.settings);
    let evicts = |usage: u64, limit: i64| {
        settings.overflow.evicts() && u64::try_from(limit).is_ok_and(|limit| usage > limit)
    };
    let exempt = Limits {
        length: evicts(state.unsettled - state.moving(), settings.length_max),
        // The estimated sizes always fit the limit. If that made them too low, a single send could
        // drop all messages, because dropping them frees too little.
        bytes: evicts(update.partition.bytes, settings.bytes_max),
    };
    // A message that awaits a delayed redelivery has a row, and there may be too many to read.
    let may_have_delivered =
        !update.queue.deliveries.is_empty() || state.message_rows > 0 && state.totals.acquired > 0;
    let keeps_expiries = settings.time_to_live_ms != UNLIMITED && may_have_delivered;
    if exempt.any() || keeps_expiries {
        let end = update.partition.log_end_offset;
        update.queue.state.spare_at_raise(&update.settings, end, exempt, keeps_expiries);
    }
}
