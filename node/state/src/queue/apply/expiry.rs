//! Expires messages according to the queue's current settings. A message stores only its own time
//! to live, not a copy of the queue's.
//!
//! Messages are stored oldest first, so a queue only needs the offset up to which it has checked
//! them: one offset for retention, and one for time to live. Leased messages are skipped, and
//! checked again when they are released.
//!
//! The exception is a message with `ttl_after_delay`, whose age says nothing about its expiry. It
//! gets a copy of the queue's time to live when its delay ends, and then expires like a message
//! with its own. A [`Spared`] message can also have a fixed expiry.

use std::num::NonZeroI64;

use kontiki_storage::Error;
use kontiki_storage::id::Offset;

use super::QueueUpdate;
use super::purge::{RemovalCause, sweep};
use crate::queue::message::MessageRow;
use crate::queue::search::{self, Detached};
use crate::queue::{Message, Spared, batches};
use crate::settings::UNLIMITED;

/// Batches per scan when checking ages.
const BATCHES_PER_SCAN: usize = 64;

/// How long a message with a time to live of 0 is kept, so that a consumer that is between two
/// receive requests can still get it.
const ZERO_TTL_GRACE_MS: i64 = 100;

/// Returns how long a message with this time to live is kept.
pub(super) fn lifetime_ms(time_to_live_ms: i64) -> i64 {
    if time_to_live_ms == 0 { ZERO_TTL_GRACE_MS } else { time_to_live_ms }
}

/// The time limit that a message has exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExpiryCause {
    /// The queue's retention.
    Retention,
    /// The message's time to live, or the queue's.
    TimeToLive,
}

/// One of a queue's two age limits: retention or time to live.
#[derive(Clone, Copy)]
struct AgeLimit {
    cause: ExpiryCause,
    span_ms: i64,
    /// The offset up to which messages have been expired under this limit, except for leased ones.
    expired_to: u64,
}

