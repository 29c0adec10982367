//! Validates and stores messages that are sent or transferred to a queue.

use std::collections::BTreeMap;
use std::num::NonZeroI64;

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use super::expiry::lifetime_ms;
use super::limits::{self, Admission};
use super::overflow::{self, SendSize};
use super::{QueueUpdate, deduplication, sizes, transferred};
use crate::apply::{ApplyError, Context};
use crate::level::FeatureLevel;
use crate::mutant::{self, Mutant};
use crate::partition::{Append, AppendCheck, AppendSource, append};
use crate::queue::machine::Machine;
use crate::queue::message::{LAST_CLASS, Location, MessageRow};
use crate::queue::{
    Attributes, Enqueue, EnqueueReply, Message, Origin, QueueSettings, SparseRange, search,
};
use crate::queue_settings::HORIZON_MS_MAX;
use crate::rejection::{Rejection, TransferOverlap};
use crate::settings::UNLIMITED;

pub(super) fn apply(
    machine: &mut Machine<'_>,
    mut context: Context<'_>,
    enqueue: &Enqueue,
) -> Result<EnqueueReply, ApplyError> {
    let checked = check(machine, &mut context, enqueue)?;
    if let Some(origin) = enqueue.origin
        && is_already_transferred(machine, &mut context, enqueue, origin)?
    {
        complete_local_transfer(machine, context.reborrow(), enqueue, origin)?;
        let reply = enqueued_reply(Offset(0), context.stamp.time_ms, &BTreeMap::new());
        return Ok(reply);
    }
    let mut duplicates = find_duplicates(machine, &mut context, enqueue)?;
    let new = match checked {
        AppendCheck::Duplicate(original) => {
            // This batch was already stored, so each deduplication id finds the message's own
            // stored copy. Do not report those matches as duplicates.
            duplicates
                .retain(|number, offset| offset.0 != original.base_offset.0 + u64::from(*number));
            let reply = enqueued_reply(original.base_offset, original.append_time_ms, &duplicates);
            return Ok(reply);
        }
        AppendCheck::New(new) => new,
    };
    store(machine, context, enqueue, new, &duplicates)
}

/// Validates a batch and its attributes, but not against the queue's length and size limits.
pub(super) fn check<'a>(
    machine: &mut Machine<'_>,
    context: &mut Context<'a>,
    enqueue: &Enqueue,
) -> Result<AppendCheck<'a>, ApplyError> {
    let id = enqueue.queue;
    let state = machine.partitions.live(id)?;
    let settings = state.kind.queue().cloned().ok_or(Rejection::NotAQueue(id))?;
    if machine.queues.get(id).is_some_and(|queue| queue.consumers.is_closed) {
        return Err(Rejection::PartitionDeleted { partition: id }.into());
    }
    // Accept a message moved from another queue even if it would expire before its delay ends. If
    // rejected, it would be stuck in its source queue forever.
    let is_transfer =
        enqueue.origin.is_some() && machine.partitions.level() >= FeatureLevel::QUEUE_SETTINGS;
    let level = machine.partitions.level();
    check_attributes(&settings, enqueue, context.stamp.time_ms, is_transfer, level)?;
    sizes::check(level, enqueue)?;
    let source =
        if enqueue.origin.is_some() { AppendSource::Queue } else { AppendSource::Producer };
    append::check(machine.partitions, context, &append_of(enqueue), source)
}

pub(super) fn append_of(enqueue: &Enqueue) -> Append {
    let Enqueue { queue, payload, header, .. } = *enqueue;
    Append { partition: queue, payload, header, leader_term: None }
}

