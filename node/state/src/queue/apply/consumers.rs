//! Attaches and detaches consumers, chooses the single active one, and decides the deletions that
//! depend on consumers.

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::queue as keys;

use super::QueueUpdate;
use super::settle::{self, SettleSource};
use crate::apply::{ApplyError, Context};
use crate::effect::Effect;
use crate::grace::Limit;
use crate::level::FeatureLevel;
use crate::mutant::{self, Mutant};
use crate::queue::consumers::{ConsumerChange, ConsumerOutcome, ConsumerRow, Detach, DetachCause};
use crate::queue::delivery::{DeliveryRow, DeliveryState};
use crate::queue::machine::Machine;
use crate::queue::{Acquire, Action, Reply, Settlement};
use crate::rejection::Rejection;

/// How long a standby waits for a canceled consumer's messages. Clients cancel just before they
/// close their channel, which requeues them.
const HANDOVER_MS: i64 = 1_000;

pub(super) fn apply(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    change: &ConsumerChange,
) -> Result<Reply, ApplyError> {
    let update = QueueUpdate::of(machine, context, id)?;
    if update.queue.state.consumers.is_closed && matches!(change, ConsumerChange::Attach { .. }) {
        return Err(Rejection::PartitionDeleted { partition: id }.into());
    }
    Ok(Reply::Consumers(match change {
        ConsumerChange::Adopt { consumers, active } => adopt(update, consumers, *active),
        ConsumerChange::Attach { key, row, replaces } => attach(update, *key, row, *replaces),
        ConsumerChange::Resume { key, epoch, unseen_from } => {
            resume(update, *key, *epoch, *unseen_from)?
        }
        ConsumerChange::Detach(request) => detach(update, request)?,
        ConsumerChange::Close { if_unused, if_empty, revision } => {
            close(update, *if_unused, *if_empty, *revision)
        }
    }))
}

fn finish(update: QueueUpdate<'_>) -> ConsumerOutcome {
    let is_closed = update.queue.state.consumers.is_closed;
    update.finish();
    ConsumerOutcome::Done { released: 0, is_closed }
}

fn adopt(
    mut update: QueueUpdate<'_>,
    consumers: &[(u64, ConsumerRow)],
    active: Option<u64>,
) -> ConsumerOutcome {
    if !std::mem::replace(&mut update.queue.state.consumers.is_stored, true) {
        for (key, row) in consumers {
            let sequence = update.next_sequence();
            update.put_consumer(*key, ConsumerRow { sequence, ..row.clone() });
        }
        if update.settings.auto_delete && update.queue.state.leased > 0 {
            // The leader does not know a polling consumer that has been busy since before its term.
            let last = update
                .queue
                .deliveries
                .values()
                .filter(|it| matches!(it.state, DeliveryState::Leased { .. }));
            update.queue.state.consumers.reconnect_until_ms =
                last.filter_map(DeliveryRow::deadline_ms).max();
        }
        if let Some(active) = active.filter(|key| update.queue.consumers.rows.contains_key(key)) {
            update.queue.state.consumers.active = Some(active);
            update.reassign_leases(update.queue.deliveries.keys().copied().collect(), active);
        }
    }
    finish(update)
}

fn attach(
    mut update: QueueUpdate<'_>,
    key: u64,
    row: &ConsumerRow,
    replaces: Option<u64>,
) -> ConsumerOutcome {
    let rows = &update.queue.consumers.rows;
    if let Some(known) = rows.get(&key) {
        let row = ConsumerRow { priority: row.priority, ..known.clone() };
        update.put_consumer(key, row);
        return finish(update);
    }
    // Any other consumer is representative: an exclusive one is alone, and all consumers of an
    // exclusive queue have the same id.
    if let Some((_, other)) = rows.iter().find(|(other, _)| Some(**other) != replaces) {
        if update.settings.exclusive && other.id != row.id {
            return ConsumerOutcome::OwnedBy(other.id.clone());
        } else if other.is_exclusive {
            return ConsumerOutcome::HasExclusiveConsumer;
        } else if row.is_exclusive && !other.is_disconnected {
            return ConsumerOutcome::InUse;
        }
    }
    if update.settings.exclusive {
        let reserved = rows.iter().filter(|(_, row)| row.is_disconnected).map(|(key, _)| *key);
        for key in reserved.collect::<Vec<_>>() {
            update.remove_consumer(key);
        }
    }
    // A polling consumer may have been waiting before it got its row.
    let is_first = update.queue.consumers.rows.is_empty() && row.gateway.is_some();
    if is_first && update.queue.state.unsettled > 0 {
        update.queue.state.consumers.unattended_to = update.partition.log_end_offset.0;
    }
    let mut sequence = update.next_sequence();
    if let Some(adopted) = replaces {
        let active = &mut update.queue.state.consumers.active;
        *active = active.map(|active| if active == adopted { key } else { active });
        update.reassign_leases(update.queue.consumers.leased_to(adopted).collect(), key);
        sequence = update.remove_consumer(adopted).map_or(sequence, |row| row.sequence);
    }
    update.put_consumer(key, ConsumerRow { sequence, ..row.clone() });
    update.select_active([key].into_iter());
    finish(update)
}