impl QueueUpdate<'_> {
    /// Returns the queue's time to live for the message at `offset`, which may be [`Spared`].
    fn time_to_live_ms(&self, offset: Offset) -> i64 {
        let spared = self.queue.state.spared.as_ref().filter(|it| offset.0 < it.end);
        spared.map_or(self.settings.time_to_live_ms, |it| it.time_to_live_ms)
    }

    fn may_have_fixed_expiry(&self, offset: Offset) -> bool {
        let end = self.queue.state.spared.as_ref().and_then(|it| it.fixed_expiry_end);
        end.is_some_and(|end| offset.0 < end)
    }

    /// Whether the queue's time to live limits the age of a message.
    pub(super) fn expires_by_age(&self, offset: Offset, message: &Message) -> bool {
        let is_fixed = message.acquired > 0
            && message.own_expires_ms.is_none()
            && self.may_have_fixed_expiry(offset);
        !message.ttl_after_delay && !is_fixed
    }

    /// Returns the time to live for the search from the oldest message.
    fn oldest_ttl_ms(&self) -> i64 {
        self.time_to_live_ms(Offset(0))
    }

    /// Returns the time at which a message stored now exceeds the queue's time to live, if the
    /// message needs its own timer for that. It does while the queue has [`Spared`] messages with a
    /// different time to live: the search for expired messages starts at the oldest one and uses
    /// that time to live, so it would not expire the new message at the right time.
    pub(super) fn ttl_timer_ms(&self) -> Option<i64> {
        let ttl_ms = self.settings.time_to_live_ms;
        (ttl_ms != UNLIMITED && ttl_ms != self.oldest_ttl_ms())
            .then(|| self.ctx.stamp.time_ms.saturating_add(lifetime_ms(ttl_ms)))
    }

    /// Whether a message or its queue has a time to live of 0.
    pub(super) fn is_immediate(&self, next: &Detached) -> bool {
        next.message.immediate || self.time_to_live_ms(next.offset) == 0
    }

    /// Whether a message with a time to live of 0 found no consumer when it was stored. A delayed
    /// message looks for one only when it is due.
    pub(super) fn found_no_consumer(&self, offset: Offset, message: &Message) -> bool {
        offset.0 < self.queue.state.consumers.unattended_to
            && (message.immediate || self.time_to_live_ms(offset) == 0)
            && !message.ttl_after_delay
    }

    /// Called when messages with a time to live of 0 were stored. If the queue has no attached
    /// consumer, fires its timer, so that the leader can expire them before their grace ends.
    pub(super) fn offer_immediate(&mut self) {
        let state = &mut self.queue.state;
        if state.consumers.is_stored && state.consumers.count == 0 {
            state.consumers.offered_to = self.partition.log_end_offset.0;
            state.wake_at(self.ctx.stamp.time_ms);
        }
    }

    /// Returns why a message has expired (retention or time to live, whichever ended first), or
    /// `None` if it has not. `stored_ms` is its append time, if known.
    pub(super) fn expiry_cause(
        &mut self,
        next: &mut Detached,
        stored_ms: Option<i64>,
    ) -> Result<Option<ExpiryCause>, Error> {
        let (retention_ms, ttl_ms) =
            (self.settings.retention_ms, lifetime_ms(self.time_to_live_ms(next.offset)));
        let own = next.message.expires_ms;
        if retention_ms == UNLIMITED && ttl_ms == UNLIMITED && own.is_none() {
            return Ok(None);
        }
        if let Some(grace) = self.grace_of(next).filter(|grace| grace.delivers_expired) {
            if own.is_some_and(|own_ms| own_ms <= self.ctx.stamp.time_ms) {
                next.message.expires_ms = Some(grace.until_ms);
                self.queue.state.grace.renewed_ms = Some(grace.until_ms);
            }
            return Ok(None);
        } else if self.is_renewed(next) {
            next.message.expires_ms = Some(self.ctx.stamp.time_ms);
        }
        let stored_ms = match stored_ms {
            Some(stored_ms) => stored_ms,
            None => {
                let base = next.base.unwrap_or(next.offset);
                let batch = batches::containing(&mut self.ctx, base)?;
                next.base = Some(batch.base_offset);
                batch.row.append_time
            }
        };
        let is_copy = self.queue.state.copied_ttl.is_some_and(|(before, copied_ms)| {
            next.offset.0 < before && own == Some(stored_ms.saturating_add(copied_ms))
        });
        if is_copy {
            next.message.expires_ms = None;
        }
        if (is_copy || next.message.acquired == 0) && self.may_have_fixed_expiry(next.offset) {
            // With a timer, the message still follows the queue's time to live after a delivery.
            let own_ms = NonZeroI64::new(next.message.expires_ms.unwrap_or(i64::MAX));
            next.message.own_expires_ms = next.message.own_expires_ms.or(own_ms);
        }
        let after = |span_ms| (span_ms != UNLIMITED).then(|| stored_ms.saturating_add(span_ms));
        let retention_end = after(retention_ms).map(|at| (at, ExpiryCause::Retention));
        let queue_ttl_end =
            after(ttl_ms).filter(|_| self.expires_by_age(next.offset, &next.message));
        if let Some(own_ms) = next.message.own_expires_ms {
            let own_ms = Some(own_ms.get()).filter(|it| *it != i64::MAX);
            next.message.expires_ms = queue_ttl_end.into_iter().chain(own_ms).min();
        }
        let ttl_end = queue_ttl_end.into_iter().chain(next.message.expires_ms).min();
        let ttl_end = ttl_end.map(|at| (at, ExpiryCause::TimeToLive));
        let first = retention_end.into_iter().chain(ttl_end).min_by_key(|(at, _)| *at);
        Ok(first.filter(|(at, _)| *at <= self.ctx.stamp.time_ms).map(|(_, cause)| cause))
    }

    /// Starts the queue's time to live for a message whose delay has just ended, and returns its
    /// row. A later call for the same message does not postpone its expiry.
    pub(super) fn start_ttl(&mut self, offset: Offset, mut row: MessageRow) -> MessageRow {
        let ttl_ms = lifetime_ms(self.time_to_live_ms(offset));
        if row.message.ttl_after_delay && ttl_ms != UNLIMITED {
            search::remove_row(self.queue, &mut self.ctx, offset, &row);
            let at = self.ctx.stamp.time_ms.saturating_add(ttl_ms);
            row.message.expires_ms = Some(row.message.expires_ms.map_or(at, |own| own.min(at)));
            search::insert_row(self.queue, &mut self.ctx, offset, &row);
        }
        row
    }

    /// Makes the search for expired messages go back to a message whose lease has ended. The search
    /// skips leased messages, so this one might otherwise never expire. The same holds for the
    /// search for messages to drop behind spared ones.
    pub(super) fn rewind_expiry_scan(&mut self, next: &Detached) {
        if let Some(Spared { end, evict_from: from, .. }) = &mut self.queue.state.spared
            && next.offset.0 >= *end
        {
            *from = next.offset.0.min(*from);
        }
        if self.is_exempt(next) {
            return;
        }
        let base = next.base.expect("a leased message has a base offset").0;
        let state = &mut self.queue.state;
        let passed =
            base < state.retained_to || base < state.expired_to && !next.message.ttl_after_delay;
        if passed {
            state.retained_to = state.retained_to.min(base);
            state.expired_to = state.expired_to.min(base);
            // Fire the queue's timer now, so that it recomputes when the next message expires.
            state.wake_at(self.ctx.stamp.time_ms);
        }
    }

    /// Clears or moves a message's expiry time if it was merely copied from the queue's time to
    /// live. Returns `true` if the message has not expired under the current settings.
    pub(super) fn clear_copied_ttl(
        &mut self,
        offset: Offset,
        row: &MessageRow,
    ) -> Result<bool, Error> {
        let mut next = Detached { offset, message: row.message, base: None };
        let is_copy = self.queue.state.copied_ttl.is_some() || row.message.own_expires_ms.is_some();
        if !is_copy || self.expiry_cause(&mut next, None)?.is_some() {
            return Ok(false);
        }
        search::remove_row(self.queue, &mut self.ctx, offset, row);
        let row = MessageRow { message: next.message, ..*row };
        search::insert_row(self.queue, &mut self.ctx, offset, &row);
        Ok(true)
    }

    fn limits(&self) -> [AgeLimit; 2] {
        let (state, settings) = (&self.queue.state, &self.settings);
        [
            AgeLimit {
                cause: ExpiryCause::TimeToLive,
                span_ms: lifetime_ms(self.oldest_ttl_ms()),
                expired_to: state.expired_to,
            },
            AgeLimit {
                cause: ExpiryCause::Retention,
                span_ms: settings.retention_ms,
                expired_to: state.retained_to,
            },
        ]
    }
}

