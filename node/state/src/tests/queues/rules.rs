//! Tests of the basic queue semantics, one test per rule.

use kontiki_storage::id::{Offset, PartitionId};

use super::{Fixture, QUEUE, header};
use crate::queue::{
    Action, AttemptCounter, Attributes, Backoff, Command, Deduplication, DropReason, Enqueue,
    Origin, Overflow, QueueSettings, Reply, SettleOutcome, Shared,
};

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };
const FAIL: Action = Action::Release { delay_ms: None, failed: true };
const DEAD: PartitionId = PartitionId(8);

fn dead_lettered() -> QueueSettings {
    QueueSettings { dead_letter: Some("dead".to_owned()), ..QueueSettings::default() }
}

#[test]
fn a_message_is_leased_to_one_consumer_until_the_lease_expires() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(3);
    let first = fixture.receive(2);
    assert_eq!(first.iter().map(|grant| grant.offset.0).collect::<Vec<_>>(), [0, 1]);
    assert_eq!(fixture.offsets(5), [2]);
    assert_eq!(fixture.offsets(5), [0; 0]);
    fixture.advance(30_000);
    assert!(!fixture.tick());
    let again = fixture.receive(1);
    assert_eq!((again[0].offset, again[0].acquired, again[0].failed), (Offset(0), 2, 1));
    assert_eq!(fixture.settle(&first[0], Action::Acknowledge), SettleOutcome::LeaseEnded);
    assert_eq!(fixture.settle(&again[0], Action::Acknowledge), SettleOutcome::Done);
    assert_eq!(fixture.settle(&again[0], Action::Acknowledge), SettleOutcome::LeaseEnded);
}

#[test]
fn a_batch_is_removed_when_its_last_message_is_settled() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(1);
    fixture.send(3);
    fixture.send(1);
    let grants = fixture.receive(5);
    for grant in &grants[1..] {
        fixture.settle(grant, Action::Acknowledge);
    }
    assert_eq!(fixture.batches(), 1, "an unsettled message pins other batches");
    fixture.settle(&grants[0], Action::Acknowledge);
    assert_eq!(fixture.batches(), 0);
    assert_eq!(fixture.state().unsettled, 0);
}

#[test]
fn released_messages_are_delivered_first() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(4);
    let grants = fixture.receive(2);
    fixture.settle(&grants[1], RELEASE);
    assert_eq!(fixture.offsets(2), [1, 2]);
    fixture.settle(&grants[0], Action::Release { delay_ms: Some(500), failed: false });
    assert_eq!(fixture.offsets(1), [3]);
    assert_eq!(fixture.state().counts().scheduled, 1);
    fixture.advance(500);
    fixture.tick();
    let again = fixture.receive(1);
    assert_eq!((again[0].offset, again[0].acquired, again[0].failed), (Offset(0), 2, 0));
}

#[test]
fn a_delayed_message_is_never_delivered_early() {
    let settings = QueueSettings { delay_ms: 1_000, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings);
    fixture.send(1);
    let at = fixture.now() + 300;
    fixture.send_with(Attributes { deliver_at_ms: Some(at), ..Attributes::default() }).unwrap();
    fixture.advance(299);
    fixture.tick();
    assert_eq!(fixture.offsets(2), [0; 0]);
    fixture.advance(1);
    fixture.tick();
    assert_eq!(fixture.offsets(2), [1]);
    fixture.advance(700);
    fixture.tick();
    assert_eq!(fixture.offsets(2), [0]);
}

#[test]
fn higher_priorities_are_delivered_first() {
    let settings = QueueSettings { priority_max: 5, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings);
    for priority in [0, 3, 5, 3, 200] {
        fixture.send_with(Attributes { priority, ..Attributes::default() }).unwrap();
    }
    let first = fixture.receive(1);
    assert_eq!(first[0].offset, Offset(2));
    fixture.settle(&first[0], RELEASE);
    assert_eq!(fixture.offsets(9), [2, 4, 1, 3, 0]);
}

