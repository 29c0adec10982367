//! Enforces a queue's `length_max` and `bytes_max`. Messages are checked one at a time, so that
//! batching does not change the result. Used from feature level 8 on.
//!
//! If one message of a batch does not fit, the whole batch is rejected, and the proposing node
//! retries it in smaller parts. Leased messages are never dropped. Messages being moved to another
//! queue do not count toward the limits.
//!
//! Capacity that transactions have reserved counts when a send may be rejected, but never causes a
//! message to be dropped, because the transaction may still abort.
//!
//! With [`LimitScope::Ready`], messages that waiting consumers are about to receive (see
//! [`Demand`]) do not count toward the limits. Nothing is dropped until those messages are leased
//! or the consumers stop waiting.

use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;

use super::QueueUpdate;
use super::enqueue::{IncomingMessage, due_ms};
use super::overflow::{EvictionFinder, exceeds};
use crate::accounting;
use crate::apply::{ApplyError, Context};
use crate::level::FeatureLevel;
use crate::mutant::{self, Mutant};
use crate::queue::machine::Machine;
use crate::queue::search::Detached;
use crate::queue::spared::{Limits, Share};
use crate::queue::{Demand, LengthCounted, LimitScope, QueueSettings, QueueState, Reply};
use crate::rejection::{QueueBytesExceeded, QueueFull, Rejection};

/// One command may drop this many more messages from an overfull queue than it adds. A timer drops
/// any remaining excess later.
pub(super) const DROPPED_MAX: u32 = 4_096;
/// How often an overfull queue is checked again while it keeps its excess messages for waiting
/// consumers.
const RECHECK_MS: i64 = 1_000;
/// Time for the consumers that waited at the previous leader to repeat their receives.
const HANDOVER_MS: i64 = 5_000;

/// The messages and bytes that count toward a queue's limits.
#[derive(Debug, Clone, Copy)]
struct Usage {
    messages: u64,
    bytes: u64,
}

impl Usage {
    fn of(update: &QueueUpdate<'_>) -> Self {
        Self::of_state(&update.queue.state, &update.settings)
    }

    fn of_state(state: &QueueState, settings: &QueueSettings) -> Self {
        let is_ready_scope = settings.limit_scope == LimitScope::Ready;
        let counts_leased = !is_ready_scope && settings.length_counted == LengthCounted::All;
        let counted = |all: Share, leased: Share| Self {
            messages: all.messages - if counts_leased { 0 } else { leased.messages },
            bytes: accounting::subtract(all.bytes, if is_ready_scope { leased.bytes } else { 0 }),
        };
        let mut usage = counted(
            Share { messages: state.unsettled - state.moving(), bytes: state.bytes },
            Share { messages: state.leased, bytes: state.leased_bytes },
        );
        if let Some(spared) = state.spared.as_ref().map(|it| counted(it.stored, it.leased)) {
            let exempt = state.exempt_limits(settings);
            if exempt.length {
                usage.messages = accounting::subtract(usage.messages, spared.messages);
            }
            if exempt.bytes {
                usage.bytes = accounting::subtract(usage.bytes, spared.bytes);
            }
        }
        usage
    }

    /// Returns this usage with one more message of `size` bytes.
    fn plus(self, size: u64) -> Self {
        Self { messages: self.messages + 1, bytes: self.bytes + size }
    }

    /// Returns the limits that this usage exceeds, ignoring `bytes_max` unless `checks_bytes`.
    fn exceeded(self, update: &QueueUpdate<'_>, checks_bytes: bool) -> Limits {
        Limits {
            length: self.is_too_long(update),
            bytes: checks_bytes && self.is_too_large(update),
        }
    }

    fn is_too_long(self, update: &QueueUpdate<'_>) -> bool {
        exceeds(self.messages, update.settings.length_max)
    }

    fn is_too_large(self, update: &QueueUpdate<'_>) -> bool {
        exceeds(self.bytes, update.settings.bytes_max)
    }
}

impl QueueState {
    /// Returns the messages and bytes that count toward `length_max` and `bytes_max`, including the
    /// reservations of transactions.
    pub fn limit_usage(&self, settings: &QueueSettings) -> (u64, u64) {
        let Usage { messages, bytes } = Usage::of_state(self, settings);
        (messages + self.reserved.messages, bytes + self.reserved.bytes)
    }
}

fn is_ready_scope(update: &QueueUpdate<'_>) -> bool {
    update.settings.limit_scope == LimitScope::Ready
}

