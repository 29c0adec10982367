//! What is too old is removed, by what the queue is set to at the moment: a message has its own
//! time to live, and never a copy of the queue's.
//!
//! Batches are stored in the order of their age, so a queue knows up to where it has removed what
//! waited, for its retention and for its time to live. What comes back below that is looked at
//! again, so a longer time that is set meanwhile counts for it too.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;

use super::Parts;
use super::purge::{Why, sweep};
use crate::batches;
use crate::mark::Mark;
use crate::ready::{self, Next};
use crate::settings::UNLIMITED;

/// Batches whose age is looked at in one step.
const BATCHES_AT_ONCE: usize = 64;

/// How long a message with a time to live of 0 is there for consumers that wait: one that has just
/// been served needs a moment to ask again.
const HAND_OVER_MS: i64 = 100;

/// How long a message with this time to live is kept.
pub(super) fn lifetime_ms(time_to_live_ms: i64) -> i64 {
    if time_to_live_ms == 0 { HAND_OVER_MS } else { time_to_live_ms }
}

/// Which time is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Over {
    /// The queue's retention.
    Retention,
    /// The message's time to live, or the queue's.
    TimeToLive,
}

/// One of the two times of a queue.
#[derive(Clone, Copy)]
struct Limit {
    over: Over,
    span_ms: i64,
    /// Before this offset, nothing waits for which it is over.
    done_to: u64,
}

impl Parts<'_> {
    /// Whether a message has a time to live of 0, its own or that of the queue.
    pub(super) fn is_immediate(&self, next: &Next) -> bool {
        next.message.immediate || self.settings.time_to_live_ms == 0
    }

    /// Which of a message's times was over first, if any is. `stored_ms`: when it was stored, where
    /// that is known.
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

    /// A message that was held goes on waiting: it is to be found when it is too old.
    pub(super) fn look_at_age_again(&mut self, next: &Next) {
        let base = next.base.expect("it was held").0;
        let state = &mut self.queue.state;
        let passed = base < state.retained_to || base < state.outlived_to;
        if passed {
            state.retained_to = state.retained_to.min(base);
            state.outlived_to = state.outlived_to.min(base);
            // The tick finds out when it is.
            state.wake_at(self.work.stamp.time_ms);
        }
    }

    /// Whether a message that has a time of its own which is over lives on, since it was only a
    /// copy of what the queue's was. Then it has lost it.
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

/// Removes what waits and is too old.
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

/// Returns up to where it is done.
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

/// When the oldest batch that was not looked at yet is too old.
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
