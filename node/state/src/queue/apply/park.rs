//! Parks (sets aside) messages whose target queue does not accept them. They move from the list of
//! messages in transit to a separate ordered list for each target.

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::queue as keys;

use super::{LIST_MAX, QueueUpdate, redrive, transferred};
use crate::apply::{ApplyError, Context};
use crate::queue::machine::Machine;
use crate::queue::message::{Location, MessageRow, OutboxRow, ParkedRow};
use crate::queue::{DropReason, Park, ParkedRange, Reply, Shared, search};

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    park: &Park,
) -> Result<Reply, ApplyError> {
    let mut update = QueueUpdate::of_source(machine, context, park.queue)?;
    // Limit the rows that one command writes. Each message needs one row per target queue.
    let limit = LIST_MAX / park.targets.len();
    let messages = match park.from {
        None => park_from_outbox(&mut update, park, limit)?,
        Some(from) => repark(&mut update, park, from, limit)?,
    };
    transferred::drop_orphans(&mut update, &mut transferred::orphans_max())?;
    update.finish();
    Ok(Reply::Diverted { messages })
}

/// Sets aside the oldest messages that wait to be moved to another queue. Does nothing if they no
/// longer start at the sequence number `park.first`.
fn park_from_outbox(update: &mut QueueUpdate<'_>, park: &Park, limit: usize) -> Result<u64, Error> {
    let mut messages = 0;
    while messages < limit as u64
        && park.first + messages == update.queue.state.outbox_first
        && update.queue.state.outbox_first <= park.through
        && update.queue.state.in_outbox() > 0
    {
        let sequence = update.queue.state.outbox_first;
        let outgoing = transferred::pop_outbox(update, sequence)?;
        park_message(update, &park.targets, &outgoing, (Some(sequence), park.shared))?;
        messages += 1;
    }
    Ok(messages)
}

fn repark(
    update: &mut QueueUpdate<'_>,
    park: &Park,
    from: PartitionId,
    limit: usize,
) -> Result<u64, Error> {
    let numbers = park.first..park.through.saturating_add(1);
    let range = keys::parked_for(update.ctx.space, update.ctx.id, from, numbers);
    let rows = update.ctx.scan(range, limit)?;
    let messages = rows.len() as u64;
    for (row_key, row) in rows {
        let parked = ParkedRow::decode(update.ctx.space.shard, &row)?;
        update.ctx.delete(row_key);
        update.uncount(&parked);
        update.queue.state.parked -= 1;
        park_message(update, &park.targets, &parked.outgoing, (None, park.shared))?;
    }
    Ok(messages)
}

fn park_message(
    update: &mut QueueUpdate<'_>,
    targets: &[PartitionId],
    outgoing: &OutboxRow,
    (sequence, shared): (Option<u64>, Option<Shared>),
) -> Result<(), Error> {
    let (space, id) = (update.ctx.space, update.ctx.id);
    let shared = if targets.len() > 1 { Some(Shared::Yes) } else { shared };
    let size = update.count_waiting(targets, outgoing)?;
    let row = ParkedRow { outgoing: outgoing.clone(), sequence, shared, size }.encode();
    for target in targets {
        let number = update.queue.state.parked_next;
        update.queue.state.parked_next += 1;
        update.ctx.put(keys::parked(space, id, *target, number), row.clone());
    }
    update.queue.state.parked += 1;
    if targets.len() > 1 {
        let extra_targets =
            u32::try_from(targets.len() - 1).expect("the target count is at most LIST_MAX");
        update_extra_targets(update, outgoing.offset, |_| extra_targets)?;
    }
    Ok(())
}

/// A set-aside message can have several target queues. Applies `change` to its number of remaining
/// targets minus one, and returns the previous value.
fn update_extra_targets(
    update: &mut QueueUpdate<'_>,
    offset: Offset,
    change: impl Fn(u32) -> u32,
) -> Result<u32, Error> {
    let mark = search::read_row(&mut update.ctx, offset)?;
    let Some(MessageRow { message, location: Location::Outbox { sequence, extra_targets } }) = mark
    else {
        return Err(update.ctx.corrupt("parked message", "its message row is missing"));
    };
    let extra_targets = extra_targets.unwrap_or(0);
    let changed = change(extra_targets);
    if changed != extra_targets {
        let extra_targets = (changed > 0).then_some(changed);
        let location = Location::Outbox { sequence, extra_targets };
        let row = MessageRow { message, location }.encode();
        update.ctx.put(keys::message(update.ctx.space, update.ctx.id, offset), row);
    }
    Ok(extra_targets)
}

/// Removes set-aside messages that their target queue has now accepted. Returns how many left the
/// source queue; messages that still have other targets stay.
pub(super) fn complete(
    update: &mut QueueUpdate<'_>,
    parked: ParkedRange,
    through: u64,
    dropped: Option<DropReason>,
) -> Result<u64, Error> {
    let numbers = parked.first..through.saturating_add(1);
    let range = keys::parked_for(update.ctx.space, update.ctx.id, parked.target, numbers);
    let is_own_list = parked.target == update.ctx.id;
    let (mut left, mut redriven, mut returned) = (0, 0, 0);
    for (row_key, row) in update.ctx.scan(range, LIST_MAX)? {
        let parked = ParkedRow::decode(update.ctx.space.shard, &row)?;
        update.ctx.delete(row_key);
        update.uncount(&parked);
        let offset = parked.outgoing.offset;
        if update_extra_targets(update, offset, |extra_targets| extra_targets.saturating_sub(1))?
            == 0
        {
            update.queue.state.parked -= 1;
            transferred::finish_transfer(update, &parked.outgoing, dropped)?;
            left += 1;
            let is_returned = is_own_list && !parked.outgoing.message.is_retried
                || transferred::is_kept_again(&parked.outgoing, dropped);
            let count = if is_returned { &mut returned } else { &mut redriven };
            *count += u64::from(redrive::owns(update, &parked.outgoing.transfer));
        }
    }
    redrive::end_transfers(update, returned, true)?;
    redrive::end_transfers(update, redriven, false)?;
    Ok(left)
}
