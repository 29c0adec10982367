//! The basic queue guarantees: a message is leased to one consumer at a time, redelivered until it
//! is settled, and never delivered afterwards.

use std::collections::{BTreeMap, BTreeSet};

use super::outages::{LostStream, lost_streams};
use super::{Check, Evidence, Violation};
use crate::history::{Action, Call, Delivery, Op, OpId, OpResponse, RecordName};
use crate::names::{
    AGAIN, AGAIN_DEAD, ATTEMPTS_MAX, BULKY, BULKY_ATTEMPTS_MAX, BULKY_DEAD, DEAD, FRAGILE, LATER,
    LATER_MS, ORDERED, SPILLING,
};

/// Checks that every acknowledged send is delivered.
pub const MESSAGES_NOT_LOST: Check = Check {
    name: "messages_not_lost",
    guarantee: "a message whose send was acknowledged is delivered, in its queue or its \
                dead-letter queue, until it is settled",
    run: check_not_lost,
};

/// Checks that acknowledged messages are not redelivered.
pub const SETTLED_STAYS_SETTLED: Check = Check {
    name: "settled_stays_settled",
    guarantee: "a message that was acknowledged under a valid lease is never delivered again",
    run: check_settled,
};

/// Checks that a message's leases do not overlap and have distinct delivery numbers.
pub const ONE_LEASE_AT_A_TIME: Check = Check {
    name: "one_lease_at_a_time",
    guarantee: "at most one consumer holds a valid lease on a message, and deliveries are counted",
    run: check_one_lease,
};

/// Checks deduplication of sends and of moves to the dead-letter queue.
pub const SENT_ONCE: Check = Check {
    name: "sent_once",
    guarantee: "a message that is resent with the same deduplication id is stored once, and \
              dead-lettered at most once",
    run: check_sent_once,
};

/// Checks the delivery order within FIFO groups.
pub const GROUPS_IN_ORDER: Check = Check {
    name: "groups_in_order",
    guarantee: "messages of a FIFO group are delivered in the order in which they were stored, \
                each only after the previous one is settled",
    run: check_group_order,
};

/// Checks that no message is delivered before its delay ends, or more often than its queue allows.
pub const NEVER_EARLY: Check = Check {
    name: "never_early",
    guarantee: "a scheduled message is not delivered before its delay has elapsed, and no message \
                is delivered more often than its queue allows",
    run: check_not_early,
};

/// Queue name and message id.
pub(super) type MessageKey<'e> = (&'e str, &'e str);

pub(super) struct ReceivedDelivery<'e> {
    pub(super) op: &'e Op,
    pub(super) delivery: &'e Delivery,
}

pub(super) fn received(evidence: &Evidence) -> BTreeMap<MessageKey<'_>, Vec<ReceivedDelivery<'_>>> {
    let mut all: BTreeMap<MessageKey<'_>, Vec<ReceivedDelivery<'_>>> = BTreeMap::new();
    for op in &evidence.history.ops {
        let Call::Receive { queue, .. } = &op.call else { continue };
        let Some((_, OpResponse::Received(deliveries))) = op.response() else { continue };
        for delivery in deliveries {
            let key = (queue.as_str(), delivery.message_id.as_str());
            all.entry(key).or_default().push(ReceivedDelivery { op, delivery });
        }
    }
    for deliveries in all.values_mut() {
        deliveries.sort_by_key(|recv| (recv.delivery.number, recv.delivery.granted_ms));
    }
    all
}

