//! Settles or extends leases.

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};

use super::delivery_end::{DeliveryEnd, Failure};
use super::{QueueUpdate, divert, limits};
use crate::accounting;
use crate::apply::{ApplyError, Context};
use crate::level::FeatureLevel;
use crate::mutant::{self, Mutant};
use crate::queue::delivery::{DeliveryRow, DeliveryState};
use crate::queue::machine::Machine;
use crate::queue::search::Detached;
use crate::queue::tracking::StepKind;
use crate::queue::tracking::page::NewStep;
use crate::queue::{
    Action, CLASS_BYTES_MAX, ERROR_BYTES_MAX, FailureKind, FailureReport, Reply, SettleOutcome,
    Settlement, Transfer, is_class,
};
use crate::rejection::Rejection;

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    settlements: &[Settlement],
    reasons: &[FailureReport],
) -> Result<Reply, ApplyError> {
    check(settlements, reasons)?;
    let update = QueueUpdate::of(machine, context, id)?;
    Ok(Reply::Settled(perform(update, settlements, reasons, SettleSource::Consumer)?))
}

pub(super) fn postpone(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    leases: &[(u64, u64)],
    delay_ms: i64,
) -> Result<Reply, ApplyError> {
    let mut update = QueueUpdate::of(machine, context, id)?;
    let mut outcomes = Vec::with_capacity(leases.len());
    for &(offset, lease) in leases {
        let delivery = update.queue.deliveries.get(&Offset(offset));
        if delivery.is_some_and(|it| it.has_lease(lease) && !it.is_pinned) {
            return_undelivered(&mut update, Offset(offset), Some(delay_ms))?;
            outcomes.push(SettleOutcome::Done);
        } else {
            outcomes.push(SettleOutcome::LeaseEnded);
        }
    }
    update.finish();
    Ok(Reply::Settled(outcomes))
}

/// The source of a settlement, which determines whether it applies to a pinned lease.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SettleSource {
    /// A plain command, which can only extend a pinned lease.
    Consumer,
    /// Like `Consumer`, for the leases of a consumer whose node has stopped or failed.
    LostConsumer,
    /// The commit of the transaction that pinned the lease.
    Transaction,
}

/// Validates the arguments of settlements, but not their leases.
pub(super) fn check(
    settlements: &[Settlement],
    reasons: &[FailureReport],
) -> Result<(), Rejection> {
    for settlement in settlements {
        match settlement.action {
            Action::Extend { lease_ms } if lease_ms < 1 => {
                return Err(Rejection::invalid("lease_ms", lease_ms, "at least 1"));
            }
            Action::Release { delay_ms: Some(delay), .. } if delay < 0 => {
                return Err(Rejection::invalid("delay_ms", delay, "at least 0"));
            }
            Action::ChangeVisibility { timeout_ms } if timeout_ms < 0 => {
                return Err(Rejection::invalid("timeout_ms", timeout_ms, "at least 0"));
            }
            Action::Extend { .. }
            | Action::ChangeVisibility { .. }
            | Action::Release { .. }
            | Action::Acknowledge
            | Action::Reject
            | Action::Discard
            | Action::Return
            | Action::Abandon
            | Action::Delete
            | Action::Withdraw => {}
        }
    }
    check_reasons(settlements, reasons)
}

/// Applies validated settlements, and returns the outcome of each.
pub(super) fn perform(
    update: QueueUpdate<'_>,
    settlements: &[Settlement],
    reasons: &[FailureReport],
    source: SettleSource,
) -> Result<Vec<SettleOutcome>, Error> {
    let mut update = update.buffer_settlements();
    let mut reasons = reasons.iter().peekable();
    let mut settled = Vec::with_capacity(settlements.len());
    let mut dropped_left = limits::DROPPED_MAX;
    for (number, settlement) in (0..).zip(settlements) {
        while reasons.next_if(|reason| reason.first + reason.count <= number).is_some() {}
        let reason = reasons.peek().copied().filter(|reason| reason.first <= number);
        settled.push(settle(&mut update, settlement, reason, source)?);
        if matches!(
            settlement.action,
            Action::Release { .. }
                | Action::Return
                | Action::Abandon
                | Action::ChangeVisibility { timeout_ms: 0 }
        ) {
            // As in RabbitMQ, a requeued message can make the queue overflow.
            limits::trim_ready(&mut update, &mut dropped_left)?;
        }
    }
    update.flush_settlements()?;
    update.finish();
    Ok(settled)
}

