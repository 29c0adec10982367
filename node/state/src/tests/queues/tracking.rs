//! Tests of the message histories of queues with `track_ms`, and of processing times.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::Offset;
use kontiki_storage::{Error, Family, View};

use super::{Fixture, QUEUE, batch_of, header};
use crate::catalog::FeatureLevel;
use crate::queue::tracking::{
    self, Aliases, Bucket, Step, StepKind, Track, alias_of, native_alias, sqs_alias,
};
use crate::queue::{
    Acquire, Action, Attributes, Command, DropReason, Enqueue, Overflow, Park, ParkedRange,
    QueueSettings, Reply, Settlement, read,
};
use crate::tests::Shard;

const TRACK_MS: i64 = 60_000;
const RELEASE: Action = Action::Release { delay_ms: None, failed: false };

fn tracked() -> QueueSettings {
    QueueSettings { track_ms: TRACK_MS, ..QueueSettings::default() }
}

fn with_dead_letter() -> QueueSettings {
    QueueSettings { dead_letter: Some("dead".to_owned()), ..tracked() }
}

impl Fixture {
    pub(super) fn track(&mut self, offset: u64) -> Option<Track> {
        self.shard.write();
        let (rows, space) = (&self.shard.rows, self.shard.space);
        tracking::track(rows, space, QUEUE, Offset(offset), self.now()).unwrap()
    }

    /// Returns a message's steps as text.
    pub(super) fn steps(&mut self, offset: u64) -> String {
        let show = |step: &Step| {
            let kind = format!("{:?}", step.kind);
            let parts = [&kind, &step.consumer, &step.reason, &step.error, &step.other_queue];
            let parts = parts.into_iter().filter(|part| !part.is_empty());
            parts.map(String::as_str).collect::<Vec<_>>().join(" ")
        };
        let steps = self.track(offset).unwrap_or_default().steps;
        steps.iter().map(show).collect::<Vec<_>>().join(", ")
    }

    fn find(&mut self, alias: tracking::Alias) -> Vec<u64> {
        self.shard.write();
        let found = tracking::find_alias(&self.shard.rows, self.shard.space, QUEUE, &alias, 10);
        found.unwrap().iter().map(|offset| offset.0).collect()
    }

    pub(super) fn tracking_rows(&mut self) -> usize {
        self.shard.write();
        self.shard.rows.all().iter().filter(|(key, _)| matches!(key[8], 49..=51)).count()
    }

    /// Sends messages that all have the alias of `id`.
    fn send_named(&mut self, count: u32, id: &[u8]) {
        let listed = (0..count).map(|number| (number, alias_of(id))).collect();
        let aliases = Some(Box::new(Aliases { listed, ..Aliases::default() }));
        let batch = batch_of(header(count, self.now()), Vec::new());
        self.enqueue(Enqueue { aliases, ..batch }).unwrap();
    }

    fn acknowledge_next(&mut self, count: u32) {
        let settlements = (self.receive(count).iter())
            .map(|it| Settlement {
                offset: it.offset,
                lease: it.lease,
                action: Action::Acknowledge,
            })
            .collect();
        self.apply(Command::Settle { queue: QUEUE, settlements, reasons: Vec::new() }, &[])
            .unwrap();
    }

    /// Advances the time, and ticks only if the queue's timer asks for it. Returns the number of
    /// ticks.
    fn wait(&mut self, milliseconds: i64) -> usize {
        self.advance(milliseconds);
        let mut ticks = 0;
        while self.state().due_ms.is_some_and(|due_ms| due_ms <= self.now()) {
            self.tick();
            ticks += 1;
            assert!(ticks < 1_000, "ticks do not terminate");
        }
        ticks
    }
}