/// Returns the settle operations for each message and delivery number.
pub(super) fn settlements(
    evidence: &Evidence,
) -> BTreeMap<(MessageKey<'_>, u32), Vec<(&Op, Action)>> {
    let mut all: BTreeMap<(MessageKey<'_>, u32), Vec<(&Op, Action)>> = BTreeMap::new();
    for op in &evidence.history.ops {
        let Call::Settle { queue, message_id, delivery, action } = &op.call else { continue };
        let key = (queue.as_str(), message_id.as_str());
        all.entry((key, *delivery)).or_default().push((op, *action));
    }
    all
}

pub(super) fn violation(check: &str, text: String, ops: &[OpId]) -> Violation {
    let (check, ops) = (check.to_owned(), ops.to_vec());
    Violation { check, text, at: None, ops, nodes: Vec::new() }
}

pub(super) fn is_settled(op: &Op) -> bool {
    matches!(op.response(), Some((_, OpResponse::Settled { done: true, .. })))
}

fn check_not_lost(evidence: &Evidence) -> Result<(), Violation> {
    if evidence.end.whole_at.is_none() {
        // The cluster did not recover, so the remaining messages were never received. The liveness
        // check reports that.
        return Ok(());
    }
    let all = received(evidence);
    let mut seen: BTreeSet<(&str, RecordName)> = BTreeSet::new();
    for ((queue, _), deliveries) in &all {
        seen.extend(deliveries.iter().filter_map(|recv| Some((*queue, recv.delivery.message?))));
    }
    for op in &evidence.history.ops {
        let Call::Send { queue, message, .. } = &op.call else { continue };
        let Some((_, OpResponse::Sent { message_id, .. })) = op.response() else { continue };
        let is_delivered = seen.contains(&(queue.as_str(), *message))
            || ((queue == FRAGILE || queue == SPILLING) && seen.contains(&(DEAD, *message)))
            || (queue == AGAIN && seen.contains(&(AGAIN_DEAD, *message)))
            || (queue == BULKY && seen.contains(&(BULKY_DEAD, *message)));
        if !is_delivered {
            let text =
                format!("{message:?} was stored as {message_id} in {queue}, but never delivered");
            return Err(violation(MESSAGES_NOT_LOST.name, text, &[op.id]));
        }
    }
    Ok(())
}

fn check_settled(evidence: &Evidence) -> Result<(), Violation> {
    let all = received(evidence);
    for ((key, number), ops) in settlements(evidence) {
        let acknowledged =
            ops.iter().find(|(op, action)| *action == Action::Acknowledge && is_settled(op));
        let Some((op, _)) = acknowledged else { continue };
        let redelivery = all.get(&key).and_then(|recv| recv.last());
        let redelivery = redelivery.filter(|recv| recv.delivery.number > number);
        if let Some(redelivery) = redelivery {
            let text = format!(
                "{} of {} was acknowledged after delivery {number}, but delivered again: {:?}",
                key.1, key.0, redelivery.delivery
            );
            return Err(violation(SETTLED_STAYS_SETTLED.name, text, &[op.id, redelivery.op.id]));
        }
    }
    Ok(())
}

fn check_one_lease(evidence: &Evidence) -> Result<(), Violation> {
    let settlements = settlements(evidence);
    let lost = lost_streams(evidence);
    for (key, deliveries) in received(evidence) {
        for pair in deliveries.windows(2) {
            let [former, next] = pair else { continue };
            let ops = [former.op.id, next.op.id];
            let (before, after) = (former.delivery, next.delivery);
            let requests = settlements.get(&(key, before.number));
            let requests = requests.map(Vec::as_slice).unwrap_or_default();
            if before.number == after.number {
                let is_returned = |(op, action): &(&Op, Action)| {
                    *action == Action::Return
                        && op.client == former.op.client
                        && op.may_take_effect()
                };
                if requests.iter().any(is_returned) {
                    continue;
                }
                let text = format!("{key:?}: two deliveries have number {}", after.number);
                return Err(violation(ONE_LEASE_AT_A_TIME.name, text, &ops));
            }
            let is_released = requests.iter().any(|(op, action)| {
                // A client records the end of a stream only when it notices it, without a response.
                let is_in_time = op.invoked <= next.op.returned_at()
                    || key.0 == BULKY && op.response().is_none();
                matches!(action, Action::Release | Action::Fail)
                    && op.may_take_effect()
                    && is_in_time
            });
            let until_ms = requests
                .iter()
                .filter_map(|(op, _)| match op.response() {
                    Some((_, OpResponse::Settled { done: true, until_ms })) => Some(*until_ms),
                    _ => None,
                })
                .fold(before.until_ms, i64::max);
            let is_detached =
                lost.iter().any(|it| it.contains(former.op) && it.from <= next.op.returned_at());
            if !is_released && !is_detached && after.granted_ms < until_ms {
                let text = format!(
                    "{key:?}: delivery {} was leased until {until_ms}, but delivery {} began at \
                     {}",
                    before.number, after.number, after.granted_ms
                );
                return Err(violation(ONE_LEASE_AT_A_TIME.name, text, &ops));
            }
        }
    }
    Ok(())
}

/// The ids under which one message was stored in a queue. Each maps to the time of storing (if
/// known) and the operation that revealed the id.
type MessageIds<'e> = BTreeMap<&'e str, (Option<i64>, OpId)>;

/// How long a queue remembers a deduplication id, measured on the clock of the queue's shard.
const DEDUPLICATION_WINDOW_MS: i64 = 300_000;

fn check_sent_once(evidence: &Evidence) -> Result<(), Violation> {
    let mut ids: BTreeMap<(&str, RecordName), MessageIds<'_>> = BTreeMap::new();
    for op in &evidence.history.ops {
        match (&op.call, op.response()) {
            (Call::Send { queue, message, .. }, Some((_, OpResponse::Sent { message_id, .. }))) => {
                let known = ids.entry((queue, *message)).or_default();
                known.entry(message_id).or_insert((None, op.id));
            }
            (Call::Receive { queue, .. }, Some((_, OpResponse::Received(deliveries)))) => {
                for delivery in deliveries {
                    let Some(message) = delivery.message else { continue };
                    let known = ids.entry((queue, message)).or_default();
                    let stored = Some(delivery.sent_ms);
                    known.insert(&delivery.message_id, (stored, op.id));
                }
            }
            _ => {}
        }
    }
    // Skip the queues whose dead letters are redriven, because a redriven message gets a new id.
    // The `redriven_once` check covers them.
    ids.retain(|(queue, _), _| *queue != AGAIN && *queue != AGAIN_DEAD);
    for ((queue, message), known) in &ids {
        let mut stored: Vec<(i64, &str, OpId)> =
            known.iter().map(|(id, (at, op))| (at.unwrap_or(0), *id, *op)).collect();
        stored.sort_unstable();
        // A message may be stored twice if its deduplication window expired. Both copies may then
        // reach the dead-letter queue.
        let is_stored_twice =
            |from: &str| ids.get(&(from, *message)).is_some_and(|known| known.len() > 1);
        for pair in stored.windows(2) {
            let [(first_ms, first, first_op), (second_ms, second, second_op)] = pair else {
                continue;
            };
            let window_expired = second_ms - first_ms >= DEDUPLICATION_WINDOW_MS && *first_ms > 0;
            let moved_twice =
                *queue == DEAD && (is_stored_twice(FRAGILE) || is_stored_twice(SPILLING));
            if !window_expired && !moved_twice {
                let text = format!(
                    "{message:?} was stored twice: as {first} in {queue} at {first_ms}, and as \
                     {second} at {second_ms}"
                );
                return Err(violation(SENT_ONCE.name, text, &[*first_op, *second_op]));
            }
        }
    }
    Ok(())
}

/// Extracts the offset from a message id; offsets increase in store order.
fn offset(message_id: &str) -> u64 {
    let last = message_id.rsplit('-').next().unwrap_or_default();
    u64::from_str_radix(last, 16).unwrap_or(0)
}

fn check_group_order(evidence: &Evidence) -> Result<(), Violation> {
    let mut groups: BTreeMap<RecordName, u64> = BTreeMap::new();
    for op in &evidence.history.ops {
        if let Call::Send { queue, message, group: Some(group), .. } = &op.call
            && queue == ORDERED
        {
            groups.insert(*message, *group);
        }
    }
    // The deliveries of each message, by FIFO group and offset.
    let mut delivered: BTreeMap<u64, BTreeMap<u64, Vec<ReceivedDelivery<'_>>>> = BTreeMap::new();
    for ((queue, id), deliveries) in received(evidence) {
        let message = deliveries.first().and_then(|recv| recv.delivery.message);
        let Some(group) = message.and_then(|message| groups.get(&message)) else { continue };
        if queue == ORDERED {
            delivered.entry(*group).or_default().insert(offset(id), deliveries);
        }
    }
    for messages in delivered.values() {
        let mut earlier: Vec<&Vec<ReceivedDelivery<'_>>> = Vec::new();
        for deliveries in messages.values() {
            for before in &earlier {
                deliveries.iter().try_for_each(|recv| check_follows(before, recv))?;
            }
            earlier.push(deliveries);
        }
    }
    Ok(())
}

/// Checks FIFO order. `before` holds the deliveries of an earlier message in the same group. `recv`
/// must follow the last of them, unless the two messages were once delivered in one batch.
fn check_follows(
    before: &[ReceivedDelivery<'_>],
    recv: &ReceivedDelivery<'_>,
) -> Result<(), Violation> {
    let is_same_batch = |one: &ReceivedDelivery<'_>| {
        one.op.id == recv.op.id || one.delivery.granted_ms == recv.delivery.granted_ms
    };
    let last = before.last().expect("only delivered messages are listed");
    if before.iter().any(is_same_batch) || last.delivery.granted_ms < recv.delivery.granted_ms {
        return Ok(());
    }
    let text = format!(
        "{:?} was delivered before the last delivery of an earlier message of its group: {:?}",
        recv.delivery, last.delivery
    );
    Err(violation(GROUPS_IN_ORDER.name, text, &[recv.op.id, last.op.id]))
}

/// Returns how many deliveries before `next` may have been interrupted, which uses up no attempt:
/// those on a lost stream and those that no client saw, but only one for each lost stream.
fn interrupted_max(
    lost: &[LostStream<'_>],
    deliveries: &[ReceivedDelivery<'_>],
    next: &ReceivedDelivery<'_>,
) -> u32 {
    let lost = Vec::from_iter(lost.iter().filter(|it| it.from <= next.op.returned_at()));
    let may_be_interrupted = |number: &u32| {
        let mut seen = deliveries.iter().filter(|it| it.delivery.number == *number);
        seen.next_back().is_none_or(|recv| lost.iter().any(|it| it.contains(recv.op)))
    };
    let count = (1..next.delivery.number).filter(may_be_interrupted).count().min(lost.len());
    u32::try_from(count).unwrap_or(0)
}

fn check_not_early(evidence: &Evidence) -> Result<(), Violation> {
    let mut delays: BTreeMap<(&str, RecordName), u32> = BTreeMap::new();
    for op in &evidence.history.ops {
        if let Call::Send { queue, message, delay_ms: Some(delay_ms), .. } = &op.call {
            delays.insert((queue, *message), *delay_ms);
        }
    }
    let lost = lost_streams(evidence);
    for ((queue, id), deliveries) in received(evidence) {
        for recv in &deliveries {
            let delivery = recv.delivery;
            let message_delay = delivery.message.and_then(|message| delays.get(&(queue, message)));
            let delay_ms =
                if queue == LATER { LATER_MS } else { message_delay.map_or(0, |ms| (*ms).into()) };
            if delivery.granted_ms < delivery.sent_ms + delay_ms {
                let text = format!("{id} of {queue} was delivered early: {delivery:?}");
                return Err(violation(NEVER_EARLY.name, text, &[recv.op.id]));
            }
            let attempts_max = match queue {
                FRAGILE => ATTEMPTS_MAX,
                BULKY => BULKY_ATTEMPTS_MAX + interrupted_max(&lost, &deliveries, recv),
                _ => u32::MAX,
            };
            if delivery.number > attempts_max {
                let text = format!("{id} of {queue} was delivered too often: {delivery:?}");
                return Err(violation(NEVER_EARLY.name, text, &[recv.op.id]));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests;