/// Stores a validated new batch if the queue's limits allow it.
fn store(
    machine: &mut Machine<'_>,
    mut context: Context<'_>,
    enqueue: &Enqueue,
    mut new: append::ValidAppend<'_>,
    duplicates: &BTreeMap<u32, Offset>,
) -> Result<EnqueueReply, ApplyError> {
    let id = enqueue.queue;
    let settings =
        machine.partitions.live(id)?.kind.queue().cloned().ok_or(Rejection::NotAQueue(id))?;
    let arrivals = incoming_messages(enqueue, duplicates);
    let fresh = u64::from(enqueue.header.record_count) - duplicates.len() as u64;
    let alone = enqueue.origin.is_some() && enqueue.header.record_count == 1;
    let load = SendSize { messages: fresh, bytes: enqueue.header.bytes, is_single_transfer: alone };
    // If a queue moves messages to itself, skip the overflow check: they already count toward its
    // limits.
    let is_self_transfer = enqueue.origin.is_some_and(|origin| origin.queue == id);
    // Kept messages do not, so their redrive needs room.
    let is_redrive = enqueue.origin.is_some_and(|origin| origin.is_redrive);
    let needs_room = !is_self_transfer
        || is_redrive && machine.partitions.level() >= FeatureLevel::KEPT_MESSAGES;
    let has_sizes = machine.partitions.level() >= FeatureLevel::MESSAGE_LIMITS;
    let mut dropped_left = overflow::dropped_max(load);
    if settings.is_limited() && !is_self_transfer {
        QueueUpdate::of(machine, context.reborrow(), id)?.check_kept(fresh, load.bytes)?;
    }
    if !has_sizes {
        if !is_self_transfer {
            overflow::check(machine, id, &settings, load)?;
        }
        if settings.overflow.evicts() {
            overflow::free_capacity(
                machine,
                context.reborrow(),
                id,
                load,
                is_self_transfer,
                &mut dropped_left,
            )?;
        }
    } else if is_redrive
        && settings.overflow.evicts()
        && machine.partitions.level() >= FeatureLevel::REDRIVE_WAITS
    {
        limits::check_room(&QueueUpdate::of(machine, context.reborrow(), id)?, arrivals.clone())?;
    } else if needs_room && settings.may_reject() {
        limits::check(&QueueUpdate::of(machine, context.reborrow(), id)?, arrivals.clone(), alone)?;
    }
    new.sizes = sizes::stored(machine.partitions.level(), enqueue);
    let appended =
        append::perform(machine.partitions, context.reborrow(), &append_of(enqueue), new);
    let mut update =
        QueueUpdate { appended: true, ..QueueUpdate::of(machine, context.reborrow(), id)? };
    update.track_stored(enqueue, appended.base_offset, duplicates);
    admit(&mut update, arrivals, appended.base_offset)?;
    if !has_sizes {
        overflow::trim_length(&mut update, &mut dropped_left)?;
    }
    if let Some(origin) = enqueue.origin {
        let next = origin.last(enqueue.header.record_count) + 1;
        let row = origin_key(&update, origin);
        update.ctx.put(row, Bytes::copy_from_slice(&next.to_be_bytes()));
    }
    update.finish();
    if let Some(origin) = enqueue.origin {
        complete_local_transfer(machine, context.reborrow(), enqueue, origin)?;
    }
    Ok(enqueued_reply(appended.base_offset, appended.append_time_ms, duplicates))
}

pub(super) fn enqueued_reply(
    base_offset: Offset,
    append_time_ms: i64,
    duplicates: &BTreeMap<u32, Offset>,
) -> EnqueueReply {
    let duplicates = duplicates.iter().map(|(number, offset)| (*number, offset.0)).collect();
    EnqueueReply { base_offset, append_time_ms, duplicates }
}

fn check_attributes(
    settings: &QueueSettings,
    enqueue: &Enqueue,
    now_ms: i64,
    is_transfer: bool,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    let mut expected = 0;
    for attributes in &enqueue.attributes {
        let number = attributes.number;
        if number < expected || number >= enqueue.header.record_count {
            let allowed = format!("{expected} to {}", enqueue.header.record_count - 1);
            return Err(Rejection::invalid("attributes.number", number, &allowed));
        }
        expected = number + 1;
        let spans =
            [("delay_ms", attributes.delay_ms), ("time_to_live_ms", attributes.time_to_live_ms)];
        for (field, span) in spans {
            if let Some(span) = span.filter(|span| !(0..=HORIZON_MS_MAX).contains(span)) {
                let allowed = format!("0 to {HORIZON_MS_MAX} (10 years)");
                return Err(Rejection::invalid(field, span, &allowed));
            }
        }
        if let Some(delay) = attributes.delay_ms.filter(|_| settings.fifo) {
            let allowed = "no value: FIFO queues support only a queue-wide delay";
            return Err(Rejection::invalid("delay_ms", delay, allowed));
        }
        if let Some(at) = attributes.deliver_at_ms {
            if settings.fifo {
                let allowed = "no value: FIFO queues support only a queue-wide delay";
                return Err(Rejection::invalid("deliver_at_ms", at, allowed));
            }
            if at > now_ms.saturating_add(HORIZON_MS_MAX) {
                return Err(Rejection::invalid("deliver_at_ms", at, "at most 10 years from now"));
            }
        }
        if !is_transfer {
            check_delay(settings, attributes, now_ms, level)?;
        }
    }
    Ok(())
}

