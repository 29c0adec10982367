use std::ops::Range;

use super::super::queues::tests::{Sample, name};
use super::*;
use crate::history::OpRejection;

const QUEUE: &str = "queue";
const DEAD: &str = "dead-letters";

fn names(numbers: Range<u64>) -> Vec<RecordName> {
    numbers.map(name).collect()
}

struct Script(Sample);

impl Script {
    fn new(limit: Option<Limit>, dead_letter: Option<&str>) -> Self {
        let dead_letter = dead_letter.map(str::to_owned);
        Self(Sample::new()).done(LedgerCall::Create { queue: QUEUE.into(), limit, dead_letter })
    }

    fn op(mut self, call: LedgerCall, response: OpResponse) -> Self {
        self.0.op(Call::Ledger(call), response);
        self
    }

    fn done(self, call: LedgerCall) -> Self {
        self.op(call, OpResponse::Done)
    }

    /// Replaces the outcome of the last operation.
    fn with_outcome(mut self, outcome: Outcome) -> Self {
        self.0.0.history.ops.last_mut().unwrap().returned.as_mut().unwrap().1 = outcome;
        self
    }

    fn unknown(self) -> Self {
        self.with_outcome(Outcome::Unknown(String::new()))
    }

    fn rejected(self, kind: &str) -> Self {
        self.with_outcome(Outcome::Rejected(OpRejection {
            kind: kind.to_owned(),
            text: String::new(),
        }))
    }

    fn send(self, numbers: Range<u64>) -> Self {
        let messages = numbers.map(|number| (name(number), 1_000)).collect();
        self.done(LedgerCall::Send { queue: QUEUE.into(), messages })
    }

    fn settle(self, numbers: Range<u64>, reject: bool) -> Self {
        let messages = names(numbers);
        let response = OpResponse::Messages(messages.clone());
        self.op(LedgerCall::Settle { queue: QUEUE.into(), messages, reject }, response)
    }

    fn list(self, queue: &str, numbers: Range<u64>) -> Self {
        self.op(LedgerCall::List { name: queue.into() }, OpResponse::Messages(names(numbers)))
    }

    #[track_caller]
    fn passes(self) {
        assert_eq!(run(&self.0.0), Ok(()));
    }

