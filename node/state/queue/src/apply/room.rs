//! Overflow handling: when a full queue rejects new messages, and which messages it drops for them.
//!
//! The queue drops the oldest available message of the lowest priority or, if none is available,
//! the scheduled message that is due first. Leased messages cannot be dropped: if they alone reach
//! the limit, new messages are rejected under any overflow policy. Messages in transit to another
//! queue do not count, and their bytes are freed when the transfer completes.
//!
//! From [`FeatureLevel::MESSAGE_LIMITS`] on, [`super::limits`] decides how much is dropped, and
//! only [`Head`] is used of this module.

use std::collections::BTreeSet;

use kontiki_state_core::apply::{Context, Stop};
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::queue as keys;

use super::{Parts, bytes, divert};
use crate::level::FeatureLevel;
use crate::machine::Machine;
use crate::mark::{LAST_CLASS, Mark, Waiting};
use crate::mutant::{self, Mutant};
use crate::ready::{self, Next, Search};
use crate::rejection::{QueueBytes, QueueFull, Rejection};
use crate::{LengthCounted, Overflow, QueueSettings, QueueState, Transfer};

/// Maximum number of messages that one send drops in addition to the number it adds. This bounds
/// the cost of a send after `length_max` was lowered.
const DROPPED_MORE_MAX: u64 = 64;
/// Maximum number of messages that one send skips while searching for messages to drop.
const PATIENCE: u32 = 1_024;
/// Message rows per scan in a FIFO queue. Small, because the first row nearly always matches.
const PAGE: usize = 16;

/// The size of a send.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    /// Number of messages, excluding duplicates.
    pub messages: u64,
    /// Size of the record batch.
    pub bytes: u32,
    /// Whether the send is a single message transferred from another queue.
    pub alone: bool,
}

impl Load {
    /// Whether this is a single transferred message that exceeds `bytes_max` by itself. It is
    /// accepted anyway, or it would block itself and later transfers forever.
    fn never_fits(self, settings: &QueueSettings) -> bool {
        self.alone && over(self.bytes.into(), settings.bytes_max)
    }
}

pub(super) fn over(count: u64, limit: i64) -> bool {
    u64::try_from(limit).is_ok_and(|limit| count > limit)
}

/// Returns the number of messages that count toward `length_max`.
fn length(queue: &QueueState, settings: &QueueSettings) -> u64 {
    let here = queue.unsettled - queue.moving();
    match settings.length_counted {
        LengthCounted::All => here,
        LengthCounted::Waiting => here - queue.leased,
    }
}

/// Rejects a send unless it fits, or may fit after dropping messages.
pub(super) fn check(
    machine: &Machine<'_>,
    id: PartitionId,
    settings: &QueueSettings,
    load: Load,
) -> Result<(), Rejection> {
    let Load { messages: more, bytes: more_bytes, .. } = load;
    // A duplicate stores nothing, and must report the success of the original send.
    if more == 0 || mutant::is(Mutant::IgnoreLength) {
        return Ok(());
    }
    let queue = machine.queues.get(id).expect("every queue partition has queue state");
    let messages = length(queue, settings);
    let bytes = machine.partitions.get(id).map_or(0, |partition| partition.bytes);
    let is_old = machine.partitions.level() < FeatureLevel::QUEUE_SETTINGS;
    let large = over(bytes + u64::from(more_bytes), settings.bytes_max)
        && (is_old || !load.never_fits(settings));
    let (long, large) = match settings.overflow {
        Overflow::Reject | Overflow::RejectDeadLetter => {
            (over(messages + more, settings.length_max), large)
        }
        // The number of bytes that can be freed is determined later, when dropping.
        Overflow::DropHead | Overflow::DeadLetterHead => {
            let stays = messages == queue.leased && queue.moving() == 0;
            let counted = settings.length_counted == LengthCounted::All;
            (counted && over(queue.leased + 1, settings.length_max), large && is_old && stays)
        }
    };
    if long {
        let full = QueueFull { queue: id, messages, more, limit: settings.length_max };
        return Err(Rejection::QueueFull(full));
    }
    if large {
        let limit = settings.bytes_max;
        let full = QueueBytes { queue: id, bytes, more: more_bytes, limit };
        return Err(Rejection::QueueBytes(full));
    }
    Ok(())
}

/// Returns the maximum number of messages that one send drops.
pub(super) fn dropped_max(load: Load) -> u64 {
    load.messages + DROPPED_MORE_MAX
}

/// Drops messages so that a send fits, or rejects the send unless `comes_back` is set. `left` is
/// the number of messages that may be dropped for `length_max`.
pub(super) fn make(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    load: Load,
    comes_back: bool,
    left: &mut u64,
) -> Result<(), Stop> {
    let full = |parts: &Parts<'_>| {
        is_longer(parts, load.messages)
            || over(parts.partition.bytes + u64::from(load.bytes), parts.settings.bytes_max)
    };
    let mut parts = Parts::of(machine, context, id)?;
    if load.messages == 0 || !full(&parts) {
        return Ok(());
    }
    if parts.work.is_old() {
        drop_while(&mut parts, left, full)?;
    } else {
        match bytes::plan(&mut parts, load.bytes)? {
            Ok(plan) => bytes::carry_out(&mut parts, plan)?,
            Err(_)
                if comes_back
                    || load.never_fits(&parts.settings)
                    || mutant::is(Mutant::IgnoreLength) => {}
            Err(refused) => return Err(refused.into()),
        }
        drop_while(&mut parts, left, |parts| is_longer(parts, load.messages))?;
    }
    parts.finish();
    Ok(())
}

