//! Tests of deleting and withdrawing messages, and of the state of an emptied queue.

use kontiki_storage::id::Offset;

use super::Fixture;
use crate::queue::{Action, Grant, QueueSettings, SettleOutcome};

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };

#[test]
fn delete_succeeds_without_a_valid_lease() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(3);
    let first = fixture.receive(3);
    fixture.advance(30_000);
    assert!(!fixture.tick());
    // Put the three messages into different states: available, delayed, and leased again.
    let redelivered = fixture.receive(3);
    fixture.settle(&redelivered[0], RELEASE);
    fixture.settle(&redelivered[1], Action::Release { delay_ms: Some(500), failed: false });
    for grant in &first {
        assert_eq!(fixture.settle(grant, Action::Acknowledge), SettleOutcome::LeaseEnded);
        assert_eq!(fixture.settle(grant, Action::Delete), SettleOutcome::Done);
        assert_eq!(
            fixture.settle(grant, Action::Delete),
            SettleOutcome::Done,
            "deleting is idempotent"
        );
    }
    assert_eq!(fixture.offsets(3), [0; 0]);
    let state = fixture.state();
    assert_eq!((state.unsettled, state.leased, state.totals.acknowledged), (0, 0, 3));
    assert_eq!(fixture.batches(), 0);
}

#[test]
fn delete_requires_a_valid_lease_in_a_fifo_queue() {
    let mut fixture = Fixture::new(QueueSettings { fifo: true, ..QueueSettings::default() });
    fixture.send(1);
    let first = fixture.receive(1);
    fixture.advance(30_000);
    assert!(!fixture.tick());
    let redelivered = fixture.receive(1);
    assert_eq!(fixture.settle(&first[0], Action::Delete), SettleOutcome::LeaseEnded);
    assert_eq!(fixture.settle(&redelivered[0], Action::Delete), SettleOutcome::Done);
    assert_eq!(fixture.state().unsettled, 0);
}

/// Withdrawing a message removes it from the queue, unless a consumer is currently processing it.
#[test]
fn a_withdrawn_message_is_removed_unless_it_is_leased() {
    for fifo in [false, true] {
        let mut fixture = Fixture::new(QueueSettings { fifo, ..QueueSettings::default() });
        fixture.reload = true;
        fixture.send(4);
        let leased = fixture.receive(1);
        for offset in [0, 1, 3, 3, 9] {
            let grant = Grant { offset: Offset(offset), lease: 0, ..leased[0] };
            assert_eq!(fixture.settle(&grant, Action::Withdraw), SettleOutcome::Done);
        }
        let state = fixture.state();
        assert_eq!((state.unsettled, state.leased, state.totals.dropped), (2, 1, 2));
        assert_eq!(fixture.settle(&leased[0], Action::Acknowledge), SettleOutcome::Done);
        assert_eq!(fixture.offsets(9), [2]);
    }
}

#[test]
fn an_empty_queue_has_no_timer() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(2);
    let grants = fixture.receive(2);
    fixture.settle(&grants[0], Action::Acknowledge);
    assert_eq!(fixture.state().due_ms, Some(grants[0].until_ms));
    fixture.settle(&grants[1], Action::Acknowledge);
    assert_eq!(fixture.state().due_ms, None, "a settled lease left a timer");
}