#[test]
fn a_group_is_unblocked_when_its_message_is_settled() {
    let settings = QueueSettings { fifo: true, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings);
    for group in [1, 1, 2, 1, 2] {
        fixture.send_with(Attributes { group: Some(group), ..Attributes::default() }).unwrap();
    }
    let one = fixture.receive(1);
    assert_eq!(one[0].offset, Offset(0));
    // Another consumer receives both messages of the other group.
    let two = fixture.receive(9);
    assert_eq!(two.iter().map(|grant| grant.offset.0).collect::<Vec<_>>(), [2, 4]);
    assert_eq!(fixture.offsets(9), [0; 0]);
    fixture.settle(&one[0], FAIL);
    assert_eq!(fixture.offsets(9), [0, 1, 3], "a group was delivered out of order");
    fixture.settle(&two[1], Action::Acknowledge);
    fixture.settle(&two[0], RELEASE);
    assert_eq!(fixture.offsets(9), [2]);
}

/// In a FIFO queue, a message must not be delivered before earlier messages of its group that a
/// receive has skipped.
#[test]
fn a_group_stays_ordered_for_a_consumer_of_several_groups() {
    let settings = QueueSettings { fifo: true, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings);
    let send = |fixture: &mut Fixture, group| {
        fixture.send_with(Attributes { group: Some(group), ..Attributes::default() }).unwrap();
    };
    for group in [2, 3, 2, 2] {
        send(&mut fixture, group);
    }
    let one = fixture.receive(1);
    let other = fixture.receive(5);
    assert_eq!((one[0].offset, other[0].offset, other.len()), (Offset(0), Offset(1), 1));
    send(&mut fixture, 2);
    fixture.settle(&one[0], FAIL);
    fixture.settle(&other[0], FAIL);
    assert_eq!(fixture.offsets(9), [0, 1, 2, 3, 4]);
}

#[test]
fn delayed_fifo_messages_count_as_scheduled_until_due() {
    let backoff = Backoff { base_ms: 100, ..Backoff::default() };
    let delayed = QueueSettings { fifo: true, delay_ms: 50, backoff, ..QueueSettings::default() };
    let mut fixture = Fixture::new(delayed);
    fixture.reload = true;
    let counts = |fixture: &Fixture| {
        let counts = fixture.state().counts();
        (counts.available, counts.leased, counts.scheduled)
    };
    for group in [1, 1, 2] {
        fixture.send_with(Attributes { group: Some(group), ..Attributes::default() }).unwrap();
    }
    assert_eq!(counts(&fixture), (0, 0, 3));
    assert_eq!(fixture.offsets(9), [0; 0]);
    fixture.advance(50);
    assert_eq!(fixture.state().due_ms, Some(fixture.now()));
    assert!(!fixture.tick());
    assert_eq!(counts(&fixture), (3, 0, 0));
    fixture.send(1);
    let grants = fixture.receive(1);
    assert_eq!(counts(&fixture), (2, 1, 1));
    fixture.settle(&grants[0], FAIL);
    // The next message of group 1 counts as available, although its group is blocked.
    assert_eq!(counts(&fixture), (2, 0, 2));
    assert_eq!(fixture.offsets(9), [2]);
    // Delays also elapse while no consumer is receiving.
    fixture.advance(50);
    fixture.tick();
    assert_eq!(counts(&fixture), (2, 1, 1));
    fixture.advance(50);
    fixture.tick();
    assert_eq!(counts(&fixture), (3, 1, 0));
    assert_eq!(fixture.offsets(9), [0, 1, 3]);
    assert_eq!(counts(&fixture), (0, 4, 0));
}

#[test]
fn a_duplicate_send_is_detected_within_the_window() {
    let settings = QueueSettings {
        deduplication: Deduplication::Explicit,
        deduplication_window_ms: 1_000,
        ..QueueSettings::default()
    };
    let mut fixture = Fixture::new(settings);
    let message = |id| Attributes { deduplication: Some([id; 16]), ..Attributes::default() };
    assert_eq!(fixture.send_with(message(1)).unwrap().duplicates, []);
    assert_eq!(fixture.send_with(message(1)).unwrap().duplicates, [(0, 0)]);
    assert_eq!(fixture.state().counts().available, 1);
    let two = vec![
        Attributes { number: 0, ..message(2) },
        Attributes { number: 1, ..message(1) },
        Attributes { number: 2, ..message(2) },
    ];
    let sent = fixture.send_to(QUEUE, 3, two).unwrap();
    let base = sent.base_offset.0;
    assert_eq!(sent.duplicates, [(1, 0), (2, base)]);
    assert_eq!(fixture.offsets(9), [0, base]);
    fixture.advance(1_001);
    assert_eq!(fixture.send_with(message(1)).unwrap().duplicates, []);
    fixture.advance(60_000);
    fixture.tick();
    assert_eq!(fixture.state().deduplication_ids, 0);
}