/// Rejects a message that would expire before its delay ends, considering both its own attributes
/// and the queue's settings.
fn check_delay(
    settings: &QueueSettings,
    attributes: &Attributes,
    now_ms: i64,
    level: FeatureLevel,
) -> Result<(), Rejection> {
    let delay_ms = attributes.deliver_at_ms.map(|at| at.saturating_sub(now_ms));
    let delay_ms = delay_ms.or(attributes.delay_ms).unwrap_or(settings.delay_ms);
    if delay_ms <= 0 {
        return Ok(());
    }
    // The texts of both rejections are part of the replies that `frozen/replay.txt` hashes.
    let limited = |span_ms| (span_ms != UNLIMITED).then_some(span_ms);
    if let Some(retention_ms) =
        limited(settings.retention_ms).filter(|retention_ms| delay_ms >= *retention_ms)
    {
        let allowed = format!(
            "less than {retention_ms}: it would be dropped before, for the queue's retention_ms"
        );
        return Err(Rejection::invalid("the delay of a message", delay_ms, &allowed));
    }
    if attributes.ttl_after_delay && level >= FeatureLevel::TTL_AFTER_DELAY {
        return Ok(());
    }
    let expires_in = attributes.expires_at_ms.map(|at| at.saturating_sub(now_ms).max(0));
    let ttl_ms = limited(settings.time_to_live_ms);
    let ttl_ms = ttl_ms.into_iter().chain(attributes.time_to_live_ms).chain(expires_in).min();
    if let Some(ttl_ms) = ttl_ms.filter(|ttl_ms| delay_ms >= *ttl_ms) {
        let allowed = format!("less than {ttl_ms}: it would expire before it is delivered");
        return Err(Rejection::invalid("the delay of a message", delay_ms, &allowed));
    }
    Ok(())
}

/// Whether messages that another queue is moving here have already been stored by an earlier
/// attempt.
fn is_already_transferred(
    machine: &mut Machine<'_>,
    context: &mut Context<'_>,
    enqueue: &Enqueue,
    origin: Origin,
) -> Result<bool, ApplyError> {
    let mut update = QueueUpdate::of(machine, context.reborrow(), enqueue.queue)?;
    let row_key = origin_key(&update, origin);
    let Some(row) = update.ctx.get(&row_key)? else { return Ok(false) };
    let next = <[u8; 8]>::try_from(row.as_ref());
    let next = next.map_err(|_| update.ctx.corrupt("origin", "invalid length"))?;
    let next = u64::from_be_bytes(next);
    let first = origin.first_sequence;
    if first >= next {
        return Ok(false);
    }
    if origin.last(enqueue.header.record_count) < next {
        return Ok(true);
    }
    let (queue, from) = (enqueue.queue, origin.queue);
    Err(Rejection::TransferOverlaps(TransferOverlap { queue, from, first, next }).into())
}

/// Returns the key of the row that holds the next sequence number expected from the source queue
/// `origin`. That row detects repeated moves of the same messages.
fn origin_key(update: &QueueUpdate<'_>, origin: Origin) -> Bytes {
    let (space, id) = (update.ctx.space, update.ctx.id);
    match origin.gapped {
        Some(SparseRange { renumbered: true, .. }) => keys::renumbered(space, id, origin.queue),
        Some(_) | None => keys::origin(space, id, origin.queue),
    }
}

