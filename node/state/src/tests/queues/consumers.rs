//! Stored consumers. The machine is reloaded after each command, so every decision rests on rows.

use super::*;
use crate::queue::{
    AttemptCounter, Backoff, ConsumerChange, ConsumerOutcome, ConsumerRow, Detach, DetachCause,
};

const FAIL: Option<Action> = Some(Action::Release { delay_ms: None, failed: true });
const NONE: [u64; 0] = [];
const DONE: ConsumerOutcome = ConsumerOutcome::Done { released: 0, is_closed: false };
const CLOSED: ConsumerOutcome = ConsumerOutcome::Done { released: 0, is_closed: true };

fn queue(settings: QueueSettings) -> Fixture {
    let mut fixture = Fixture { reload: true, ..Fixture::new(settings) };
    fixture.send(10);
    fixture
}

fn single() -> QueueSettings {
    QueueSettings { single_active_consumer: true, ..QueueSettings::default() }
}

fn auto_delete() -> QueueSettings {
    QueueSettings { auto_delete: true, ..QueueSettings::default() }
}

fn polling(id: &str) -> ConsumerRow {
    ConsumerRow { id: id.to_owned(), ..ConsumerRow::default() }
}

fn connected(id: &str) -> ConsumerRow {
    ConsumerRow { gateway: Some(9), ..polling(id) }
}

fn request(consumer: u64, max: u32) -> Acquire {
    Acquire { consumer, max, ..Acquire::default() }
}

fn offsets(grants: &[Grant]) -> Vec<u64> {
    grants.iter().map(|grant| grant.offset.0).collect()
}

impl Fixture {
    pub(super) fn change(&mut self, change: ConsumerChange) -> ConsumerOutcome {
        let reply = self.apply(Command::Consumers { queue: QUEUE, change }, &[]);
        let Ok(Reply::Consumers(outcome)) = reply else { panic!("{reply:?}") };
        outcome
    }

    fn attach(&mut self, key: u64, row: ConsumerRow) -> ConsumerOutcome {
        self.change(ConsumerChange::Attach { key, row, replaces: None })
    }

    fn detach(&mut self, key: u64, cause: DetachCause) -> ConsumerOutcome {
        self.change(ConsumerChange::Detach(Detach::unresponsive(vec![key], cause)))
    }

    fn leave(&mut self, key: u64, release: Option<Action>, unseen_from: u64) -> ConsumerOutcome {
        let (keys, cause) = (vec![key], DetachCause::Left);
        self.change(ConsumerChange::Detach(Detach { keys, cause, release, unseen_from }))
    }

    fn lease_all(&mut self, requests: Vec<Acquire>) -> Vec<Vec<Grant>> {
        let reply =
            self.apply(Command::Acquire { queue: QUEUE, requests, recipients: vec![] }, &[]);
        let Ok(Reply::Acquired(granted)) = reply else { panic!("{reply:?}") };
        granted
    }

    fn lease_to(&mut self, consumer: u64, max: u32) -> Vec<Grant> {
        self.lease_all(vec![request(consumer, max)]).remove(0)
    }
}

#[test]
fn the_standby_gets_the_messages_of_the_detached_consumer_first() {
    let backoff = Backoff { base_ms: 1_000, ..Backoff::default() };
    let mut queue = queue(QueueSettings { backoff, ..single() });
    for (key, id) in [(5, "a"), (3, "b"), (1, "c")] {
        assert_eq!(queue.attach(key, connected(id)), DONE);
    }
    let held = queue.lease_to(5, 3);
    assert_eq!([0, 3].map(|key| offsets(&queue.lease_to(key, 3))), [NONE; 2]);
    let released = queue.leave(5, FAIL, held[2].lease);
    assert_eq!(released, ConsumerOutcome::Done { released: 2, is_closed: false });
    assert_eq!([5, 1].map(|key| offsets(&queue.lease_to(key, 3))), [NONE; 2]);
    let next = queue.lease_to(3, 4);
    let counts: Vec<_> = next.iter().map(|it| (it.offset.0, it.acquired, it.failed)).collect();
    assert_eq!(counts, [(0, 2, 1), (1, 2, 1), (2, 1, 0), (3, 1, 0)]);
    assert_eq!(queue.settle(&held[0], Action::Acknowledge), SettleOutcome::LeaseEnded);
}

