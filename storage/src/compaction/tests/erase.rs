//! Tests of which payloads erasure overwrites, and when.

use super::*;
use crate::erasure::Outcome;

impl Fixture {
    fn erase_step(&self, pass: &mut SegmentPass, is_urgent: bool) -> Option<Outcome> {
        self.compactor.erase(pass, is_urgent).now_or_never().expect("no sync is delayed").unwrap()
    }

    /// Runs an urgent pass to its end, unless it waits.
    fn finish(&self, pass: &mut SegmentPass) -> Option<Outcome> {
        (0..5).find_map(|_| self.erase_step(pass, true))
    }

    fn erase(&self, id: i64) -> Outcome {
        self.finish(&mut self.compactor.begin_erasure(id)).unwrap()
    }

    /// Returns the numbers of the payloads that are on the disk.
    fn stored(&self) -> Vec<u64> {
        let number = |at| u64::from(self.payloads.read(at).unwrap()[0] - 1);
        self.faults().payload_locations().into_iter().map(number).collect()
    }
}

fn all_except(count: u64, deleted: &[u64]) -> Vec<u64> {
    (0..count).filter(|n| !deleted.contains(n)).collect()
}

/// Creates one sealed and one active segment, and deletes the payloads 3 and 12 without a sync.
fn with_two_deletions() -> Fixture {
    let fixture = Fixture::new();
    fixture.add(space(), 0..15);
    fixture.sync();
    fixture.release(space(), [3, 12]);
    fixture
}

#[test]
fn deleted_payloads_leave_sealed_and_active_segments_and_live_ones_do_not_move() {
    let fixture = with_two_deletions();
    assert_eq!(fixture.steps(), Progress::default(), "the segments are mostly live");
    assert_eq!(fixture.erase(1).failure, None);
    assert_eq!(fixture.stored(), all_except(15, &[3, 12]));
    assert_eq!(fixture.segments(), [1, 2]);
    fixture.check(space(), all_except(15, &[3, 12]));
}

#[test]
fn a_crash_in_any_step_of_erasure_loses_nothing() {
    for (steps, writes) in (0..3).flat_map(|steps| (0..3).map(move |writes| (steps, writes))) {
        let fixture = with_two_deletions();
        let mut pass = fixture.compactor.begin_erasure(1);
        for _ in 0..steps {
            fixture.erase_step(&mut pass, true);
        }
        fixture.faults().crash(CrashRetention { writes, appends: 0 });
        let fixture = Fixture::open(&fixture.disk, Options::default());
        let live: Vec<u64> = (0..15).filter(|n| fixture.location(space(), *n).is_some()).collect();
        fixture.check(space(), live.clone());
        assert_eq!(fixture.erase(1).failure, None);
        assert_eq!(fixture.stored(), live);
    }
}

#[test]
fn erasure_waits_for_earlier_readers_but_not_for_later_ones() {
    let fixture = with_two_deletions();
    let mut pass = fixture.compactor.begin_erasure(1);
    let earlier = fixture.payloads.pin();
    assert_eq!(fixture.finish(&mut pass), None);
    assert_eq!(fixture.stored().len(), 15);
    let _later = fixture.payloads.pin();
    drop(earlier);
    assert!(fixture.finish(&mut pass).is_some());
    assert_eq!(fixture.stored().len(), 13);
}

#[test]
fn payloads_that_have_no_row_yet_are_kept() {
    let fixture = Fixture::new();
    let append = |n| fixture.payloads.append(SHARD, &[payload(n)]).unwrap()[0];
    let pin = fixture.payloads.pin();
    let received = append(0);
    let mut pass = fixture.compactor.begin_erasure(1);
    append(1);
    assert_eq!(fixture.finish(&mut pass), None);
    let mut batch = WriteBatch::new();
    batch.put(Family::State, owner(space(), 0), row(received).encode());
    batch.acquire(received, owner(space(), 0));
    fixture.accounting.write(&*fixture.engine, space(), batch).unwrap();
    drop(pin);
    assert!(fixture.finish(&mut pass).is_some());
    assert_eq!(fixture.stored(), [0, 1]);
}

#[test]
fn a_segment_is_scanned_again_only_after_a_further_deletion() {
    let fixture = with_two_deletions();
    fixture.sync();
    let fixture = fixture.reopen();
    let (first, idle) = (fixture.erase(1).cost_bytes, fixture.erase(2).cost_bytes);
    assert!(first > 2 * LENGTH as u64 && idle <= 2, "{first}, {idle}");
    fixture.release(space(), [4]);
    fixture.erase(3);
    assert_eq!(fixture.stored(), all_except(15, &[3, 4, 12]));
}

#[test]
fn a_sparse_segment_is_left_to_compaction_until_the_pass_is_urgent() {
    let fixture = Fixture::new();
    fixture.add(space(), 0..11);
    fixture.release(space(), 1..10);
    let mut pass = fixture.compactor.begin_erasure(1);
    assert!((0..5).all(|_| fixture.erase_step(&mut pass, false).is_none()));
    assert_eq!(fixture.stored().len(), 11);
    assert!(fixture.finish(&mut pass).is_some());
    assert_eq!(fixture.stored(), [0, 10]);
}

#[test]
fn a_missing_reference_stops_the_erasure_of_only_its_segment() {
    let fixture = with_two_deletions();
    let at = fixture.location(space(), 5).unwrap();
    let mut batch = WriteBatch::new();
    batch.delete(Family::State, key::payload_ref(at.segment, at.offset));
    fixture.engine.write(batch).unwrap();
    assert!(fixture.erase(1).failure.unwrap().contains("segment 1"));
    assert_eq!(fixture.stored(), all_except(15, &[12]));
}

#[test]
fn erasure_that_fails_on_a_full_disk_is_repeated() {
    let fixture = with_two_deletions();
    fixture.faults().set_full(Device::Payloads, true);
    assert!(fixture.erase(1).failure.is_some());
    fixture.faults().set_full(Device::Payloads, false);
    assert_eq!(fixture.erase(2).failure, None);
    assert_eq!(fixture.stored(), all_except(15, &[3, 12]));
}
