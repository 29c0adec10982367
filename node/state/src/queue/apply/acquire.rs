//! Leases messages to consumers.

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};

use super::{QueueUpdate, limits, tick};
use crate::apply::{ApplyError, Context};
use crate::level::FeatureLevel;
use crate::mutant::{self, Mutant};
use crate::queue::delivery::{DeliveryRow, DeliveryState, Turn};
use crate::queue::machine::Machine;
use crate::queue::message::{Location, MessageRow};
use crate::queue::search::{Detached, MessageSearch};
use crate::queue::tracking::StepKind;
use crate::queue::tracking::page::NewStep;
use crate::queue::{Acquire, Grant, Message, PriorityOrder, Reply, Transfer};
use crate::rejection::Rejection;
use crate::settings::UNLIMITED;

/// Maximum number of messages that one command skips, drops or dead-letters while searching for
/// messages to lease.
const SKIP_BUDGET: u32 = 4_096;
/// How long a receive with an attempt id can be retried: 5 minutes, as in SQS.
const ATTEMPT_TTL_MS: i64 = 300_000;

/// The record batch that held the previous message, cached because it probably holds the next one
/// too.
#[derive(Default)]
struct CurrentBatch {
    base: Offset,
    to: Offset,
    append_time_ms: i64,
}

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    requests: &[Acquire],
    recipients: &[String],
) -> Result<Reply, ApplyError> {
    for request in requests {
        if request.lease_ms < 0 {
            return Err(Rejection::invalid("lease_ms", request.lease_ms, "at least 0").into());
        }
    }
    let mut update = QueueUpdate::of(machine, context, id)?;
    let end = update.partition.log_end_offset;
    if update.settings.priority_order == PriorityOrder::Strict {
        // The queue may have used weighted priorities before. Clear their counters, which strict
        // priorities do not use.
        update.queue.state.leads.clear();
    }
    let mut search = MessageSearch::for_delivery(end, &update.settings, SKIP_BUDGET);
    let mut current = CurrentBatch::default();
    let active = update.select_active(requests.iter().map(|request| request.consumer));
    let mut granted = vec![Vec::new(); requests.len()];
    let turns = interleaved_turns(&update, requests, active);
    let runs = (0..requests.len()).filter(|_| turns.is_empty());
    for number in runs.chain(turns.iter().copied()) {
        let (request, grants) = (&requests[number], &mut granted[number]);
        let consumer = recipients.get(number).map_or("", String::as_str);
        let step = NewStep { consumer, ..NewStep::of(StepKind::Delivered) };
        search.begin_consumer(is_sqs(&update, request));
        let max = match turns.is_empty() {
            true => consumer_quota(&update, request, active, update.queue.state.counts().available),
            false => grants.len() as u64 + 1,
        };
        while (grants.len() as u64) < max {
            let Some(mut next) = next_deliverable(&mut update, &mut search, &mut current)? else {
                break;
            };
            if request.polls && update.is_immediate(&next)
                || update.found_no_consumer(next.offset, &next.message)
            {
                update.dispose(next, Transfer::Expired)?;
                search.count_removal(update.queue, next.offset);
                continue;
            }
            let size = update.size(&next)?;
            update.queue.state.leased_bytes += size;
            if let Some(spared) = update.queue.state.spared_at(next.offset) {
                spared.leased.add(size);
            }
            if !request.polls {
                limits::meet_demand(&mut update.queue.state, size);
            }
            update.track_delivery(&mut next, &step);
            grants.push(lease(&mut update, &current, next, request));
        }
    }
    limits::trim_ready(&mut update, &mut { limits::DROPPED_MAX })?;
    if search.is_exhausted() {
        // The search for messages stopped early, so more may be available. Fire the queue's timer
        // now, so that waiting consumers try again.
        update.queue.state.wake_at(update.ctx.stamp.time_ms);
    }
    update.finish();
    Ok(Reply::Acquired(granted))
}

fn is_sqs(update: &QueueUpdate<'_>, request: &Acquire) -> bool {
    request.is_sqs && update.ctx.level >= FeatureLevel::SQS_RECEIVES
}

/// Returns the maximum number of messages to lease to one consumer.
fn consumer_quota(
    update: &QueueUpdate<'_>,
    request: &Acquire,
    active: Option<u64>,
    available: u64,
) -> u64 {
    if !update.may_lease(request, active) {
        return 0;
    }
    if request.peers == 0 || update.ctx.level < FeatureLevel::SQS_AMQP {
        return request.max.into();
    }
    available.div_ceil(u64::from(request.peers) + 1).min(request.max.into())
}

