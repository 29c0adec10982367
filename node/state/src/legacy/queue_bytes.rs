//! Enforces `bytes_max` in a queue that drops messages on overflow. Used only before feature
//! level 8.
//!
//! A record batch occupies its bytes until its last message is settled, so only dropping whole
//! batches frees space. Batches with leased messages are never dropped. The others are dropped
//! lowest priority first, then available before scheduled, then oldest first.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use crate::partition::read::Batch;
use crate::queue::apply::purge::{RemovalCause, sweep};
use crate::queue::apply::{QueueUpdate, divert};
use crate::queue::message::{LAST_CLASS, Location, MessageRow};
use crate::queue::{DeliveryState, batches};
use crate::rejection::{QueueBytesExceeded, Rejection};

/// Maximum number of batches examined per search for batches to drop. A command searches at most
/// twice: from the oldest batch, then from the first undelivered one.
const EXAMINED_MAX: usize = 1_024;
/// Number of batches to compare when choosing which to drop from a queue with priorities or delayed
/// messages.
const COMPARED_MAX: usize = 256;
/// Number of record batches read per storage scan.
const BATCHES_PER_SCAN: usize = 32;
/// A command stops dropping batches once it has dropped this many messages. This keeps a send fast
/// after `bytes_max` was lowered.
const DROPPED_MAX: u64 = 4_096;

/// A batch that can be dropped, because none of its messages is leased.
struct Candidate {
    offsets: Range<Offset>,
    bytes: u64,
    /// 255 minus the highest priority of the batch's messages.
    class: u8,
    scheduled: bool,
}

/// Whether and how a batch's bytes can be freed.
enum BatchStatus {
    /// Some of the batch's messages are leased.
    Leased,
    /// All remaining messages of the batch are being moved to another queue.
    InTransit,
    Droppable(Candidate),
}

/// The batches selected for dropping.
pub(crate) struct DropPlan {
    batches: Vec<Candidate>,
    /// Whether the queue will still exceed its byte limit, so that a later command must drop more
    /// batches.
    pub more: bool,
}

/// Selects the oldest or lowest-priority batches to drop, so that `more` new bytes fit into the
/// queue.
///
/// # Errors
/// The inner result is [`Rejection::QueueBytesExceeded`] if not enough can be dropped.
pub(crate) fn plan(
    update: &mut QueueUpdate<'_>,
    more: u32,
) -> Result<Result<DropPlan, Rejection>, Error> {
    let bytes = update.partition.bytes;
    let none = DropPlan { batches: Vec::new(), more: false };
    let limit = update.settings.bytes_max;
    let Ok(bytes_max) = u64::try_from(limit) else { return Ok(Ok(none)) };
    let needed = (bytes + u64::from(more)).saturating_sub(bytes_max);
    if needed == 0 {
        return Ok(Ok(none));
    }
    let full = Rejection::QueueBytesExceeded(QueueBytesExceeded {
        queue: update.ctx.id,
        bytes,
        more,
        limit,
    });
    if u64::from(more) > bytes_max {
        return Ok(Err(full));
    }
    let more = u64::from(more);
    let Candidates { mut found, leaving, all_leaving } = candidates(update, needed, more)?;
    // If the scan did not find all messages that are being moved to other queues, `needed` may be
    // too high. In that case, drop at most as many bytes as the new batch adds.
    let needed = if all_leaving { needed } else { needed.min(leaving + more) };
    if more == 0 {
        // Keep the newest batch, even if it exceeds the limit by itself.
        let end = update.partition.log_end_offset;
        found.retain(|batch| batch.offsets.end < end);
    }
    found.sort_by_key(|batch| (Reverse(batch.class), batch.scheduled, batch.offsets.start));
    let (mut free, mut messages) = (0, 0);
    let mut batches = Vec::new();
    for batch in found {
        if leaving + free >= needed || messages >= DROPPED_MAX && free >= more {
            break;
        }
        free += batch.bytes;
        messages += batch.offsets.end.0 - batch.offsets.start.0;
        batches.push(batch);
    }
    let is_enough = leaving + free >= needed;
    if !is_enough && free < more {
        return Ok(Err(full));
    }
    let more = !is_enough && !batches.is_empty();
    Ok(Ok(DropPlan { batches, more }))
}

/// The result of a scan for batches to drop.
#[derive(Default)]
struct Candidates {
    found: Vec<Candidate>,
    /// Bytes that will be freed when the pending moves to other queues complete.
    leaving: u64,
    /// Whether the scan saw every message that is being moved to another queue.
    all_leaving: bool,
}

