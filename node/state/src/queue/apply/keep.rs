//! Keeps dead letters that have no target, and applies a queue's limits and retention to them and
//! to those that wait for a route. See [`Kept`].

use std::ops::Range;

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, queue as keys};

use super::overflow::exceeds;
use super::transition::RETENTION;
use super::{QueueUpdate, divert, transferred};
use crate::level::FeatureLevel;
use crate::partition::decode_batch;
use crate::queue::kept::{LISTS, NO_TARGET};
use crate::queue::message::{OutboxRow, ParkedRow};
use crate::queue::search::{self, Detached};
use crate::queue::spared::Share;
use crate::queue::tracking::StepKind;
use crate::queue::tracking::page::NewStep;
use crate::queue::{Kept, KeptReason, Overflow, Transfer};
use crate::rejection::{QueueBytesExceeded, QueueFull, Rejection};
use crate::settings::UNLIMITED;

/// The time until a tick applies the limits to a further dead letter. One tick serves a burst.
const REVIEW_MS: i64 = 100;

/// A row of one of the [`LISTS`].
struct Entry {
    list: PartitionId,
    number: u64,
    row: ParkedRow,
}

impl QueueUpdate<'_> {
    pub(super) fn can_keep(&self) -> bool {
        self.ctx.level >= FeatureLevel::KEPT_MESSAGES
    }

    /// Whether a consumer has failed a message that no rule of RabbitMQ drops.
    pub(super) fn is_kept_failure(&self, next: &Detached, transfer: &Transfer) -> bool {
        let is_amqp_limit = || {
            self.is_exhausted(next) && self.settings.has_amqp_limit(self.attempts_max(next.offset))
        };
        self.can_keep()
            && match transfer {
                Transfer::Rejected => true,
                Transfer::AttemptsExhausted => !is_amqp_limit(),
                Transfer::Expired
                | Transfer::MaxLength
                | Transfer::Diverted { .. }
                | Transfer::Redriven { .. } => false,
            }
    }

    /// Whether a dead letter is kept when its target is removed, or it has nowhere to go.
    pub(super) fn keeps_unroutable(&self, next: &Detached, transfer: &Transfer) -> bool {
        let is_exhausted = *transfer == Transfer::AttemptsExhausted;
        self.can_keep()
            && transfer.explicit_target().is_none()
            && self.partition.draining_since_ms().is_none()
            && (!self.settings.has_amqp_rules()
                || is_exhausted && self.is_kept_failure(next, transfer))
    }

    /// Keeps a message whose bytes no longer count. It became a dead letter at `since_ms`.
    pub(super) fn keep(
        &mut self,
        next: &Detached,
        transfer: Transfer,
        since_ms: i64,
    ) -> Result<(), Error> {
        let (Detached { offset, message, .. }, size) = (*next, self.size(next)?);
        let outgoing = OutboxRow { offset, transfer, message, since_ms };
        let row = ParkedRow { outgoing, sequence: None, shared: None, size: Some(size) };
        self.ctx.put(keys::parked(self.ctx.space, self.ctx.id, NO_TARGET, offset.0), row.encode());
        self.count(size);
        let kept = &mut self.queue.state.kept;
        kept.from[0] = if kept.messages == 0 { offset.0 } else { kept.from[0].min(offset.0) };
        kept.messages += 1;
        self.end_delivery(offset);
        Ok(())
    }

    /// Counts a dead letter that is about to be parked for `targets`, if the queue's limits apply
    /// to it there. Returns its size in that case.
    pub(super) fn count_waiting(
        &mut self,
        targets: &[PartitionId],
        outgoing: &OutboxRow,
    ) -> Result<Option<u64>, Error> {
        let waits = matches!(targets, [list] if LISTS.contains(list))
            && outgoing.transfer.explicit_target().is_none();
        if !waits || !self.can_keep() || self.settings.has_amqp_rules() {
            return Ok(None);
        }
        let size = self.size(&detached(outgoing))?;
        let state = &mut self.queue.state;
        if state.kept.usage.messages == state.kept.messages {
            state.kept.from[1..].fill(state.parked_next);
        }
        self.count(size);
        Ok(Some(size))
    }

    fn count(&mut self, size: u64) {
        self.queue.state.kept.usage.add(size);
        self.queue.state.wake_at(self.ctx.stamp.time_ms.saturating_add(REVIEW_MS));
    }

    /// Stops counting a dead letter whose parked row was deleted.
    pub(super) fn uncount(&mut self, row: &ParkedRow) {
        if let Some(size) = row.size {
            self.queue.state.kept.usage.remove(size);
        }
    }

    /// Takes the message at `offset` out of the queue, if it is kept.
    pub(super) fn detach_kept(&mut self, offset: Offset) -> Result<Option<Detached>, Error> {
        if self.queue.state.kept.messages == 0 {
            return Ok(None);
        }
        let row = self.ctx.get(&keys::parked(self.ctx.space, self.ctx.id, NO_TARGET, offset.0))?;
        let row = row.map(|row| ParkedRow::decode(self.ctx.space.shard, &row)).transpose()?;
        row.map(|row| self.unkeep(&row)).transpose()
    }

    /// Takes a message out of the queue if it is available, scheduled or kept.
    pub(super) fn detach_stored(&mut self, offset: Offset) -> Result<Option<Detached>, Error> {
        match self.detach_kept(offset)? {
            Some(next) => Ok(Some(next)),
            None => divert::detach_unleased(self, offset),
        }
    }

    fn unkeep(&mut self, row: &ParkedRow) -> Result<Detached, Error> {
        let mut next = detached(&row.outgoing);
        // A time to live does not apply to a kept message, and would drop it after a redrive.
        (next.message.expires_ms, next.message.own_expires_ms) = (None, None);
        next.message.kept_for = KeptReason::of(&row.outgoing.transfer);
        let offset = next.offset;
        self.ctx.delete(keys::parked(self.ctx.space, self.ctx.id, NO_TARGET, offset.0));
        self.uncount(row);
        if let Some(settled) = search::read_row(&mut self.ctx, offset)? {
            search::remove_row(self.queue, &mut self.ctx, offset, &settled);
        }
        let base = self.batch(offset)?.base_offset;
        next.base = Some(base);
        let kept = &mut self.queue.state.kept;
        kept.messages -= 1;
        kept.live_from = kept.live_from.min(base.0);
        self.count_again(&next)?;
        Ok(next)
    }

    /// Purges up to `left` of the kept messages below `before`, and returns their number.
    pub(super) fn purge_kept(&mut self, before: Offset, left: &mut u32) -> Result<u64, Error> {
        let mut removed = 0;
        while *left > 0
            && let Some(entry) = first(self, 0, 0..before.0)?
        {
            let next = self.unkeep(&entry.row)?;
            self.settle(&next, &NewStep::of(StepKind::Purged))?;
            self.queue.state.totals.purged += 1;
            (removed, *left) = (removed + 1, *left - 1);
        }
        Ok(removed)
    }

    /// Refuses a send while the dead letters exceed the queue's limits, unless it drops them.
    pub(super) fn check_kept(&self, more: u64, more_bytes: u32) -> Result<(), Rejection> {
        let (Share { messages, bytes }, queue) = (self.queue.state.kept.usage, self.ctx.id);
        if more == 0 || !self.is_closed_by_kept() {
            return Ok(());
        }
        let limit = self.settings.length_max;
        Err(if exceeds(messages, limit) {
            Rejection::QueueFull(QueueFull { queue, messages, more, limit })
        } else {
            let (more, limit) = (more_bytes, self.settings.bytes_max);
            Rejection::QueueBytesExceeded(QueueBytesExceeded { queue, bytes, more, limit })
        })
    }

    /// Whether the dead letters make the queue refuse new messages.
    pub(super) fn is_closed_by_kept(&self) -> bool {
        self.has_kept_excess() && !self.drops_kept_excess()
    }

    /// An AMQP client cannot see kept messages, and RabbitMQ would have dropped all of them.
    fn drops_kept_excess(&self) -> bool {
        self.settings.overflow == Overflow::DropHead || self.settings.has_amqp_rules()
    }

    fn has_kept_excess(&self) -> bool {
        let Share { messages, bytes } = self.queue.state.kept.usage;
        exceeds(messages, self.settings.length_max) || exceeds(bytes, self.settings.bytes_max)
    }

    /// Resets the state that applies only while dead letters stay, and notes an empty queue.
    pub(super) fn finish_kept(&mut self) {
        let state = &mut self.queue.state;
        if state.kept.usage.messages == 0 {
            state.kept = Kept::default();
        } else if state.unsettled + state.grace.held == 0 {
            state.kept.live_from = self.partition.log_end_offset.0;
        }
    }
}

