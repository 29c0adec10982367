//! A queue knows exactly which consumers it has.

use std::ops::RangeInclusive;

use super::view::{Consumer, calls, consumers};
use crate::check::queues::violation;
use crate::check::{Check, Evidence, ReplicaEvent, Violation};
use crate::history::{ConsumerCall, Ms, Op, OpResponse};
use crate::names::{AMQP_SILENCE_MS, DETACHED_WITHIN_MS};

/// Checks that no attached consumer is forgotten.
pub const CONSUMERS_KEPT: Check = Check {
    name: "consumers_kept",
    guarantee: "a connected consumer is counted, and its queue is deleted neither automatically \
                nor with if-unused, unless its own node is down or cut off",
    run: check_kept,
};

/// Checks that consumers that have ended are detached in time.
pub const CONSUMERS_REMOVED: Check = Check {
    name: "consumers_removed",
    guarantee: "within a time limit after its node crashed or its channel ended, a consumer is \
                not counted and blocks neither an exclusive consumer nor a deletion",
    run: check_removed,
};

/// Checks that an exclusive consumer excludes all others.
pub const EXCLUSIVE_CONSUMER_ALONE: Check = Check {
    name: "exclusive_consumer_alone",
    guarantee: "a queue with an exclusive consumer has no other consumer",
    run: check_exclusive,
};

/// Returns the operations that reveal how many consumers a queue had, with that queue and number.
fn reports(evidence: &Evidence) -> impl Iterator<Item = (&Op, &str, RangeInclusive<usize>)> {
    calls(evidence).filter_map(|(op, call)| {
        let (queue, count) = match (call, op.response()) {
            (ConsumerCall::Count(queue), Some((_, OpResponse::Consumers(count)))) => {
                (queue, *count as usize..=*count as usize)
            }
            (ConsumerCall::DeleteUnused(queue), Some(_)) => (queue, 0..=0),
            (ConsumerCall::DeleteUnused(queue) | ConsumerCall::Attach { queue, .. }, None)
                if !op.may_take_effect() =>
            {
                (queue, 1..=usize::MAX)
            }
            _ => return None,
        };
        Some((op, queue.as_str(), count))
    })
}

fn check_kept(evidence: &Evidence) -> Result<(), Violation> {
    let all = consumers(evidence);
    for consumer in &all {
        if let Some(op) = consumer.find(&ConsumerCall::Evicted)
            && op.invoked < consumer.lost_from
        {
            let (queue, label) = (consumer.queue, consumer.label());
            let text = format!("{queue} was deleted or taken over while {label} was attached");
            return Err(violation(CONSUMERS_KEPT.name, text, &[consumer.attach.id, op.id]));
        }
    }
    for (op, queue, count) in reports(evidence) {
        let attached = all.iter().filter(|it| {
            it.queue == queue
                && it.attached.start < op.invoked
                && op.returned_at() < it.attached.end
        });
        let labels: Vec<String> = attached.map(Consumer::label).collect();
        if *count.end() < labels.len() {
            let (name, count) = (op.call.name(), count.end());
            let text = format!("{name} found {count} consumers of {queue}, expected {labels:?}");
            return Err(violation(CONSUMERS_KEPT.name, text, &[op.id]));
        }
    }
    Ok(())
}

/// Returns the time by which the consumer's node had crashed or knew that the channel had ended.
fn ended_by(evidence: &Evidence, consumer: &Consumer<'_>) -> Ms {
    let closed = consumer.find(&ConsumerCall::Close).map_or(Ms::MAX, |op| {
        op.returned_at().saturating_add(if op.response().is_some() { 0 } else { AMQP_SILENCE_MS })
    });
    let crashes = evidence.outages.iter().filter(|outage| {
        outage.is_down && outage.node == consumer.node && outage.from >= consumer.attach.invoked
    });
    crashes.map(|outage| outage.from).fold(closed, Ms::min)
}

/// Returns when the time limit for a detach last restarted before `at`. Each leader measures a
/// node's silence itself, also one that gets the queue through a move, and a node that is cut off
/// cannot report that a consumer has left.
fn limit_restarted(evidence: &Evidence, elections: &[Ms], consumer: &Consumer<'_>, at: Ms) -> Ms {
    let Consumer { node, queue, .. } = *consumer;
    let moves = evidence.moves.iter().filter(|it| it.at.topic == queue && it.from <= at);
    let cuts = evidence.outages.iter().filter(|it| !it.is_down && it.node == node && it.from <= at);
    let elections = elections.iter().copied().filter(|elected| *elected <= at);
    elections.chain(moves.map(|it| it.until)).chain(cuts.map(|it| it.until)).max().unwrap_or(0)
}

fn check_removed(evidence: &Evidence) -> Result<(), Violation> {
    let all = consumers(evidence);
    let ends: Vec<Ms> = all.iter().map(|consumer| ended_by(evidence, consumer)).collect();
    let probes = evidence.probes.iter().filter(|probe| probe.shard != 0);
    let elections = probes.filter(|probe| matches!(probe.deed, ReplicaEvent::Leads { .. }));
    let elections: Vec<Ms> = elections.map(|probe| probe.at).collect();
    for (op, queue, count) in reports(evidence) {
        let may_remain = |(it, ended): &(&Consumer<'_>, &Ms)| {
            let restarted = limit_restarted(evidence, &elections, it, op.returned_at());
            let deadline = restarted.max(**ended).saturating_add(DETACHED_WITHIN_MS);
            it.queue == queue && it.attach.invoked <= op.returned_at() && op.invoked < deadline
        };
        let possible = all.iter().zip(&ends).filter(may_remain).count();
        if *count.start() > possible {
            let (name, count) = (op.call.name(), count.start());
            let text = format!(
                "{name} found {count} consumers of {queue}, but all except {possible} had ended \
                 more than {DETACHED_WITHIN_MS} ms earlier"
            );
            return Err(violation(CONSUMERS_REMOVED.name, text, &[op.id]));
        }
    }
    Ok(())
}

fn check_exclusive(evidence: &Evidence) -> Result<(), Violation> {
    let all = consumers(evidence);
    for one in all.iter().filter(|it| it.is_exclusive) {
        for other in all.iter().filter(|it| it.queue == one.queue && it.attach != one.attach) {
            let at = one.attached.start.max(other.attached.start);
            if one.attached.contains(&at) && other.attached.contains(&at) {
                let (queue, ops) = (one.queue, [one.attach.id, other.attach.id]);
                let (one, other) = (one.label(), other.label());
                let text = format!("{queue} had the exclusive {one} and also {other} at {at} ms");
                return Err(violation(EXCLUSIVE_CONSUMER_ALONE.name, text, &ops));
            }
        }
    }
    Ok(())
}
