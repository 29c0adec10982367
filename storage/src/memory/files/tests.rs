//! Tests of what the simulated file system keeps after faults, and of the segment files on it.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use proptest::prelude::*;

use super::contents::SECTOR_BYTES;
use super::*;
use crate::files::system::{File, FileSystem as _, Mode};
use crate::files::{Files, Options};
use crate::id::ShardId;
use crate::journaled::AppendedPayload;
use crate::memory::{CrashRetention, Device, Disk, MemoryEngine, ReadError};
use crate::payload::Payloads as _;
use crate::{Engine as _, Family, WriteBatch, key};

const ID: SegmentId = SegmentId(1);
const SHARD: ShardId = ShardId(1);

fn directory(disk: &Disk) -> DirectoryHandle {
    DirectoryHandle { disk: disk.clone(), epoch: disk.files.lock().end_process() }
}

fn write(file: &dyn File, byte: u8, sectors: Range<usize>) {
    let bytes = vec![byte; sectors.len() * SECTOR_BYTES];
    file.write(&mut [IoSlice::new(&bytes)], (sectors.start * SECTOR_BYTES) as u64).unwrap();
}

/// Creates a durable file whose only sector is filled with ones.
fn with_file() -> (Disk, Arc<dyn File>) {
    let disk = Disk::new();
    let directory = directory(&disk);
    let file = directory.open(ID, Mode::CreateNew).unwrap();
    write(&*file, 1, 0..1);
    file.sync().unwrap();
    directory.sync().unwrap();
    (disk, file)
}

/// Returns the byte that fills each sector.
fn sectors(file: &dyn File) -> Vec<u8> {
    let bytes = file.read(1 << 20, 0).unwrap();
    assert!(bytes.chunks(SECTOR_BYTES).all(|sector| sector.iter().all(|it| *it == sector[0])));
    bytes.into_iter().step_by(SECTOR_BYTES).collect()
}

fn reopened(disk: &Disk) -> Vec<u8> {
    sectors(&*directory(disk).open(ID, Mode::Read).unwrap())
}

#[test]
fn a_power_loss_keeps_any_unsynced_sectors_and_either_length() {
    let outcome = |seed| {
        let (disk, file) = with_file();
        file.allocate(4 * SECTOR_BYTES as u64).unwrap();
        write(&*file, 2, 1..3);
        write(&*file, 3, 2..3);
        disk.faults().crash_seeded(seed);
        assert_eq!(file.read(1, 0), Err(Errno::BADF));
        reopened(&disk)
    };
    let whole = [0, 2].into_iter().flat_map(|second| [0, 2, 3].map(|it| vec![1, second, it, 0]));
    let trimmed = |all: &Vec<u8>| all[..=all.iter().rposition(|it| *it > 0).unwrap()].to_vec();
    let expected: BTreeSet<_> = whole.flat_map(|all| [trimmed(&all), all]).collect();
    assert_eq!((0..2_000).map(outcome).collect::<BTreeSet<_>>(), expected);
    assert_eq!(outcome(7), outcome(7));
}

#[test]
fn only_a_sync_of_the_directory_makes_creations_and_removals_durable() {
    let outcome = |seed, is_synced: bool| {
        let (disk, _) = with_file();
        let before = directory(&disk);
        before.open(SegmentId(2), Mode::CreateNew).unwrap().sync().unwrap();
        before.remove(ID).unwrap();
        is_synced.then(|| before.sync().unwrap());
        disk.faults().crash_seeded(seed);
        Vec::from_iter(directory(&disk).list().unwrap().iter().map(|id| id.0))
    };
    let all = |is_synced| BTreeSet::from_iter((0..50).map(|seed| outcome(seed, is_synced)));
    assert_eq!(all(false), [vec![], vec![1], vec![2], vec![1, 2]].into());
    assert_eq!(all(true), [vec![2]].into());
}

#[test]
fn a_failed_sync_drops_writes_that_stay_visible_until_they_are_written_again() {
    let (disk, file) = with_file();
    write(&*file, 2, 1..3);
    disk.faults().fail_next_sync(Device::Payloads);
    assert_eq!(file.sync(), Err(Errno::IO));
    write(&*file, 3, 2..3);
    file.sync().unwrap();
    assert_eq!(sectors(&*file), [1, 2, 3]);
    assert_eq!(reopened(&disk.copy()), [1, 0, 3]);
}

