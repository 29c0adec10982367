//! Tests of which payloads compaction moves and which segments it removes.

mod erase;

use futures_util::FutureExt;

use super::*;
use crate::engine::View;
use crate::files::{self, Files};
use crate::id::{Offset, PartitionId};
use crate::memory::{CrashRetention, Device, Disk, Faults, MemoryEngine};

const SHARD: ShardId = ShardId(1);
/// Payload length in bytes. Ten payloads fit in a segment.
const LENGTH: usize = 400;

struct Fixture {
    disk: Disk,
    engine: Arc<MemoryEngine>,
    payloads: Arc<Files>,
    accounting: Arc<Accounting>,
    compactor: Compactor,
}

impl Fixture {
    fn open(disk: &Disk, options: Options) -> Self {
        let engine = MemoryEngine::open(disk);
        let limits = files::Options { segment_bytes: 4_232, ..files::Options::default() };
        let payloads = disk.open_files(limits).unwrap();
        let accounting = Arc::new(Accounting::open(&*engine).unwrap());
        let compactor =
            Compactor::new(engine.clone(), payloads.clone(), accounting.clone(), options);
        Self { disk: disk.clone(), engine, payloads, accounting, compactor }
    }

    fn new() -> Self {
        Self::open(&Disk::new(), Options::default())
    }

    fn faults(&self) -> Faults {
        self.disk.faults()
    }

    fn reopen(self) -> Self {
        self.faults().crash(CrashRetention::SYNCED);
        Self::open(&self.disk, Options::default())
    }

    /// Adds one row with a stored payload to `space` for each of `numbers`.
    fn add(&self, space: Space, numbers: std::ops::Range<u64>) {
        for n in numbers {
            let payload = payload(n);
            let at = self.payloads.append(space.shard, &[payload]).unwrap()[0];
            let mut batch = WriteBatch::new();
            batch.put(Family::State, owner(space, n), row(at).encode());
            batch.acquire(at, owner(space, n));
            self.accounting.write(&*self.engine, space, batch).unwrap();
        }
    }

    fn location(&self, space: Space, n: u64) -> Option<PayloadLocation> {
        let value = self.engine.get(Family::State, &owner(space, n)).unwrap()?;
        match BatchRow::decode(&value).unwrap().payload {
            PayloadRef::Stored(at) => Some(at),
            PayloadRef::Inline(_) => panic!("test payloads are never inline"),
        }
    }

    fn release(&self, space: Space, numbers: impl IntoIterator<Item = u64>) {
        let mut batch = WriteBatch::new();
        for n in numbers {
            batch.release(self.location(space, n).unwrap());
            batch.delete(Family::State, owner(space, n));
        }
        self.accounting.write(&*self.engine, space, batch).unwrap();
    }

    fn sync(&self) {
        self.payloads.sync().now_or_never().unwrap().unwrap();
        self.engine.sync().now_or_never().unwrap().unwrap();
    }

    fn step(&self) -> Progress {
        self.step_below(None, &|_, change| change()).unwrap()
    }

    fn step_below(
        &self,
        floor: Option<u64>,
        lock: &(dyn Fn(ShardId, &mut dyn FnMut()) + Send + Sync),
    ) -> Result<Progress, Error> {
        let candidates = (0..floor.unwrap_or(100)).map(SegmentId).collect();
        self.compactor.step(&candidates, lock).now_or_never().expect("no sync is delayed")
    }

    fn steps(&self) -> Progress {
        let mut all = Progress::default();
        for _ in 0..4 {
            let progress = self.step();
            all.moved_bytes += progress.moved_bytes;
            all.removed_segments += progress.removed_segments;
            all.corrupt_shards.extend(progress.corrupt_shards);
        }
        all
    }

    fn segments(&self) -> Vec<u64> {
        self.payloads.segments().iter().map(|segment| segment.id.0).collect()
    }

