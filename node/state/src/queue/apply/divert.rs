//! Starts moving messages to another queue at an operator's request. They are only marked here, and
//! sent later.

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};

use super::QueueUpdate;
use crate::apply::{ApplyError, Context};
use crate::name::validate_queue_name;
use crate::queue::delivery::DeliveryState;
use crate::queue::machine::Machine;
use crate::queue::message::{Location, MessageRow};
use crate::queue::search::{self, Detached};
use crate::queue::{Message, Reply, Transfer};

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    offsets: &[Offset],
    target: &str,
) -> Result<Reply, ApplyError> {
    validate_queue_name(target)?;
    let mut update = QueueUpdate::of(machine, context, id)?;
    let mut messages = 0;
    for offset in offsets {
        if let Some(next) = detach_unleased(&mut update, *offset)? {
            update.dispose(next, Transfer::Diverted { target: target.to_owned() })?;
            messages += 1;
        }
    }
    update.finish();
    Ok(Reply::Diverted { messages })
}

/// Takes the message at `offset` out of the queue so that it can be moved. Returns `None` unless it
/// is available or scheduled.
pub(crate) fn detach_unleased(
    update: &mut QueueUpdate<'_>,
    offset: Offset,
) -> Result<Option<Detached>, Error> {
    if let Some(delivery) = update.queue.deliveries.get(&offset) {
        return Ok(match delivery.state {
            DeliveryState::Returned { .. } => Some(update.detach_delivery(offset)?),
            DeliveryState::Leased { .. } => None,
        });
    }
    match search::read_row(&mut update.ctx, offset)? {
        Some(MessageRow { location: Location::Settled | Location::Outbox { .. }, .. }) => Ok(None),
        Some(row) => update.detach(offset, &row).map(Some),
        None => {
            let is_queued =
                offset < update.partition.log_end_offset && update.queue.state.is_queued(offset);
            Ok(is_queued.then(|| Detached { offset, message: Message::plain(), base: None }))
        }
    }
}
