//! Enforces `length_max` and `bytes_max` one message at a time, so that batching does not change
//! the result. Used from the feature level
//! [`MESSAGE_LIMITS`](crate::level::FeatureLevel::MESSAGE_LIMITS) on.
//!
//! A batch is rejected if any of its messages would be rejected when sent individually. The
//! proposer then sends separately the parts that may succeed. Leased messages are never dropped,
//! and messages in transit to another queue do not count.
//!
//! With [`LimitScope::Ready`], messages covered by a [`Demand`] do not count either. They are at
//! the head of the queue, so dropping is deferred until they are leased or the demand is withdrawn.

use kontiki_state_core::apply::{Context, Stop};
use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;

use super::Parts;
use super::enqueue::{Arrival, due_ms};
use super::room::{Head, over};
use crate::machine::Machine;
use crate::mutant::{self, Mutant};
use crate::ready::Next;
use crate::rejection::{QueueBytes, QueueFull, Rejection};
use crate::{Demand, LengthCounted, LimitScope, QueueState, Reply};

/// Maximum number of messages that one command drops in addition to the number it adds. Ticks drop
/// the rest.
pub(super) const DROPPED_MAX: u32 = 4_096;
/// Interval at which a tick rechecks a queue that is over its limit while consumers receive.
const RECHECK_MS: i64 = 1_000;

/// The messages and bytes that count toward a queue's limits.
#[derive(Debug, Clone, Copy)]
struct Usage {
    messages: u64,
    bytes: u64,
}

impl Usage {
    fn of(parts: &Parts<'_>) -> Self {
        let state = &parts.queue.state;
        let mut usage = Self { messages: state.unsettled - state.moving(), bytes: state.bytes };
        if is_ready_scope(parts) || parts.settings.length_counted == LengthCounted::Waiting {
            usage.messages -= state.leased;
        }
        if is_ready_scope(parts) {
            usage.bytes = usage.bytes.saturating_sub(state.leased_bytes);
        }
        usage
    }

    /// Returns the usage with one more message of `size` bytes.
    fn plus(self, size: u64) -> Self {
        Self { messages: self.messages + 1, bytes: self.bytes + size }
    }

    fn is_too_long(self, parts: &Parts<'_>) -> bool {
        over(self.messages, parts.settings.length_max)
    }

    fn is_too_large(self, parts: &Parts<'_>) -> bool {
        over(self.bytes, parts.settings.bytes_max)
    }
}

fn is_ready_scope(parts: &Parts<'_>) -> bool {
    parts.settings.limit_scope == LimitScope::Ready
}

/// Returns the consumer demand that can be met now, and the number of available messages.
fn demand(parts: &Parts<'_>) -> Option<(Demand, u64)> {
    let (stamp, settings) = (parts.work.stamp, &parts.settings);
    let demand = parts.queue.state.demand.filter(|it| it.is_valid(stamp.term, stamp.time_ms))?;
    let can_lease = parts.queue.held.len() < settings.in_flight_max as usize;
    (settings.exempts_demand() && can_lease).then(|| (demand, parts.queue.state.counts().available))
}

/// Checks that each message of a batch would be accepted if sent individually, in order.
///
/// `is_moved_alone` means that the batch is a single message from another queue. Such a message is
/// accepted even if it exceeds `bytes_max`, or it would block later transfers forever.
pub(super) fn check(
    parts: &Parts<'_>,
    arrivals: impl Iterator<Item = Arrival> + Clone,
    is_moved_alone: bool,
) -> Result<(), Rejection> {
    if mutant::is(Mutant::IgnoreLength) {
        return Ok(());
    }
    let (state, settings, queue) = (&parts.queue.state, &parts.settings, parts.work.id);
    let makes_room = settings.overflow.makes_room();
    let before = Usage::of(parts);
    // Only messages that can be neither dropped nor delivered can cause a rejection.
    let (mut usage, mut credit) = (before, 0);
    if makes_room {
        let counts_leased = settings.length_counted == LengthCounted::All;
        let messages = if counts_leased { state.leased } else { 0 };
        usage = Usage { messages, bytes: state.leased_bytes };
    } else if let Some((demand, available)) = demand(parts) {
        credit = demand.messages.saturating_sub(available);
        usage.messages -= demand.messages.min(available);
        usage.bytes = usage.bytes.saturating_sub(if available > 0 { demand.bytes } else { 0 });
    }
    let checks_length = !makes_room || settings.length_counted == LengthCounted::All;
    let fresh = arrivals.filter(|arrival| !arrival.is_duplicate);
    for arrival in fresh.clone() {
        let after = usage.plus(arrival.size);
        if checks_length && after.is_too_long(parts) {
            let (messages, more) = (before.messages, fresh.count() as u64);
            let limit = settings.length_max;
            return Err(Rejection::QueueFull(QueueFull { queue, messages, more, limit }));
        }
        let is_exempt = is_moved_alone && over(arrival.size, settings.bytes_max);
        if after.is_too_large(parts) && !is_exempt {
            let more = fresh.map(|arrival| arrival.size).sum::<u64>();
            let more = u32::try_from(more).unwrap_or(u32::MAX);
            let (bytes, limit) = (before.bytes, settings.bytes_max);
            return Err(Rejection::QueueBytes(QueueBytes { queue, bytes, more, limit }));
        }
        if credit > 0 && due_ms(parts, &arrival.attributes).is_none() {
            credit -= 1;
        } else if !makes_room {
            usage = after;
        }
    }
    Ok(())
}

