//! Tests of restored messages that expire in a grace period.

use proptest::prelude::{any, proptest};

use super::*;
use crate::era::Era;
use crate::grace::{self, Grace};
use crate::queue::DropReason;
use crate::restore::NewEra;

const AGE_MS: i64 = 60_000;
const GRACE_MS: i64 = 100 * AGE_MS;

fn with_ttl() -> QueueSettings {
    QueueSettings { time_to_live_ms: AGE_MS, ..QueueSettings::default() }
}

fn with_retention() -> QueueSettings {
    QueueSettings { retention_ms: AGE_MS, ..QueueSettings::default() }
}

fn in_group(group: u64) -> Attributes {
    Attributes { group: Some(group), ..Attributes::default() }
}

impl Fixture {
    /// Restores the queue after its messages have expired.
    pub(super) fn restored_late(&mut self, reload: bool) -> Self {
        let mut new = Shard::new(1);
        new.stamp.time_ms = self.now() + 2 * AGE_MS;
        let grace_until_ms = Some(new.stamp.time_ms + GRACE_MS);
        let era = NewEra { era: Era(1), grace_until_ms, ..NewEra::default() };
        let shard = self.shard.restored_in_era(new, reload, Some(era));
        Self { shard, reload, settings_version: self.settings_version }
    }

    fn partition_row(&self) -> partition::PartitionState {
        self.shard.machine.partitions().unwrap().get(QUEUE).unwrap().clone()
    }

    /// Changes the settings as the catalog would.
    fn change_in_grace(&mut self, change: impl FnOnce(&mut Option<Grace>, &mut QueueSettings)) {
        let old = self.partition_row();
        let old_queue: &QueueSettings = old.kind.queue().unwrap();
        let (mut grace, mut queue) = (old.settings.grace, old_queue.clone());
        change(&mut grace, &mut queue);
        let [from, to] = [old_queue, &queue].map(|it| (&old.settings, Some(it)));
        let grace = grace.map(|it| it.after_change(from, to));
        self.settings_version += 1;
        let update = partition::Command::UpdateSettings {
            partition: QUEUE,
            settings: Settings { grace, ..Settings::default() },
            settings_version: self.settings_version,
            queue: Some(queue),
        };
        self.shard.apply(update, &[]).unwrap();
    }

    fn deliver_expired(&mut self) {
        self.change_in_grace(|grace, _| grace.as_mut().unwrap().delivers_expired = true);
    }

    /// Ticks while the timer is due, and returns the held and the dropped messages.
    fn held_and_dropped(&mut self) -> (u64, u64) {
        for _ in 0..1_000 {
            let state = self.state();
            if state.due_ms.is_none_or(|due_ms| due_ms > self.now()) {
                return (state.grace.held, state.totals.dropped);
            }
            self.apply(Command::Tick { queue: QUEUE, limit: 7, unattended_to: None }, &[]).unwrap();
        }
        panic!("the ticks do not end: {:?}", self.state());
    }

    fn consume_in_turn(&mut self) -> Vec<u64> {
        let mut offsets = Vec::new();
        while let Some(grant) = self.receive(1).pop() {
            self.settle(&grant, Action::Acknowledge);
            offsets.push(grant.offset.0);
        }
        offsets
    }
}

/// Returns a restored queue with 20 expired messages.
fn restored(settings: QueueSettings) -> Fixture {
    let mut old = Fixture::new(settings);
    old.send(20);
    old.restored_late(true)
}

#[test]
fn expired_messages_are_kept_until_the_end_and_affect_no_others() {
    for settings in [with_ttl(), with_retention()] {
        let mut fixture = restored(QueueSettings { length_max: 20, ..settings });
        fixture.shard.write();
        let Shard { rows, space, .. } = &fixture.shard;
        assert_eq!(grace::expiring(rows, *space, QUEUE, &fixture.partition_row()).unwrap(), 20);
        assert!(fixture.receive(5).is_empty());
        fixture.send(2);
        assert_eq!(fixture.consume_in_turn(), [20, 21]);
        fixture.send(3);
        fixture.advance(GRACE_MS - 1);
        assert_eq!(fixture.held_and_dropped(), (20, 3));
        fixture.advance(1);
        assert_eq!(fixture.held_and_dropped(), (0, 23));
        assert_eq!((fixture.batches(), fixture.state().bytes), (0, 0));
    }
}

