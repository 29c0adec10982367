//! Checks of the counters that queues report.

use std::collections::{BTreeMap, BTreeSet};

use super::routes::Routes;
use super::{Check, Evidence, Violation};
use crate::history::{Action, Call, Counts, Op, OpId, OpResponse, RecordName};
use crate::names::{
    AGAIN, AGAIN_DEAD, BULKY, BULKY_DEAD, DEAD, FAILED, FAILING, FRAGILE, LENGTH_MAX, NARROW,
    SPILLING,
};

/// Checks the reported length of queues that have a length limit.
pub const LENGTH_RESPECTED: Check = Check {
    name: "length_respected",
    guarantee: "a queue never has more messages than its length limit",
    run: check_length,
};

/// Checks each queue's final counters against the clients' operations.
pub const COUNTS_EXACT: Check = Check {
    name: "counts_exact",
    guarantee: "a queue counts each sent, delivered, acknowledged and moved message exactly once, \
              despite any faults",
    run: check_counters,
};

fn violation(check: &str, text: String, ops: &[OpId]) -> Violation {
    let (check, ops) = (check.to_owned(), ops.to_vec());
    Violation { check, text, at: None, ops, nodes: Vec::new() }
}

fn count_responses(evidence: &Evidence) -> impl Iterator<Item = (&Op, &str, Counts)> {
    evidence.history.ops.iter().filter_map(|op| {
        let Call::Count { queue } = &op.call else { return None };
        let Some((_, OpResponse::Counted(counts))) = op.response() else { return None };
        Some((op, queue.as_str(), *counts))
    })
}

fn check_length(evidence: &Evidence) -> Result<(), Violation> {
    for (op, queue, counts) in count_responses(evidence) {
        let messages = match queue {
            NARROW => counts.waiting + counts.leased,
            // This queue dead-letters its oldest messages when full, but never leased ones, so its
            // limit covers only waiting messages.
            SPILLING => counts.waiting,
            _ => continue,
        };
        if messages > LENGTH_MAX {
            let text = format!("{queue} has {messages} messages, but its limit is {LENGTH_MAX}");
            return Err(violation(LENGTH_RESPECTED.name, text, &[op.id]));
        }
    }
    Ok(())
}

/// The activity on one queue, as observed by clients.
#[derive(Default)]
struct QueueActivity<'e> {
    sent: BTreeSet<&'e str>,
    /// Messages whose publish was confirmed.
    published: BTreeSet<RecordName>,
    /// Number of calls that may have stored a message.
    sends: u64,
    /// Messages that may have been stored by a direct send (not through an exchange).
    direct_sends: BTreeSet<RecordName>,
    /// The highest delivery number seen, by message id.
    deliveries: BTreeMap<&'e str, u32>,
    acknowledged: BTreeSet<(&'e str, u32)>,
    /// Number of calls that may have acknowledged a message.
    acknowledgements: u64,
    /// For each message that this queue dead-lettered: how often it had been delivered.
    dead: BTreeMap<RecordName, u32>,
}

impl QueueActivity<'_> {
    /// Returns the minimum number of deliveries that the queue must have made, judging by what
    /// clients saw. Also returns the exact number, if it can be determined.
    fn delivered(&self, counts: &Counts) -> (u64, Option<u64>) {
        let known: u64 = self.deliveries.values().map(|number| u64::from(*number)).sum();
        if counts.moved == 0 {
            let all = self.deliveries.len() as u64 == counts.acknowledged;
            return (known, all.then_some(known));
        }
        let acked: BTreeSet<&str> = self.acknowledged.iter().map(|(id, _)| *id).collect();
        let is_complete =
            self.dead.len() as u64 == counts.moved && acked.len() as u64 == counts.acknowledged;
        let of_acked = acked.iter().filter_map(|id| self.deliveries.get(id));
        let of_dead = self.dead.values();
        let all = of_acked.chain(of_dead).map(|number| u64::from(*number)).sum();
        (known, is_complete.then_some(all))
    }
}

