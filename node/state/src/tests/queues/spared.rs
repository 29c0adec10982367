//! The limits of a policy spare the messages that a queue held when a client declared it.

use kontiki_storage::id::Offset;

use super::{Fixture, QUEUE};
use crate::queue::{Action, Attributes, LimitScope, Overflow, QueueSettings, read};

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

#[test]
fn a_new_limit_does_not_extend_the_other_one_to_all_messages() {
    let own = QueueSettings { is_adopted: true, ..QueueSettings::default() };
    let both = |length, bytes_max| QueueSettings { bytes_max, ..at_most(length, &own) };
    for (first, second) in [(both(2, -1), both(2, 1 << 30)), (both(-1, 1), both(1_000, 1))] {
        let mut fixture = adopted(QueueSettings::default(), first);
        fixture.alter(second);
        fixture.send(3);
        pass(&mut fixture, 0);
        assert_eq!(drain(&mut fixture)[..5], [0, 1, 2, 3, 4]);
    }
    // The new limit itself counts and drops all messages.
    let mut fixture = adopted(QueueSettings::default(), both(-1, 1 << 30));
    fixture.alter(both(3, 1 << 30));
    fixture.send(1);
    pass(&mut fixture, 0);
    assert_eq!(drain(&mut fixture), [3, 4, 5]);
}

#[test]
fn messages_that_are_dropped_behind_spared_ones_leave_no_rows() {
    let plain = QueueSettings::default();
    for own in [
        QueueSettings { fifo: true, ..plain.clone() },
        QueueSettings { fair_groups: true, ..plain.clone() },
        plain,
    ] {
        let expiring = QueueSettings { time_to_live_ms: 1_000, ..own.clone() };
        for policy in [at_most(2, &own), expiring] {
            let mut fixture = adopted(own.clone(), policy.clone());
            fixture.send(2_000);
            pass(&mut fixture, 1_000);
            fixture.send(2);
            assert!(fixture.state().message_rows <= 7, "{policy:?}: {:?}", fixture.state());
            fixture.shard.write();
            let (shard, state) = (&fixture.shard, fixture.state());
            let read =
                |at| read::message_state(&shard.rows, shard.space, QUEUE, &state, Offset(at));
            let stored = (0..2_007).filter(|at| read(*at).unwrap().is_some());
            let expected = [0, 1, 2, 3, 4, 2_005, 2_006];
            assert_eq!(Vec::from_iter(stored), expected, "{policy:?}");
            assert_eq!(drain(&mut fixture), expected, "{policy:?}");
        }
    }
}

#[test]
fn a_message_with_a_row_is_delivered_from_among_dropped_ones() {
    let own = QueueSettings { fair_groups: true, priority_max: 5, ..QueueSettings::default() };
    let mut fixture = adopted(own.clone(), at_most(1, &own));
    fixture.send(2);
    fixture.send_with(Attributes { priority: 3, ..Attributes::default() }).unwrap();
    let leased = fixture.receive(1);
    fixture.send(3);
    fixture.alter(QueueSettings { is_adopted: true, ..at_most(9, &own) });
    fixture.settle(&leased[0], Action::Release { delay_ms: Some(10), failed: true });
    pass(&mut fixture, 10);
    assert_eq!(drain(&mut fixture), [0, 1, 2, 3, 4, 7, 10]);
}

#[test]
fn later_messages_follow_a_time_to_live_that_is_raised_or_removed() {
    let policy = |time_to_live_ms| QueueSettings {
        time_to_live_ms,
        is_adopted: true,
        ..QueueSettings::default()
    };
    for (time_to_live_ms, left) in [(3_000, [3, 2, 0]), (-1, [3, 2, 2])] {
        for keeps_spared in [true, false] {
            let mut fixture = adopted(QueueSettings::default(), policy(1_000));
            fixture.send(2);
            let own = Attributes { time_to_live_ms: Some(2_000), ..Attributes::default() };
            fixture.send_with(own).unwrap();
            for grant in fixture.receive(6) {
                let stays = keeps_spared || grant.offset.0 == 5;
                fixture.settle(&grant, if stays { FAIL } else { Action::Acknowledge });
            }
            fixture.alter(policy(time_to_live_ms));
            for left in left {
                pass(&mut fixture, 1_000);
                assert_eq!(fixture.state().unsettled, left + 5 * u64::from(keeps_spared));
            }
        }
    }
}

#[test]
fn a_full_queue_keeps_the_messages_that_a_grace_period_holds() {
    let policy = at_most(10, &QueueSettings { time_to_live_ms: 60_000, ..Default::default() });
    let mut old = adopted(QueueSettings::default(), policy);
    old.send(10);
    let mut fixture = old.restored_late(true);
    pass(&mut fixture, 0);
    fixture.send(11);
    let state = fixture.state();
    assert_eq!((state.grace.held, state.unsettled, state.totals.dropped), (10, 15, 1));
}
