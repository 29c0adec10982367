//! Validates and stores messages that are sent or transferred to a queue.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_state_core::apply::{Context, Stop};
use kontiki_state_core::queue_settings::HORIZON_MS_MAX;
use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::queue as keys;

use super::age::lifetime_ms;
use super::limits::{self, Admission};
use super::room::{self, Load};
use super::{Parts, seen, sizes, transferred};
use crate::level::FeatureLevel;
use crate::machine::Machine;
use crate::mark::{LAST_CLASS, Mark, Waiting};
use crate::mutant::{self, Mutant};
use crate::partition::{Append, Checked, Giver, append};
use crate::ready;
use crate::rejection::{Rejection, TransferOverlap};
use crate::settings::UNLIMITED;
use crate::{Attributes, Enqueue, Enqueued, Gapped, Message, Origin, QueueSettings, Reply};

pub(super) fn apply(
    machine: &mut Machine<'_>,
    mut context: Context<'_>,
    enqueue: &Enqueue,
) -> Result<Reply, Stop> {
    let id = enqueue.queue;
    let state = machine.partitions.live(id)?;
    let settings = state.kind.queue().cloned().ok_or(Rejection::NotAQueue(id))?;
    // Accept a transferred message even if it would expire before delivery. Rejecting it would
    // block it in its source queue forever.
    let may_be_late =
        enqueue.origin.is_some() && machine.partitions.level() >= FeatureLevel::QUEUE_SETTINGS;
    check_attributes(&settings, enqueue, context.stamp.time_ms, may_be_late)?;
    sizes::check(machine.partitions.level(), enqueue)?;
    let append = Append {
        partition: id,
        payload: enqueue.payload,
        header: enqueue.header,
        leader_term: None,
    };
    let giver = if enqueue.origin.is_some() { Giver::Queue } else { Giver::Sender };
    let checked = append::check(machine.partitions, &mut context, &append, giver)?;
    if let Some(origin) = enqueue.origin
        && arrived(machine, &mut context, enqueue, origin)?
    {
        depart_here(machine, context.again(), enqueue, origin)?;
        return Ok(stored(Offset(0), context.stamp.time_ms, &BTreeMap::new()));
    }
    let mut duplicates = duplicates(machine, &mut context, enqueue)?;
    let new = match checked {
        Checked::Duplicate(original) => {
            // Keep only the duplicates of the original send. The other ids matched their own
            // message.
            duplicates
                .retain(|number, offset| offset.0 != original.base_offset.0 + u64::from(*number));
            return Ok(stored(original.base_offset, original.append_time_ms, &duplicates));
        }
        Checked::New(new) => new,
    };
    store(machine, context, enqueue, (&append, new), &duplicates)
}

