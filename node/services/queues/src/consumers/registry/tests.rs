//! Tests of automatic deletion, and of the registry's limits.

use kontiki_base::Kind;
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

fn single() -> QueueSettings {
    QueueSettings { single_active_consumer: true, ..QueueSettings::default() }
}

fn auto_delete() -> QueueSettings {
    QueueSettings { auto_delete: true, ..QueueSettings::default() }
}

/// Returns the state of a queue that has no consumer, and has delivered `acquired` messages.
fn unattended(is_stored: bool, acquired: u64) -> QueueState {
    let mut state = QueueState::default();
    (state.consumers.is_stored, state.totals.acquired) = (is_stored, acquired);
    state
}

#[test]
fn a_queue_without_stored_consumers_is_deleted_only_if_it_had_one() {
    let exclusive = QueueSettings { exclusive: true, ..QueueSettings::default() };
    for (settings, reason) in
        [(auto_delete(), DeleteReason::LastConsumerLeft), (exclusive, DeleteReason::OwnerLeft)]
    {
        for (label, acquired, is_deleted) in
            [(Some(true), 0, true), (Some(false), 1, false), (None, 1, true), (None, 0, false)]
        {
            let ((mut registry, now), state) =
                (registry(settings.clone()), unattended(false, acquired));
            let early = registry.sweep(now + RECONNECT_MIN - SECOND, 0, &state, label);
            assert_eq!(early, None, "its consumer may still reconnect");
            let late = registry.sweep(now + RECONNECT_MIN, 0, &state, label);
            assert_eq!(late, is_deleted.then_some(reason), "{label:?}, {acquired} delivered");
        }
    }
}

#[test]
fn a_queue_without_stored_consumers_stays_while_a_message_is_leased() {
    let (mut registry, now) = registry(auto_delete());
    let state = QueueState { leased: 1, ..unattended(false, 1) };
    assert_eq!(registry.sweep(now + RECONNECT_MIN, 0, &state, Some(true)), None);
    let mut settled = |after| registry.sweep(now + after, 0, &unattended(false, 1), Some(true));
    assert_eq!(settled(RECONNECT_MIN), None, "the consumer may receive again");
    assert_eq!(settled(RECONNECT_MIN * 100), Some(DeleteReason::LastConsumerLeft));
}

#[test]
fn deliveries_without_a_consumer_do_not_delete_a_queue() {
    let (mut registry, now) = registry(auto_delete());
    assert_eq!(registry.sweep(now + RECONNECT_MIN, 0, &unattended(true, 1), None), None);
    registry.record_unregistered(now);
    assert_eq!(registry.sweep(now + RECONNECT_MIN, 0, &unattended(false, 1), None), None);
}

#[test]
fn auto_delete_waits_for_a_lost_consumer_to_reconnect() {
    let ((mut registry, now), mut state) = (registry(auto_delete()), unattended(true, 1));
    state.consumers.reconnect_until_ms = Some(500);
    assert_eq!(registry.sweep(now, 500, &state, None), None);
    assert_eq!(registry.sweep(now + RECONNECT_MIN, 499, &state, None), None);
    let reason = registry.sweep(now + RECONNECT_MIN, 500, &state, None);
    assert_eq!(reason, Some(DeleteReason::LastConsumerLeft));
}

#[test]
fn an_unused_queue_expires() {
    for state in [unattended(true, 0), unattended(false, 0)] {
        let expires = QueueSettings { expires_ms: Some(10_000), ..QueueSettings::default() };
        let (mut registry, now) = registry(expires);
        let at = |seconds: u32| now + SECOND * seconds;
        assert_eq!(registry.sweep(at(9), 0, &state, None), None);
        registry.record_declare(at(9));
        assert_eq!(registry.sweep(at(18), 0, &state, None), None);
        registry.register(at(18), &id("")).unwrap();
        assert_eq!(registry.sweep(at(99), 0, &state, None), None, "a receive is pending");
        registry.complete_receive(at(99), "");
        assert_eq!(registry.sweep(at(108), 0, &state, None), None);
        assert_eq!(registry.sweep(at(109), 0, &state, None), Some(DeleteReason::Unused));
    }
}

#[test]
fn a_detach_reports_only_consumers_with_a_pending_receive() {
    let (mut registry, now) = registry(single());
    for consumer in ["idle", "waiting"] {
        registry.register(now, &id(consumer)).unwrap();
    }
    registry.complete_receive(now, "idle");
    for consumer in ["idle", "waiting"] {
        registry.detach(now, consumer);
    }
    assert_eq!(registry.take_detached(), [id("waiting")]);
}

#[test]
fn a_new_term_starts_without_consumers() {
    let consumers = Consumers::default();
    let queue = PartitionId(7);
    let tracker = consumers.get_or_create(queue, ShardId(1), 1);
    tracker.apply_settings(&mut tracker.lock_term(1), &single());
    tracker.lock_term(1).register(Instant::now(), &id("a")).unwrap();
    assert!(tracker.lock_term(1).has_consumer());
    assert!(!tracker.lock_term(2).has_consumer());
    // A late call with an older Raft term does not reset the list of consumers.
    tracker.lock_term(2).register(Instant::now(), &id("b")).unwrap();
    assert!(tracker.lock_term(1).contains("b"));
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
        registry.register(now, &id(&number.to_string())).unwrap();
    }
    assert_eq!(registry.register(now, &id("more")).unwrap_err().kind, Kind::Throttled);
}
