//! Tests of how a settings change affects stored messages: limits apply to all of them immediately,
//! but a running timer (lease, delay or backoff) keeps its original duration.

use kontiki_storage::id::Offset;

use super::{Fixture, QUEUE};
use crate::catalog::FeatureLevel;
use crate::queue::{
    Action, AttemptCounter, Attributes, Backoff, Command, Counts, Overflow, QueueSettings,
    SettleOutcome,
};

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };
const FAIL: Action = Action::Release { delay_ms: None, failed: true };

/// The situations in which a message can wait in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scenario {
    Plain,
    Priority,
    Fifo,
    BlockedInGroup,
    Fair,
    Delayed,
    Released,
    Failed,
}

const SCENARIOS: [Scenario; 8] = [
    Scenario::Plain,
    Scenario::Priority,
    Scenario::Fifo,
    Scenario::BlockedInGroup,
    Scenario::Fair,
    Scenario::Delayed,
    Scenario::Released,
    Scenario::Failed,
];

impl Scenario {
    fn settings(self, settings: &QueueSettings) -> QueueSettings {
        let fifo = matches!(self, Self::Fifo | Self::BlockedInGroup);
        QueueSettings {
            fifo,
            priority_max: if fifo { 0 } else { 5 },
            fair_groups: self == Self::Fair,
            lease_ms: 600_000,
            ..settings.clone()
        }
    }

    /// Sets up the queue so that exactly one message is waiting, in the state that this scenario
    /// names.
    fn set_up(self, fixture: &mut Fixture) {
        let attributes = Attributes { group: Some(1), ..Attributes::default() };
        let attributes = match self {
            Self::Priority => Attributes { priority: 3, ..attributes },
            Self::Delayed => Attributes { delay_ms: Some(50), ..attributes },
            Self::Plain
            | Self::Fifo
            | Self::BlockedInGroup
            | Self::Fair
            | Self::Released
            | Self::Failed => attributes,
        };
        fixture.send_with(attributes).unwrap();
        match self {
            Self::BlockedInGroup | Self::Fair => {
                // Send a second message and lease the first, which leaves the second waiting.
                fixture.send_with(attributes).unwrap();
                fixture.receive(1);
                if self == Self::BlockedInGroup {
                    assert_eq!(fixture.offsets(1), [0; 0]);
                }
            }
            Self::Released | Self::Failed => {
                let grants = fixture.receive(1);
                let action = if self == Self::Failed { FAIL } else { RELEASE };
                fixture.settle(&grants[0], action);
            }
            Self::Plain | Self::Priority | Self::Fifo | Self::Delayed => {}
        }
    }
}

fn queued_count(fixture: &Fixture) -> u64 {
    let Counts { available, scheduled, .. } = fixture.state().counts();
    available + scheduled
}

fn tick_all(fixture: &mut Fixture) {
    for _ in 0..100 {
        if !fixture.tick() {
            return;
        }
    }
    panic!("ticks do not terminate: {:?}", fixture.state());
}

/// This test also covers messages from earlier releases, which each store a copy of the queue's
/// TTL. That copy is ignored once the feature level is raised.
#[test]
fn the_current_ttl_applies_to_messages_in_every_state() {
    let none = QueueSettings::default();
    let short = QueueSettings { time_to_live_ms: 1_000, ..none.clone() };
    let long = QueueSettings { time_to_live_ms: 60_000, ..none.clone() };
    for scenario in SCENARIOS {
        for legacy in [false, true] {
            for (before, after, remaining) in
                [(&none, &short, 0), (&short, &long, 1), (&short, &none, 1)]
            {
                let create = if legacy { Fixture::legacy } else { Fixture::new };
                let mut fixture = create(scenario.settings(before));
                fixture.reload = true;
                scenario.set_up(&mut fixture);
                fixture.raise_level(FeatureLevel::NEWEST);
                fixture.advance(100);
                tick_all(&mut fixture);
                assert_eq!(queued_count(&fixture), 1, "{scenario:?}");
                fixture.alter(scenario.settings(after));
                fixture.advance(899);
                tick_all(&mut fixture);
                assert_eq!(queued_count(&fixture), 1, "{scenario:?}: expired too early");
                fixture.advance(1);
                tick_all(&mut fixture);
                assert_eq!(
                    queued_count(&fixture),
                    remaining,
                    "{scenario:?}, legacy: {legacy}, {before:?} {after:?}"
                );
                fixture.advance(58_999);
                tick_all(&mut fixture);
                assert_eq!(
                    queued_count(&fixture),
                    remaining,
                    "{scenario:?}, legacy: {legacy}: expired too early"
                );
                fixture.advance(1);
                tick_all(&mut fixture);
                let remaining = if after == &long { 0 } else { remaining };
                assert_eq!(
                    queued_count(&fixture),
                    remaining,
                    "{scenario:?}, legacy: {legacy}: did not expire"
                );
            }
        }
    }
}