    /// Asserts that the payloads of the given rows are readable, and that the recorded usage of
    /// each segment matches them.
    fn check(&self, space: Space, numbers: impl IntoIterator<Item = u64>) {
        let mut live: BTreeMap<SegmentId, u64> = BTreeMap::new();
        for n in numbers {
            let at = self.location(space, n).unwrap();
            assert_eq!(self.payloads.read(at).unwrap(), payload(n));
            let reference = key::payload_ref(at.segment, at.offset);
            let found = self.engine.get(Family::State, &reference).unwrap();
            assert_eq!(found.unwrap(), owner(space, n));
            *live.entry(at.segment).or_default() += LENGTH as u64;
        }
        let reread = Accounting::open(&*self.engine).unwrap();
        for segment in 0..100 {
            let expected = live.get(&SegmentId(segment)).copied().unwrap_or(0);
            assert_eq!(self.accounting.live_bytes(SegmentId(segment)), expected);
            assert_eq!(reread.live_bytes(SegmentId(segment)), expected);
        }
    }
}

fn space() -> Space {
    Space::first(SHARD)
}

fn payload(n: u64) -> Bytes {
    vec![n as u8 + 1; LENGTH].into()
}

fn owner(space: Space, n: u64) -> Bytes {
    key::batch(space, PartitionId(1), Offset(n))
}

fn row(at: PayloadLocation) -> BatchRow {
    BatchRow {
        sizes: crate::row::Sizes::new(&[3, 4]),
        erased: 0,
        payload: PayloadRef::Stored(at),
        last_offset_delta: 0,
        record_count: 1,
        max_timestamp: 5,
        running_max_timestamp: 6,
        leader_epoch: 7,
        append_time: 8,
        producer: None,
    }
}

#[test]
fn sparse_segments_are_emptied_and_then_removed() {
    let fixture = Fixture::new();
    fixture.add(space(), 0..35);
    assert_eq!(fixture.segments(), [1, 2, 3, 4]);
    // Delete payloads so that the first segment is mostly unused, the second mostly in use, and the
    // third empty.
    fixture.release(space(), (3..10).chain(10..13).chain(20..30));
    let left = || (0..3).chain(13..20).chain(30..35);
    let first = fixture.step();
    assert_eq!((first.moved_bytes, first.removed_segments), (3 * LENGTH as u64, 0));
    fixture.check(space(), left());
    let second = fixture.step();
    assert_eq!((second.moved_bytes, second.removed_segments), (0, 2));
    assert_eq!(fixture.segments(), [2, 4]);
    assert_eq!(fixture.step(), Progress::default());
    let fixture = fixture.reopen();
    fixture.check(space(), left());
    let mut moved = row(fixture.location(space(), 0).unwrap());
    moved.payload = PayloadRef::Stored(fixture.location(space(), 0).unwrap());
    let stored = fixture.engine.get(Family::State, &owner(space(), 0)).unwrap().unwrap();
    assert_eq!(BatchRow::decode(&stored).unwrap(), moved, "only the location may change");
}

#[tokio::test(start_paused = true)]
async fn a_segment_that_gains_a_row_during_the_sync_is_kept() {
    let fixture = Fixture::new();
    let at = fixture.payloads.append(SHARD, &[payload(0)]).unwrap()[0];
    let pin = fixture.payloads.pin();
    fixture.add(space(), 1..15);
    fixture.release(space(), 1..15);
    fixture.step();

    fixture.faults().set_stalled(Device::Rows, true);
    let candidates = BTreeSet::from([at.segment]);
    let unlocked = |_: ShardId, _: &mut dyn FnMut()| {};
    let mut step = Box::pin(fixture.compactor.step(&candidates, &unlocked));
    assert!(step.as_mut().now_or_never().is_none(), "the step must wait for the sync");
    let mut batch = WriteBatch::new();
    batch.put(Family::State, owner(space(), 0), row(at).encode());
    batch.acquire(at, owner(space(), 0));
    fixture.accounting.write(&*fixture.engine, space(), batch).unwrap();
    drop(pin);
    fixture.faults().set_stalled(Device::Rows, false);

    assert_eq!(step.await.unwrap().removed_segments, 0);
    fixture.check(space(), 0..1);
}

