//! Leases messages to consumers.

use kontiki_state_core::apply::{Context, Stop};
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};

use super::{Parts, limits};
use crate::held::{Held, Place};
use crate::level::FeatureLevel;
use crate::machine::Machine;
use crate::mutant::{self, Mutant};
use crate::ready::{Next, Search};
use crate::rejection::Rejection;
use crate::settings::UNLIMITED;
use crate::{Acquire, Counter, Grant, Message, PriorityOrder, Reply, Transfer};

/// Maximum number of messages that one command skips, drops or dead-letters.
const PATIENCE: u32 = 4_096;
/// How long a receive with an attempt id can be retried: 5 minutes, as in SQS.
const ATTEMPT_MS: i64 = 300_000;

/// The batch of the previous message, cached because it probably holds the next one too.
#[derive(Default)]
struct Current {
    base: Offset,
    to: Offset,
    append_time_ms: i64,
}

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    wanted: &[Acquire],
) -> Result<Reply, Stop> {
    for request in wanted {
        if request.lease_ms < 0 {
            return Err(Rejection::invalid("lease_ms", request.lease_ms, "at least 0").into());
        }
    }
    let mut parts = Parts::of(machine, context, id)?;
    let end = parts.partition.log_end_offset;
    if parts.settings.priority_order == PriorityOrder::Strict {
        // Discard state left over from weighted priority order.
        parts.queue.state.leads.clear();
    }
    let mut search = Search::fair_shares(end, &parts.settings, PATIENCE);
    let mut current = Current::default();
    let mut granted = Vec::with_capacity(wanted.len());
    for request in wanted {
        search.begin_consumer();
        let mut grants = Vec::new();
        let max = share(&parts, request);
        while (grants.len() as u64) < max {
            let Some(next) = next(&mut parts, &mut search, &mut current)? else { break };
            if request.polls && parts.is_immediate(&next) {
                parts.dispose(next, Transfer::Expired)?;
                search.found_in_vain();
                continue;
            }
            let size = parts.size(&next)?;
            parts.queue.state.leased_bytes += size;
            if !request.polls {
                limits::meet_demand(&mut parts.queue.state, size);
            }
            grants.push(lease(&mut parts, &current, next, request));
        }
        granted.push(grants);
    }
    limits::trim_ready(&mut parts, &mut { limits::DROPPED_MAX })?;
    if search.is_out_of_patience() {
        // More messages may be available. Schedule a tick, which makes waiting consumers retry.
        parts.queue.state.wake_at(parts.work.stamp.time_ms);
    }
    parts.finish();
    Ok(Reply::Acquired(granted))
}

/// Returns the maximum number of messages to lease to one consumer.
fn share(parts: &Parts<'_>, request: &Acquire) -> u64 {
    if request.peers == 0 || parts.work.level < FeatureLevel::SQS_AMQP {
        return request.max.into();
    }
    let available = parts.queue.state.counts().available;
    available.div_ceil(u64::from(request.peers) + 1).min(request.max.into())
}

/// Returns the next deliverable message. Expired messages and those without attempts left are
/// dead-lettered or dropped on the way.
fn next(
    parts: &mut Parts<'_>,
    search: &mut Search,
    current: &mut Current,
) -> Result<Option<Next>, Error> {
    let in_flight_max = parts.settings.in_flight_max as usize;
    while !search.is_out_of_patience() {
        // Messages awaiting redelivery already count toward `in_flight_max`.
        let found = if parts.queue.held.len() < in_flight_max {
            search.next(parts.queue, &mut parts.work)?
        } else {
            search.next_returned(parts.queue, &mut parts.work)
        };
        let Some(mut next) = found else { return Ok(None) };
        if !(current.base..current.to).contains(&next.offset) {
            let batch = parts.batch(next.offset)?;
            current.base = batch.base_offset;
            current.to = batch.next_offset();
            current.append_time_ms = batch.row.append_time;
        }
        next.base = Some(current.base);
        if !parts.work.is_old() {
            match parts.over(&mut next, Some(current.append_time_ms))? {
                None => return Ok(Some(next)),
                Some(over) => parts.end(next, over)?,
            }
            search.found_in_vain();
            continue;
        }
        let message = &mut next.message;
        let time_to_live_ms = parts.settings.time_to_live_ms;
        if time_to_live_ms != UNLIMITED && message.acquired == 0 {
            let expires = current.append_time_ms.saturating_add(time_to_live_ms);
            message.expires_ms = Some(message.expires_ms.map_or(expires, |own| own.min(expires)));
        }
        let now_ms = parts.work.stamp.time_ms;
        let retention_ms = parts.settings.retention_ms;
        let kept = retention_ms == UNLIMITED
            || current.append_time_ms.saturating_add(retention_ms) > now_ms;
        if !kept || message.expires_ms.is_some_and(|expires| expires <= now_ms) {
            parts.expire(next)?;
            search.found_in_vain();
            continue;
        }
        let attempts = match parts.settings.attempts_counted {
            Counter::Acquired => message.acquired,
            Counter::Failed => message.failed,
        };
        if parts.settings.attempts_max > 0 && attempts >= parts.settings.attempts_max {
            parts.dispose(next, Transfer::AttemptsExhausted)?;
            search.found_in_vain();
            continue;
        }
        return Ok(Some(next));
    }
    Ok(None)
}

