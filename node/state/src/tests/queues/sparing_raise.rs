//! A raise from below feature level 3 removes no message that the old level would have delivered.

use kontiki_storage::id::{PartitionId, TopicId};

use super::{Fixture, QUEUE, Shard};
use crate::catalog::FeatureLevel;
use crate::era::Era;
use crate::partition::{self, Command};
use crate::queue::{Action, Overflow, QueueSettings};
use crate::restore::NewEra;
use crate::settings::Settings;
use crate::shard;

const SPARING: Command = Command::RaiseSparing { level: FeatureLevel::FLOOR };
const PLAIN: Command = Command::RaiseLevel { level: FeatureLevel(11) };
const RELEASE: Action = Action::Release { delay_ms: None, failed: false };

/// Returns a queue at level 2 with `count` messages of 100 bytes.
fn old_queue(settings: &QueueSettings, count: u32) -> Fixture {
    let mut fixture = Fixture::legacy(settings.clone());
    fixture.raise_level(FeatureLevel(2));
    fixture.reload = true;
    send(&mut fixture, count);
    fixture
}

fn send(fixture: &mut Fixture, count: u32) {
    for _ in 0..count {
        fixture.send(1);
    }
}

fn raise(fixture: &mut Fixture, command: Command) {
    fixture.shard.apply(command, &[]).unwrap();
    fixture.shard.reload();
}

/// Lets time pass, and returns the number of remaining messages.
fn left_after(fixture: &mut Fixture, milliseconds: i64) -> u64 {
    fixture.advance(milliseconds);
    assert!((0..100).any(|_| !fixture.tick()), "the ticks do not end: {:?}", fixture.state());
    fixture.state().unsettled
}

/// Acknowledges all available messages, and returns their offsets.
fn drain(fixture: &mut Fixture) -> Vec<u64> {
    let mut offsets = Vec::new();
    while let Some(grant) = fixture.receive(1).pop() {
        offsets.push(grant.offset.0);
        fixture.settle(&grant, Action::Acknowledge);
    }
    offsets
}

fn drop_head() -> QueueSettings {
    QueueSettings { overflow: Overflow::DropHead, lease_ms: 600_000, ..QueueSettings::default() }
}

fn with_ttl(time_to_live_ms: i64) -> QueueSettings {
    QueueSettings { time_to_live_ms, ..drop_head() }
}

#[test]
fn only_a_plain_raise_to_a_released_level_applies_a_lowered_length() {
    let level = FeatureLevel::SPARING_RAISES;
    let create = Command::CreatePartition {
        partition: PartitionId(8),
        topic: TopicId(2),
        settings: Settings::default(),
        settings_version: 1,
        queue: None,
        level: Some(level),
    };
    let cases = [(SPARING, 10), (Command::RaiseLevel { level }, 10), (create, 10), (PLAIN, 3)];
    for (command, left) in cases {
        let mut fixture = old_queue(&drop_head(), 10);
        fixture.alter(QueueSettings { length_max: 3, ..drop_head() });
        assert_eq!(left_after(&mut fixture, 0), 10);
        raise(&mut fixture, command.clone());
        assert_eq!(left_after(&mut fixture, 0), left, "{command:?}");
    }
}

#[test]
fn a_restore_applies_pending_limits_and_spares_in_one_step() {
    let lowered = QueueSettings { length_max: 3, ..drop_head() };
    let update = |partition| Command::UpdateSettings {
        partition,
        settings: Settings::default(),
        settings_version: 2,
        queue: Some(lowered.clone()),
    };
    for reload in [false, true] {
        let (mut fixture, mut new) = (old_queue(&drop_head(), 10), Shard::new(1));
        new.stamp = fixture.shard.stamp;
        // The backup lacks the first partition.
        let queue_updates = vec![update(PartitionId(99)), update(QUEUE)];
        let era = NewEra { era: Era(1), queue_updates, ..NewEra::default() };
        fixture.shard = fixture.shard.restored_in_era(new, reload, Some(era));
        assert_eq!(fixture.shard.machine.feature_level(), Some(FeatureLevel::SPARING_RAISES));
        // The sends of a client, and then the reconciler's update.
        send(&mut fixture, 5);
        fixture.alter(lowered.clone());
        assert_eq!(left_after(&mut fixture, 0), 13);
        assert_eq!(drain(&mut fixture), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 13, 14]);
    }
}

#[test]
fn lowered_limits_apply_only_to_later_messages() {
    let dead_letter = Some("dead".to_owned());
    for own in [
        drop_head(),
        QueueSettings { fifo: true, ..drop_head() },
        QueueSettings { fair_groups: true, ..drop_head() },
        QueueSettings { overflow: Overflow::DeadLetterHead, dead_letter, ..drop_head() },
    ] {
        for (length_max, bytes_max) in [(3, -1), (-1, 300), (3, 300)] {
            let lowered = QueueSettings { length_max, bytes_max, ..own.clone() };
            let mut fixture = old_queue(&own, 10);
            let leased = fixture.receive(1);
            fixture.alter(lowered.clone());
            raise(&mut fixture, SPARING);
            fixture.alter(lowered.clone());
            send(&mut fixture, 4);
            raise(&mut fixture, Command::RaiseLevel { level: FeatureLevel::NEWEST });
            send(&mut fixture, 1);
            left_after(&mut fixture, 0);
            fixture.settle(&leased[0], Action::Acknowledge);
            assert_eq!(drain(&mut fixture), [1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 13, 14], "{lowered:?}");
            let state = fixture.state();
            assert_eq!((state.spared, state.bytes, state.leased_bytes), (None, 0, 0));
        }
    }
}