#[test]
fn the_writes_of_a_killed_process_stay_unsynced() {
    let (disk, file) = with_file();
    write(&*file, 2, 1..2);
    disk.faults().crash(CrashRetention::ALL);
    assert_eq!(reopened(&disk), [1, 2]);
    disk.faults().crash(CrashRetention::SYNCED);
    assert_eq!(reopened(&disk), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_sync_takes_effect_at_its_end_and_covers_only_earlier_appends() {
    let disk = Disk::new();
    disk.faults().set_sync_delay(Device::Payloads, Duration::from_secs(1));
    let files = disk.open_payloads();
    let append = || files.append(SHARD, &["payload".into()]).unwrap();
    let (earlier, mut sync) = (append(), files.sync());
    assert!((&mut sync).now_or_never().is_none());
    append();
    assert_eq!(disk.copy().faults().payload_locations(), []);
    sync.await.unwrap();
    assert_eq!(disk.copy().faults().payload_locations(), earlier);
}

#[test]
fn a_small_disk_fills_and_a_removal_frees_it() {
    for preallocate in [false, true] {
        let disk = Disk::new();
        disk.faults().set_capacity(Some(10_000));
        let options =
            Options { segment_bytes: 4_096, free_bytes_min: 0, preallocate, ..Options::default() };
        let files = disk.open_files(options).unwrap();
        let append = || files.append(SHARD, &[vec![1; 4_000].into()]);
        let [first, _] = [append().unwrap(), append().unwrap()];
        assert!(append().unwrap_err().is_full());
        assert!(files.remove(first[0].segment).unwrap());
        append().unwrap();
    }
}

#[test]
fn an_erasure_whose_sync_has_failed_is_written_again() {
    // The number of writes decides whether the dropped pages stay cached.
    for count in 1..10 {
        let disk = Disk::new();
        let files = disk.open_payloads();
        files.append(SHARD, &vec!["secret".into(); count]).unwrap();
        files.sync().now_or_never().unwrap().unwrap();
        let segment = files.segments()[0];
        disk.faults().fail_next_sync(Device::Payloads);
        files.erase(segment.id, segment.bytes, &[]).unwrap_err();
        disk.open_payloads().erase(segment.id, segment.bytes, &[]).unwrap();
        assert_eq!(disk.copy().faults().payload_locations(), [], "{count}");
    }
}

#[test]
fn an_interrupted_erasure_is_written_again_after_another_sync_has_failed() {
    for count in 1..10 {
        let disk = Disk::new();
        let files = disk.open_payloads();
        let stored = files.append(SHARD, &vec![vec![7; 2_000].into(); count + 1]).unwrap();
        files.sync().now_or_never().unwrap().unwrap();
        let segment = files.segments()[0];
        // The zeros of all other payloads stay unsynced.
        let erased = stored[count].offset.into();
        assert!(disk.faults().fail_payload_reads(stored[count], ReadError::Unreadable));
        files.erase(segment.id, segment.bytes, &[]).unwrap_err();
        files.append(SHARD, &["later".into()]).unwrap();
        disk.faults().fail_next_sync(Device::Payloads);
        files.sync().now_or_never().unwrap().unwrap_err();
        disk.open_payloads().erase(segment.id, erased, &[]).unwrap();
        let left = disk.copy().faults().payload_locations();
        assert!(!left.iter().any(|it| stored[..count].contains(it)), "{count}: {left:?}");
    }
}

#[derive(Debug, Clone)]
enum Step {
    /// Appends a payload of this size, with or without a journaled copy.
    Append(usize, bool),
    Sync,
    FailedSync,
    FullAppend,
    /// Erases one of the promised payloads, or removes its segment.
    Erase(usize),
    Remove(usize),
    Kill,
    PowerLoss(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        10 => (0_usize..5_000, any::<bool>()).prop_map(|(size, copy)| Step::Append(size, copy)),
        2 => Just(Step::Sync),
        1 => Just(Step::FailedSync),
        1 => Just(Step::FullAppend),
        1 => (0_usize..100).prop_map(Step::Erase),
        1 => (0_usize..100).prop_map(Step::Remove),
        1 => Just(Step::Kill),
        2 => any::<u64>().prop_map(Step::PowerLoss),
    ];
    prop::collection::vec(step, 1..60)
}

/// A user of the segment files, with the payloads that they must keep.
struct Model {
    disk: Disk,
    options: Options,
    files: Arc<Files>,
    promised: BTreeMap<PayloadLocation, Bytes>,
    unsynced: BTreeMap<PayloadLocation, Bytes>,
    erased: Vec<PayloadLocation>,
}

impl Model {
    fn write_rows(&self, change: impl FnOnce(&mut WriteBatch)) {
        let (engine, mut batch) = (MemoryEngine::open(&self.disk), WriteBatch::new());
        change(&mut batch);
        engine.write(batch).unwrap();
        engine.sync().now_or_never().unwrap().unwrap();
    }

    fn delete_copies(&self) {
        self.write_rows(|it| it.delete_range(Family::Log, key::journaled_payloads(0..u64::MAX)));
    }

    fn sync(&mut self) {
        if self.files.sync().now_or_never().unwrap().is_err() {
            return self.restart();
        }
        self.promised.append(&mut self.unsynced);
        self.delete_copies();
    }

    fn restart(&mut self) {
        self.files = self.disk.open_files(self.options.clone()).unwrap();
        self.delete_copies();
        // An unsynced payload may be lost, but never changed.
        for (at, bytes) in std::mem::take(&mut self.unsynced) {
            assert!(self.files.read(at).ok().is_none_or(|found| found == bytes));
        }
    }

    /// Chooses a promised payload that has no journaled copy.
    fn choose(&mut self, index: usize) -> Option<PayloadLocation> {
        self.sync();
        self.promised.keys().nth(index % self.promised.len().max(1)).copied()
    }

    fn apply(&mut self, step: Step, fill: u8) {
        match step {
            Step::Append(size, has_copy) => {
                let bytes = Bytes::from(vec![fill; size]);
                let location = self.files.append(SHARD, std::slice::from_ref(&bytes)).unwrap()[0];
                self.erased
                    .retain(|at| (at.segment, at.offset) != (location.segment, location.offset));
                self.unsynced.insert(location, bytes.clone());
                if has_copy {
                    self.promised.insert(location, bytes.clone());
                    let payload = AppendedPayload { location, shard: SHARD, bytes };
                    self.write_rows(|batch| payload.journal(0, batch));
                }
            }
            Step::Sync => self.sync(),
            Step::FailedSync => {
                self.disk.faults().fail_next_sync(Device::Payloads);
                self.sync();
                self.disk.faults().cancel_sync_failure(Device::Payloads);
            }
            Step::FullAppend => {
                self.disk.faults().set_full(Device::Payloads, true);
                assert!(self.files.append(SHARD, &[vec![fill; 900].into()]).unwrap_err().is_full());
                self.disk.faults().set_full(Device::Payloads, false);
            }
            Step::Erase(index) => {
                let Some(at) = self.choose(index) else { return };
                self.promised.remove(&at);
                let live = self.promised.keys().copied().filter(|it| it.segment == at.segment);
                let segment = self.files.segments().into_iter().find(|it| it.id == at.segment);
                let end = segment.unwrap().bytes;
                self.files.erase(at.segment, end, &Vec::from_iter(live)).unwrap();
                self.erased.extend((at.length > 0).then_some(at));
            }
            Step::Remove(index) => {
                let Some(at) = self.choose(index) else { return };
                if self.files.remove(at.segment).unwrap() {
                    self.promised.retain(|it, _| it.segment != at.segment);
                }
            }
            Step::Kill => self.restart(),
            Step::PowerLoss(seed) => {
                self.disk.faults().crash_seeded(seed);
                self.restart();
            }
        }
    }
}

proptest! {
    #[test]
    fn property_synced_and_journaled_payloads_survive_and_erased_ones_stay_erased(
        steps in steps(),
        preallocate in any::<bool>(),
        is_encrypted in any::<bool>(),
    ) {
        let disk = if is_encrypted { Disk::encrypted() } else { Disk::new() };
        let options =
            Options { segment_bytes: 12_000, free_bytes_min: 0, preallocate, open_files_max: 2 };
        let files = disk.open_files(options.clone()).unwrap();
        let (promised, unsynced, erased) = Default::default();
        let mut model = Model { disk, options, files, promised, unsynced, erased };
        for (step, fill) in steps.into_iter().zip(1..) {
            model.apply(step, fill);
            for (at, bytes) in &model.promised {
                prop_assert!(model.files.peek(*at).is_ok_and(|found| found == bytes), "{at:?}");
            }
            prop_assert!(model.erased.iter().all(|at| model.files.peek(*at).is_err()));
        }
    }
}