#[test]
fn a_canceled_consumer_keeps_its_messages() {
    let mut queue = queue(QueueSettings::default());
    queue.attach(1, connected("a"));
    let held = queue.lease_to(1, 2);
    assert_eq!(queue.leave(1, None, held[1].lease), DONE);
    assert_eq!(queue.offsets(2), [1, 2]);
    assert_eq!(queue.settle(&held[0], Action::Acknowledge), SettleOutcome::Done);
}

#[test]
fn the_standby_waits_briefly_for_the_messages_of_a_canceled_consumer() {
    for (requeues, expected) in [(true, [0, 1]), (false, [1, 2])] {
        let mut queue = queue(single());
        queue.attach(1, connected("a"));
        queue.attach(3, connected("b"));
        let held = queue.lease_to(1, 1);
        queue.leave(1, None, u64::MAX);
        assert_eq!(offsets(&queue.lease_to(3, 2)), NONE);
        if requeues {
            queue.settle(&held[0], Action::Release { delay_ms: None, failed: false });
        } else {
            queue.advance(1_000);
        }
        assert_eq!(offsets(&queue.lease_to(3, 2)), expected);
    }
}

#[test]
fn an_earlier_tick_keeps_the_timer_of_a_handover() {
    let mut queue = queue(single());
    queue.attach(1, connected("a"));
    queue.attach(3, connected("b"));
    queue.lease_to(1, 1);
    queue.leave(1, None, u64::MAX);
    let (_, until_ms) = queue.state().consumers.handover.unwrap();
    queue.tick();
    assert_eq!(queue.state().due_ms, Some(until_ms));
    queue.advance(1_000);
    assert!(!queue.tick(), "the timer fires once");
    assert_eq!(queue.state().consumers.handover, None);
}

#[test]
fn an_adopted_queue_waits_for_the_holders_of_earlier_leases() {
    let mut queue = Fixture::at_level(FeatureLevel(8));
    queue.create(QUEUE, auto_delete());
    queue.send(10);
    queue.receive(1);
    queue.change(ConsumerChange::Adopt { consumers: vec![(2, polling("idle"))], active: None });
    assert_eq!(queue.detach(2, DetachCause::Left), DONE);
}

#[test]
fn a_higher_priority_takes_over_once_the_active_consumer_has_settled() {
    let mut queue = queue(single());
    queue.attach(1, connected("low"));
    let held = queue.lease_to(1, 2);
    queue.attach(3, ConsumerRow { priority: 1, ..connected("high") });
    for grant in &held {
        assert_eq!([1, 3].map(|key| offsets(&queue.lease_to(key, 1))), [NONE; 2]);
        queue.settle(grant, Action::Acknowledge);
    }
    assert_eq!(queue.state().consumers.active, Some(3));
    assert_eq!(offsets(&queue.lease_to(3, 1)), [2]);
}

#[test]
fn a_polling_consumer_becomes_active_by_a_request_and_times_out_without_leases() {
    let mut queue = queue(single());
    for (key, id) in [(2, "a"), (4, "gone"), (6, "c")] {
        queue.attach(key, polling(id));
    }
    let held = queue.lease_to(2, 1);
    queue.detach(2, DetachCause::TimedOut);
    assert_eq!(offsets(&queue.lease_to(6, 1)), NONE);
    queue.settle(&held[0], Action::Acknowledge);
    queue.detach(2, DetachCause::TimedOut);
    assert_eq!(offsets(&queue.lease_to(6, 1)), [1]);
}

#[test]
fn a_resume_returns_lost_messages_once_and_fences_the_lost_receive() {
    let mut queue = queue(QueueSettings::default());
    queue.attach(1, connected("a"));
    let unseen_from = queue.lease_to(1, 3)[1].lease;
    let resume = ConsumerChange::Resume { key: 1, epoch: 1, unseen_from };
    queue.change(resume.clone());
    assert_eq!(offsets(&queue.lease_to(1, 1)), NONE);
    let again = queue.lease_all(vec![Acquire { epoch: 1, ..request(1, 2) }]).remove(0);
    assert_eq!((offsets(&again), again[0].acquired), (vec![1, 2], 1));
    queue.change(resume.clone());
    assert_eq!(queue.state().leased, 3);
    queue.detach(1, DetachCause::Lost);
    assert_eq!(queue.change(resume), ConsumerOutcome::NotAttached);
}