/// Keeps a queue within its limits while the messages of one batch are added.
pub(super) struct Admission {
    head: Head,
    dropped_left: u32,
}

impl Admission {
    /// Returns `None` if no limits apply.
    pub(super) fn begin(parts: &Parts<'_>, messages: u64) -> Option<Self> {
        let dropped_left = u32::try_from(messages).unwrap_or(u32::MAX).saturating_add(DROPPED_MAX);
        let applies = parts.work.has_sizes() && parts.settings.is_limited();
        applies.then(|| Self { head: Head::of(parts), dropped_left })
    }

    /// Drops earlier messages until a new message fits.
    pub(super) fn before(&mut self, parts: &mut Parts<'_>, arrival: &Arrival) -> Result<(), Error> {
        if let Some((mut demand, available)) = demand(parts) {
            let is_due = due_ms(parts, &arrival.attributes).is_none();
            if available == 0 {
                demand.bytes = 0;
            }
            if is_due && available < demand.messages {
                demand.bytes += arrival.size;
            }
            parts.queue.state.demand = Some(demand);
            if is_due || available > 0 {
                return Ok(());
            }
        }
        // Dropping cannot free enough space for a message that exceeds the limit by itself.
        let can_fit = !over(arrival.size, parts.settings.bytes_max);
        let size = arrival.size * if mutant::is(Mutant::LimitDropsTooMany) { 2 } else { 1 };
        self.drop_while(parts, |parts| {
            let usage = Usage::of(parts).plus(size);
            usage.is_too_long(parts) || can_fit && usage.is_too_large(parts)
        })
    }

    /// Drops the remaining excess, which may include the new message.
    pub(super) fn after(&mut self, parts: &mut Parts<'_>) -> Result<(), Error> {
        if is_deferred(parts) {
            recheck_later(parts);
            return Ok(());
        }
        self.drop_while(parts, |parts| {
            let usage = Usage::of(parts);
            usage.is_too_long(parts) || is_ready_scope(parts) && usage.is_too_large(parts)
        })
    }

