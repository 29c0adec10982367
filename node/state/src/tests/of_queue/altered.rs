//! Tests of how a settings change affects stored messages: limits apply to all of them immediately,
//! but a running timer (lease, delay or backoff) keeps its original duration.

use kontiki_storage::id::Offset;

use super::{Bench, QUEUE};
use crate::catalog::FeatureLevel;
use crate::queue::{
    Action, Attributes, Backoff, Command, Counter, Counts, Overflow, QueueSettings, Settled,
};

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };
const FAIL: Action = Action::Release { delay_ms: None, failed: true };

/// The ways in which a message can be queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    Priority,
    Fifo,
    Behind,
    Fair,
    Delayed,
    GivenBack,
    Failed,
}

const KINDS: [Kind; 8] = [
    Kind::Plain,
    Kind::Priority,
    Kind::Fifo,
    Kind::Behind,
    Kind::Fair,
    Kind::Delayed,
    Kind::GivenBack,
    Kind::Failed,
];

impl Kind {
    fn settings(self, settings: &QueueSettings) -> QueueSettings {
        let fifo = matches!(self, Self::Fifo | Self::Behind);
        QueueSettings {
            fifo,
            priority_max: if fifo { 0 } else { 5 },
            fair_groups: self == Self::Fair,
            lease_ms: 600_000,
            ..settings.clone()
        }
    }

    /// Leaves exactly one unleased message in the queue, queued as this scenario describes.
    fn put(self, bench: &mut Bench) {
        let own = Attributes { group: Some(1), ..Attributes::default() };
        let own = match self {
            Self::Priority => Attributes { priority: 3, ..own },
            Self::Delayed => Attributes { delay_ms: Some(50), ..own },
            Self::Plain
            | Self::Fifo
            | Self::Behind
            | Self::Fair
            | Self::GivenBack
            | Self::Failed => own,
        };
        bench.send_with(own).unwrap();
        match self {
            Self::Behind | Self::Fair => {
                // The first message is leased, and the cursor skips the second.
                bench.send_with(own).unwrap();
                bench.receive(1);
                if self == Self::Behind {
                    assert_eq!(bench.offsets(1), [0; 0]);
                }
            }
            Self::GivenBack | Self::Failed => {
                let grants = bench.receive(1);
                let action = if self == Self::Failed { FAIL } else { RELEASE };
                bench.settle(&grants[0], action);
            }
            Self::Plain | Self::Priority | Self::Fifo | Self::Delayed => {}
        }
    }
}

fn waiting(bench: &Bench) -> u64 {
    let Counts { available, scheduled, .. } = bench.state().counts();
    available + scheduled
}

fn tick_all(bench: &mut Bench) {
    for _ in 0..100 {
        if !bench.tick() {
            return;
        }
    }
    panic!("ticks do not terminate: {:?}", bench.state());
}

/// Also covers legacy queues: the per-message copy of the queue's TTL that an earlier release
/// stored is ignored once the shard's feature level is raised.
#[test]
fn a_time_to_live_counts_as_it_is_now_wherever_a_message_waits() {
    let none = QueueSettings::default();
    let short = QueueSettings { time_to_live_ms: 1_000, ..none.clone() };
    let long = QueueSettings { time_to_live_ms: 60_000, ..none.clone() };
    for kind in KINDS {
        for old in [false, true] {
            for (before, after, left) in
                [(&none, &short, 0), (&short, &long, 1), (&short, &none, 1)]
            {
                let make = if old { Bench::old } else { Bench::new };
                let mut bench = make(kind.settings(before));
                bench.reload = true;
                kind.put(&mut bench);
                bench.follow(FeatureLevel::NEWEST);
                bench.later(100);
                tick_all(&mut bench);
                assert_eq!(waiting(&bench), 1, "{kind:?}");
                bench.alter(kind.settings(after));
                bench.later(899);
                tick_all(&mut bench);
                assert_eq!(waiting(&bench), 1, "{kind:?}: expired too early");
                bench.later(1);
                tick_all(&mut bench);
                assert_eq!(waiting(&bench), left, "{kind:?}, legacy: {old}, {before:?} {after:?}");
                bench.later(58_999);
                tick_all(&mut bench);
                assert_eq!(waiting(&bench), left, "{kind:?}, legacy: {old}: expired too early");
                bench.later(1);
                tick_all(&mut bench);
                let left = if after == &long { 0 } else { left };
                assert_eq!(waiting(&bench), left, "{kind:?}, legacy: {old}: did not expire");
            }
        }
    }
}

