//! Tests of active consumer selection, queue ownership and automatic deletion.

use kontiki_state::queue::Totals;
use kontiki_storage::id::{PartitionId, ShardId};

use super::*;
use crate::consumers::Consumers;

const SECOND: Duration = Duration::from_secs(1);

fn registry(settings: QueueSettings) -> (ConsumerRegistry, Instant) {
    let now = Instant::now();
    let mut registry = ConsumerRegistry::new(1, now);
    registry.apply_settings(&QueueSettings { consumer_timeout_ms: Some(1_000), ..settings });
    (registry, now)
}

fn id(text: &str) -> Arc<str> {
    Arc::from(text)
}

fn grant(offset: u64) -> Grant {
    Grant {
        offset: Offset(offset),
        lease: offset + 100,
        until_ms: 0,
        acquired: 1,
        failed: 0,
        first_ms: None,
    }
}

const DEAD: IsLive<'static> = &|_, _| false;
const LIVE: IsLive<'static> = &|_, _| true;

fn only(
    registry: &mut ConsumerRegistry,
    now: Instant,
    first: (&str, i32),
    is_live: IsLive<'_>,
) -> Option<String> {
    let consumer = id(first.0);
    let plan = registry.plan(now, &Totals::default(), Some((&consumer, first.1)), is_live);
    plan.only.map(|id| id.to_string())
}

fn single() -> QueueSettings {
    QueueSettings { single_active_consumer: true, ..QueueSettings::default() }
}

#[test]
fn a_consumer_stays_active_until_it_leaves() {
    let (mut registry, now) = registry(single());
    for consumer in ["a", "b"] {
        registry.register(now, &id(consumer), 0, true).unwrap();
    }
    let active =
        |registry: &mut ConsumerRegistry, now, is_live| only(registry, now, ("b", 0), is_live);
    assert_eq!(only(&mut registry, now, ("a", 0), DEAD), Some("a".to_owned()));
    registry.complete_receive(now, "a", &[grant(1)]);
    // Consumer "a" is replaced only after its timeout has expired and all its leases have ended.
    assert_eq!(active(&mut registry, now + SECOND / 2, DEAD), Some("a".to_owned()));
    let (mut leased, later) = (registry, now + SECOND);
    leased.complete_receive(now, "a", &[grant(2)]);
    assert_eq!(active(&mut leased, later, LIVE), Some("a".to_owned()));
    assert_eq!(active(&mut leased, later, DEAD), Some("b".to_owned()));
    assert_eq!(leased.stats(later).active.as_deref(), Some("b"));
    // When the active consumer disconnects, the next one takes over at once.
    leased.detach(later, "b");
    leased.register(later, &id("a"), 0, true).unwrap();
    assert_eq!(only(&mut leased, later, ("a", 0), DEAD), Some("a".to_owned()));
    assert_eq!(leased.take_detached(), [id("b")]);
}

#[test]
fn the_plan_is_rechecked_when_the_active_consumer_may_time_out() {
    let (mut registry, now) = registry(single());
    registry.register(now, &id("a"), 0, true).unwrap();
    only(&mut registry, now, ("a", 0), DEAD);
    registry.complete_receive(now, "a", &[grant(1)]);
    registry.register(now, &id("b"), 0, true).unwrap();
    let mut again = |at| {
        registry
            .plan(at, &Totals::default(), Some((&id("b"), 0)), LIVE)
            .recheck_at
            .map(|at| at - now)
    };
    assert_eq!(again(now), Some(SECOND));
    assert_eq!(again(now + SECOND), Some(SECOND + SECOND / 4));
}

#[test]
fn a_higher_priority_takes_over_when_nothing_is_leased() {
    let (mut registry, now) = registry(single());
    registry.register(now, &id("low"), 0, true).unwrap();
    assert_eq!(only(&mut registry, now, ("low", 0), DEAD), Some("low".to_owned()));
    registry.complete_receive(now, "low", &[grant(1)]);
    registry.register(now, &id("low"), 0, true).unwrap();
    registry.register(now, &id("high"), 5, true).unwrap();
    assert_eq!(only(&mut registry, now, ("high", 5), LIVE), Some("low".to_owned()));
    assert_eq!(only(&mut registry, now, ("high", 5), DEAD), Some("high".to_owned()));
    // A consumer of equal priority does not take over.
    registry.register(now, &id("other"), 5, true).unwrap();
    assert_eq!(only(&mut registry, now, ("other", 5), DEAD), Some("high".to_owned()));
}

#[test]
fn an_exclusive_queue_names_its_owner_and_is_deleted_with_it() {
    let exclusive = QueueSettings { exclusive: true, ..QueueSettings::default() };
    let (mut registry, now) = registry(exclusive);
    assert_eq!(registry.sweep(now + 9 * SECOND, false, DEAD), None, "no consumer has attached yet");
    registry.register(now, &id("mine"), 0, true).unwrap();
    let error = registry.register(now, &id("yours"), 0, true).unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Conflict, Code::QUEUE_EXCLUSIVE));
    assert!(error.detail.contains("\"mine\""), "{error}");
    registry.complete_receive(now, "mine", &[]);
    registry.detach(now, "mine");
    // The queue is not deleted yet, because its owner may still reconnect.
    assert_eq!(registry.sweep(now + SECOND / 2, false, DEAD), None);
    registry.register(now + SECOND / 2, &id("mine"), 0, false).unwrap();
    assert_eq!(registry.sweep(now + SECOND, false, DEAD), None);
    assert_eq!(registry.sweep(now + 2 * SECOND, false, DEAD), Some(DeleteReason::OwnerLeft));
    let error = registry.register(now + 2 * SECOND, &id("mine"), 0, true).unwrap_err();
    assert_eq!(error.code, Code::UNKNOWN_QUEUE);
    registry.cancel_deletion();
    registry.register(now + 2 * SECOND, &id("mine"), 0, true).unwrap();
}

