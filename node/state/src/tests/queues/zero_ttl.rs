//! Tests of a time to live of 0, set on the queue or on the message.

use super::*;
use crate::queue::{ConsumerChange, ConsumerRow};

fn fixtures() -> [Fixture; 2] {
    let mut queue_ttl =
        Fixture::new(QueueSettings { time_to_live_ms: 0, ..QueueSettings::default() });
    queue_ttl.send(1);
    let mut message_ttl = Fixture::new(QueueSettings::default());
    message_ttl
        .send_with(Attributes { time_to_live_ms: Some(0), ..Attributes::default() })
        .unwrap();
    [queue_ttl, message_ttl]
}

fn attach(fixture: &mut Fixture, key: u64) {
    let row = ConsumerRow { id: key.to_string(), gateway: Some(9), ..ConsumerRow::default() };
    let change = ConsumerChange::Attach { key, row, replaces: None };
    fixture.apply(Command::Consumers { queue: QUEUE, change }, &[]).unwrap();
}

#[test]
fn only_a_consumer_that_was_attached_in_time_keeps_the_message_deliverable() {
    for mut fixture in fixtures() {
        attach(&mut fixture, 1);
        fixture
            .send_with(Attributes { time_to_live_ms: Some(0), ..Attributes::default() })
            .unwrap();
        attach(&mut fixture, 3);
        assert_eq!(fixture.offsets(2), [1]);
        assert_eq!(fixture.state().totals.dropped, 1);
    }
}

#[test]
fn a_consumer_that_attaches_during_the_delay_receives_the_message() {
    let mut fixture =
        Fixture::new(QueueSettings { time_to_live_ms: 0, ..QueueSettings::default() });
    let delayed = Attributes { delay_ms: Some(50), ttl_after_delay: true, ..Attributes::default() };
    fixture.send_with(delayed).unwrap();
    attach(&mut fixture, 1);
    fixture.advance(50);
    fixture.tick();
    assert_eq!(fixture.offsets(1), [0]);
}

#[test]
fn a_waiting_consumer_receives_the_message_once() {
    for mut fixture in fixtures() {
        fixture.tick();
        let grant = fixture.receive(1)[0];
        fixture.settle(&grant, Action::Release { delay_ms: None, failed: false });
        assert_eq!((fixture.state().unsettled, fixture.state().totals.dropped), (0, 1));
    }
}

#[test]
fn a_polling_consumer_does_not_receive_the_message() {
    for mut fixture in fixtures() {
        let requests = vec![Acquire { max: 1, polls: true, ..Acquire::default() }];
        let reply =
            fixture.apply(Command::Acquire { queue: QUEUE, requests, recipients: Vec::new() }, &[]);
        assert_eq!(reply, Ok(Reply::Acquired(vec![Vec::new()])));
        assert_eq!(fixture.state().totals.dropped, 1);
    }
}

#[test]
fn the_message_expires_at_once_if_the_leader_has_no_waiting_receive() {
    for mut fixture in fixtures() {
        let state = fixture.state();
        assert_eq!((state.due_ms, state.consumers.offered_to), (Some(fixture.now()), 1));
        fixture
            .send_with(Attributes { time_to_live_ms: Some(0), ..Attributes::default() })
            .unwrap();
        let tick = Command::Tick { queue: QUEUE, limit: 100, unattended_to: Some(1) };
        fixture.apply(tick, &[]).unwrap();
        assert_eq!(fixture.state().totals.dropped, 1);
        assert_eq!(fixture.offsets(2), [1]);
    }
}

#[test]
fn the_message_expires_without_a_consumer() {
    for mut fixture in fixtures() {
        fixture.advance(100);
        assert!(fixture.state().due_ms.is_some_and(|due_ms| due_ms <= fixture.now()));
        fixture.tick();
        assert_eq!(fixture.state().totals.dropped, 1);
    }
}