#[test]
fn a_crash_at_any_point_loses_nothing() {
    let crash_points: [fn(&Fixture); 4] = [
        |_| {},
        |fixture| drop(fixture.step()),
        |fixture| drop((fixture.step(), fixture.step())),
        |fixture| drop(fixture.steps()),
    ];
    for crash_point in crash_points {
        for keep in 0..4 {
            let fixture = Fixture::new();
            fixture.add(space(), 0..30);
            fixture.release(space(), 2..30);
            fixture.sync();
            crash_point(&fixture);
            fixture.faults().crash(CrashRetention { writes: keep, appends: 0 });
            let fixture = Fixture::open(&fixture.disk, Options::default());
            fixture.check(space(), 0..2);
            fixture.steps();
            fixture.check(space(), 0..2);
        }
    }
}

#[test]
fn rows_deleted_during_a_step_are_not_restored() {
    let fixture = Fixture::new();
    fixture.add(space(), 0..11);
    fixture.release(space(), 4..10);
    let lock = |shard: ShardId, change: &mut dyn FnMut()| {
        assert_eq!(shard, SHARD);
        fixture.release(space(), [1, 2]);
        change();
    };
    let progress = fixture.step_below(None, &lock).unwrap();
    assert_eq!(progress.moved_bytes, 2 * LENGTH as u64);
    assert_eq!(fixture.location(space(), 1), None);
    fixture.check(space(), [0, 3, 10]);

    let fixture = Fixture::new();
    fixture.add(space(), 0..11);
    fixture.release(space(), 4..10);
    let progress = fixture.step_below(None, &|_, _| {}).unwrap();
    assert_eq!(progress.moved_bytes, 0, "the shard lock was never granted");
    fixture.check(space(), [0, 1, 2, 3, 10]);
}

/// Returns the changes that pass the payload at `at` from row `from` to row `to`.
fn change_owner(at: PayloadLocation, from: u64, to: u64) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.release(at);
    batch.delete(Family::State, owner(space(), from));
    batch.acquire(at, owner(space(), to));
    batch.put(Family::State, owner(space(), to), row(at).encode());
    batch
}

#[test]
fn a_payload_can_get_its_first_and_second_owner_in_one_batch() {
    let fixture = Fixture::new();
    let at = fixture.payloads.append(SHARD, &[payload(0)]).unwrap()[0];
    let mut batch = WriteBatch::new();
    batch.acquire(at, owner(space(), 99));
    batch.put(Family::State, owner(space(), 99), row(at).encode());
    batch.append(change_owner(at, 99, 0));
    fixture.accounting.write(&*fixture.engine, space(), batch).unwrap();
    fixture.check(space(), [0]);
}

#[test]
fn a_payload_that_changes_its_owner_during_a_step_stays_in_use() {
    let fixture = Fixture::new();
    fixture.add(space(), 0..11);
    fixture.release(space(), 1..10);
    let at = fixture.location(space(), 0).unwrap();
    let write = |batch| fixture.accounting.write(&*fixture.engine, space(), batch).unwrap();

    // The owner changes between the scan of the references and the read of the row.
    write(change_owner(at, 0, 99));
    let (scanned, mut work) = (owner(space(), 0), StepPlan::default());
    assert!(fixture.compactor.collect_payload(at.segment, at.offset, scanned, &mut work).unwrap());

    // The owner changes between the copy and the update of the row.
    let lock = |_: ShardId, change: &mut dyn FnMut()| {
        write(change_owner(at, 99, 0));
        change();
    };
    assert_eq!(fixture.step_below(None, &lock).unwrap().moved_bytes, 0);
    assert_eq!(fixture.steps().removed_segments, 1);
    fixture.check(space(), [0, 10]);
}

