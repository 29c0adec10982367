//! Tests of the failure history of messages and of retry policies per error class.

use super::{Fixture, QUEUE, reason};
use crate::queue::{
    ATTEMPTS_KEPT, Action, Backoff, Command, FailureKind, FailureReport, QueueSettings, Retry,
    SettleOutcome, Settlement, Transfer, read,
};

const FAIL: Action = Action::Release { delay_ms: None, failed: true };

fn dead_lettered() -> QueueSettings {
    QueueSettings { dead_letter: Some("dead".to_owned()), ..QueueSettings::default() }
}

fn outbox_transfers(fixture: &mut Fixture) -> Vec<Transfer> {
    fixture.shard.write();
    let (rows, space, state) = (&fixture.shard.rows, fixture.shard.space, fixture.state());
    let outbox = read::outbox(rows, space, QUEUE, &state, 100).unwrap();
    outbox.into_iter().map(|(_, outgoing)| outgoing.transfer).collect()
}

#[test]
fn failures_are_recorded_until_the_message_is_removed() {
    let mut fixture = Fixture::new(dead_lettered());
    fixture.send(2);
    let grants = fixture.receive(2);
    assert_eq!(fixture.fail(&grants[0], "timeout", "no answer from billing"), SettleOutcome::Done);
    let redelivered = fixture.receive(1);
    fixture.advance(30_000);
    fixture.tick();
    let redelivered = [fixture.receive(1), redelivered].concat();
    fixture.settle_with(&redelivered[0], Action::Reject, vec![reason("", "")]).unwrap();
    let history = fixture.history(0).unwrap();
    let actual = history.attempts.iter();
    let actual: Vec<_> = actual.map(|one| (one.at_ms, one.kind, one.class.as_str())).collect();
    let expected = [
        (1_000, FailureKind::Released, "timeout"),
        (31_000, FailureKind::LeaseExpired, ""),
        (31_000, FailureKind::Rejected, ""),
    ];
    assert_eq!(actual, expected);
    // The history keeps the last non-empty error text.
    assert_eq!(history.error, "no answer from billing");
    assert_eq!(outbox_transfers(&mut fixture), [Transfer::Rejected]);
    // Acknowledging the other message deletes its failure history.
    assert!(fixture.history(1).is_some());
    let other = fixture.receive(1);
    assert_eq!(fixture.settle(&other[0], Action::Acknowledge), SettleOutcome::Done);
    assert_eq!(fixture.history(1), None);
    let through = Command::Transferred { queue: QUEUE, through: 0, dropped: None, parked: None };
    fixture.apply(through, &[]).unwrap();
    assert_eq!(fixture.history(0), None);
}

#[test]
fn history_is_recorded_only_for_failures_with_a_dead_letter_queue() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(1);
    let grants = fixture.receive(1);
    fixture.fail(&grants[0], "timeout", "no answer");
    assert_eq!(fixture.history(0), None);
    // A release with `failed: false` adds nothing to the message's failure history, even if the
    // queue has a dead-letter queue.
    let mut fixture = Fixture::new(dead_lettered());
    fixture.send(1);
    let grants = fixture.receive(1);
    fixture.settle(&grants[0], Action::Release { delay_ms: None, failed: false });
    assert_eq!(fixture.history(0), None);
}

#[test]
fn the_latest_attempts_are_kept() {
    let mut fixture = Fixture::new(dead_lettered());
    fixture.send(1);
    let count = u32::try_from(ATTEMPTS_KEPT).unwrap() + 3;
    for _ in 0..count {
        fixture.advance(1);
        let grants = fixture.receive(1);
        fixture.fail(&grants[0], &"c".repeat(64), &"e".repeat(1_024));
    }
    let history = fixture.history(0).unwrap();
    assert_eq!(history.attempts.len(), ATTEMPTS_KEPT);
    assert_eq!(history.attempts[0].at_ms, 1_004);
    fixture.shard.write();
    let rows = fixture.shard.rows.all();
    let (_, row) = rows.iter().find(|(key, _)| key[8] == 45).unwrap();
    assert!(row.len() < 2_560, "{} bytes, more than documented", row.len());
}

