//! The limits of a policy spare the messages that a queue held when a client declared it.

use super::Fixture;
use crate::queue::{Action, Attributes, LimitScope, Overflow, QueueSettings};

const FAIL: Action = Action::Release { delay_ms: Some(0), failed: true };

/// Returns a queue with five messages, of which the first is leased, and then with `policy`.
fn adopted(own: QueueSettings, policy: QueueSettings) -> Fixture {
    let mut fixture = Fixture::new(own);
    fixture.reload = true;
    fixture.send(5);
    let leased = fixture.receive(1);
    fixture.alter(QueueSettings { is_adopted: true, ..policy });
    fixture.settle(&leased[0], FAIL);
    pass(&mut fixture, 0);
    fixture
}

fn pass(fixture: &mut Fixture, milliseconds: i64) {
    fixture.advance(milliseconds);
    while fixture.tick() {}
}

/// Acknowledges all available messages, and returns their offsets.
fn drain(fixture: &mut Fixture) -> Vec<u64> {
    let mut offsets = Vec::new();
    while let Some(grant) = fixture.receive(1).pop() {
        offsets.push(grant.offset.0);
        fixture.settle(&grant, Action::Acknowledge);
    }
    offsets.sort_unstable();
    offsets
}

fn at_most(length_max: i64, own: &QueueSettings) -> QueueSettings {
    let (overflow, limit_scope) = (Overflow::DropHead, LimitScope::Ready);
    QueueSettings { length_max, overflow, limit_scope, ..own.clone() }
}

#[test]
fn only_later_messages_are_dropped_for_the_length() {
    let plain = QueueSettings::default();
    for own in [
        QueueSettings { fifo: true, ..plain.clone() },
        QueueSettings { priority_max: 5, ..plain.clone() },
        QueueSettings { fair_groups: true, ..plain.clone() },
        plain,
    ] {
        let mut fixture = adopted(own.clone(), at_most(2, &own));
        fixture.send(3);
        let attributes = Attributes { priority: 3, group: Some(1), ..Attributes::default() };
        fixture.send_with(attributes).unwrap();
        pass(&mut fixture, 0);
        assert_eq!(drain(&mut fixture), [0, 1, 2, 3, 4, 7, 8], "{own:?}");
        assert_eq!(fixture.state().spared, None);
        fixture.send(3);
        assert_eq!(drain(&mut fixture), [10, 11], "{own:?}");
    }
}

#[test]
fn only_later_messages_are_dropped_for_the_size() {
    let own = QueueSettings::default();
    let mut fixture = adopted(own.clone(), QueueSettings { bytes_max: 1, ..at_most(-1, &own) });
    fixture.send(3);
    pass(&mut fixture, 0);
    assert_eq!(drain(&mut fixture), [0, 1, 2, 3, 4]);
}

#[test]
fn a_later_message_that_returns_can_be_dropped() {
    let own = QueueSettings::default();
    let mut fixture = adopted(own.clone(), at_most(1, &own));
    fixture.send(1);
    let leased = fixture.receive(6);
    fixture.send(2);
    for grant in &leased {
        fixture.settle(grant, FAIL);
    }
    pass(&mut fixture, 0);
    assert_eq!(drain(&mut fixture), [0, 1, 2, 3, 4, 7]);
}

#[test]
fn earlier_messages_keep_their_time_to_live() {
    let own = QueueSettings { time_to_live_ms: 60_000, ..QueueSettings::default() };
    for time_to_live_ms in [0, 1_000] {
        let mut fixture = adopted(own.clone(), QueueSettings { time_to_live_ms, ..own.clone() });
        fixture.send(2);
        pass(&mut fixture, 1_000);
        assert_eq!((fixture.state().unsettled, fixture.state().totals.dropped), (5, 2));
        pass(&mut fixture, 59_000);
        assert_eq!((fixture.state().unsettled, fixture.state().spared), (0, None));
    }
}

#[test]
fn earlier_messages_keep_their_attempts() {
    let own = QueueSettings::default();
    let mut fixture = adopted(own.clone(), QueueSettings { attempts_max: 1, ..own });
    fixture.send(1);
    for grant in fixture.receive(6) {
        fixture.settle(&grant, FAIL);
    }
    assert_eq!(drain(&mut fixture), [0, 1, 2, 3, 4]);
}

#[test]
fn only_a_limit_that_is_lowered_afterwards_applies_to_all_messages() {
    let own = QueueSettings { is_adopted: true, ..QueueSettings::default() };
    let policy =
        |length, time_to_live_ms| QueueSettings { time_to_live_ms, ..at_most(length, &own) };
    let mut fixture = adopted(QueueSettings::default(), policy(2, 1_000));
    for (settings, left) in [(policy(4, 2_000), 5), (policy(3, 2_000), 3), (policy(3, 1_500), 0)] {
        fixture.alter(settings);
        pass(&mut fixture, 5_000);
        assert_eq!(fixture.state().unsettled, left);
    }
}
