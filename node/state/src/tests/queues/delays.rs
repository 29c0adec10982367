//! Tests of the delay rules of other protocols: a time to live that starts after the delay, and a
//! lowered delay that applies to stored messages.

use super::*;
use crate::queue::read::MessageState;

const RELEASE: Action = Action::Release { delay_ms: None, failed: false };

impl Fixture {
    /// Whether `allowed` accepts each unsettled message, apart from those being moved or kept.
    pub(super) fn holds_only(&mut self, allowed: impl Fn(Offset) -> bool) -> bool {
        let (state, space) = (self.state(), self.shard.space);
        self.shard.write();
        let rows = &self.shard.rows;
        let batches = read::batches(rows, space, QUEUE, Offset(0), 1_000).unwrap();
        let offsets = batches.iter().flat_map(|batch| batch.base_offset.0..batch.next_offset().0);
        offsets.map(Offset).all(|offset| {
            let found = read::message_state(rows, space, QUEUE, &state, offset).unwrap();
            matches!(found, None | Some((MessageState::Moving | MessageState::Kept, _)))
                || allowed(offset)
        })
    }

    /// Advances the time, applies all due timers, and returns the number of unsettled messages.
    fn unsettled_after(&mut self, milliseconds: i64) -> u64 {
        self.advance(milliseconds);
        let mut ticks = 0;
        while self.state().due_ms.is_some_and(|due_ms| due_ms <= self.now()) {
            self.tick();
            ticks += 1;
            assert!(ticks < 100, "ticks do not terminate: {:?}", self.state());
        }
        self.state().unsettled
    }
}

fn with_ttl(time_to_live_ms: i64) -> QueueSettings {
    QueueSettings { time_to_live_ms, ..QueueSettings::default() }
}

fn delayed(delay_ms: i64) -> Attributes {
    Attributes { delay_ms: Some(delay_ms), ttl_after_delay: true, ..Attributes::default() }
}

#[test]
fn the_ttl_starts_after_the_delay_in_every_state() {
    let settings = QueueSettings { priority_max: 3, fair_groups: true, ..with_ttl(1_000) };
    for (priority, group) in [(0, None), (3, None), (0, Some(1))] {
        for (delay_ms, is_released) in [(400, false), (400, true), (5_000, false), (5_000, true)] {
            let mut fixture = Fixture::new(settings.clone());
            fixture.send_with(Attributes { priority, group, ..delayed(delay_ms) }).unwrap();
            assert_eq!(fixture.unsettled_after(delay_ms - 1), 1);
            assert_eq!(fixture.state().counts().scheduled, 1);
            assert_eq!(fixture.unsettled_after(1), 1);
            if is_released {
                let grant = fixture.receive(1)[0];
                fixture.settle(&grant, RELEASE);
            }
            assert_eq!(fixture.unsettled_after(999), 1);
            assert_eq!(fixture.unsettled_after(1), 0);
        }
    }
}

#[test]
fn other_messages_expire_among_more_delayed_ones_than_a_tick_handles() {
    let mut fixture = Fixture::new(with_ttl(1_000));
    let attributes = (0..600).map(|number| Attributes {
        number,
        ttl_after_delay: number % 2 == 0,
        ..delayed(if number % 2 == 0 { 5_000 } else { 500 })
    });
    fixture.send_to(QUEUE, 600, attributes.collect()).unwrap();
    fixture.send(5);
    assert_eq!(fixture.unsettled_after(1_000), 300);
    let purge = Command::Purge { queue: QUEUE, before: Offset(u64::MAX), limit: 1_000 };
    assert_eq!(fixture.apply(purge, &[]), Ok(Reply::Purged { removed: 300, more: false }));
}

#[test]
fn delayed_messages_keep_the_order_of_their_due_times() {
    let mut fixture = Fixture::new(with_ttl(1_000));
    for delay_ms in [3_000, 2_000, 2_500] {
        fixture.send_with(delayed(delay_ms)).unwrap();
    }
    assert_eq!(fixture.unsettled_after(3_000), 3);
    assert_eq!(fixture.offsets(3), [1, 2, 0]);
}

#[test]
fn the_ttl_at_the_end_of_the_delay_applies() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send_with(delayed(5_000)).unwrap();
    fixture.alter(with_ttl(300));
    assert_eq!([5_000, 299, 1].map(|ms| fixture.unsettled_after(ms)), [1, 1, 0]);
}

#[test]
fn a_ttl_of_zero_offers_the_message_once_after_its_delay() {
    for (queue_ttl_ms, time_to_live_ms) in [(0, None), (-1, Some(5_000))] {
        let mut fixture = Fixture::new(with_ttl(queue_ttl_ms));
        fixture.send_with(Attributes { time_to_live_ms, ..delayed(5_000) }).unwrap();
        assert_eq!(fixture.unsettled_after(5_000), 1);
        let grant = fixture.receive(1)[0];
        fixture.settle(&grant, RELEASE);
        assert_eq!(fixture.state().unsettled, 0);
    }
}

#[test]
fn retention_other_senders_and_older_levels_still_count_the_delay() {
    let native = Attributes { ttl_after_delay: false, ..delayed(5_000) };
    Fixture::new(with_ttl(1_000)).send_with(native).unwrap_err();
    Fixture::by_batches(with_ttl(1_000)).send_with(delayed(5_000)).unwrap_err();
    let mut fixture = Fixture::new(QueueSettings { retention_ms: 1_000, ..with_ttl(900) });
    fixture.send_with(delayed(5_000)).unwrap_err();
    fixture.send_with(delayed(500)).unwrap();
    assert_eq!([500, 499, 1].map(|ms| fixture.unsettled_after(ms)), [1, 1, 0]);
}

fn retroactive(delay_ms: i64) -> QueueSettings {
    QueueSettings { fifo: true, retroactive_delay: true, delay_ms, ..QueueSettings::default() }
}

#[test]
fn a_lowered_delay_counts_from_the_time_each_message_was_stored() {
    for reload in [false, true] {
        let mut fixture = Fixture::new(retroactive(60_000));
        fixture.reload = reload;
        fixture.send(250);
        fixture.advance(1_000);
        fixture.send(250);
        fixture.alter(retroactive(30_000));
        // The second change comes while the first is only partly applied.
        assert!(fixture.tick());
        assert_eq!(fixture.offsets(1), [0; 0]);
        fixture.alter(retroactive(500));
        fixture.send(1);
        for (elapsed_ms, available) in [(0, 250), (499, 250), (1, 501)] {
            fixture.unsettled_after(elapsed_ms);
            assert_eq!(fixture.state().counts().available, available);
        }
        assert_eq!(fixture.offsets(600), (0..501).collect::<Vec<u64>>());
    }
}

#[test]
fn a_raised_delay_does_not_postpone_stored_messages() {
    let mut fixture = Fixture::new(retroactive(1_000));
    fixture.send(1);
    fixture.alter(retroactive(9_000));
    fixture.alter(retroactive(5_000));
    fixture.unsettled_after(0);
    fixture.unsettled_after(1_000);
    assert_eq!(fixture.offsets(1), [0]);
}
