//! The guarantees of AMQP channels: publisher confirms, requeuing and the `redelivered` flag.

use std::collections::{BTreeMap, BTreeSet};

use super::queues::violation;
use super::{Check, Evidence, Violation};
use crate::history::{AmqpCall, Call, Op, RecordName};

/// Checks that no confirmed or delivered AMQP message disappears unacknowledged.
pub const CONFIRMED_UNTIL_ACKED: Check = Check {
    name: "confirmed_until_acked",
    guarantee: "a message that was confirmed or delivered over AMQP is redelivered until a \
                consumer acknowledges it, even if channels and connections fail",
    run: check_until_acked,
};

/// Checks that AMQP redeliveries have the `redelivered` flag.
pub const REDELIVERED_SAYS_SO: Check = Check {
    name: "redelivered_says_so",
    guarantee: "AMQP delivers only published messages, and each at most once without the \
                redelivered flag",
    run: check_redelivered_flag,
};

/// Checks that the retries of gateways and nodes are invisible.
pub const PUBLISHED_ONCE_IN_ORDER: Check = Check {
    name: "published_once_in_order",
    guarantee: "a queue stores the messages of an AMQP channel at most once and in order, with or \
                without confirms",
    run: check_once_in_order,
};

fn calls(evidence: &Evidence) -> impl Iterator<Item = (&Op, AmqpCall)> {
    evidence.history.ops.iter().filter_map(|op| {
        let Call::Amqp(call) = op.call else { return None };
        Some((op, call))
    })
}

fn message_label(message: RecordName) -> String {
    format!("c{}#{}", message.client, message.number)
}

/// Checks that every confirmed or delivered message was acknowledged. Every run ends with an empty
/// queue, so any other message was lost.
fn check_until_acked(evidence: &Evidence) -> Result<(), Violation> {
    if evidence.end.whole_at.is_none() {
        // The queue was not drained, and the run fails the liveness check.
        return Ok(());
    }
    let (mut stored, mut acked) = (BTreeMap::new(), BTreeSet::new());
    for (op, call) in calls(evidence) {
        match call {
            AmqpCall::Publish(message) => stored.extend(op.response().map(|_| (message, op.id))),
            AmqpCall::Deliver { message, .. } => stored.extend(message.map(|name| (name, op.id))),
            AmqpCall::Ack(message) => acked.extend([message]),
            AmqpCall::Open(_) | AmqpCall::Peek(_) => {}
        }
    }
    let Some((message, op)) = stored.iter().find(|(message, _)| !acked.contains(message)) else {
        return Ok(());
    };
    let text = format!("{} disappeared without being acknowledged", message_label(*message));
    Err(violation(CONFIRMED_UNTIL_ACKED.name, text, &[*op]))
}

/// Checks that at most one delivery of each message lacks the `redelivered` flag. The order is not
/// checked, because deliveries on different connections can overtake each other.
fn check_redelivered_flag(evidence: &Evidence) -> Result<(), Violation> {
    let (mut published, mut unflagged) = (BTreeSet::new(), BTreeMap::new());
    for (op, call) in calls(evidence) {
        if let AmqpCall::Publish(message) = call {
            published.insert(message);
        }
        let AmqpCall::Deliver { message, redelivered } = call else { continue };
        let Some(message) = message.filter(|message| published.contains(message)) else {
            let text = "a message was delivered that was never published".to_owned();
            return Err(violation(REDELIVERED_SAYS_SO.name, text, &[op.id]));
        };
        if !redelivered && let Some(first) = unflagged.insert(message, op.id) {
            let text = format!(
                "{} was delivered twice without the redelivered flag",
                message_label(message)
            );
            return Err(violation(REDELIVERED_SAYS_SO.name, text, &[first, op.id]));
        }
    }
    Ok(())
}

fn check_once_in_order(evidence: &Evidence) -> Result<(), Violation> {
    // The latest stored message of each channel, by the channel's client and first message.
    let mut channels = BTreeMap::new();
    for (op, call) in calls(evidence) {
        if let AmqpCall::Open(first) = call {
            channels.insert((first.client, first.number), None);
        }
        let AmqpCall::Peek(message @ RecordName { client, number }) = call else { continue };
        let channel = channels.range_mut((client, 0)..=(client, number)).next_back();
        let problem = match channel.map(|(_, latest)| latest.replace(number)) {
            None => "was never published".to_owned(),
            Some(Some(latest)) if latest >= number => {
                format!("is stored twice or out of order: after #{latest}")
            }
            Some(_) => continue,
        };
        let text = format!("{} {problem}", message_label(message));
        return Err(violation(PUBLISHED_ONCE_IN_ORDER.name, text, &[op.id]));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::{Sample, name};
    use super::*;
    use crate::history::OpResponse;

    fn evidence_of(calls: &[AmqpCall]) -> Evidence {
        let mut sample = Sample::new();
        for call in calls {
            sample.op(Call::Amqp(*call), OpResponse::Done);
        }
        sample.0
    }

    fn delivery(redelivered: bool) -> AmqpCall {
        AmqpCall::Deliver { message: Some(name(0)), redelivered }
    }

    #[test]
    fn only_messages_of_different_channels_may_overtake_each_other() {
        let passes = |stored: [u64; 3]| {
            let opened = [1, 5].map(|first| AmqpCall::Open(name(first)));
            let peeked = stored.map(|number| AmqpCall::Peek(name(number)));
            check_once_in_order(&evidence_of(&[&opened[..], &peeked].concat())).is_ok()
        };
        assert!(passes([1, 5, 3]));
        assert_eq!([[1, 5, 1], [2, 1, 5], [0, 1, 2]].map(passes), [false; 3]);
    }

    #[test]
    fn only_an_unconfirmed_undelivered_message_may_be_lost() {
        let (publish, ack) = (AmqpCall::Publish(name(0)), AmqpCall::Ack(name(0)));
        assert_eq!(check_until_acked(&evidence_of(&[publish, delivery(false), ack])), Ok(()));
        for (calls, may_be_lost) in [(vec![publish], true), (vec![publish, delivery(false)], false)]
        {
            let mut evidence = evidence_of(&calls);
            assert!(check_until_acked(&evidence).is_err());
            evidence.history.ops[0].returned = None;
            assert_eq!(check_until_acked(&evidence).is_ok(), may_be_lost);
        }
    }

    #[test]
    fn at_most_one_delivery_lacks_the_redelivered_flag() {
        let publish = AmqpCall::Publish(name(0));
        assert_eq!(
            check_redelivered_flag(&evidence_of(&[publish, delivery(true), delivery(false)])),
            Ok(())
        );
        assert!(
            check_redelivered_flag(&evidence_of(&[publish, delivery(false), delivery(false)]))
                .is_err()
        );
        assert!(check_redelivered_flag(&evidence_of(&[delivery(true)])).is_err());
    }
}
