//! Processes a queue's due timers. The state machine has no clock: the leader proposes a tick when
//! a timer is due, and the command's timestamp is the current time.

use kontiki_state_core::apply::{Context, Stop};
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, queue as keys};

use super::settle::{Ended, Failure};
use super::{Parts, age, limits, retain, room, seen, transferred};
use crate::groups;
use crate::held::{Held, Place};
use crate::machine::Machine;
use crate::mark::{LAST_CLASS, Mark, Waiting};
use crate::ready::{self, Search};
use crate::rejection::Rejection;
use crate::settings::UNLIMITED;
use crate::{How, Message, Reply};

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    limit: u32,
) -> Result<Reply, Stop> {
    if limit == 0 {
        return Err(Rejection::invalid("limit", limit, "at least 1").into());
    }
    let mut parts = Parts::of_source(machine, context, id)?;
    let mut left = limit;
    end_leases(&mut parts, &mut left)?;
    deliver_due(&mut parts, &mut left)?;
    let unordered = parts.queue.state.unordered;
    if left > 0 && unordered.is_some_and(|(_, until_ms)| until_ms <= parts.work.stamp.time_ms) {
        // Every message that was skipped for its delay is now due and has been processed.
        parts.queue.state.unordered = None;
    }
    expire_marked(&mut parts, &mut left)?;
    if parts.work.is_old() {
        expire_in_order(&mut parts, &mut left)?;
        retain::apply(&mut parts, &mut left)?;
    } else {
        age::apply(&mut parts, &mut left)?;
    }
    let trim_ms = if parts.work.has_sizes() {
        limits::trim(&mut parts, &mut left)?
    } else {
        let more = !parts.work.is_old() && room::shrink(&mut parts, &mut left)?;
        more.then_some(parts.work.stamp.time_ms)
    };
    let more_abandoned = transferred::abandon(&mut parts, &mut left)?;
    seen::forget(&mut parts, &mut left)?;
    let due = match next_due(&mut parts)? {
        _ if more_abandoned => Some(parts.work.stamp.time_ms),
        due => due.into_iter().chain(trim_ms).min(),
    };
    parts.queue.state.due_ms = due;
    let more = due.is_some_and(|due| due <= parts.work.stamp.time_ms);
    parts.finish();
    Ok(Reply::Ticked { done: limit - left, more })
}

fn end_leases(parts: &mut Parts<'_>, left: &mut u32) -> Result<(), Error> {
    let now_ms = parts.work.stamp.time_ms;
    while *left > 0 {
        let Some((_, offset)) = parts.queue.deadlines.first().filter(|(at, _)| *at <= now_ms)
        else {
            break;
        };
        let offset = *offset;
        *left -= 1;
        let held = *parts.queue.held.get(&offset).expect("every deadline belongs to a delivery");
        match held.place {
            Place::Leased { .. } => {
                let next = parts.let_go(offset)?;
                parts.queue.state.totals.leases_ended += 1;
                let failure = Failure { how: How::LeaseEnded, said: None };
                parts.return_or_dispose(next, Ended::Failed(failure), None)?;
            }
            Place::Returned { due_ms } if !parts.work.is_old() => {
                let mut next = parts.let_go(offset)?;
                if let Some(over) = parts.over(&mut next, None)? {
                    parts.end(next, over)?;
                    continue;
                }
                let due_ms = due_ms.filter(|due| *due > now_ms);
                let place = Place::Returned { due_ms };
                let held = Held { message: next.message, place, ..held };
                parts.queue.state.returned += 1;
                parts.queue.hold(&mut parts.work, offset, held);
            }
            Place::Returned { .. }
                if held.message.expires_ms.is_some_and(|expires| expires <= now_ms) =>
            {
                let next = parts.let_go(offset)?;
                parts.expire(next)?;
            }
            Place::Returned { .. } => {
                parts.queue.let_go(offset);
                let place = Place::Returned { due_ms: None };
                parts.queue.hold(&mut parts.work, offset, Held { place, ..held });
            }
        }
    }
    Ok(())
}