fn queue_activity(evidence: &Evidence) -> BTreeMap<&str, QueueActivity<'_>> {
    let mut all: BTreeMap<&str, QueueActivity<'_>> = BTreeMap::new();
    let routes = Routes::of(evidence);
    for op in &evidence.history.ops {
        let response = op.response().map(|(_, response)| response);
        if let Call::Send { queue, message, .. } = &op.call {
            let known = all.entry(queue).or_default();
            // A node's internal retry can make even a first send look like a duplicate. Count it as
            // a resend only if the client really sent the message before.
            let is_duplicate = matches!(response, Some(OpResponse::Sent { duplicate: true, .. }));
            let is_resend = is_duplicate && known.direct_sends.contains(message);
            if op.may_take_effect() && !is_resend {
                known.sends += 1;
                known.direct_sends.insert(*message);
            }
            if let Some(OpResponse::Sent { message_id, .. }) = response {
                known.sent.insert(message_id);
            }
        }
        if let Call::Publish { message, .. } = &op.call {
            let candidates = routes.possible_routes(op);
            let queues: BTreeSet<&str> = candidates.iter().flatten().copied().collect();
            for queue in queues {
                let known = all.entry(queue).or_default();
                known.sends += u64::from(op.may_take_effect());
                if response.is_some()
                    && candidates.iter().all(|candidate| candidate.contains(&queue))
                {
                    known.published.insert(*message);
                }
            }
        }
        if let (Call::Receive { queue, .. }, Some(OpResponse::Received(deliveries))) =
            (&op.call, response)
        {
            for delivery in deliveries {
                let known = all.entry(queue).or_default();
                let number = known.deliveries.entry(&delivery.message_id).or_default();
                *number = (*number).max(delivery.number);
                if let (Some(dead), Some(message)) = (&delivery.dead, delivery.message) {
                    let from = all.entry(&dead.from).or_default();
                    from.dead.insert(message, dead.deliveries);
                }
            }
        }
        if let Call::Settle { queue, message_id, delivery, action: Action::Acknowledge } = &op.call
        {
            let known = all.entry(queue).or_default();
            known.acknowledgements += u64::from(op.may_take_effect());
            if let Some(OpResponse::Settled { done: true, .. }) = response {
                known.acknowledged.insert((message_id, *delivery));
            }
        }
    }
    all
}