/// Checks the histories of an emptied queue against its totals and the number of `deliveries` of
/// each message, and that they are deleted in the end.
pub(super) fn check_drained(
    fixture: &mut Fixture,
    offsets: impl Iterator<Item = Offset>,
    deliveries: &BTreeMap<Offset, u32>,
    track_ms: i64,
) {
    let mut ends = Vec::new();
    for offset in offsets {
        let Track { steps, omitted } = fixture.track(offset.0).expect("each message has a history");
        assert!(steps[0].kind == StepKind::Stored && steps.is_sorted_by_key(|step| step.at_ms));
        let delivered = steps.iter().filter(|step| step.kind == StepKind::Delivered).count();
        let returned = steps.iter().filter(|step| step.reason == "undelivered").count();
        let expected = deliveries.get(&offset).copied().unwrap_or(0) as usize;
        assert!(omitted > 0 || delivered - returned == expected, "{expected}: {steps:?}");
        let is_repeated = |pair: &[Step]| pair[0].kind == pair[1].kind;
        assert!(omitted > 0 || !steps.windows(2).any(is_repeated), "{steps:?}");
        ends.push(steps.last().unwrap().kind);
    }
    let count = |kind| ends.iter().filter(|end| **end == kind).count() as u64;
    let totals = fixture.state().totals;
    assert_eq!(count(StepKind::Acknowledged), totals.acknowledged);
    assert_eq!(count(StepKind::Dropped), totals.dropped);
    assert_eq!(count(StepKind::Purged), totals.purged);
    assert_eq!(count(StepKind::DeadLettered) + count(StepKind::Redriven), totals.moved);
    fixture.wait(track_ms + 1_000);
    assert_eq!((fixture.tracking_rows(), fixture.state().due_ms), (0, None));
}

#[test]
fn every_delivery_is_recorded_with_its_recipient_and_outcome() {
    let mut fixture = Fixture::new(with_dead_letter());
    fixture.reload = true;
    fixture.send(2);
    let requests = vec![Acquire { max: 1, ..Acquire::default() }; 2];
    let recipients = vec!["ann".to_owned(), "bob".to_owned()];
    let reply = fixture.apply(Command::Acquire { queue: QUEUE, requests, recipients }, &[]);
    let Ok(Reply::Acquired(granted)) = reply else { panic!("{reply:?}") };
    fixture.settle(&granted[1][0], Action::Acknowledge);
    assert_eq!(fixture.steps(1), "Stored, Delivered bob, Acknowledged");
    fixture.fail(&granted[0][0], "timeout", "slow");
    fixture.receive(1);
    fixture.wait(30_000);
    for action in [RELEASE, Action::Return, Action::Reject] {
        let grant = fixture.receive(1)[0];
        fixture.settle(&grant, action);
    }
    let expected = "Stored, Delivered ann, Failed timeout slow, Delivered, LeaseExpired, \
                    Delivered, Released, Delivered, Released undelivered, Delivered, Rejected, \
                    DeadLettered rejected dead";
    assert_eq!(fixture.steps(0), expected);
    let steps = fixture.track(0).unwrap().steps;
    assert_eq!(steps[4].at_ms - steps[0].at_ms, 30_000);
}

#[test]
fn a_dropped_message_has_the_cause() {
    let full = QueueSettings { length_max: 1, overflow: Overflow::DropHead, ..tracked() };
    for (settings, cause) in [
        (QueueSettings { time_to_live_ms: 500, ..tracked() }, "expired"),
        (QueueSettings { retention_ms: 500, ..tracked() }, "retention"),
        (full, "maxlen"),
    ] {
        let mut fixture = Fixture::new(settings);
        fixture.send(1);
        fixture.send(1);
        fixture.wait(500);
        assert_eq!(fixture.steps(0), format!("Stored, Dropped {cause}"));
    }
    let mut fixture = Fixture::new(QueueSettings { attempts_max: 1, ..tracked() });
    fixture.send(1);
    fixture.receive(1);
    fixture.wait(30_000);
    assert_eq!(fixture.steps(0), "Stored, Delivered, LeaseExpired", "the message is kept");
}

