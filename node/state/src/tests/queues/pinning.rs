//! Tests of the leases that transactions pin, and later settle or unpin.

use std::fmt::Write as _;

use super::*;
use crate::apply::outcome;
use crate::queue::{LimitScope, Overflow, PurgeScope, StageSettle};
use crate::rejection::TransactionRejection;
use crate::tests::frozen::{compare, hex};

const LEASE_MS: i64 = 30_000;
const RELEASE: Action = Action::Release { delay_ms: None, failed: false };

impl Fixture {
    fn pin(&mut self, stage: &StageSettle) -> Result<(), Rejection> {
        let before = self.shard.hash();
        let pinned = self.call(|queues, partitions, context| {
            outcome(queues.stage_settle(partitions, context, stage)).unwrap()
        });
        assert!(pinned.is_ok() || self.shard.hash() == before, "a rejection changed rows");
        pinned
    }

    fn commit_settle(&mut self, stage: &StageSettle) {
        self.call(|queues, partitions, context| queues.commit_settle(partitions, context, stage))
            .unwrap();
    }

    fn abort_settle(&mut self, stage: &StageSettle) {
        self.call(|queues, partitions, context| queues.abort_settle(partitions, context, stage))
            .unwrap();
    }
}

fn stage_of(grants: &[Grant], action: Action) -> StageSettle {
    let settlement =
        |grant: &Grant| Settlement { offset: grant.offset, lease: grant.lease, action };
    let settlements = grants.iter().map(settlement).collect();
    StageSettle { queue: QUEUE, settlements, reasons: Vec::new() }
}

fn with_dead_letter() -> QueueSettings {
    let dead_letter = Some("dead".to_owned());
    QueueSettings { lease_ms: LEASE_MS, dead_letter, ..QueueSettings::default() }
}

/// Returns a queue with one message, whose lease is pinned for `action`.
fn pinned(settings: QueueSettings, action: Action) -> (Fixture, Grant, StageSettle) {
    pin_in(Fixture::new(settings), action)
}

fn pin_in(mut fixture: Fixture, action: Action) -> (Fixture, Grant, StageSettle) {
    fixture.reload = true;
    fixture.send(1);
    let grant = fixture.receive(1)[0];
    let stage = stage_of(&[grant], action);
    fixture.pin(&stage).unwrap();
    (fixture, grant, stage)
}

#[test]
fn a_pinned_lease_has_no_timer_and_commits_long_after_its_deadline() {
    let settings =
        QueueSettings { time_to_live_ms: 60_000, retention_ms: 90_000, ..with_dead_letter() };
    let (mut fixture, _, stage) = pinned(settings, Action::Acknowledge);
    fixture.advance(100 * LEASE_MS);
    let mut fixture = fixture.restored();
    assert!(!fixture.tick());
    assert_eq!((fixture.state().due_ms, fixture.state().leased), (None, 1));
    assert!(fixture.receive(1).is_empty());
    fixture.commit_settle(&stage);
    let state = fixture.state();
    assert_eq!((state.totals.acknowledged, state.unsettled, state.leased_bytes), (1, 0, 0));
    assert_eq!(fixture.batches(), 0);
}

#[test]
fn a_committed_release_redelivers_the_message_unpinned() {
    let (mut fixture, _, stage) = pinned(with_dead_letter(), RELEASE);
    fixture.advance(2 * LEASE_MS);
    fixture.tick();
    fixture.commit_settle(&stage);
    assert!(fixture.was_woken());
    let again = fixture.receive(1)[0];
    assert_eq!((again.acquired, again.failed), (2, 0));
    assert_eq!(fixture.settle(&again, Action::Acknowledge), SettleOutcome::Done);
}

#[test]
fn a_committed_rejection_dead_letters_the_message_with_its_reason() {
    let mut fixture = Fixture::new(with_dead_letter());
    fixture.send(1);
    let reasons = vec![reason("E", "broken")];
    let stage = StageSettle { reasons, ..stage_of(&fixture.receive(1), Action::Reject) };
    fixture.pin(&stage).unwrap();
    assert!(fixture.dead_letters().is_empty());
    fixture.commit_settle(&stage);
    assert_eq!(fixture.dead_letters(), [0]);
    assert_eq!(fixture.history(0).unwrap().error, "broken");
}

#[test]
fn an_abort_restores_the_timer_of_the_lease() {
    for pinned_ms in [1, 2 * LEASE_MS] {
        let (mut fixture, grant, stage) = pinned(with_dead_letter(), Action::Acknowledge);
        fixture.advance(pinned_ms);
        fixture.tick();
        fixture.abort_settle(&stage);
        assert!(fixture.was_woken());
        assert_eq!(fixture.state().due_ms, Some(grant.until_ms));
        fixture.tick();
        assert_eq!(fixture.state().leased, u64::from(pinned_ms < LEASE_MS));
        fixture.advance(LEASE_MS);
        fixture.tick();
        assert_eq!(fixture.state().totals.leases_ended, 1);
    }
}