#[test]
fn a_message_keeps_its_own_ttl() {
    for legacy in [false, true] {
        let create = if legacy { Fixture::legacy } else { Fixture::new };
        let long = QueueSettings { time_to_live_ms: 9_000, ..QueueSettings::default() };
        let mut fixture = create(QueueSettings { priority_max: 3, ..long.clone() });
        let attributes = Attributes { time_to_live_ms: Some(500), ..Attributes::default() };
        fixture.send_with(attributes).unwrap();
        fixture.send_with(Attributes { priority: 3, ..attributes }).unwrap();
        fixture.raise_level(FeatureLevel::NEWEST);
        fixture.alter(QueueSettings { priority_max: 3, ..QueueSettings::default() });
        fixture.advance(499);
        tick_all(&mut fixture);
        assert_eq!(queued_count(&fixture), 2);
        fixture.advance(1);
        tick_all(&mut fixture);
        assert_eq!((queued_count(&fixture), fixture.state().totals.dropped), (0, 2));
    }
}

#[test]
fn a_released_message_expires_by_the_current_settings() {
    for retention in [false, true] {
        let set = |span_ms| {
            let base = QueueSettings { lease_ms: 600_000, ..QueueSettings::default() };
            if retention {
                QueueSettings { retention_ms: span_ms, ..base }
            } else {
                QueueSettings { time_to_live_ms: span_ms, ..base }
            }
        };
        let mut fixture = Fixture::new(set(1_000));
        fixture.reload = true;
        fixture.send(2);
        let grants = fixture.receive(2);
        fixture.advance(1_000);
        tick_all(&mut fixture);
        fixture.settle(&grants[0], RELEASE);
        assert_eq!(fixture.state().unsettled, 1, "the message exceeds the age limit");
        fixture.alter(set(5_000));
        tick_all(&mut fixture);
        fixture.settle(&grants[1], RELEASE);
        tick_all(&mut fixture);
        assert_eq!(queued_count(&fixture), 1, "the message is within the new age limit");
        fixture.advance(3_999);
        tick_all(&mut fixture);
        assert_eq!(queued_count(&fixture), 1);
        fixture.advance(1);
        tick_all(&mut fixture);
        assert_eq!(fixture.state().unsettled, 0);
    }
}

/// When a command removes the first message of a FIFO group, the next one becomes the first. The
/// same command must remove that one too if it qualifies.
#[test]
fn newly_promoted_group_heads_are_removed_by_the_same_command() {
    let slow = QueueSettings { fifo: true, delay_ms: 1_000, ..QueueSettings::default() };
    let quick = QueueSettings { delay_ms: 0, ..slow.clone() };
    let group = |group| Attributes { group: Some(group), ..Attributes::default() };
    let purge = Command::Purge { queue: QUEUE, before: Offset(u64::MAX), limit: 100 };
    let with_ttl = QueueSettings { time_to_live_ms: 500, ..quick.clone() };
    let with_retention = QueueSettings { retention_ms: 500, ..quick.clone() };
    let small = QueueSettings { bytes_max: 200, overflow: Overflow::DropHead, ..quick.clone() };
    for (altered, remaining) in [(&quick, 0), (&with_ttl, 0), (&with_retention, 0), (&small, 2)] {
        let mut fixture = Fixture::new(slow.clone());
        fixture.reload = true;
        for number in [1, 2, 1, 2] {
            fixture.send_with(group(number)).unwrap();
        }
        fixture.alter(quick.clone());
        assert_eq!(fixture.offsets(9), [0; 0]);
        fixture.advance(1_000);
        tick_all(&mut fixture);
        assert_eq!(fixture.state().ready.values().sum::<u64>(), 2, "{:?}", fixture.state());
        fixture.alter(altered.clone());
        tick_all(&mut fixture);
        if altered == &quick {
            fixture.apply(purge.clone(), &[]).unwrap();
        }
        assert_eq!(fixture.state().unsettled, remaining, "{altered:?}");
        assert_eq!(fixture.offsets(9).len() as u64, remaining, "{altered:?}");
        fixture.alter(quick.clone());
        let sent = fixture.send_with(group(1)).unwrap().base_offset;
        assert_eq!(fixture.offsets(9), if remaining == 0 { vec![sent.0] } else { Vec::new() });
    }
}

