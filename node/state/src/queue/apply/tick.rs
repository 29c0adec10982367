//! Processes a queue's due timers. The state machine has no clock: the leader proposes a tick when
//! a timer is due, and the command's timestamp is the current time.

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, queue as keys};

use super::delivery_end::{DeliveryEnd, Failure};
use super::{
    QueueUpdate, deduplication, expiry, grace, keep, limits, overflow, track, transferred,
};
use crate::apply::{ApplyError, Context};
use crate::legacy::queue_retention;
use crate::queue::delivery::{DeliveryRow, DeliveryState};
use crate::queue::machine::Machine;
use crate::queue::message::{LAST_CLASS, Location, MessageRow};
use crate::queue::search::{self, MessageSearch};
use crate::queue::{FailureKind, Message, Reply, fifo};
use crate::rejection::Rejection;
use crate::settings::UNLIMITED;

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    limit: u32,
    unattended_to: Option<u64>,
) -> Result<Reply, ApplyError> {
    if limit == 0 {
        return Err(Rejection::invalid("limit", limit, "at least 1").into());
    }
    let mut update = QueueUpdate::of_source(machine, context, id)?;
    let mut left = limit;
    expire_leases(&mut update, &mut left)?;
    activate_due(&mut update, &mut left)?;
    reschedule(&mut update, &mut left)?;
    let unordered = update.queue.state.unordered;
    if left > 0 && unordered.is_some_and(|(_, until_ms)| until_ms <= update.ctx.stamp.time_ms) {
        // The queue's delay was shortened, and the messages sent with the old delay are now all
        // due. Messages become due in offset order again.
        update.queue.state.unordered = None;
    }
    expire_by_own_ttl(&mut update, &mut left)?;
    if let Some(to) = unattended_to {
        expire_unattended(&mut update, &mut left, to)?;
    }
    if update.ctx.is_legacy() {
        expire_in_order(&mut update, &mut left)?;
        queue_retention::apply(&mut update, &mut left)?;
    } else {
        expiry::apply(&mut update, &mut left)?;
    }
    grace::review(&mut update, &mut left)?;
    let trim_ms = if update.ctx.has_sizes() {
        limits::trim(&mut update, &mut left)?
    } else {
        let more = !update.ctx.is_legacy() && overflow::shrink(&mut update, &mut left)?;
        more.then_some(update.ctx.stamp.time_ms)
    };
    let more_abandoned = transferred::drop_orphans(&mut update, &mut left)?;
    let kept_ms = keep::review(&mut update, &mut left)?;
    deduplication::remove_expired(&mut update, &mut left)?;
    track::remove_expired(&mut update, &mut left)?;
    let due = match next_due(&mut update)? {
        _ if more_abandoned => Some(update.ctx.stamp.time_ms),
        due => due.into_iter().chain(trim_ms).chain(track::next_due(&update)).min(),
    };
    let due = due.into_iter().chain(grace::next_due(&update)).chain(kept_ms).min();
    update.queue.state.due_ms = due;
    let more = due.is_some_and(|due| due <= update.ctx.stamp.time_ms);
    update.finish();
    Ok(Reply::Ticked { done: limit - left, more })
}