/// Drops the excess after a limit was lowered. Returns whether more remains to be dropped.
pub(super) fn shrink(parts: &mut Parts<'_>, left: &mut u32) -> Result<bool, Error> {
    if !parts.settings.overflow.makes_room() || *left == 0 {
        return Ok(false);
    }
    let mut dropped = u64::from(*left);
    cut(parts, &mut dropped)?;
    *left = u32::try_from(dropped).expect("the u32 budget only decreased");
    let Ok(plan) = bytes::plan(parts, 0)? else { return Ok(false) };
    let more = plan.more;
    bytes::carry_out(parts, plan)?;
    Ok(more || *left == 0)
}

/// Drops the first messages of a batch that exceeds `length_max` by itself.
pub(super) fn cut(parts: &mut Parts<'_>, left: &mut u64) -> Result<(), Error> {
    if !parts.settings.overflow.makes_room() {
        return Ok(());
    }
    drop_while(parts, left, |parts| is_longer(parts, 0))
}

fn is_longer(parts: &Parts<'_>, more: u64) -> bool {
    over(length(&parts.queue.state, &parts.settings) + more, parts.settings.length_max)
}

/// Drops or dead-letters messages while `full` returns true.
fn drop_while(
    parts: &mut Parts<'_>,
    left: &mut u64,
    full: impl Fn(&Parts<'_>) -> bool,
) -> Result<(), Error> {
    let mut head = Head::of(parts);
    while *left > 0 && full(parts) {
        let Some(next) = head.next(parts)? else { break };
        parts.make_room(next)?;
        *left -= 1;
    }
    Ok(())
}

impl Parts<'_> {
    /// Drops or dead-letters a detached message according to the overflow policy.
    pub(super) fn make_room(&mut self, next: Next) -> Result<(), Error> {
        match self.settings.overflow {
            Overflow::DeadLetterHead => self.dispose(next, Transfer::MaxLength),
            Overflow::DropHead | Overflow::Reject | Overflow::RejectDeadLetter => {
                self.discard(next)
            }
        }
    }
}

/// Finds the messages to drop on overflow, during one command.
pub(super) struct Head {
    search: Search,
    /// The offset at which the scan of a FIFO queue's message rows resumes. Messages that this
    /// command has dropped lie before it.
    marks_from: Offset,
    /// Number of message rows that may still be examined.
    marks_left: u32,
}

impl Head {
    pub(super) fn of(parts: &Parts<'_>) -> Self {
        Self {
            search: Search::new(parts.partition.log_end_offset, false, PATIENCE),
            marks_from: parts.partition.first_base_offset,
            marks_left: PATIENCE,
        }
    }

    /// Detaches the next message to drop. Returns `None` if there is none or the skip budget is
    /// exhausted.
    fn next(&mut self, parts: &mut Parts<'_>) -> Result<Option<Next>, Error> {
        let waiting =
            if parts.settings.fifo { self.in_fifo(parts)? } else { self.by_priority(parts)? };
        match waiting {
            Some(next) => Ok(Some(next)),
            None => self.scheduled(parts),
        }
    }

    /// Like [`next`](Self::next), but each call gets a full skip budget, and an exhausted budget
    /// never causes a different message to be dropped.
    pub(super) fn next_exact(&mut self, parts: &mut Parts<'_>) -> Result<Option<Next>, Error> {
        self.marks_left = PATIENCE;
        self.search.set_patience(PATIENCE);
        let waiting =
            if parts.settings.fifo { self.in_fifo(parts)? } else { self.by_priority(parts)? };
        if waiting.is_none() && !self.gave_up() {
            return self.scheduled(parts);
        }
        // Advance the cursor. Otherwise a FIFO queue without consumers would keep a row for each
        // dropped message, and every search would read them all.
        if waiting.is_some_and(|next| next.offset == parts.queue.state.cursor) {
            parts.queue.state.cursor.0 += 1;
        }
        Ok(waiting)
    }

    /// Whether the last search exhausted its skip budget. The next search resumes from there.
    pub(super) fn gave_up(&self) -> bool {
        self.search.is_out_of_patience()
    }