/// Removes unleased messages that exceed the queue's time to live or retention.
pub(super) fn apply(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    for limit in update.limits() {
        if limit.span_ms == UNLIMITED {
            continue;
        }
        let expired_to = remove(update, left, limit)?;
        match limit.cause {
            ExpiryCause::Retention => update.queue.state.retained_to = expired_to,
            ExpiryCause::TimeToLive => update.queue.state.expired_to = expired_to,
        }
    }
    Ok(())
}

/// Removes messages that are older than `limit` allows. Returns the offset up to which all were
/// checked.
fn remove(update: &mut QueueUpdate<'_>, left: &mut u32, limit: AgeLimit) -> Result<u64, Error> {
    let newest_ms = update.ctx.stamp.time_ms.saturating_sub(limit.span_ms);
    let mut from = Offset(limit.expired_to);
    let cause = match limit.cause {
        ExpiryCause::Retention => RemovalCause::Retention,
        ExpiryCause::TimeToLive => RemovalCause::TimeToLive,
    };
    let is_zero_ttl = limit.cause == ExpiryCause::TimeToLive && update.oldest_ttl_ms() == 0;
    let unattended_to = if is_zero_ttl { update.queue.state.consumers.unattended_to } else { 0 };
    while *left > 0 {
        let mut to = from;
        for batch in update.batches_from(from, BATCHES_PER_SCAN)? {
            if batch.row.append_time > newest_ms && batch.next_offset().0 > unattended_to {
                break;
            }
            to = batch.next_offset();
        }
        if to == from {
            break;
        }
        sweep(update, from..to, left, cause)?;
        if *left > 0 {
            from = to;
            *left -= 1;
        }
    }
    Ok(from.0)
}

/// Returns when the next stored batch reaches the queue's retention or time to live.
pub(super) fn next_due(update: &mut QueueUpdate<'_>) -> Result<Option<i64>, Error> {
    let mut due: Option<i64> = None;
    for AgeLimit { span_ms, expired_to, .. } in update.limits() {
        if span_ms == UNLIMITED {
            continue;
        }
        let batch = update.batches_from(Offset(expired_to), 1)?.pop();
        let at = batch.map(|batch| batch.row.append_time.saturating_add(span_ms));
        due = due.into_iter().chain(at).min();
    }
    Ok(due)
}
