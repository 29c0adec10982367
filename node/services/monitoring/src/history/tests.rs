//! Tests of the store with a fake clock.

use crate::history::{BYTES_MIN, Kind, Store, UNKNOWN, values};

const SECOND: i64 = 1_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const START_MS: i64 = 20_000 * DAY;

struct Recorder {
    store: Store,
    now_ms: i64,
}

impl Recorder {
    fn new(bytes_max: usize) -> Self {
        Self { store: Store::new(bytes_max, START_MS), now_ms: START_MS }
    }

    /// Advances the clock, and records the depth of each queue.
    fn sample<N: AsRef<str>>(&mut self, after_ms: i64, queues: impl IntoIterator<Item = (N, u32)>) {
        self.now_ms += after_ms;
        self.store.begin(self.now_ms, Some(after_ms));
        self.store.record(Kind::Cluster, "cluster", 0, values(&[Some(0.0)]));
        for (name, depth) in queues {
            self.store.record(Kind::Queue, name.as_ref(), 1, values(&[Some(depth.into())]));
            let (bytes, bytes_max) = self.store.usage();
            assert!(bytes <= bytes_max, "{bytes} bytes");
        }
        self.store.finish();
    }

    fn depths(&self, name: &str, range_ms: i64) -> Vec<Option<f32>> {
        self.store.columns(Kind::Queue, name, None, self.store.window(range_ms)).swap_remove(0)
    }

    fn has(&self, name: &str) -> bool {
        self.depths(name, DAY).iter().any(Option::is_some)
    }

    fn import(&mut self, other: &Self) {
        let mut after: Option<String> = None;
        loop {
            let page = other.store.export(Kind::Queue, after.as_deref(), 0);
            page.iter().for_each(|series| self.store.import(Kind::Queue, series));
            let Some(last) = page.last() else { return };
            after = Some(last.name.clone());
        }
    }
}

fn numbered(prefix: &str, count: u32, depth: u32) -> impl Iterator<Item = (String, u32)> {
    (0..count).map(move |number| (format!("{prefix}-{number:06}"), depth))
}

#[test]
fn a_peak_of_one_sample_is_kept_for_a_day_and_memory_stops_growing() {
    let mut recorder = Recorder::new(BYTES_MIN);
    recorder.sample(5 * SECOND, [("jobs", 9_000)]);
    let run = |recorder: &mut Recorder, duration_ms: i64| {
        for number in 0..u32::try_from(duration_ms / (5 * SECOND)).unwrap() {
            recorder.sample(5 * SECOND, [("jobs", number % 1_000)]);
        }
    };
    let peak = |recorder: &Recorder, range_ms| {
        let peaks = recorder.store.peaks(Kind::Queue, |_| true, recorder.store.window(range_ms), 1);
        (peaks[0].value, peaks[0].time_ms)
    };
    run(&mut recorder, DAY - MINUTE);
    assert_eq!(peak(&recorder, DAY), (9_000.0, START_MS));
    assert!(peak(&recorder, HOUR).0 < 1_000.0);
    run(&mut recorder, DAY);
    assert_eq!(peak(&recorder, DAY).0, 999.0);
    for (range_ms, slots) in [(15 * MINUTE, 91), (HOUR, 361), (6 * HOUR, 121), (DAY, 481)] {
        assert_eq!(recorder.depths("jobs", range_ms).into_iter().flatten().count(), slots);
    }
    assert!(recorder.store.usage().0 < 36 << 10, "{:?}", recorder.store.usage());
}

#[test]
fn ten_thousand_constant_queues_all_have_a_day_of_history_in_4_mib() {
    let mut recorder = Recorder::new(32 << 20);
    for _ in 0..26 {
        recorder.sample(HOUR, numbered("idle", 5_000, 0).chain(numbered("stuck", 5_000, 7)));
    }
    assert!(recorder.store.usage().0 < 4 << 20, "{:?}", recorder.store.usage());
    assert_eq!(recorder.store.dropped_ms(), None);
    assert_eq!(recorder.depths("idle-004999", DAY), [Some(0.0); 481]);
    assert_eq!(recorder.depths("stuck-000000", HOUR), [Some(7.0); 361]);
}