fn lease(parts: &mut Parts<'_>, current: &Current, next: Next, request: &Acquire) -> Grant {
    let now_ms = parts.work.stamp.time_ms;
    let state = &mut parts.queue.state;
    let lease = state.next_lease;
    state.next_lease += 1;
    state.leased += 1;
    state.totals.acquired += 1;
    let mut message = next.message;
    message.acquired = message.acquired.saturating_add(1);
    let mut attempt = None;
    if parts.work.level >= FeatureLevel::SQS_AMQP {
        attempt = request.attempt.map(|id| (id, now_ms.saturating_add(ATTEMPT_MS)));
        if message.acquired == 1 {
            message.first_acquired_ms = Some(now_ms);
        }
    }
    let held = |place| Held { message, base: current.base, place, attempt };
    grant(parts, next.offset, lease, request.lease_ms, held)
}

/// Leases a message, starting now.
fn grant(
    parts: &mut Parts<'_>,
    offset: Offset,
    lease: u64,
    lease_ms: i64,
    held: impl FnOnce(Place) -> Held,
) -> Grant {
    let lease_ms = if lease_ms > 0 { lease_ms } else { parts.settings.lease_ms };
    let until_ms = parts.work.stamp.time_ms.saturating_add(lease_ms);
    let kept_ms =
        if mutant::is(Mutant::LeaseEndsEarly) { until_ms - lease_ms / 2 } else { until_ms };
    let held = held(Place::Leased { lease, until_ms: kept_ms });
    parts.queue.hold(&mut parts.work, offset, held);
    let Message { acquired, failed, first_acquired_ms: first_ms, .. } = held.message;
    Grant { offset, lease, until_ms, acquired, failed, first_ms }
}

/// Renews and returns the leases of an earlier receive attempt that have not been settled or
/// extended since.
pub(super) fn again(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    wanted: &Acquire,
) -> Result<Reply, Stop> {
    let attempt = wanted.attempt.ok_or_else(|| Rejection::invalid("attempt", "none", "an id"))?;
    let mut parts = Parts::of(machine, context, id)?;
    let (queue, now_ms) = (&parts.queue, parts.work.stamp.time_ms);
    let same = queue.attempts.range((attempt, Offset(0))..=(attempt, Offset(u64::MAX)));
    let leases = same.filter_map(|(_, offset)| {
        let held = queue.held[offset];
        let Place::Leased { lease, .. } = held.place else { return None };
        held.attempt.filter(|(_, until_ms)| *until_ms > now_ms).map(|_| (*offset, lease))
    });
    let leases: Vec<(Offset, u64)> = leases.take(wanted.max as usize).collect();
    let mut grants = Vec::with_capacity(leases.len());
    for (offset, lease) in leases {
        let held = parts.queue.let_go(offset);
        let renewed = |place| Held { place, ..held };
        grants.push(grant(&mut parts, offset, lease, wanted.lease_ms, renewed));
    }
    parts.finish();
    Ok(Reply::Acquired(vec![grants]))
}