pub(super) fn corrupt_key(parts: &Parts<'_>) -> Error {
    parts.work.corrupt("queue", "a timer key is too short")
}

fn marked(parts: &mut Parts<'_>, offset: Offset) -> Result<Mark, Error> {
    let mark = ready::mark_of(&mut parts.work, offset)?;
    mark.ok_or_else(|| parts.work.corrupt("message", "a timer has no message row"))
}

fn deliver_due(parts: &mut Parts<'_>, left: &mut u32) -> Result<(), Error> {
    if parts.queue.state.scheduled == 0 || *left == 0 {
        return Ok(());
    }
    let now_ms = parts.work.stamp.time_ms;
    let from = parts.queue.scheduled_from();
    let range = keys::dues(parts.work.space, parts.work.id, from, now_ms);
    let rows = parts.work.scan(range, *left as usize)?;
    for (row_key, value) in rows {
        let (due_ms, offset) = keys::time_of(&row_key).ok_or_else(|| corrupt_key(parts))?;
        parts.queue.scheduled_begins_at((due_ms, offset));
        *left -= 1;
        let mark = ready::mark_in(&mut parts.work, offset, &value)?;
        let Message { class, group, .. } = mark.message;
        if !parts.settings.fifo && class == LAST_CLASS && group.is_none() {
            // Leave the message in the due-time index, which saves row writes.
            let state = &mut parts.queue.state;
            state.scheduled -= 1;
            state.overdue += 1;
            state.due_through = Some((due_ms, offset.0));
            continue;
        }
        ready::leave(parts.queue, &mut parts.work, offset, &mark);
        match mark.waiting {
            // In a FIFO queue the message keeps its position.
            Waiting::InOrder { .. } => {
                groups::come_due(parts.queue, &mut parts.work, offset, mark)?;
            }
            Waiting::Due { .. }
            | Waiting::Ready
            | Waiting::Gone
            | Waiting::Outbox { .. }
            | Waiting::Head => make_ready(parts, offset, mark),
        }
    }
    Ok(())
}

fn make_ready(parts: &mut Parts<'_>, offset: Offset, mark: Mark) {
    let shares = parts.settings.fair_groups && mark.message.class == LAST_CLASS;
    match mark.message.group.filter(|_| shares) {
        Some(group) if parts.queue.can_pass_over(group, offset) => {
            let mark = Mark { waiting: Waiting::InOrder { due_ms: None }, ..mark };
            ready::wait(parts.queue, &mut parts.work, offset, &mark);
            let met = offset < parts.queue.state.cursor;
            if met && !parts.queue.free_groups.contains_key(&group) {
                parts.queue.pass_over(&mut parts.work, group, offset);
            }
        }
        Some(_) | None => {
            let mark = Mark { waiting: Waiting::Ready, ..mark };
            ready::wait(parts.queue, &mut parts.work, offset, &mark);
        }
    }
}

fn expire_marked(parts: &mut Parts<'_>, left: &mut u32) -> Result<(), Error> {
    if parts.queue.state.marks == 0 || *left == 0 {
        return Ok(());
    }
    let from = parts.queue.begins.expiries.get();
    let now_ms = parts.work.stamp.time_ms;
    let range = keys::expiries(parts.work.space, parts.work.id, from, now_ms);
    let rows = parts.work.scan(range, *left as usize)?;
    for (row_key, _) in rows {
        let (expires_ms, offset) = keys::time_of(&row_key).ok_or_else(|| corrupt_key(parts))?;
        parts.queue.begins.expiries.begin_at((expires_ms, offset));
        let mark = marked(parts, offset)?;
        if !parts.work.is_old() && parts.was_copied(offset, &mark)? {
            *left -= 1;
            continue;
        }
        let next = parts.withdraw(offset, &mark)?;
        parts.expire(next)?;
        *left -= 1;
    }
    Ok(())
}