fn expire_leases(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    let now_ms = update.ctx.stamp.time_ms;
    while *left > 0 {
        let Some((_, offset)) = update.queue.deadlines.first().filter(|(at, _)| *at <= now_ms)
        else {
            break;
        };
        let offset = *offset;
        *left -= 1;
        let delivery =
            *update.queue.deliveries.get(&offset).expect("every deadline belongs to a delivery");
        match delivery.state {
            DeliveryState::Leased { lease, .. } => {
                let next = update.detach_delivery(offset)?;
                let failure = Failure { kind: FailureKind::LeaseExpired, reason: None };
                let state = &mut update.queue.state;
                let end = DeliveryEnd::Failed(failure).or_interrupted(state, &next.message, lease);
                state.totals.leases_ended += u64::from(matches!(end, DeliveryEnd::Failed(_)));
                update.requeue_or_dispose(next, end, None)?;
            }
            DeliveryState::Returned { due_ms } if !update.ctx.is_legacy() => {
                let mut next = update.detach_delivery(offset)?;
                if let Some(cause) = update.expiry_cause(&mut next, None)? {
                    update.expire_by(next, cause)?;
                    continue;
                }
                let due_ms = due_ms.filter(|due| *due > now_ms);
                let state = DeliveryState::Returned { due_ms };
                let delivery = DeliveryRow { message: next.message, state, ..delivery };
                update.queue.state.returned += 1;
                update.queue.add_delivery(&mut update.ctx, offset, delivery);
            }
            DeliveryState::Returned { .. }
                if delivery.message.expires_ms.is_some_and(|expires| expires <= now_ms) =>
            {
                let next = update.detach_delivery(offset)?;
                update.expire(next)?;
            }
            DeliveryState::Returned { .. } => {
                update.queue.remove_delivery(offset);
                let state = DeliveryState::Returned { due_ms: None };
                update.queue.add_delivery(
                    &mut update.ctx,
                    offset,
                    DeliveryRow { state, ..delivery },
                );
            }
        }
    }
    Ok(())
}

pub(super) fn corrupt_key(update: &QueueUpdate<'_>) -> Error {
    update.ctx.corrupt("queue", "a timer key is too short")
}

fn message_row(update: &mut QueueUpdate<'_>, offset: Offset) -> Result<MessageRow, Error> {
    let row = search::read_row(&mut update.ctx, offset)?;
    row.ok_or_else(|| update.ctx.corrupt("message", "a timer has no message row"))
}

fn activate_due(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    if update.queue.state.scheduled == 0 || *left == 0 {
        return Ok(());
    }
    let now_ms = update.ctx.stamp.time_ms;
    let from = update.queue.scheduled_from();
    let range = keys::due_range(update.ctx.space, update.ctx.id, from, now_ms);
    let rows = update.ctx.scan(range, *left as usize)?;
    for (row_key, value) in rows {
        let (due_ms, offset) = keys::time_of(&row_key).ok_or_else(|| corrupt_key(update))?;
        update.queue.advance_scheduled((due_ms, offset));
        *left -= 1;
        let row = search::row_from_index(&mut update.ctx, offset, &value)?;
        let row = update.start_ttl(offset, row);
        let Message { class, group, .. } = row.message;
        if !update.settings.fifo && class == LAST_CLASS && group.is_none() {
            // The message's delay is over, so count it as available. To save writes, leave its row
            // in the index of delayed messages.
            let state = &mut update.queue.state;
            state.scheduled -= 1;
            state.overdue += 1;
            state.due_through = Some((due_ms, offset.0));
            continue;
        }
        search::remove_row(update.queue, &mut update.ctx, offset, &row);
        match row.location {
            // In a FIFO queue, a message whose delay is over keeps its place in the order.
            Location::InOrder { .. } => {
                fifo::make_due(update.queue, &mut update.ctx, offset, row)?;
            }
            Location::Due { .. }
            | Location::Ready
            | Location::Settled
            | Location::Held
            | Location::Outbox { .. }
            | Location::GroupHead => make_ready(update, offset, row),
        }
    }
    Ok(())
}

/// Moves the due times of a FIFO queue's messages forward to its lowered delay. The messages stay
/// scheduled, so that a later tick activates them in the usual way.
fn reschedule(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    if *left == 0 {
        return Ok(());
    }
    let state = &mut update.queue.state;
    let (Some((from_ms, from)), Some((_, until_ms))) =
        (state.reschedule_from.take(), state.unordered)
    else {
        return Ok(());
    };
    let from = update.queue.scheduled_from().max((from_ms, Offset(from)));
    let range = keys::due_range(update.ctx.space, update.ctx.id, from, until_ms);
    for (row_key, value) in update.ctx.scan(range, *left as usize)? {
        let (old_ms, offset) = keys::time_of(&row_key).ok_or_else(|| corrupt_key(update))?;
        let stored_ms = update.batch(offset)?.row.append_time;
        let due_ms = stored_ms.saturating_add(update.settings.delay_ms);
        if due_ms < old_ms {
            let row = search::row_from_index(&mut update.ctx, offset, &value)?;
            search::remove_row(update.queue, &mut update.ctx, offset, &row);
            let row = MessageRow { location: Location::InOrder { due_ms: Some(due_ms) }, ..row };
            search::insert_row(update.queue, &mut update.ctx, offset, &row);
        }
        *left -= 1;
        if *left == 0 {
            update.queue.state.reschedule_from = Some((old_ms, offset.0 + 1));
        }
    }
    Ok(())
}

