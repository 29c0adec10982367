//! Tests of deleting and withdrawing messages, and of the state of an emptied queue.

use kontiki_storage::id::Offset;

use super::Bench;
use crate::queue::{Action, Grant, QueueSettings, Settled};

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };

#[test]
fn what_is_done_may_be_so_whoever_has_it() {
    let mut bench = Bench::new(QueueSettings::default());
    bench.send(3);
    let first = bench.receive(3);
    bench.later(30_000);
    assert!(!bench.tick());
    // Message 0 becomes available, message 1 is scheduled, and message 2 is leased again.
    let again = bench.receive(3);
    bench.settle(&again[0], RELEASE);
    bench.settle(&again[1], Action::Release { delay_ms: Some(500), failed: false });
    for grant in &first {
        assert_eq!(bench.settle(grant, Action::Acknowledge), Settled::LeaseEnded);
        assert_eq!(bench.settle(grant, Action::Delete), Settled::Done);
        assert_eq!(bench.settle(grant, Action::Delete), Settled::Done, "deleting is idempotent");
    }
    assert_eq!(bench.offsets(3), [0; 0]);
    let state = bench.state();
    assert_eq!((state.unsettled, state.leased, state.totals.acknowledged), (0, 0, 3));
    assert_eq!(bench.batches(), 0);
}

#[test]
fn in_a_fifo_queue_only_the_lease_says_that_a_message_is_done() {
    let mut bench = Bench::new(QueueSettings { fifo: true, ..QueueSettings::default() });
    bench.send(1);
    let first = bench.receive(1);
    bench.later(30_000);
    assert!(!bench.tick());
    let again = bench.receive(1);
    assert_eq!(bench.settle(&first[0], Action::Delete), Settled::LeaseEnded);
    assert_eq!(bench.settle(&again[0], Action::Delete), Settled::Done);
    assert_eq!(bench.state().unsettled, 0);
}

/// Withdrawing cancels a message, but does not interrupt a consumer that holds its lease.
#[test]
fn what_is_withdrawn_leaves_unless_it_is_leased() {
    for fifo in [false, true] {
        let mut bench = Bench::new(QueueSettings { fifo, ..QueueSettings::default() });
        bench.reload = true;
        bench.send(4);
        let leased = bench.receive(1);
        for offset in [0, 1, 3, 3, 9] {
            let grant = Grant { offset: Offset(offset), lease: 0, ..leased[0] };
            assert_eq!(bench.settle(&grant, Action::Withdraw), Settled::Done);
        }
        let state = bench.state();
        assert_eq!((state.unsettled, state.leased, state.totals.dropped), (2, 1, 2));
        assert_eq!(bench.settle(&leased[0], Action::Acknowledge), Settled::Done);
        assert_eq!(bench.offsets(9), [2]);
    }
}

#[test]
fn an_empty_queue_waits_for_nothing() {
    let mut bench = Bench::new(QueueSettings::default());
    bench.send(2);
    let grants = bench.receive(2);
    bench.settle(&grants[0], Action::Acknowledge);
    assert_eq!(bench.state().due_ms, Some(grants[0].until_ms));
    bench.settle(&grants[1], Action::Acknowledge);
    assert_eq!(bench.state().due_ms, None, "a settled lease left a timer");
}