#[test]
fn the_history_of_a_parked_message_lasts_until_its_move_has_ended() {
    let mut fixture = Fixture::new(with_dead_letter());
    fixture.send(2);
    let (offsets, target) = (vec![Offset(0), Offset(1)], "other".to_owned());
    fixture.apply(Command::Divert { queue: QUEUE, offsets, target }, &[]).unwrap();
    let targets = vec![read::MISSING_TARGET];
    let park = Park { queue: QUEUE, from: None, first: 0, through: 1, targets, shared: None };
    fixture.apply(Command::Park(park), &[]).unwrap();
    fixture.wait(2 * TRACK_MS);
    for (through, dropped) in [(0, None), (1, Some(DropReason::Unroutable))] {
        let parked = Some(ParkedRange { target: read::MISSING_TARGET, first: through });
        fixture
            .apply(Command::Transferred { queue: QUEUE, through, dropped, parked }, &[])
            .unwrap();
    }
    assert_eq!(fixture.steps(0), "Stored, Redriven other");
    assert_eq!(fixture.steps(1), "Stored, Redriven other, Dropped unroutable");
    fixture.wait(TRACK_MS + 1_000);
    assert_eq!(fixture.tracking_rows(), 0);
}

#[test]
fn endless_redelivery_keeps_the_first_and_the_latest_steps() {
    for action in [RELEASE, Action::Return] {
        let mut fixture = Fixture::new(tracked());
        let start_ms = fixture.now();
        fixture.send(1);
        for _ in 0..100 {
            fixture.advance(1);
            let grant = fixture.receive(1)[0];
            fixture.settle(&grant, action);
        }
        let Track { steps, omitted } = fixture.track(0).unwrap();
        let delivered = steps.iter().filter(|step| step.kind == StepKind::Delivered);
        let times: Vec<i64> = delivered.map(|step| step.at_ms - start_ms).collect();
        assert_eq!(times, (1..=4).chain(89..=100).collect::<Vec<i64>>());
        assert_eq!((steps.len(), omitted, fixture.tracking_rows()), (33, 168, 33));
    }
}

#[test]
fn a_stuck_message_keeps_only_its_own_history() {
    let mut fixture = Fixture::new(QueueSettings { lease_ms: 10 * TRACK_MS, ..tracked() });
    fixture.send_named(1_000, b"id");
    let stuck = fixture.receive(1)[0];
    fixture.acknowledge_next(999);
    fixture.wait(TRACK_MS - 1);
    assert_eq!(fixture.steps(1), "Stored, Delivered, Acknowledged");
    fixture.advance(1);
    assert_eq!(fixture.track(1), None);
    assert!(fixture.wait(1_000) > 5, "one tick deletes a limited number of rows");
    assert_eq!(fixture.steps(0), "Stored, Delivered");
    assert_eq!((fixture.find(alias_of(b"id")), fixture.tracking_rows()), (vec![0], 3));
    fixture.settle(&stuck, Action::Acknowledge);
    fixture.wait(TRACK_MS + 1_000);
    assert_eq!((fixture.tracking_rows(), fixture.state().due_ms), (0, None));
}

#[test]
fn a_command_writes_rows_per_bucket_and_none_for_an_untracked_queue() {
    for (settings, rows) in [(tracked(), 2 * 4 + 8 * 3), (QueueSettings::default(), 0)] {
        let mut fixture = Fixture::new(settings);
        fixture.send(640);
        fixture.acknowledge_next(128);
        let purge = Command::Purge { queue: QUEUE, before: Offset(640), limit: 1_000 };
        fixture.apply(purge, &[]).unwrap();
        assert_eq!(fixture.tracking_rows(), rows);
        assert_eq!(fixture.steps(639), if rows > 0 { "Stored, Purged" } else { "" });
    }
}

#[test]
fn aliases_name_stored_messages_and_duplicates_newest_first() {
    let mut fixture = Fixture::new(tracked());
    fixture.send(15);
    let same =
        |number| Attributes { number, deduplication: Some([1; 16]), ..Attributes::default() };
    let aliases = Aliases {
        listed: [0, 1, 2, 9].map(|number| (number, alias_of(b"id"))).into(),
        sqs: vec![1, 2],
        cluster: "c".to_owned(),
        id_prefix: "7-".to_owned(),
        source: "jobs".to_owned(),
    };
    let batch = batch_of(header(3, fixture.now()), vec![same(0), same(1)]);
    fixture.enqueue(Enqueue { aliases: Some(Box::new(aliases)), ..batch }).unwrap();
    assert_eq!(fixture.find(alias_of(b"id")), [17, 16, 15]);
    assert_eq!(fixture.find(native_alias(b"7-f")), [16]);
    assert_eq!(fixture.find(sqs_alias("c", b"7-11")), [17]);
    assert_eq!(fixture.find(sqs_alias("c", b"7-10")), [0; 0]);
    assert_eq!([fixture.steps(15), fixture.steps(16)], ["Stored jobs", "Dropped duplicate"]);
    fixture.wait(TRACK_MS + 1_000);
    assert_eq!(fixture.find(alias_of(b"id")), [17, 15]);
    assert_eq!((fixture.find(native_alias(b"7-f")), fixture.track(16)), (Vec::new(), None));
}

