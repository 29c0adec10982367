//! Delivery attempts are counted exactly, and consumers receive no more messages than they request.

use std::collections::BTreeMap;

use super::outages::{LostStream, lost_streams};
use super::queues::{received, violation};
use super::{Check, Evidence, Violation};
use crate::history::{Call, DeadLetter, Ms, Op, OpResponse, RecordName};
use crate::names::{BULKY, LEASE_MS};

/// Checks that only actual deliveries count as attempts.
pub const ATTEMPTS_EXACT: Check = Check {
    name: "attempts_exact",
    guarantee: "only a delivery to a consumer counts as an attempt: a message that is leased but \
              returned undelivered uses no attempt and is not dead-lettered for it",
    run: check_attempts,
};

/// Checks that a receive respects its message limit.
pub const NO_MORE_THAN_ASKED: Check = Check {
    name: "no_more_than_asked",
    guarantee: "a receive returns no more messages than requested, and a stream no more than its \
              credit",
    run: check_receive_limit,
};

/// Maximum time that a node may take to detect a disconnected client.
const DISCONNECT_DETECTION_MS: Ms = 10_000;

fn check_receive_limit(evidence: &Evidence) -> Result<(), Violation> {
    for op in &evidence.history.ops {
        let Call::Receive { queue, max } = &op.call else { continue };
        let Some((_, OpResponse::Received(deliveries))) = op.response() else { continue };
        if deliveries.len() > *max as usize {
            let count = deliveries.len();
            let text =
                format!("received {count} messages from {queue}, but requested at most {max}");
            return Err(violation(NO_MORE_THAN_ASKED.name, text, &[op.id]));
        }
    }
    Ok(())
}

/// A message's delivery count at a known point in time.
struct AttemptCount<'e> {
    op: &'e Op,
    count: u32,
    /// The time at which the message had this delivery count, by the clock of the queue's shard.
    at_ms: i64,
}

