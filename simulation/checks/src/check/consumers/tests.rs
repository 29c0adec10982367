use super::*;
use crate::check::queues::tests::{Sample, name};
use crate::check::{Check, Evidence, MoveRecord, Outage, Probe, ReplicaEvent};
use crate::history::ConsumerCall::{
    self, Ack, Attach, Cancel, Close, Count, DeleteUnused, Deliver, Evicted, Ping, Send,
};
use crate::history::{Call, ClientId, Ms, OpRejection, OpResponse, Outcome, PartitionName};
use crate::names::{DETACHED_WITHIN_MS, SINGLE_ACTIVE};

type Step = (u32, ConsumerCall);

fn queue() -> String {
    SINGLE_ACTIVE.to_owned()
}

/// Client `n` attaches through node `n`.
fn attach(node: u32, exclusive: bool) -> Step {
    (node, Attach { queue: queue(), node, exclusive })
}

fn election(at: Ms) -> Probe {
    Probe { at, node: 3, shard: 1, replica: 1, deed: ReplicaEvent::Leads { term: 2 } }
}

/// Returns successful operations, 10 ms apart, with an election and a crash of node 3. Every count
/// is 0.
fn evidence(steps: &[Step]) -> Evidence {
    let mut sample = Sample::default();
    for (index, (client, call)) in steps.iter().enumerate() {
        let is_count = matches!(call, Count(_));
        let response = if is_count { OpResponse::Consumers(0) } else { OpResponse::Done };
        sample.op(Call::Consumer(call.clone()), response);
        sample.0.history.ops[index].client = ClientId(*client);
    }
    sample.0.probes.push(election(8));
    sample.0.outages.push(Outage { node: 3, is_down: true, from: 7, until: 100 });
    sample.0
}

/// Asserts a violation that only an earlier outage of node 1 excuses.
fn assert_needs_outage(check: &Check, steps: &[Step]) {
    let mut evidence = evidence(steps);
    evidence.outages.push(Outage { node: 1, is_down: false, from: 500, until: 600 });
    assert!((check.run)(&evidence).is_err(), "{steps:?}");
    evidence.outages[1].from = 7;
    assert_eq!((check.run)(&evidence), Ok(()));
}

#[test]
fn an_attached_consumer_is_counted_and_keeps_its_queue() {
    assert_needs_outage(&CONSUMERS_KEPT, &[attach(1, false), (1, Evicted)]);
    for call in [Count(queue()), DeleteUnused(queue())] {
        assert_needs_outage(&CONSUMERS_KEPT, &[attach(1, false), (2, call.clone()), (1, Ping)]);
        let canceled = evidence(&[attach(1, false), (1, Ping), (1, Cancel), (2, call), (1, Ping)]);
        assert_eq!((CONSUMERS_KEPT.run)(&canceled), Ok(()));
    }
}

#[test]
fn an_exclusive_consumer_overlaps_no_other() {
    let both = |first, second| [attach(1, first), attach(2, second), (1, Ping), (2, Ping)];
    assert_needs_outage(&EXCLUSIVE_CONSUMER_ALONE, &both(true, false));
    assert_needs_outage(&EXCLUSIVE_CONSUMER_ALONE, &both(false, true));
    assert_eq!((EXCLUSIVE_CONSUMER_ALONE.run)(&evidence(&both(false, false))), Ok(()));
}

#[test]
fn the_consumer_of_a_crashed_node_is_removed_in_time() {
    let rejected = Outcome::Rejected(OpRejection { kind: String::new(), text: String::new() });
    let reports = [
        ((2, Count(queue())), Outcome::Ok(OpResponse::Consumers(1))),
        ((2, DeleteUnused(queue())), rejected.clone()),
        (attach(2, true), rejected),
    ];
    for (step, outcome) in reports {
        let passes = |node, at| {
            let mut evidence = evidence(&[attach(node, false), step.clone()]);
            let op = &mut evidence.history.ops[1];
            (op.invoked, op.returned) = (at, Some((at, outcome.clone())));
            (CONSUMERS_REMOVED.run)(&evidence).is_ok()
        };
        assert!(passes(3, 7 + DETACHED_WITHIN_MS), "the limit starts at the election");
        assert!(!passes(3, 8 + DETACHED_WITHIN_MS));
        assert!(passes(1, 8 + DETACHED_WITHIN_MS), "node 1 is running");
    }
}

#[test]
fn only_a_move_of_its_own_queue_delays_the_removal_of_a_consumer() {
    let passes = |topic: &str, at| {
        let mut evidence = evidence(&[attach(3, false), (2, Count(queue()))]);
        let op = &mut evidence.history.ops[1];
        (op.invoked, op.returned) = (at, Some((at, Outcome::Ok(OpResponse::Consumers(1)))));
        let at = PartitionName { topic: topic.to_owned(), partition: 0 };
        evidence.moves.push(MoveRecord {
            at,
            from: 100,
            until: 200,
            cancellation: None,
            has_restarted: false,
        });
        (CONSUMERS_REMOVED.run)(&evidence).is_ok()
    };
    assert!(passes(SINGLE_ACTIVE, 199 + DETACHED_WITHIN_MS));
    assert!(!passes(SINGLE_ACTIVE, 200 + DETACHED_WITHIN_MS));
    assert!(!passes("other", 199 + DETACHED_WITHIN_MS));
}

/// Client 1 receives message 0. After `between`, client 2 receives message 1.
fn takeover(between: &[Step]) -> Vec<Step> {
    let sends = [(4, Send(queue(), name(0))), (4, Send(queue(), name(1)))];
    let before = [attach(1, false), attach(2, false), (1, Deliver(name(0)))];
    [&sends[..], &before, between, &[(2, Deliver(name(1))), (2, Ping)]].concat()
}

#[test]
fn a_standby_waits_for_a_busy_consumer() {
    let open = |between: &[Step]| [takeover(between), vec![(1, Ping)]].concat();
    assert_needs_outage(&STANDBY_WAITS, &open(&[]));
    for call in [Cancel, Ack(name(0))] {
        assert_eq!((STANDBY_WAITS.run)(&evidence(&open(&[(1, call)]))), Ok(()));
    }
}

#[test]
fn a_takeover_starts_with_the_oldest_unacknowledged_message() {
    let run = |between: &[Step]| (TAKEOVER_IN_ORDER.run)(&evidence(&takeover(between)));
    let text = run(&[(1, Close)]).unwrap_err().text;
    assert_eq!(text, "c2 on n2 received #1 before the unacknowledged #0");
    assert_eq!(run(&[(1, Close), (2, Deliver(name(0)))]), Ok(()));
    assert_eq!(run(&[(1, Ack(name(0))), (1, Close)]), Ok(()));
    assert_eq!(run(&[(1, Cancel)]), Ok(()));
}

#[test]
fn every_message_is_consumed_in_the_end() {
    let mut evidence = evidence(&takeover(&[(1, Ack(name(0)))]));
    evidence.end.whole_at = Some(1);
    let text = (TAKEOVER_IN_ORDER.run)(&evidence).unwrap_err().text;
    assert_eq!(text, "the last consumer did not receive #1");
}