#[test]
fn a_message_is_dead_lettered_once_after_its_last_attempt() {
    let settings = QueueSettings { attempts_max: 2, ..dead_lettered() };
    let mut fixture = Fixture::new(settings);
    fixture.create(DEAD, QueueSettings::default());
    fixture.send(2);
    for _ in 0..2 {
        for grant in fixture.receive(2) {
            fixture.settle(&grant, FAIL);
        }
    }
    assert_eq!(fixture.offsets(2), [0; 0]);
    let counts = fixture.state().counts();
    assert_eq!((counts.available, counts.moving), (0, 2));
    let transfer = |first_sequence, count| Enqueue {
        queue: DEAD,
        payload: 0,
        header: header(count, 1_000),
        attributes: Vec::new(),
        origin: Some(Origin {
            queue: QUEUE,
            first_sequence,
            shared: None,
            gapped: None,
            is_redrive: false,
        }),
        sizes: Vec::new(),
        aliases: None,
    };
    fixture.enqueue(transfer(0, 1)).unwrap();
    assert_eq!(fixture.state().counts().moving, 1, "a local transfer takes one command");
    fixture.enqueue(transfer(0, 1)).unwrap();
    let overlapping = fixture.enqueue(transfer(0, 2)).unwrap_err();
    assert!(overlapping.to_string().contains("restart it at 1"), "{overlapping}");
    fixture.enqueue(transfer(1, 1)).unwrap();
    let dead = fixture.shard.machine.queues().unwrap().get(DEAD).unwrap().clone();
    assert_eq!(dead.unsettled, 2);
    assert_eq!((fixture.state().unsettled, fixture.batches()), (0, 0));
}

#[test]
fn a_message_with_several_targets_is_removed_when_all_have_it() {
    let settings = QueueSettings { attempts_max: 1, ..dead_lettered() };
    let mut fixture = Fixture::new(settings);
    let other = PartitionId(9);
    fixture.create(DEAD, QueueSettings::default());
    fixture.create(other, QueueSettings::default());
    fixture.send(3);
    for grant in fixture.receive(3) {
        fixture.settle(&grant, FAIL);
    }
    let transfer = |queue, first_sequence, count| Enqueue {
        queue,
        payload: 0,
        header: header(count, 1_000),
        attributes: Vec::new(),
        origin: Some(Origin {
            queue: QUEUE,
            first_sequence,
            shared: Some(Shared::Yes),
            gapped: None,
            is_redrive: false,
        }),
        sizes: Vec::new(),
        aliases: None,
    };
    // Move the first two messages to both target queues, twice. Each target must store them only
    // once.
    for queue in [DEAD, other, DEAD, other] {
        fixture.enqueue(transfer(queue, 0, 2)).unwrap();
        assert_eq!(fixture.state().counts().moving, 3, "other targets may still need the messages");
    }
    let transferred =
        |through, dropped| Command::Transferred { queue: QUEUE, through, dropped, parked: None };
    fixture.apply(transferred(1, None), &[]).unwrap();
    fixture.apply(transferred(2, Some(DropReason::Unroutable)), &[]).unwrap();
    assert_eq!((fixture.state().totals.moved, fixture.state().kept.messages), (2, 1));
    for queue in [DEAD, other] {
        let queues = fixture.shard.machine.queues().unwrap();
        assert_eq!(queues.get(queue).unwrap().unsettled, 2);
    }
    fixture.apply(Command::Purge { queue: QUEUE, before: Offset(3), limit: 100 }, &[]).unwrap();
    assert_eq!((fixture.state().unsettled, fixture.batches()), (0, 0));
}