/// Returns how much waiting consumers have asked for, and the number of available messages. Returns
/// `None` unless the messages that they will take are exempt from the queue's limits.
fn demand(update: &QueueUpdate<'_>) -> Option<(Demand, u64)> {
    let (stamp, settings) = (update.ctx.stamp, &update.settings);
    // The consumers that waited at the previous leader are about to repeat their receives.
    let inherits =
        update.ctx.level >= FeatureLevel::STORED_CONSUMERS && !settings.overflow.evicts();
    let demand = update
        .queue
        .state
        .demand
        .filter(|it| it.is_valid(if inherits { it.term } else { stamp.term }, stamp.time_ms))?;
    let can_lease = update.queue.deliveries.len() < settings.in_flight_max as usize;
    (settings.exempts_demand() && can_lease)
        .then(|| (demand, update.queue.state.counts().available))
}

/// Replaces the demand of a previous leader with a period in which nothing is dropped. The new
/// leader learns of the waiting consumers one by one, so its first reports are too low. A
/// queue that rejects on overflow keeps the demand for that period instead.
fn inherit_demand(update: &mut QueueUpdate<'_>) {
    if update.ctx.level < FeatureLevel::STORED_CONSUMERS {
        return;
    }
    let (stamp, state) = (update.ctx.stamp, &mut update.queue.state);
    state.keeps_excess_until_ms.take_if(|until_ms| *until_ms <= stamp.time_ms);
    let inherited = state.demand.take_if(|it| it.term != stamp.term && stamp.time_ms < it.until_ms);
    let until_ms = stamp.time_ms.saturating_add(HANDOVER_MS);
    match inherited {
        Some(_) if update.settings.overflow.evicts() => {
            state.keeps_excess_until_ms = Some(until_ms)
        }
        Some(demand) => state.demand = Some(Demand { term: stamp.term, until_ms, ..demand }),
        None => {}
    }
}

/// Checks that each message of a batch would be accepted if sent individually, in order.
///
/// `is_moved_alone` means that the batch is a single message moved from another queue. Such a
/// message may exceed `bytes_max`, because rejecting it would block all later moves forever.
pub(super) fn check(
    update: &QueueUpdate<'_>,
    arrivals: impl Iterator<Item = IncomingMessage> + Clone,
    is_moved_alone: bool,
) -> Result<(), Rejection> {
    if mutant::is(Mutant::QueueIgnoreLength) {
        return Ok(());
    }
    let (state, settings, queue) = (&update.queue.state, &update.settings, update.ctx.id);
    let evicts = settings.overflow.evicts();
    let mut before = Usage::of(update);
    before.messages += state.reserved.messages;
    before.bytes += state.reserved.bytes;
    // A batch is rejected only for messages that must stay in the queue. So do not count those that
    // can be dropped or that a waiting consumer takes at once.
    let (mut usage, mut credit) = (before, 0);
    if evicts {
        let counts_leased = settings.length_counted == LengthCounted::All;
        let messages = if counts_leased { state.leased } else { 0 };
        usage = Usage { messages, bytes: state.leased_bytes };
    } else if let Some((demand, available)) = demand(update) {
        credit = demand.messages.saturating_sub(available);
        usage.messages -= demand.messages.min(available);
        usage.bytes -= if available > 0 { demand.bytes.min(usage.bytes) } else { 0 };
    }
    let checks_length = !evicts || settings.length_counted == LengthCounted::All;
    let fresh = arrivals.filter(|incoming| !incoming.is_duplicate);
    for incoming in fresh.clone() {
        let after = usage.plus(incoming.size);
        if checks_length && after.is_too_long(update) {
            let (messages, more) = (before.messages, fresh.count() as u64);
            let limit = settings.length_max;
            return Err(Rejection::QueueFull(QueueFull { queue, messages, more, limit }));
        }
        let is_exempt = is_moved_alone && exceeds(incoming.size, settings.bytes_max);
        if after.is_too_large(update) && !is_exempt {
            let more = fresh.map(|incoming| incoming.size).sum::<u64>();
            let more = u32::try_from(more).unwrap_or(u32::MAX);
            let (bytes, limit) = (before.bytes, settings.bytes_max);
            return Err(Rejection::QueueBytesExceeded(QueueBytesExceeded {
                queue,
                bytes,
                more,
                limit,
            }));
        }
        if credit > 0 && due_ms(update, &incoming.attributes).is_none() {
            credit -= 1;
        } else if !evicts {
            usage = after;
        }
    }
    Ok(())
}

