//! A message that is dead-lettered through an exchange reaches all bound queues or none.

use std::collections::BTreeMap;

use super::queues::{is_settled, received, settlements, violation};
use super::{Check, Evidence, Violation};
use crate::history::{Action, OpId, RecordName};
use crate::names::{FAILED, FAILING};

/// Checks dead-lettering through an exchange.
pub const DEAD_LETTERED_EVERYWHERE: Check = Check {
    name: "dead_lettered_everywhere",
    guarantee: "a message that is dead-lettered through an exchange is delivered in every queue \
                that the exchange routes it to; an acknowledged message is in none of them",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    if evidence.end.whole_at.is_none() {
        return Ok(());
    }
    let all = received(evidence);
    let mut dead: [BTreeMap<RecordName, OpId>; 2] = Default::default();
    for ((queue, _), deliveries) in &all {
        let Some(index) = FAILED.iter().position(|failed| failed == queue) else { continue };
        let messages =
            deliveries.iter().filter_map(|recv| Some((recv.delivery.message?, recv.op.id)));
        dead[index].extend(messages);
    }
    for (this, other) in [(0, 1), (1, 0)] {
        let missing = dead[this].iter().find(|(message, _)| !dead[other].contains_key(message));
        if let Some((message, op)) = missing {
            let text = format!(
                "{message:?} was delivered in {}, but never in {}",
                FAILED[this], FAILED[other]
            );
            return Err(violation(DEAD_LETTERED_EVERYWHERE.name, text, &[*op]));
        }
    }
    for ((place, number), ops) in settlements(evidence) {
        if place.0 != FAILING {
            continue;
        }
        let done = ops.iter().find(|(op, action)| *action == Action::Acknowledge && is_settled(op));
        let Some((op, _)) = done else { continue };
        let messages = all.get(&place).into_iter().flatten();
        for message in messages.filter_map(|recv| recv.delivery.message) {
            if let Some(dead_op) = dead[0].get(&message) {
                let text = format!(
                    "{message:?} was acknowledged in {FAILING} (delivery {number}), but also \
                     dead-lettered"
                );
                return Err(violation(DEAD_LETTERED_EVERYWHERE.name, text, &[op.id, *dead_op]));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample;
    use super::*;

    #[test]
    fn a_dead_letter_reaches_both_queues_or_neither() {
        let mut sample = Sample::new();
        sample.receive("failed-b", &[(0, "3-0", 1, 0)]);
        let text = run(&sample.0).unwrap_err().text;
        assert!(text.contains("in failed-b, but never in failed-a"), "{text}");
        sample.receive("failed-a", &[(0, "4-0", 1, 0)]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.receive(FAILING, &[(0, "5-0", 1, 0)]);
        sample.settle(FAILING, "5-0", 1, Action::Fail, 0);
        assert_eq!(run(&sample.0), Ok(()));
        sample.settle(FAILING, "5-0", 1, Action::Acknowledge, 0);
        assert!(run(&sample.0).unwrap_err().text.contains("but also dead-lettered"));
    }
}