pub(super) fn make_ready(update: &mut QueueUpdate<'_>, offset: Offset, row: MessageRow) {
    // The queue's time to live removes all old messages that wait in offset order.
    let may_be_in_order = row.message.class == LAST_CLASS && !row.message.ttl_after_delay;
    let is_fair = update.settings.fair_groups && may_be_in_order;
    match row.message.group.filter(|_| is_fair) {
        Some(group) if update.queue.can_skip(group, offset) => {
            let row = MessageRow { location: Location::InOrder { due_ms: None }, ..row };
            search::insert_row(update.queue, &mut update.ctx, offset, &row);
            let is_before_cursor = offset < update.queue.state.cursor;
            if is_before_cursor && !update.queue.resume_by_group.contains_key(&group) {
                update.queue.skip_group(&mut update.ctx, group, offset);
            }
        }
        Some(_) | None => {
            let row = MessageRow { location: Location::Ready, ..row };
            search::insert_row(update.queue, &mut update.ctx, offset, &row);
        }
    }
}

fn expire_by_own_ttl(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    if update.queue.state.message_rows == 0 || *left == 0 {
        return Ok(());
    }
    let from = update.queue.bounds.expiries.get();
    let now_ms = update.ctx.stamp.time_ms;
    let range = keys::expiries(update.ctx.space, update.ctx.id, from, now_ms);
    let rows = update.ctx.scan(range, *left as usize)?;
    for (row_key, _) in rows {
        let (expires_ms, offset) = keys::time_of(&row_key).ok_or_else(|| corrupt_key(update))?;
        update.queue.bounds.expiries.advance_to((expires_ms, offset));
        let row = message_row(update, offset)?;
        if !update.ctx.is_legacy() && update.clear_copied_ttl(offset, &row)? {
            *left -= 1;
            continue;
        }
        let next = update.detach(offset, &row)?;
        update.expire(next)?;
        *left -= 1;
    }
    Ok(())
}

/// Records that the messages below `to` found no consumer, and expires those whose own time to live
/// is 0. [`expiry::apply`] does the same for the queue's time to live.
fn expire_unattended(update: &mut QueueUpdate<'_>, left: &mut u32, to: u64) -> Result<(), Error> {
    let summary = &mut update.queue.state.consumers;
    summary.unattended_to = summary.unattended_to.max(to);
    if update.queue.state.message_rows == 0 || *left == 0 {
        return Ok(());
    }
    let from = update.queue.bounds.expiries.get();
    let until_ms = update.ctx.stamp.time_ms.saturating_add(expiry::lifetime_ms(0));
    let range = keys::expiries(update.ctx.space, update.ctx.id, from, until_ms);
    for (row_key, _) in update.ctx.scan(range, *left as usize)? {
        let (_, offset) = keys::time_of(&row_key).ok_or_else(|| corrupt_key(update))?;
        let row = message_row(update, offset)?;
        if update.found_no_consumer(offset, &row.message) {
            let next = update.detach(offset, &row)?;
            update.expire(next)?;
            *left -= 1;
        }
    }
    Ok(())
}

