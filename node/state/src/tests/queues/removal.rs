//! Tests of removing single messages at an operator's request.

use super::*;
use crate::tests::frozen::hex;

impl Fixture {
    /// Removes messages, and returns how many there were.
    pub(super) fn remove(&mut self, offsets: &[u64]) -> u64 {
        let offsets = offsets.iter().copied().map(Offset).collect();
        let reply = self.apply(Command::Remove { queue: QUEUE, offsets }, &[]);
        let Ok(Reply::Purged { removed, more: false }) = reply else { panic!("{reply:?}") };
        removed
    }
}

#[test]
fn messages_are_removed_once_in_every_state_except_in_transit() {
    let dead_letter = Some("dead".to_owned());
    let mut fixture =
        Fixture::new(QueueSettings { dead_letter, priority_max: 3, ..QueueSettings::default() });
    fixture.reload = true;
    fixture.send(6);
    let grants = fixture.receive(4);
    fixture.settle(&grants[0], Action::Reject);
    fixture.settle(&grants[1], Action::Release { delay_ms: None, failed: false });
    fixture.settle(&grants[2], Action::Release { delay_ms: Some(500), failed: true });
    fixture.send_with(Attributes { priority: 2, ..Attributes::default() }).unwrap();
    fixture.send_with(Attributes { delay_ms: Some(500), ..Attributes::default() }).unwrap();

    let offsets = [0, 1, 2, 3, 5, 5, 6, 7, 8, u64::MAX];
    assert_eq!([fixture.remove(&offsets), fixture.remove(&offsets)], [6, 0]);
    let state = fixture.state();
    let counts = state.counts();
    assert_eq!((counts.available, counts.leased, counts.scheduled, counts.moving), (1, 0, 0, 1));
    assert_eq!((state.totals.purged, state.totals.acknowledged, state.leased_bytes), (6, 0, 0));
    assert_eq!(fixture.history(2), None);
    for action in [Action::Acknowledge, Action::Return, Action::Reject] {
        assert_eq!(fixture.settle(&grants[3], action), SettleOutcome::LeaseEnded);
    }
    fixture.advance(60_000);
    while fixture.tick() {}
    assert_eq!(fixture.offsets(10), [4]);
}

#[test]
fn a_fifo_group_continues_after_a_removed_message() {
    let mut fixture = Fixture::new(QueueSettings { fifo: true, ..QueueSettings::default() });
    fixture.reload = true;
    for _ in 0..5 {
        fixture.send_with(Attributes { group: Some(1), ..Attributes::default() }).unwrap();
    }
    assert_eq!(fixture.offsets(1), [0]);
    assert_eq!(fixture.remove(&[1]), 1);
    assert_eq!(fixture.offsets(1), [0; 0], "the leased message still blocks its group");
    assert_eq!(fixture.remove(&[0, 2]), 2);
    assert_eq!(fixture.offsets(5), [3, 4]);
}

#[test]
fn the_history_shows_the_removal() {
    let mut fixture = Fixture::new(QueueSettings { track_ms: 60_000, ..QueueSettings::default() });
    fixture.send(2);
    fixture.receive(1);
    fixture.remove(&[0, 1]);
    assert_eq!(fixture.steps(0), "Stored, Delivered, Purged by id");
    assert_eq!(fixture.steps(1), "Stored, Purged by id");
    assert_eq!((fixture.state().bytes, fixture.batches()), (0, 0));
}

#[test]
fn the_encoding_is_frozen() {
    let offsets = vec![Offset(3), Offset(4)];
    let command = shard::Command::from(Command::Remove { queue: QUEUE, offsets });
    assert_eq!(hex(&command.encode()), "01820281820f8207820304");
    let postpone = Command::Postpone { queue: QUEUE, leases: vec![(3, 4)], delay_ms: 60_000 };
    let command = shard::Command::from(postpone);
    assert_eq!(hex(&command.encode()), "01820281821583078182030419ea60");
    assert_eq!(shard::Command::decode(&command.encode()), Ok(command));
}

#[test]
fn a_postponed_message_uses_no_attempt_and_lets_later_ones_pass() {
    let mut fixture = Fixture::new(QueueSettings { attempts_max: 1, ..QueueSettings::default() });
    fixture.reload = true;
    fixture.send(2);
    let first = fixture.receive(1)[0];
    let leases = vec![(first.offset.0, first.lease + 1), (first.offset.0, first.lease)];
    let reply = fixture.apply(Command::Postpone { queue: QUEUE, leases, delay_ms: 500 }, &[]);
    assert_eq!(reply, Ok(Reply::Settled(vec![SettleOutcome::LeaseEnded, SettleOutcome::Done])));
    let offsets =
        |grants: Vec<Grant>| Vec::from_iter(grants.iter().map(|it| (it.offset.0, it.acquired)));
    assert_eq!(offsets(fixture.receive(2)), [(1, 1)]);
    fixture.advance(500);
    fixture.tick();
    assert_eq!(offsets(fixture.receive(2)), [(0, 1)]);
}