fn check_reasons(settlements: &[Settlement], reasons: &[FailureReport]) -> Result<(), Rejection> {
    let mut expected = 0;
    for FailureReport { first, count, class, error } in reasons {
        let to = first.saturating_add(*count);
        let covered = settlements.get(*first as usize..to as usize).unwrap_or_default();
        let failed = covered.iter().all(|settlement| match settlement.action {
            Action::Reject | Action::Discard | Action::Release { failed: true, .. } => true,
            Action::Release { failed: false, .. }
            | Action::Acknowledge
            | Action::Extend { .. }
            | Action::ChangeVisibility { .. }
            | Action::Return
            | Action::Abandon
            | Action::Delete
            | Action::Withdraw => false,
        });
        if *first < expected || covered.is_empty() || !failed {
            let allowed = "ascending indexes of failed settlements";
            return Err(Rejection::invalid("reasons", format!("{first}..{to}"), allowed));
        }
        expected = to;
        if !class.is_empty() && !is_class(class) {
            let allowed = format!("1 to {CLASS_BYTES_MAX} characters of a-z A-Z 0-9 . _ -");
            return Err(Rejection::invalid("error_class", format!("{class:?}"), &allowed));
        }
        if error.len() > ERROR_BYTES_MAX {
            let allowed = format!("at most {ERROR_BYTES_MAX} bytes");
            return Err(Rejection::invalid("error", format!("{} bytes", error.len()), &allowed));
        }
    }
    Ok(())
}

fn settle(
    update: &mut QueueUpdate<'_>,
    settlement: &Settlement,
    reason: Option<&FailureReport>,
    source: SettleSource,
) -> Result<SettleOutcome, Error> {
    let Settlement { offset, action, .. } = *settlement;
    let delivery = update.queue.deliveries.get(&offset).copied();
    let is_pinned = source != SettleSource::Transaction && delivery.is_some_and(|it| it.is_pinned);
    let ignores_lease =
        action == Action::Withdraw || action == Action::Delete && !update.settings.fifo;
    if ignores_lease && is_pinned {
        return Ok(SettleOutcome::Pinned);
    }
    if action == Action::Withdraw {
        if let Some(next) = divert::detach_unleased(update, offset)? {
            update.discard(next, "withdrawn")?;
        }
        return Ok(SettleOutcome::Done);
    }
    if ignores_lease {
        return delete(update, offset);
    }
    let found = delivery.and_then(|it| Some((it, affected_lease(update, &it, settlement)?)));
    let Some((delivery, lease)) = found else { return Ok(SettleOutcome::LeaseEnded) };
    let extends =
        matches!(action, Action::Extend { .. } | Action::ChangeVisibility { timeout_ms: 1.. });
    if is_pinned && !extends {
        return Ok(SettleOutcome::Pinned);
    }
    match action {
        Action::Acknowledge
            if mutant::is(Mutant::QueueAcknowledgedComesBack) && offset.0 % 5 == 2 =>
        {
            let next = update.detach_delivery(offset)?;
            update.requeue_or_dispose(next, DeliveryEnd::Released, None)?;
        }
        Action::Acknowledge | Action::Delete | Action::Withdraw => {
            let next = update.detach_delivery(offset)?;
            acknowledge(update, &next, delivery.leased_ms())?;
        }
        Action::Release { .. } if source == SettleSource::LostConsumer => {
            release(update, (offset, lease), DeliveryEnd::Interrupted, Some(0))?;
        }
        Action::Release { delay_ms, failed } => {
            let failure = Failure { kind: FailureKind::Released, reason };
            let end = if failed { DeliveryEnd::Failed(failure) } else { DeliveryEnd::Released };
            release(update, (offset, lease), end, delay_ms)?;
        }
        Action::Return | Action::Abandon => return_undelivered(update, offset, None)?,
        Action::Reject | Action::Discard => reject(update, settlement, reason)?,
        Action::ChangeVisibility { timeout_ms: 0 } => {
            release(update, (offset, lease), DeliveryEnd::Released, Some(0))?;
        }
        Action::Extend { lease_ms } | Action::ChangeVisibility { timeout_ms: lease_ms } => {
            let until_ms = update.ctx.stamp.time_ms.saturating_add(lease_ms);
            update.queue.remove_delivery(offset);
            let state = DeliveryState::Leased { lease, until_ms };
            update.queue.add_delivery(
                &mut update.ctx,
                offset,
                DeliveryRow { state, attempt: None, ..delivery },
            );
            return Ok(SettleOutcome::Extended { until_ms });
        }
    }
    Ok(SettleOutcome::Done)
}