/// Finishes a move between two queues on the same shard: removes the messages from the source queue
/// in the same command that stores them.
fn complete_local_transfer(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    enqueue: &Enqueue,
    origin: Origin,
) -> Result<(), ApplyError> {
    if origin.shared.is_some() || machine.partitions.live_or_draining(origin.queue).is_err() {
        return Ok(());
    }
    let mut update = QueueUpdate::of_source(machine, context, origin.queue)?;
    let through = origin.first_sequence + u64::from(enqueue.header.record_count) - 1;
    if origin.first_sequence == update.queue.state.outbox_first {
        transferred::complete(&mut update, through, None)?;
        transferred::drop_orphans(&mut update, &mut transferred::orphans_max())?;
    }
    update.finish();
    Ok(())
}

/// Finds the messages whose deduplication id has been seen before. Returns a map from each one's
/// index in the batch to the offset of the original message.
pub(super) fn find_duplicates(
    machine: &mut Machine<'_>,
    context: &mut Context<'_>,
    enqueue: &Enqueue,
) -> Result<BTreeMap<u32, Offset>, ApplyError> {
    let mut found = BTreeMap::new();
    let has_ids = enqueue.attributes.iter().any(|attributes| attributes.deduplication.is_some());
    if !has_ids || mutant::is(Mutant::QueueForgetDeduplication) {
        return Ok(found);
    }
    let mut update = QueueUpdate::of(machine, context.reborrow(), enqueue.queue)?;
    let base = update.partition.log_end_offset;
    let mut in_batch = BTreeMap::new();
    for attributes in &enqueue.attributes {
        let Some(id) = attributes.deduplication else { continue };
        let known = deduplication::find_original(&mut update, id)?;
        let number = attributes.number;
        match known.or_else(|| in_batch.get(&id).copied()) {
            Some(offset) => {
                found.insert(number, offset);
            }
            None => {
                in_batch.insert(id, Offset(base.0 + u64::from(number)));
            }
        }
    }
    Ok(found)
}

/// One message of a batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct IncomingMessage {
    pub attributes: Attributes,
    /// The message's size as counted toward `bytes_max`.
    pub size: u64,
    pub is_duplicate: bool,
}

pub(super) fn incoming_messages<'a>(
    enqueue: &'a Enqueue,
    duplicates: &'a BTreeMap<u32, Offset>,
) -> impl Iterator<Item = IncomingMessage> + Clone + 'a {
    let mut listed = enqueue.attributes.iter().peekable();
    (0..enqueue.header.record_count).map(move |number| {
        let own = listed.next_if(|attributes| attributes.number == number).copied();
        IncomingMessage {
            attributes: own.unwrap_or_else(|| Attributes { number, ..Attributes::default() }),
            size: sizes::message_size(enqueue, number).into(),
            is_duplicate: duplicates.contains_key(&number),
        }
    })
}

/// Adds the messages of a stored batch to the queue, one at a time.
pub(super) fn admit(
    update: &mut QueueUpdate<'_>,
    arrivals: impl Iterator<Item = IncomingMessage>,
    base: Offset,
) -> Result<(), Error> {
    if update.ctx.level >= FeatureLevel::QUALIFIED_IDS {
        update.queue.state.qualified_from.get_or_insert(base.0);
    }
    let end = update.partition.log_end_offset;
    let mut admission = Admission::begin(update, end.0 - base.0);
    update.settle_counts = Some(BTreeMap::new());
    let mut has_zero_ttl = update.settings.time_to_live_ms == 0;
    for incoming in arrivals {
        has_zero_ttl |= incoming.attributes.time_to_live_ms == Some(0);
        let offset = Offset(base.0 + u64::from(incoming.attributes.number));
        if incoming.is_duplicate {
            let row = MessageRow { message: Message::plain(), location: Location::Settled };
            search::insert_row(update.queue, &mut update.ctx, offset, &row);
            update.queue.state.totals.duplicates += 1;
            update.settle_in_batch(base, 1)?;
            continue;
        }
        // If the queue is full, old messages may be dropped to make room. Temporarily lower the end
        // offset, so that the rest of the new batch is not dropped instead. Removing a batch needs
        // the true end, so that waits for `flush_settlements`.
        update.partition.log_end_offset = offset;
        if let Some(admission) = &mut admission {
            admission.before(update, &incoming)?;
        }
        update.partition.log_end_offset.0 += 1;
        add_message(update, &incoming, offset)?;
        if let Some(admission) = &mut admission {
            admission.after(update)?;
        }
    }
    update.partition.log_end_offset = end;
    if has_zero_ttl {
        update.offer_immediate();
    }
    for span in [lifetime_ms(update.settings.time_to_live_ms), update.settings.retention_ms] {
        if span != UNLIMITED {
            update.queue.state.wake_at(update.ctx.stamp.time_ms.saturating_add(span));
        }
    }
    update.flush_settlements()
}