/// Stores a validated new batch if the queue's limits allow it.
fn store(
    machine: &mut Machine<'_>,
    mut context: Context<'_>,
    enqueue: &Enqueue,
    (append, mut new): (&Append, append::New<'_>),
    duplicates: &BTreeMap<u32, Offset>,
) -> Result<Reply, Stop> {
    let id = enqueue.queue;
    let settings =
        machine.partitions.live(id)?.kind.queue().cloned().ok_or(Rejection::NotAQueue(id))?;
    let arrivals = arrivals(enqueue, duplicates);
    let fresh = u64::from(enqueue.header.record_count) - duplicates.len() as u64;
    let alone = enqueue.origin.is_some() && enqueue.header.record_count == 1;
    let load = Load { messages: fresh, bytes: enqueue.header.bytes, alone };
    // Messages that a queue transfers to itself never left it, so they are not rejected.
    let comes_back = enqueue.origin.is_some_and(|origin| origin.queue == id);
    let has_sizes = machine.partitions.level() >= FeatureLevel::MESSAGE_LIMITS;
    let mut dropped_left = room::dropped_max(load);
    if !has_sizes {
        if !comes_back {
            room::check(machine, id, &settings, load)?;
        }
        if settings.overflow.makes_room() {
            room::make(machine, context.again(), id, load, comes_back, &mut dropped_left)?;
        }
    } else if !comes_back && settings.may_refuse() {
        limits::check(&Parts::of(machine, context.again(), id)?, arrivals.clone(), alone)?;
    }
    new.sizes = sizes::stored(machine.partitions.level(), enqueue);
    let appended = append::perform(machine.partitions, context.again(), append, new);
    let mut parts = Parts { appended: true, ..Parts::of(machine, context.again(), id)? };
    admit(&mut parts, arrivals, appended.base_offset)?;
    if !has_sizes {
        room::cut(&mut parts, &mut dropped_left)?;
    }
    if let Some(origin) = enqueue.origin {
        let next = origin.last(enqueue.header.record_count) + 1;
        let row = known_from(&parts, origin);
        parts.work.put(row, Bytes::copy_from_slice(&next.to_be_bytes()));
    }
    parts.finish();
    if let Some(origin) = enqueue.origin {
        depart_here(machine, context.again(), enqueue, origin)?;
    }
    Ok(stored(appended.base_offset, appended.append_time_ms, duplicates))
}

fn stored(base_offset: Offset, append_time_ms: i64, duplicates: &BTreeMap<u32, Offset>) -> Reply {
    let duplicates = duplicates.iter().map(|(number, offset)| (*number, offset.0)).collect();
    Reply::Enqueued(Enqueued { base_offset, append_time_ms, duplicates })
}

fn check_attributes(
    settings: &QueueSettings,
    enqueue: &Enqueue,
    now_ms: i64,
    may_be_late: bool,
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
        if !may_be_late {
            check_delay(settings, attributes, now_ms)?;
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
) -> Result<(), Rejection> {
    let waits_ms = attributes.deliver_at_ms.map(|at| at.saturating_sub(now_ms));
    let waits_ms = waits_ms.or(attributes.delay_ms).unwrap_or(settings.delay_ms);
    if waits_ms <= 0 {
        return Ok(());
    }
    let limited = |span_ms| (span_ms != UNLIMITED).then_some(span_ms);
    if let Some(kept_ms) = limited(settings.retention_ms).filter(|kept_ms| waits_ms >= *kept_ms) {
        let allowed = format!(
            "less than {kept_ms}: it would be dropped before, for the queue's retention_ms"
        );
        return Err(Rejection::invalid("the delay of a message", waits_ms, &allowed));
    }
    let expires_in = attributes.expires_at_ms.map(|at| at.saturating_sub(now_ms).max(0));
    let lives_ms = limited(settings.time_to_live_ms);
    let lives_ms = lives_ms.into_iter().chain(attributes.time_to_live_ms).chain(expires_in).min();
    if let Some(lives_ms) = lives_ms.filter(|lives_ms| waits_ms >= *lives_ms) {
        let allowed = format!("less than {lives_ms}: it would expire before it is delivered");
        return Err(Rejection::invalid("the delay of a message", waits_ms, &allowed));
    }
    Ok(())
}

/// Whether the messages of a transfer from another queue are already stored.
fn arrived(
    machine: &mut Machine<'_>,
    context: &mut Context<'_>,
    enqueue: &Enqueue,
    origin: Origin,
) -> Result<bool, Stop> {
    let mut parts = Parts::of(machine, context.again(), enqueue.queue)?;
    let row_key = known_from(&parts, origin);
    let Some(row) = parts.work.get(&row_key)? else { return Ok(false) };
    let next = <[u8; 8]>::try_from(row.as_ref());
    let next = next.map_err(|_| parts.work.corrupt("origin", "invalid length"))?;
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

/// Returns the key of the row that holds the next sequence expected from a source queue.
fn known_from(parts: &Parts<'_>, origin: Origin) -> Bytes {
    let (space, id) = (parts.work.space, parts.work.id);
    match origin.gapped {
        Some(Gapped { renumbered: true, .. }) => keys::renumbered(space, id, origin.queue),
        Some(_) | None => keys::origin(space, id, origin.queue),
    }
}

/// Removes transferred messages from the source queue in the same command, if that queue is on this
/// shard.
fn depart_here(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    enqueue: &Enqueue,
    origin: Origin,
) -> Result<(), Stop> {
    if origin.shared.is_some() || machine.partitions.live_or_draining(origin.queue).is_err() {
        return Ok(());
    }
    let mut parts = Parts::of_source(machine, context, origin.queue)?;
    let through = origin.first_sequence + u64::from(enqueue.header.record_count) - 1;
    if origin.first_sequence == parts.queue.state.outbox_first {
        transferred::let_go(&mut parts, through, None)?;
        transferred::abandon(&mut parts, &mut transferred::abandoned_max())?;
    }
    parts.finish();
    Ok(())
}

/// Finds duplicates by deduplication id. Maps each one's index in the batch to the offset of the
/// original.
fn duplicates(
    machine: &mut Machine<'_>,
    context: &mut Context<'_>,
    enqueue: &Enqueue,
) -> Result<BTreeMap<u32, Offset>, Stop> {
    let mut found = BTreeMap::new();
    let asked = enqueue.attributes.iter().any(|attributes| attributes.deduplication.is_some());
    if !asked || mutant::is(Mutant::ForgetDeduplication) {
        return Ok(found);
    }
    let mut parts = Parts::of(machine, context.again(), enqueue.queue)?;
    let base = parts.partition.log_end_offset;
    let mut here = BTreeMap::new();
    for attributes in &enqueue.attributes {
        let Some(id) = attributes.deduplication else { continue };
        let known = seen::known(&mut parts, id)?;
        let number = attributes.number;
        match known.or_else(|| here.get(&id).copied()) {
            Some(offset) => {
                found.insert(number, offset);
            }
            None => {
                here.insert(id, Offset(base.0 + u64::from(number)));
            }
        }
    }
    Ok(found)
}

/// One message of a batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    pub attributes: Attributes,
    /// The message's size as counted toward `bytes_max`.
    pub size: u64,
    pub is_duplicate: bool,
}

fn arrivals<'a>(
    enqueue: &'a Enqueue,
    duplicates: &'a BTreeMap<u32, Offset>,
) -> impl Iterator<Item = Arrival> + Clone + 'a {
    let mut listed = enqueue.attributes.iter().peekable();
    (0..enqueue.header.record_count).map(move |number| {
        let own = listed.next_if(|attributes| attributes.number == number).copied();
        Arrival {
            attributes: own.unwrap_or_else(|| Attributes { number, ..Attributes::default() }),
            size: sizes::of(enqueue, number).into(),
            is_duplicate: duplicates.contains_key(&number),
        }
    })
}