    /// Detaches the oldest available message of the lowest priority.
    fn by_priority(&mut self, parts: &mut Parts<'_>) -> Result<Option<Next>, Error> {
        let mut classes: BTreeSet<u8> = parts.queue.state.ready.keys().copied().collect();
        classes.extend(ready::returned_classes(parts.queue));
        classes.insert(LAST_CLASS);
        for class in classes.into_iter().rev() {
            let returned = ready::returned_of(parts.queue, class).map(|(_, offset)| offset);
            let ready = Self::ready(parts, class)?;
            let mut oldest = returned.into_iter().chain(ready).min();
            if class == LAST_CLASS {
                let passed = parts.queue.free.keys().next().copied();
                oldest = oldest.into_iter().chain(passed).chain(Self::overdue(parts)?).min();
                let before = oldest.unwrap_or(parts.partition.log_end_offset);
                let next = self.search.in_order_before(parts.queue, &mut parts.work, before)?;
                if next.is_some() {
                    return Ok(next);
                }
            }
            if let Some(offset) = oldest {
                return self.take(parts, offset).map(Some);
            }
        }
        Ok(None)
    }

    /// Returns the oldest message in the ready index of a priority class.
    fn ready(parts: &mut Parts<'_>, class: u8) -> Result<Option<Offset>, Error> {
        if !parts.queue.state.ready.contains_key(&class) {
            return Ok(None);
        }
        let from = parts.queue.begins.ready(class);
        let range = keys::ready_class(parts.work.space, parts.work.id, class, from);
        let row = parts.work.first(range)?;
        let offset = row.and_then(|(row_key, _)| keys::offset_of(&row_key));
        if let Some(offset) = offset {
            parts.queue.begins.ready_begins_at(class, offset);
        }
        Ok(offset)
    }

    /// Returns the message with the earliest due time among those already due.
    fn overdue(parts: &mut Parts<'_>) -> Result<Option<Offset>, Error> {
        if parts.queue.state.overdue == 0 {
            return Ok(None);
        }
        let from = parts.queue.begins.dues.get();
        let range = keys::dues(parts.work.space, parts.work.id, from, i64::MAX - 1);
        let due = parts.work.first(range)?.and_then(|(row_key, _)| keys::time_of(&row_key));
        let due =
            due.ok_or_else(|| parts.work.corrupt("queue", "its due-time rows are missing"))?;
        parts.queue.begins.dues.begin_at(due);
        Ok(Some(due.1))
    }

    /// Detaches the oldest available message of a FIFO queue, even if its group is blocked.
    fn in_fifo(&mut self, parts: &mut Parts<'_>) -> Result<Option<Next>, Error> {
        let returned = parts.queue.returned.first().map(|(_, offset)| *offset);
        let end = parts.partition.log_end_offset;
        let marked = self.marked(parts, returned.unwrap_or(end))?;
        match marked.or(returned) {
            Some(offset) => self.take(parts, offset).map(Some),
            // Many messages in transit precede the first available one: fall back to the cursor.
            None if self.marks_left == 0 => {
                self.search.in_order_before(parts.queue, &mut parts.work, end)
            }
            None => Ok(None),
        }
    }

    fn marked(&mut self, parts: &mut Parts<'_>, before: Offset) -> Result<Option<Offset>, Error> {
        let state = &parts.queue.state;
        let elsewhere = state.leased + state.returned + state.scheduled + state.moving();
        if state.unsettled == elsewhere {
            return Ok(None);
        }
        let now_ms = parts.work.stamp.time_ms;
        while self.marks_left > 0 && self.marks_from < before {
            let rows = parts.marks(self.marks_from..before, PAGE)?;
            if rows.is_empty() {
                break;
            }
            for (offset, value) in rows {
                match Mark::decode(parts.work.space.shard, &value)?.waiting {
                    Waiting::InOrder { due_ms } if due_ms.is_none_or(|due| due <= now_ms) => {
                        self.marks_from = offset;
                        return Ok(Some(offset));
                    }
                    Waiting::Head => {
                        self.marks_from = offset;
                        return Ok(Some(offset));
                    }
                    Waiting::InOrder { .. }
                    | Waiting::Due { .. }
                    | Waiting::Ready
                    | Waiting::Gone
                    | Waiting::Outbox { .. } => {}
                }
                self.marks_from = Offset(offset.0 + 1);
                self.marks_left = self.marks_left.saturating_sub(1);
            }
        }
        Ok(None)
    }

    /// Detaches the scheduled message that is due first.
    fn scheduled(&mut self, parts: &mut Parts<'_>) -> Result<Option<Next>, Error> {
        let mut earliest = parts.queue.paused.first().copied();
        if parts.queue.state.scheduled > 0 {
            let (space, id) = (parts.work.space, parts.work.id);
            let from = parts.queue.scheduled_from();
            let row = parts.work.first(keys::dues(space, id, from, i64::MAX - 1))?;
            let due = row.and_then(|(row_key, _)| keys::time_of(&row_key));
            let due =
                due.ok_or_else(|| parts.work.corrupt("queue", "its due-time rows are missing"))?;
            parts.queue.scheduled_begins_at(due);
            earliest = earliest.into_iter().chain([due]).min();
        }
        earliest.map(|(_, offset)| self.take(parts, offset)).transpose()
    }

    fn take(&mut self, parts: &mut Parts<'_>, offset: Offset) -> Result<Next, Error> {
        self.search.look_again(parts.queue, offset);
        let next = divert::take(parts, offset)?;
        next.ok_or_else(|| parts.work.corrupt("queue", "an indexed message is missing"))
    }
}
