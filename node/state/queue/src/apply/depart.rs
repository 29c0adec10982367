//! Message transitions: settling, dropping, dead-lettering and requeueing after a lease.
//!
//! Most functions take a detached message: one that was removed from its rows and indexes.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use super::Parts;
use super::age::Over;
use super::settle::{Ended, Failure};
use crate::held::{Held, Place};
use crate::history::History;
use crate::mark::{Mark, Outgoing, Waiting};
use crate::mutant::{self, Mutant};
use crate::ready::{self, Next};
use crate::settings::UNLIMITED;
use crate::{Counter, Retry, Transfer, batches};
use crate::{fair, groups};

impl Parts<'_> {
    /// Settles a detached message and releases its bytes.
    pub(super) fn settle(&mut self, next: &Next) -> Result<(), Error> {
        self.release_bytes(next)?;
        self.settle_moved(next)
    }

    /// Settles a message whose bytes are already released, such as one from the outbox (the
    /// messages in transit to other queues).
    pub(super) fn settle_moved(&mut self, next: &Next) -> Result<(), Error> {
        let offset = next.offset;
        if next.message.history {
            self.work.delete(keys::history(self.work.space, self.work.id, offset));
        }
        self.settle_in_batch(next.base.unwrap_or(offset), 1)?;
        self.queue.state.unsettled -= 1;
        if offset >= self.queue.state.cursor {
            let mark = Mark { message: crate::Message::plain(), waiting: Waiting::Gone };
            ready::wait(self.queue, &mut self.work, offset, &mark);
        }
        Ok(())
    }

    /// Transfers a detached message to another queue, or drops it if there is no target.
    pub(super) fn dispose(&mut self, next: Next, transfer: Transfer) -> Result<(), Error> {
        let exhausted = matches!(transfer, Transfer::AttemptsExhausted);
        let moves = transfer.wanted().is_some()
            || self.settings.has_dead_letter() && !(exhausted && mutant::is(Mutant::DropExhausted));
        if moves {
            self.release_bytes(&next)?;
            self.send_away(next, transfer);
            self.unblock(next.message.group)
        } else {
            self.discard(next)
        }
    }

    /// Drops a detached message.
    pub(super) fn discard(&mut self, next: Next) -> Result<(), Error> {
        self.settle(&next)?;
        self.queue.state.totals.dropped += 1;
        self.unblock(next.message.group)
    }

    /// Expires a detached message. If retention ended before its time to live, the message is
    /// dropped rather than dead-lettered.
    pub(super) fn expire(&mut self, mut next: Next) -> Result<(), Error> {
        let retention_ms = self.settings.retention_ms;
        if !self.work.is_old() {
            let retained = retention_ms != UNLIMITED;
            let over = if retained { self.over(&mut next, None)? } else { None };
            return self.end(next, over.unwrap_or(Over::TimeToLive));
        }
        if retention_ms != UNLIMITED {
            let batch = batches::containing(&mut self.work, next.offset)?;
            next.base = Some(batch.base_offset);
            let stored_ms = batch.row.append_time;
            let kept_ms = stored_ms.saturating_add(retention_ms);
            let of_queue = match self.settings.time_to_live_ms {
                UNLIMITED => None,
                time => (next.message.acquired == 0).then_some(stored_ms.saturating_add(time)),
            };
            let own_ms = next.message.expires_ms.into_iter().chain(of_queue).min();
            let now_ms = self.work.stamp.time_ms;
            if kept_ms <= now_ms && own_ms.is_none_or(|own_ms| kept_ms <= own_ms) {
                return self.discard(next);
            }
        }
        self.dispose(next, Transfer::Expired)
    }

    /// Drops or dead-letters a detached message, depending on which time limit it exceeded.
    pub(super) fn end(&mut self, next: Next, over: Over) -> Result<(), Error> {
        match over {
            Over::Retention => self.discard(next),
            Over::TimeToLive => self.dispose(next, Transfer::Expired),
        }
    }

    /// Resumes a FIFO group after one of its messages was removed.
    pub(super) fn unblock(&mut self, group: Option<u64>) -> Result<(), Error> {
        if self.settings.fifo {
            groups::unblock(self.queue, &mut self.work, group)?;
        }
        Ok(())
    }

    fn send_away(&mut self, next: Next, transfer: Transfer) {
        let sequence = self.queue.state.outbox_next;
        self.queue.state.outbox_next += 1;
        let (space, id) = (self.work.space, self.work.id);
        let since_ms = self.work.stamp.time_ms;
        let Next { offset, message, .. } = next;
        let outgoing = Outgoing { offset, transfer, message, since_ms };
        self.work.put(keys::outbox(space, id, sequence), outgoing.encode());
        let mark = Mark { message, waiting: Waiting::Outbox { sequence, further: None } };
        ready::wait(self.queue, &mut self.work, offset, &mark);
    }

    /// Detaches an unleased message out of delivery order.
    pub(super) fn withdraw(&mut self, offset: Offset, mark: &Mark) -> Result<Next, Error> {
        let group = mark.message.group;
        let was_next = self.queue.free.contains_key(&offset);
        if was_next && self.settings.fifo {
            self.queue.unfree(&mut self.work, offset);
        } else if was_next {
            self.queue.unpass(&mut self.work, offset);
        }
        ready::leave(self.queue, &mut self.work, offset, mark);
        if was_next && !self.settings.fifo {
            fair::go_on(self.queue, &mut self.work, group)?;
        }
        self.unblock(group)?;
        Ok(Next { offset, message: mark.message, base: None })
    }

    /// Detaches a message that is leased or awaiting redelivery.
    pub(super) fn let_go(&mut self, offset: Offset) -> Result<Next, Error> {
        let held = self.queue.let_go(offset);
        let next = Next { offset, message: held.message, base: Some(held.base) };
        match held.place {
            Place::Leased { .. } => {
                let size = self.size(&next)?;
                let state = &mut self.queue.state;
                state.leased -= 1;
                state.leased_bytes = state.leased_bytes.saturating_sub(size);
            }
            Place::Returned { .. } => self.queue.state.returned -= 1,
        }
        self.work.delete(keys::held(self.work.space, self.work.id, offset));
        Ok(next)
    }

    /// Requeues, dead-letters or drops a detached message after an unsuccessful delivery.
    pub(super) fn return_or_dispose(
        &mut self,
        mut next: Next,
        ended: Ended<'_>,
        delay_ms: Option<i64>,
    ) -> Result<(), Error> {
        let totals = &mut self.queue.state.totals;
        let failure = match ended {
            Ended::Failed(failure) => Some(failure),
            Ended::Released | Ended::Undelivered => None,
        };
        match failure {
            Some(_) => totals.failed += 1,
            None => totals.released += 1,
        }
        let is_old = self.work.is_old();
        let over = if is_old { None } else { self.over(&mut next, None)? };
        if is_old && next.offset.0 < self.queue.state.retained_to || over == Some(Over::Retention) {
            return self.discard(next);
        }
        let mut backoff = self.settings.backoff;
        if let Some(failure) = failure {
            self.note_failure(&mut next, failure)?;
            let class = failure.said.map_or("", |said| said.class.as_str());
            match self.settings.backoff_classes.get(class) {
                Some(Retry::Backoff(own)) => backoff = *own,
                Some(Retry::Reject) => return self.dispose(next, Transfer::Rejected),
                Some(Retry::Never) => return self.dispose(next, Transfer::AttemptsExhausted),
                None => {}
            }
        }
        if self.was_last(&next, ended) {
            return self.dispose(next, Transfer::AttemptsExhausted);
        }
        let now_ms = self.work.stamp.time_ms;
        let had_its_turn = self.is_immediate(&next) && !matches!(ended, Ended::Undelivered);
        if let Some(over) = over.or(had_its_turn.then_some(Over::TimeToLive)) {
            return self.end(next, over);
        }
        if is_old && next.message.expires_ms.is_some_and(|expires| expires <= now_ms) {
            return self.expire(next);
        }
        if !is_old {
            self.look_at_age_again(&next);
        }
        let failed = failure.is_some();
        let backoff = || {
            let seed = next.offset.0 ^ (u64::from(next.message.failed) << 48);
            backoff.delay_ms(next.message.failed, seed)
        };
        let delay_ms = delay_ms.unwrap_or_else(|| if failed { backoff() } else { 0 });
        let due_ms = (delay_ms > 0).then(|| now_ms.saturating_add(delay_ms));
        match due_ms {
            Some(due_ms) if !self.settings.fifo => {
                let mark = Mark { message: next.message, waiting: Waiting::Due { due_ms } };
                ready::wait(self.queue, &mut self.work, next.offset, &mark);
            }
            due_ms => {
                let base = next.base.expect("a leased message has a base offset");
                let place = Place::Returned { due_ms };
                self.queue.state.returned += 1;
                let held = Held { message: next.message, base, place, attempt: None };
                self.queue.hold(&mut self.work, next.offset, held);
            }
        }
        Ok(())
    }

    /// Whether a message has used all its attempts. This is checked when a delivery ends, so that
    /// every queued message is deliverable.
    fn was_last(&self, next: &Next, ended: Ended<'_>) -> bool {
        let is_old = self.work.is_old();
        let (attempts, counts) = match (self.settings.attempts_counted, ended) {
            (Counter::Acquired, Ended::Failed(_)) => (next.message.acquired, true),
            (Counter::Acquired, Ended::Released) => (next.message.acquired, !is_old),
            (Counter::Failed, Ended::Failed(_)) => (next.message.failed, true),
            (Counter::Failed, Ended::Released) | (_, Ended::Undelivered) => (0, false),
        };
        counts && self.settings.attempts_max > 0 && attempts >= self.settings.attempts_max
    }

    /// Counts a failed delivery. If the queue has a dead-letter target, also records the failure in
    /// the message's history.
    pub(super) fn note_failure(
        &mut self,
        next: &mut Next,
        failure: Failure<'_>,
    ) -> Result<(), Error> {
        next.message.failed = next.message.failed.saturating_add(1);
        if !self.settings.has_dead_letter() {
            return Ok(());
        }
        let key = keys::history(self.work.space, self.work.id, next.offset);
        let known = if next.message.history { self.work.get(&key)? } else { None };
        let known = known.map(|row| History::decode(self.work.space.shard, &row)).transpose()?;
        let mut history = known.unwrap_or_default();
        history.note(self.work.stamp.time_ms, failure.how, failure.said);
        self.work.put(key, history.encode());
        next.message.history = true;
        Ok(())
    }
}