/// Expires the oldest undelivered messages that have exceeded the queue's time to live.
fn expire_in_order(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    let time_to_live_ms = update.settings.time_to_live_ms;
    if time_to_live_ms == UNLIMITED {
        return Ok(());
    }
    let oldest_ms = update.ctx.stamp.time_ms.saturating_sub(time_to_live_ms);
    while *left > 0 {
        let Some((base, to, append_time)) = batch_at_cursor(update)? else { break };
        if append_time > oldest_ms {
            break;
        }
        // In a FIFO queue, this search also finds messages that are delayed, or waiting behind
        // others of their message group.
        let mut search = MessageSearch::for_removal(to, *left);
        let before = update.queue.state.cursor;
        while *left > 0
            && let Some(mut next) = search.in_order(update.queue, &mut update.ctx)?
        {
            next.base = Some(base);
            update.expire(next)?;
            *left -= 1;
        }
        let moved = update.queue.state.cursor > before;
        assert!(moved, "the cursor did not advance, so ticks would never end");
        *left = left.saturating_sub(1);
    }
    Ok(())
}

/// Finds the record batch from which the queue delivers next. Returns its base offset, end offset
/// and append time.
fn batch_at_cursor(update: &mut QueueUpdate<'_>) -> Result<Option<(Offset, Offset, i64)>, Error> {
    let (space, id) = (update.ctx.space, update.ctx.id);
    let (cursor, end) = (update.queue.state.cursor, update.partition.log_end_offset);
    if cursor >= end {
        return Ok(None);
    }
    let before = key::batches(space, id, Offset(0), Offset(cursor.0 + 1));
    let decode = |row| crate::partition::decode_batch(space.shard, &row);
    let found = update.ctx.last(&before)?.map(decode).transpose()?;
    let found = found.filter(|batch| batch.next_offset() > cursor);
    let found = match found {
        Some(batch) => Some(batch),
        None => update.ctx.first(key::batches(space, id, cursor, end))?.map(decode).transpose()?,
    };
    Ok(found.map(|batch| (batch.base_offset, batch.next_offset(), batch.row.append_time)))
}

/// Returns the time at which the queue's next timer is due.
fn next_due(update: &mut QueueUpdate<'_>) -> Result<Option<i64>, Error> {
    if update.queue.state.reschedule_from.is_some() {
        return Ok(Some(update.ctx.stamp.time_ms));
    }
    let (space, id) = (update.ctx.space, update.ctx.id);
    let mut due = update.queue.deadlines.first().map(|(at, _)| *at);
    let mut earlier = |at: i64| due = Some(due.map_or(at, |known: i64| known.min(at)));
    let far = i64::MAX - 1;
    // A standby consumer waits for the end of a handover. One without a deadline needs no timer.
    if let Some((_, until_ms)) = update.queue.state.consumers.handover
        && until_ms > update.ctx.stamp.time_ms
        && until_ms != i64::MAX
    {
        earlier(until_ms);
    }
    if update.queue.state.scheduled > 0
        && let from = update.queue.scheduled_from()
        && let Some((row_key, _)) = update.ctx.first(keys::due_range(space, id, from, far))?
    {
        let first = keys::time_of(&row_key).ok_or_else(|| corrupt_key(update))?;
        update.queue.advance_scheduled(first);
        earlier(first.0);
    }
    if update.queue.state.message_rows > 0
        && let Some(first) = update.queue.first_expiry(&mut update.ctx)?
    {
        earlier(first);
    }
    if update.queue.state.deduplication_ids > 0
        && let from = update.queue.bounds.deduplication.get()
        && let Some((row_key, _)) =
            update.ctx.first(keys::deduplication_expiries(space, id, from, far))?
    {
        let (first, _) =
            keys::deduplication_expiry_of(&row_key).ok_or_else(|| corrupt_key(update))?;
        update.queue.bounds.deduplication.advance_to(first);
        earlier(first);
    }
    if !update.ctx.is_legacy() {
        return Ok(due.into_iter().chain(expiry::next_due(update)?).min());
    }
    let time_to_live_ms = update.settings.time_to_live_ms;
    if time_to_live_ms != UNLIMITED
        && let Some((_, _, append_time)) = batch_at_cursor(update)?
    {
        earlier(append_time.saturating_add(time_to_live_ms));
    }
    if let Some(at) = queue_retention::next_due(update)? {
        earlier(at);
    }
    Ok(due)
}