/// Each case stores two messages, changes the settings, advances the time and checks the counts.
#[test]
fn limits_apply_immediately_and_running_delays_are_unchanged() {
    let base = QueueSettings { overflow: Overflow::DropHead, ..QueueSettings::default() };
    let reject = QueueSettings { overflow: Overflow::Reject, ..base.clone() };
    let dead_letter_head = QueueSettings {
        overflow: Overflow::DeadLetterHead,
        dead_letter: Some("dead".to_owned()),
        ..base.clone()
    };
    let delayed = QueueSettings { delay_ms: 1_000, ..base.clone() };
    let with_retention = QueueSettings { retention_ms: 1_000, ..base.clone() };
    let one = |settings: &QueueSettings| QueueSettings { length_max: 1, ..settings.clone() };
    let small = |settings: &QueueSettings| QueueSettings { bytes_max: 100, ..settings.clone() };
    // The last column has the expected message counts: available, scheduled, in transit, dropped.
    let table = [
        ("retention_ms, shorter", &base, with_retention.clone(), 1_000, [0, 0, 0, 2]),
        ("retention_ms, longer", &with_retention, base.clone(), 1_000, [2, 0, 0, 0]),
        ("delay_ms, shorter", &delayed, base.clone(), 999, [0, 2, 0, 0]),
        ("delay_ms, shorter", &delayed, base.clone(), 1_000, [2, 0, 0, 0]),
        ("delay_ms, longer", &base, delayed.clone(), 0, [2, 0, 0, 0]),
        ("length_max, drop-head", &base, one(&base), 0, [1, 0, 0, 1]),
        (
            "length_max, dead-letter-head",
            &dead_letter_head,
            one(&dead_letter_head),
            0,
            [1, 0, 1, 0],
        ),
        ("length_max, reject", &reject, one(&reject), 0, [2, 0, 0, 0]),
        ("bytes_max, drop-head", &base, small(&base), 0, [1, 0, 0, 1]),
        (
            "bytes_max, dead-letter-head",
            &dead_letter_head,
            small(&dead_letter_head),
            0,
            [1, 0, 1, 0],
        ),
        ("bytes_max, reject", &reject, small(&reject), 0, [2, 0, 0, 0]),
    ];
    for (name, before, after, elapsed_ms, expected) in table {
        let mut fixture = Fixture::new(before.clone());
        fixture.send(1);
        fixture.send(1);
        fixture.alter(after);
        fixture.advance(elapsed_ms);
        tick_all(&mut fixture);
        let Counts { available, scheduled, moving, .. } = fixture.state().counts();
        let actual = [available, scheduled, moving, fixture.state().totals.dropped];
        assert_eq!(actual, expected, "{name}, after {elapsed_ms} ms");
    }
}

#[test]
fn running_leases_and_backoffs_keep_their_deadlines() {
    let settings = |span_ms| QueueSettings {
        lease_ms: span_ms,
        backoff: Backoff { base_ms: span_ms, ..Backoff::default() },
        ..QueueSettings::default()
    };
    let mut fixture = Fixture::new(settings(5_000));
    fixture.send(2);
    let grants = fixture.receive(2);
    fixture.settle(&grants[0], FAIL);
    fixture.alter(settings(100));
    fixture.advance(4_999);
    tick_all(&mut fixture);
    let counts = fixture.state().counts();
    assert_eq!((counts.leased, counts.scheduled), (1, 1));
    fixture.advance(1);
    tick_all(&mut fixture);
    // The lease expired, which counts as a failed delivery. The retry delay uses the new setting.
    let again = fixture.receive(2);
    assert_eq!((again.len(), again[0].offset), (1, grants[0].offset));
    assert_eq!(again[0].until_ms, fixture.now() + 100);
    fixture.advance(100);
    tick_all(&mut fixture);
    assert_eq!(fixture.offsets(2), [1]);
}