/// Returns the request that gets each message, so that the consumers work through a burst in its
/// order. Empty if they get consecutive runs instead.
fn interleaved_turns(
    update: &QueueUpdate<'_>,
    requests: &[Acquire],
    active: Option<u64>,
) -> Vec<usize> {
    if !requests.iter().all(|request| request.interleaves) {
        return Vec::new();
    }
    let mut available = update.queue.state.counts().available;
    let quota = |request| {
        let quota = consumer_quota(update, request, active, available).min(available);
        available -= quota;
        quota
    };
    let quotas: &Vec<u64> = &requests.iter().map(quota).collect();
    if quotas.iter().sum::<u64>() > Acquire::INTERLEAVED_MAX {
        return Vec::new();
    }
    let rounds = 0..quotas.iter().copied().max().unwrap_or(0);
    rounds.flat_map(|round| (0..quotas.len()).filter(move |at| round < quotas[*at])).collect()
}

/// Returns the next deliverable message. Expired messages and those without attempts left are
/// dead-lettered or dropped on the way.
fn next_deliverable(
    update: &mut QueueUpdate<'_>,
    search: &mut MessageSearch,
    current: &mut CurrentBatch,
) -> Result<Option<Detached>, Error> {
    let in_flight_max = update.settings.in_flight_max as usize;
    while !search.is_exhausted() {
        if update.queue.deliveries.len() >= in_flight_max && store_overtaken(update, search) {
            continue;
        }
        // At `in_flight_max`, only redeliveries are allowed, because they already count toward that
        // limit.
        let found = if update.queue.deliveries.len() < in_flight_max {
            search.next(update.queue, &mut update.ctx)?
        } else {
            search.next_returned(update.queue, &mut update.ctx)
        };
        let Some(mut next) = found else { return Ok(None) };
        if !(current.base..current.to).contains(&next.offset) {
            let batch = update.batch(next.offset)?.clone();
            current.base = batch.base_offset;
            current.to = batch.next_offset();
            current.append_time_ms = batch.row.append_time;
            update.ctx.pending.cache.put_batch(update.ctx.id, batch);
        }
        next.base = Some(current.base);
        if !update.ctx.is_legacy() {
            match update.expiry_cause(&mut next, Some(current.append_time_ms))? {
                None if next.message.is_sqs_delivery && update.is_exhausted(&next) => {
                    update.dispose(next, Transfer::AttemptsExhausted)?;
                }
                None => return Ok(Some(next)),
                Some(cause) => update.expire_by(next, cause)?,
            }
            search.count_removal(update.queue, next.offset);
            continue;
        }
        let message = &mut next.message;
        let time_to_live_ms = update.settings.time_to_live_ms;
        if time_to_live_ms != UNLIMITED && message.acquired == 0 {
            let expires = current.append_time_ms.saturating_add(time_to_live_ms);
            message.expires_ms = Some(message.expires_ms.map_or(expires, |own| own.min(expires)));
        }
        let now_ms = update.ctx.stamp.time_ms;
        let retention_ms = update.settings.retention_ms;
        let is_retained = retention_ms == UNLIMITED
            || current.append_time_ms.saturating_add(retention_ms) > now_ms;
        if !is_retained || message.expires_ms.is_some_and(|expires| expires <= now_ms) {
            update.expire(next)?;
            search.count_skip();
            continue;
        }
        if update.is_exhausted(&next) {
            update.dispose(next, Transfer::AttemptsExhausted)?;
            search.count_skip();
            continue;
        }
        return Ok(Some(next));
    }
    Ok(None)
}

/// If a message has a higher priority than all that await redelivery, moves the last of those from
/// memory to the index of available messages, to make room for it. Returns whether it did.
fn store_overtaken(update: &mut QueueUpdate<'_>, search: &mut MessageSearch) -> bool {
    let (queue, settings) = (&update.queue, &update.settings);
    let (Some(ready), Some((returned, _)), Some(&(_, offset))) =
        (queue.state.first_class(), queue.returned.first(), queue.returned.last())
    else {
        return false;
    };
    let is_strict = settings.priority_order == PriorityOrder::Strict && !settings.fifo;
    if !is_strict || ready >= *returned || update.ctx.level < FeatureLevel::PRIORITY_AT_LIMIT {
        return false;
    }
    let message = search.redeliver(update.queue, &mut update.ctx, offset).message;
    tick::make_ready(update, offset, MessageRow { message, location: Location::Ready });
    search.count_skip();
    true
}