#[test]
fn the_limit_holds_with_100_000_queues_and_keeps_the_highest_peaks() {
    let mut recorder = Recorder::new(BYTES_MIN);
    for round in 1..=3 {
        let deep = numbered("deep", 100, 1_000 + round);
        let others = numbered("idle", 90_000, 0).chain(numbered("shallow", 9_900, round));
        recorder.sample(10 * SECOND, deep.chain(others));
    }
    let window = recorder.store.window(20 * SECOND);
    for (name, _) in numbered("deep", 100, 0) {
        assert_eq!(recorder.depths(&name, 20 * SECOND), [1_001.0, 1_002.0, 1_003.0].map(Some));
    }
    assert!(!recorder.has("idle-000000"));
    assert!(recorder.store.may_lack(Kind::Queue, "idle-000000", window));
    assert!(!recorder.store.may_lack(Kind::Queue, "deep-000000", window));
    assert_eq!(recorder.store.columns(Kind::Cluster, "cluster", None, window)[0], [Some(0.0); 3]);
}

#[test]
fn temporary_queues_do_not_displace_existing_ones() {
    let mut recorder = Recorder::new(BYTES_MIN);
    for round in 0..100 {
        let prefix = format!("temporary-{round}");
        recorder.sample(10 * SECOND, numbered(&prefix, 300, 50).chain(numbered("idle", 500, 0)));
    }
    assert_eq!(recorder.store.dropped_ms(), None);
    assert_eq!(recorder.depths("idle-000499", HOUR).into_iter().flatten().count(), 100);
    let peaks = recorder.store.peaks(Kind::Queue, |_| true, recorder.store.window(HOUR), 10_000);
    assert!(peaks.iter().any(|peak| peak.is_deleted && peak.latest.is_none()));
    recorder.sample(DAY + HOUR, [("idle-000000", 0)]);
    assert!(recorder.store.usage().0 < 1_000, "deleted queues expire");
}

#[test]
fn clock_jumps_and_unknown_values_leave_gaps() {
    let mut recorder = Recorder::new(BYTES_MIN);
    recorder.sample(20 * SECOND, [("jobs", 1)]);
    assert_eq!(recorder.store.interval_ms(), Some(20 * SECOND));
    recorder.sample(10 * SECOND, [("jobs", 2)]);
    recorder.sample(10 * SECOND, [("jobs", 2)]);
    recorder.now_ms += 20 * SECOND;
    recorder.sample(10 * SECOND, [("jobs", 3)]);
    assert_eq!(recorder.store.interval_ms(), None);
    let expected = [Some(1.0), Some(2.0), Some(2.0), None, None, Some(3.0)];
    assert_eq!(recorder.depths("jobs", 50 * SECOND), expected);

    recorder.now_ms -= 30 * SECOND;
    recorder.sample(10 * SECOND, [("jobs", 4)]);
    recorder.store.begin(recorder.now_ms + 20 * SECOND, Some(20 * SECOND));
    recorder.store.record(Kind::Queue, "jobs", 1, UNKNOWN);
    recorder.store.finish();
    let expected = [Some(1.0), Some(2.0), Some(2.0), Some(4.0), None, None];
    assert_eq!(recorder.depths("jobs", 50 * SECOND), expected);
}

#[test]
fn a_late_sample_is_not_shown_in_earlier_slots() {
    let mut recorder = Recorder::new(BYTES_MIN);
    recorder.sample(5 * SECOND, [("jobs", 0), ("stuck", 7)]);
    recorder.sample(44 * SECOND, [("jobs", 1_969), ("stuck", 7)]);
    assert_eq!(recorder.depths("jobs", 44 * SECOND), [Some(0.0), None, None, None, Some(1_969.0)]);
    assert_eq!(recorder.depths("stuck", 44 * SECOND), [Some(7.0); 5]);
    let window = recorder.store.window(44 * SECOND);
    let sums = recorder.store.sum(Kind::Queue, |_| true, window);
    assert_eq!(sums[0], [Some(7.0), None, None, None, Some(1_976.0)]);
    let peaks = recorder.store.peaks(Kind::Queue, |_| true, window, 1);
    assert_eq!(peaks[0].time_ms, START_MS + 40 * SECOND);
}

