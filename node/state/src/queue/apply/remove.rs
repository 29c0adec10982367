//! Removes single messages at an operator's request.

use kontiki_storage::id::{Offset, PartitionId};

use super::QueueUpdate;
use crate::apply::{ApplyError, Context};
use crate::queue::Reply;
use crate::queue::machine::Machine;
use crate::queue::tracking::StepKind;
use crate::queue::tracking::page::NewStep;

/// The reason in a message's history that distinguishes this command from a purge of the queue.
const REASON: &str = "by id";

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    offsets: &[Offset],
) -> Result<Reply, ApplyError> {
    let mut update = QueueUpdate::of(machine, context, id)?;
    let mut removed = 0;
    for &offset in offsets {
        let detached = match update.queue.deliveries.get(&offset).map(|it| it.is_pinned) {
            // The transaction's commit must find its lease.
            Some(true) => None,
            Some(false) => Some(update.detach_delivery(offset)?),
            None => update.detach_stored(offset)?,
        };
        let Some(next) = detached else { continue };
        update.settle(&next, &NewStep { reason: REASON, ..NewStep::of(StepKind::Purged) })?;
        update.queue.state.totals.purged += 1;
        update.unblock(next.message.group)?;
        removed += 1;
    }
    update.finish();
    Ok(Reply::Purged { removed, more: false })
}
