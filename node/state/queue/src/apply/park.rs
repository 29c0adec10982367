//! Parks messages whose target queue does not accept them: moves them out of the outbox (the
//! messages in transit) into a separate ordered list for each target.

use kontiki_state_core::apply::{Context, Stop};
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::queue as keys;

use super::{LIST_MAX, Parts, transferred};
use crate::machine::Machine;
use crate::mark::{Mark, Outgoing, Parked, Waiting};
use crate::{Dropped, Park, ParkedFor, Reply, Shared, ready};

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    park: &Park,
) -> Result<Reply, Stop> {
    let mut parts = Parts::of_source(machine, context, park.queue)?;
    // Each message needs one row per target.
    let most = LIST_MAX / park.targets.len();
    let messages = match park.from {
        None => out_of_outbox(&mut parts, park, most)?,
        Some(from) => out_of_parked(&mut parts, park, from, most)?,
    };
    transferred::abandon(&mut parts, &mut transferred::abandoned_max())?;
    parts.finish();
    Ok(Reply::Diverted { messages })
}

/// Parks messages from the front of the outbox. A stale command, which expects a different first
/// sequence, has no effect.
fn out_of_outbox(parts: &mut Parts<'_>, park: &Park, most: usize) -> Result<u64, Error> {
    let mut messages = 0;
    while messages < most as u64
        && park.first + messages == parts.queue.state.outbox_first
        && parts.queue.state.outbox_first <= park.through
        && parts.queue.state.in_outbox() > 0
    {
        let sequence = parts.queue.state.outbox_first;
        let outgoing = transferred::take(parts, sequence)?;
        put(parts, &park.targets, &outgoing, (Some(sequence), park.shared))?;
        messages += 1;
    }
    Ok(messages)
}

fn out_of_parked(
    parts: &mut Parts<'_>,
    park: &Park,
    from: PartitionId,
    most: usize,
) -> Result<u64, Error> {
    let numbers = park.first..park.through.saturating_add(1);
    let range = keys::parked_for(parts.work.space, parts.work.id, from, numbers);
    let rows = parts.work.scan(range, most)?;
    let messages = rows.len() as u64;
    for (row_key, row) in rows {
        let parked = Parked::decode(parts.work.space.shard, &row)?;
        parts.work.delete(row_key);
        parts.queue.state.parked -= 1;
        put(parts, &park.targets, &parked.outgoing, (None, park.shared))?;
    }
    Ok(messages)
}

fn put(
    parts: &mut Parts<'_>,
    targets: &[PartitionId],
    outgoing: &Outgoing,
    (sequence, shared): (Option<u64>, Option<Shared>),
) -> Result<(), Error> {
    let (space, id) = (parts.work.space, parts.work.id);
    let shared = if targets.len() > 1 { Some(Shared::Yes) } else { shared };
    let row = Parked { outgoing: outgoing.clone(), sequence, shared }.encode();
    for target in targets {
        let number = parts.queue.state.parked_next;
        parts.queue.state.parked_next += 1;
        parts.work.put(keys::parked(space, id, *target, number), row.clone());
    }
    parts.queue.state.parked += 1;
    if targets.len() > 1 {
        let further =
            u32::try_from(targets.len() - 1).expect("the target count is at most LIST_MAX");
        wait_for(parts, outgoing.offset, |_| further)?;
    }
    Ok(())
}

/// Updates how many targets, beyond the first, have yet to receive a parked message. Returns the
/// previous count.
fn wait_for(
    parts: &mut Parts<'_>,
    offset: Offset,
    change: impl Fn(u32) -> u32,
) -> Result<u32, Error> {
    let mark = ready::mark_of(&mut parts.work, offset)?;
    let Some(Mark { message, waiting: Waiting::Outbox { sequence, further } }) = mark else {
        return Err(parts.work.corrupt("parked message", "its message row is missing"));
    };
    let further = further.unwrap_or(0);
    let changed = change(further);
    if changed != further {
        let further = (changed > 0).then_some(changed);
        let waiting = Waiting::Outbox { sequence, further };
        let row = Mark { message, waiting }.encode();
        parts.work.put(keys::mark(parts.work.space, parts.work.id, offset), row);
    }
    Ok(further)
}

/// Removes parked messages that reached their target. Returns how many left the queue; messages
/// with other pending targets stay.
pub(super) fn let_go(
    parts: &mut Parts<'_>,
    parked: ParkedFor,
    through: u64,
    dropped: Option<Dropped>,
) -> Result<u64, Error> {
    let numbers = parked.first..through.saturating_add(1);
    let range = keys::parked_for(parts.work.space, parts.work.id, parked.target, numbers);
    let mut left = 0;
    for (row_key, row) in parts.work.scan(range, LIST_MAX)? {
        let parked = Parked::decode(parts.work.space.shard, &row)?;
        parts.work.delete(row_key);
        let offset = parked.outgoing.offset;
        if wait_for(parts, offset, |further| further.saturating_sub(1))? == 0 {
            parts.queue.state.parked -= 1;
            transferred::leave(parts, offset, dropped)?;
            left += 1;
        }
    }
    Ok(left)
}