#[test]
fn a_message_keeps_a_time_to_live_of_its_own() {
    for old in [false, true] {
        let make = if old { Bench::old } else { Bench::new };
        let long = QueueSettings { time_to_live_ms: 9_000, ..QueueSettings::default() };
        let mut bench = make(QueueSettings { priority_max: 3, ..long.clone() });
        let own = Attributes { time_to_live_ms: Some(500), ..Attributes::default() };
        bench.send_with(own).unwrap();
        bench.send_with(Attributes { priority: 3, ..own }).unwrap();
        bench.follow(FeatureLevel::NEWEST);
        bench.alter(QueueSettings { priority_max: 3, ..QueueSettings::default() });
        bench.later(499);
        tick_all(&mut bench);
        assert_eq!(waiting(&bench), 2);
        bench.later(1);
        tick_all(&mut bench);
        assert_eq!((waiting(&bench), bench.state().totals.dropped), (0, 2));
    }
}

#[test]
fn what_a_consumer_had_is_judged_by_what_is_set_when_it_comes_back() {
    for retention in [false, true] {
        let set = |span_ms| {
            let base = QueueSettings { lease_ms: 600_000, ..QueueSettings::default() };
            if retention {
                QueueSettings { retention_ms: span_ms, ..base }
            } else {
                QueueSettings { time_to_live_ms: span_ms, ..base }
            }
        };
        let mut bench = Bench::new(set(1_000));
        bench.reload = true;
        bench.send(2);
        let grants = bench.receive(2);
        bench.later(1_000);
        tick_all(&mut bench);
        bench.settle(&grants[0], RELEASE);
        assert_eq!(bench.state().unsettled, 1, "the message exceeds the age limit");
        bench.alter(set(5_000));
        tick_all(&mut bench);
        bench.settle(&grants[1], RELEASE);
        tick_all(&mut bench);
        assert_eq!(waiting(&bench), 1, "the message is within the new age limit");
        bench.later(3_999);
        tick_all(&mut bench);
        assert_eq!(waiting(&bench), 1);
        bench.later(1);
        tick_all(&mut bench);
        assert_eq!(bench.state().unsettled, 0);
    }
}

/// Removing the head of a message group promotes the next message within the same command.
#[test]
fn messages_that_have_just_become_heads_are_removed_with_the_others() {
    let slow = QueueSettings { fifo: true, delay_ms: 1_000, ..QueueSettings::default() };
    let quick = QueueSettings { delay_ms: 0, ..slow.clone() };
    let group = |group| Attributes { group: Some(group), ..Attributes::default() };
    let purge = Command::Purge { queue: QUEUE, before: Offset(u64::MAX), limit: 100 };
    let lives = QueueSettings { time_to_live_ms: 500, ..quick.clone() };
    let kept = QueueSettings { retention_ms: 500, ..quick.clone() };
    let small = QueueSettings { bytes_max: 200, overflow: Overflow::DropHead, ..quick.clone() };
    for (altered, left) in [(&quick, 0), (&lives, 0), (&kept, 0), (&small, 2)] {
        let mut bench = Bench::new(slow.clone());
        bench.reload = true;
        for number in [1, 2, 1, 2] {
            bench.send_with(group(number)).unwrap();
        }
        bench.alter(quick.clone());
        assert_eq!(bench.offsets(9), [0; 0]);
        bench.later(1_000);
        tick_all(&mut bench);
        assert_eq!(bench.state().ready.values().sum::<u64>(), 2, "{:?}", bench.state());
        bench.alter(altered.clone());
        tick_all(&mut bench);
        if altered == &quick {
            bench.apply(purge.clone(), &[]).unwrap();
        }
        assert_eq!(bench.state().unsettled, left, "{altered:?}");
        assert_eq!(bench.offsets(9).len() as u64, left, "{altered:?}");
        bench.alter(quick.clone());
        let sent = bench.send_with(group(1)).unwrap().base_offset;
        assert_eq!(bench.offsets(9), if left == 0 { vec![sent.0] } else { Vec::new() });
    }
}

