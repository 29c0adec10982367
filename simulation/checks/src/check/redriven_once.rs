//! A message is neither lost nor duplicated, however often it is dead-lettered and redriven.

use std::collections::{BTreeMap, BTreeSet};

use super::queues::{is_settled, received, settlements, violation};
use super::{Check, Evidence, Violation};
use crate::history::{Action, OpId, RecordName};
use crate::names::{AGAIN, AGAIN_DEAD};

/// Checks that a message moved back from a dead-letter queue is neither lost nor duplicated.
pub const REDRIVEN_ONCE: Check = Check {
    name: "redriven_once",
    guarantee: "a message that is dead-lettered and redriven is eventually acknowledged in exactly \
              one queue: it is neither lost nor duplicated",
    run,
};

#[derive(Default)]
struct MessageFate<'e> {
    /// Each queue and message id with which this message was delivered, mapped to one operation
    /// that received it.
    ids: BTreeMap<(&'e str, &'e str), OpId>,
    /// Each queue and message id with which this message was certainly acknowledged.
    acknowledged: BTreeMap<(&'e str, &'e str), OpId>,
    maybe_acknowledged: BTreeSet<(&'e str, &'e str)>,
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    if evidence.end.whole_at.is_none() {
        return Ok(());
    }
    let mut messages: BTreeMap<RecordName, MessageFate<'_>> = BTreeMap::new();
    let mut names: BTreeMap<(&str, &str), RecordName> = BTreeMap::new();
    for (key, deliveries) in received(evidence) {
        let message = deliveries.first().and_then(|recv| recv.delivery.message);
        let Some(message) = message.filter(|_| key.0 == AGAIN || key.0 == AGAIN_DEAD) else {
            continue;
        };
        names.insert(key, message);
        messages.entry(message).or_default().ids.insert(key, deliveries[0].op.id);
    }
    for ((key, _), ops) in settlements(evidence) {
        let Some(message) = names.get(&key) else { continue };
        let fate = messages.entry(*message).or_default();
        for (op, _) in ops.iter().filter(|(_, action)| *action == Action::Acknowledge) {
            if is_settled(op) {
                fate.acknowledged.insert(key, op.id);
            }
            if op.may_take_effect() {
                fate.maybe_acknowledged.insert(key);
            }
        }
    }
    for (message, fate) in messages {
        let ops: Vec<OpId> = fate.acknowledged.values().copied().collect();
        if ops.len() > 1 {
            let text = format!(
                "{message:?} was acknowledged more than once, as {:?}",
                fate.acknowledged.keys()
            );
            return Err(violation(REDRIVEN_ONCE.name, text, &ops));
        }
        if fate.maybe_acknowledged.is_empty() {
            let text = format!(
                "{message:?} was delivered as {:?} and disappeared without being acknowledged",
                fate.ids.keys()
            );
            let ops: Vec<OpId> = fate.ids.values().copied().collect();
            return Err(violation(REDRIVEN_ONCE.name, text, &ops));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample;
    use super::*;

    #[test]
    fn a_redriven_message_is_acknowledged_exactly_once() {
        let mut sample = Sample::new();
        sample.receive(AGAIN, &[(0, "1-0", 1, 0)]);
        sample.settle(AGAIN, "1-0", 1, Action::Reject, 0);
        assert!(
            run(&sample.0).unwrap_err().text.contains("disappeared without being acknowledged")
        );
        sample.receive(AGAIN, &[(0, "1-5", 1, 200)]);
        sample.settle(AGAIN, "1-5", 1, Action::Acknowledge, 0);
        assert_eq!(run(&sample.0), Ok(()));
        sample.receive(AGAIN_DEAD, &[(0, "2-0", 1, 300)]);
        sample.settle(AGAIN_DEAD, "2-0", 1, Action::Acknowledge, 0);
        assert!(run(&sample.0).unwrap_err().text.contains("was acknowledged more than once"));
    }
}
