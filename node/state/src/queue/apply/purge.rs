//! Removes messages in bulk, for a purge, expiry or overflow.

use std::ops::Range;

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};

use super::QueueUpdate;
use crate::apply::{ApplyError, Context};
use crate::queue::delivery::DeliveryState;
use crate::queue::machine::Machine;
use crate::queue::message::{Location, MessageRow};
use crate::queue::search::{self, Detached, MessageSearch};
use crate::queue::tracking::StepKind;
use crate::queue::tracking::page::NewStep;
use crate::queue::{Message, PurgeScope, Reply};
use crate::rejection::Rejection;

pub(super) fn begin(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
) -> Result<Reply, ApplyError> {
    let update = QueueUpdate::of(machine, context, id)?;
    let (now_ms, interval_ms) = (update.ctx.stamp.time_ms, update.settings.purge_interval_ms);
    let wait_ms = update.queue.state.purged_ms.map_or(0, |at| (at + interval_ms - now_ms).max(0));
    if wait_ms == 0 {
        update.queue.state.purged_ms = Some(now_ms);
        update.finish();
    }
    Ok(Reply::PurgeTurn { wait_ms })
}

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    before: Offset,
    limit: u32,
) -> Result<Reply, ApplyError> {
    if limit == 0 {
        return Err(Rejection::invalid("limit", limit, "at least 1").into());
    }
    let mut update = QueueUpdate::of(machine, context, id)?;
    if update.settings.purge_scope == PurgeScope::All {
        let state = &mut update.queue.state;
        state.deduplicate_from =
            state.deduplicate_from.max(before.min(update.partition.log_end_offset).0);
    }
    let mut left = limit;
    let removed = sweep(&mut update, Offset(0)..before, &mut left, RemovalCause::Purge)?;
    let removed = removed + update.purge_kept(before, &mut left)?;
    update.finish();
    Ok(Reply::Purged { removed, more: left == 0 })
}

/// The reason for removing messages.
#[derive(Clone, Copy)]
pub(crate) enum RemovalCause {
    Purge,
    Retention,
    /// The queue's time to live.
    TimeToLive,
    /// The queue is over its limit, and old messages are removed to make room for new ones.
    Overflow,
}

impl RemovalCause {
    fn applies_to(self, update: &QueueUpdate<'_>, offset: Offset, message: Message) -> bool {
        let expires = || !update.is_exempt(&Detached { offset, message, base: None });
        match self {
            Self::Purge | Self::Overflow => true,
            Self::Retention => expires(),
            Self::TimeToLive => update.expires_by_age(offset, &message) && expires(),
        }
    }
}

/// Removes the unleased messages in `range`, which must start at or before the next offset that the
/// queue will examine for delivery. `left` limits the work, and stays above 0 if the whole range
/// was processed.
pub(crate) fn sweep(
    update: &mut QueueUpdate<'_>,
    range: Range<Offset>,
    left: &mut u32,
    cause: RemovalCause,
) -> Result<u64, Error> {
    let mut removed = sweep_deliveries(update, range.clone(), left, cause)?;
    removed += sweep_from_cursor(update, range.end, left, cause)?;
    removed += sweep_before_cursor(update, range, left, cause)?;
    Ok(removed)
}

fn remove(update: &mut QueueUpdate<'_>, next: Detached, cause: RemovalCause) -> Result<(), Error> {
    match cause {
        RemovalCause::Purge => {
            update.settle(&next, &NewStep::of(StepKind::Purged))?;
            update.queue.state.totals.purged += 1;
            update.unblock(next.message.group)
        }
        RemovalCause::Retention | RemovalCause::TimeToLive => update.expire(next),
        RemovalCause::Overflow => update.evict(next),
    }
}