/// Each case stores two messages, changes the settings, advances the time and checks the counts.
#[test]
fn limits_hold_at_once_and_a_time_that_has_begun_stays() {
    let base = QueueSettings { overflow: Overflow::DropHead, ..QueueSettings::default() };
    let reject = QueueSettings { overflow: Overflow::Reject, ..base.clone() };
    let spill = QueueSettings {
        overflow: Overflow::DeadLetterHead,
        dead_letter: Some("dead".to_owned()),
        ..base.clone()
    };
    let late = QueueSettings { delay_ms: 1_000, ..base.clone() };
    let kept = QueueSettings { retention_ms: 1_000, ..base.clone() };
    let one = |settings: &QueueSettings| QueueSettings { length_max: 1, ..settings.clone() };
    let small = |settings: &QueueSettings| QueueSettings { bytes_max: 100, ..settings.clone() };
    // Expected counts: available, scheduled, moving, dropped.
    let table = [
        ("retention_ms, shorter", &base, kept.clone(), 1_000, [0, 0, 0, 2]),
        ("retention_ms, longer", &kept, base.clone(), 1_000, [2, 0, 0, 0]),
        ("delay_ms, shorter", &late, base.clone(), 999, [0, 2, 0, 0]),
        ("delay_ms, shorter", &late, base.clone(), 1_000, [2, 0, 0, 0]),
        ("delay_ms, longer", &base, late.clone(), 0, [2, 0, 0, 0]),
        ("length_max, drop-head", &base, one(&base), 0, [1, 0, 0, 1]),
        ("length_max, dead-letter-head", &spill, one(&spill), 0, [1, 0, 1, 0]),
        ("length_max, reject", &reject, one(&reject), 0, [2, 0, 0, 0]),
        ("bytes_max, drop-head", &base, small(&base), 0, [1, 0, 0, 1]),
        ("bytes_max, dead-letter-head", &spill, small(&spill), 0, [1, 0, 1, 0]),
        ("bytes_max, reject", &reject, small(&reject), 0, [2, 0, 0, 0]),
    ];
    for (name, before, after, later_ms, expected) in table {
        let mut bench = Bench::new(before.clone());
        bench.send(1);
        bench.send(1);
        bench.alter(after);
        bench.later(later_ms);
        tick_all(&mut bench);
        let Counts { available, scheduled, moving, .. } = bench.state().counts();
        let got = [available, scheduled, moving, bench.state().totals.dropped];
        assert_eq!(got, expected, "{name}, after {later_ms} ms");
    }
}

#[test]
fn a_lease_and_a_pause_end_when_it_was_said() {
    let settings = |span_ms| QueueSettings {
        lease_ms: span_ms,
        backoff: Backoff { base_ms: span_ms, ..Backoff::default() },
        ..QueueSettings::default()
    };
    let mut bench = Bench::new(settings(5_000));
    bench.send(2);
    let grants = bench.receive(2);
    bench.settle(&grants[0], FAIL);
    bench.alter(settings(100));
    bench.later(4_999);
    tick_all(&mut bench);
    let counts = bench.state().counts();
    assert_eq!((counts.leased, counts.scheduled), (1, 1));
    bench.later(1);
    tick_all(&mut bench);
    // The expired lease counts as a failure, and its backoff uses the new setting.
    let again = bench.receive(2);
    assert_eq!((again.len(), again[0].offset), (1, grants[0].offset));
    assert_eq!(again[0].until_ms, bench.now() + 100);
    bench.later(100);
    tick_all(&mut bench);
    assert_eq!(bench.offsets(2), [1]);
}

