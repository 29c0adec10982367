//! Tests of units of work that advance a durable subscription's position.

use kontiki_storage::id::SubscriptionId;

use super::*;
use crate::partition::transaction::AdvancePosition;
use crate::partition::{CommitPosition, PositionKey};

const KEY: PositionKey = PositionKey { partition: LOG, subscription: SubscriptionId(3) };

fn advance(expected: Option<u64>, offset: u64) -> Write {
    Write::Position(AdvancePosition { key: KEY, expected, offset, skipped: None })
}

impl Fixture {
    /// Returns a fixture whose position is 5.
    fn at_five() -> Self {
        let mut fixture = Self::new();
        fixture.ok(execute(id(9), vec![advance(None, 5)]));
        fixture
    }

    /// Returns the position, and whether it is pinned.
    fn subscription_position(&mut self) -> Option<(u64, bool)> {
        self.shard.write();
        let (rows, space) = (&self.shard.rows, self.shard.space);
        let found = partition::read::position(rows, space, LOG, KEY.subscription).unwrap();
        found.map(|position| (position.offset.0, position.pinned_by.is_some()))
    }

    fn delete_position(&mut self) {
        self.shard.apply(partition::Command::DeletePositions(vec![KEY]), &[]).unwrap();
    }

    fn commit_position(&mut self, offset: u64) {
        let PositionKey { partition, subscription } = KEY;
        let offset = Offset(offset);
        let commit = CommitPosition {
            partition,
            subscription,
            offset,
            reset: false,
            generation: 0,
            is_newer: false,
            skipped: None,
        };
        self.shard.apply(partition::Command::CommitPositions(vec![commit]), &[]).unwrap();
    }
}

#[test]
fn a_repeated_or_stale_unit_sends_nothing() {
    let mut fixture = Fixture::at_five();
    let unit = |expected| execute(id(1), vec![send(101), advance(expected, 8)]);
    fixture.ok(unit(Some(5)));
    for expected in [Some(5), None] {
        fixture.refuses(unit(expected), Refused::PositionChanged { current: Some(8), expected });
    }
    fixture.refuses_as_invalid(execute(id(1), vec![advance(Some(8), 7)]));
    assert_eq!(fixture.visible(QUEUE), [101]);
    assert_eq!(fixture.subscription_position(), Some((8, false)));
    fixture.assert_no_leak();
}

#[test]
fn a_staged_position_is_pinned_until_the_inputs_are_finished() {
    for (decision, offset) in [(Commit, 8), (Abort, 5)] {
        let mut fixture = Fixture::at_five();
        fixture.ok(stage(id(1), 0, vec![send(101), advance(Some(5), 8)]));
        if decision == Commit {
            fixture.ok(finish(id(1), Commit, Phase::Outputs));
        }
        let second = fixture.refusal(stage(id(2), 0, vec![advance(Some(5), 6)])).rejection;
        assert!(matches!(second, Rejection::Transaction(Refused::Contended(_))), "{second:?}");
        fixture.ok(finish(id(2), Abort, Phase::All));
        fixture.delete_position();
        assert_eq!(fixture.subscription_position(), Some((5, true)));
        fixture.ok(finish(id(1), decision, Phase::All));
        assert_eq!(fixture.subscription_position(), Some((offset, false)));
        fixture.assert_no_leak();
    }
}

#[test]
fn a_refused_unit_leaves_no_first_position() {
    let mut fixture = Fixture::new();
    fixture.refusal(execute(id(1), vec![advance(None, 5), produce(MISSING, 101)]));
    assert_eq!(fixture.subscription_position(), None);
}

#[test]
fn a_delayed_commit_of_the_start_offset_skips_nothing() {
    let mut fixture = Fixture::new();
    fixture.ok(execute(id(9), vec![produce(LOG, 101), produce(LOG, 102), produce(LOG, 103)]));
    fixture.commit_position(0);
    fixture.ok(stage(id(1), 0, vec![advance(Some(0), 1)]));
    fixture.commit_position(3);
    fixture.ok(finish(id(1), Commit, Phase::All));
    fixture.commit_position(3);
    assert_eq!(fixture.subscription_position(), Some((1, false)));
}

#[test]
fn a_deleted_position_refuses_delayed_units() {
    let mut fixture = Fixture::at_five();
    fixture.delete_position();
    let unit = execute(id(1), vec![send(101), advance(Some(5), 8)]);
    fixture.refuses(unit, Refused::PositionChanged { current: None, expected: Some(5) });
}

#[test]
fn finishing_tolerates_a_deleted_partition() {
    for decision in [Commit, Abort] {
        let mut fixture = Fixture::at_five();
        fixture.ok(stage(id(1), 0, vec![advance(Some(5), 8)]));
        fixture.delete(LOG);
        fixture.ok(finish(id(1), decision, Phase::All));
        assert_eq!(fixture.subscription_position(), None);
        fixture.assert_no_leak();
    }
}

#[test]
fn a_restored_pin_is_finished_with_its_unit() {
    for (decision, offset, sent) in [(Commit, 8, 1), (Abort, 5, 0)] {
        let mut old = Fixture::at_five();
        old.ok(stage(id(1), 0, vec![send(101), advance(Some(5), 8)]));
        let mut new = old.restored(true);
        assert_eq!(new.subscription_position(), Some((5, true)));
        new.ok(finish(id(1), decision, Phase::All));
        assert_eq!(new.subscription_position(), Some((offset, false)));
        assert_eq!(new.visible(QUEUE).len(), sent);
    }
}