fn detached(outgoing: &OutboxRow) -> Detached {
    Detached { offset: outgoing.offset, message: outgoing.message, base: None }
}

/// Returns the first row among `numbers` in the list with this index in [`LISTS`].
fn first(
    update: &mut QueueUpdate<'_>,
    index: usize,
    numbers: Range<u64>,
) -> Result<Option<Entry>, Error> {
    let (kept, list) = (update.queue.state.kept, LISTS[index]);
    let count = if list == NO_TARGET { kept.messages } else { kept.usage.messages - kept.messages };
    let from = kept.from[index].max(numbers.start);
    if count == 0 || from >= numbers.end {
        return Ok(None);
    }
    let range = keys::parked_for(update.ctx.space, update.ctx.id, list, from..numbers.end);
    let Some((row_key, row)) = update.ctx.first(range)? else { return Ok(None) };
    let short = || update.ctx.corrupt("parked message", "its key is too short");
    let number = keys::offset_of(&row_key).ok_or_else(short)?.0;
    if from == kept.from[index] {
        update.queue.state.kept.from[index] = number;
    }
    Ok(Some(Entry { list, number, row: ParkedRow::decode(update.ctx.space.shard, &row)? }))
}

fn drop_entry(update: &mut QueueUpdate<'_>, entry: &Entry, reason: &str) -> Result<(), Error> {
    let Entry { list, number, row } = entry;
    if *list == NO_TARGET {
        let next = update.unkeep(row)?;
        return update.discard(next, reason);
    }
    update.ctx.delete(keys::parked(update.ctx.space, update.ctx.id, *list, *number));
    update.queue.state.parked -= 1;
    update.uncount(row);
    let next = transferred::detach(update, row.outgoing.offset)?;
    update.queue.state.totals.count_drop(reason, update.ctx.level);
    update.settle_moved(&next, Some(&NewStep::dropped(reason)))
}