    #[track_caller]
    fn fails(self, expected: &str) {
        let text = run(&self.0.0).unwrap_err().text;
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_message_is_queued_or_settled() {
    let sent = || Script::new(None, None).send(0..3);
    sent().settle(0..1, false).list(QUEUE, 1..3).passes();
    sent().settle(0..1, false).unknown().list(QUEUE, 1..3).passes();
    sent().unknown().list(QUEUE, 0..0).passes();
    sent().list(QUEUE, 1..3).fails("c1#0, acknowledged for queue (ledger-send), is neither");
}

#[test]
fn a_limit_removes_the_same_messages_as_with_single_sends() {
    let sent = || Script::new(Some(Limit::Length(3)), None).send(0..3).send(3..5);
    sent().list(QUEUE, 2..5).passes();
    sent().list(QUEUE, 3..5).fails("was removed");
    sent().list(QUEUE, 1..5).fails("is still queued");
    sent().settle(2..3, false).send(5..6).list(QUEUE, 3..6).passes();
    sent().send(5..9).unknown().list(QUEUE, 6..9).passes();
}

#[test]
fn a_byte_limit_allows_for_framing() {
    let sent = || Script::new(Some(Limit::Bytes(4_100)), None).send(0..4).send(4..5);
    sent().list(QUEUE, 1..5).passes();
    sent().list(QUEUE, 2..5).passes();
    sent().list(QUEUE, 4..5).fails("was removed");
    sent().list(QUEUE, 0..5).fails("is still queued");
}

#[test]
fn a_batch_is_not_rejected_for_its_size() {
    let rejected =
        |kind: &str| Script::new(Some(Limit::Bytes(4_000)), None).send(0..9).rejected(kind);
    rejected("UNAVAILABLE").passes();
    rejected("THROTTLED").fails("rejected a batch of 9 messages");
}

#[test]
fn removed_messages_reach_the_dead_letter_queue_also_after_unknown_outcomes() {
    let sent = || Script::new(Some(Limit::Length(2)), Some(DEAD)).send(0..4);
    sent().list(QUEUE, 2..4).list(DEAD, 0..2).passes();
    sent().list(QUEUE, 3..4).list(DEAD, 0..3).fails("was removed");
    sent().send(4..5).unknown().list(QUEUE, 3..5).list(DEAD, 0..2).fails("nor in dead-letters");
}

#[test]
fn deleting_a_queue_drops_its_messages_but_not_its_dead_letters() {
    let rejected = || Script::new(None, Some(DEAD)).send(0..4).settle(0..2, true);
    let delete = || LedgerCall::Delete { queue: QUEUE.into() };
    rejected().done(delete()).list(DEAD, 0..2).passes();
    rejected().unknown().done(delete()).list(DEAD, 0..0).passes();
    rejected().done(delete()).list(DEAD, 0..1).fails("was rejected but never reached");
}

#[test]
fn a_publish_follows_every_binding_acknowledged_before_it() {
    let bind = || LedgerCall::Bind { key: "k".into(), queue: QUEUE.into() };
    let publish = |key: &str| LedgerCall::Publish { key: key.into(), message: name(0), node: 1 };
    let script = || Script::new(None, None);
    script().done(bind()).done(publish("k")).list(QUEUE, 0..1).passes();
    script().done(bind()).done(publish("other")).passes();
    script().done(bind()).unknown().done(publish("k")).passes();
    script().done(bind()).done(publish("k")).unknown().passes();
    script().done(publish("k")).done(bind()).passes();
    script().done(bind()).done(publish("k")).fails("(ledger-publish)");
}

#[test]
fn an_acknowledged_record_is_kept_even_without_an_offset() {
    for offset in [None, Some(0)] {
        let call = || LedgerCall::Append { topic: "topic".into(), message: name(0) };
        let appended = || Script::new(None, None).op(call(), OpResponse::Produced { offset });
        appended().list("topic", 0..1).passes();
        appended().list("topic", 0..0).fails("(ledger-append)");
    }
}

#[test]
fn a_rejected_send_keeps_both_bounds() {
    let sent = || Script::new(Some(Limit::Length(3)), None).send(0..4);
    let rejected = || sent().send(4..6).rejected("UNAVAILABLE");
    rejected().list(QUEUE, 1..4).passes();
    rejected().list(QUEUE, 2..4).fails("was removed");
    rejected().list(QUEUE, 0..4).fails("is still queued");
}

#[test]
fn an_unknown_send_explains_only_the_capacity_that_it_needs() {
    for limit in [Limit::Length(3), Limit::Bytes(3_500)] {
        let sent = || Script::new(Some(limit), None).send(1..4).send(0..1).unknown();
        sent().list(QUEUE, 1..4).passes();
        sent().list(QUEUE, 2..4).passes();
        sent().list(QUEUE, 3..4).fails("was removed");
        // A send that got no response may be stored after later sends.
        sent().send(4..7).list(QUEUE, 5..7).passes();
        sent().send(4..7).list(QUEUE, 6..7).fails("was removed");
    }
}

#[test]
fn unknown_leases_disable_the_bounds_but_not_the_settlement_check() {
    let received = || {
        let settled = Script::new(Some(Limit::Length(3)), None).send(0..3).settle(0..1, false);
        settled.done(LedgerCall::Receive { queue: QUEUE.into() }).unknown()
    };
    received().send(3..6).list(QUEUE, 1..6).passes();
    received().list(QUEUE, 0..3).fails("is still listed");
}

#[test]
fn no_message_is_listed_twice() {
    let sent = || Script::new(Some(Limit::Length(2)), Some(DEAD)).send(0..3);
    for queue in [QUEUE, DEAD, "topic"] {
        let twice = OpResponse::Messages(vec![name(1), name(2), name(1)]);
        sent().op(LedgerCall::List { name: queue.into() }, twice).fails("more than once");
    }
    sent().list(QUEUE, 1..3).list(DEAD, 0..2).fails("both queued and dead-lettered");
    sent().send(3..4).unknown().list(QUEUE, 1..3).list(DEAD, 0..2).passes();
}

#[test]
fn a_confirmed_settlement_removes_its_message() {
    let sent = || Script::new(None, Some(DEAD)).send(0..2);
    sent().settle(0..1, false).list(QUEUE, 0..2).fails("is still listed");
    sent().settle(0..1, false).list(QUEUE, 1..2).list(DEAD, 0..1).fails("is still listed");
    sent().unknown().settle(0..1, false).list(QUEUE, 0..2).fails("is still listed");
    sent().settle(0..1, true).list(QUEUE, 0..2).fails("was rejected but is still queued");
    sent().settle(0..1, false).unknown().list(QUEUE, 0..2).passes();
    let call = LedgerCall::Settle { queue: QUEUE.into(), messages: names(0..2), reject: false };
    sent().op(call, OpResponse::Messages(names(0..1))).list(QUEUE, 1..2).passes();
}

#[test]
fn a_restore_undoes_only_the_time_since_the_backup() {
    let restored = || {
        let backed_up = Script::new(None, None).send(1..2).done(LedgerCall::Backup);
        let restored = backed_up.send(0..1).settle(1..2, false).done(LedgerCall::Restore);
        restored.send(2..3).settle(0..1, false)
    };
    restored().list(QUEUE, 1..3).passes();
    restored().list(QUEUE, 1..2).fails("c1#2");
    restored().list(QUEUE, 2..3).fails("c1#1");
}