fn sweep_deliveries(
    update: &mut QueueUpdate<'_>,
    range: Range<Offset>,
    left: &mut u32,
    cause: RemovalCause,
) -> Result<u64, Error> {
    let all =
        matches!(cause, RemovalCause::Purge) && update.settings.purge_scope == PurgeScope::All;
    let waiting =
        update.queue.deliveries.range(range).filter(|(at, delivery)| match delivery.state {
            DeliveryState::Returned { .. } => cause.applies_to(update, **at, delivery.message),
            DeliveryState::Leased { .. } => all && !delivery.is_pinned,
        });
    let offsets: Vec<Offset> = waiting.map(|(offset, _)| *offset).take(*left as usize).collect();
    for offset in &offsets {
        let next = update.detach_delivery(*offset)?;
        remove(update, next, cause)?;
        *left -= 1;
    }
    Ok(offsets.len() as u64)
}

fn sweep_from_cursor(
    update: &mut QueueUpdate<'_>,
    before: Offset,
    left: &mut u32,
    cause: RemovalCause,
) -> Result<u64, Error> {
    let end = update.partition.log_end_offset.min(before);
    let mut search = MessageSearch::for_removal(end, *left);
    let mut removed = 0;
    let from = update.queue.state.cursor;
    let mut base = None;
    while *left > 0
        && let Some(mut next) = search.in_order(update.queue, &mut update.ctx)?
    {
        let (first, to) = match base {
            Some((first, to)) if next.offset < to => (first, to),
            Some(_) | None => {
                let batch = crate::queue::batches::containing(&mut update.ctx, next.offset)?;
                (batch.base_offset, batch.next_offset())
            }
        };
        base = Some((first, to));
        next.base = Some(first);
        remove(update, next, cause)?;
        removed += 1;
        *left -= 1;
    }
    // Skipped messages also count against `left`, the number of messages that may still be
    // processed.
    let skipped = update.queue.state.cursor.0 - from.0 - removed;
    *left = left.saturating_sub(u32::try_from(skipped).unwrap_or(u32::MAX));
    if update.queue.state.cursor < end {
        *left = 0;
    }
    Ok(removed)
}

/// Removes unleased messages in `range` that the queue has already examined for delivery, that is,
/// below its cursor.
fn sweep_before_cursor(
    update: &mut QueueUpdate<'_>,
    range: Range<Offset>,
    left: &mut u32,
    cause: RemovalCause,
) -> Result<u64, Error> {
    let mut removed = 0;
    let Range { start, end: before } = range;
    let begin = update.queue.bounds.messages.get();
    let mut from = start.max(begin);
    let (mut first_kept, mut kept) = (None, 0);
    while *left > 0 && update.queue.state.message_rows > 0 {
        let rows = update.message_rows(from..before, *left as usize)?;
        if rows.is_empty() {
            break;
        }
        for (offset, value) in rows {
            from = Offset(offset.0 + 1);
            let mut row = MessageRow::decode(update.ctx.space.shard, &value)?;
            if update.settings.fifo {
                // Reread the row: removing an earlier message may have made this one the first of
                // its FIFO group.
                let Some(now) = search::read_row(&mut update.ctx, offset)? else { continue };
                row = now;
            }
            match row.location {
                Location::Settled | Location::Outbox { .. } => continue,
                Location::InOrder { .. }
                | Location::Due { .. }
                | Location::Ready
                | Location::Held
                | Location::GroupHead => {}
            }
            let is_held = row.location == Location::Held && !matches!(cause, RemovalCause::Purge);
            if is_held || !cause.applies_to(update, offset, row.message) {
                first_kept = first_kept.or(Some(offset));
                kept += 1;
                continue;
            }
            let next = update.detach(offset, &row)?;
            let held = update.queue.state.grace.held;
            remove(update, next, cause)?;
            if update.queue.state.grace.held > held {
                first_kept = first_kept.or(Some(offset));
            }
            removed += 1;
            *left -= 1;
        }
    }
    if start <= begin && begin < from {
        update.queue.bounds.messages.advance_to(first_kept.unwrap_or(from));
    }
    // Kept messages count as work only now. Stopping among them would repeat the range forever.
    if *left > 0 {
        *left = left.saturating_sub(kept).max(1);
    }
    Ok(removed)
}
