use super::Reading::{Running, Stopped, Unknown};
use super::*;

/// Times before and after every deletion.
const BEFORE: i64 = 1;
const AFTER: i64 = 3;

/// Takes samples of one partition, whose log ends at offset 100.
struct Observer {
    all: MissedRecords,
    at: Instant,
    is_former: bool,
    tombstones: RemovedTombstones,
}

impl Observer {
    fn new() -> Self {
        let (all, tombstones) = Default::default();
        Self { all, at: Instant::now(), is_former: false, tombstones }
    }

    fn sample(&mut self, reading: Reading, committed: Option<(u64, i64)>, end: u64) -> u64 {
        self.all.forget_old(self.at);
        let expired = Expired { end, time_ms: 2, tombstones: self.tombstones };
        let position = Position { partition: 0, committed, reading, expired, log_end: 100 };
        let is_former = (reading != Stopped).then_some(self.is_former);
        self.all.observe((String::new(), 1), self.at, is_former, &[position])
    }

    /// Returns the new and all missed records, once a state has lasted.
    fn settled(&mut self, reading: Reading, committed: Option<(u64, i64)>, end: u64) -> (u64, u64) {
        self.sample(reading, committed, end);
        self.at += SETTLE_TIME;
        let total = self.sample(reading, committed, end);
        (std::mem::take(&mut self.all.unreported), total)
    }
}

#[test]
fn each_record_counts_once_and_only_a_stopped_group_keeps_its_finding() {
    let mut it = Observer::new();
    assert_eq!(it.settled(Stopped, Some((1, BEFORE)), 11), (10, 10));
    it.at += RECENT;
    assert_eq!(it.settled(Stopped, Some((1, BEFORE)), 11), (0, 10));
    assert_eq!(it.settled(Running(None), Some((1, BEFORE)), 11), (0, 0));
    assert_eq!(it.settled(Running(None), Some((5, BEFORE)), 15), (4, 14));
    assert_eq!(it.settled(Running(None), Some((15, BEFORE)), 15), (0, 14));
    it.at += RECENT;
    assert_eq!(it.settled(Stopped, Some((15, BEFORE)), 15), (0, 0));
    it.at += RECENT;
    assert_eq!(it.settled(Stopped, Some((20, BEFORE)), 22), (2, 2));
}

#[test]
fn a_running_group_misses_only_what_it_has_not_fetched() {
    for committed in [None, Some((5, BEFORE))] {
        let mut it = Observer::new();
        assert_eq!(it.settled(Running(Some(30)), committed, 30), (0, 0));
        assert_eq!(it.settled(Running(None), committed, 30), (0, 0), "its node has restarted");
        assert_eq!(it.settled(Unknown, committed, 40), (0, 0));
        assert_eq!(it.sample(Running(Some(30)), committed, 40), 0, "the report may be older");
        assert_eq!(it.settled(Running(Some(40)), committed, 40), (0, 0));
        assert_eq!(it.settled(Running(Some(40)), committed, 47), (7, 7));
    }
}

#[test]
fn a_group_misses_what_it_has_prefetched_only_if_that_expires_after_it_has_stopped() {
    let mut it = Observer::new();
    assert_eq!(it.settled(Running(Some(50)), Some((5, BEFORE)), 30), (0, 0));
    assert_eq!(it.settled(Stopped, Some((5, BEFORE)), 30), (0, 0));
    assert_eq!(it.sample(Stopped, Some((5, BEFORE)), 50), 20);
}

#[test]
fn without_an_offset_only_records_that_arrive_after_a_stop_count() {
    let mut it = Observer::new();
    assert_eq!(it.settled(Running(None), None, 0), (0, 0));
    assert_eq!(it.settled(Running(None), None, 50), (0, 0));
    assert_eq!(it.settled(Stopped, None, 100), (0, 0));
    assert_eq!(it.settled(Stopped, None, 107), (7, 7));
}

#[test]
fn a_reset_to_records_that_are_gone_is_no_loss() {
    let mut it = Observer::new();
    assert_eq!(it.settled(Stopped, Some((50, BEFORE)), 50), (0, 0));
    assert_eq!(it.settled(Stopped, Some((0, AFTER)), 50), (0, 0));
    assert_eq!(it.settled(Stopped, Some((0, AFTER)), 53), (3, 3));
    let repeated = Observer::new().settled(Running(Some(5)), Some((5, AFTER)), 50);
    assert_eq!(repeated, (45, 45), "a paused client repeats its commit");
}

#[test]
fn a_tombstone_counts_for_a_group_that_had_begun_to_read() {
    for (reading, committed, expected) in [
        (Stopped, (5, BEFORE), 2),
        (Stopped, (5, AFTER), 0),
        (Stopped, (0, BEFORE), 0),
        (Stopped, (9, BEFORE), 0),
        (Running(Some(9)), (5, BEFORE), 0),
    ] {
        let tombstones = RemovedTombstones { count: 2, end: 9, time_ms: 2 };
        let mut it = Observer { tombstones, ..Observer::new() };
        assert_eq!(it.settled(reading, Some(committed), 0), (expected, expected));
    }
}

#[test]
fn a_group_that_restarts_misses_nothing_in_a_topic_that_it_has_left() {
    let mut it = Observer { is_former: true, ..Observer::new() };
    assert_eq!(it.settled(Running(None), Some((1, BEFORE)), 0), (0, 0));
    for period in 1..5 {
        it.at += RECENT;
        assert_eq!(it.settled(Stopped, Some((1, BEFORE)), 10 * period), (0, 0));
    }
    it.is_former = false;
    assert_eq!(it.settled(Running(None), Some((1, BEFORE)), 45), (5, 5));
}