#[test]
fn deletions_lowered_limits_and_an_early_end_act_at_once() {
    let actions: [fn(&mut Fixture); 4] = [
        |it| it.change_in_grace(|grace, _| *grace = None),
        |it| it.change_in_grace(|_, queue| queue.time_to_live_ms -= 1),
        |it| drop(it.apply(Command::Purge { queue: QUEUE, before: Offset(20), limit: 99 }, &[])),
        |it| {
            let offsets = (0..20).map(Offset).collect();
            it.apply(Command::Remove { queue: QUEUE, offsets }, &[]).unwrap();
        },
    ];
    for action in actions {
        let mut fixture = restored(with_ttl());
        fixture.change_in_grace(|_, queue| queue.time_to_live_ms += 1);
        assert_eq!(fixture.held_and_dropped(), (20, 0));
        action(&mut fixture);
        assert_eq!((fixture.held_and_dropped().0, fixture.batches()), (0, 0));
    }
}

#[test]
fn a_raised_limit_or_a_request_returns_messages_before_the_newer_ones_of_their_group() {
    let raise = |it: &mut Fixture| it.change_in_grace(|_, queue| queue.retention_ms = GRACE_MS);
    let actions: [fn(&mut Fixture); 2] = [raise, Fixture::deliver_expired];
    for action in actions {
        let mut old = Fixture::new(QueueSettings { fifo: true, ..with_retention() });
        for _ in 0..3 {
            old.send_with(in_group(1)).unwrap();
        }
        let mut fixture = old.restored_late(true);
        for _ in 0..2 {
            fixture.send_with(in_group(1)).unwrap();
        }
        let first = fixture.receive_many(&[1, 1]).remove(0).remove(0);
        fixture.settle(&first, Action::Acknowledge);
        action(&mut fixture);
        assert_eq!(fixture.held_and_dropped(), (0, 0));
        assert_eq!(fixture.consume_in_turn(), [0, 1, 2, 4]);
    }
}

#[test]
fn messages_that_are_delivered_on_request_expire_at_the_end() {
    let mut fixture = restored(with_ttl());
    fixture.deliver_expired();
    fixture.send(1);
    fixture.advance(AGE_MS);
    assert_eq!((fixture.held_and_dropped(), fixture.state().counts().available), ((0, 1), 20));
    fixture.advance(GRACE_MS);
    assert_eq!(fixture.held_and_dropped(), (0, 21));
}

#[test]
fn dead_lettering_continues_but_drops_no_restored_message() {
    // A native queue would keep them all.
    let labels = [("amqp.declared".to_owned(), "{}".to_owned())].into();
    let dead_letter = Some("dead".into());
    let mut fixture = restored(QueueSettings { dead_letter, labels, ..with_ttl() }.for_shard());
    fixture.send(1);
    fixture.advance(AGE_MS);
    assert_eq!((fixture.held_and_dropped(), fixture.state().moving()), ((0, 0), 21));
    let dropped = Some(DropReason::Unroutable);
    let done = Command::Transferred { queue: QUEUE, through: 20, dropped, parked: None };
    fixture.apply(done, &[]).unwrap();
    assert_eq!(fixture.held_and_dropped(), (20, 1));
}

#[test]
fn an_early_end_stops_the_delivery_of_messages_with_their_own_expiry() {
    let mut old = Fixture::new(QueueSettings::default());
    for time_to_live_ms in [1, 1, 3 * AGE_MS].map(Some) {
        old.send_with(Attributes { time_to_live_ms, ..Attributes::default() }).unwrap();
    }
    let mut fixture = old.restored_late(true);
    fixture.deliver_expired();
    fixture.held_and_dropped();
    let grant = fixture.receive(1).remove(0);
    fixture.change_in_grace(|grace, _| *grace = None);
    assert_eq!(fixture.held_and_dropped(), (0, 1));
    fixture.settle(&grant, Action::Release { delay_ms: None, failed: false });
    assert_eq!(fixture.consume_in_turn(), [2]);
}

#[test]
fn a_new_dead_letter_queue_takes_the_held_messages() {
    let mut fixture = restored(with_ttl());
    assert_eq!(fixture.held_and_dropped(), (20, 0));
    fixture.change_in_grace(|_, queue| queue.dead_letter = Some("dead".into()));
    assert_eq!((fixture.held_and_dropped(), fixture.state().moving()), ((0, 0), 20));
}