/// A view that counts the rows that scans return.
struct CountingView<'a>(&'a dyn View, AtomicUsize);

impl View for CountingView<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.0.get(family, key)
    }

    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error> {
        let rows = self.0.scan(family, range, order, limit)?;
        self.1.fetch_add(rows.len(), Ordering::Relaxed);
        Ok(rows)
    }
}

#[test]
fn reading_aliases_skips_the_pages_of_later_steps() {
    let mut fixture = Fixture::new(tracked());
    for number in 0..70 {
        fixture.send_named(1, &[number]);
    }
    for _ in 0..20 {
        for grant in fixture.receive(8) {
            fixture.settle(&grant, RELEASE);
        }
    }
    fixture.shard.write();
    let view = CountingView(&fixture.shard.rows, AtomicUsize::new(0));
    let mut found = BTreeMap::new();
    for bucket in Bucket::group([16, 65, 1, 15].map(Offset)) {
        found.extend(tracking::aliases(&view, fixture.shard.space, QUEUE, bucket).unwrap());
    }
    let own = |number: u8| (Offset(number.into()), vec![alias_of(&[number])]);
    assert_eq!(found, BTreeMap::from([1, 15, 16, 65].map(own)));
    assert!(view.1.into_inner() <= 48);
}

#[test]
fn a_change_of_track_ms_applies_to_existing_history() {
    let mut fixture = Fixture::new(tracked());
    fixture.send_named(2, b"id");
    fixture.acknowledge_next(1);
    fixture.alter(QueueSettings { track_ms: 1_000, ..tracked() });
    fixture.wait(2_000);
    assert_eq!(fixture.find(alias_of(b"id")), [1]);
    fixture.alter(QueueSettings::default());
    fixture.wait(0);
    assert_eq!(fixture.tracking_rows(), 0);
    fixture.alter(tracked());
    fixture.acknowledge_next(1);
    assert_eq!(fixture.steps(1), "Delivered, Acknowledged");
}

#[test]
fn a_backup_carries_the_history_and_its_timer() {
    let mut old = Fixture::new(tracked());
    old.send_named(1, b"id");
    old.acknowledge_next(1);
    let mut fresh = Shard::new(1);
    fresh.stamp = old.shard.stamp;
    let shard = old.shard.restored_into(fresh, true);
    let mut new = Fixture { shard, reload: true, settings_version: old.settings_version };
    assert_eq!(new.steps(0), "Stored, Delivered, Acknowledged");
    assert_eq!(new.find(alias_of(b"id")), [0]);
    new.wait(TRACK_MS + 1_000);
    assert_eq!(new.tracking_rows(), 0);
}

#[test]
fn processing_is_timed_from_the_last_delivery_at_its_feature_level() {
    for (level, expected) in [(FeatureLevel::TRACKING, (2, 107)), (FeatureLevel(7), (0, 0))] {
        let mut fixture = Fixture::at_level(level);
        fixture.create(QUEUE, QueueSettings::default());
        fixture.reload = true;
        fixture.send(2);
        let first = fixture.receive(2);
        fixture.advance(100);
        fixture.settle(&first[0], Action::Acknowledge);
        fixture.settle(&first[1], RELEASE);
        let again = fixture.receive(1)[0];
        fixture.advance(3);
        fixture.settle(&again, Action::Extend { lease_ms: 1_000 });
        fixture.advance(4);
        fixture.settle(&again, Action::Delete);
        let totals = fixture.state().totals;
        assert_eq!((totals.timed, totals.processing_ms), expected);
    }
}