#[test]
fn only_failures_count_as_attempts_if_so_configured() {
    let settings = QueueSettings {
        attempts_max: 1,
        attempts_counted: AttemptCounter::Failed,
        ..QueueSettings::default()
    };
    let mut fixture = Fixture::new(settings);
    fixture.send(1);
    for _ in 0..3 {
        let grants = fixture.receive(1);
        fixture.settle(&grants[0], RELEASE);
    }
    let grants = fixture.receive(1);
    fixture.settle(&grants[0], FAIL);
    assert_eq!((fixture.state().kept.messages, fixture.state().unsettled), (1, 0));
}

#[test]
fn backoff_grows_exponentially() {
    let backoff = Backoff { base_ms: 100, factor_milli: 2_000, ..Backoff::default() };
    let mut fixture = Fixture::new(QueueSettings { backoff, ..QueueSettings::default() });
    fixture.send(1);
    for wait in [100, 200, 400] {
        let grants = fixture.receive(1);
        fixture.settle(&grants[0], FAIL);
        fixture.advance(wait - 1);
        fixture.tick();
        assert_eq!(fixture.offsets(1), [0; 0]);
        fixture.advance(1);
        fixture.tick();
    }
    assert_eq!(fixture.offsets(1), [0]);
}

#[test]
fn expired_messages_are_not_delivered() {
    let settings = QueueSettings { time_to_live_ms: 1_000, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings);
    fixture.send(3);
    let leased = fixture.receive(1);
    let at = fixture.now() + 100;
    fixture.send_with(Attributes { expires_at_ms: Some(at), ..Attributes::default() }).unwrap();
    fixture.advance(100);
    fixture.tick();
    assert_eq!(fixture.state().unsettled, 3);
    fixture.advance(899);
    fixture.tick();
    assert_eq!(fixture.state().counts().available, 2);
    fixture.advance(1);
    fixture.tick();
    assert_eq!(fixture.state().counts().available, 0);
    fixture.settle(&leased[0], RELEASE);
    assert_eq!(fixture.offsets(9), [0; 0], "a requeue extended the TTL");
    assert_eq!((fixture.state().unsettled, fixture.batches()), (0, 0));
}

#[test]
fn one_command_expires_a_bounded_number_of_messages_and_schedules_a_tick() {
    let settings = QueueSettings { time_to_live_ms: 1_000, ..dead_lettered() };
    let mut fixture = Fixture::new(settings);
    fixture.send(10_000);
    fixture.advance(1_000);
    fixture.send(2);
    for moved in [4_096, 8_192] {
        assert!(fixture.receive_many(&[1, 1]).iter().all(Vec::is_empty));
        assert_eq!(fixture.state().moving(), moved);
        assert_eq!(fixture.state().due_ms, Some(fixture.now()), "no tick is scheduled");
    }
    let before = fixture.state();
    fixture.tick();
    assert_ne!(fixture.state(), before);
    assert_eq!(fixture.offsets(9), [10_000, 10_001]);
    assert_eq!(fixture.state().moving(), 10_000);
}

#[test]
fn a_full_queue_rejects_sends_or_drops_its_head() {
    let full = QueueSettings { length_max: 2, ..QueueSettings::default() };
    let mut fixture = Fixture::new(full.clone());
    fixture.send(2);
    let rejection = fixture.send_to(QUEUE, 1, Vec::new()).unwrap_err();
    assert!(
        rejection.to_string().contains("has 2 messages and cannot accept 1 more"),
        "{rejection}"
    );

    let mut fixture = Fixture::new(QueueSettings { overflow: Overflow::DropHead, ..full.clone() });
    fixture.send(4);
    assert_eq!(fixture.offsets(9), [2, 3]);

    let overflow = Overflow::DeadLetterHead;
    let dead_letter = Some("dead".to_owned());
    let mut fixture = Fixture::new(QueueSettings { overflow, dead_letter, ..full });
    fixture.send(3);
    assert_eq!(fixture.state().counts().moving, 1);
    assert_eq!(fixture.offsets(9), [1, 2]);
}

fn dropping(length_max: i64) -> QueueSettings {
    QueueSettings { length_max, overflow: Overflow::DropHead, ..QueueSettings::default() }
}