#[test]
fn auto_delete_follows_the_last_consumer_and_waits_for_the_first() {
    let auto = QueueSettings { auto_delete: true, ..QueueSettings::default() };
    let (mut registry, now) = registry(auto.clone());
    assert_eq!(registry.sweep(now + 99 * SECOND, false, DEAD), None);
    registry.register(now, &id("a"), 0, true).unwrap();
    registry.register(now, &id("b"), 0, true).unwrap();
    registry.detach(now, "a");
    assert_eq!(registry.sweep(now, false, DEAD), None);
    registry.detach(now, "b");
    // The queue is not auto-deleted if a new consumer registers before the next check.
    registry.register(now, &id("c"), 0, true).unwrap();
    assert_eq!(registry.sweep(now, false, DEAD), None);
    registry.detach(now, "c");
    assert_eq!(registry.sweep(now, false, DEAD), Some(DeleteReason::LastConsumerLeft));
    // The registry asks for the queue's deletion only once.
    assert_eq!(registry.sweep(now, false, DEAD), None);
    // After a leader change, the queue is not auto-deleted until its consumers have had time to
    // reconnect.
    let (mut registry, now) = self::registry(auto);
    assert!(registry.needs_history());
    assert_eq!(registry.sweep(now + 9 * SECOND, true, DEAD), None);
    assert_eq!(
        registry.sweep(now + RECONNECT_MIN, true, DEAD),
        Some(DeleteReason::LastConsumerLeft)
    );
}

#[test]
fn an_unused_queue_expires() {
    let expires = QueueSettings { expires_ms: Some(10_000), ..QueueSettings::default() };
    let (mut registry, now) = registry(expires);
    let at = |seconds| now + SECOND * seconds;
    assert_eq!(registry.sweep(at(9), false, DEAD), None);
    registry.record_declare(at(9));
    assert_eq!(registry.sweep(at(18), false, DEAD), None);
    registry.register(at(18), &id(""), 0, true).unwrap();
    assert_eq!(registry.sweep(at(99), false, DEAD), None, "a receive is pending");
    registry.complete_receive(at(99), "", &[]);
    assert_eq!(registry.sweep(at(100), false, DEAD), None);
    assert_eq!(registry.sweep(at(109), false, DEAD), None);
    assert_eq!(registry.sweep(at(110), false, DEAD), Some(DeleteReason::Unused));
}

#[test]
fn a_new_term_starts_without_consumers() {
    let consumers = Consumers::default();
    let queue = PartitionId(7);
    let tracker = consumers.get_or_create(queue, ShardId(1), 1);
    tracker.apply_settings(&mut tracker.lock_term(1), &single());
    tracker.lock_term(1).register(Instant::now(), &id("a"), 0, true).unwrap();
    assert_eq!(tracker.lock_term(1).stats(Instant::now()).consumers, 1);
    assert_eq!(tracker.lock_term(2).stats(Instant::now()).consumers, 0);
    // A late call with an older Raft term does not reset the list of consumers.
    tracker.lock_term(2).register(Instant::now(), &id("b"), 0, true).unwrap();
    assert_eq!(tracker.lock_term(1).stats(Instant::now()).consumers, 1);
    // Pruning keeps the list of a queue's consumers as long as this node leads the queue.
    drop(tracker);
    consumers.prune(|_| true);
    assert!(consumers.tracker(queue).is_some_and(|tracker| tracker.is_watched()));
    consumers.prune(|_| false);
    assert!(consumers.tracker(queue).is_none());
}

#[test]
fn consumers_are_bounded() {
    let (mut registry, now) = registry(single());
    for number in 0..CONSUMERS_MAX {
        registry.register(now, &id(&number.to_string()), 0, true).unwrap();
    }
    let error = registry.register(now, &id("more"), 0, true).unwrap_err();
    assert_eq!(error.kind, Kind::Throttled);
    let grants: Vec<Grant> = (0..2_000).map(grant).collect();
    registry.complete_receive(now, "0", &grants);
    assert_eq!(registry.consumers["0"].leases.len(), LEASES_MAX);
}

#[test]
fn a_new_leader_waits_for_the_consumer_that_holds_leases() {
    let (mut registry, now) = registry(QueueSettings { auto_delete: true, ..single() });
    registry.observe(now, &QueueState { leased: 1, ..QueueState::default() });
    registry.register(now, &id("left"), 0, true).unwrap();
    registry.detach(now, "left");
    assert_eq!(registry.sweep(now, true, DEAD), None);
    registry.register(now, &id("standby"), 0, true).unwrap();
    let plan = registry.plan(now, &Totals::default(), Some((&id("standby"), 0)), DEAD);
    assert_eq!((plan.at_most, registry.adoption(now, |_| 2)), (Some(0), None));
    let later = now + RECONNECT_MIN;
    registry.register(later, &id("busy"), 0, false).unwrap();
    assert_eq!(only(&mut registry, later, ("standby", 0), DEAD).as_deref(), Some("busy"));
}
