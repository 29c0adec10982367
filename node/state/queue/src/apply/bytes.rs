//! Enforces `bytes_max` in a queue that drops messages on overflow. Used only before the feature
//! level [`MESSAGE_LIMITS`](crate::level::FeatureLevel::MESSAGE_LIMITS).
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

use super::purge::{Why, sweep};
use super::{Parts, divert};
use crate::batches;
use crate::held::Place;
use crate::mark::{LAST_CLASS, Mark, Waiting};
use crate::partition::read::Batch;
use crate::rejection::{QueueBytes, Rejection};

/// Maximum number of batches that one command examines for dropping. The limit applies once to the
/// oldest batches, and once more to those not yet delivered.
const LOOKED_AT_MAX: usize = 1_024;
/// Number of batches that are compared by priority and due time, if the queue uses either.
const COMPARED: usize = 256;
/// Batches per scan.
const BATCHES_AT_ONCE: usize = 32;
/// A command drops no further batch after this many messages. This bounds the cost of a send after
/// `bytes_max` was lowered.
const DROPPED_MAX: u64 = 4_096;

/// A batch that can be dropped, because none of its messages is leased.
struct Candidate {
    offsets: Range<Offset>,
    bytes: u64,
    /// The class of the batch's highest-priority message; class 255 is the lowest priority.
    class: u8,
    scheduled: bool,
}

/// Whether and how a batch's bytes can be freed.
enum Found {
    /// Some of the batch's messages are leased.
    Leased,
    /// All remaining messages of the batch are in transit to another queue.
    Leaving,
    Waits(Candidate),
}

/// The batches selected for dropping.
pub(super) struct Plan {
    batches: Vec<Candidate>,
    /// Whether a later command must drop more.
    pub more: bool,
}

/// Selects batches to drop so that `more` additional bytes fit.
///
/// # Errors
/// The inner result is [`Rejection::QueueBytes`] if not enough can be dropped.
pub(super) fn plan(parts: &mut Parts<'_>, more: u32) -> Result<Result<Plan, Rejection>, Error> {
    let bytes = parts.partition.bytes;
    let none = Plan { batches: Vec::new(), more: false };
    let limit = parts.settings.bytes_max;
    let Ok(most) = u64::try_from(limit) else { return Ok(Ok(none)) };
    let needed = (bytes + u64::from(more)).saturating_sub(most);
    if needed == 0 {
        return Ok(Ok(none));
    }
    let full = Rejection::QueueBytes(QueueBytes { queue: parts.work.id, bytes, more, limit });
    if u64::from(more) > most {
        return Ok(Err(full));
    }
    let more = u64::from(more);
    let Candidates { mut found, leaving, all_leaving } = candidates(parts, needed, more)?;
    // Bytes in transit to other queues do not count. If the scan missed some of them, the excess is
    // unknown, so drop as many bytes as arrive.
    let needed = if all_leaving { needed } else { needed.min(leaving + more) };
    if more == 0 {
        // Keep the newest batch, even if it exceeds the limit by itself.
        let end = parts.partition.log_end_offset;
        found.retain(|one| one.offsets.end < end);
    }
    found.sort_by_key(|one| (Reverse(one.class), one.scheduled, one.offsets.start));
    let (mut free, mut messages) = (0, 0);
    let mut batches = Vec::new();
    for one in found {
        if leaving + free >= needed || messages >= DROPPED_MAX && free >= more {
            break;
        }
        free += one.bytes;
        messages += one.offsets.end.0 - one.offsets.start.0;
        batches.push(one);
    }
    let is_enough = leaving + free >= needed;
    if !is_enough && free < more {
        return Ok(Err(full));
    }
    let more = !is_enough && !batches.is_empty();
    Ok(Ok(Plan { batches, more }))
}

/// The result of a scan for batches to drop.
#[derive(Default)]
struct Candidates {
    found: Vec<Candidate>,
    /// Bytes that are freed once the transfers to other queues complete.
    leaving: u64,
    /// Whether the scan saw every message in transit.
    all_leaving: bool,
}