/// Checks that a queue that evicts can store a batch without evicting. Waiting consumers add no
/// room, because the excess would be dropped if they left.
pub(super) fn check_room(
    update: &QueueUpdate<'_>,
    arrivals: impl Iterator<Item = IncomingMessage>,
) -> Result<(), Rejection> {
    let (state, settings, queue) = (&update.queue.state, &update.settings, update.ctx.id);
    let mut before = Usage::of(update);
    before.messages += state.reserved.messages;
    before.bytes += state.reserved.bytes;
    let after = arrivals.fold(before, |usage, incoming| usage.plus(incoming.size));
    let Usage { messages, bytes } = before;
    if after.is_too_long(update) {
        let (more, limit) = (after.messages - messages, settings.length_max);
        return Err(Rejection::QueueFull(QueueFull { queue, messages, more, limit }));
    }
    // Dead-letter headers can make a message larger than the limit; see `has_excess`.
    let is_kept_alone = !is_ready_scope(update) && bytes == 0 && after.messages == 1;
    if after.is_too_large(update) && !is_kept_alone {
        let more = u32::try_from(after.bytes - bytes).unwrap_or(u32::MAX);
        let full = QueueBytesExceeded { queue, bytes, more, limit: settings.bytes_max };
        return Err(Rejection::QueueBytesExceeded(full));
    }
    Ok(())
}

/// Enforces a queue's length and size limits while a batch of messages is added.
pub(super) struct Admission {
    finder: EvictionFinder,
    dropped_left: u32,
}

impl Admission {
    /// Starts enforcing the queue's limits for a batch of `messages` messages. Returns `None` if no
    /// limits apply.
    pub(super) fn begin(update: &QueueUpdate<'_>, messages: u64) -> Option<Self> {
        let dropped_left = u32::try_from(messages).unwrap_or(u32::MAX).saturating_add(DROPPED_MAX);
        let applies = update.ctx.has_sizes() && update.settings.is_limited();
        applies.then(|| Self { finder: EvictionFinder::of(update), dropped_left })
    }

    /// Makes room for a new message by dropping messages from the head of the queue.
    pub(super) fn before(
        &mut self,
        update: &mut QueueUpdate<'_>,
        incoming: &IncomingMessage,
    ) -> Result<(), Error> {
        inherit_demand(update);
        if let Some((mut demand, available)) = demand(update) {
            let is_due = due_ms(update, &incoming.attributes).is_none();
            if available == 0 {
                demand.bytes = 0;
            }
            if is_due && available < demand.messages {
                demand.bytes += incoming.size;
            }
            update.queue.state.demand = Some(demand);
            if is_due || available > 0 {
                return Ok(());
            }
        }
        if is_deferred(update) {
            return Ok(());
        }
        // Dropping cannot free enough space for a message that exceeds the limit by itself.
        let can_fit = !exceeds(incoming.size, update.settings.bytes_max);
        let size = incoming.size * if mutant::is(Mutant::QueueLimitDropsTooMany) { 2 } else { 1 };
        self.drop_while(update, |update| Usage::of(update).plus(size).exceeded(update, can_fit))
    }

    /// Drops messages until the queue is within its limits again. Called after adding a message,
    /// which may itself be dropped.
    pub(super) fn after(&mut self, update: &mut QueueUpdate<'_>) -> Result<(), Error> {
        if is_deferred(update) {
            recheck_later(update);
            return Ok(());
        }
        self.drop_while(update, |update| Usage::of(update).exceeded(update, is_ready_scope(update)))
    }