#[test]
fn what_waits_can_be_received_however_often_it_was() {
    let set = |attempts_max| QueueSettings { attempts_max, ..QueueSettings::default() };
    for counted in [Counter::Acquired, Counter::Failed] {
        let set = |max| QueueSettings { attempts_counted: counted, ..set(max) };
        let mut bench = Bench::new(set(0));
        bench.send(1);
        for _ in 0..3 {
            let grants = bench.receive(1);
            bench.settle(&grants[0], FAIL);
        }
        // The new limit is below the attempt count; it is checked when the next delivery ends.
        bench.alter(set(2));
        assert_eq!(bench.state().counts().available, 1);
        let grants = bench.receive(1);
        assert_eq!(grants.len(), 1, "an available message was not delivered");
        bench.settle(&grants[0], Action::Return);
        assert_eq!(bench.state().counts().available, 1, "a return is not an attempt");
        let grants = bench.receive(1);
        bench.settle(&grants[0], FAIL);
        assert_eq!((bench.state().unsettled, bench.state().totals.dropped), (0, 1));
    }
}

#[test]
fn what_is_given_back_after_its_last_attempt_is_not_available() {
    let dead_letter = Some("dead".to_owned());
    let settings = QueueSettings { attempts_max: 1, dead_letter, ..QueueSettings::default() };
    let mut bench = Bench::new(settings.clone());
    bench.send(1);
    let grants = bench.receive(1);
    assert_eq!(bench.settle(&grants[0], RELEASE), Settled::Done);
    let counts = bench.state().counts();
    assert_eq!((counts.available, counts.moving), (0, 1));
    // If only failures are counted, a plain release is not an attempt.
    let settings = QueueSettings { attempts_counted: Counter::Failed, ..settings };
    let mut bench = Bench::new(settings);
    bench.send(1);
    for _ in 0..3 {
        let grants = bench.receive(1);
        bench.settle(&grants[0], RELEASE);
        assert_eq!(bench.state().counts().available, 1);
    }
}

#[test]
fn a_deduplication_window_counts_as_it_is_now() {
    let set =
        |window| QueueSettings { deduplication_window_ms: window, ..QueueSettings::default() };
    let message = Attributes { deduplication: Some([1; 16]), ..Attributes::default() };
    for (before, after, later_ms, duplicate) in [
        (60_000, 1_000, 999, true),
        (60_000, 1_000, 1_000, false),
        (1_000, 60_000, 59_999, true),
        (1_000, 60_000, 60_000, false),
    ] {
        let mut bench = Bench::new(set(before));
        bench.reload = true;
        bench.send_with(message).unwrap();
        bench.alter(set(after));
        for _ in 0..later_ms / 1_000 {
            bench.later(1_000);
            tick_all(&mut bench);
        }
        bench.later(later_ms % 1_000);
        let sent = bench.send_with(message).unwrap();
        let name = format!("{before} to {after}, after {later_ms}");
        assert_eq!(sent.duplicates.is_empty(), !duplicate, "{name}");
        bench.later(90_000);
        tick_all(&mut bench);
        assert_eq!(bench.state().seen, 0, "{name}: the deduplication ID never expired");
    }
}