/// Expires the messages at the cursor that exceed the queue's time to live.
fn expire_in_order(parts: &mut Parts<'_>, left: &mut u32) -> Result<(), Error> {
    let time_to_live_ms = parts.settings.time_to_live_ms;
    if time_to_live_ms == UNLIMITED {
        return Ok(());
    }
    let oldest_ms = parts.work.stamp.time_ms.saturating_sub(time_to_live_ms);
    while *left > 0 {
        let Some((base, to, append_time)) = batch_ahead(parts)? else { break };
        if append_time > oldest_ms {
            break;
        }
        // In a FIFO queue, this includes messages that are scheduled or blocked by their group.
        let mut search = Search::everything(to, *left);
        let before = parts.queue.state.cursor;
        while *left > 0
            && let Some(mut next) = search.in_order(parts.queue, &mut parts.work)?
        {
            next.base = Some(base);
            parts.expire(next)?;
            *left -= 1;
        }
        let moved = parts.queue.state.cursor > before;
        assert!(moved, "the cursor did not advance, so ticks would never end");
        *left = left.saturating_sub(1);
    }
    Ok(())
}

/// Returns the base offset, end offset and append time of the batch at or after the cursor.
fn batch_ahead(parts: &mut Parts<'_>) -> Result<Option<(Offset, Offset, i64)>, Error> {
    let (space, id) = (parts.work.space, parts.work.id);
    let (cursor, end) = (parts.queue.state.cursor, parts.partition.log_end_offset);
    if cursor >= end {
        return Ok(None);
    }
    let before = key::batches(space, id, Offset(0), Offset(cursor.0 + 1));
    let decode = |row| crate::partition::decode_batch(space.shard, &row);
    let found = parts.work.last(&before)?.map(decode).transpose()?;
    let found = found.filter(|batch| batch.next_offset() > cursor);
    let found = match found {
        Some(batch) => Some(batch),
        None => parts.work.first(key::batches(space, id, cursor, end))?.map(decode).transpose()?,
    };
    Ok(found.map(|batch| (batch.base_offset, batch.next_offset(), batch.row.append_time)))
}

/// Returns the time at which the next tick has work to do.
fn next_due(parts: &mut Parts<'_>) -> Result<Option<i64>, Error> {
    let (space, id) = (parts.work.space, parts.work.id);
    let mut due = parts.queue.deadlines.first().map(|(at, _)| *at);
    let mut earlier = |at: i64| due = Some(due.map_or(at, |known: i64| known.min(at)));
    let far = i64::MAX - 1;
    if parts.queue.state.scheduled > 0
        && let from = parts.queue.scheduled_from()
        && let Some((row_key, _)) = parts.work.first(keys::dues(space, id, from, far))?
    {
        let first = keys::time_of(&row_key).ok_or_else(|| corrupt_key(parts))?;
        parts.queue.scheduled_begins_at(first);
        earlier(first.0);
    }
    if parts.queue.state.marks > 0
        && let Some(first) = parts.queue.first_expiry(&mut parts.work)?
    {
        earlier(first);
    }
    if parts.queue.state.seen > 0
        && let from = parts.queue.begins.seen.get()
        && let Some((row_key, _)) = parts.work.first(keys::seen_through(space, id, from, far))?
    {
        let (first, _) = keys::seen_until_of(&row_key).ok_or_else(|| corrupt_key(parts))?;
        parts.queue.begins.seen.begin_at(first);
        earlier(first);
    }
    if !parts.work.is_old() {
        return Ok(due.into_iter().chain(age::next_due(parts)?).min());
    }
    let time_to_live_ms = parts.settings.time_to_live_ms;
    if time_to_live_ms != UNLIMITED
        && let Some((_, _, append_time)) = batch_ahead(parts)?
    {
        earlier(append_time.saturating_add(time_to_live_ms));
    }
    if let Some(at) = retain::next_due(parts)? {
        earlier(at);
    }
    Ok(due)
}
