//! Tests of retention, time to live, and dead letters whose dead-letter queue was removed.

use kontiki_storage::id::{Offset, PartitionId};

use super::{Fixture, QUEUE};
use crate::queue::{Action, Attributes, Backoff, Command, QueueSettings, Reply};

fn one_second_retention() -> QueueSettings {
    QueueSettings {
        retention_ms: 1_000,
        dead_letter: Some("dead".to_owned()),
        ..QueueSettings::default()
    }
}

#[test]
fn retention_drops_messages_in_every_unleased_state() {
    let settings = QueueSettings { priority_max: 5, ..one_second_retention() };
    let mut fixture = Fixture::new(settings);
    fixture.send(3);
    fixture.send_with(Attributes { priority: 5, ..Attributes::default() }).unwrap();
    fixture.send_with(Attributes { delay_ms: Some(999), ..Attributes::default() }).unwrap();
    let grants = fixture.receive(2);
    fixture.settle(&grants[0], Action::Release { delay_ms: None, failed: true });
    fixture.advance(500);
    fixture.send(1);
    fixture.advance(499);
    assert!(!fixture.tick());
    assert_eq!(fixture.state().totals.dropped, 0);
    fixture.advance(1);
    assert!(!fixture.tick());
    let state = fixture.state();
    // A leased message is not dropped until it is released.
    assert_eq!((state.unsettled, state.totals.dropped, state.moving()), (2, 4, 0), "{state:?}");
    assert_eq!(fixture.batches(), 2);
    fixture.settle(&grants[1], Action::Release { delay_ms: Some(10), failed: true });
    assert_eq!((fixture.state().unsettled, fixture.state().totals.dropped), (1, 5));
    assert_eq!(fixture.offsets(9), [5]);
}

#[test]
fn expired_messages_are_not_delivered_even_before_a_tick() {
    let mut fixture = Fixture::new(one_second_retention());
    fixture.send(2);
    fixture.advance(1_000);
    fixture.send(1);
    assert_eq!(fixture.offsets(9), [2]);
    assert_eq!((fixture.state().totals.dropped, fixture.state().moving()), (2, 0));
}

#[test]
fn a_message_is_dead_lettered_if_its_ttl_ends_before_its_retention() {
    let short = QueueSettings { time_to_live_ms: 400, ..one_second_retention() };
    let mut fixture = Fixture::new(short.clone());
    fixture.send(1);
    let own = Attributes { time_to_live_ms: Some(2_000), ..Attributes::default() };
    fixture.send_with(own).unwrap();
    // Both the TTL and the retention have passed by the next tick.
    fixture.advance(5_000);
    fixture.tick();
    assert_eq!((fixture.state().totals.dropped, fixture.state().moving()), (0, 2));
    let long = QueueSettings { time_to_live_ms: 1_500, ..short };
    let mut fixture = Fixture::new(long);
    fixture.send(1);
    fixture.send_with(own).unwrap();
    fixture.advance(5_000);
    fixture.tick();
    assert_eq!((fixture.state().totals.dropped, fixture.state().moving()), (2, 0));
}

#[test]
fn a_delay_beyond_the_retention_is_rejected() {
    let mut fixture = Fixture::new(one_second_retention());
    let at = Some(fixture.now() + 1_000);
    let late = [
        Attributes { delay_ms: Some(1_000), ..Attributes::default() },
        Attributes { deliver_at_ms: at, ..Attributes::default() },
    ];
    for late in late {
        let message = fixture.send_with(late).unwrap_err().to_string();
        assert!(
            message.contains("the delay of a message is 1000, expected less than 1000"),
            "{message}"
        );
    }
}

#[test]
fn a_delay_beyond_the_ttl_is_rejected() {
    let with_ttl = QueueSettings { time_to_live_ms: 1_000, ..QueueSettings::default() };
    let with_delay = QueueSettings { delay_ms: 1_000, ..QueueSettings::default() };
    let now = Fixture::new(QueueSettings::default()).now();
    let own = Attributes::default;
    let late = [
        (&with_ttl, Attributes { delay_ms: Some(1_000), ..own() }),
        (&with_ttl, Attributes { deliver_at_ms: Some(now + 1_000), ..own() }),
        (&with_delay, Attributes { time_to_live_ms: Some(1_000), ..own() }),
        (&with_delay, Attributes { expires_at_ms: Some(now + 1_000), ..own() }),
    ];
    for (settings, late) in late {
        let mut fixture = Fixture::new(settings.clone());
        let message = fixture.send_with(late).unwrap_err().to_string();
        let expected = "the delay of a message is 1000, expected less than 1000: it would expire \
                        before it is delivered";
        assert!(message.contains(expected), "{message}");
        assert_eq!(fixture.state().unsettled, 0);
    }
    let mut fixture = Fixture::new(with_delay);
    let soon = Attributes { delay_ms: Some(0), time_to_live_ms: Some(5), ..own() };
    fixture.send_with(soon).unwrap();
    fixture.send_with(Attributes { time_to_live_ms: Some(1_001), ..own() }).unwrap();
    assert_eq!(fixture.offsets(9), [0]);
    fixture.advance(1_000);
    fixture.tick();
    assert_eq!(fixture.offsets(9), [1]);
}

/// Processes the queue's timers until none is due.
fn tick_until_idle(fixture: &mut Fixture) {
    for _ in 0..100 {
        if !fixture.tick() {
            assert!(fixture.state().due_ms.is_none_or(|due| due > fixture.now()));
            return;
        }
    }
    panic!("ticks do not terminate: {:?}", fixture.state());
}

