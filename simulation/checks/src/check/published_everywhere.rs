//! A confirmed publish reaches all of its target queues.

use std::collections::BTreeSet;

use super::queues::{received, violation};
use super::routes::{Queues, Routes};
use super::{Check, Evidence, Violation};
use crate::history::{Call, OpResponse, RecordName};
use crate::names::{FAILED, FAILING};

/// Checks that confirmed messages are delivered in every target queue.
pub const PUBLISHED_EVERYWHERE: Check = Check {
    name: "published_everywhere",
    guarantee: "a message whose publish was confirmed is delivered in every queue that its \
                exchange routes it to, according to the bindings at that time",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    if evidence.end.whole_at.is_none() {
        // The cluster did not recover from the faults, which the liveness check reports.
        return Ok(());
    }
    let mut seen: BTreeSet<(&str, RecordName)> = BTreeSet::new();
    for ((queue, _), deliveries) in received(evidence) {
        seen.extend(deliveries.iter().filter_map(|recv| Some((queue, recv.delivery.message?))));
    }
    let is_in = |queue: &str, message: RecordName| {
        // A message that was seen in the dead-letter queue must have reached this queue first, even
        // if no client received it here.
        let moved = queue == FAILING && seen.contains(&(FAILED[0], message));
        moved || seen.contains(&(queue, message))
    };
    let routes = Routes::of(evidence);
    for op in &evidence.history.ops {
        let Call::Publish { exchange, key, message, .. } = &op.call else { continue };
        let Some((_, OpResponse::Published { queues })) = op.response() else { continue };
        let candidates = routes.possible_routes(op);
        let has_confirmed_count = |candidate: &&Queues| candidate.len() == *queues as usize;
        let mut missing = None;
        let mut count_matches = false;
        for candidate in candidates.iter().filter(has_confirmed_count) {
            count_matches = true;
            missing = candidate.iter().find(|queue| !is_in(queue, *message));
            if missing.is_none() {
                break;
            }
        }
        let subject = format!("{message:?}, published to {exchange} with key {key}");
        if !count_matches {
            let text = format!(
                "{subject}, was confirmed for {queues} queues, but its possible routes are \
                 {candidates:?}"
            );
            return Err(violation(PUBLISHED_EVERYWHERE.name, text, &[op.id]));
        }
        if let Some(queue) = missing {
            let text = format!(
                "{subject}, was never delivered in {queue}; its possible routes are {candidates:?}"
            );
            return Err(violation(PUBLISHED_EVERYWHERE.name, text, &[op.id]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::{Sample, name};
    use super::*;
    use crate::history::BindingSpec;

    #[test]
    fn every_target_queue_must_receive_the_message() {
        let mut sample = Sample::new();
        sample.publish("by-topic", "a.b", 0, 2);
        sample.receive("routed-a", &[(0, "1-0", 1, 0)]);
        let text = run(&sample.0).unwrap_err().text;
        assert!(text.contains("never delivered in routed-b"), "{text}");
        sample.receive("routed-b", &[(0, "2-0", 1, 0)]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.publish("by-topic", "a.b", 1, 1);
        let text = run(&sample.0).unwrap_err().text;
        assert!(text.contains("was confirmed for 1 queues"), "{text}");
    }

    #[test]
    fn one_of_the_possible_routes_must_be_complete() {
        let mut sample = Sample::new();
        sample.publish("by-topic", "moving.3.b", 0, 2);
        // The publish reports two queues, but the binding to the second one was never created.
        assert!(run(&sample.0).unwrap_err().text.contains("was confirmed for 2 queues"));
        let (exchange, key) = ("by-topic".to_owned(), "moving.3.#".to_owned());
        let binding = BindingSpec { exchange, key, queue: "routed-c".to_owned() };
        sample.op(Call::Bind { binding }, OpResponse::Done);
        sample.0.history.ops[1].invoked = 0;
        sample.receive("routed-b", &[(0, "1-0", 1, 0)]);
        let text = run(&sample.0).unwrap_err().text;
        assert!(text.contains("never delivered in routed-c"), "{text}");
        sample.receive("routed-c", &[(0, "2-0", 1, 0)]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.publish("by-hash", "h1", 1, 1);
        assert!(run(&sample.0).unwrap_err().text.contains("never delivered in routed-"));
        sample.receive("routed-b", &[(1, "1-1", 1, 0)]);
        assert_eq!(run(&sample.0), Ok(()));
    }

    #[test]
    fn a_dead_lettered_message_counts_as_delivered() {
        let mut sample = Sample::new();
        sample.publish("by-topic", "fail.x", 0, 1);
        assert!(run(&sample.0).unwrap_err().text.contains(&format!("{:?}", name(0))));
        sample.receive("failed-a", &[(0, "3-0", 1, 0)]);
        assert_eq!(run(&sample.0), Ok(()));
    }
}