#[test]
fn an_available_message_is_delivered_even_above_a_lowered_attempt_limit() {
    let set = |attempts_max| QueueSettings { attempts_max, ..QueueSettings::default() };
    for counted in [AttemptCounter::Acquired, AttemptCounter::Failed] {
        let set = |max| QueueSettings { attempts_counted: counted, ..set(max) };
        let mut fixture = Fixture::new(set(0));
        fixture.send(1);
        for _ in 0..3 {
            let grants = fixture.receive(1);
            fixture.settle(&grants[0], FAIL);
        }
        // Lower the attempt limit below the attempts that the message has already used. It is still
        // delivered, because the limit is checked only after a delivery.
        fixture.alter(set(2));
        assert_eq!(fixture.state().counts().available, 1);
        let grants = fixture.receive(1);
        assert_eq!(grants.len(), 1, "an available message was not delivered");
        fixture.settle(&grants[0], Action::Return);
        assert_eq!(fixture.state().counts().available, 1, "a return is not an attempt");
        let grants = fixture.receive(1);
        fixture.settle(&grants[0], FAIL);
        assert_eq!((fixture.state().unsettled, fixture.state().kept.messages), (0, 1));
    }
}

#[test]
fn a_message_released_after_its_last_attempt_is_dead_lettered() {
    let dead_letter = Some("dead".to_owned());
    let settings = QueueSettings { attempts_max: 1, dead_letter, ..QueueSettings::default() };
    let mut fixture = Fixture::new(settings.clone());
    fixture.send(1);
    let grants = fixture.receive(1);
    assert_eq!(fixture.settle(&grants[0], RELEASE), SettleOutcome::Done);
    let counts = fixture.state().counts();
    assert_eq!((counts.available, counts.moving), (0, 1));
    // With `AttemptCounter::Failed`, a plain release does not count toward the attempt limit.
    let settings = QueueSettings { attempts_counted: AttemptCounter::Failed, ..settings };
    let mut fixture = Fixture::new(settings);
    fixture.send(1);
    for _ in 0..3 {
        let grants = fixture.receive(1);
        fixture.settle(&grants[0], RELEASE);
        assert_eq!(fixture.state().counts().available, 1);
    }
}

#[test]
fn the_current_deduplication_window_applies() {
    let set =
        |window| QueueSettings { deduplication_window_ms: window, ..QueueSettings::default() };
    let message = Attributes { deduplication: Some([1; 16]), ..Attributes::default() };
    for (before, after, elapsed_ms, duplicate) in [
        (60_000, 1_000, 999, true),
        (60_000, 1_000, 1_000, false),
        (1_000, 60_000, 59_999, true),
        (1_000, 60_000, 60_000, false),
    ] {
        let mut fixture = Fixture::new(set(before));
        fixture.reload = true;
        fixture.send_with(message).unwrap();
        fixture.alter(set(after));
        for _ in 0..elapsed_ms / 1_000 {
            fixture.advance(1_000);
            tick_all(&mut fixture);
        }
        fixture.advance(elapsed_ms % 1_000);
        let sent = fixture.send_with(message).unwrap();
        let name = format!("{before} to {after}, after {elapsed_ms}");
        assert_eq!(sent.duplicates.is_empty(), !duplicate, "{name}");
        fixture.advance(90_000);
        tick_all(&mut fixture);
        assert_eq!(
            fixture.state().deduplication_ids,
            0,
            "{name}: the deduplication ID never expired"
        );
    }
}