/// Adds the messages of a stored batch to the queue, one at a time.
fn admit(
    parts: &mut Parts<'_>,
    arrivals: impl Iterator<Item = Arrival>,
    base: Offset,
) -> Result<(), Error> {
    let end = parts.partition.log_end_offset;
    let mut admission = Admission::begin(parts, end.0 - base.0);
    parts.gathered = Some(BTreeMap::new());
    for arrival in arrivals {
        let offset = Offset(base.0 + u64::from(arrival.attributes.number));
        if arrival.is_duplicate {
            let mark = Mark { message: Message::plain(), waiting: Waiting::Gone };
            ready::wait(parts.queue, &mut parts.work, offset, &mark);
            parts.queue.state.totals.duplicates += 1;
            parts.settle_in_batch(base, 1)?;
            continue;
        }
        // Move the log end back as if this message arrived alone, so that the search for a message
        // to drop does not see later ones.
        parts.partition.log_end_offset = offset;
        if let Some(admission) = &mut admission {
            admission.before(parts, &arrival)?;
        }
        parts.partition.log_end_offset.0 += 1;
        place(parts, &arrival, offset)?;
        if let Some(admission) = &mut admission {
            admission.after(parts)?;
        }
    }
    parts.partition.log_end_offset = end;
    for span in [lifetime_ms(parts.settings.time_to_live_ms), parts.settings.retention_ms] {
        if span != UNLIMITED {
            parts.queue.state.wake_at(parts.work.stamp.time_ms.saturating_add(span));
        }
    }
    parts.count_gathered()
}

/// Counts a new message, and writes a message row if it has special attributes.
fn place(parts: &mut Parts<'_>, arrival: &Arrival, offset: Offset) -> Result<(), Error> {
    if let Some(id) = arrival.attributes.deduplication {
        seen::note(parts, offset, id)?;
    }
    if let Some(mark) = mark(parts, &arrival.attributes) {
        ready::wait(parts.queue, &mut parts.work, offset, &mark);
    }
    let state = &mut parts.queue.state;
    state.unsettled += 1;
    state.totals.enqueued += 1;
    if parts.work.has_sizes() {
        state.bytes += arrival.size;
    }
    Ok(())
}

/// Returns the time at which a message becomes deliverable; `None` means immediately.
pub(super) fn due_ms(parts: &Parts<'_>, own: &Attributes) -> Option<i64> {
    let now_ms = parts.work.stamp.time_ms;
    let delay_ms = own.delay_ms.unwrap_or(parts.settings.delay_ms);
    let due_ms = own.deliver_at_ms.unwrap_or_else(|| now_ms.saturating_add(delay_ms));
    (due_ms > now_ms && !mutant::is(Mutant::DeliverEarly)).then_some(due_ms)
}

fn mark(parts: &Parts<'_>, own: &Attributes) -> Option<Mark> {
    let settings = &parts.settings;
    let now_ms = parts.work.stamp.time_ms;
    let class = LAST_CLASS - settings.priority(own.priority);
    let due_ms = due_ms(parts, own);
    let group = if settings.fifo { Some(own.group.unwrap_or(0)) } else { own.group };
    let group = group.filter(|_| settings.fifo || settings.fair_groups);
    let immediate = own.time_to_live_ms == Some(0) && parts.work.level >= FeatureLevel::SQS_AMQP;
    let lives_ms = if immediate { Some(lifetime_ms(0)) } else { own.time_to_live_ms };
    let expires_in = lives_ms.map(|time| now_ms.saturating_add(time));
    let mut expires_ms = own.expires_at_ms.into_iter().chain(expires_in).min();
    let in_order = settings.fifo || (due_ms.is_none() && class == LAST_CLASS);
    if in_order && group.is_none() && expires_ms.is_none() {
        return None;
    }
    let passed_over = !in_order || settings.fifo || settings.fair_groups;
    if parts.work.is_old() && passed_over && settings.time_to_live_ms != UNLIMITED {
        let at = now_ms.saturating_add(settings.time_to_live_ms);
        expires_ms = Some(expires_ms.map_or(at, |own| own.min(at)));
    }
    let waiting = match due_ms {
        due_ms if in_order => Waiting::InOrder { due_ms },
        Some(due_ms) => Waiting::Due { due_ms },
        None => Waiting::Ready,
    };
    Some(Mark {
        message: Message { class, group, expires_ms, immediate, ..Message::plain() },
        waiting,
    })
}
