//! Message transitions: settling, dropping, dead-lettering and requeueing after a lease.
//!
//! Most functions take a `Detached`: a message that the caller has already taken out of the queue.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use super::QueueUpdate;
use super::delivery_end::{DeliveryEnd, Failure};
use super::expiry::ExpiryCause;
use crate::accounting;
use crate::model_mutant::ModelMutant;
use crate::mutant::{self, Mutant};
use crate::queue::delivery::{DeliveryRow, DeliveryState, Turn};
use crate::queue::history::FailureHistory;
use crate::queue::message::{Location, MessageRow, OutboxRow};
use crate::queue::search::{self, Detached};
use crate::queue::tracking::page::NewStep;
use crate::queue::{AttemptCounter, FailureKind, Message, Retry, Transfer, batches, fair, fifo};
use crate::settings::UNLIMITED;

/// The reason in the history of a message that exceeded the queue's retention.
pub(super) const RETENTION: &str = "retention";

impl QueueUpdate<'_> {
    /// Removes a message for good, for example after an acknowledgment, and subtracts its size from
    /// the queue's byte count.
    pub(super) fn settle(&mut self, next: &Detached, step: &NewStep<'_>) -> Result<(), Error> {
        self.release_bytes(next)?;
        self.settle_moved(next, Some(step))
    }

    /// Removes a message for good, but leaves the queue's byte count unchanged. Used when its size
    /// was subtracted earlier, as for a message moved to another queue.
    pub(super) fn settle_moved(
        &mut self,
        next: &Detached,
        step: Option<&NewStep<'_>>,
    ) -> Result<(), Error> {
        let offset = next.offset;
        self.track_removal(offset, step);
        if next.message.history {
            self.ctx.delete(keys::history(self.ctx.space, self.ctx.id, offset));
        }
        self.settle_in_batch(next.base.unwrap_or(offset), 1)?;
        self.end_delivery(offset);
        Ok(())
    }

    /// Makes sure that a detached message is never delivered again.
    pub(super) fn end_delivery(&mut self, offset: Offset) {
        self.queue.state.unsettled -= 1;
        self.queue.state.pass(offset);
        if self.queue.state.is_queued(offset) {
            let row = MessageRow { message: Message::plain(), location: Location::Settled };
            search::insert_row(self.queue, &mut self.ctx, offset, &row);
        }
    }

    /// Moves a message to another queue, such as the dead-letter queue. Without a target, keeps it
    /// if a consumer has failed it, and otherwise drops it.
    pub(super) fn dispose(&mut self, next: Detached, transfer: Transfer) -> Result<(), Error> {
        let exhausted = matches!(transfer, Transfer::AttemptsExhausted);
        let moves = transfer.explicit_target().is_some()
            || self.settings.has_dead_letter()
                && !(self.settings.fifo && ModelMutant::FifoDropsDeadLetters.is_enabled())
                && !(exhausted && mutant::is(Mutant::QueueDropExhausted));
        if moves {
            self.release_bytes(&next)?;
            self.track_move(next.offset, &transfer);
            self.push_to_outbox(next, transfer);
            self.unblock(next.message.group)
        } else if !self.settings.has_dead_letter() && self.is_kept_failure(&next, &transfer) {
            self.release_bytes(&next)?;
            self.keep(&next, transfer, self.ctx.stamp.time_ms)?;
            self.unblock(next.message.group)
        } else {
            self.discard(next, transfer.reason())
        }
    }

    /// Drops a message that was already removed from the queue's indexes.
    pub(super) fn discard(&mut self, next: Detached, reason: &str) -> Result<(), Error> {
        self.settle(&next, &NewStep::dropped(reason))?;
        self.queue.state.totals.count_drop(reason, self.ctx.level);
        self.unblock(next.message.group)
    }

    /// Dead-letters a message whose time to live has passed. Drops it instead if the queue's
    /// retention ended first.
    pub(super) fn expire(&mut self, mut next: Detached) -> Result<(), Error> {
        if self.is_exempt(&next) && self.expiry_cause(&mut next, None)?.is_none() {
            return self.reinsert(&next);
        }
        let retention_ms = self.settings.retention_ms;
        if !self.ctx.is_legacy() {
            let retained = retention_ms != UNLIMITED;
            let cause = if retained { self.expiry_cause(&mut next, None)? } else { None };
            return self.expire_by(next, cause.unwrap_or(ExpiryCause::TimeToLive));
        }
        if retention_ms != UNLIMITED {
            let batch = batches::containing(&mut self.ctx, next.offset)?;
            next.base = Some(batch.base_offset);
            let stored_ms = batch.row.append_time;
            let retention_end_ms = stored_ms.saturating_add(retention_ms);
            let queue_ttl_end_ms = match self.settings.time_to_live_ms {
                UNLIMITED => None,
                time => (next.message.acquired == 0).then_some(stored_ms.saturating_add(time)),
            };
            let own_ms = next.message.expires_ms.into_iter().chain(queue_ttl_end_ms).min();
            let now_ms = self.ctx.stamp.time_ms;
            if retention_end_ms <= now_ms && own_ms.is_none_or(|own_ms| retention_end_ms <= own_ms)
            {
                return self.expire_by(next, ExpiryCause::Retention);
            }
        }
        self.expire_by(next, ExpiryCause::TimeToLive)
    }

    /// Drops a message that exceeded the queue's retention, or dead-letters one that exceeded its
    /// time to live.
    pub(super) fn expire_by(
        &mut self,
        mut next: Detached,
        cause: ExpiryCause,
    ) -> Result<(), Error> {
        if self.must_hold(&next, cause) {
            self.release_bytes(&next)?;
            self.hold(&next);
            return self.unblock(next.message.group);
        }
        next.message.is_restored = self.grace_of(&next).is_some();
        match cause {
            ExpiryCause::Retention => self.discard(next, RETENTION),
            ExpiryCause::TimeToLive => self.dispose(next, Transfer::Expired),
        }
    }

    /// In a FIFO queue, allows the next message of `group` to be delivered after an earlier one was
    /// removed.
    pub(super) fn unblock(&mut self, group: Option<u64>) -> Result<(), Error> {
        if self.settings.fifo {
            fifo::unblock(self.queue, &mut self.ctx, group)?;
        }
        Ok(())
    }

    fn push_to_outbox(&mut self, next: Detached, transfer: Transfer) {
        let sequence = self.queue.state.outbox_next;
        self.queue.state.outbox_next += 1;
        let (space, id) = (self.ctx.space, self.ctx.id);
        let since_ms = self.ctx.stamp.time_ms;
        let Detached { offset, message, .. } = next;
        let outgoing = OutboxRow { offset, transfer, message, since_ms };
        self.ctx.put(keys::outbox(space, id, sequence), outgoing.encode());
        let row =
            MessageRow { message, location: Location::Outbox { sequence, extra_targets: None } };
        search::insert_row(self.queue, &mut self.ctx, offset, &row);
    }

    /// Removes an unleased message from the queue's rows and indexes, even if it is not the next
    /// one to be delivered.
    pub(super) fn detach(&mut self, offset: Offset, row: &MessageRow) -> Result<Detached, Error> {
        let group = row.message.group;
        let was_next = self.queue.resume_points.contains_key(&offset);
        if was_next && self.settings.fifo {
            self.queue.clear_resume_point(&mut self.ctx, offset);
        } else if was_next {
            self.queue.unskip_group(&mut self.ctx, offset);
        }
        search::remove_row(self.queue, &mut self.ctx, offset, row);
        if was_next && !self.settings.fifo {
            fair::advance_group(self.queue, &mut self.ctx, group)?;
        }
        self.unblock(group)?;
        let next = Detached { offset, message: row.message, base: None };
        if row.location == Location::Held {
            self.unhold(&next)?;
        }
        Ok(next)
    }

    /// Removes a message that is leased or awaiting redelivery from the queue, and returns it.
    pub(super) fn detach_delivery(&mut self, offset: Offset) -> Result<Detached, Error> {
        let delivery = self.queue.remove_delivery(offset);
        let next = Detached { offset, message: delivery.message, base: Some(delivery.base) };
        match delivery.state {
            DeliveryState::Leased { .. } => {
                let size = self.size(&next)?;
                let state = &mut self.queue.state;
                state.leased -= 1;
                state.leased_bytes = accounting::subtract(state.leased_bytes, size);
                if let Some(spared) = state.spared_at(offset) {
                    spared.leased.remove(size);
                }
            }
            DeliveryState::Returned { .. } => self.queue.state.returned -= 1,
        }
        self.queue.store_delivery(&mut self.ctx, offset);
        Ok(next)
    }

    /// Requeues or disposes of a message whose delivery ended without an acknowledgment.
    pub(super) fn requeue_or_dispose(
        &mut self,
        mut next: Detached,
        end: DeliveryEnd<'_>,
        delay_ms: Option<i64>,
    ) -> Result<(), Error> {
        self.track_end(&mut next, end);
        let totals = &mut self.queue.state.totals;
        let failure = match end {
            DeliveryEnd::Failed(failure) => Some(failure),
            DeliveryEnd::Released | DeliveryEnd::Undelivered => None,
            DeliveryEnd::Interrupted => {
                next.message.interrupted = next.message.interrupted.saturating_add(1);
                None
            }
        };
        match failure {
            Some(_) => totals.failed += 1,
            None => totals.released += 1,
        }
        let legacy = self.ctx.is_legacy();
        let cause = if legacy { None } else { self.expiry_cause(&mut next, None)? };
        if legacy && next.offset.0 < self.queue.state.retained_to
            || cause == Some(ExpiryCause::Retention)
        {
            return self.expire_by(next, ExpiryCause::Retention);
        }
        let mut backoff = self.settings.backoff;
        if let Some(failure) = failure {
            self.record_failure(&mut next, failure)?;
            let class = failure.reason.map_or("", |reason| reason.class.as_str());
            match self.settings.backoff_classes.get(class) {
                Some(Retry::Backoff(own)) => backoff = *own,
                Some(Retry::Reject) => return self.dispose(next, Transfer::Rejected),
                Some(Retry::Never) => return self.dispose(next, Transfer::AttemptsExhausted),
                None => {}
            }
        }
        let is_last = self.is_last_attempt(&next, end);
        if is_last && !next.message.is_sqs_delivery {
            return self.dispose(next, Transfer::AttemptsExhausted);
        }
        let now_ms = self.ctx.stamp.time_ms;
        let was_offered = self.is_immediate(&next) && !matches!(end, DeliveryEnd::Undelivered);
        if let Some(cause) = cause.or(was_offered.then_some(ExpiryCause::TimeToLive)) {
            return self.expire_by(next, cause);
        }
        if legacy && next.message.expires_ms.is_some_and(|expires| expires <= now_ms) {
            return self.expire(next);
        }
        if !legacy {
            self.rewind_expiry_scan(&next);
        }
        let failed = failure.is_some();
        let backoff = || {
            let seed = next.offset.0 ^ (u64::from(next.message.failed) << 48);
            backoff.delay_ms(next.message.failed, seed, self.ctx.level)
        };
        // No retry follows the last attempt, so a backoff would only delay the dead letter.
        let delay_ms = delay_ms.unwrap_or_else(|| if failed && !is_last { backoff() } else { 0 });
        self.requeue(next, (delay_ms > 0).then(|| now_ms.saturating_add(delay_ms)));
        Ok(())
    }

    /// Makes a message available for redelivery, at `due_ms` if that is set.
    fn requeue(&mut self, next: Detached, due_ms: Option<i64>) {
        match due_ms {
            Some(due_ms) if !self.settings.fifo => {
                let row = MessageRow { message: next.message, location: Location::Due { due_ms } };
                search::insert_row(self.queue, &mut self.ctx, next.offset, &row);
            }
            due_ms => {
                let base = next.base.expect("a leased message has a base offset");
                let state = DeliveryState::Returned { due_ms };
                self.queue.state.returned += 1;
                let message = next.message;
                let turn = if message.is_sqs_delivery && self.settings.fifo {
                    Turn::last(&self.queue.state, self.partition.log_end_offset)
                } else {
                    Turn::default()
                };
                let row = DeliveryRow {
                    message,
                    base,
                    state,
                    attempt: None,
                    is_pinned: false,
                    redelivered_ms: None,
                    turn,
                    consumer: 0,
                    is_reacquired: false,
                };
                self.queue.add_delivery(&mut self.ctx, next.offset, row);
            }
        }
    }

    /// Whether the delivery that just ended was the last attempt that `attempts_max` allows for
    /// this message.
    fn is_last_attempt(&self, next: &Detached, end: DeliveryEnd<'_>) -> bool {
        let counts = match (self.settings.attempts_counted, end) {
            (_, DeliveryEnd::Failed(_)) => true,
            (AttemptCounter::Acquired, DeliveryEnd::Released) => !self.ctx.is_legacy(),
            (AttemptCounter::Failed, DeliveryEnd::Released)
            | (_, DeliveryEnd::Undelivered | DeliveryEnd::Interrupted) => false,
        };
        counts && self.is_exhausted(next)
    }

    /// Whether a message has used all the attempts that `attempts_max` allows.
    pub(super) fn is_exhausted(&self, Detached { offset, message, .. }: &Detached) -> bool {
        let attempts = match self.settings.attempts_counted {
            AttemptCounter::Acquired => message.acquired.saturating_sub(message.interrupted.into()),
            AttemptCounter::Failed => message.failed,
        };
        let attempts_max = self.attempts_max(*offset);
        attempts_max > 0 && attempts >= attempts_max
    }

    /// Returns the `attempts_max` of the message at `offset`, which may be spared.
    pub(super) fn attempts_max(&self, offset: Offset) -> u32 {
        let spared = self.queue.state.spared.as_ref().filter(|it| offset.0 < it.end);
        spared.map_or(self.settings.attempts_max, |it| it.attempts_max)
    }

    /// Counts a failed delivery of a message. If it may become a dead letter, also stores the
    /// details of the failure.
    pub(super) fn record_failure(
        &mut self,
        next: &mut Detached,
        failure: Failure<'_>,
    ) -> Result<(), Error> {
        next.message.failed = next.message.failed.saturating_add(1);
        let may_be_last = failure.kind == FailureKind::Rejected
            || self.settings.attempts_max > 0
            || !self.settings.backoff_classes.is_empty();
        if !(self.settings.has_dead_letter() || may_be_last && self.can_keep()) {
            return Ok(());
        }
        let key = keys::history(self.ctx.space, self.ctx.id, next.offset);
        let known = if next.message.history { self.ctx.get(&key)? } else { None };
        let known =
            known.map(|row| FailureHistory::decode(self.ctx.space.shard, &row)).transpose()?;
        let mut history = known.unwrap_or_default();
        history.record(self.ctx.stamp.time_ms, failure.kind, failure.reason);
        self.ctx.put(key, history.encode());
        next.message.history = true;
        Ok(())
    }
}
