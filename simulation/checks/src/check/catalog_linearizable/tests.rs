//! Tests with linearizable and non-linearizable histories of one topic.

use std::collections::BTreeMap;

use super::*;
use crate::history::{ClientId, OpId, OpRejection, Recorder};

/// Invocation time, return time, call and outcome.
type Line = (u64, u64, Call, Option<Outcome>);

fn check_history(lines: Vec<Line>) -> Result<(), Vec<u64>> {
    let recorder = Recorder::default();
    let mut ends: Vec<(u64, OpId, Outcome)> = Vec::new();
    for (invoked, returned, call, outcome) in lines {
        let op = recorder.invoke(invoked, ClientId(1), call);
        ends.extend(outcome.map(|outcome| (returned, op, outcome)));
    }
    for (at, op, outcome) in ends {
        recorder.complete(at, op, outcome);
    }
    let evidence = Evidence { history: recorder.history(), ..Evidence::default() };
    run(&evidence).map_err(|violation| violation.ops.iter().map(|op| op.0).collect())
}

fn map(settings: &[(&str, &str)]) -> BTreeMap<String, String> {
    settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn named(topic: &str) -> String {
    topic.to_owned()
}

fn create(partitions: u32) -> Call {
    Call::CreateTopic { topic: named("t"), partitions, settings: map(&[]) }
}

fn delete() -> Call {
    Call::DeleteTopic { topic: named("t") }
}

fn describe_topic() -> Call {
    Call::DescribeTopic { topic: named("t") }
}

fn alter(value: &str) -> Call {
    Call::AlterTopic { topic: named("t"), settings: map(&[("k", value)]) }
}

fn topic(id: u64, partitions: u32, settings: &[(&str, &str)]) -> Option<Outcome> {
    Some(Outcome::Ok(OpResponse::Topic { id, partitions, settings: map(settings) }))
}

fn done() -> Option<Outcome> {
    Some(Outcome::Ok(OpResponse::Done))
}

fn unknown() -> Option<Outcome> {
    Some(Outcome::Unknown("connection lost".to_owned()))
}

fn rejected(kind: &str) -> Option<Outcome> {
    Some(Outcome::Rejected(OpRejection { kind: kind.to_owned(), text: String::new() }))
}

#[test]
fn a_topic_lifecycle_is_linearizable() {
    let more = Call::AddPartitions { topic: named("t"), partitions: 3 };
    let all = Some(Outcome::Ok(OpResponse::Settings(map(&[("k", "b"), ("l", "0")]))));
    let lines = vec![
        (0, 1, describe_topic(), rejected("NOT_FOUND")),
        (2, 3, create(2), topic(5, 2, &[])),
        (2, 9, create(2), rejected("EXISTS")),
        (4, 5, describe_topic(), topic(5, 2, &[("k", "default"), ("l", "0")])),
        (6, 7, more, Some(Outcome::Ok(OpResponse::Partitions(3)))),
        (8, 9, alter("b"), all),
        (10, 11, describe_topic(), topic(5, 3, &[("k", "b"), ("l", "0")])),
        (12, 13, alter("c"), rejected("INVALID")),
        (14, 15, delete(), done()),
        (16, 17, alter("c"), rejected("NOT_FOUND")),
        (18, 19, create(1), topic(6, 1, &[("k", "default")])),
    ];
    assert_eq!(check_history(lines), Ok(()));
}

#[test]
fn stale_catalog_reads_are_detected() {
    let begin = || vec![(0, 1, create(1), topic(5, 1, &[]))];
    for stale in [
        vec![(2, 3, describe_topic(), rejected("NOT_FOUND"))],
        vec![(2, 3, delete(), done()), (4, 5, describe_topic(), topic(5, 1, &[]))],
        vec![(2, 3, delete(), done()), (4, 5, create(1), rejected("EXISTS"))],
        vec![
            (2, 3, alter("b"), unknown()),
            (4, 5, describe_topic(), topic(5, 1, &[("k", "b")])),
            (6, 7, describe_topic(), topic(5, 1, &[("k", "a")])),
        ],
        vec![(2, 3, describe_topic(), topic(5, 2, &[]))],
        vec![(2, 3, describe_topic(), topic(6, 1, &[]))],
        vec![(2, 3, delete(), done()), (4, 5, delete(), done())],
    ] {
        let mut lines = begin();
        let last = (lines.len() + stale.len() - 1) as u64;
        lines.extend(stale);
        let found = check_history(lines.clone()).expect_err(&format!("{lines:?}"));
        assert!(found.contains(&last), "{found:?} of {lines:?}");
    }
}

#[test]
fn an_unknown_outcome_may_take_effect_late_or_never() {
    let begin = || vec![(0, 1, create(1), topic(5, 1, &[])), (2, 3, delete(), unknown())];
    for end in [
        vec![
            (4, 5, describe_topic(), topic(5, 1, &[])),
            (6, 7, describe_topic(), rejected("NOT_FOUND")),
        ],
        vec![(4, 5, describe_topic(), topic(5, 1, &[])), (6, 7, delete(), done())],
        vec![(4, 5, create(1), None), (6, 7, describe_topic(), topic(9, 1, &[]))],
        vec![(4, 5, delete(), done()), (6, 7, describe_topic(), rejected("NOT_FOUND"))],
    ] {
        let mut lines = begin();
        lines.extend(end);
        assert_eq!(check_history(lines.clone()), Ok(()), "{lines:?}");
    }
    let mut twice = begin();
    twice.extend([
        (4, 5, create(1), topic(6, 1, &[])),
        (6, 7, describe_topic(), rejected("NOT_FOUND")),
    ]);
    assert!(check_history(twice).is_err());
}

#[test]
fn concurrent_deletions_may_both_succeed() {
    let begin = (0, 1, create(1), topic(5, 1, &[]));
    let lines = vec![begin.clone(), (2, 6, delete(), done()), (3, 5, delete(), done())];
    assert_eq!(check_history(lines), Ok(()));
    let lines = vec![
        begin,
        (2, 6, delete(), done()),
        (3, 5, delete(), done()),
        (7, 8, describe_topic(), topic(5, 1, &[])),
    ];
    assert!(check_history(lines).is_err());
}

#[test]
fn topic_ids_are_not_reused() {
    let again = vec![
        (0, 1, create(1), topic(5, 1, &[])),
        (2, 3, delete(), done()),
        (4, 5, create(1), topic(5, 1, &[])),
    ];
    assert!(check_history(again).is_err());
    let other = Call::CreateTopic { topic: named("u"), partitions: 1, settings: map(&[]) };
    let two = vec![(0, 1, create(1), topic(5, 1, &[])), (2, 3, other, topic(5, 1, &[]))];
    assert_eq!(check_history(two), Err(vec![0, 1]));
}