#[test]
fn the_peak_of_a_slot_is_not_extended_after_a_lower_sample() {
    let mut recorder = Recorder::new(BYTES_MIN);
    for (after_ms, depth) in [(0, 5), (5 * SECOND, 0), (20 * SECOND, 5)] {
        recorder.sample(after_ms, [("jobs", depth)]);
    }
    assert_eq!(recorder.depths("jobs", 25 * SECOND), [Some(5.0), None, Some(5.0)]);
}

#[test]
fn a_recreated_name_starts_without_history() {
    let mut recorder = Recorder::new(BYTES_MIN);
    recorder.sample(10 * SECOND, [("jobs", 500)]);
    let window = recorder.store.window(0);
    assert_eq!(recorder.store.columns(Kind::Queue, "jobs", Some(2), window)[0], [None]);
    recorder.store.begin(recorder.now_ms + 20 * SECOND, Some(20 * SECOND));
    recorder.store.record(Kind::Queue, "jobs", 2, values(&[Some(1.0)]));
    recorder.store.finish();
    assert_eq!(recorder.depths("jobs", 20 * SECOND), [None, None, Some(1.0)]);
}

#[test]
fn sums_and_peaks_cover_only_the_included_names() {
    let mut recorder = Recorder::new(BYTES_MIN);
    recorder.sample(10 * SECOND, [("a", 1), ("secret", 100)]);
    recorder.sample(10 * SECOND, [("a", 5), ("b", 7), ("secret", 100)]);
    let (window, is_included) = (recorder.store.window(20 * SECOND), |name: &str| name != "secret");
    let sums = recorder.store.sum(Kind::Queue, is_included, window);
    assert_eq!(sums[0], [None, Some(1.0), Some(12.0)]);
    assert_eq!(sums[1], [None; 3], "unknown terms");
    let peaks = recorder.store.peaks(Kind::Queue, is_included, window, 5);
    assert_eq!(peaks.iter().map(|peak| peak.name.as_str()).collect::<Vec<_>>(), ["b", "a"]);
}

#[test]
fn an_import_fills_only_the_gaps() {
    let mut peer = Recorder::new(BYTES_MIN);
    for depth in 1..=4 {
        peer.sample(10 * SECOND, numbered("jobs", 2_000, depth));
    }
    // The peer's last sample is in this node's future.
    let mut restarted = Recorder::new(BYTES_MIN);
    restarted.sample(30 * SECOND, [("jobs-000000", 30)]);
    restarted.import(&peer);
    assert_eq!(restarted.depths("jobs-000000", 20 * SECOND), [1.0, 2.0, 30.0].map(Some));
    assert_eq!(restarted.depths("jobs-001999", 20 * SECOND), [1.0, 2.0, 3.0].map(Some));
    restarted.sample(10 * SECOND, [("jobs-000000", 0)]);
    assert_eq!(restarted.depths("jobs-000000", 0), [Some(0.0)]);
}

#[test]
fn an_import_respects_the_limit_and_ignores_malformed_runs() {
    let (mut peer, mut small) = (Recorder::new(32 << 20), Recorder::new(BYTES_MIN));
    peer.sample(0, numbered("jobs", 10_000, 1));
    small.import(&peer);
    assert!(small.store.usage().0 <= BYTES_MIN && small.store.dropped_ms().is_some());
    let tracks = [vec![0xff; 100], vec![0xff; 100]];
    small
        .store
        .import(Kind::Queue, &crate::history::EncodedSeries { name: "bad".into(), id: 1, tracks });
    assert!(!small.has("bad"));
}
