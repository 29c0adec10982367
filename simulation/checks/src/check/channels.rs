//! What a channel of AMQP promises: confirms, requeues, and the flag `redelivered`.

use std::collections::{BTreeMap, BTreeSet};

use super::queues::broken;
use super::{Check, Evidence, Violation};
use crate::history::{AmqpCall, Call, Op, RecordName};

/// The check.
pub const CONFIRMED_UNTIL_ACKED: Check = Check {
    name: "confirmed_until_acked",
    promise: "a message that was confirmed or delivered over AMQP comes again until a consumer \
              acknowledges it, whatever becomes of channels and connections",
    run: until_acked,
};

/// The check.
pub const REDELIVERED_SAYS_SO: Check = Check {
    name: "redelivered_says_so",
    promise: "AMQP delivers only what was published, and at most once without the flag redelivered",
    run: says_so,
};

fn calls(evidence: &Evidence) -> impl Iterator<Item = (&Op, AmqpCall)> {
    evidence.history.ops.iter().filter_map(|op| {
        let Call::Amqp(call) = op.call else { return None };
        Some((op, call))
    })
}

fn shown(message: RecordName) -> String {
    format!("c{}#{}", message.client, message.number)
}

/// A run ends with an empty queue.
fn until_acked(evidence: &Evidence) -> Result<(), Violation> {
    let (mut stored, mut acked) = (BTreeMap::new(), BTreeSet::new());
    for (op, call) in calls(evidence) {
        match call {
            AmqpCall::Publish(message) => stored.extend(op.answer().map(|_| (message, op.id))),
            AmqpCall::Deliver { message, .. } => stored.extend(message.map(|name| (name, op.id))),
            AmqpCall::Ack(message) => acked.extend([message]),
        }
    }
    let Some((message, op)) = stored.iter().find(|(message, _)| !acked.contains(message)) else {
        return Ok(());
    };
    let text = format!("{} is gone, and nobody has acknowledged it", shown(*message));
    Err(broken(CONFIRMED_UNTIL_ACKED.name, text, &[*op]))
}

/// The delivery without the flag need not be the first one to arrive: connections overtake each
/// other.
fn says_so(evidence: &Evidence) -> Result<(), Violation> {
    let (mut published, mut fresh) = (BTreeSet::new(), BTreeMap::new());
    for (op, call) in calls(evidence) {
        if let AmqpCall::Publish(message) = call {
            published.insert(message);
        }
        let AmqpCall::Deliver { message, redelivered } = call else { continue };
        let Some(message) = message.filter(|message| published.contains(message)) else {
            let text = "a message was delivered that nobody has published".to_owned();
            return Err(broken(REDELIVERED_SAYS_SO.name, text, &[op.id]));
        };
        if !redelivered && let Some(first) = fresh.insert(message, op.id) {
            let text = format!("{} was delivered twice as a new message", shown(message));
            return Err(broken(REDELIVERED_SAYS_SO.name, text, &[first, op.id]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::{Sample, name};
    use super::*;
    use crate::history::Answer;

    fn of(calls: &[AmqpCall]) -> Evidence {
        let mut sample = Sample::new();
        for call in calls {
            sample.op(Call::Amqp(*call), Answer::Done);
        }
        sample.0
    }

    fn delivery(redelivered: bool) -> AmqpCall {
        AmqpCall::Deliver { message: Some(name(0)), redelivered }
    }

    #[test]
    fn only_a_message_that_nobody_knows_to_be_stored_may_be_gone() {
        let (publish, ack) = (AmqpCall::Publish(name(0)), AmqpCall::Ack(name(0)));
        assert_eq!(until_acked(&of(&[publish, delivery(false), ack])), Ok(()));
        for (calls, may_be_gone) in [(vec![publish], true), (vec![publish, delivery(false)], false)]
        {
            let mut evidence = of(&calls);
            assert!(until_acked(&evidence).is_err());
            evidence.history.ops[0].returned = None;
            assert_eq!(until_acked(&evidence).is_ok(), may_be_gone);
        }
    }

    #[test]
    fn a_message_is_new_once() {
        let publish = AmqpCall::Publish(name(0));
        assert_eq!(says_so(&of(&[publish, delivery(true), delivery(false)])), Ok(()));
        assert!(says_so(&of(&[publish, delivery(false), delivery(false)])).is_err());
        assert!(says_so(&of(&[delivery(true)])).is_err());
    }
}
