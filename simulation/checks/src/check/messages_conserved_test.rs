use std::ops::Range;

use super::super::Probe;
use super::super::queues::tests::{Sample, name};
use super::*;
use crate::history::Refusal;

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

    fn op(mut self, call: LedgerCall, answer: Answer) -> Self {
        self.0.op(Call::Ledger(call), answer);
        self
    }

    fn done(self, call: LedgerCall) -> Self {
        self.op(call, Answer::Done)
    }

    /// Replaces the outcome of the last operation.
    fn ending(mut self, outcome: Outcome) -> Self {
        self.0.0.history.ops.last_mut().unwrap().returned.as_mut().unwrap().1 = outcome;
        self
    }

    fn unknown(self) -> Self {
        self.ending(Outcome::Unknown(String::new()))
    }

    fn send(self, numbers: Range<u64>) -> Self {
        let messages = numbers.map(|number| (name(number), 1_000)).collect();
        self.done(LedgerCall::Send { queue: QUEUE.into(), messages })
    }

    fn settle(self, numbers: Range<u64>, reject: bool) -> Self {
        let messages = names(numbers);
        let answer = Answer::Messages(messages.clone());
        self.op(LedgerCall::Settle { queue: QUEUE.into(), messages, reject }, answer)
    }

    fn list(self, queue: &str, numbers: Range<u64>) -> Self {
        self.op(LedgerCall::List { name: queue.into() }, Answer::Messages(names(numbers)))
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
fn a_message_waits_or_is_settled() {
    let sent = || Script::new(None, None).send(0..3);
    sent().settle(0..1, false).list(QUEUE, 1..3).passes();
    sent().settle(0..1, false).unknown().list(QUEUE, 1..3).passes();
    sent().unknown().list(QUEUE, 0..0).passes();
    sent().list(QUEUE, 1..3).fails("c1#0, acknowledged for queue (ledger-send), is neither");
}

#[test]
fn a_limit_removes_the_same_messages_as_one_by_one() {
    let sent = || Script::new(Some(Limit::Length(3)), None).send(0..3).send(3..5);
    sent().list(QUEUE, 2..5).passes();
    sent().list(QUEUE, 3..5).fails("was removed");
    sent().list(QUEUE, 1..5).fails("still waits");
    sent().settle(2..3, false).send(5..6).list(QUEUE, 3..6).passes();
    sent().send(5..9).unknown().list(QUEUE, 6..9).passes();
}

#[test]
fn a_byte_limit_allows_for_framing() {
    let sent = || Script::new(Some(Limit::Bytes(4_100)), None).send(0..4).send(4..5);
    sent().list(QUEUE, 1..5).passes();
    sent().list(QUEUE, 2..5).passes();
    sent().list(QUEUE, 4..5).fails("was removed");
    sent().list(QUEUE, 0..5).fails("still waits");
}

#[test]
fn a_batch_is_not_refused_for_its_size() {
    let refused = |kind: &str| {
        let refusal = Refusal { kind: kind.to_owned(), text: String::new() };
        Script::new(Some(Limit::Bytes(4_000)), None).send(0..9).ending(Outcome::Refused(refusal))
    };
    refused("UNAVAILABLE").passes();
    refused("THROTTLED").fails("refused 9 messages");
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
    rejected().done(delete()).list(DEAD, 0..1).fails("was rejected and never reached");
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
fn only_an_election_excuses_a_record_that_only_the_leader_had() {
    let appended = |offset, election_at| {
        let call = LedgerCall::Append { topic: "topic".into(), message: name(0) };
        let mut script = Script::new(None, None).op(call, Answer::Produced { offset });
        let deed = Deed::Leads { term: 2 };
        script.0.0.probes.push(Probe { at: election_at, node: 1, shard: 1, replica: 1, deed });
        script
    };
    appended(None, 1_000).passes();
    appended(None, 9_000).fails("(ledger-append)");
    appended(Some(0), 1_000).fails("(ledger-append)");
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
