//! Expires messages according to the queue's current settings. A message stores only its own time
//! to live, never a copy of the queue's.
//!
//! Batches are stored oldest first, so a queue tracks up to which offset it has expired messages,
//! separately for retention and for time to live. A message that is released below that offset is
//! checked again, so a limit that was raised in the meantime applies to it too.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;

use super::Parts;
use super::purge::{Why, sweep};
use crate::batches;
use crate::mark::Mark;
use crate::ready::{self, Next};
use crate::settings::UNLIMITED;

/// Batches per scan when checking ages.
const BATCHES_AT_ONCE: usize = 64;

/// How long a message with a time to live of 0 stays available to waiting consumers. A consumer
/// that was just served needs a moment to send its next receive.
const HAND_OVER_MS: i64 = 100;

/// Returns how long a message with this time to live is kept.
pub(super) fn lifetime_ms(time_to_live_ms: i64) -> i64 {
    if time_to_live_ms == 0 { HAND_OVER_MS } else { time_to_live_ms }
}

/// The time limit that a message has exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Over {
    /// The queue's retention.
    Retention,
    /// The message's time to live, or the queue's.
    TimeToLive,
}

/// One of a queue's two age limits: retention or time to live.
#[derive(Clone, Copy)]
struct Limit {
    over: Over,
    span_ms: i64,
    /// All unleased messages below this offset that exceed the limit have been removed.
    done_to: u64,
}

impl Parts<'_> {
    /// Whether a message or its queue has a time to live of 0.
    pub(super) fn is_immediate(&self, next: &Next) -> bool {
        next.message.immediate || self.settings.time_to_live_ms == 0
    }

    /// Returns the time limit that a message exceeded first, if any. `stored_ms` is the message's
    /// append time, if known.
    pub(super) fn over(
        &mut self,
        next: &mut Next,
        stored_ms: Option<i64>,
    ) -> Result<Option<Over>, Error> {
        let (retention_ms, lives_ms) =
            (self.settings.retention_ms, lifetime_ms(self.settings.time_to_live_ms));
        let own = next.message.expires_ms;
        if retention_ms == UNLIMITED && lives_ms == UNLIMITED && own.is_none() {
            return Ok(None);
        }
        let stored_ms = match stored_ms {
            Some(stored_ms) => stored_ms,
            None => {
                let base = next.base.unwrap_or(next.offset);
                let batch = batches::containing(&mut self.work, base)?;
                next.base = Some(batch.base_offset);
                batch.row.append_time
            }
        };
        if let Some((before, copied_ms)) = self.queue.state.copied
            && next.offset.0 < before
            && own == Some(stored_ms.saturating_add(copied_ms))
        {
            next.message.expires_ms = None;
        }
        let after = |span_ms| (span_ms != UNLIMITED).then(|| stored_ms.saturating_add(span_ms));
        let kept = after(retention_ms).map(|at| (at, Over::Retention));
        let lives = after(lives_ms).into_iter().chain(next.message.expires_ms).min();
        let lives = lives.map(|at| (at, Over::TimeToLive));
        let first = kept.into_iter().chain(lives).min_by_key(|(at, _)| *at);
        Ok(first.filter(|(at, _)| *at <= self.work.stamp.time_ms).map(|(_, over)| over))
    }

    /// Moves the expiry scan back to a message that returns from a lease, so that the message still
    /// expires.
    pub(super) fn look_at_age_again(&mut self, next: &Next) {
        let base = next.base.expect("a leased message has a base offset").0;
        let state = &mut self.queue.state;
        let passed = base < state.retained_to || base < state.outlived_to;
        if passed {
            state.retained_to = state.retained_to.min(base);
            state.outlived_to = state.outlived_to.min(base);
            // The tick computes the actual expiry time.
            state.wake_at(self.work.stamp.time_ms);
        }
    }

    /// Clears a message's elapsed expiry time if it was only a copy of the queue's former time to
    /// live. Returns whether the message is kept for that reason.
    pub(super) fn was_copied(&mut self, offset: Offset, mark: &Mark) -> Result<bool, Error> {
        let mut next = Next { offset, message: mark.message, base: None };
        if self.queue.state.copied.is_none() || self.over(&mut next, None)?.is_some() {
            return Ok(false);
        }
        ready::leave(self.queue, &mut self.work, offset, mark);
        let mark = Mark { message: next.message, ..*mark };
        ready::wait(self.queue, &mut self.work, offset, &mark);
        Ok(true)
    }

    fn limits(&self) -> [Limit; 2] {
        let (state, settings) = (&self.queue.state, &self.settings);
        [
            Limit {
                over: Over::TimeToLive,
                span_ms: lifetime_ms(settings.time_to_live_ms),
                done_to: state.outlived_to,
            },
            Limit {
                over: Over::Retention,
                span_ms: settings.retention_ms,
                done_to: state.retained_to,
            },
        ]
    }
}

/// Removes unleased messages that exceed the queue's time to live or retention.
pub(super) fn apply(parts: &mut Parts<'_>, left: &mut u32) -> Result<(), Error> {
    for limit in parts.limits() {
        if limit.span_ms == UNLIMITED {
            continue;
        }
        let done_to = remove(parts, left, limit)?;
        match limit.over {
            Over::Retention => parts.queue.state.retained_to = done_to,
            Over::TimeToLive => parts.queue.state.outlived_to = done_to,
        }
    }
    Ok(())
}

/// Removes messages that exceed one limit. Returns the offset up to which it finished.
fn remove(parts: &mut Parts<'_>, left: &mut u32, limit: Limit) -> Result<u64, Error> {
    let newest_ms = parts.work.stamp.time_ms.saturating_sub(limit.span_ms);
    let mut from = Offset(limit.done_to);
    while *left > 0 {
        let mut to = from;
        for batch in parts.batches_from(from, BATCHES_AT_ONCE)? {
            if batch.row.append_time > newest_ms {
                break;
            }
            to = batch.next_offset();
        }
        if to == from {
            break;
        }
        sweep(parts, from..to, left, Why::TooOld)?;
        if *left > 0 {
            from = to;
            *left -= 1;
        }
    }
    Ok(from.0)
}

/// Returns the time at which the oldest unchecked batch expires.
pub(super) fn next_due(parts: &mut Parts<'_>) -> Result<Option<i64>, Error> {
    let mut due: Option<i64> = None;
    for Limit { span_ms, done_to, .. } in parts.limits() {
        if span_ms == UNLIMITED {
            continue;
        }
        let batch = parts.batches_from(Offset(done_to), 1)?.pop();
        let at = batch.map(|batch| batch.row.append_time.saturating_add(span_ms));
        due = due.into_iter().chain(at).min();
    }
    Ok(due)
}