fn check_counters(evidence: &Evidence) -> Result<(), Violation> {
    if evidence.end.whole_at.is_none() {
        return Ok(());
    }
    let last: BTreeMap<&str, (OpId, Counts)> =
        count_responses(evidence).map(|(op, queue, counts)| (queue, (op.id, counts))).collect();
    let known = queue_activity(evidence);
    let none = QueueActivity::default();
    for (queue, (op, counts)) in &last {
        let Counts { waiting, leased, moving, sent, delivered, acknowledged, dropped, moved } =
            *counts;
        if waiting + leased + moving > 0 {
            // The queue still has messages at the end of the run, which the liveness check reports.
            continue;
        }
        let seen = known.get(queue).unwrap_or(&none);
        let arrived = |from: &str| last.get(from).map_or(0, |(_, counts)| counts.moved);
        let arrived = match *queue {
            DEAD => arrived(FRAGILE) + arrived(SPILLING),
            AGAIN => arrived(AGAIN_DEAD),
            AGAIN_DEAD => arrived(AGAIN),
            BULKY_DEAD => arrived(BULKY),
            queue if FAILED.contains(&queue) => arrived(FAILING),
            _ => 0,
        };
        let known_sent = (seen.sent.len() + seen.published.len()) as u64;
        let (min, max) = (known_sent + arrived, seen.sends + arrived);
        let deliveries = seen.delivered(counts);
        let acked = (seen.acknowledged.len() as u64, seen.acknowledgements);
        let rows = [
            ("sent", sent, min, max),
            ("delivered", delivered, deliveries.0, deliveries.1.unwrap_or(u64::MAX)),
            ("acknowledged", acknowledged, acked.0, acked.1),
            ("dropped", dropped, 0, 0),
            ("acknowledged or moved", acknowledged + moved, sent, sent),
        ];
        for (counter, count, min, max) in rows {
            if !(min..=max).contains(&count) {
                let text = format!(
                    "{queue} is empty and reports that {count} messages were {counter}, expected \
                     {min} to {max}: {counts:?}"
                );
                return Err(violation(COUNTS_EXACT.name, text, &[*op]));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample;
    use super::*;
    use crate::history::{ClientId, Outcome};

    fn evidence(queue: &str, counts: Counts) -> Evidence {
        let mut evidence = Evidence::default();
        evidence.end.whole_at = Some(1);
        let call = Call::Count { queue: queue.to_owned() };
        evidence.history.ops.push(Op {
            id: OpId(0),
            client: ClientId(1),
            call,
            invoked: 0,
            returned: Some((5, Outcome::Ok(OpResponse::Counted(counts)))),
        });
        evidence
    }

    #[test]
    fn exceeding_the_length_limit_is_a_violation() {
        let full = Counts { waiting: LENGTH_MAX, ..Counts::default() };
        assert_eq!(check_length(&evidence(NARROW, full)), Ok(()));
        let leased = Counts { leased: 1, ..full };
        assert_eq!(check_length(&evidence(SPILLING, leased)), Ok(()));
        let text = check_length(&evidence(NARROW, leased)).unwrap_err().text;
        assert_eq!(text, "narrow has 7 messages, but its limit is 6");
    }

    #[test]
    fn each_delivery_is_counted_once() {
        let mut sample = Sample::new();
        sample.receive("jobs", &[(0, "1-0", 1, 0), (1, "1-1", 1, 0)]);
        sample.receive("jobs", &[(0, "1-0", 3, 0)]);
        let known = |sample: &Sample, counts: &Counts| {
            queue_activity(&sample.0).get("jobs").map(|known| known.delivered(counts))
        };
        let acked = Counts { acknowledged: 2, ..Counts::default() };
        assert_eq!(known(&sample, &acked), Some((4, Some(4))), "one delivery was not observed");
        let more = Counts { acknowledged: 3, ..Counts::default() };
        assert_eq!(known(&sample, &more), Some((4, None)), "one message was never observed");
        let moved = Counts { acknowledged: 1, moved: 1, ..Counts::default() };
        assert_eq!(
            known(&sample, &moved),
            Some((4, None)),
            "the moved message is not identified yet"
        );
        sample.settle("jobs", "1-1", 1, Action::Acknowledge, 0);
        sample.receive_dead(DEAD, (0, "2-0"), ("jobs", 5, 9_000));
        assert_eq!(known(&sample, &moved), Some((4, Some(6))));
    }

    #[test]
    fn a_duplicate_may_come_from_an_earlier_call_or_the_same_one() {
        let send = |sample: &mut Sample, duplicate| {
            let message = RecordName { client: 1, number: 0 };
            let queue = "jobs".to_owned();
            let call = Call::Send { queue, message, group: None, delay_ms: None };
            sample.op(call, OpResponse::Sent { message_id: "1-0".to_owned(), duplicate });
        };
        let sends = |sample: &Sample| queue_activity(&sample.0)["jobs"].sends;
        let mut sample = Sample::new();
        send(&mut sample, true);
        assert_eq!(sends(&sample), 1);
        send(&mut sample, true);
        assert_eq!(sends(&sample), 1);
        let mut sample = Sample::new();
        send(&mut sample, false);
        send(&mut sample, true);
        assert_eq!(sends(&sample), 1);
    }

    #[test]
    fn a_wrong_delivery_count_is_a_violation() {
        let mut sample = Sample::new();
        let call = Call::Send {
            queue: "jobs".to_owned(),
            message: RecordName { client: 1, number: 0 },
            group: None,
            delay_ms: None,
        };
        sample.op(call, OpResponse::Sent { message_id: "1-0".to_owned(), duplicate: false });
        sample.receive("jobs", &[(0, "1-0", 2, 0)]);
        sample.settle("jobs", "1-0", 2, Action::Acknowledge, 0);
        let count = |sample: &Sample, delivered| {
            let mut sample = Sample(sample.0.clone());
            let counts = Counts { sent: 1, delivered, acknowledged: 1, ..Counts::default() };
            let call = Call::Count { queue: "jobs".to_owned() };
            sample.op(call, OpResponse::Counted(counts));
            check_counters(&sample.0)
        };
        assert_eq!(count(&sample, 2), Ok(()));
        for delivered in [1, 3] {
            let text = count(&sample, delivered).unwrap_err().text;
            assert!(text.contains("delivered, expected 2 to 2"), "{text}");
        }
    }

    #[test]
    fn counting_messages_that_no_client_sent_is_a_violation() {
        let counts = Counts { sent: 3, acknowledged: 3, ..Counts::default() };
        let text = check_counters(&evidence("jobs", counts)).unwrap_err().text;
        assert!(text.contains("3 messages were sent, expected 0 to 0"), "{text}");
        let text = check_counters(&evidence(DEAD, counts)).unwrap_err().text;
        assert!(text.contains("expected 0 to 0"), "{text}");
        assert_eq!(check_counters(&evidence("jobs", Counts::default())), Ok(()));
        let busy = Counts { waiting: 1, ..counts };
        assert_eq!(check_counters(&evidence("jobs", busy)), Ok(()), "the queue was not drained");
    }
}
