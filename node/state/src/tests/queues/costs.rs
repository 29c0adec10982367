//! Tests that the storage reads of a command do not grow with the queue's history.

use std::sync::atomic::Ordering::Relaxed;

use super::{Fixture, QUEUE};
use crate::queue::{Action, Attributes, Command, Grant, Overflow, QueueSettings, Settlement};

const DELAY_MS: i64 = 1_000;

impl Fixture {
    /// Runs `work`. Returns how many storage reads it made, and how many tombstones they skipped.
    pub(super) fn count_reads(&mut self, work: impl FnOnce(&mut Self)) -> (usize, usize) {
        self.shard.write();
        let rows = &self.shard.rows;
        let before = (rows.reads.load(Relaxed), rows.tombstones_skipped.load(Relaxed));
        work(self);
        let rows = &self.shard.rows;
        (rows.reads.load(Relaxed) - before.0, rows.tombstones_skipped.load(Relaxed) - before.1)
    }

    fn send_delayed(&mut self, count: u32) {
        let delayed =
            |number| Attributes { number, delay_ms: Some(DELAY_MS), ..Attributes::default() };
        self.send_to(QUEUE, count, (0..count).map(delayed).collect()).unwrap();
    }

    fn acknowledge_all(&mut self, grants: &[Grant]) {
        let acknowledge = |grant: &Grant| Settlement {
            offset: grant.offset,
            lease: grant.lease,
            action: Action::Acknowledge,
        };
        let settlements = grants.iter().map(acknowledge).collect();
        let reasons = Vec::new();
        self.apply(Command::Settle { queue: QUEUE, settlements, reasons }, &[]).unwrap();
    }
}

#[test]
fn due_messages_are_read_in_pages() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.send_delayed(1_000);
    fixture.advance(DELAY_MS);
    // Each timer tick makes 100 of the delayed messages available.
    let (reads, _) = fixture.count_reads(|fixture| while fixture.tick() {});
    assert!(reads <= 60, "{reads} reads to find the due messages");
    let mut grants = Vec::new();
    let (reads, _) = fixture.count_reads(|fixture| grants = fixture.receive(1_000));
    assert_eq!(grants.len(), 1_000);
    assert!(reads <= 16, "{reads} reads to lease 1,000 messages");
    let (reads, _) = fixture.count_reads(|fixture| fixture.acknowledge_all(&grants));
    assert!(reads <= 6, "{reads} reads to settle 1,000 messages of one batch");
}

#[test]
fn tombstones_are_not_scanned_repeatedly() {
    let mut fixture = Fixture::new(QueueSettings::default());
    for _ in 0..100 {
        fixture.send_delayed(10);
    }
    fixture.advance(DELAY_MS);
    while fixture.tick() {}
    let (reads, skipped) = fixture.count_reads(|fixture| {
        for _ in 0..1_000 {
            let grants = fixture.receive(1);
            assert_eq!(grants.len(), 1);
            fixture.acknowledge_all(&grants);
            fixture.shard.write();
        }
    });
    assert!(reads <= 10_000, "{reads} reads for 1,000 messages");
    assert!(skipped <= 10_000, "{skipped} tombstones skipped for 1,000 messages");
}

/// Keeps one message leased while `round` runs many times. Returns how many tombstones the last 100
/// rounds had to skip.
fn tombstones_behind_a_lease(mut fixture: Fixture, round: impl Fn(&mut Fixture)) -> usize {
    fixture.send(1);
    assert_eq!(fixture.offsets(1), [0]);
    let rounds = |fixture: &mut Fixture, count: u32| {
        for _ in 0..count {
            round(fixture);
            fixture.shard.write();
        }
    };
    rounds(&mut fixture, 1_000);
    let (_, skipped) = fixture.count_reads(|fixture| rounds(fixture, 100));
    assert!(fixture.batches() <= 11, "settled batches behind a leased message are removed");
    skipped
}

fn send_and_acknowledge(fixture: &mut Fixture, attributes: Attributes) {
    fixture.send_with(attributes).unwrap();
    let grants = fixture.receive(1);
    fixture.acknowledge_all(&grants);
}

#[test]
fn a_full_queue_does_not_scan_dropped_messages_behind_an_old_lease() {
    let drops = QueueSettings { overflow: Overflow::DropHead, ..QueueSettings::default() };
    let by_bytes = Fixture::by_batches(QueueSettings { bytes_max: 1_000, ..drops.clone() });
    let fifo = Fixture::new(QueueSettings { fifo: true, length_max: 10, ..drops });
    for fixture in [by_bytes, fifo] {
        let skipped = tombstones_behind_a_lease(fixture, |fixture| {
            fixture.send(1);
        });
        assert!(skipped <= 1_000, "{skipped} tombstones for 100 sends");
    }
}

#[test]
fn retention_does_not_scan_settled_messages_behind_an_old_lease() {
    let with_retention = QueueSettings { retention_ms: 3_600_000, ..QueueSettings::default() };
    for fixture in [Fixture::new(with_retention.clone()), Fixture::legacy(with_retention)] {
        let skipped = tombstones_behind_a_lease(fixture, |fixture| {
            send_and_acknowledge(fixture, Attributes::default());
            fixture.tick();
        });
        assert!(skipped <= 1_000, "{skipped} tombstones for 100 ticks");
    }
}

#[test]
fn a_tick_does_not_scan_the_expiries_of_settled_messages() {
    let mut fixture = Fixture::new(QueueSettings::default());
    // Keep one delayed message in the queue, because that makes every timer tick scan for expired
    // messages.
    fixture.send_with(Attributes { delay_ms: Some(3_600_000), ..Attributes::default() }).unwrap();
    let rounds = |fixture: &mut Fixture, count: u32| {
        for _ in 0..count {
            for ttl_ms in [600_000, 1_000] {
                let time_to_live_ms = Some(ttl_ms);
                send_and_acknowledge(
                    fixture,
                    Attributes { time_to_live_ms, ..Attributes::default() },
                );
            }
            fixture.advance(1);
            fixture.shard.write();
            fixture.tick();
        }
    };
    rounds(&mut fixture, 500);
    let (_, skipped) = fixture.count_reads(|fixture| rounds(fixture, 100));
    assert!(skipped <= 2_000, "{skipped} tombstones for 100 ticks");
}

#[test]
fn an_unwritten_batch_is_found_without_scanning_older_ones() {
    let skipped = tombstones_behind_a_lease(Fixture::new(QueueSettings::default()), |fixture| {
        fixture.send(2);
        for _ in 0..2 {
            let grants = fixture.receive(1);
            fixture.acknowledge_all(&grants);
        }
    });
    assert!(skipped <= 1_000, "{skipped} tombstones for 100 batches");
}
