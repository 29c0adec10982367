//! Holds the restored messages that expiry would drop during a [grace period](crate::grace).
//!
//! A held message has left the queue's order, counts and limits, so it affects no other message.
//! When the settings change or the period ends, a review returns it to its place, or drops it.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;

use super::expiry::ExpiryCause;
use super::{QueueUpdate, divert, tick};
use crate::grace::{Grace, Limit};
use crate::queue::fifo;
use crate::queue::message::{Location, MessageRow};
use crate::queue::search::{self, Detached};

impl QueueUpdate<'_> {
    fn grace(&self) -> Option<Grace> {
        self.partition.grace(Limit::Age, self.ctx.stamp.time_ms)
    }

    /// Returns the period in which a message must not be dropped for its age. One with a time to
    /// live of 0 was never meant to be stored.
    pub(super) fn grace_of(&self, next: &Detached) -> Option<Grace> {
        if self.is_restored(next) && !self.is_immediate(next) { self.grace() } else { None }
    }

    fn is_restored(&self, next: &Detached) -> bool {
        next.offset.0 < self.partition.grace_end || next.message.is_restored
    }

    /// Whether an expired message stays. Dead-lettering deletes nothing, and delay queues need it.
    pub(super) fn must_hold(&self, next: &Detached, cause: ExpiryCause) -> bool {
        self.grace_of(next).is_some()
            && !(cause == ExpiryCause::TimeToLive && self.settings.has_dead_letter())
    }

    /// Whether a message's own expiry has passed, and was replaced so that it could be delivered.
    pub(super) fn is_renewed(&self, next: &Detached) -> bool {
        let renewed_ms = self.queue.state.grace.renewed_ms;
        renewed_ms.is_some() && next.message.expires_ms == renewed_ms && self.is_restored(next)
    }

    /// Whether an operator has asked to deliver a message even if it has expired.
    pub(super) fn is_exempt(&self, next: &Detached) -> bool {
        self.grace_of(next).is_some_and(|grace| grace.delivers_expired)
    }

    /// Holds a message whose bytes no longer count.
    pub(super) fn hold(&mut self, next: &Detached) {
        let row = MessageRow { message: next.message, location: Location::Held };
        search::insert_row(self.queue, &mut self.ctx, next.offset, &row);
        self.queue.state.unsettled -= 1;
        self.queue.state.grace.held += 1;
        if self.is_exempt(next) {
            self.queue.state.grace.review_from = Some(0);
        }
        if let Some(due_ms) = next_due(self) {
            self.queue.state.wake_at(due_ms);
        }
    }

    /// Counts a message again whose row as a held one was removed.
    pub(super) fn unhold(&mut self, next: &Detached) -> Result<(), Error> {
        self.queue.state.grace.held -= 1;
        self.count_again(next)
    }

    /// Counts a message that was held or kept as unsettled again.
    pub(super) fn count_again(&mut self, next: &Detached) -> Result<(), Error> {
        let size = self.size(next)?;
        let state = &mut self.queue.state;
        state.bytes += size;
        state.unsettled += 1;
        if let Some(spared) = state.spared_at(next.offset) {
            spared.stored.add(size);
        }
        Ok(())
    }

    /// Makes a message available at its original position.
    pub(super) fn reinsert(&mut self, next: &Detached) -> Result<(), Error> {
        let row = MessageRow { message: next.message, location: Location::Ready };
        match next.message.group.filter(|_| self.settings.fifo) {
            Some(group) => fifo::reinsert(self.queue, &mut self.ctx, (group, next.offset), row)?,
            None => tick::make_ready(self, next.offset, row),
        }
        Ok(())
    }
}

/// Compares held messages with the current settings, if those have changed or the period is over.
pub(super) fn review(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    let (grace, state) = (update.grace(), &mut update.queue.state);
    let delivers = grace.is_some_and(|grace| grace.delivers_expired);
    if std::mem::replace(&mut state.grace.is_delivering, delivers) && !delivers {
        (state.retained_to, state.expired_to, state.grace.review_from) = (0, 0, Some(0));
    }
    if grace.is_none() && state.grace.held > 0 {
        state.grace.review_from.get_or_insert(0);
    }
    let Some(from) = state.grace.review_from.take_if(|_| *left > 0) else { return Ok(()) };
    let rest = Offset(from)..update.partition.log_end_offset;
    for (offset, value) in update.message_rows(rest, *left as usize)? {
        *left -= 1;
        update.queue.state.grace.review_from = (*left == 0).then_some(offset.0 + 1);
        let row = MessageRow::decode(update.ctx.space.shard, &value)?;
        let mut next = Detached { offset, message: row.message, base: None };
        if row.location != Location::Held {
            if !delivers
                && update.is_renewed(&next)
                && update.expiry_cause(&mut next, None)?.is_some()
                && let Some(next) = divert::detach_unleased(update, offset)?
            {
                update.expire(next)?;
            }
            continue;
        }
        let batch = update.batch(offset)?;
        let stored_ms = batch.row.append_time;
        next.base = Some(batch.base_offset);
        let cause = update.expiry_cause(&mut next, Some(stored_ms))?;
        if cause.is_some_and(|cause| update.must_hold(&next, cause)) {
            continue;
        }
        update.detach(offset, &row)?;
        if let Some(cause) = cause {
            update.expire_by(next, cause)?;
        } else {
            update.rewind_expiry_scan(&next);
            update.reinsert(&next)?;
        }
    }
    Ok(())
}

/// Returns when [`review`] next has work.
pub(super) fn next_due(update: &QueueUpdate<'_>) -> Option<i64> {
    let state = update.queue.state.grace;
    let running = update.grace().filter(|_| state.review_from.is_none());
    let due_ms = running.map_or(update.ctx.stamp.time_ms, |grace| grace.until_ms);
    (state.held > 0 || state.is_delivering || state.review_from.is_some()).then_some(due_ms)
}
