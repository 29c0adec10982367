//! Tests that the storage reads of a command do not grow with the queue's history.

use std::sync::atomic::Ordering::Relaxed;

use super::{Bench, QUEUE};
use crate::queue::{Action, Attributes, Command, Grant, Overflow, QueueSettings, Settlement};

const DELAY_MS: i64 = 1_000;

impl Bench {
    /// Runs `work` and returns the number of engine reads and of tombstones skipped.
    fn looks(&mut self, work: impl FnOnce(&mut Self)) -> (usize, usize) {
        self.shard.write();
        let rows = &self.shard.rows;
        let before = (rows.looks.load(Relaxed), rows.passed.load(Relaxed));
        work(self);
        let rows = &self.shard.rows;
        (rows.looks.load(Relaxed) - before.0, rows.passed.load(Relaxed) - before.1)
    }

    fn send_delayed(&mut self, count: u32) {
        let delayed =
            |number| Attributes { number, delay_ms: Some(DELAY_MS), ..Attributes::default() };
        self.send_to(QUEUE, count, (0..count).map(delayed).collect()).unwrap();
    }

    fn acknowledge_all(&mut self, grants: &[Grant]) {
        let done = |grant: &Grant| Settlement {
            offset: grant.offset,
            lease: grant.lease,
            action: Action::Acknowledge,
        };
        let settlements = grants.iter().map(done).collect();
        let reasons = Vec::new();
        self.apply(Command::Settle { queue: QUEUE, settlements, reasons }, &[]).unwrap();
    }
}

#[test]
fn many_messages_that_are_due_are_looked_for_in_pages() {
    let mut bench = Bench::new(QueueSettings::default());
    bench.send_delayed(1_000);
    bench.later(DELAY_MS);
    // Each tick processes 100 messages.
    let (looks, _) = bench.looks(|bench| while bench.tick() {});
    assert!(looks <= 60, "{looks} reads to find the due messages");
    let mut grants = Vec::new();
    let (looks, _) = bench.looks(|bench| grants = bench.receive(1_000));
    assert_eq!(grants.len(), 1_000);
    assert!(looks <= 16, "{looks} reads to lease 1,000 messages");
    let (looks, _) = bench.looks(|bench| bench.acknowledge_all(&grants));
    assert!(looks <= 6, "{looks} reads to settle 1,000 messages of one batch");
}

#[test]
fn what_was_deleted_is_not_passed_over_again_and_again() {
    let mut bench = Bench::new(QueueSettings::default());
    for _ in 0..100 {
        bench.send_delayed(10);
    }
    bench.later(DELAY_MS);
    while bench.tick() {}
    let (looks, passed) = bench.looks(|bench| {
        for _ in 0..1_000 {
            let grants = bench.receive(1);
            assert_eq!(grants.len(), 1);
            bench.acknowledge_all(&grants);
            bench.shard.write();
        }
    });
    assert!(looks <= 10_000, "{looks} reads for 1,000 messages");
    assert!(passed <= 10_000, "{passed} tombstones skipped for 1,000 messages");
}

/// Leases one message, runs `round` 1,000 times, and returns the number of tombstones skipped in
/// 100 more rounds.
fn passed_behind_a_lease(mut bench: Bench, round: impl Fn(&mut Bench)) -> usize {
    bench.send(1);
    assert_eq!(bench.offsets(1), [0]);
    let rounds = |bench: &mut Bench, count: u32| {
        for _ in 0..count {
            round(bench);
            bench.shard.write();
        }
    };
    rounds(&mut bench, 1_000);
    let (_, passed) = bench.looks(|bench| rounds(bench, 100));
    assert!(bench.batches() <= 11, "settled batches behind a leased message are removed");
    passed
}

fn pass_one(bench: &mut Bench, attributes: Attributes) {
    bench.send_with(attributes).unwrap();
    let grants = bench.receive(1);
    bench.acknowledge_all(&grants);
}

#[test]
fn a_full_queue_does_not_scan_what_it_dropped_behind_an_old_lease() {
    let drops = QueueSettings { overflow: Overflow::DropHead, ..QueueSettings::default() };
    let by_bytes = Bench::by_batches(QueueSettings { bytes_max: 1_000, ..drops.clone() });
    let fifo = Bench::new(QueueSettings { fifo: true, length_max: 10, ..drops });
    for bench in [by_bytes, fifo] {
        let passed = passed_behind_a_lease(bench, |bench| {
            bench.send(1);
        });
        assert!(passed <= 1_000, "{passed} tombstones for 100 sends");
    }
}

#[test]
fn retention_does_not_scan_what_was_settled_behind_an_old_lease() {
    let kept = QueueSettings { retention_ms: 3_600_000, ..QueueSettings::default() };
    for bench in [Bench::new(kept.clone()), Bench::old(kept)] {
        let passed = passed_behind_a_lease(bench, |bench| {
            pass_one(bench, Attributes::default());
            bench.tick();
        });
        assert!(passed <= 1_000, "{passed} tombstones for 100 ticks");
    }
}

#[test]
fn a_tick_does_not_scan_the_expiries_of_settled_messages() {
    let mut bench = Bench::new(QueueSettings::default());
    // This message has its own row, which makes each tick scan for expired messages.
    bench.send_with(Attributes { delay_ms: Some(3_600_000), ..Attributes::default() }).unwrap();
    let rounds = |bench: &mut Bench, count: u32| {
        for _ in 0..count {
            for lives_ms in [600_000, 1_000] {
                let time_to_live_ms = Some(lives_ms);
                pass_one(bench, Attributes { time_to_live_ms, ..Attributes::default() });
            }
            bench.later(1);
            bench.shard.write();
            bench.tick();
        }
    };
    rounds(&mut bench, 500);
    let (_, passed) = bench.looks(|bench| rounds(bench, 100));
    assert!(passed <= 2_000, "{passed} tombstones for 100 ticks");
}

#[test]
fn a_batch_that_is_not_written_yet_is_found_without_a_scan_of_older_ones() {
    let passed = passed_behind_a_lease(Bench::new(QueueSettings::default()), |bench| {
        bench.send(2);
        for _ in 0..2 {
            let grants = bench.receive(1);
            bench.acknowledge_all(&grants);
        }
    });
    assert!(passed <= 1_000, "{passed} tombstones for 100 batches");
}