    fn drop_while(
        &mut self,
        update: &mut QueueUpdate<'_>,
        exceeded: impl Fn(&QueueUpdate<'_>) -> Limits,
    ) -> Result<(), Error> {
        if drop_while(update, &mut self.finder, &mut self.dropped_left, exceeded)? {
            update.queue.state.wake_at(update.ctx.stamp.time_ms);
        }
        Ok(())
    }
}

/// Drops or dead-letters messages from the head of the queue while it exceeds a limit. Returns true
/// if it stopped early because `left` reached 0.
fn drop_while(
    update: &mut QueueUpdate<'_>,
    finder: &mut EvictionFinder,
    left: &mut u32,
    exceeded: impl Fn(&QueueUpdate<'_>) -> Limits,
) -> Result<bool, Error> {
    while update.settings.overflow.evicts() {
        let limits = exceeded(update);
        if !limits.any() {
            break;
        }
        if *left == 0 {
            return Ok(true);
        }
        let Some(next) = finder.next_exact(update, limits)? else {
            return Ok(finder.is_incomplete());
        };
        update.evict(next)?;
        *left -= 1;
    }
    Ok(false)
}

/// Whether an overfull queue must postpone dropping messages, because waiting consumers are about
/// to receive them.
fn is_deferred(update: &QueueUpdate<'_>) -> bool {
    update.queue.state.keeps_excess_until_ms.is_some()
        || demand(update).is_some_and(|(_, available)| available > 0)
}

/// Whether the queue already exceeds its limits and must drop messages.
fn has_excess(update: &QueueUpdate<'_>) -> bool {
    update.settings.overflow.evicts() && excess(update).any()
}

fn excess(update: &QueueUpdate<'_>) -> Limits {
    let (usage, state) = (Usage::of(update), &update.queue.state);
    // Never drop a queue's only message for its size: a message moved from another queue is allowed
    // to exceed `bytes_max`.
    let keeps_last =
        !is_ready_scope(update) && state.unsettled - state.moving() - state.leased <= 1;
    usage.exceeded(update, !keeps_last)
}

fn recheck_later(update: &mut QueueUpdate<'_>) {
    if has_excess(update) {
        update.queue.state.wake_at(update.ctx.stamp.time_ms.saturating_add(RECHECK_MS));
    }
}

/// Drops the messages that exceed a queue's limits. If some remain to be dropped, returns the time
/// at which to continue.
pub(super) fn trim(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<Option<i64>, Error> {
    let now_ms = update.ctx.stamp.time_ms;
    inherit_demand(update);
    if !has_excess(update) {
        return Ok(None);
    }
    if is_deferred(update) {
        return Ok(Some(now_ms.saturating_add(RECHECK_MS)));
    }
    let mut finder = EvictionFinder::of(update);
    Ok(drop_while(update, &mut finder, left, excess)?.then_some(now_ms))
}

/// Drops messages from an overfull queue with `limit_scope=ready`. Only ready messages count toward
/// its limits, so even a requeue can overfill it.
pub(super) fn trim_ready(update: &mut QueueUpdate<'_>, left: &mut u32) -> Result<(), Error> {
    if update.ctx.has_sizes()
        && is_ready_scope(update)
        && let Some(time_ms) = trim(update, left)?
    {
        update.queue.state.wake_at(time_ms);
    }
    Ok(())
}

/// Records that a consumer is still waiting for a message. Called when a leased message did not fit
/// into the response and was requeued.
pub(super) fn restore_demand(update: &mut QueueUpdate<'_>, next: &Detached) -> Result<(), Error> {
    if !update.ctx.has_sizes() || !update.settings.exempts_demand() {
        return Ok(());
    }
    let (size, stamp) = (update.size(next)?, update.ctx.stamp);
    // Count the consumer as waiting only briefly, because it may already be gone.
    let until_ms = stamp.time_ms.saturating_add(RECHECK_MS);
    inherit_demand(update);
    let known = update.queue.state.demand.filter(|it| it.is_valid(stamp.term, stamp.time_ms));
    let mut demand = known.unwrap_or(Demand { messages: 0, bytes: 0, term: stamp.term, until_ms });
    demand.messages += 1;
    demand.bytes += size;
    update.queue.state.demand = Some(demand);
    Ok(())
}

/// Subtracts one message of `size` bytes from the amount that waiting consumers have asked for.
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
) -> Result<Reply, ApplyError> {
    let mut update = QueueUpdate::of(machine, context, id)?;
    if update.ctx.has_sizes() {
        inherit_demand(&mut update);
        let bytes = demand(&update).map_or(0, |(demand, _)| demand.bytes);
        let (term, now_ms) = (update.ctx.stamp.term, update.ctx.stamp.time_ms);
        let until_ms = now_ms.saturating_add(Demand::VALID_MS);
        let demand = Demand { messages, bytes, term, until_ms };
        update.queue.state.demand = (messages > 0).then_some(demand);
        trim_ready(&mut update, &mut { DROPPED_MAX })?;
        update.finish();
    }
    Ok(Reply::DemandSet)
}

impl Machine<'_> {
    /// Drops or dead-letters the messages that exceed a queue's limits but were kept for waiting
    /// consumers. Called before the queue is deleted.
    pub(crate) fn overflow_deferred(
        &mut self,
        context: Context<'_>,
        id: PartitionId,
    ) -> Result<(), Error> {
        let Ok(mut update) = QueueUpdate::of(self, context, id) else { return Ok(()) };
        if update.ctx.has_sizes() && is_ready_scope(&update) && has_excess(&update) {
            update.queue.state.demand = None;
            update.queue.state.keeps_excess_until_ms = None;
            trim_ready(&mut update, &mut { DROPPED_MAX })?;
            update.finish();
        }
        Ok(())
    }
}
