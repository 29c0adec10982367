//! Overflow handling: when a full queue rejects new messages, and which messages it drops for them.
//!
//! The queue drops the oldest available message of the lowest priority or, if none is available,
//! the scheduled message that is due first. Leased messages cannot be dropped: if they alone reach
//! the limit, new messages are rejected under any overflow policy. Messages in transit to another
//! queue do not count, and their bytes are freed when the transfer completes.
//!
//! From feature level 8 on, [`super::limits`] decides how much is dropped, and uses
//! [`EvictionFinder`] to choose the messages.

use std::collections::BTreeSet;

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::queue as keys;

use super::{QueueUpdate, divert};
use crate::apply::{ApplyError, Context};
use crate::legacy::queue_bytes;
use crate::level::FeatureLevel;
use crate::mutant::{self, Mutant};
use crate::queue::machine::Machine;
use crate::queue::message::{LAST_CLASS, Location, MessageRow};
use crate::queue::search::{self, Detached, MessageSearch};
use crate::queue::spared::Limits;
use crate::queue::{LengthCounted, Overflow, QueueSettings, QueueState, Transfer};
use crate::rejection::{QueueBytesExceeded, QueueFull, Rejection};

/// A send of N messages to a full queue drops at most N plus this many. This bounds the cost of a
/// send after `length_max` was lowered.
const EXTRA_DROPS_MAX: u64 = 64;
/// Maximum number of messages that a full queue skips while it looks for messages to drop for one
/// send.
const SKIP_BUDGET: u32 = 1_024;
/// Number of rows read at a time when looking for a FIFO queue's oldest available message. Small,
/// because the first row is nearly always the one.
const ROWS_PER_SCAN: usize = 16;

/// The size of a send.
#[derive(Debug, Clone, Copy)]
pub(super) struct SendSize {
    /// Number of messages, excluding duplicates.
    pub messages: u64,
    /// Size of the record batch.
    pub bytes: u32,
    /// Whether the send is a single message transferred from another queue.
    pub is_single_transfer: bool,
}

impl SendSize {
    /// Whether this is a single message, moved from another queue, that is larger than `bytes_max`.
    /// It must be accepted, or it would block all later moves from that queue.
    fn never_fits(self, settings: &QueueSettings) -> bool {
        self.is_single_transfer && exceeds(self.bytes.into(), settings.bytes_max)
    }
}

pub(super) fn exceeds(count: u64, limit: i64) -> bool {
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

/// Rejects a send that exceeds the queue's limits. Lets it pass if dropping older messages may make
/// room.
pub(super) fn check(
    machine: &Machine<'_>,
    id: PartitionId,
    settings: &QueueSettings,
    send: SendSize,
) -> Result<(), Rejection> {
    let SendSize { messages: more, bytes: more_bytes, .. } = send;
    // If all messages are duplicates, the send stores nothing and must succeed even on a full
    // queue.
    if more == 0 || mutant::is(Mutant::QueueIgnoreLength) {
        return Ok(());
    }
    let queue = machine.queues.get(id).expect("every queue partition has queue state");
    let messages = length(queue, settings);
    let bytes = machine.partitions.get(id).map_or(0, |partition| partition.bytes);
    let legacy = machine.partitions.level() < FeatureLevel::QUEUE_SETTINGS;
    let too_large = exceeds(bytes + u64::from(more_bytes), settings.bytes_max)
        && (legacy || !send.never_fits(settings));
    let (too_long, too_large) = match settings.overflow {
        Overflow::Reject | Overflow::RejectDeadLetter => {
            (exceeds(messages + more, settings.length_max), too_large)
        }
        // Only reject here what dropping old messages cannot fix. Whether dropping frees enough
        // bytes is checked later.
        Overflow::DropHead | Overflow::DeadLetterHead => {
            let stays = messages == queue.leased && queue.moving() == 0;
            let counted = settings.length_counted == LengthCounted::All;
            (
                counted && exceeds(queue.leased + 1, settings.length_max),
                too_large && legacy && stays,
            )
        }
    };
    if too_long {
        let full = QueueFull { queue: id, messages, more, limit: settings.length_max };
        return Err(Rejection::QueueFull(full));
    }
    if too_large {
        let limit = settings.bytes_max;
        let full = QueueBytesExceeded { queue: id, bytes, more: more_bytes, limit };
        return Err(Rejection::QueueBytesExceeded(full));
    }
    Ok(())
}

/// Returns the maximum number of messages that one send drops.
pub(super) fn dropped_max(send: SendSize) -> u64 {
    send.messages + EXTRA_DROPS_MAX
}

/// Drops old messages to make room for a send, and rejects the send if that is not enough. Messages
/// that the queue moves to itself (`is_self_transfer`) are never rejected. `left` limits the drops
/// due to `length_max`.
pub(super) fn free_capacity(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    send: SendSize,
    is_self_transfer: bool,
    left: &mut u64,
) -> Result<(), ApplyError> {
    let full = |update: &QueueUpdate<'_>| {
        exceeds_length(update, send.messages)
            || exceeds(update.partition.bytes + u64::from(send.bytes), update.settings.bytes_max)
    };
    let mut update = QueueUpdate::of(machine, context, id)?;
    if send.messages == 0 || !full(&update) {
        return Ok(());
    }
    if update.ctx.is_legacy() {
        drop_while(&mut update, left, full)?;
    } else {
        match queue_bytes::plan(&mut update, send.bytes)? {
            Ok(plan) => queue_bytes::execute(&mut update, plan)?,
            Err(_)
                if is_self_transfer
                    || send.never_fits(&update.settings)
                    || mutant::is(Mutant::QueueIgnoreLength) => {}
            Err(rejection) => return Err(rejection.into()),
        }
        drop_while(&mut update, left, |update| exceeds_length(update, send.messages))?;
    }
    update.finish();
    Ok(())
}

