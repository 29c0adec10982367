//! The history of a message agrees with what its sender and consumers saw.

use std::collections::{BTreeMap, BTreeSet};

use super::ops::{entries, violation};
use crate::check::{Check, Evidence, Violation};
use crate::history::schemas::{SchemasCall as Call, SchemasResponse as Response, Step, Track};

/// Compares the final lookup of each message with the clients' operations.
pub const TRACKING_COMPLETE: Check = Check {
    name: "tracking_complete",
    guarantee: "a message's history has every acknowledged send, delivery and settlement in a \
                possible order, and continues in the dead-letter queue, which keeps what is \
                rejected there",
    run,
};

/// The steps that clients saw of one message, by its id in each queue. Each entry has a delivery's
/// count, and steps that must be adjacent.
type Seen<'a> = BTreeMap<&'a str, Vec<(u32, Vec<Step>)>>;

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let settled = entries(evidence).filter_map(|(_, call, response)| match (call, response?) {
        (Call::Settle(consumer, step), Response::Done) => Some((*consumer, *step)),
        _ => None,
    });
    let settled: BTreeMap<_, _> = settled.collect();
    // The consumers whose rejection may have been applied at a feature level that drops messages.
    let early = entries(evidence).filter_map(|(op, call, _)| match call {
        Call::Settle(consumer, _) if op.invoked < evidence.kept_messages_from => Some(*consumer),
        Call::Register { .. }
        | Call::Delete { .. }
        | Call::Get(_)
        | Call::Describe(_)
        | Call::Send { .. }
        | Call::Receive(_)
        | Call::Settle(..)
        | Call::Find(_) => None,
    });
    let early: BTreeSet<u64> = early.collect();
    let mut messages: BTreeMap<u64, Seen<'_>> = BTreeMap::new();
    for (op, call, response) in entries(evidence) {
        let (message, id, entry) = match (call, response) {
            (Call::Send { message, .. }, Some(Response::Sent(id))) => {
                (message, id, (0, vec![Step::Stored]))
            }
            (Call::Receive(consumer), Some(Response::Received { message, id, deliveries })) => {
                let mut steps = vec![Step::Delivered(*consumer)];
                steps.extend(settled.get(consumer));
                (message, id, (*deliveries, steps))
            }
            (Call::Find(message), response) => {
                let result = if let Some(Response::Found(tracks)) = response {
                    compare(messages.remove(message).unwrap_or_default(), tracks)
                        .and_then(|()| check_kept(tracks, &early))
                } else {
                    Err("the lookup failed after the faults had ended".to_owned())
                };
                let text = |text: String| format!("message {message}: {text}");
                result.map_err(|it| violation(&TRACKING_COMPLETE, &[op], text(it)))?;
                continue;
            }
            _ => continue,
        };
        messages.entry(*message).or_default().entry(id.as_str()).or_default().push(entry);
    }
    Ok(())
}

fn compare(seen: Seen<'_>, tracks: &[Track]) -> Result<(), String> {
    for (id, mut expected) in seen {
        let track = tracks.iter().find(|track| track.id == id);
        let track = track.ok_or_else(|| format!("{id} has no history"))?;
        if track.is_shortened {
            continue;
        }
        expected.sort_by_key(|(deliveries, _)| *deliveries);
        let mut rest = track.steps.as_slice();
        for (_, steps) in expected {
            let at = rest.windows(steps.len()).position(|window| window == steps);
            let at = at.ok_or_else(|| format!("{steps:?} is missing or misplaced in {track:?}"))?;
            rest = &rest[at + steps.len()..];
        }
    }
    if let Some(track) = tracks.iter().find(|track| !track.is_shortened && !is_possible(track)) {
        return Err(format!("the order of steps is impossible in {track:?}"));
    }
    let has_moved = |it: &Track| it.is_removed && it.steps.last() == Some(&Step::DeadLettered);
    if tracks.iter().any(has_moved) && !tracks.iter().any(|track| track.is_dead_letter) {
        return Err("its history does not continue in the dead-letter queue".to_owned());
    }
    Ok(())
}

/// Checks that no queue has dropped a rejected message, unless one of `early` rejected it.
fn check_kept(tracks: &[Track], early: &BTreeSet<u64>) -> Result<(), String> {
    let is_lost = |track: &&Track| {
        matches!(
            track.steps[..],
            [.., Step::Delivered(by), Step::Rejected, Step::Dropped] if !early.contains(&by)
        )
    };
    tracks.iter().find(is_lost).map_or(Ok(()), |it| Err(format!("it was not kept: {it:?}")))
}

/// Whether each step can follow the one before it, and the last one agrees with the state.
fn is_possible(track: &Track) -> bool {
    use Step::{Acknowledged, Delivered, Failed, Rejected, Returned, Stored};
    let exit = if track.is_dead_letter { Step::Dropped } else { Step::DeadLettered };
    let can_follow = |pair: &[Step]| match (pair[0], pair[1]) {
        (Stored | Returned | Failed, Delivered(_))
        | (Delivered(_), Returned | Failed | Rejected | Acknowledged) => true,
        (Returned | Failed | Rejected, next) => next == exit,
        _ => false,
    };
    let [Stored, ..] = track.steps[..] else { return false };
    let last = track.steps[track.steps.len() - 1];
    // A dead letter is removed only when its move is complete.
    let agrees = last == Step::DeadLettered
        || track.is_removed == matches!(last, Acknowledged | Step::Dropped);
    let may_be_kept = track.is_dead_letter || !track.is_kept;
    agrees
        && may_be_kept
        && track.is_kept == (last == Rejected)
        && track.steps.windows(2).all(can_follow)
}

#[cfg(test)]
mod tests;