/// Collects the oldest droppable batches until they free enough bytes.
fn candidates(update: &mut QueueUpdate<'_>, needed: u64, more: u64) -> Result<Candidates, Error> {
    let (mut from, end) = (update.partition.first_base_offset, update.partition.log_end_offset);
    let state = &update.queue.state;
    let (cursor, moving) = (state.cursor, state.moving());
    let compare = update.settings.priority_max > 0 || state.scheduled + state.delayed > 0;
    let mut all = Candidates::default();
    // `free`: the bytes that the batches found so far would free. `free_first`: the same, but only
    // for batches that no other would be dropped before.
    let (mut free, mut free_first, mut seen_moving, mut examined) = (0, 0, 0, 0);
    while from < end {
        let rows = update.batches_from(from, BATCHES_PER_SCAN)?;
        if rows.is_empty() {
            break;
        }
        for batch in rows {
            all.all_leaving = seen_moving == moving;
            let is_compared = !compare || free_first >= needed || examined >= COMPARED_MAX;
            if free >= needed && is_compared {
                return Ok(all);
            }
            if examined >= EXAMINED_MAX {
                let freed = free - all.leaving;
                if from >= cursor || !all.all_leaving && freed >= more && freed > 0 {
                    return Ok(all);
                }
                // The oldest batches did not free enough bytes, for example because they are
                // leased. Skip ahead to the batches that have never been delivered.
                (from, examined) = (cursor, 0);
                break;
            }
            from = batch.next_offset();
            examined += 1;
            let bytes = u64::try_from(batch.row.payload.len()).expect("a usize fits in u64");
            let (status, in_transit) = classify(update, &batch, bytes, compare)?;
            seen_moving += in_transit;
            match status {
                BatchStatus::Leased => {}
                BatchStatus::InTransit => {
                    free += bytes;
                    free_first += bytes;
                    all.leaving += bytes;
                }
                BatchStatus::Droppable(candidate) => {
                    free += bytes;
                    if candidate.class == LAST_CLASS && !candidate.scheduled {
                        free_first += bytes;
                    }
                    all.found.push(candidate);
                }
            }
        }
    }
    all.all_leaving = seen_moving == moving;
    Ok(all)
}

/// Determines whether a batch can be dropped, and counts its messages that are being moved to other
/// queues.
fn classify(
    update: &mut QueueUpdate<'_>,
    batch: &Batch,
    bytes: u64,
    compare: bool,
) -> Result<(BatchStatus, u64), Error> {
    let offsets = batch.base_offset..batch.next_offset();
    let (mut class, mut leased, mut available, mut scheduled) = (u8::MAX, false, false, false);
    for delivery in update.queue.deliveries.range(offsets.clone()).map(|(_, delivery)| delivery) {
        match delivery.state {
            DeliveryState::Leased { .. } => leased = true,
            DeliveryState::Returned { due_ms } => {
                class = class.min(delivery.message.class);
                available |= due_ms.is_none();
                scheduled |= due_ms.is_some();
            }
        }
    }
    let (mut moving, any_move) = (0, update.queue.state.moving() > 0);
    if update.queue.state.message_rows > 0 && (compare && !leased || any_move) {
        let range = keys::messages(update.ctx.space, update.ctx.id, offsets.start, offsets.end);
        let count = usize::try_from(batch.row.record_count).expect("a u32 fits in usize");
        for (_, value) in update.ctx.scan(range, count)? {
            let row = MessageRow::decode(update.ctx.space.shard, &value)?;
            match row.location {
                Location::Settled => continue,
                Location::Outbox { .. } | Location::Held => {
                    moving += 1;
                    continue;
                }
                Location::InOrder { due_ms: Some(_) } | Location::Due { .. } => scheduled = true,
                Location::InOrder { due_ms: None } | Location::Ready | Location::GroupHead => {
                    available = true
                }
            }
            class = class.min(row.message.class);
        }
    }
    if leased {
        return Ok((BatchStatus::Leased, moving));
    }
    if moving > 0 {
        let settled = batches::settled_count(&mut update.ctx, batch.base_offset)?;
        if u64::from(settled) + moving == u64::from(batch.row.record_count) {
            return Ok((BatchStatus::InTransit, moving));
        }
    }
    let scheduled = scheduled && !available;
    Ok((BatchStatus::Droppable(Candidate { offsets, bytes, class, scheduled }), moving))
}

/// Drops or dead-letters the selected batches.
pub(crate) fn execute(update: &mut QueueUpdate<'_>, plan: DropPlan) -> Result<(), Error> {
    assert!(update.settle_counts.is_none(), "settlements are already being buffered");
    update.settle_counts = Some(BTreeMap::new());
    for Candidate { offsets, .. } in plan.batches {
        if update.queue.state.cursor >= offsets.start {
            let mut left = u32::MAX;
            sweep(update, offsets, &mut left, RemovalCause::Overflow)?;
            continue;
        }
        // Older undelivered messages must be kept, so the read position cannot just skip past this
        // batch. Remove its messages individually.
        for offset in offsets.start.0..offsets.end.0 {
            if let Some(next) = divert::detach_unleased(update, Offset(offset))? {
                update.evict(next)?;
            }
        }
    }
    update.flush_settlements()?;
    Ok(())
}