fn lease(
    update: &mut QueueUpdate<'_>,
    current: &CurrentBatch,
    next: Detached,
    request: &Acquire,
) -> Grant {
    let now_ms = update.ctx.stamp.time_ms;
    let state = &mut update.queue.state;
    let lease = state.next_lease;
    state.next_lease += 1;
    state.leased += 1;
    state.totals.acquired += 1;
    let mut message = next.message;
    message.acquired = message.acquired.saturating_add(1);
    message.is_sqs_delivery = is_sqs(update, request);
    message.is_renewed_delivery =
        request.is_renewed && update.ctx.level >= FeatureLevel::INTERRUPTED_CONSUMERS;
    let mut attempt = None;
    if update.ctx.level >= FeatureLevel::SQS_AMQP {
        attempt = request.attempt.map(|id| (id, now_ms.saturating_add(ATTEMPT_TTL_MS)));
        if message.acquired == 1 {
            message.first_acquired_ms = Some(now_ms);
        }
    }
    let is_timed = message.acquired > 1 && update.ctx.level >= FeatureLevel::TRACKING;
    let (base, redelivered_ms) = (current.base, is_timed.then_some(now_ms));
    let delivery = |state| DeliveryRow {
        message,
        base,
        state,
        attempt,
        is_pinned: false,
        redelivered_ms,
        turn: Turn::default(),
        consumer: request.consumer,
        is_reacquired: false,
    };
    grant(update, next.offset, lease, request.lease_ms, delivery)
}

/// Leases a message, starting now.
fn grant(
    update: &mut QueueUpdate<'_>,
    offset: Offset,
    lease: u64,
    lease_ms: i64,
    delivery: impl FnOnce(DeliveryState) -> DeliveryRow,
) -> Grant {
    let lease_ms = if lease_ms > 0 { lease_ms } else { update.settings.lease_ms };
    let until_ms = update.ctx.stamp.time_ms.saturating_add(lease_ms);
    let stored_ms =
        if mutant::is(Mutant::QueueLeaseEndsEarly) { until_ms - lease_ms / 2 } else { until_ms };
    let delivery = delivery(DeliveryState::Leased { lease, until_ms: stored_ms });
    update.queue.add_delivery(&mut update.ctx, offset, delivery);
    let Message { acquired, failed, first_acquired_ms: first_ms, .. } = delivery.message;
    Grant { offset, lease, until_ms, acquired, failed, first_ms }
}

/// Handles a retry of a receive request: returns the same messages and renews their leases.
/// Messages that were settled, pinned or had their lease extended since are left out.
pub(super) fn reacquire(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    requests: &Acquire,
) -> Result<Reply, ApplyError> {
    let attempt = requests.attempt.ok_or_else(|| Rejection::invalid("attempt", "none", "an id"))?;
    let mut update = QueueUpdate::of(machine, context, id)?;
    let (queue, now_ms) = (&update.queue, update.ctx.stamp.time_ms);
    let same = queue.attempts.range((attempt, Offset(0))..=(attempt, Offset(u64::MAX)));
    let leases = same.filter_map(|(_, offset)| {
        let delivery = queue.deliveries[offset];
        let DeliveryState::Leased { lease, .. } = delivery.state else { return None };
        let is_retryable = delivery.attempt.is_some_and(|(_, until_ms)| until_ms > now_ms);
        (is_retryable && !delivery.is_pinned).then_some((*offset, lease))
    });
    let mut leases: Vec<(Offset, u64)> = leases.take(requests.max as usize).collect();
    if is_sqs(&update, requests) {
        // Repeat the order of the original receive, which took one group after the other.
        leases.sort_unstable_by_key(|(_, lease)| *lease);
    }
    let mut grants = Vec::with_capacity(leases.len());
    let is_reacquired = update.ctx.level >= FeatureLevel::REACQUIRED_LEASES;
    for (offset, lease) in leases {
        let delivery = update.queue.remove_delivery(offset);
        let renewed = |state| DeliveryRow { state, is_reacquired, ..delivery };
        grants.push(grant(&mut update, offset, lease, requests.lease_ms, renewed));
    }
    update.finish();
    Ok(Reply::Acquired(vec![grants]))
}