#[test]
fn a_message_that_expired_while_pinned_is_dead_lettered_after_the_abort() {
    let settings = QueueSettings { time_to_live_ms: 1_000, ..with_dead_letter() };
    let (mut fixture, _, stage) = pinned(settings, Action::Acknowledge);
    fixture.advance(2 * LEASE_MS);
    fixture.tick();
    assert!(fixture.dead_letters().is_empty());
    fixture.abort_settle(&stage);
    fixture.tick();
    assert_eq!(fixture.dead_letters(), [0]);
}

#[test]
fn other_settlements_are_refused_until_the_abort() {
    for fifo in [false, true] {
        let (mut fixture, grant, stage) =
            pinned(QueueSettings { fifo, ..with_dead_letter() }, RELEASE);
        let before = fixture.shard.hash();
        for action in [Action::Acknowledge, RELEASE, Action::Reject, Action::Return, Action::Delete]
        {
            assert_eq!(fixture.settle(&grant, action), SettleOutcome::Pinned, "{action:?}");
        }
        let stale = Grant { lease: grant.lease + 1, ..grant };
        assert_eq!(fixture.settle(&stale, Action::Acknowledge), SettleOutcome::LeaseEnded);
        assert_eq!(fixture.settle(&stale, Action::Withdraw), SettleOutcome::Pinned);
        let deleted = if fifo { SettleOutcome::LeaseEnded } else { SettleOutcome::Pinned };
        assert_eq!(fixture.settle(&stale, Action::Delete), deleted);
        assert_eq!(fixture.shard.hash(), before);
        fixture.abort_settle(&stage);
        assert_eq!(fixture.settle(&grant, Action::Acknowledge), SettleOutcome::Done);
    }
}

#[test]
fn extending_a_pinned_lease_moves_its_deadline_and_keeps_the_pin() {
    let (mut fixture, grant, stage) = pinned(with_dead_letter(), Action::Acknowledge);
    let until_ms = fixture.now() + 3 * LEASE_MS;
    let extended = fixture.settle(&grant, Action::Extend { lease_ms: 3 * LEASE_MS });
    assert_eq!(extended, SettleOutcome::Extended { until_ms });
    fixture.tick();
    assert_eq!(fixture.state().due_ms, None);
    fixture.abort_settle(&stage);
    assert_eq!(fixture.state().due_ms, Some(until_ms));
}

#[test]
fn purges_removals_moves_and_lowered_limits_skip_a_pinned_message() {
    let settings = QueueSettings { purge_scope: PurgeScope::All, ..with_dead_letter() };
    let (mut fixture, _, stage) = pinned(settings.clone(), Action::Acknowledge);
    fixture.send(2);
    fixture.receive(1);
    let purge = Command::Purge { queue: QUEUE, before: Offset(3), limit: 100 };
    assert_eq!(fixture.apply(purge, &[]), Ok(Reply::Purged { removed: 2, more: false }));
    assert_eq!(fixture.remove(&[0]), 0);
    let divert = Command::Divert { queue: QUEUE, offsets: vec![Offset(0)], target: "b".to_owned() };
    assert_eq!(fixture.apply(divert, &[]), Ok(Reply::Diverted { messages: 0 }));
    fixture.advance(2 * LEASE_MS);
    for limit_scope in [settings.limit_scope, LimitScope::Ready] {
        let overflow = Overflow::DropHead;
        fixture.alter(QueueSettings { bytes_max: 1, overflow, limit_scope, ..settings.clone() });
        assert!(!fixture.tick());
    }
    fixture.commit_settle(&stage);
    assert_eq!((fixture.state().totals.acknowledged, fixture.state().unsettled), (1, 0));
}

#[test]
fn a_retried_receive_leaves_out_pinned_messages() {
    let mut fixture = Fixture::new(with_dead_letter());
    fixture.send(2);
    let request = Acquire { max: 2, attempt: Some(9), ..Acquire::default() };
    let acquire =
        Command::Acquire { queue: QUEUE, requests: vec![request], recipients: Vec::new() };
    let Ok(Reply::Acquired(granted)) = fixture.apply(acquire, &[]) else { panic!("no leases") };
    fixture.pin(&stage_of(&granted[0][..1], Action::Acknowledge)).unwrap();
    let retried = fixture.apply(Command::Reacquire { queue: QUEUE, request }, &[]);
    assert_eq!(retried, Ok(Reply::Acquired(vec![vec![granted[0][1]]])));
}