#[test]
fn scheduled_messages_are_dropped_if_none_are_available() {
    let mut fixture = Fixture::new(dropping(3));
    let delayed = |delay| Attributes { delay_ms: Some(delay), ..Attributes::default() };
    for delay in [500, 400, 300, 200] {
        fixture.send_with(delayed(delay)).unwrap();
        assert!(fixture.state().unsettled <= 3, "the length exceeds length_max");
    }
    // The full queue drops the delayed message that is due first. That was the third message, and
    // now it is the fourth.
    fixture.send(1);
    assert_eq!((fixture.state().counts().available, fixture.state().scheduled), (1, 2));
    fixture.send(1);
    assert_eq!((fixture.state().counts().available, fixture.state().scheduled), (1, 2));
    assert_eq!(fixture.offsets(9), [5]);
    fixture.advance(500);
    fixture.tick();
    assert_eq!(fixture.offsets(9), [1, 0], "ordered by due time");
    assert_eq!(fixture.state().totals.dropped, 3);
}

#[test]
fn a_fully_leased_queue_rejects_sends_under_any_overflow_policy() {
    let overflow = Overflow::DeadLetterHead;
    for settings in [dropping(2), QueueSettings { overflow, ..dropping(2) }] {
        let mut fixture =
            Fixture::new(QueueSettings { dead_letter: Some("dead".to_owned()), ..settings });
        fixture.send(2);
        let grants = fixture.receive(2);
        let rejection = fixture.send_to(QUEUE, 1, Vec::new()).unwrap_err();
        assert!(
            rejection.to_string().contains("has 2 messages and cannot accept 1 more"),
            "{rejection}"
        );
        assert_eq!((fixture.state().unsettled, fixture.batches()), (2, 1));
        fixture.settle(&grants[0], Action::Acknowledge);
        fixture.send(3);
        assert_eq!(fixture.offsets(9), [4], "the earlier messages of the batch were dropped");
    }
    let bytes = QueueSettings { bytes_max: 250, ..dropping(-1) };
    let mut fixture = Fixture::new(bytes);
    fixture.send(1);
    fixture.send(1);
    let grants = fixture.receive(2);
    let rejection = fixture.send_to(QUEUE, 1, Vec::new()).unwrap_err();
    assert!(rejection.to_string().contains("has 200 bytes and cannot accept 100"), "{rejection}");
    fixture.settle(&grants[0], Action::Acknowledge);
    fixture.send(1);
    fixture.send(1);
    assert_eq!(fixture.offsets(9), [3]);
    assert_eq!(fixture.state().totals.dropped, 1);
}

#[test]
fn the_oldest_message_of_the_lowest_priority_is_dropped() {
    let mut fixture = Fixture::new(QueueSettings { priority_max: 5, ..dropping(3) });
    for priority in [0, 5, 0, 0, 5, 0, 5, 0] {
        fixture.send_with(Attributes { priority, ..Attributes::default() }).unwrap();
    }
    assert_eq!(fixture.offsets(9), [4, 6, 7]);
    let mut fixture = Fixture::new(dropping(2));
    fixture.send(2);
    let grants = fixture.receive(2);
    fixture.settle(&grants[1], RELEASE);
    fixture.settle(&grants[0], RELEASE);
    fixture.send(1);
    assert_eq!(fixture.offsets(9), [1, 2]);
}

#[test]
fn messages_blocked_by_their_group_can_be_dropped() {
    let mut fixture = Fixture::new(QueueSettings { fifo: true, ..dropping(3) });
    let send = |fixture: &mut Fixture, group| {
        fixture.send_with(Attributes { group: Some(group), ..Attributes::default() }).unwrap();
    };
    for group in [1, 1, 2] {
        send(&mut fixture, group);
    }
    let leased = fixture.receive(1);
    // The second message of FIFO group 1 is skipped, because the group's first message is still
    // leased.
    let other = fixture.receive(9);
    assert_eq!((leased[0].offset, other[0].offset, other.len()), (Offset(0), Offset(2), 1));
    send(&mut fixture, 1);
    fixture.settle(&leased[0], Action::Acknowledge);
    assert_eq!(fixture.offsets(9), [3]);
    assert_eq!(fixture.state().totals.dropped, 1);
}

