//! Removes messages from their source queue once they have been moved to another queue.

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::queue as keys;

use super::{LIST_MAX, QueueUpdate, park, redrive};
use crate::apply::{ApplyError, Context};
use crate::queue::machine::Machine;
use crate::queue::message::OutboxRow;
use crate::queue::search::{self, Detached};
use crate::queue::tracking::StepKind;
use crate::queue::tracking::page::NewStep;
use crate::queue::{DropReason, ParkedRange, Reply, Transfer};

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    through: u64,
    dropped: Option<DropReason>,
    parked: Option<ParkedRange>,
) -> Result<Reply, ApplyError> {
    let mut update = QueueUpdate::of_source(machine, context, id)?;
    let removed = match parked {
        None => complete(&mut update, through, dropped)?,
        Some(parked) => park::complete(&mut update, parked, through, dropped)?,
    };
    drop_orphans(&mut update, &mut orphans_max())?;
    update.finish();
    Ok(Reply::Transferred { removed })
}

/// Completes the move of messages to other queues, up to and including sequence number `through`,
/// by settling them in this queue.
pub(super) fn complete(
    update: &mut QueueUpdate<'_>,
    through: u64,
    dropped: Option<DropReason>,
) -> Result<u64, Error> {
    let (first, next) = (update.queue.state.outbox_first, update.queue.state.outbox_next);
    let end = through.saturating_add(1).min(next).min(first + LIST_MAX as u64);
    let (mut redriven, mut returned) = (0, 0);
    for sequence in first..end {
        let outgoing = pop_outbox(update, sequence)?;
        let count = if is_kept_again(&outgoing, dropped) { &mut returned } else { &mut redriven };
        *count += u64::from(redrive::owns(update, &outgoing.transfer));
        finish_transfer(update, &outgoing, dropped)?;
    }
    redrive::end_transfers(update, returned, true)?;
    redrive::end_transfers(update, redriven, false)?;
    Ok(end.saturating_sub(first))
}

/// Returns the maximum number of dead letters that one command drops after a queue's dead-letter
/// target was removed.
pub(super) fn orphans_max() -> u32 {
    u32::try_from(LIST_MAX).expect("LIST_MAX fits in u32")
}

/// If the queue no longer has a dead-letter queue or exchange, keeps or drops the dead letters that
/// were waiting to be moved there. Returns whether more remain.
pub(super) fn drop_orphans(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<bool, Error> {
    if update.settings.has_dead_letter() {
        return Ok(false);
    }
    while *left > 0 && update.queue.state.in_outbox() > 0 {
        let sequence = update.queue.state.outbox_first;
        let outgoing = read_outbox(update, sequence)?;
        match outgoing.transfer {
            // Only dead letters are dropped, and only from the front. Any behind this message are
            // dropped after it has been moved.
            Transfer::Diverted { .. } | Transfer::Redriven { .. } => return Ok(false),
            Transfer::Rejected
            | Transfer::Expired
            | Transfer::MaxLength
            | Transfer::AttemptsExhausted => {}
        }
        pop_outbox(update, sequence)?;
        finish_transfer(update, &outgoing, Some(DropReason::Unroutable))?;
        *left -= 1;
    }
    Ok(update.queue.state.in_outbox() > 0)
}

fn read_outbox(update: &mut QueueUpdate<'_>, sequence: u64) -> Result<OutboxRow, Error> {
    let row = update.ctx.get(&keys::outbox(update.ctx.space, update.ctx.id, sequence))?;
    let row =
        row.ok_or_else(|| update.ctx.corrupt("outbox", format!("sequence {sequence} is missing")))?;
    OutboxRow::decode(update.ctx.space.shard, &row)
}

/// Removes the oldest of the messages that are waiting to be moved to another queue.
pub(super) fn pop_outbox(update: &mut QueueUpdate<'_>, sequence: u64) -> Result<OutboxRow, Error> {
    let outgoing = read_outbox(update, sequence)?;
    update.ctx.delete(keys::outbox(update.ctx.space, update.ctx.id, sequence));
    update.queue.state.outbox_first = sequence + 1;
    Ok(outgoing)
}

/// Takes a message whose transfer has ended out of the queue.
pub(super) fn detach(update: &mut QueueUpdate<'_>, offset: Offset) -> Result<Detached, Error> {
    let row = search::read_row(&mut update.ctx, offset)?;
    let row = row.ok_or_else(|| update.ctx.corrupt("outbox", "a message row is missing"))?;
    search::remove_row(update.queue, &mut update.ctx, offset, &row);
    Ok(Detached { offset, message: row.message, base: None })
}

/// Whether this is a kept message whose redrive has ended without its arrival.
pub(super) fn is_kept_again(outgoing: &OutboxRow, dropped: Option<DropReason>) -> bool {
    outgoing.message.kept_for.is_some() && dropped == Some(DropReason::Unroutable)
}

/// Settles a message in its source queue after it was moved to another queue or dropped. A dead
/// letter that has nowhere to go may be kept instead.
pub(super) fn finish_transfer(
    update: &mut QueueUpdate<'_>,
    outgoing: &OutboxRow,
    dropped: Option<DropReason>,
) -> Result<(), Error> {
    let mut next = detach(update, outgoing.offset)?;
    if is_kept_again(outgoing, dropped)
        && update.partition.draining_since_ms().is_none()
        && let Some(reason) = next.message.kept_for.take()
    {
        next.message.is_retried = false;
        return update.keep(&next, reason.transfer(), outgoing.since_ms);
    }
    if dropped == Some(DropReason::Unroutable) && update.keeps_unroutable(&next, &outgoing.transfer)
    {
        return update.keep(&next, outgoing.transfer.clone(), outgoing.since_ms);
    }
    let is_lost = outgoing.transfer == Transfer::Expired && dropped == Some(DropReason::Unroutable);
    if is_lost && update.grace_of(&next).is_some() {
        update.hold(&next);
        return Ok(());
    }
    let totals = &mut update.queue.state.totals;
    let step = match dropped {
        None => {
            totals.moved += 1;
            None
        }
        Some(DropReason::Unroutable) => {
            totals.count_drop("unroutable", update.ctx.level);
            Some(NewStep::dropped("unroutable"))
        }
        Some(DropReason::Purged) => {
            totals.purged += 1;
            Some(NewStep::of(StepKind::Purged))
        }
    };
    update.settle_moved(&next, step.as_ref())
}