/// Adds a new message to the queue's counters. The message gets its own row in storage only if it
/// has attributes such as a delay or priority.
fn add_message(
    update: &mut QueueUpdate<'_>,
    incoming: &IncomingMessage,
    offset: Offset,
) -> Result<(), Error> {
    if let Some(id) = incoming.attributes.deduplication {
        deduplication::record(update, offset, id)?;
    }
    if let Some(row) = message_row(update, &incoming.attributes) {
        search::insert_row(update.queue, &mut update.ctx, offset, &row);
    }
    let state = &mut update.queue.state;
    state.unsettled += 1;
    state.totals.enqueued += 1;
    if update.ctx.has_sizes() {
        state.bytes += incoming.size;
    }
    Ok(())
}

/// Returns the time at which a message becomes deliverable; `None` means immediately.
pub(super) fn due_ms(update: &QueueUpdate<'_>, own: &Attributes) -> Option<i64> {
    let now_ms = update.ctx.stamp.time_ms;
    let delay_ms = own.delay_ms.unwrap_or(update.settings.delay_ms);
    let due_ms = own.deliver_at_ms.unwrap_or_else(|| now_ms.saturating_add(delay_ms));
    (due_ms > now_ms && !mutant::is(Mutant::QueueDeliverEarly)).then_some(due_ms)
}

fn message_row(update: &QueueUpdate<'_>, own: &Attributes) -> Option<MessageRow> {
    let settings = &update.settings;
    let now_ms = update.ctx.stamp.time_ms;
    let class = LAST_CLASS - settings.priority(own.priority);
    let due_ms = due_ms(update, own);
    let group = if settings.fifo { Some(own.group.unwrap_or(0)) } else { own.group };
    let group = group.filter(|_| settings.fifo || settings.fair_groups);
    let level = update.ctx.level;
    let ttl_after_delay = own.ttl_after_delay
        && level >= FeatureLevel::TTL_AFTER_DELAY
        && due_ms.is_some()
        && !settings.fifo;
    let start_ms = due_ms.filter(|_| ttl_after_delay).map_or(0, |due_ms| due_ms - now_ms);
    let immediate = own.time_to_live_ms == Some(start_ms) && level >= FeatureLevel::SQS_AMQP;
    let ttl_ms = if immediate { Some(start_ms + lifetime_ms(0)) } else { own.time_to_live_ms };
    let expires_in = ttl_ms.map(|time| now_ms.saturating_add(time));
    let mut expires_ms = own.expires_at_ms.into_iter().chain(expires_in).min();
    let mut own_expires_ms = None;
    if let Some(timer_ms) = update.ttl_timer_ms().filter(|_| !ttl_after_delay)
        && expires_ms.is_none_or(|own_ms| timer_ms < own_ms)
    {
        own_expires_ms = NonZeroI64::new(expires_ms.replace(timer_ms).unwrap_or(i64::MAX));
    }
    let in_order = settings.fifo || (due_ms.is_none() && class == LAST_CLASS);
    if in_order && group.is_none() && expires_ms.is_none() && !own.is_restored {
        return None;
    }
    let may_be_skipped = !in_order || settings.fifo || settings.fair_groups;
    if update.ctx.is_legacy() && may_be_skipped && settings.time_to_live_ms != UNLIMITED {
        let at = now_ms.saturating_add(settings.time_to_live_ms);
        expires_ms = Some(expires_ms.map_or(at, |own| own.min(at)));
    }
    let location = match due_ms {
        due_ms if in_order => Location::InOrder { due_ms },
        Some(due_ms) => Location::Due { due_ms },
        None => Location::Ready,
    };
    Some(MessageRow {
        message: Message {
            class,
            group,
            expires_ms,
            own_expires_ms,
            immediate,
            ttl_after_delay,
            is_restored: own.is_restored,
            ..Message::plain()
        },
        location,
    })
}