/// Returns the maximum number of deliveries between `from` and `to` that no client saw: one per
/// lease period, plus one per receive that got no response, plus one per stream that was lost
/// with its node and has no such receive.
fn unseen_max(
    evidence: &Evidence,
    streams: &[LostStream<'_>],
    from: &AttemptCount<'_>,
    to: &AttemptCount<'_>,
) -> u64 {
    let lease_ms = i64::try_from(LEASE_MS).expect("small");
    let leases = u64::try_from((to.at_ms - from.at_ms) / lease_ms).unwrap_or(0);
    let returned = to.op.returned_at();
    let is_lost = |op: &&Op| {
        let has_no_response = matches!(&op.call, Call::Receive { queue, .. } if queue == BULKY)
            && op.response().is_none()
            && op.may_take_effect();
        let ends = op
            .returned
            .as_ref()
            .map_or(Ms::MAX, |(at, _)| at.saturating_add(DISCONNECT_DETECTION_MS));
        has_no_response && op.invoked <= returned && ends >= from.op.invoked
    };
    let lost: Vec<&Op> = evidence.history.ops.iter().filter(is_lost).collect();
    let detached = streams.iter().filter(|stream| {
        stream.from <= returned
            && stream.ended.saturating_add(DISCONNECT_DETECTION_MS) >= from.op.invoked
            && !lost.iter().any(|op| stream.contains(op))
    });
    leases + (lost.len() + detached.count()) as u64
}

fn check_attempts(evidence: &Evidence) -> Result<(), Violation> {
    let mut sent: BTreeMap<RecordName, &Op> = BTreeMap::new();
    for op in &evidence.history.ops {
        if let Call::Send { queue, message, .. } = &op.call
            && queue == BULKY
        {
            sent.entry(*message).or_insert(op);
        }
    }
    let (all, streams) = (received(evidence), lost_streams(evidence));
    let mut dead: BTreeMap<RecordName, (&Op, &DeadLetter)> = BTreeMap::new();
    for recv in all.values().flatten() {
        if let (Some(letter), Some(message)) = (&recv.delivery.dead, recv.delivery.message)
            && letter.from == BULKY
        {
            dead.insert(message, (recv.op, letter));
        }
    }
    for ((queue, id), deliveries) in &all {
        let Some(first) = deliveries.first().filter(|_| *queue == BULKY) else { continue };
        let message = first.delivery.message;
        let stored = message.and_then(|message| sent.get(&message)).map_or(first.op, |op| *op);
        let mut previous = AttemptCount { op: stored, count: 0, at_ms: first.delivery.sent_ms };
        let seen = deliveries.iter().map(|recv| {
            let (count, at_ms) = (recv.delivery.number, recv.delivery.granted_ms);
            (AttemptCount { op: recv.op, count, at_ms }, 1)
        });
        let letter = message.and_then(|message| dead.get(&message));
        let letter = letter.map(|(op, letter)| {
            let (count, at_ms) = (letter.deliveries, letter.failed_ms);
            (AttemptCount { op, count, at_ms }, 0)
        });
        for (next, observed) in seen.chain(letter) {
            let unseen = u64::from(next.count.saturating_sub(previous.count + observed));
            let allowed = unseen_max(evidence, &streams, &previous, &next);
            if unseen > allowed {
                let text = format!(
                    "{id} of {queue} had {} attempts at time {} and {} at time {}; no client saw \
                     {unseen} of them, but at most {allowed} responses can have been lost",
                    previous.count, previous.at_ms, next.count, next.at_ms
                );
                return Err(violation(ATTEMPTS_EXACT.name, text, &[previous.op.id, next.op.id]));
            }
            previous = next;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample;
    use super::*;
    use crate::history::Outcome;
    use crate::names::BULKY_DEAD;

    const LEASE: i64 = LEASE_MS.cast_signed();

    fn violation_text(sample: &Sample) -> String {
        check_attempts(&sample.0).unwrap_err().text
    }

    #[test]
    fn an_unobserved_attempt_requires_an_expired_lease() {
        let mut sample = Sample::new();
        sample.receive(BULKY, &[(0, "1-0", 1, 10)]);
        sample.receive(BULKY, &[(0, "1-0", 2, 20)]);
        sample.receive(BULKY, &[(0, "1-0", 4, 20 + LEASE)]);
        assert_eq!(check_attempts(&sample.0), Ok(()));
        sample.receive(BULKY, &[(0, "1-0", 6, 19 + 2 * LEASE)]);
        assert!(
            violation_text(&sample).contains("saw 1 of them, but at most 0"),
            "{}",
            violation_text(&sample)
        );
        sample.receive("jobs", &[(1, "2-0", 7, 0)]);
        let mut sample = Sample::new();
        sample.receive("jobs", &[(1, "2-0", 7, 0)]);
        assert_eq!(check_attempts(&sample.0), Ok(()), "only the bulky queue is checked");
    }

    #[test]
    fn the_first_delivery_is_number_one() {
        let mut sample = Sample::new();
        sample.receive(BULKY, &[(0, "1-0", 2, 10)]);
        assert!(
            violation_text(&sample).contains("had 0 attempts at time 0 and 2 at time 10"),
            "{}",
            violation_text(&sample)
        );
    }

    #[test]
    fn a_partly_read_stream_explains_an_unobserved_attempt() {
        let mut sample = Sample::new();
        let call = Call::Receive { queue: BULKY.to_owned(), max: 5 };
        sample.op(call, OpResponse::Received(Vec::new()));
        sample.receive(BULKY, &[(0, "1-0", 2, 10)]);
        assert!(violation_text(&sample).contains("saw 1 of them, but at most 0"));
        let lost = Outcome::Unknown("connection lost".to_owned());
        sample.0.history.ops[0].returned = Some((5, lost));
        assert_eq!(check_attempts(&sample.0), Ok(()));
        sample.0.history.ops[1].invoked = 5 + DISCONNECT_DETECTION_MS;
        assert_eq!(check_attempts(&sample.0), Ok(()));
        sample.0.history.ops[1].invoked += 1;
        assert!(violation_text(&sample).contains("saw 1 of them, but at most 0"));
    }

    #[test]
    fn attempts_of_a_dead_letter_are_checked() {
        let mut sample = Sample::new();
        sample.receive(BULKY, &[(0, "1-0", 1, 10)]);
        sample.receive_dead(BULKY_DEAD, (0, "3-0"), (BULKY, 1, 60));
        assert_eq!(check_attempts(&sample.0), Ok(()));
        sample.receive_dead(BULKY_DEAD, (0, "3-0"), (BULKY, 4, 60));
        assert!(
            violation_text(&sample).contains("had 1 attempts at time 10 and 4 at time 60"),
            "{}",
            violation_text(&sample)
        );
    }

    #[test]
    fn receiving_more_than_requested_is_a_violation() {
        let mut sample = Sample::new();
        let messages: Vec<_> = (0..5).map(|number| (number, "1-0", 1, 10)).collect();
        sample.receive(BULKY, &messages);
        assert_eq!(check_receive_limit(&sample.0), Ok(()));
        let messages: Vec<_> = (0..6).map(|number| (number, "1-0", 1, 10)).collect();
        sample.receive(BULKY, &messages);
        let text = check_receive_limit(&sample.0).unwrap_err().text;
        assert_eq!(text, "received 6 messages from bulky, but requested at most 5");
    }
}