#[test]
fn a_lost_node_uses_no_attempt_and_its_client_may_reconnect() {
    let attempts_counted = AttemptCounter::Failed;
    let mut queue = queue(QueueSettings { attempts_max: 1, attempts_counted, ..auto_delete() });
    queue.attach(1, connected("a"));
    queue.attach(3, connected("b"));
    queue.lease_to(1, 2);
    queue.detach(1, DetachCause::Lost);
    assert_eq!(queue.state().counts().available, 10);
    assert_eq!(queue.detach(3, DetachCause::Left), DONE);
    queue.attach(5, connected("a"));
    queue.advance(30_000);
    assert_eq!(queue.detach(5, DetachCause::Left), CLOSED);
}

#[test]
fn the_last_consumer_closes_an_auto_delete_queue() {
    let mut queue = queue(auto_delete());
    assert_eq!(queue.detach(1, DetachCause::Left), DONE, "it never attached");
    queue.attach(1, connected("a"));
    queue.attach(3, connected("b"));
    assert_eq!([1, 1, 3].map(|key| queue.detach(key, DetachCause::Left)), [DONE, DONE, CLOSED]);
    let deleted = Rejection::PartitionDeleted { partition: QUEUE };
    assert_eq!(queue.send_with(Attributes::default()), Err(deleted.clone()));
    let change = ConsumerChange::Attach { key: 5, row: connected("c"), replaces: None };
    assert_eq!(queue.apply(Command::Consumers { queue: QUEUE, change }, &[]), Err(deleted));
}

#[test]
fn a_conditional_deletion_sees_consumers_and_messages() {
    let mut queue = queue(QueueSettings::default());
    let close = |if_empty, revision| ConsumerChange::Close { if_unused: true, if_empty, revision };
    queue.attach(1, connected("a"));
    assert_eq!(queue.change(close(false, None)), ConsumerOutcome::InUse);
    queue.detach(1, DetachCause::Left);
    assert_eq!(queue.change(close(false, Some(0))), ConsumerOutcome::InUse);
    assert_eq!(queue.change(close(true, None)), ConsumerOutcome::NotEmpty);
    assert_eq!(queue.change(close(false, None)), CLOSED);
}

#[test]
fn an_exclusive_consumer_is_alone() {
    let mut queue = queue(QueueSettings::default());
    let exclusive = ConsumerRow { is_exclusive: true, ..connected("b") };
    queue.attach(1, connected("a"));
    assert_eq!(queue.attach(3, exclusive.clone()), ConsumerOutcome::InUse);
    queue.detach(1, DetachCause::Left);
    assert_eq!([0; 2].map(|_| queue.attach(3, exclusive.clone())), [DONE, DONE]);
    assert_eq!(queue.attach(5, connected("c")), ConsumerOutcome::HasExclusiveConsumer);
}

#[test]
fn an_exclusive_queue_waits_for_its_owner() {
    let mut queue = queue(QueueSettings { exclusive: true, ..QueueSettings::default() });
    for key in [1, 3] {
        assert_eq!(queue.attach(key, connected("owner")), DONE);
        assert_eq!(queue.detach(key, DetachCause::Left), DONE);
        assert_eq!(offsets(&queue.lease_to(key, 1)), NONE);
        assert_eq!(queue.attach(2, polling("other")), ConsumerOutcome::OwnedBy("owner".into()));
    }
    assert_eq!(queue.detach(3, DetachCause::TimedOut), CLOSED);
}

#[test]
fn interleaved_leases_belong_to_the_consumers_that_get_them() {
    let mut queue = queue(QueueSettings::default());
    queue.attach(1, connected("a"));
    queue.attach(3, connected("b"));
    let requests = [request(1, 2), request(3, 3)].map(|it| Acquire { interleaves: true, ..it });
    let granted = queue.lease_all(requests.into());
    assert_eq!((offsets(&granted[0]), offsets(&granted[1])), (vec![0, 2], vec![1, 3, 4]));
    queue.detach(1, DetachCause::Left);
    assert_eq!(queue.offsets(3), [0, 2, 5]);
}