#[test]
fn a_send_drops_no_messages_whose_estimated_size_is_zero() {
    for (command, left) in [(SPARING, 202), (PLAIN, 1)] {
        let mut fixture = old_queue(&drop_head(), 0);
        fixture.send(200);
        send(&mut fixture, 1);
        fixture.alter(QueueSettings { bytes_max: 100, ..drop_head() });
        raise(&mut fixture, command);
        send(&mut fixture, 2);
        assert_eq!(left_after(&mut fixture, 0), left);
    }
}

#[test]
fn a_queue_within_its_limits_spares_nothing() {
    let settings = QueueSettings { length_max: 3, bytes_max: 300, ..with_ttl(1_000) };
    let mut fixture = old_queue(&settings, 3);
    raise(&mut fixture, SPARING);
    assert_eq!(fixture.state().spared, None);
    send(&mut fixture, 1);
    assert_eq!(drain(&mut fixture), [1, 2, 3]);
}

#[test]
fn a_delivered_message_keeps_its_expiry() {
    let delayed = Action::Release { delay_ms: Some(500), failed: true };
    for (fifo, before) in [(false, -1), (false, 60_000), (true, -1), (true, 60_000)] {
        for action in [None, Some(RELEASE), Some(delayed)] {
            for (command, left) in [(SPARING, 1), (PLAIN, 0)] {
                let case = format!("fifo {fifo}, {before}, {action:?}, {command:?}");
                let mut fixture = old_queue(&QueueSettings { fifo, ..with_ttl(before) }, 2);
                let leased = fixture.receive(1);
                if let Some(action) = action {
                    fixture.settle(&leased[0], action);
                }
                fixture.alter(QueueSettings { fifo, ..with_ttl(1_000) });
                raise(&mut fixture, command);
                fixture.alter(QueueSettings { fifo, ..with_ttl(1_000) });
                send(&mut fixture, 1);
                assert_eq!(left_after(&mut fixture, 999), 3, "{case}");
                left_after(&mut fixture, 1);
                if action.is_none() {
                    fixture.settle(&leased[0], RELEASE);
                }
                assert_eq!(left_after(&mut fixture, 0), left, "{case}");
                for grant in fixture.receive(1) {
                    fixture.settle(&grant, RELEASE);
                }
                assert_eq!(left_after(&mut fixture, 58_999), left, "{case}");
                let left = if before == -1 { left } else { 0 };
                assert_eq!(left_after(&mut fixture, 1), left, "{case}");
            }
        }
    }
}

#[test]
fn other_messages_are_dead_lettered_on_time() {
    let settings = QueueSettings { dead_letter: Some("dead".to_owned()), ..with_ttl(1_000) };
    let mut fixture = old_queue(&settings, 3);
    let mut leased = fixture.receive(1);
    fixture.alter(QueueSettings { length_max: 1, ..settings });
    raise(&mut fixture, SPARING);
    leased.extend(fixture.receive(1));
    for grant in &leased {
        fixture.settle(grant, RELEASE);
    }
    for (milliseconds, moving) in [(999, 0), (1, 3)] {
        left_after(&mut fixture, milliseconds);
        assert_eq!(fixture.state().counts().moving, moving);
    }
}

#[test]
fn a_time_to_live_that_is_lowered_afterwards_applies_to_all_messages() {
    let mut fixture = old_queue(&drop_head(), 1);
    let leased = fixture.receive(1);
    fixture.settle(&leased[0], RELEASE);
    fixture.alter(with_ttl(1_000));
    raise(&mut fixture, SPARING);
    assert_eq!(left_after(&mut fixture, 5_000), 1);
    fixture.alter(with_ttl(999));
    assert_eq!(left_after(&mut fixture, 0), 0);
}

#[test]
fn lowered_attempts_and_retention_need_no_sparing() {
    let mut fixture = old_queue(&drop_head(), 1);
    for _ in 0..3 {
        let leased = fixture.receive(1);
        fixture.settle(&leased[0], RELEASE);
    }
    fixture.alter(QueueSettings { attempts_max: 2, retention_ms: 1_000, ..drop_head() });
    raise(&mut fixture, SPARING);
    assert_eq!(fixture.state().spared, None);
    assert_eq!(left_after(&mut fixture, 999), 1);
    assert_eq!(left_after(&mut fixture, 1), 0);
}

#[test]
fn only_a_shard_below_level_3_is_raised() {
    for (before, level) in [(1, 11), (2, 11), (3, 3), (10, 10), (12, 12)] {
        let mut fixture = Fixture::at_level(FeatureLevel(before));
        let reply = partition::Reply::LevelRaised { level: FeatureLevel(level) };
        assert_eq!(fixture.shard.apply(SPARING, &[]), Ok(shard::Reply::Partition(reply)));
    }
}

#[test]
fn a_level_that_cannot_spare_is_refused() {
    let mut fixture = old_queue(&drop_head(), 1);
    let command = Command::RaiseSparing { level: FeatureLevel(7) };
    assert!(fixture.shard.apply(command, &[]).is_err());
    assert_eq!(fixture.shard.machine.feature_level(), Some(FeatureLevel(2)));
}