#[test]
fn a_shorter_delay_of_a_fifo_queue_lets_other_groups_go_first() {
    for old in [false, true] {
        let slow = QueueSettings { fifo: true, delay_ms: 60_000, ..QueueSettings::default() };
        let slow = QueueSettings { lease_ms: 600_000, ..slow };
        let make = if old { Bench::old } else { Bench::new };
        let mut bench = make(slow.clone());
        bench.reload = true;
        let send = |bench: &mut Bench, group| {
            bench.send_with(Attributes { group: Some(group), ..Attributes::default() }).unwrap();
        };
        for group in [1, 2, 1] {
            send(&mut bench, group);
        }
        if old {
            bench.alter(QueueSettings { delay_ms: 0, ..slow.clone() });
            bench.follow(FeatureLevel::NEWEST);
        } else {
            bench.alter(QueueSettings { delay_ms: 0, ..slow.clone() });
        }
        for group in [3, 1, 3] {
            send(&mut bench, group);
        }
        let counts = bench.state().counts();
        assert_eq!((counts.available, counts.scheduled), (3, 3));
        let free = bench.receive(9);
        let got: Vec<u64> = free.iter().map(|grant| grant.offset.0).collect();
        assert_eq!(got, [3, 5], "an unblocked group was not delivered, legacy: {old}");
        bench.settle(&free[0], Action::Acknowledge);
        bench.later(59_999);
        tick_all(&mut bench);
        assert_eq!(bench.offsets(9), [0; 0]);
        bench.later(1);
        tick_all(&mut bench);
        assert_eq!(bench.offsets(1), [0]);
        // Group 1 is blocked by its leased message; group 2 is not.
        assert_eq!(bench.offsets(9), [1]);
        assert_eq!(bench.state().unordered, None);
    }
}

#[test]
fn a_group_has_its_order_although_its_delays_differ() {
    let slow = QueueSettings { fifo: true, delay_ms: 1_000, ..QueueSettings::default() };
    let mut bench = Bench::new(slow.clone());
    bench.reload = true;
    bench.send(1);
    bench.alter(QueueSettings { delay_ms: 100, ..slow.clone() });
    bench.send(2);
    bench.alter(QueueSettings { delay_ms: 0, ..slow });
    bench.send(1);
    let mut got = Vec::new();
    for _ in 0..11 {
        for grant in bench.receive(1) {
            assert!(bench.now() >= 2_000, "delivered too early");
            got.push(grant.offset.0);
            bench.settle(&grant, Action::Acknowledge);
        }
        bench.later(100);
        tick_all(&mut bench);
    }
    while let [grant] = bench.receive(1)[..] {
        got.push(grant.offset.0);
        bench.settle(&grant, Action::Acknowledge);
    }
    assert_eq!(got, [0, 1, 2, 3]);
    assert_eq!((bench.state().unsettled, bench.batches()), (0, 0));
}

/// The number of groups that resume at a skipped message is unlimited.
#[test]
fn groups_that_were_passed_over_go_on_when_they_are_due() {
    let slow = QueueSettings { fifo: true, delay_ms: 1_000, ..QueueSettings::default() };
    let mut bench = Bench::new(slow.clone());
    let groups = |from: u64| -> Vec<Attributes> {
        let own = |number: u32| Attributes {
            number,
            group: Some(from + u64::from(number)),
            ..Attributes::default()
        };
        (0..3_000).map(own).collect()
    };
    bench.send_to(QUEUE, 3_000, groups(0)).unwrap();
    bench.send_to(QUEUE, 3_000, groups(0)).unwrap();
    bench.alter(QueueSettings { delay_ms: 0, ..slow });
    bench.send_to(QUEUE, 1, groups(9_000)[..1].to_vec()).unwrap();
    let mut free = bench.offsets(1);
    if free.is_empty() {
        // One command skips a limited number of messages; the next command continues from there.
        assert!(
            bench.state().due_ms.is_some_and(|due| due <= bench.now()),
            "no retry is scheduled"
        );
        free = bench.offsets(1);
    }
    assert_eq!(free, [6_000]);
    bench.later(1_000);
    while bench.tick() {}
    let first = bench.offsets(4_000);
    assert_eq!(first.len(), 4_000, "{:?}", bench.state());
    let purge = Command::Purge { queue: QUEUE, before: Offset(u64::MAX), limit: 9_000 };
    bench.apply(purge, &[]).unwrap();
    assert_eq!(bench.state().unsettled, 4_001);
}