#[test]
fn messages_blocked_by_their_group_expire_without_a_receive() {
    let settings = QueueSettings { fifo: true, time_to_live_ms: 1_000, ..one_second_retention() };
    let settings = QueueSettings { retention_ms: -1, lease_ms: 9_000, ..settings };
    let mut fixture = Fixture::new(settings);
    fixture.reload = true;
    for group in [1, 1, 2, 1] {
        fixture.send_with(Attributes { group: Some(group), ..Attributes::default() }).unwrap();
    }
    let leased = fixture.receive(1);
    // FIFO group 1 has a leased message, so the group's other messages are not delivered.
    assert_eq!(fixture.offsets(9), [2]);
    fixture.advance(999);
    tick_until_idle(&mut fixture);
    assert_eq!((fixture.state().counts().available, fixture.state().moving()), (2, 0));
    fixture.advance(1);
    tick_until_idle(&mut fixture);
    assert_eq!((fixture.state().counts().available, fixture.state().moving()), (0, 2));
    // Once the leased message is acknowledged, the next message of its FIFO group can be delivered.
    fixture.send_with(Attributes { group: Some(1), ..Attributes::default() }).unwrap();
    fixture.settle(&leased[0], Action::Acknowledge);
    assert_eq!(fixture.offsets(9), [4]);
}

#[test]
fn a_ttl_set_later_expires_delayed_fifo_messages() {
    let delayed = QueueSettings { fifo: true, delay_ms: 600_000, ..QueueSettings::default() };
    let mut fixture = Fixture::new(delayed.clone());
    fixture.send(3);
    fixture.advance(1_000);
    fixture.send(1);
    fixture.alter(QueueSettings { delay_ms: 0, time_to_live_ms: 60_000, ..delayed });
    fixture.send(1);
    fixture.advance(58_999);
    tick_until_idle(&mut fixture);
    assert_eq!(fixture.state().totals.dropped, 0);
    fixture.advance(1);
    tick_until_idle(&mut fixture);
    assert_eq!((fixture.state().totals.dropped, fixture.state().unsettled), (3, 2));
    fixture.advance(1_000);
    tick_until_idle(&mut fixture);
    assert_eq!((fixture.state().totals.dropped, fixture.batches()), (5, 0));
}

#[test]
fn a_retention_set_later_applies_to_existing_messages() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(300);
    fixture.advance(2_000);
    fixture.send(1);
    fixture.alter(one_second_retention());
    while fixture.tick() {}
    assert_eq!(fixture.state().totals.dropped, 300);
    // After the retention limit is removed again, the remaining message no longer expires.
    fixture.alter(QueueSettings::default());
    fixture.advance(9_000);
    while fixture.tick() {}
    assert_eq!(fixture.offsets(9), [300]);
}

#[test]
fn removing_the_dead_letter_queue_keeps_pending_dead_letters() {
    let mut fixture = Fixture::new(one_second_retention());
    fixture.create(PartitionId(8), QueueSettings::default());
    fixture.send(5);
    for grant in fixture.receive(3) {
        fixture.settle(&grant, Action::Reject);
    }
    let (offsets, target) = (vec![Offset(3)], "other".to_owned());
    fixture.apply(Command::Divert { queue: QUEUE, offsets, target }, &[]).unwrap();
    assert_eq!(fixture.state().moving(), 4);
    fixture.alter(QueueSettings::default());
    assert!(fixture.state().due_ms.is_some(), "no tick is scheduled");
    while fixture.tick() {}
    let state = fixture.state();
    assert_eq!((state.moving(), state.kept.messages, state.totals.moved), (1, 3, 0), "{state:?}");
    let transferred =
        Command::Transferred { queue: QUEUE, through: 3, dropped: None, parked: None };
    let reply = fixture.apply(transferred, &[]).unwrap();
    assert_eq!(reply, Reply::Transferred { removed: 1 });
    assert_eq!((fixture.state().unsettled, fixture.state().totals.moved), (1, 1));
    assert!(fixture.history(0).is_some(), "a kept message shows why it failed");
}

#[test]
fn dead_letters_behind_a_transfer_are_kept_after_it() {
    let mut fixture = Fixture::new(one_second_retention());
    fixture.send(3);
    let (offsets, target) = (vec![Offset(0)], "other".to_owned());
    fixture.apply(Command::Divert { queue: QUEUE, offsets, target }, &[]).unwrap();
    for grant in fixture.receive(2) {
        fixture.settle(&grant, Action::Reject);
    }
    fixture.alter(QueueSettings::default());
    while fixture.tick() {}
    assert_eq!(fixture.state().moving(), 3);
    fixture
        .apply(Command::Transferred { queue: QUEUE, through: 0, dropped: None, parked: None }, &[])
        .unwrap();
    let state = fixture.state();
    assert_eq!((state.unsettled, state.totals.moved, state.kept.messages), (0, 1, 2), "{state:?}");
}

#[test]
fn a_message_whose_retention_ends_during_backoff_is_not_redelivered() {
    let backoff = Backoff { base_ms: 5_000, ..Backoff::default() };
    let mut fixture = Fixture::new(QueueSettings { backoff, ..one_second_retention() });
    fixture.send(1);
    let grants = fixture.receive(1);
    fixture.settle(&grants[0], Action::Release { delay_ms: None, failed: true });
    fixture.advance(1_000);
    fixture.tick();
    let state = fixture.state();
    assert_eq!((state.unsettled, state.totals.dropped, state.scheduled), (0, 1, 0), "{state:?}");
    assert_eq!(fixture.history(0), None, "the failure history was not deleted");
}