    fn drop_while(
        &mut self,
        parts: &mut Parts<'_>,
        is_full: impl Fn(&Parts<'_>) -> bool,
    ) -> Result<(), Error> {
        if drop_while(parts, &mut self.head, &mut self.dropped_left, is_full)? {
            parts.queue.state.wake_at(parts.work.stamp.time_ms);
        }
        Ok(())
    }
}

/// Drops or dead-letters messages from the head. Returns whether a tick has to continue.
fn drop_while(
    parts: &mut Parts<'_>,
    head: &mut Head,
    left: &mut u32,
    is_full: impl Fn(&Parts<'_>) -> bool,
) -> Result<bool, Error> {
    while parts.settings.overflow.makes_room() && is_full(parts) {
        if *left == 0 {
            return Ok(true);
        }
        let Some(next) = head.next_exact(parts)? else { return Ok(head.gave_up()) };
        parts.make_room(next)?;
        *left -= 1;
    }
    Ok(false)
}

/// Whether dropping is deferred because consumers are about to lease the head of the queue.
fn is_deferred(parts: &Parts<'_>) -> bool {
    demand(parts).is_some_and(|(_, available)| available > 0)
}

/// Whether the queue already exceeds its limits and must drop messages.
fn has_excess(parts: &Parts<'_>) -> bool {
    let (usage, state) = (Usage::of(parts), &parts.queue.state);
    // Keep the last message: it may be a transferred one that exceeds `bytes_max` by itself.
    let keeps_last = !is_ready_scope(parts) && state.unsettled - state.moving() - state.leased <= 1;
    parts.settings.overflow.makes_room()
        && (usage.is_too_long(parts) || usage.is_too_large(parts) && !keeps_last)
}

fn recheck_later(parts: &mut Parts<'_>) {
    if has_excess(parts) {
        parts.queue.state.wake_at(parts.work.stamp.time_ms.saturating_add(RECHECK_MS));
    }
}

/// Drops the messages that exceed a queue's limits. Returns the time at which a tick must continue,
/// if any.
pub(super) fn trim(parts: &mut Parts<'_>, left: &mut u32) -> Result<Option<i64>, Error> {
    let now_ms = parts.work.stamp.time_ms;
    if !has_excess(parts) {
        return Ok(None);
    }
    if is_deferred(parts) {
        return Ok(Some(now_ms.saturating_add(RECHECK_MS)));
    }
    let mut head = Head::of(parts);
    Ok(drop_while(parts, &mut head, left, has_excess)?.then_some(now_ms))
}

/// Trims a queue with `limit_scope=ready`, whose usage can also grow without a send.
pub(super) fn trim_ready(parts: &mut Parts<'_>, left: &mut u32) -> Result<(), Error> {
    if parts.work.has_sizes()
        && is_ready_scope(parts)
        && let Some(time_ms) = trim(parts, left)?
    {
        parts.queue.state.wake_at(time_ms);
    }
    Ok(())
}

/// Restores the demand for a leased message that was returned because it did not fit into the
/// response. The consumer still has the credit and is about to receive again.
pub(super) fn restore_demand(parts: &mut Parts<'_>, next: &Next) -> Result<(), Error> {
    if !parts.work.has_sizes() || !parts.settings.exempts_demand() {
        return Ok(());
    }
    let (size, stamp) = (parts.size(next)?, parts.work.stamp);
    // Expire soon, because there may be no dispatcher left to withdraw the demand.
    let until_ms = stamp.time_ms.saturating_add(RECHECK_MS);
    let known = parts.queue.state.demand.filter(|it| it.is_valid(stamp.term, stamp.time_ms));
    let mut demand = known.unwrap_or(Demand { messages: 0, bytes: 0, term: stamp.term, until_ms });
    demand.messages += 1;
    demand.bytes += size;
    parts.queue.state.demand = Some(demand);
    Ok(())
}

/// Reduces the demand after a waiting consumer has leased a message of `size` bytes.
pub(super) fn meet_demand(state: &mut QueueState, size: u64) {
    state.demand = state.demand.filter(|demand| demand.messages > 1).map(|demand| Demand {
        messages: demand.messages - 1,
        bytes: demand.bytes.saturating_sub(size),
        ..demand
    });
}

pub(super) fn set_demand(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    messages: u64,
) -> Result<Reply, Stop> {
    let mut parts = Parts::of(machine, context, id)?;
    if parts.work.has_sizes() {
        let bytes = demand(&parts).map_or(0, |(demand, _)| demand.bytes);
        let (term, now_ms) = (parts.work.stamp.term, parts.work.stamp.time_ms);
        let until_ms = now_ms.saturating_add(Demand::VALID_MS);
        let demand = Demand { messages, bytes, term, until_ms };
        parts.queue.state.demand = (messages > 0).then_some(demand);
        trim_ready(&mut parts, &mut { DROPPED_MAX })?;
        parts.finish();
    }
    Ok(Reply::DemandSet)
}

impl Machine<'_> {
    /// Applies the overflow policy to excess messages that a queue being deleted had reserved for
    /// consumers.
    pub(crate) fn overflow_deferred(
        &mut self,
        context: Context<'_>,
        id: PartitionId,
    ) -> Result<(), Error> {
        let Ok(mut parts) = Parts::of(self, context, id) else { return Ok(()) };
        if parts.work.has_sizes() && is_ready_scope(&parts) && has_excess(&parts) {
            parts.queue.state.demand = None;
            trim_ready(&mut parts, &mut { DROPPED_MAX })?;
            parts.finish();
        }
        Ok(())
    }
}