#[test]
fn a_pinned_message_blocks_its_fifo_group_until_the_commit() {
    let settings = QueueSettings { fifo: true, ..with_dead_letter() };
    let (mut fixture, _, stage) = pinned(settings, Action::Acknowledge);
    fixture.send(1);
    fixture.advance(2 * LEASE_MS);
    fixture.tick();
    assert!(fixture.receive(9).is_empty());
    fixture.commit_settle(&stage);
    assert!(fixture.was_woken());
    assert_eq!(fixture.offsets(9), [1]);
}

#[test]
fn one_refused_lease_leaves_all_unpinned() {
    let (mut fixture, taken, _) = pinned(with_dead_letter(), Action::Acknowledge);
    fixture.send(3);
    let [free, settled, released] = fixture.receive(3)[..] else { panic!("not three leases") };
    fixture.settle(&settled, Action::Acknowledge);
    fixture.settle(&released, RELEASE);
    for ended in [settled, released, Grant { lease: 99, ..free }, Grant { lease: 99, ..taken }] {
        let expected = TransactionRejection::LeaseEnded(QUEUE, ended.offset);
        assert_eq!(fixture.pin(&stage_of(&[free, ended], RELEASE)), Err(expected.into()));
    }
    let refused = fixture.pin(&stage_of(&[free, taken], RELEASE));
    assert!(matches!(refused, Err(Rejection::Transaction(TransactionRejection::Contended(_)))));
    for invalid in [
        stage_of(&[], RELEASE),
        stage_of(&[free, free], RELEASE),
        stage_of(&[free], Action::Delete),
        stage_of(&[free], Action::Extend { lease_ms: 1 }),
        stage_of(&[free], Action::Release { delay_ms: Some(-1), failed: false }),
        StageSettle { reasons: vec![reason("E", "")], ..stage_of(&[free], Action::Acknowledge) },
    ] {
        let refused = fixture.pin(&invalid);
        assert!(matches!(refused, Err(Rejection::InvalidArgument { .. })), "{invalid:?}");
    }
    assert_eq!(fixture.settle(&free, Action::Acknowledge), SettleOutcome::Done);
}

#[test]
fn a_pinned_lease_does_not_delay_the_deletion_of_its_queue() {
    let (mut fixture, _, stage) = pinned(with_dead_letter(), Action::Reject);
    fixture.advance(2 * LEASE_MS);
    assert_eq!(fixture.drain(), partition::Reply::Draining, "a tick is due");
    let finish = |fixture: &mut Fixture| {
        let before = fixture.shard.hash();
        fixture.commit_settle(&stage);
        fixture.abort_settle(&stage);
        assert_eq!(fixture.shard.hash(), before);
    };
    finish(&mut fixture);
    assert!(!fixture.tick());
    assert_eq!(fixture.drain(), partition::Reply::PartitionDeleted { remaining: 0 });
    finish(&mut fixture);
}

#[test]
fn the_encoding_of_pins_and_reservations_is_frozen() {
    let mut fixture = Fixture::at_level(FeatureLevel::TRANSACTIONS);
    fixture.create(QUEUE, with_dead_letter());
    let (mut fixture, _, stage) = pin_in(fixture, Action::Acknowledge);
    fixture.stage_sized(&[3, 4]).unwrap();
    let mut text = format!("stage {}\n", hex(&crate::codec::encode(1, &stage)));
    writeln!(text, "pinned {}", hex(&crate::codec::encode(1, &SettleOutcome::Pinned))).unwrap();
    // The rows of the queue and of its in-flight message.
    for (key, value) in fixture.shard.rows.all().iter().filter(|(key, _)| key[8] >= 32) {
        writeln!(text, "{} {}", hex(key), hex(value)).unwrap();
    }
    compare("pins and reservations", &text, include_str!("frozen/transactions_8.txt"));
}

#[test]
fn only_a_committed_settlement_is_tracked() {
    use crate::queue::tracking::StepKind::{Acknowledged, Delivered};

    let settings = QueueSettings { track_ms: 60_000, ..with_dead_letter() };
    let (mut fixture, _, stage) = pinned(settings, Action::Acknowledge);
    let last = |fixture: &mut Fixture| fixture.track(0).unwrap().steps.pop().unwrap().kind;
    fixture.abort_settle(&stage);
    fixture.pin(&stage).unwrap();
    assert_eq!(last(&mut fixture), Delivered);
    fixture.commit_settle(&stage);
    assert_eq!(last(&mut fixture), Acknowledged);
}
