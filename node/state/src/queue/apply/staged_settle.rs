//! Stages, commits and aborts the settlements of transactions.
//!
//! Staging pins the leases. A pinned message still counts as leased, so time to live, retention,
//! overflow and redrives skip it, and it blocks its FIFO group. In addition, its lease has no
//! timer, and purges and other settlements do not end it. Only deleting the queue removes it.

use std::collections::BTreeSet;

use kontiki_storage::Error;

use super::settle::{self, SettleSource};
use super::{QueueUpdate, check_list_len};
use crate::apply::{ApplyError, Context};
use crate::partition::Partitions;
use crate::queue::delivery::DeliveryRow;
use crate::queue::machine::{Machine, Queues};
use crate::queue::{Action, Settlement, StageSettle};
use crate::rejection::{Rejection, TransactionRejection};

impl Queues {
    /// Pins all leases of `stage`, or none. The caller must then pass it exactly once to
    /// [`commit_settle`](Self::commit_settle) or [`abort_settle`](Self::abort_settle).
    ///
    /// # Errors
    /// [`TransactionRejection::LeaseEnded`] if a lease is not current,
    /// [`TransactionRejection::Contended`] if it is already pinned, and
    /// [`Rejection::InvalidArgument`] if it is listed twice or its action cannot be staged.
    pub fn stage_settle(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        stage: &StageSettle,
    ) -> Result<(), ApplyError> {
        check(stage)?;
        let queue = stage.queue;
        let mut machine = Machine { partitions, queues: self };
        let update = QueueUpdate::of(&mut machine, context, queue)?;
        for Settlement { offset, lease, .. } in &stage.settlements {
            // Like a plain settlement, accept an overdue lease that the timer has not expired yet.
            let delivery = update.queue.deliveries.get(offset).filter(|it| it.has_lease(*lease));
            let delivery = delivery.ok_or(TransactionRejection::LeaseEnded(queue, *offset))?;
            if delivery.is_pinned {
                let subject = format!("the message at offset {offset} of queue {queue}");
                return Err(TransactionRejection::Contended(subject).into());
            }
        }
        set_pinned(update, &stage.settlements, true);
        Ok(())
    }

    /// Applies staged settlements, however long ago the deadlines of their leases passed. Does
    /// nothing if the queue was deleted.
    pub fn commit_settle(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        stage: &StageSettle,
    ) -> Result<(), Error> {
        let mut machine = Machine { partitions, queues: self };
        let Ok(update) = QueueUpdate::of(&mut machine, context, stage.queue) else { return Ok(()) };
        settle::perform(update, &stage.settlements, &stage.reasons, SettleSource::Transaction)?;
        Ok(())
    }

    /// Unpins the leases of staged settlements. Each then expires at its own deadline, or at once
    /// if that has passed. Does nothing if the queue was deleted.
    ///
    /// # Errors
    /// Never fails. The result has the same type as the other ways to finish a write.
    pub fn abort_settle(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        stage: &StageSettle,
    ) -> Result<(), Error> {
        let mut machine = Machine { partitions, queues: self };
        if let Ok(update) = QueueUpdate::of(&mut machine, context, stage.queue) {
            set_pinned(update, &stage.settlements, false);
        }
        Ok(())
    }
}

fn check(stage: &StageSettle) -> Result<(), Rejection> {
    check_list_len("the number of settlements", stage.settlements.len() as u64)?;
    let mut listed = BTreeSet::new();
    for Settlement { offset, lease, action } in &stage.settlements {
        match action {
            Action::Acknowledge | Action::Release { .. } | Action::Reject | Action::Discard => {}
            Action::Extend { .. }
            | Action::ChangeVisibility { .. }
            | Action::Return
            | Action::Abandon
            | Action::Delete
            | Action::Withdraw => {
                let allowed = "acknowledge, release or reject in a unit of work";
                return Err(Rejection::invalid("action", format!("{action:?}"), allowed));
            }
        }
        // Of two different leases for one message, at least one is refused as ended.
        if !listed.insert((offset, lease)) {
            let value = format!("the message at offset {offset} twice");
            return Err(Rejection::invalid("settlements", value, "each message at most once"));
        }
    }
    settle::check(&stage.settlements, &stage.reasons)
}

fn set_pinned(mut update: QueueUpdate<'_>, settlements: &[Settlement], is_pinned: bool) {
    for Settlement { offset, lease, .. } in settlements {
        if update.queue.deliveries.get(offset).is_some_and(|delivery| delivery.has_lease(*lease)) {
            // Indexing the row again removes or restores the timer of its lease.
            let delivery = DeliveryRow { is_pinned, ..update.queue.remove_delivery(*offset) };
            update.queue.add_delivery(&mut update.ctx, *offset, delivery);
        }
    }
    update.finish();
}