#[test]
fn each_error_class_has_its_own_retry_policy() {
    let slow = Backoff { base_ms: 60_000, ..Backoff::default() };
    let classes =
        [("slow", Retry::Backoff(slow)), ("poison", Retry::Reject), ("last", Retry::Never)];
    let settings = QueueSettings {
        backoff: Backoff { base_ms: 100, ..Backoff::default() },
        backoff_classes: classes.map(|(name, retry)| (name.to_owned(), retry)).into(),
        ..dead_lettered()
    };
    let mut fixture = Fixture::new(settings);
    fixture.send(5);
    let grants = fixture.receive(5);
    fixture.fail(&grants[0], "slow", "");
    fixture.fail(&grants[1], "poison", "");
    fixture.fail(&grants[2], "last", "");
    fixture.fail(&grants[3], "unknown", "");
    // A delay that the consumer requests overrides the retry backoff configured for this class of
    // error.
    let explicit_delay = Action::Release { delay_ms: Some(7), failed: true };
    fixture.settle_with(&grants[4], explicit_delay, vec![reason("slow", "")]).unwrap();
    assert_eq!(outbox_transfers(&mut fixture), [Transfer::Rejected, Transfer::AttemptsExhausted]);
    for (wait, offset) in [(7, 4), (93, 3), (59_900, 0)] {
        fixture.advance(wait - 1);
        fixture.tick();
        assert_eq!(fixture.offsets(9), [0; 0], "{offset} was delivered too early");
        fixture.advance(1);
        fixture.tick();
        let grants = fixture.receive(9);
        assert_eq!(grants.iter().map(|grant| grant.offset.0).collect::<Vec<_>>(), [offset]);
        fixture.settle(&grants[0], Action::Acknowledge);
    }
}

#[test]
fn an_invalid_failure_report_rejects_the_whole_command() {
    let mut fixture = Fixture::new(dead_lettered());
    fixture.send(1);
    let grants = fixture.receive(1);
    let mut rejection = |action, reasons| {
        let rejection = fixture.settle_with(&grants[0], action, reasons).unwrap_err();
        assert_eq!(fixture.state().leased, 1);
        rejection.to_string()
    };
    let released = Action::Release { delay_ms: None, failed: false };
    assert!(rejection(released, vec![reason("a", "")]).contains("indexes of failed settlements"));
    assert!(
        rejection(Action::Acknowledge, vec![reason("a", "")])
            .contains("indexes of failed settlements")
    );
    assert!(rejection(FAIL, vec![reason("a", ""); 2]).contains("indexes of failed settlements"));
    assert!(rejection(FAIL, vec![reason("a b", "")]).contains("error_class"));
    let long = rejection(FAIL, vec![reason("", &"x".repeat(1_025))]);
    assert!(long.contains("error is 1025 bytes, expected at most 1024 bytes"), "{long}");
}

#[test]
fn one_failure_report_can_cover_several_messages() {
    let mut fixture = Fixture::new(dead_lettered());
    fixture.send(6);
    let grants = fixture.receive(6);
    let actions = [Action::Acknowledge, FAIL, FAIL, Action::Reject, FAIL, FAIL];
    let settlements = grants.iter().zip(actions).map(|(grant, action)| Settlement {
        offset: grant.offset,
        lease: grant.lease,
        action,
    });
    let report = |first, count, class| FailureReport { first, count, ..reason(class, "") };
    let reasons = vec![report(1, 2, "a"), report(3, 1, "b"), report(5, 1, "c")];
    let settlements = settlements.collect();
    fixture.apply(Command::Settle { queue: QUEUE, settlements, reasons }, &[]).unwrap();
    let mut class = |offset| fixture.history(offset).unwrap().attempts[0].class.clone();
    let actual: Vec<String> = (1..6).map(&mut class).collect();
    assert_eq!(actual, ["a", "a", "b", "", "c"]);
}
