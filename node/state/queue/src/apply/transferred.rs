//! Removes messages from their source queue after a transfer to another queue.

use kontiki_state_core::apply::{Context, Stop};
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::queue as keys;

use super::{LIST_MAX, Parts, park};
use crate::machine::Machine;
use crate::mark::Outgoing;
use crate::ready::{self, Next};
use crate::{Dropped, ParkedFor, Reply, Transfer};

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    through: u64,
    dropped: Option<Dropped>,
    parked: Option<ParkedFor>,
) -> Result<Reply, Stop> {
    let mut parts = Parts::of_source(machine, context, id)?;
    let removed = match parked {
        None => let_go(&mut parts, through, dropped)?,
        Some(parked) => park::let_go(&mut parts, parked, through, dropped)?,
    };
    abandon(&mut parts, &mut abandoned_max())?;
    parts.finish();
    Ok(Reply::Transferred { removed })
}

/// Settles the outbox (the messages in transit) up to and including sequence `through`.
pub(super) fn let_go(
    parts: &mut Parts<'_>,
    through: u64,
    dropped: Option<Dropped>,
) -> Result<u64, Error> {
    let (first, next) = (parts.queue.state.outbox_first, parts.queue.state.outbox_next);
    let end = through.saturating_add(1).min(next).min(first + LIST_MAX as u64);
    for sequence in first..end {
        let outgoing = take(parts, sequence)?;
        leave(parts, outgoing.offset, dropped)?;
    }
    Ok(end.saturating_sub(first))
}

/// Returns the maximum number of dead letters without a target that one command drops.
pub(super) fn abandoned_max() -> u32 {
    u32::try_from(LIST_MAX).expect("LIST_MAX fits in u32")
}

/// Drops dead letters from the outbox if the queue no longer has a dead-letter queue or exchange,
/// as it does with new undeliverable messages. Returns whether more remain.
pub(super) fn abandon(parts: &mut Parts<'_>, left: &mut u32) -> Result<bool, Error> {
    if parts.settings.has_dead_letter() {
        return Ok(false);
    }
    while *left > 0 && parts.queue.state.in_outbox() > 0 {
        let sequence = parts.queue.state.outbox_first;
        let outgoing = outgoing(parts, sequence)?;
        match outgoing.transfer {
            // This message has its own target. Later ones are checked after its transfer.
            Transfer::Diverted { .. } | Transfer::Redriven { .. } => return Ok(false),
            Transfer::Rejected
            | Transfer::Expired
            | Transfer::MaxLength
            | Transfer::AttemptsExhausted => {}
        }
        take(parts, sequence)?;
        leave(parts, outgoing.offset, Some(Dropped::Unroutable))?;
        *left -= 1;
    }
    Ok(parts.queue.state.in_outbox() > 0)
}

fn outgoing(parts: &mut Parts<'_>, sequence: u64) -> Result<Outgoing, Error> {
    let row = parts.work.get(&keys::outbox(parts.work.space, parts.work.id, sequence))?;
    let row =
        row.ok_or_else(|| parts.work.corrupt("outbox", format!("sequence {sequence} is missing")))?;
    Outgoing::decode(parts.work.space.shard, &row)
}

/// Removes the oldest message from the outbox.
pub(super) fn take(parts: &mut Parts<'_>, sequence: u64) -> Result<Outgoing, Error> {
    let outgoing = outgoing(parts, sequence)?;
    parts.work.delete(keys::outbox(parts.work.space, parts.work.id, sequence));
    parts.queue.state.outbox_first = sequence + 1;
    Ok(outgoing)
}

/// Settles a message that was transferred or dropped, after its removal from the outbox.
pub(super) fn leave(
    parts: &mut Parts<'_>,
    offset: Offset,
    dropped: Option<Dropped>,
) -> Result<(), Error> {
    let mark = ready::mark_of(&mut parts.work, offset)?;
    let mark = mark.ok_or_else(|| parts.work.corrupt("outbox", "a message row is missing"))?;
    ready::leave(parts.queue, &mut parts.work, offset, &mark);
    match dropped {
        None => parts.queue.state.totals.moved += 1,
        Some(Dropped::Unroutable) => parts.queue.state.totals.dropped += 1,
    }
    parts.settle_moved(&Next { offset, message: mark.message, base: None })
}