fn resume(
    mut update: QueueUpdate<'_>,
    key: u64,
    epoch: u32,
    unseen_from: u64,
) -> Result<ConsumerOutcome, Error> {
    let known = update.queue.consumers.rows.get(&key).filter(|row| !row.is_disconnected);
    let Some(known) = known else { return Ok(ConsumerOutcome::NotAttached) };
    if known.epoch >= epoch {
        return Ok(finish(update));
    }
    let row = ConsumerRow { epoch, ..known.clone() };
    update.put_consumer(key, row);
    update.queue.state.consumers.revision += 1;
    release(update, &[key], None, unseen_from, SettleSource::Consumer)
}

fn detach(mut update: QueueUpdate<'_>, request: &Detach) -> Result<ConsumerOutcome, Error> {
    let (settings, now_ms) = (update.settings.clone(), update.ctx.stamp.time_ms);
    let is_timeout = request.cause == DetachCause::TimedOut;
    // An adopted consumer's earlier leases do not name it.
    let may_hold_others = settings.is_transient()
        && update.queue.state.leased > update.queue.consumers.leases.len() as u64;
    let (mut removed, active) = (Vec::new(), update.queue.state.consumers.active);
    for &key in &request.keys {
        if is_timeout && (may_hold_others || update.holds_lease(key)) {
            continue;
        }
        let Some(row) = update.remove_consumer(key) else { continue };
        removed.push(key);
        if settings.exclusive && !is_timeout {
            let (gateway, is_exclusive, is_disconnected) = (None, false, true);
            update.put_consumer(key, ConsumerRow { gateway, is_exclusive, is_disconnected, ..row });
        }
    }
    if let Some(former) = active.filter(|key| removed.contains(key) && update.holds_lease(*key))
        && !mutant::is(Mutant::QueueDetachKeepsLeases)
    {
        // After a release only pinned leases remain, whose transactions may still abort.
        let until_ms = request.release.map_or(now_ms.saturating_add(HANDOVER_MS), |_| i64::MAX);
        update.queue.state.consumers.handover = Some((former, until_ms));
        if request.release.is_none() {
            update.queue.state.wake_at(until_ms);
        }
    }
    // After a restore, a consumer that times out may be one of the old cluster.
    let is_spared =
        update.partition.spares(Limit::Unused, update.partition.first_base_offset, now_ms);
    let summary = &mut update.queue.state.consumers;
    if !removed.is_empty() && settings.is_transient() {
        if (request.cause == DetachCause::Lost || is_timeout && is_spared) && !settings.exclusive {
            summary.reconnect_until_ms =
                Some(now_ms.saturating_add(settings.consumer_timeout_ms()));
        }
        summary.is_closed |= (settings.auto_delete || settings.exclusive)
            && summary.count == 0
            && summary.reconnect_until_ms.is_none_or(|until_ms| until_ms <= now_ms);
    }
    let mut action = request.release.filter(|_| !mutant::is(Mutant::QueueDetachKeepsLeases));
    if let Some(Action::Release { delay_ms, .. }) = &mut action
        && settings.single_active_consumer
    {
        // A backoff would let the next consumer receive later messages first.
        *delay_ms = Some(0);
    }
    let is_interrupted = request.cause == DetachCause::Lost
        && update.ctx.level >= FeatureLevel::INTERRUPTED_CONSUMERS;
    let source = if is_interrupted { SettleSource::LostConsumer } else { SettleSource::Consumer };
    release(update, &removed, action, request.unseen_from, source)
}

/// Returns the consumers' undelivered messages, and applies `action` to the others.
fn release(
    update: QueueUpdate<'_>,
    consumers: &[u64],
    action: Option<Action>,
    unseen_from: u64,
    source: SettleSource,
) -> Result<ConsumerOutcome, Error> {
    let offsets = consumers.iter().flat_map(|key| update.queue.consumers.leased_to(*key));
    let settlements = offsets.filter_map(|offset| {
        let delivery = update.queue.deliveries.get(&offset).filter(|it| !it.is_pinned)?;
        let DeliveryState::Leased { lease, .. } = delivery.state else { return None };
        let action = if lease < unseen_from { action? } else { Action::Return };
        Some(Settlement { offset, lease, action })
    });
    let settlements: Vec<Settlement> = settlements.collect();
    let released = settlements.iter().filter(|it| it.lease < unseen_from).count() as u64;
    let is_closed = update.queue.state.consumers.is_closed;
    settle::perform(update, &settlements, &[], source)?;
    Ok(ConsumerOutcome::Done { released, is_closed })
}

/// Whether the queue has messages that prevent a deletion with `if_empty`.
fn has_messages(update: &QueueUpdate<'_>) -> bool {
    let state = &update.queue.state;
    let counts = state.counts();
    // RabbitMQ counts only ready messages, and its clients rely on that.
    let has_scheduled = counts.scheduled > 0 && !update.settings.has_amqp_rules();
    counts.available + state.reserved.messages + state.grace.held > 0
        || update.can_keep() && (state.kept.usage.messages > 0 || has_scheduled)
}

