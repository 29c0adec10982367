//! Removes messages in bulk, for a purge, expiry or overflow.

use std::ops::Range;

use kontiki_state_core::apply::{Context, Stop};
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};

use super::Parts;
use crate::held::Place;
use crate::machine::Machine;
use crate::mark::{Mark, Waiting};
use crate::ready::{self, Next, Search};
use crate::rejection::Rejection;
use crate::{PurgeScope, Reply};

pub(super) fn begin(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
) -> Result<Reply, Stop> {
    let parts = Parts::of(machine, context, id)?;
    let (now_ms, interval_ms) = (parts.work.stamp.time_ms, parts.settings.purge_interval_ms);
    let wait_ms = parts.queue.state.purged_ms.map_or(0, |at| (at + interval_ms - now_ms).max(0));
    if wait_ms == 0 {
        parts.queue.state.purged_ms = Some(now_ms);
        parts.finish();
    }
    Ok(Reply::PurgeTurn { wait_ms })
}

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    before: Offset,
    limit: u32,
) -> Result<Reply, Stop> {
    if limit == 0 {
        return Err(Rejection::invalid("limit", limit, "at least 1").into());
    }
    let mut parts = Parts::of(machine, context, id)?;
    if parts.settings.purge_scope == PurgeScope::All {
        let state = &mut parts.queue.state;
        state.seen_from = state.seen_from.max(before.min(parts.partition.log_end_offset).0);
    }
    let mut left = limit;
    let removed = sweep(&mut parts, Offset(0)..before, &mut left, Why::Purged)?;
    parts.finish();
    Ok(Reply::Purged { removed, more: left == 0 })
}

/// The reason for removing messages.
#[derive(Clone, Copy)]
pub(super) enum Why {
    Purged,
    TooOld,
    /// Overflow: new messages need the space.
    Full,
}

/// Removes the unleased messages in a range that starts at or before the cursor. `left` is the
/// remaining work budget; it stays above 0 if the sweep finished.
pub(super) fn sweep(
    parts: &mut Parts<'_>,
    range: Range<Offset>,
    left: &mut u32,
    why: Why,
) -> Result<u64, Error> {
    let mut removed = returned(parts, range.clone(), left, why)?;
    removed += in_order(parts, range.end, left, why)?;
    removed += marked(parts, range, left, why)?;
    Ok(removed)
}

fn remove(parts: &mut Parts<'_>, next: Next, why: Why) -> Result<(), Error> {
    match why {
        Why::Purged => {
            parts.settle(&next)?;
            parts.queue.state.totals.purged += 1;
            parts.unblock(next.message.group)
        }
        Why::TooOld => parts.expire(next),
        Why::Full => parts.make_room(next),
    }
}

fn returned(
    parts: &mut Parts<'_>,
    range: Range<Offset>,
    left: &mut u32,
    why: Why,
) -> Result<u64, Error> {
    let all = matches!(why, Why::Purged) && parts.settings.purge_scope == PurgeScope::All;
    let waiting = parts.queue.held.range(range).filter(|(_, held)| match held.place {
        Place::Returned { .. } => true,
        Place::Leased { .. } => all,
    });
    let offsets: Vec<Offset> = waiting.map(|(offset, _)| *offset).take(*left as usize).collect();
    for offset in &offsets {
        let next = parts.let_go(*offset)?;
        remove(parts, next, why)?;
        *left -= 1;
    }
    Ok(offsets.len() as u64)
}

fn in_order(parts: &mut Parts<'_>, before: Offset, left: &mut u32, why: Why) -> Result<u64, Error> {
    let end = parts.partition.log_end_offset.min(before);
    let mut search = Search::everything(end, *left);
    let mut removed = 0;
    let from = parts.queue.state.cursor;
    let mut base = None;
    while *left > 0
        && let Some(mut next) = search.in_order(parts.queue, &mut parts.work)?
    {
        let (first, to) = match base {
            Some((first, to)) if next.offset < to => (first, to),
            Some(_) | None => {
                let batch = crate::batches::containing(&mut parts.work, next.offset)?;
                (batch.base_offset, batch.next_offset())
            }
        };
        base = Some((first, to));
        next.base = Some(first);
        remove(parts, next, why)?;
        removed += 1;
        *left -= 1;
    }
    // Skipped messages also count against the budget.
    let passed = parts.queue.state.cursor.0 - from.0 - removed;
    *left = left.saturating_sub(u32::try_from(passed).unwrap_or(u32::MAX));
    if parts.queue.state.cursor < end {
        *left = 0;
    }
    Ok(removed)
}

/// Removes unleased messages that the cursor has already passed.
fn marked(
    parts: &mut Parts<'_>,
    range: Range<Offset>,
    left: &mut u32,
    why: Why,
) -> Result<u64, Error> {
    let mut removed = 0;
    let Range { start, end: before } = range;
    let begin = parts.queue.begins.waiting.get();
    let mut from = start.max(begin);
    while *left > 0 && parts.queue.state.marks > 0 {
        let rows = parts.marks(from..before, *left as usize)?;
        if rows.is_empty() {
            break;
        }
        for (offset, value) in rows {
            from = Offset(offset.0 + 1);
            let mut mark = Mark::decode(parts.work.space.shard, &value)?;
            if parts.settings.fifo {
                // Reread the row: removing a message may have made this one the head of its group.
                let Some(now) = ready::mark_of(&mut parts.work, offset)? else { continue };
                mark = now;
            }
            match mark.waiting {
                Waiting::Gone | Waiting::Outbox { .. } => continue,
                Waiting::InOrder { .. } | Waiting::Due { .. } | Waiting::Ready | Waiting::Head => {}
            }
            let next = parts.withdraw(offset, &mark)?;
            remove(parts, next, why)?;
            removed += 1;
            *left -= 1;
        }
    }
    if start <= begin && begin < from {
        parts.queue.begins.waiting.begin_at(from);
    }
    Ok(removed)
}