#[test]
fn histories_stay_until_the_end() {
    let mut old = Fixture::new(QueueSettings { track_ms: 1_000, ..QueueSettings::default() });
    old.send(1);
    old.consume_in_turn();
    let mut fixture = old.restored_late(true);
    for is_kept in [true, false] {
        fixture.held_and_dropped();
        fixture.shard.write();
        let Shard { rows, space, .. } = &fixture.shard;
        let found = crate::queue::tracking::track(rows, *space, QUEUE, Offset(0), fixture.now());
        assert_eq!(found.unwrap().is_some(), is_kept);
        assert_eq!(fixture.state().tracking.oldest_removal_ms.is_some(), is_kept);
        fixture.advance(GRACE_MS);
    }
}

/// Performs the operation that `step` selects, and returns the messages that it acknowledges.
fn perform(fixture: &mut Fixture, kind: u8, step: u8) -> Vec<u64> {
    let (operation, choice) = (step % 8, step / 8);
    match operation {
        0..=2 => {
            let attributes = Attributes {
                group: (kind > 0).then_some(u64::from(choice % 3)),
                priority: if kind == 0 { choice % 2 } else { 0 },
                time_to_live_ms: (choice > 24).then_some(AGE_MS / 2),
                ..Attributes::default()
            };
            fixture.send_with(attributes).unwrap();
        }
        3 => drop(fixture.receive(2)),
        4 => {
            let grants = fixture.receive(2);
            for grant in &grants {
                fixture.settle(grant, Action::Acknowledge);
            }
            return grants.iter().map(|grant| grant.offset.0).collect();
        }
        5 => fixture.advance(AGE_MS / 2),
        6 if choice < 4 => fixture.deliver_expired(),
        6 if choice < 16 => fixture.change_in_grace(|_, queue| queue.retention_ms += 2 * AGE_MS),
        _ => {
            drop(fixture.apply(Command::Tick { queue: QUEUE, limit: 3, unattended_to: None }, &[]))
        }
    }
    Vec::new()
}

proptest! {
    #[test]
    fn every_restored_message_can_be_received_once_on_every_replica(
        kind in 0..3_u8,
        before in any::<[u8; 16]>(),
        after in any::<[u8; 32]>(),
    ) {
        let (fifo, fair_groups, priority_max) = (kind == 1, kind == 2, u8::from(kind == 0));
        let unlimited = QueueSettings { attempts_max: 0, ..with_retention() };
        let mut old = Fixture::new(QueueSettings { fifo, fair_groups, priority_max, ..unlimited });
        for step in before {
            perform(&mut old, kind, step & !4);
        }
        let end = old.partition_row().log_end_offset.0;
        let states = [false, true].map(|reload| {
            let mut new = old.restored_late(reload);
            let mut all = after.map(|step| perform(&mut new, kind, step)).concat();
            new.deliver_expired();
            // Leases end in the first round, and their backoffs in the second.
            for _ in 0..2 {
                new.advance(20 * AGE_MS);
                new.held_and_dropped();
            }
            all.extend(new.consume_in_turn());
            all.retain(|offset| *offset < end);
            all.sort_unstable();
            assert_eq!((all, new.batches()), (Vec::from_iter(0..end), 0));
            new.state()
        });
        assert_eq!(states[0], states[1]);
    }
}

#[test]
fn a_planned_switch_keeps_a_running_period_and_begins_one_only_against_deletion_as_unused() {
    let switch = |old: &mut Fixture| {
        let (mut new, grace_until_ms) = (Shard::new(1), Some(old.now() + grace::PERIOD_MS));
        new.stamp = old.shard.stamp;
        let era = NewEra { era: Era(2), grace_until_ms, is_planned: true, ..NewEra::default() };
        old.shard = old.shard.restored_in_era(new, true, Some(era));
    };
    for auto_delete in [false, true] {
        let mut fixture = Fixture::new(QueueSettings { auto_delete, ..with_ttl() });
        fixture.send(3);
        switch(&mut fixture);
        fixture.advance(AGE_MS);
        assert_eq!(fixture.held_and_dropped(), (0, 3));
        let is_spared =
            fixture.partition_row().spares(grace::Limit::Unused, Offset(0), fixture.now());
        assert_eq!(is_spared, auto_delete);
    }
    let mut fixture = restored(with_ttl());
    assert_eq!(fixture.held_and_dropped(), (20, 0));
    fixture.send(1);
    switch(&mut fixture);
    fixture.advance(AGE_MS);
    assert_eq!(fixture.held_and_dropped(), (20, 1));
    fixture.advance(GRACE_MS);
    assert_eq!(fixture.held_and_dropped(), (0, 21));
}