/// Drops up to `left` dead letters for the queue's retention or `drop-head`. Returns when to
/// continue.
pub(super) fn review(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<Option<i64>, Error> {
    if update.queue.state.kept.usage.messages == 0 {
        return Ok(None);
    }
    let mut due_ms = None;
    for index in 0..LISTS.len() {
        due_ms = due_ms.into_iter().chain(expire(update, index, left)?).min();
    }
    let spared = update
        .queue
        .state
        .spared
        .filter(|_| update.queue.state.exempt_limits(&update.settings).any());
    let drops = update.has_kept_excess() && update.drops_kept_excess();
    for (index, from) in [spared.map_or(0, |it| it.end), 0, 0].into_iter().enumerate() {
        while drops
            && update.has_kept_excess()
            && let Some(entry) = first(update, index, from..u64::MAX)?
        {
            if *left == 0 {
                return Ok(Some(update.ctx.stamp.time_ms));
            }
            drop_entry(update, &entry, Transfer::MaxLength.reason())?;
            *left -= 1;
        }
    }
    advance_live_from(update)?;
    Ok(due_ms)
}

/// Drops the first dead letters of a list while they exceed the retention. Returns when the next
/// one does.
fn expire(
    update: &mut QueueUpdate<'_>,
    index: usize,
    left: &mut u32,
) -> Result<Option<i64>, Error> {
    let retention_ms = update.settings.retention_ms;
    while retention_ms != UNLIMITED
        && let Some(entry) = first(update, index, 0..u64::MAX)?
    {
        let next = detached(&entry.row.outgoing);
        let end_ms = update.batch(next.offset)?.row.append_time.saturating_add(retention_ms);
        let end_ms = update.grace_of(&next).map_or(end_ms, |grace| grace.until_ms.max(end_ms));
        if *left == 0 || end_ms > update.ctx.stamp.time_ms {
            return Ok(Some(end_ms));
        }
        drop_entry(update, &entry, RETENTION)?;
        *left -= 1;
    }
    Ok(None)
}

/// Finds the oldest batch with an unsettled message, so that kept ones do not age the queue.
fn advance_live_from(update: &mut QueueUpdate<'_>) -> Result<(), Error> {
    let state = &update.queue.state;
    if state.kept.messages == 0 || state.unsettled == 0 {
        return Ok(());
    }
    let (from, cursor) = (Offset(state.kept.live_from), state.cursor);
    let mut oldest = update.queue.deliveries.keys().next().map_or(cursor, |at| cursor.min(*at));
    if state.message_rows > 0 && from < oldest {
        oldest = update.message_rows(from..oldest, 1)?.first().map_or(oldest, |(at, _)| *at);
    }
    if from < oldest {
        let (space, id) = (update.ctx.space, update.ctx.id);
        let row = update.ctx.last(&key::batches(space, id, from, Offset(oldest.0 + 1)))?;
        let batch = row.map(|row| decode_batch(space.shard, &row)).transpose()?;
        let batch = batch.filter(|batch| batch.next_offset() > oldest);
        update.queue.state.kept.live_from = batch.map_or(oldest, |batch| batch.base_offset).0;
    }
    Ok(())
}