/// Returns the message's current lease, if the settlement applies to it.
fn affected_lease(
    update: &QueueUpdate<'_>,
    delivery: &DeliveryRow,
    settlement: &Settlement,
) -> Option<u64> {
    let Settlement { lease, action, .. } = *settlement;
    if action == Action::Abandon && delivery.is_reacquired {
        return None;
    }
    if let Some(current) = delivery.sqs_lease() {
        if matches!(action, Action::ChangeVisibility { .. }) && !update.settings.fifo {
            return Some(current);
        }
        // SQS refuses a late delete in a FIFO queue, so refuse it even before the timer has run.
        let is_overdue = delivery.deadline_ms().is_some_and(|at| at <= update.ctx.stamp.time_ms);
        if action == Action::Delete && is_overdue {
            return None;
        }
    }
    // Accept a lease that is past its deadline but not yet expired by the queue's timer: no other
    // consumer has the message yet.
    delivery.has_lease(lease).then_some(lease)
}

fn reject(
    update: &mut QueueUpdate<'_>,
    settlement: &Settlement,
    reason: Option<&FailureReport>,
) -> Result<(), Error> {
    let mut next = update.detach_delivery(settlement.offset)?;
    let failure = Failure { kind: FailureKind::Rejected, reason };
    update.track_end(&mut next, DeliveryEnd::Failed(failure));
    update.record_failure(&mut next, failure)?;
    update.queue.state.totals.failed += 1;
    if settlement.action == Action::Discard && !update.settings.has_dead_letter() {
        return update.discard(next, Transfer::Rejected.reason());
    }
    update.dispose(next, Transfer::Rejected)
}

fn return_undelivered(
    update: &mut QueueUpdate<'_>,
    offset: Offset,
    delay_ms: Option<i64>,
) -> Result<(), Error> {
    let mut next = update.detach_delivery(offset)?;
    if !mutant::is(Mutant::QueueReturnCounts) {
        next.message.acquired = accounting::subtract(next.message.acquired, 1);
    }
    limits::restore_demand(update, &next)?;
    update.requeue_or_dispose(next, DeliveryEnd::Undelivered, delay_ms)?;
    // The message never reached a consumer, so do not count this lease as a delivery.
    let totals = &mut update.queue.state.totals;
    totals.acquired = accounting::subtract(totals.acquired, 1);
    totals.released = accounting::subtract(totals.released, 1);
    Ok(())
}

fn release(
    update: &mut QueueUpdate<'_>,
    (offset, lease): (Offset, u64),
    end: DeliveryEnd<'_>,
    delay_ms: Option<i64>,
) -> Result<(), Error> {
    let mut next = update.detach_delivery(offset)?;
    if mutant::is(Mutant::AmqpRequeueDrops) && offset.0 % 5 == 2 {
        return update.discard(next, "");
    }
    if mutant::is(Mutant::AmqpRequeueLooksNew) {
        next.message.acquired = 0;
    }
    let end = end.or_interrupted(&update.queue.state, &next.message, lease);
    update.requeue_or_dispose(next, end, delay_ms)
}

/// Counts a message as acknowledged and removes its remaining state. `leased_ms` is the start of
/// its lease, if it has one.
fn acknowledge(
    update: &mut QueueUpdate<'_>,
    next: &Detached,
    leased_ms: Option<i64>,
) -> Result<(), Error> {
    update.settle(next, &NewStep::of(StepKind::Acknowledged))?;
    if let Some(leased_ms) = leased_ms.filter(|_| update.ctx.level >= FeatureLevel::TRACKING) {
        let elapsed_ms = u64::try_from(update.ctx.stamp.time_ms.saturating_sub(leased_ms));
        let totals = &mut update.queue.state.totals;
        totals.processing_ms = totals.processing_ms.saturating_add(elapsed_ms.unwrap_or(0));
        totals.timed += 1;
    }
    if !mutant::is(Mutant::QueueMiscount) || next.offset.0 % 5 != 2 {
        update.queue.state.totals.acknowledged += 1;
    }
    update.unblock(next.message.group)
}

/// Acknowledges a message regardless of its lease. Succeeds if the message was already removed.
fn delete(update: &mut QueueUpdate<'_>, offset: Offset) -> Result<SettleOutcome, Error> {
    let delivery = update.queue.deliveries.get(&offset);
    let leased_ms = delivery.and_then(DeliveryRow::leased_ms);
    let leased = delivery.is_some_and(|delivery| match delivery.state {
        DeliveryState::Leased { .. } => true,
        DeliveryState::Returned { .. } => false,
    });
    let next = if leased {
        Some(update.detach_delivery(offset)?)
    } else {
        update.detach_stored(offset)?
    };
    if let Some(next) = next {
        acknowledge(update, &next, leased_ms)?;
    }
    Ok(SettleOutcome::Done)
}