/// Collects the oldest droppable batches until they free enough bytes.
fn candidates(parts: &mut Parts<'_>, needed: u64, more: u64) -> Result<Candidates, Error> {
    let (mut from, end) = (parts.partition.first_base_offset, parts.partition.log_end_offset);
    let state = &parts.queue.state;
    let (met, moving) = (state.cursor, state.moving());
    let compare = parts.settings.priority_max > 0 || state.scheduled + state.paused > 0;
    let mut all = Candidates::default();
    // `free` counts the bytes of all scanned batches, `free_first` of those dropped first.
    let (mut free, mut free_first, mut seen_moving, mut looked_at) = (0, 0, 0, 0);
    while from < end {
        let rows = parts.batches_from(from, BATCHES_AT_ONCE)?;
        if rows.is_empty() {
            break;
        }
        for batch in rows {
            all.all_leaving = seen_moving == moving;
            let is_compared = !compare || free_first >= needed || looked_at >= COMPARED;
            if free >= needed && is_compared {
                return Ok(all);
            }
            if looked_at >= LOOKED_AT_MAX {
                let freed = free - all.leaving;
                if from >= met || !all.all_leaving && freed >= more && freed > 0 {
                    return Ok(all);
                }
                // The oldest batches may all be leased or in transit: resume at the cursor.
                (from, looked_at) = (met, 0);
                break;
            }
            from = batch.next_offset();
            looked_at += 1;
            let bytes = u64::try_from(batch.row.payload.len()).expect("a usize fits in u64");
            let (what, on_their_way) = look(parts, &batch, bytes, compare)?;
            seen_moving += on_their_way;
            match what {
                Found::Leased => {}
                Found::Leaving => {
                    free += bytes;
                    free_first += bytes;
                    all.leaving += bytes;
                }
                Found::Waits(candidate) => {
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

/// Classifies a batch, and counts its messages that are in transit to other queues.
fn look(
    parts: &mut Parts<'_>,
    batch: &Batch,
    bytes: u64,
    compare: bool,
) -> Result<(Found, u64), Error> {
    let offsets = batch.base_offset..batch.next_offset();
    let (mut class, mut leased, mut waits, mut scheduled) = (u8::MAX, false, false, false);
    for held in parts.queue.held.range(offsets.clone()).map(|(_, held)| held) {
        match held.place {
            Place::Leased { .. } => leased = true,
            Place::Returned { due_ms } => {
                class = class.min(held.message.class);
                waits |= due_ms.is_none();
                scheduled |= due_ms.is_some();
            }
        }
    }
    let (mut moving, any_move) = (0, parts.queue.state.moving() > 0);
    if parts.queue.state.marks > 0 && (compare && !leased || any_move) {
        let range = keys::marks(parts.work.space, parts.work.id, offsets.start, offsets.end);
        let count = usize::try_from(batch.row.record_count).expect("a u32 fits in usize");
        for (_, value) in parts.work.scan(range, count)? {
            let mark = Mark::decode(parts.work.space.shard, &value)?;
            match mark.waiting {
                Waiting::Gone => continue,
                Waiting::Outbox { .. } => {
                    moving += 1;
                    continue;
                }
                Waiting::InOrder { due_ms: Some(_) } | Waiting::Due { .. } => scheduled = true,
                Waiting::InOrder { due_ms: None } | Waiting::Ready | Waiting::Head => waits = true,
            }
            class = class.min(mark.message.class);
        }
    }
    if leased {
        return Ok((Found::Leased, moving));
    }
    if moving > 0 {
        let settled = batches::settled(&mut parts.work, batch.base_offset)?;
        if u64::from(settled) + moving == u64::from(batch.row.record_count) {
            return Ok((Found::Leaving, moving));
        }
    }
    let scheduled = scheduled && !waits;
    Ok((Found::Waits(Candidate { offsets, bytes, class, scheduled }), moving))
}

/// Drops or dead-letters the selected batches.
pub(super) fn carry_out(parts: &mut Parts<'_>, plan: Plan) -> Result<(), Error> {
    assert!(parts.gathered.is_none(), "settlements are already being buffered");
    parts.gathered = Some(BTreeMap::new());
    for Candidate { offsets, .. } in plan.batches {
        if parts.queue.state.cursor >= offsets.start {
            let mut left = u32::MAX;
            sweep(parts, offsets, &mut left, Why::Full)?;
            continue;
        }
        // The batch is ahead of the cursor: keep the messages before it.
        for offset in offsets.start.0..offsets.end.0 {
            if let Some(next) = divert::take(parts, Offset(offset))? {
                parts.make_room(next)?;
            }
        }
    }
    parts.count_gathered()?;
    Ok(())
}