/// Drops the messages that no longer fit after a queue's limit was lowered. Returns whether more
/// remain to be dropped.
pub(super) fn shrink(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<bool, Error> {
    if !update.settings.overflow.evicts() || *left == 0 {
        return Ok(false);
    }
    let mut dropped = u64::from(*left);
    trim_length(update, &mut dropped)?;
    *left = u32::try_from(dropped).expect("the u32 budget only decreased");
    let Ok(plan) = queue_bytes::plan(update, 0)? else { return Ok(false) };
    let more = plan.more;
    queue_bytes::execute(update, plan)?;
    Ok(more || *left == 0)
}

/// Drops old messages while the queue exceeds `length_max`, if its overflow policy allows that.
/// Drops at most `left`.
pub(super) fn trim_length(update: &mut QueueUpdate<'_>, left: &mut u64) -> Result<(), Error> {
    if !update.settings.overflow.evicts() {
        return Ok(());
    }
    drop_while(update, left, |update| exceeds_length(update, 0))
}

fn exceeds_length(update: &QueueUpdate<'_>, more: u64) -> bool {
    exceeds(length(&update.queue.state, &update.settings) + more, update.settings.length_max)
}

/// Drops or dead-letters messages while `full` returns true.
fn drop_while(
    update: &mut QueueUpdate<'_>,
    left: &mut u64,
    full: impl Fn(&QueueUpdate<'_>) -> bool,
) -> Result<(), Error> {
    let mut finder = EvictionFinder::of(update);
    while *left > 0 && full(update) {
        let Some(next) = finder.next(update)? else { break };
        update.evict(next)?;
        *left -= 1;
    }
    Ok(())
}

impl QueueUpdate<'_> {
    /// Drops or dead-letters a message that was taken out of a full queue, according to the
    /// overflow policy.
    pub(crate) fn evict(&mut self, next: Detached) -> Result<(), Error> {
        match self.settings.overflow {
            Overflow::DeadLetterHead => self.dispose(next, Transfer::MaxLength),
            Overflow::DropHead | Overflow::Reject | Overflow::RejectDeadLetter => {
                self.discard(next, Transfer::MaxLength.reason())
            }
        }
    }
}

/// Finds the messages that one command drops from a full queue.
pub(super) struct EvictionFinder {
    search: MessageSearch,
    /// The offset at which to continue looking for a FIFO queue's oldest available message.
    rows_from: Offset,
    /// Number of message rows that the search for messages to drop may still read.
    rows_left: u32,
    /// Whether the last search behind spared messages stopped early.
    is_behind: bool,
}

impl EvictionFinder {
    pub(super) fn of(update: &QueueUpdate<'_>) -> Self {
        Self {
            search: MessageSearch::new(update.partition.log_end_offset, false, SKIP_BUDGET),
            rows_from: update.queue.state.live_from(update.partition),
            rows_left: SKIP_BUDGET,
            is_behind: false,
        }
    }

    /// Takes the next message to drop out of the queue. Returns `None` if there is none, or if the
    /// search has skipped [`SKIP_BUDGET`] messages.
    fn next(&mut self, update: &mut QueueUpdate<'_>) -> Result<Option<Detached>, Error> {
        let waiting =
            if update.settings.fifo { self.in_fifo(update)? } else { self.by_priority(update)? };
        match waiting {
            Some(next) => Ok(Some(next)),
            None => self.scheduled(update),
        }
    }

    /// Like [`next`](Self::next), but the limit of [`SKIP_BUDGET`] skipped messages applies to each
    /// call. At that limit it returns `None` rather than a scheduled message.
    pub(super) fn next_exact(
        &mut self,
        update: &mut QueueUpdate<'_>,
        exceeded: Limits,
    ) -> Result<Option<Detached>, Error> {
        self.rows_left = SKIP_BUDGET;
        self.search.set_skip_budget(SKIP_BUDGET);
        self.is_behind = false;
        let exempt = update.queue.state.exempt_limits(&update.settings);
        if exceeded.length && exempt.length || exceeded.bytes && exempt.bytes {
            return self.after_spared(update);
        }
        let waiting =
            if update.settings.fifo { self.in_fifo(update)? } else { self.by_priority(update)? };
        if waiting.is_none() && !self.is_incomplete() {
            return self.scheduled(update);
        }
        // Move the offset at which delivery continues past the dropped message. Otherwise a FIFO
        // queue without consumers would keep a row for each dropped message, and every search would
        // read them all.
        if waiting.is_some_and(|next| next.offset == update.queue.state.cursor) {
            update.queue.state.cursor.0 += 1;
        }
        Ok(waiting)
    }

    /// Takes the oldest unleased message that is not [spared](crate::queue::Spared) out of the
    /// queue, whatever its priority.
    fn after_spared(&mut self, update: &mut QueueUpdate<'_>) -> Result<Option<Detached>, Error> {
        for _ in 0..SKIP_BUDGET {
            let from = update.queue.state.spared.as_mut().map(|it| &mut it.evict_from);
            let Some(from) = from.filter(|from| **from < update.partition.log_end_offset.0) else {
                return Ok(None);
            };
            let offset = Offset(std::mem::replace(from, *from + 1));
            self.search.invalidate_ahead(update.queue, offset);
            let row = search::read_row(&mut update.ctx, offset)?;
            // Held messages count toward no limit.
            let is_held = row.is_some_and(|it| it.location == Location::Held);
            let next = if is_held { None } else { divert::detach_unleased(update, offset)? };
            update.queue.state.pass(offset);
            if next.is_some() {
                return Ok(next);
            }
            if let Some(row) = row.filter(|it| it.location == Location::Settled)
                && !update.queue.state.is_queued(offset)
            {
                search::remove_row(update.queue, &mut update.ctx, offset, &row);
            }
        }
        self.is_behind = true;
        Ok(None)
    }

    /// Whether the last search stopped early because it had skipped [`SKIP_BUDGET`] messages. The
    /// next search resumes from there.
    pub(super) fn is_incomplete(&self) -> bool {
        self.is_behind || self.search.is_exhausted()
    }

    /// Takes the oldest available message of the lowest priority out of the queue.
    fn by_priority(&mut self, update: &mut QueueUpdate<'_>) -> Result<Option<Detached>, Error> {
        let mut classes: BTreeSet<u8> = update.queue.state.ready.keys().copied().collect();
        classes.extend(search::returned_classes(update.queue));
        classes.insert(LAST_CLASS);
        for class in classes.into_iter().rev() {
            let returned = search::returned_of(update.queue, class).map(|(_, offset)| offset);
            let ready = Self::ready(update, class)?;
            let mut oldest = returned.into_iter().chain(ready).min();
            if class == LAST_CLASS {
                let skipped = update.queue.resume_points.keys().next().copied();
                oldest = oldest.into_iter().chain(skipped).chain(Self::overdue(update)?).min();
                let before = oldest.unwrap_or(update.partition.log_end_offset);
                let next = self.search.in_order_before(update.queue, &mut update.ctx, before)?;
                if next.is_some() {
                    return Ok(next);
                }
            }
            if let Some(offset) = oldest {
                return self.detach(update, offset).map(Some);
            }
        }
        Ok(None)
    }

    /// Returns the oldest message of priority `class` in the queue's index of available messages.
    fn ready(update: &mut QueueUpdate<'_>, class: u8) -> Result<Option<Offset>, Error> {
        if !update.queue.state.ready.contains_key(&class) {
            return Ok(None);
        }
        let from = update.queue.bounds.ready(class);
        let range = keys::available_class(update.ctx.space, update.ctx.id, class, from);
        let row = update.ctx.first(range)?;
        let offset = row.and_then(|(row_key, _)| keys::offset_of(&row_key));
        if let Some(offset) = offset {
            update.queue.bounds.advance_ready(class, offset);
        }
        Ok(offset)
    }

    /// Returns the scheduled message whose delay ended first. `None` if no delay has ended.
    fn overdue(update: &mut QueueUpdate<'_>) -> Result<Option<Offset>, Error> {
        if update.queue.state.overdue == 0 {
            return Ok(None);
        }
        let from = update.queue.bounds.due_times.get();
        let range = keys::due_range(update.ctx.space, update.ctx.id, from, i64::MAX - 1);
        let due = update.ctx.first(range)?.and_then(|(row_key, _)| keys::time_of(&row_key));
        let due =
            due.ok_or_else(|| update.ctx.corrupt("queue", "its due-time rows are missing"))?;
        update.queue.bounds.due_times.advance_to(due);
        Ok(Some(due.1))
    }

    /// Takes the oldest available message out of a FIFO queue, even if an earlier message of its
    /// group is still leased.
    fn in_fifo(&mut self, update: &mut QueueUpdate<'_>) -> Result<Option<Detached>, Error> {
        let returned = update.queue.returned.first().map(|(_, offset)| *offset);
        let end = update.partition.log_end_offset;
        let marked = self.first_available_row(update, returned.unwrap_or(end))?;
        match marked.or(returned) {
            Some(offset) => self.detach(update, offset).map(Some),
            // The scan gave up before it found an available message, for example because many are
            // being moved to other queues. Take one that was never delivered instead.
            None if self.rows_left == 0 => {
                self.search.in_order_before(update.queue, &mut update.ctx, end)
            }
            None => Ok(None),
        }
    }

    fn first_available_row(
        &mut self,
        update: &mut QueueUpdate<'_>,
        before: Offset,
    ) -> Result<Option<Offset>, Error> {
        let state = &update.queue.state;
        let elsewhere = state.leased + state.returned + state.scheduled + state.moving();
        if state.unsettled == elsewhere {
            return Ok(None);
        }
        let now_ms = update.ctx.stamp.time_ms;
        while self.rows_left > 0 && self.rows_from < before {
            let rows = update.message_rows(self.rows_from..before, ROWS_PER_SCAN)?;
            if rows.is_empty() {
                break;
            }
            for (offset, value) in rows {
                match MessageRow::decode(update.ctx.space.shard, &value)?.location {
                    Location::InOrder { due_ms } if due_ms.is_none_or(|due| due <= now_ms) => {
                        self.rows_from = offset;
                        return Ok(Some(offset));
                    }
                    Location::GroupHead => {
                        self.rows_from = offset;
                        return Ok(Some(offset));
                    }
                    Location::InOrder { .. }
                    | Location::Due { .. }
                    | Location::Ready
                    | Location::Settled
                    | Location::Held
                    | Location::Outbox { .. } => {}
                }
                self.rows_from = Offset(offset.0 + 1);
                self.rows_left = self.rows_left.saturating_sub(1);
            }
        }
        Ok(None)
    }

    /// Takes the scheduled message that is due first out of the queue.
    fn scheduled(&mut self, update: &mut QueueUpdate<'_>) -> Result<Option<Detached>, Error> {
        let mut earliest = update.queue.delayed.first().copied();
        if update.queue.state.scheduled > 0 {
            let (space, id) = (update.ctx.space, update.ctx.id);
            let from = update.queue.scheduled_from();
            let row = update.ctx.first(keys::due_range(space, id, from, i64::MAX - 1))?;
            let due = row.and_then(|(row_key, _)| keys::time_of(&row_key));
            let due =
                due.ok_or_else(|| update.ctx.corrupt("queue", "its due-time rows are missing"))?;
            update.queue.advance_scheduled(due);
            earliest = earliest.into_iter().chain([due]).min();
        }
        earliest.map(|(_, offset)| self.detach(update, offset)).transpose()
    }

    fn detach(&mut self, update: &mut QueueUpdate<'_>, offset: Offset) -> Result<Detached, Error> {
        self.search.invalidate_ahead(update.queue, offset);
        let next = divert::detach_unleased(update, offset)?;
        next.ok_or_else(|| update.ctx.corrupt("queue", "an indexed message is missing"))
    }
}