#[test]
fn segments_needed_by_a_log_or_a_pin_are_kept() {
    let fixture = Fixture::new();
    fixture.add(space(), 0..31);
    fixture.release(space(), 0..29);
    for _ in 0..4 {
        let progress = fixture.step_below(Some(1), &|_, change| change()).unwrap();
        assert_eq!(progress, Progress::default());
    }
    let pin = fixture.payloads.pin();
    let before = fixture.location(space(), 29).unwrap();
    assert_eq!(fixture.steps().removed_segments, 0);
    assert_ne!(fixture.location(space(), 29).unwrap(), before, "a pin must not prevent the move");
    assert_eq!(fixture.payloads.read(before).unwrap(), payload(29));
    drop(pin);
    assert_eq!(fixture.steps().removed_segments, 3);
    fixture.check(space(), 29..31);
    let refs = fixture.engine.scan(
        Family::State,
        key::payload_refs(before.segment),
        FORWARD,
        ScanLimit::rows(9),
    );
    assert_eq!(refs.unwrap(), []);
}

#[test]
fn a_segment_that_a_log_needs_does_not_keep_later_ones() {
    let fixture = Fixture::new();
    fixture.add(space(), 0..31);
    fixture.sync();
    fixture.release(space(), 0..30);
    let candidates = BTreeSet::from([2, 3, 4].map(SegmentId));
    for _ in 0..2 {
        fixture.compactor.step(&candidates, &|_, change| change()).now_or_never().unwrap().unwrap();
    }
    assert_eq!(fixture.segments(), [1, 4]);
    fixture.reopen().check(space(), [30]);
}

#[test]
fn corruption_is_reported_and_other_shards_are_still_compacted() {
    let fixture = Fixture::new();
    let other = Space::first(ShardId(2));
    fixture.add(space(), 0..3);
    fixture.add(other, 0..2);
    fixture.add(space(), 3..9);
    fixture.release(space(), 2..9);
    assert!(fixture.faults().corrupt_payload(fixture.location(space(), 1).unwrap()));
    fixture.add(other, 2..4);
    let progress = fixture.step();
    assert_eq!(progress.corrupt_shards, [SHARD]);
    assert_eq!(progress.moved_bytes, 3 * LENGTH as u64);
    let corrupt = fixture.location(space(), 1).unwrap();
    assert!(
        fixture.payloads.read(corrupt).unwrap_err().is_corrupt(),
        "corrupt data must not be copied"
    );
    // Now corrupt the row that refers to the corrupt payload as well.
    fixture.faults().corrupt_row(Family::State, &owner(space(), 1));
    assert_eq!(fixture.step().corrupt_shards, [SHARD]);
    // Delete all of the shard's rows, including the corrupt one, as rebuilding its replica would.
    fixture.accounting.delete_space(&*fixture.engine, space()).unwrap();
    assert_eq!(fixture.steps().removed_segments, 1);
    fixture.check(other, 0..4);
}

#[test]
fn a_corrupt_reference_blocks_only_its_own_segment() {
    let fixture = Fixture::new();
    fixture.add(space(), 0..30);
    let [first, second] = [0, 12].map(|n| fixture.location(space(), n).unwrap());
    fixture.release(space(), (1..12).chain(13..20));
    fixture.faults().corrupt_row(Family::State, &key::payload_ref(first.segment, first.offset));
    fixture.steps();
    let segments = fixture.segments();
    assert!(segments.contains(&first.segment.0), "{segments:?}");
    assert!(!segments.contains(&second.segment.0), "{segments:?}");
    for n in [0, 12] {
        let at = fixture.location(space(), n).unwrap();
        assert_eq!(fixture.payloads.read(at).unwrap(), payload(n));
    }
}