#[test]
fn an_adopted_consumer_keeps_its_role_and_its_leases() {
    let mut queue = Fixture::at_level(FeatureLevel(8));
    queue.create(QUEUE, single());
    queue.send(10);
    queue.receive(2);
    queue.raise_level(FeatureLevel::STORED_CONSUMERS);
    let consumers = vec![(2, polling("standby")), (4, polling("active"))];
    queue.change(ConsumerChange::Adopt { consumers, active: Some(4) });
    for (key, id) in [(1, "standby"), (3, "active")] {
        queue.change(ConsumerChange::Attach { key, row: connected(id), replaces: Some(key + 1) });
        assert_eq!(offsets(&queue.lease_to(1, 1)), NONE);
    }
    assert_eq!(queue.state().consumers.count, 2);
    queue.detach(3, DetachCause::Lost);
    assert_eq!(offsets(&queue.lease_to(1, 3)), [0, 1, 2]);
}

#[test]
fn a_deleted_queue_leaves_no_consumer_row() {
    let mut queue = queue(QueueSettings::default());
    queue.attach(1, connected("a"));
    let rows = |queue: &Fixture| queue.shard.rows.all().iter().filter(|it| it.0[8] == 62).count();
    assert_eq!(rows(&queue), 1);
    let delete = partition::Command::DeletePartition { partition: QUEUE, limit: 100 };
    queue.shard.apply(delete, &[]).unwrap();
    queue.shard.reload();
    assert_eq!(rows(&queue), 0);
}

#[test]
fn only_a_reported_failure_of_a_renewed_lease_is_an_attempt() {
    let (old, new) = (FeatureLevel(10), FeatureLevel::INTERRUPTED_CONSUMERS);
    let release = Some(Action::Release { delay_ms: None, failed: false });
    for (level, action) in
        [old, new].into_iter().flat_map(|it| [None, release, FAIL].map(|end| (it, end)))
    {
        let mut queue = Fixture { reload: true, ..Fixture::at_level(level) };
        queue.create(QUEUE, QueueSettings { attempts_max: 1, ..QueueSettings::default() });
        queue.send(1);
        let mut deliver = |is_renewed| {
            let requests = vec![Acquire { is_renewed, ..request(0, 1) }];
            let acquire = Command::Acquire { queue: QUEUE, requests, recipients: Vec::new() };
            let Ok(Reply::Acquired(granted)) = queue.apply(acquire, &[]) else { panic!() };
            if let Some(action) = action {
                assert_eq!(queue.settle(&granted[0][0], action), SettleOutcome::Done);
            }
            queue.advance(granted[0][0].until_ms - queue.now());
            queue.tick();
            queue.state().totals.dropped
        };
        let counts = level == old || action == FAIL;
        assert_eq!(deliver(true), u64::from(counts), "{level:?}, {action:?}");
        assert!(counts || deliver(false) == 1, "an ordinary lease counts");
    }
}

#[test]
fn an_interrupted_delivery_is_no_attempt_from_its_feature_level() {
    let (old, new) = (FeatureLevel(10), FeatureLevel::INTERRUPTED_CONSUMERS);
    let (lost, left) = (DetachCause::Lost, DetachCause::Left);
    for (level, cause, dropped) in [(new, lost, 0), (new, left, 1), (old, lost, 1)] {
        let mut queue = Fixture::at_level(level);
        queue.create(QUEUE, QueueSettings { attempts_max: 1, ..QueueSettings::default() });
        queue.send(1);
        queue.attach(1, connected("a"));
        queue.lease_to(1, 1);
        queue.detach(1, cause);
        assert_eq!(queue.state().totals.dropped, dropped, "{level:?}, {cause:?}");
        if dropped == 0 {
            queue.attach(3, connected("b"));
            assert_eq!(offsets(&queue.lease_to(3, 1)), [0]);
            queue.leave(3, FAIL, u64::MAX);
            assert_eq!(queue.state().totals.dropped, 1, "the next delivery counts");
        }
    }
}