#[test]
fn a_shorter_delay_of_a_fifo_queue_lets_other_groups_go_first() {
    for legacy in [false, true] {
        let slow = QueueSettings { fifo: true, delay_ms: 60_000, ..QueueSettings::default() };
        let slow = QueueSettings { lease_ms: 600_000, ..slow };
        let create = if legacy { Fixture::legacy } else { Fixture::new };
        let mut fixture = create(slow.clone());
        fixture.reload = true;
        let send = |fixture: &mut Fixture, group| {
            fixture.send_with(Attributes { group: Some(group), ..Attributes::default() }).unwrap();
        };
        for group in [1, 2, 1] {
            send(&mut fixture, group);
        }
        if legacy {
            fixture.alter(QueueSettings { delay_ms: 0, ..slow.clone() });
            fixture.raise_level(FeatureLevel::NEWEST);
        } else {
            fixture.alter(QueueSettings { delay_ms: 0, ..slow.clone() });
        }
        for group in [3, 1, 3] {
            send(&mut fixture, group);
        }
        let counts = fixture.state().counts();
        assert_eq!((counts.available, counts.scheduled), (3, 3));
        let free = fixture.receive(9);
        let actual: Vec<u64> = free.iter().map(|grant| grant.offset.0).collect();
        assert_eq!(actual, [3, 5], "an unblocked group was not delivered, legacy: {legacy}");
        fixture.settle(&free[0], Action::Acknowledge);
        fixture.advance(59_999);
        tick_all(&mut fixture);
        assert_eq!(fixture.offsets(9), [0; 0]);
        fixture.advance(1);
        tick_all(&mut fixture);
        assert_eq!(fixture.offsets(1), [0]);
        // Only the second message group is delivered: the first still has a leased message.
        assert_eq!(fixture.offsets(9), [1]);
        assert_eq!(fixture.state().unordered, None);
    }
}

#[test]
fn a_group_stays_ordered_when_its_delays_differ() {
    let slow = QueueSettings { fifo: true, delay_ms: 1_000, ..QueueSettings::default() };
    let mut fixture = Fixture::new(slow.clone());
    fixture.reload = true;
    fixture.send(1);
    fixture.alter(QueueSettings { delay_ms: 100, ..slow.clone() });
    fixture.send(2);
    fixture.alter(QueueSettings { delay_ms: 0, ..slow });
    fixture.send(1);
    let mut actual = Vec::new();
    for _ in 0..11 {
        for grant in fixture.receive(1) {
            assert!(fixture.now() >= 2_000, "delivered too early");
            actual.push(grant.offset.0);
            fixture.settle(&grant, Action::Acknowledge);
        }
        fixture.advance(100);
        tick_all(&mut fixture);
    }
    while let [grant] = fixture.receive(1)[..] {
        actual.push(grant.offset.0);
        fixture.settle(&grant, Action::Acknowledge);
    }
    assert_eq!(actual, [0, 1, 2, 3]);
    assert_eq!((fixture.state().unsettled, fixture.batches()), (0, 0));
}

/// Receives skip FIFO groups whose first message is delayed, however many there are. Every skipped
/// group is delivered once its delay ends.
#[test]
fn skipped_groups_resume_when_they_are_due() {
    let slow = QueueSettings { fifo: true, delay_ms: 1_000, ..QueueSettings::default() };
    let mut fixture = Fixture::new(slow.clone());
    let groups = |from: u64| -> Vec<Attributes> {
        let attributes = |number: u32| Attributes {
            number,
            group: Some(from + u64::from(number)),
            ..Attributes::default()
        };
        (0..3_000).map(attributes).collect()
    };
    fixture.send_to(QUEUE, 3_000, groups(0)).unwrap();
    fixture.send_to(QUEUE, 3_000, groups(0)).unwrap();
    fixture.alter(QueueSettings { delay_ms: 0, ..slow });
    fixture.send_to(QUEUE, 1, groups(9_000)[..1].to_vec()).unwrap();
    let mut free = fixture.offsets(1);
    if free.is_empty() {
        // A receive skips only a limited number of delayed messages, so it may return nothing. The
        // next receive continues where it stopped.
        assert!(
            fixture.state().due_ms.is_some_and(|due| due <= fixture.now()),
            "no retry is scheduled"
        );
        free = fixture.offsets(1);
    }
    assert_eq!(free, [6_000]);
    fixture.advance(1_000);
    while fixture.tick() {}
    let first = fixture.offsets(4_000);
    assert_eq!(first.len(), 4_000, "{:?}", fixture.state());
    let purge = Command::Purge { queue: QUEUE, before: Offset(u64::MAX), limit: 9_000 };
    fixture.apply(purge, &[]).unwrap();
    assert_eq!(fixture.state().unsettled, 4_001);
}
