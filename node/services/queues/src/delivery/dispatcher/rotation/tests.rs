//! Tests of the shares that consumers get while others are between two receives.

use kontiki_shards::Error;
use kontiki_state::queue::Acquire;
use tokio::sync::oneshot;

use super::*;
use crate::delivery::leased::LeaseGuard;

struct Fixture {
    rotation: Rotation,
    now: Instant,
    /// Keeps the responders of the receives open.
    callers: Vec<oneshot::Receiver<Result<LeaseGuard, Error>>>,
}

impl Fixture {
    fn new() -> Self {
        Self { rotation: Rotation::default(), now: Instant::now(), callers: Vec::new() }
    }

    fn receive(&mut self, consumer: &str, priority: i32, credit: u32) -> ReceiveWaiter {
        let (responder, caller) = oneshot::channel();
        self.callers.push(caller);
        ReceiveWaiter {
            read_ahead: 0,
            wanted: Acquire { max: credit.min(1_000), ..Acquire::default() },
            identity: crate::delivery::waiter::Identity::default(),
            unregistered: false,
            evenly: true,
            credit: Some(credit),
            turn: self.rotation.admit(consumer, self.now),
            sole: false,
            until: self.now,
            consumer: consumer.into(),
            recipient: None,
            priority,
            is_pipelined: false,
            continues: false,
            progress: crate::delivery::waiter::Progress::default(),
            responder: Some(responder),
        }
    }

    fn complete(&mut self, waiter: &ReceiveWaiter, granted: usize) {
        self.rotation.record(waiter, granted, self.now);
    }

    fn advance(&mut self, time: Duration) {
        self.now += time;
        self.rotation.prune(self.now, |_| true);
    }

    fn limits(&self, waiters: &[&ReceiveWaiter], available: u64) -> Vec<u32> {
        self.rotation.shares(waiters, available, 4_096).iter().map(|share| share.max).collect()
    }
}

#[test]
fn others_wait_for_an_absent_consumer_only_if_its_turn_is_affected() {
    let mut fixture = Fixture::new();
    let [a, b, c] = ["a", "b", "c"].map(|name| fixture.receive(name, 0, 100));
    fixture.complete(&a, 1);
    assert_eq!(fixture.limits(&[&b, &c], 0), [1, 1]);
    assert_eq!(fixture.limits(&[&b, &c], 2), [1, 1]);
    assert_eq!(fixture.limits(&[&b, &c], 3), [0, 0]);
    assert_eq!(fixture.limits(&[&b, &c], 299), [100, 100], "a backlog is drained without waiting");
    let native = ReceiveWaiter { credit: None, ..fixture.receive("native", 0, 10) };
    assert_eq!(fixture.limits(&[&b, &c, &native], 3), [0, 0, 10]);
    fixture.advance(GRACE);
    assert_eq!(fixture.limits(&[&b, &c], 3), [100, 100]);
}

#[test]
fn an_empty_response_keeps_the_turn() {
    let mut fixture = Fixture::new();
    let [a, b] = ["a", "b"].map(|name| fixture.receive(name, 0, 10));
    fixture.complete(&a, 0);
    assert_eq!(fixture.limits(&[&b], 1), [0]);
    assert!(fixture.receive("a", 0, 10).turn.number < b.turn.number);
}

#[test]
fn consumers_without_credit_and_slow_consumers_are_not_awaited() {
    let mut fixture = Fixture::new();
    let [full, slow, other] = ["full", "slow", "other"].map(|name| fixture.receive(name, 0, 10));
    fixture.complete(&full, 10);
    assert_eq!(fixture.rotation.deadline(), None);
    fixture.complete(&slow, 1);
    fixture.advance(GRACE * 2);
    for expected in [10, 0] {
        let slow = fixture.receive("slow", 0, 10);
        fixture.complete(&slow, 1);
        assert_eq!(fixture.limits(&[&other], 5), [expected], "awaited again once it was on time");
    }
}

#[test]
fn lower_priorities_get_only_what_exceeds_the_credit_of_higher_ones() {
    let mut fixture = Fixture::new();
    let (high, low) = (fixture.receive("high", 5, 2_000), fixture.receive("low", 0, 100));
    assert_eq!(fixture.limits(&[&high, &low], 0), [1_000, 0]);
    assert_eq!(fixture.limits(&[&high, &low], 2_000), [1_000, 0]);
    assert_eq!(fixture.limits(&[&high, &low], 2_007), [1_000, 7]);
    fixture.complete(&high, 1_000);
    assert_eq!(fixture.limits(&[&low], 1_000), [0]);
    assert_eq!(fixture.limits(&[&low], 1_007), [7]);
}

#[test]
fn a_full_command_includes_every_consumer() {
    let mut fixture = Fixture::new();
    let mut all: Vec<_> = (0..8).map(|it| fixture.receive(&it.to_string(), 0, u32::MAX)).collect();
    all.push(fixture.receive("small", 0, 96));
    let all: Vec<_> = all.iter().collect();
    for available in [0, 30, 1_000_000] {
        assert_eq!(fixture.limits(&all, available), [500, 500, 500, 500, 500, 500, 500, 500, 96]);
    }
}
