//! A queue with a single active consumer is processed by one consumer at a time, in order.

use std::collections::BTreeMap;

use super::view::{Consumer, calls, consumers};
use crate::check::queues::violation;
use crate::check::{Check, Evidence, Violation};
use crate::history::ConsumerCall::{Ack, Cancel, Deliver, Send};
use crate::names::SINGLE_ACTIVE;

/// Checks that a standby consumer receives nothing while the active one is busy.
pub const STANDBY_WAITS: Check = Check {
    name: "standby_waits",
    guarantee: "a connected standby consumer receives nothing while the single active consumer \
                is attached and holds a message",
    run: check_standby,
};

/// Checks that a new active consumer starts with the messages that its predecessor held.
pub const TAKEOVER_IN_ORDER: Check = Check {
    name: "takeover_in_order",
    guarantee: "single active consumers receive every message, and none skips an unacknowledged \
                one unless a canceled consumer has it",
    run: check_order,
};

fn single_active(evidence: &Evidence) -> Vec<Consumer<'_>> {
    consumers(evidence).into_iter().filter(|it| it.queue == SINGLE_ACTIVE).collect()
}

fn check_standby(evidence: &Evidence) -> Result<(), Violation> {
    let all = single_active(evidence);
    for standby in &all {
        for (op, message) in standby.deliveries() {
            // A consumer that was replaced may still read earlier deliveries.
            if !standby.attached.contains(&op.invoked) {
                continue;
            }
            let others = all.iter().filter(|it| it.attach.id != standby.attach.id);
            for active in others.filter(|it| it.attached.contains(&op.invoked)) {
                let mut earlier = active.deliveries().filter(|(earlier, _)| earlier.id < op.id);
                let held = earlier.find(|(_, held)| !active.did_before(&Ack(*held), op));
                let Some((earlier, held)) = held else { continue };
                let (standby, active) = (standby.label(), active.label());
                let (number, held) = (message.number, held.number);
                let text = format!("{standby} received #{number} while {active} held #{held}");
                return Err(violation(STANDBY_WAITS.name, text, &[earlier.id, op.id]));
            }
        }
    }
    Ok(())
}

fn check_order(evidence: &Evidence) -> Result<(), Violation> {
    let (mut sent, mut acked) = (BTreeMap::new(), BTreeMap::new());
    for (op, call) in calls(evidence).filter(|(op, _)| op.response().is_some()) {
        if let Send(queue, message) = call
            && queue == SINGLE_ACTIVE
        {
            sent.insert(*message, op.id);
        } else if let Ack(message) = call {
            acked.entry(*message).or_insert(op.id);
        }
    }
    let all = single_active(evidence);
    for consumer in &all {
        for (op, message) in consumer.deliveries() {
            let skipped = sent.range(..message).find(|(earlier, _)| {
                let has_it = |it: &Consumer<'_>| it.did_before(&Deliver(**earlier), op);
                acked.get(*earlier).is_none_or(|ack| *ack > op.id)
                    && !has_it(consumer)
                    && !all.iter().any(|it| has_it(it) && it.did_before(&Cancel, op))
            });
            if let Some((skipped, send)) = skipped {
                let (label, number, skipped) = (consumer.label(), message.number, skipped.number);
                let text =
                    format!("{label} received #{number} before the unacknowledged #{skipped}");
                return Err(violation(TAKEOVER_IN_ORDER.name, text, &[*send, op.id]));
            }
        }
    }
    // The queue is drained only if the cluster has recovered, which the liveness check reports.
    let remaining = sent.iter().find(|(message, _)| !acked.contains_key(message));
    if let Some((message, send)) = remaining.filter(|_| evidence.end.whole_at.is_some()) {
        let text = format!("the last consumer did not receive #{}", message.number);
        return Err(violation(TAKEOVER_IN_ORDER.name, text, &[*send]));
    }
    Ok(())
}
