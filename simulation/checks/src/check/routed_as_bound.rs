//! A message reaches only the queues that it is routed to.

use std::collections::{BTreeMap, BTreeSet};

use super::queues::{received, violation};
use super::routes::Routes;
use super::{Check, Evidence, Violation};
use crate::history::{Call, OpId, RecordName};
use crate::names::{FAILED, FAILING, ROUTED, UNROUTED};
use crate::routes::route;

/// Checks that a message is delivered only from queues that its exchange could have routed it to.
pub const ROUTED_AS_BOUND: Check = Check {
    name: "routed_as_bound",
    guarantee: "a message is delivered only in queues that its exchange routes it to, according to \
              the bindings at that time; a consistent-hash exchange always chooses the same queue \
              for a key",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let routes = Routes::of(evidence);
    let mut published: BTreeMap<RecordName, (BTreeSet<&str>, OpId)> = BTreeMap::new();
    // The exchange and routing key of each message that was published to a consistent-hash
    // exchange.
    let mut chosen: BTreeMap<RecordName, (&str, &str)> = BTreeMap::new();
    for op in &evidence.history.ops {
        if let Call::Publish { exchange, key, message, .. } = &op.call {
            // The bindings may have changed between retries of a publish, so collect the target
            // queues of all attempts.
            let (targets, _) = published.entry(*message).or_insert((BTreeSet::new(), op.id));
            targets.extend(routes.possible_routes(op).into_iter().flatten());
            if !route(exchange, key).one.is_empty() {
                chosen.insert(*message, (exchange, key));
            }
        }
    }
    let mut first_targets: BTreeMap<(&str, &str), (&str, OpId)> = BTreeMap::new();
    for ((queue, id), deliveries) in received(evidence) {
        let from = if FAILED.contains(&queue) { FAILING } else { queue };
        if from != FAILING && from != UNROUTED && !ROUTED.contains(&from) {
            continue;
        }
        for recv in deliveries {
            let message = recv.delivery.message;
            let known = message.and_then(|message| published.get(&message));
            let (targets, op) = match known {
                Some((targets, op)) if !targets.contains(from) => (targets.clone(), Some(*op)),
                Some(_) => {
                    let Some(key) = message.and_then(|message| chosen.get(&message)) else {
                        continue;
                    };
                    let (first_target, first) =
                        first_targets.entry(*key).or_insert((queue, recv.op.id));
                    if *first_target == queue {
                        continue;
                    }
                    let text =
                        format!("{key:?} was routed to {queue}, but earlier to {first_target}");
                    return Err(violation(ROUTED_AS_BOUND.name, text, &[*first, recv.op.id]));
                }
                None => (BTreeSet::new(), None),
            };
            let text = format!(
                "{id} of {queue} is {message:?}, which should only be routed to {targets:?}"
            );
            let ops: Vec<OpId> = op.into_iter().chain([recv.op.id]).collect();
            return Err(violation(ROUTED_AS_BOUND.name, text, &ops));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample;
    use super::super::{Probe, ReplicaEvent};
    use super::*;
    use crate::history::{BindingSpec, OpResponse};

    #[test]
    fn a_misrouted_message_is_a_violation() {
        let mut sample = Sample::new();
        sample.publish("by-topic", "a.x", 0, 1);
        sample.publish("by-topic", "fail.x", 1, 1);
        sample.receive("routed-a", &[(0, "1-0", 1, 0)]);
        sample.receive("failed-b", &[(1, "3-0", 1, 0)]);
        sample.receive("jobs", &[(7, "9-0", 1, 0)]);
        assert_eq!(run(&sample.0), Ok(()));
        let mut other = Sample(sample.0.clone());
        other.receive("routed-b", &[(0, "2-0", 1, 0)]);
        assert!(run(&other.0).unwrap_err().text.starts_with("2-0 of routed-b"));
        sample.receive("failed-a", &[(0, "4-0", 1, 0)]);
        assert!(run(&sample.0).unwrap_err().text.starts_with("4-0 of failed-a"));
    }
    #[test]
    fn a_key_that_changes_its_queue_is_a_violation() {
        let mut sample = Sample::new();
        for number in 0..3 {
            sample.publish("by-hash", if number == 2 { "h2" } else { "h1" }, number, 1);
        }
        sample.receive("routed-a", &[(0, "1-0", 1, 0)]);
        sample.receive("routed-b", &[(2, "2-0", 1, 0)]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.receive("routed-b", &[(1, "2-1", 1, 0)]);
        let text = run(&sample.0).unwrap_err().text;
        assert!(text.ends_with("was routed to routed-b, but earlier to routed-a"), "{text}");
    }

    #[test]
    fn routing_by_a_deleted_binding_is_a_violation() {
        let (exchange, key) = ("by-key".to_owned(), "moving-3".to_owned());
        let binding = BindingSpec { exchange, key, queue: "routed-b".to_owned() };
        let mut sample = Sample::new();
        sample.op(Call::Bind { binding: binding.clone() }, OpResponse::Done);
        sample.op(Call::Unbind { binding }, OpResponse::Done);
        sample.publish("by-key", "moving-3", 0, 1);
        for (at, index) in [(4, 8), (14, 9)] {
            let deed = ReplicaEvent::Applied { index, term: 1, entry: 0, replies: 0 };
            sample.0.probes.push(Probe { at, node: 1, shard: 0, replica: 1, deed });
        }
        sample.receive("routed-b", &[(0, "2-0", 1, 0)]);
        assert_eq!(run(&sample.0), Ok(()), "any node may have handled the publish");
        let Call::Publish { through, .. } = &mut sample.0.history.ops[2].call else {
            unreachable!("the third operation is the publish");
        };
        *through = Some(1);
        let text = run(&sample.0).unwrap_err().text;
        assert!(text.contains("2-0 of routed-b") && text.ends_with("{\"spared\"}"), "{text}");
    }
}