#[test]
fn a_segment_that_cannot_be_removed_does_not_block_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let options =
        files::Options { segment_bytes: 4 << 10, free_bytes_min: 0, ..Default::default() };
    let payloads =
        Arc::new(Files::open(dir.path(), options, crate::conformance::test_key()).unwrap());
    let append = |_| payloads.append(SHARD, &[vec![1; 3_000].into()]).unwrap()[0].segment;
    let [first, _, _, newest] = [(); 4].map(append);
    // Removing a file fails if the path is a directory, even with all permissions.
    let paths = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
    let oldest = paths.min().unwrap();
    std::fs::remove_file(&oldest).unwrap();
    std::fs::create_dir(&oldest).unwrap();
    let Fixture { engine, accounting, .. } = Fixture::new();
    let compactor = Compactor::new(engine, payloads.clone(), accounting, Options::default());
    let candidates = (0..100).map(SegmentId).collect();
    for _ in 0..2 {
        compactor.step(&candidates, &|_, change| change()).now_or_never().unwrap().unwrap();
    }
    let left: Vec<_> = payloads.segments().iter().map(|segment| segment.id).collect();
    assert_eq!(left, [first, newest]);
}

#[test]
fn only_the_current_space_is_moved() {
    let fixture = Fixture::new();
    let next = Space { generation: 2, ..space() };
    fixture.add(space(), 0..2);
    fixture.add(next, 0..2);
    fixture.add(space(), 2..9);
    fixture.release(space(), 2..8);
    let before = fixture.location(next, 0).unwrap();
    assert_eq!(fixture.step().moved_bytes, 2 * LENGTH as u64);
    assert_eq!(
        fixture.location(next, 0).unwrap(),
        before,
        "an incoming snapshot must not be moved"
    );
    let mut batch = WriteBatch::new();
    batch.put(Family::State, key::generation(SHARD), key::encode_generation(2));
    fixture.engine.write(batch).unwrap();
    fixture.accounting.delete_space(&*fixture.engine, space()).unwrap();
    assert_eq!(fixture.step().moved_bytes, 2 * LENGTH as u64);
    fixture.check(next, 0..2);
}

#[test]
fn a_step_is_bounded() {
    let options = Options { bytes_per_step: 3 * LENGTH as u64, ..Options::default() };
    let fixture = Fixture::open(&Disk::new(), options);
    fixture.add(space(), 0..31);
    fixture.release(space(), (0..30).filter(|n| n % 10 > 2));
    let left = || (0..30).filter(|n| n % 10 <= 2).chain([30]);
    for _ in 0..3 {
        assert_eq!(fixture.step().moved_bytes, 3 * LENGTH as u64);
        fixture.check(space(), left());
    }
    assert_eq!(fixture.step().moved_bytes, 0);
    fixture.step();
    fixture.check(space(), left());
    assert_eq!(fixture.segments(), [4]);
}

#[test]
fn references_without_an_owner_are_removed() {
    let fixture = Fixture::new();
    fixture.add(space(), 0..11);
    fixture.release(space(), 2..10);
    // Delete two rows without releasing their payloads, as happens when a row cannot be decoded.
    let mut batch = WriteBatch::new();
    batch.delete(Family::State, owner(space(), 0));
    batch.delete(Family::State, owner(space(), 1));
    fixture.engine.write(batch).unwrap();
    assert_eq!(fixture.steps().removed_segments, 1);
    fixture.check(space(), [10]);
}

#[test]
fn dead_segments_are_removed_on_a_full_disk() {
    let fixture = Fixture::new();
    fixture.add(space(), 0..21);
    fixture.release(space(), (0..10).chain(11..20));
    fixture.faults().set_full(Device::Payloads, true);
    let step = || fixture.step_below(None, &|_, change| change());
    assert!(step().unwrap_err().is_full());
    assert!(step().unwrap_err().is_full());
    assert_eq!(fixture.segments(), [2, 3], "the dead segment must be removed");
    fixture.faults().set_full(Device::Payloads, false);
    fixture.steps();
    assert_eq!(fixture.segments(), [3]);
    fixture.check(space(), [10, 20]);
}