fn close(
    update: QueueUpdate<'_>,
    if_unused: bool,
    if_empty: bool,
    revision: Option<u64>,
) -> ConsumerOutcome {
    let is_refused = if_empty && has_messages(&update);
    let state = &mut update.queue.state;
    if !state.consumers.is_closed {
        if is_refused {
            return ConsumerOutcome::NotEmpty;
        }
        let was_used = revision.is_some_and(|revision| revision != state.consumers.revision);
        if was_used || if_unused && state.consumers.count > 0 {
            return ConsumerOutcome::InUse;
        }
        state.consumers.is_closed = true;
        update.ctx.effects.push(Effect::ConsumerChanged { queue: update.ctx.id, key: 0 });
    }
    finish(update)
}

impl QueueUpdate<'_> {
    fn next_sequence(&mut self) -> u64 {
        self.queue.state.consumers.attached += 1;
        self.queue.state.consumers.attached
    }

    fn put_consumer(&mut self, key: u64, row: ConsumerRow) {
        self.ctx.put(keys::consumer(self.ctx.space, self.ctx.id, key), row.encode());
        self.queue.consumers.insert(key, row);
        self.consumer_changed(key);
    }

    fn remove_consumer(&mut self, key: u64) -> Option<ConsumerRow> {
        let row = self.queue.consumers.remove(key)?;
        self.ctx.delete(keys::consumer(self.ctx.space, self.ctx.id, key));
        let summary = &mut self.queue.state.consumers;
        summary.active.take_if(|active| *active == key);
        summary.revision += 1;
        self.consumer_changed(key);
        Some(row)
    }

    fn consumer_changed(&mut self, key: u64) {
        let count = self.queue.consumers.rows.len();
        self.queue.state.consumers.count = u32::try_from(count).unwrap_or(u32::MAX);
        self.ctx.effects.push(Effect::ConsumerChanged { queue: self.ctx.id, key });
    }

    fn reassign_leases(&mut self, offsets: Vec<Offset>, consumer: u64) {
        for offset in offsets {
            if matches!(self.queue.deliveries[&offset].state, DeliveryState::Leased { .. }) {
                let delivery = DeliveryRow { consumer, ..self.queue.remove_delivery(offset) };
                self.queue.add_delivery(&mut self.ctx, offset, delivery);
            }
        }
    }

    /// A pinned lease counts only until its deadline, because a prepared unit of work may never
    /// finish.
    fn holds_lease(&self, key: u64) -> bool {
        self.queue.consumers.leased_to(key).any(|offset| {
            let DeliveryRow { state, is_pinned, .. } = self.queue.deliveries[&offset];
            let DeliveryState::Leased { until_ms, .. } = state else { return false };
            !is_pinned || self.ctx.stamp.time_ms < until_ms
        })
    }

    fn has_single_active(&self) -> bool {
        self.settings.single_active_consumer
            && self.queue.state.consumers.is_stored
            && !mutant::is(Mutant::QueueManyActive)
    }

    /// Chooses the single active consumer, and returns it if it may lease more messages. A polling
    /// consumer is a candidate only if it is `requesting`, because it may have left.
    pub(super) fn select_active(
        &mut self,
        requesting: impl Iterator<Item = u64> + Clone,
    ) -> Option<u64> {
        if !self.has_single_active() {
            self.queue.state.consumers.active = None;
            return None;
        }
        let table = &self.queue.consumers;
        let row = |key| table.rows.get(&key).filter(|it| !it.is_disconnected).map(|it| (key, it));
        let mut requesting = requesting.filter_map(row);
        let ranks = requesting.clone().map(|(key, row)| row.rank(key));
        let best = ranks.chain(table.connected.first().copied()).min();
        let active = match (self.queue.state.consumers.active.and_then(row), best) {
            (None, best) => best.map(|(.., key)| key),
            (Some((active, row)), Some((priority, _, key))) if priority.0 > row.priority => {
                // The active consumer gets no further message, so that its leases can end.
                if self.holds_lease(active) {
                    return None;
                }
                Some(key)
            }
            (Some((active, _)), _) if self.holds_lease(active) => Some(active),
            // A client that reconnects with its id need not wait for its old row to be removed.
            (Some((active, row)), _) => {
                Some(requesting.find(|(_, it)| it.id == row.id).map_or(active, |(key, _)| key))
            }
        };
        let handover = self.queue.state.consumers.handover.filter(|(former, until_ms)| {
            self.ctx.stamp.time_ms < *until_ms && self.holds_lease(*former)
        });
        let summary = &mut self.queue.state.consumers;
        (summary.active, summary.handover) = (active, handover);
        active.filter(|_| handover.is_none())
    }

    /// Whether a request may lease messages, given the result of [`Self::select_active`].
    pub(super) fn may_lease(&self, request: &Acquire, active: Option<u64>) -> bool {
        let row = self.queue.consumers.rows.get(&request.consumer);
        (request.consumer == 0 || row.is_some_and(|row| row.accepts(request.epoch)))
            && (!self.has_single_active() || active == Some(request.consumer))
            && !self.queue.state.consumers.is_closed
    }
}