#[test]
fn a_duplicate_send_succeeds_on_a_full_queue() {
    // Each batch has 100 bytes.
    for full in [
        QueueSettings { length_max: 1, ..QueueSettings::default() },
        QueueSettings { bytes_max: 100, ..QueueSettings::default() },
    ] {
        let mut fixture = Fixture::new(full);
        let message = |id| Attributes { deduplication: Some([id; 16]), ..Attributes::default() };
        fixture.send_with(message(1)).unwrap();
        assert_eq!(fixture.send_with(message(1)).unwrap().duplicates, [(0, 0)]);
        let rejection = fixture.send_with(message(2)).unwrap_err();
        assert!(rejection.to_string().contains("cannot accept"), "{rejection}");
        assert_eq!((fixture.state().unsettled, fixture.batches()), (1, 1));
    }
}

#[test]
fn a_purge_keeps_leased_messages() {
    let settings = QueueSettings { priority_max: 3, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings);
    fixture.send(3);
    fixture.send_with(Attributes { priority: 3, ..Attributes::default() }).unwrap();
    let at = fixture.now() + 100;
    fixture.send_with(Attributes { deliver_at_ms: Some(at), ..Attributes::default() }).unwrap();
    let leased = fixture.receive(2);
    let before = Offset(5);
    fixture.send(1);
    let mut removed = 0;
    for _ in 0..9 {
        let purge = Command::Purge { queue: QUEUE, before, limit: 2 };
        let reply = fixture.apply(purge, &[]).unwrap();
        let Reply::Purged { removed: now, more } = reply else { panic!("{reply:?}") };
        removed += now;
        if !more {
            break;
        }
    }
    assert_eq!(removed, 3);
    assert_eq!(fixture.offsets(9), [5]);
    for grant in &leased {
        assert_eq!(fixture.settle(grant, Action::Acknowledge), SettleOutcome::Done);
    }
    assert_eq!(fixture.state().unsettled, 1);
}

#[test]
fn log_commands_are_rejected_for_a_queue() {
    let mut fixture = Fixture::new(QueueSettings::default());
    let trim = crate::partition::Command::Retain { partition: QUEUE, limit: 1 };
    let rejection = fixture.shard.apply(trim, &[]).unwrap_err();
    assert_eq!(rejection.code(), 151, "{rejection}");
}

#[test]
fn in_flight_max_limits_the_number_of_leases() {
    let settings = QueueSettings { in_flight_max: 2, fifo: true, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings);
    for group in [1, 1, 2, 3] {
        fixture.send_with(Attributes { group: Some(group), ..Attributes::default() }).unwrap();
    }
    let first = fixture.receive_many(&[1, 1]);
    assert_eq!(fixture.offsets(9), [0; 0]);
    fixture.settle(&first[0][0], FAIL);
    assert_eq!(fixture.offsets(9), [0], "only the redelivery is within the limit");
    fixture.settle(&first[1][0], Action::Acknowledge);
    assert_eq!(fixture.offsets(9).len(), 1);
}

#[test]
fn a_lease_can_be_extended() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send(1);
    let grants = fixture.receive(1);
    fixture.advance(20_000);
    let until_ms = fixture.now() + 30_000;
    let extended = fixture.settle(&grants[0], Action::Extend { lease_ms: 30_000 });
    assert_eq!(extended, SettleOutcome::Extended { until_ms });
    fixture.advance(29_999);
    fixture.tick();
    assert_eq!(fixture.offsets(1), [0; 0]);
    fixture.advance(1);
    fixture.tick();
    assert_eq!(fixture.offsets(1), [0]);
}

#[test]
fn a_returned_message_does_not_count_as_an_attempt() {
    for fifo in [false, true] {
        let settings = QueueSettings { attempts_max: 2, fifo, ..QueueSettings::default() };
        let mut fixture = Fixture::new(settings);
        fixture.send_with(Attributes { group: Some(1), ..Attributes::default() }).unwrap();
        for _ in 0..5 {
            let grants = fixture.receive(1);
            assert_eq!((grants[0].acquired, grants[0].failed), (1, 0));
            assert_eq!(fixture.settle(&grants[0], Action::Return), SettleOutcome::Done);
            assert_eq!(fixture.settle(&grants[0], Action::Return), SettleOutcome::LeaseEnded);
            let state = fixture.state();
            assert_eq!((state.leased, state.counts().available), (0, 1));
        }
        let totals = fixture.state().totals;
        assert_eq!((totals.acquired, totals.released, totals.failed), (0, 0, 0));
        fixture.receive(1);
    }
}
