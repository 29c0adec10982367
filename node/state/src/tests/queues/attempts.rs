//! Tests of retrying a receive with its attempt ID after the response was lost.

use super::*;

fn request(attempt: u64) -> Acquire {
    Acquire { max: 2, lease_ms: 600_000, attempt: Some(attempt), ..Acquire::default() }
}

fn apply_acquire(fixture: &mut Fixture, command: Command) -> Vec<Grant> {
    let Ok(Reply::Acquired(mut granted)) = fixture.apply(command, &[]) else { panic!("refused") };
    granted.remove(0)
}

fn reacquire(fixture: &mut Fixture, attempt: u64) -> Vec<Grant> {
    apply_acquire(fixture, Command::Reacquire { queue: QUEUE, request: request(attempt) })
}

fn received() -> (Fixture, Vec<Grant>) {
    let mut fixture = Fixture::new(QueueSettings { fifo: true, ..QueueSettings::default() });
    fixture.reload = true;
    fixture.send(3);
    let first = apply_acquire(
        &mut fixture,
        Command::Acquire { queue: QUEUE, requests: vec![request(7)], recipients: Vec::new() },
    );
    assert_eq!(first.len(), 2);
    (fixture, first)
}

#[test]
fn a_retry_renews_the_same_leases_within_five_minutes() {
    let (mut fixture, first) = received();
    fixture.advance(1_000);
    let renewed = reacquire(&mut fixture, 7);
    let until_ms = fixture.now() + 600_000;
    assert_eq!(renewed, [Grant { until_ms, ..first[0] }, Grant { until_ms, ..first[1] }]);
    assert_eq!(fixture.state().totals.acquired, 2);
    assert_eq!(reacquire(&mut fixture, 8), []);
    fixture.advance(300_000);
    assert_eq!(reacquire(&mut fixture, 7), []);
}

#[test]
fn a_settled_or_extended_lease_is_not_granted_again() {
    let (mut fixture, first) = received();
    fixture.settle(&first[0], Action::Acknowledge);
    fixture.settle(&first[1], Action::Extend { lease_ms: 5_000 });
    assert_eq!(reacquire(&mut fixture, 7), []);
}

#[test]
fn an_abandoned_receive_leaves_its_leases_to_its_retry() {
    let (mut fixture, first) = received();
    assert_eq!(fixture.settle(&first[1], Action::Abandon), SettleOutcome::Done);
    let retried = reacquire(&mut fixture, 7);
    assert_eq!(retried.len(), 1);
    assert_eq!(fixture.settle(&first[0], Action::Abandon), SettleOutcome::LeaseEnded);
    assert_eq!(fixture.state().totals.acquired, 1, "the retry's delivery counts");
    assert_eq!(fixture.settle(&retried[0], Action::Return), SettleOutcome::Done);
    // The next lease of the message has no retry.
    let next = fixture.receive(1)[0];
    assert_eq!(next.offset, first[0].offset);
    assert_eq!(fixture.settle(&next, Action::Abandon), SettleOutcome::Done);
}

#[test]
fn a_message_keeps_its_first_delivery_time() {
    let (mut fixture, first) = received();
    let first_ms = Some(fixture.now());
    fixture.advance(700_000);
    fixture.tick();
    let second = fixture.receive(1)[0];
    assert_eq!((first[0].first_ms, second.first_ms, second.acquired), (first_ms, first_ms, 2));
}
