//! Tests of corruption after a power cut: a store either has every synced write or fails to open,
//! and a torn tail is never mistaken for corruption.

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_storage::engine::Order;
use kontiki_storage::{Engine, Family, WriteBatch};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::engine_test::{image, newest, numbers, put, small, sync, with_journal};
use crate::journal::{self, BLOCK};
use crate::power_cut_test::flush;
use crate::sync_marker::{LOG_BLOCK_BYTES, SyncMarkers};
use crate::{Options, RocksEngine, mark};

const COMMITS: u32 = 40;

/// A running store, and the data needed to simulate a crash or a power cut.
struct Scene {
    engine: Arc<RocksEngine>,
    options: Options,
    dir: PathBuf,
    /// The durability mark as of the first commit; later updates are treated as unsynced.
    mark: Vec<u8>,
    /// The length of the WAL after each commit.
    ends: Vec<usize>,
    images: Cell<u32>,
    root: tempfile::TempDir,
}

impl Scene {
    fn new(journal_blocks: usize) -> Self {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("running");
        let options = Options { journal_bytes: journal_blocks * BLOCK, ..small() };
        let engine = with_journal(&dir, options.clone());
        let (mut mark, mut ends) = (Vec::new(), Vec::new());
        for n in 0..COMMITS {
            put(&engine, n);
            sync(&engine);
            ends.push(fs::read(newest(&dir, "log")).unwrap().len());
            if n == 0 {
                mark = fs::read(dir.join(mark::FILE)).unwrap();
            }
        }
        Self { engine, options, dir, mark, ends, images: Cell::new(0), root }
    }

    fn kill(&self) -> PathBuf {
        let number = self.images.replace(self.images.get() + 1);
        image(&self.dir, &self.root.path().join(number.to_string()))
    }

    fn power_cut(&self) -> PathBuf {
        let dir = self.kill();
        fs::write(dir.join(mark::FILE), &self.mark).unwrap();
        if self.options.journal_bytes > 0 {
            edit(&newest(&dir, "log"), |log| log.truncate(self.ends[0]));
        }
        dir
    }
}

/// Returns the number of commits recovered, or `None` if two attempts to open report corruption.
fn recovered(dir: &Path) -> Option<u32> {
    let open = || RocksEngine::open(dir, Options { journal_bytes: 0, ..small() });
    let engine = match open() {
        Ok(engine) => engine,
        Err(error) => {
            assert!(error.is_corrupt(), "{error}");
            assert!(open().is_err_and(|error| error.is_corrupt()), "second open must fail too");
            return None;
        }
    };
    let [log, state] = Family::ALL.map(|family| numbers(&*engine, family, Order::Forward));
    let count = u32::try_from(log.len()).unwrap();
    assert!(log == state && log.iter().copied().eq(0..count), "gap in rows: {log:?}, {state:?}");
    Some(count)
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn manifest(dir: &Path) -> PathBuf {
    dir.join(fs::read_to_string(dir.join("CURRENT")).unwrap().trim_end())
}

#[test]
fn a_flipped_bit_in_the_journal_is_noticed_before_the_last_commit() {
    let (scene, mut random) = (Scene::new(64), SmallRng::seed_from_u64(1));
    assert_eq!(recovered(&scene.power_cut()), Some(COMMITS));
    // The first commit synced the WAL itself and wrote no journal frame.
    let last_frame = COMMITS as usize - 2;
    for byte in (0..40).chain((40..1000).step_by(97)) {
        let frame = [0, last_frame - 1, random.random_range(0..last_frame)][byte % 3];
        let dir = scene.power_cut();
        let bit = 1 << random.random_range(0..8);
        edit(&dir.join(journal::FILE), |bytes| bytes[frame * BLOCK + byte] ^= bit);
        assert_eq!(recovered(&dir), None, "frame {frame}, byte {byte}");
    }
}

#[test]
fn a_missing_truncated_or_zeroed_journal_is_noticed() {
    let scene = Scene::new(64);
    for length in [0, 100, BLOCK, 20 * BLOCK, 64 * BLOCK] {
        let dir = scene.power_cut();
        edit(&dir.join(journal::FILE), |bytes| bytes.truncate(length));
        assert_eq!(recovered(&dir), None, "{length} bytes");
    }
    let [missing, zeroed] = [scene.power_cut(), scene.power_cut()];
    fs::remove_file(missing.join(journal::FILE)).unwrap();
    edit(&zeroed.join(journal::FILE), |bytes| bytes.fill(0));
    assert_eq!([missing, zeroed].map(|dir| recovered(&dir)), [None; 2]);
}

#[test]
fn a_flipped_bit_in_the_log_is_noticed_before_the_last_commit() {
    let (scene, mut random) = (Scene::new(0), SmallRng::seed_from_u64(2));
    let before_last = scene.ends[COMMITS as usize - 2];
    let headers = [scene.ends[5], scene.ends[35], LOG_BLOCK_BYTES].map(|at| at..at + 8);
    let anywhere: Vec<usize> = (0..20).map(|_| random.random_range(0..before_last)).collect();
    for at in headers.into_iter().flatten().chain(anywhere) {
        let dir = scene.power_cut();
        edit(&newest(&dir, "log"), |bytes| bytes[at] ^= 1 << random.random_range(0..8));
        assert!(matches!(recovered(&dir), None | Some(COMMITS)), "byte {at}");
    }
    for (header, bit) in (0..8).flat_map(|bit| [(scene.ends[5], bit), (LOG_BLOCK_BYTES, bit)]) {
        let dir = scene.power_cut();
        edit(&newest(&dir, "log"), |bytes| bytes[header + 6] ^= 1 << bit);
        assert!(matches!(recovered(&dir), None | Some(COMMITS)), "bit {bit} of a record's type");
    }
}

#[test]
fn a_missing_log_is_noticed_and_so_is_one_that_ends_before_the_journal() {
    for journal_blocks in [0, 64] {
        let scene = Scene::new(journal_blocks);
        let [missing, truncated] = [scene.power_cut(), scene.power_cut()];
        fs::remove_file(newest(&missing, "log")).unwrap();
        edit(&newest(&truncated, "log"), |bytes| bytes.truncate(scene.ends[0] - 1));
        assert_eq!([missing, truncated].map(|dir| recovered(&dir)), [None; 2]);
    }
}

#[test]
fn after_a_kill_even_the_loss_of_the_last_commit_is_noticed() {
    let scene = Scene::new(0);
    let dir = scene.kill();
    edit(&newest(&dir, "log"), |bytes| bytes.truncate(scene.ends[COMMITS as usize - 2]));
    assert_eq!(recovered(&dir), None);
}

#[test]
fn a_missing_or_truncated_older_log_is_noticed() {
    let scene = Scene::new(0);
    let older = newest(&scene.dir, "log").file_name().unwrap().to_owned();
    // The state family's rows still exist only in the older WAL file.
    flush(&scene.engine, Family::Log);
    put(&scene.engine, COMMITS);
    sync(&scene.engine);
    let [intact, missing, truncated] = [(); 3].map(|()| scene.power_cut());
    fs::remove_file(missing.join(&older)).unwrap();
    edit(&truncated.join(&older), |bytes| bytes.truncate(scene.ends[20]));
    let found = [intact, missing, truncated].map(|dir| recovered(&dir));
    assert_eq!(found, [Some(COMMITS + 1), None, None]);
}

#[test]
fn a_truncated_older_log_is_noticed_before_a_torn_newer_one() {
    let scene = Scene::new(0);
    let older = newest(&scene.dir, "log").file_name().unwrap().to_owned();
    flush(&scene.engine, Family::Log);
    put(&scene.engine, COMMITS);
    sync(&scene.engine);
    let [intact, truncated] = [(); 2].map(|()| scene.power_cut());
    for dir in [&intact, &truncated] {
        edit(&newest(dir, "log"), |bytes| bytes.truncate(3));
    }
    edit(&truncated.join(&older), |bytes| bytes.truncate(scene.ends[20]));
    assert_eq!([intact, truncated].map(|dir| recovered(&dir)), [Some(COMMITS), None]);
}

#[test]
fn recovery_does_not_continue_behind_a_gap_between_logs() {
    let scene = Scene::new(0);
    let older = newest(&scene.dir, "log");
    // Simulates a power cut before the older file was synced: the MANIFEST lacks its length.
    let before = scene.kill();
    put(&scene.engine, COMMITS);
    flush(&scene.engine, Family::Log);
    put(&scene.engine, COMMITS + 1);
    sync(&scene.engine);
    let newer = newest(&scene.dir, "log");
    let (synced, whole) = (scene.ends[COMMITS as usize - 1], fs::read(&older).unwrap());
    for (length, expected) in [
        (whole.len(), Some(COMMITS + 2)),
        (synced + 100, Some(COMMITS)),
        (synced, Some(COMMITS)),
        (scene.ends[20], None),
        (0, None),
    ] {
        let dir = image(&before, &scene.root.path().join(format!("gap-{length}")));
        fs::write(dir.join(older.file_name().unwrap()), &whole[..length]).unwrap();
        fs::copy(&newer, dir.join(newer.file_name().unwrap())).unwrap();
        assert_eq!(recovered(&dir), expected, "{length} bytes");
    }
}

#[test]
fn a_damaged_manifest_or_current_is_noticed() {
    let scene = Scene::new(0);
    Family::ALL.into_iter().for_each(|family| flush(&scene.engine, family));
    put(&scene.engine, COMMITS);
    sync(&scene.engine);
    let length = fs::read(manifest(&scene.dir)).unwrap().len();
    let recorded_length = || fs::read(scene.dir.join(mark::FILE)).unwrap()[520..528].to_vec();
    while recorded_length() != (length as u64).to_le_bytes() {
        std::thread::park_timeout(std::time::Duration::from_millis(5));
    }
    assert_eq!(recovered(&scene.kill()), Some(COMMITS + 1));
    for at in (0..length).step_by(13) {
        let [flipped, truncated] = [scene.kill(), scene.kill()];
        edit(&manifest(&flipped), |bytes| bytes[at] ^= 0x40);
        edit(&manifest(&truncated), |bytes| bytes.truncate(at));
        assert_eq!([flipped, truncated].map(|dir| recovered(&dir)), [None; 2], "byte {at}");
    }
    let dirs = [(); 4].map(|()| scene.kill());
    fs::remove_file(manifest(&dirs[0])).unwrap();
    fs::remove_file(dirs[1].join("CURRENT")).unwrap();
    edit(&dirs[2].join("CURRENT"), |bytes| bytes[10] ^= 1);
    fs::remove_file(newest(&dirs[3], "sst")).unwrap();
    assert_eq!(dirs.map(|dir| recovered(&dir)), [None; 4]);
}

#[test]
fn a_torn_commit_is_never_damage() {
    let mut random = SmallRng::seed_from_u64(3);
    // A lap is one pass over the journal. With 39 blocks, the torn commit ends a lap and syncs the
    // WAL; with 38, it starts a new lap.
    for (journal_blocks, writes) in [(0, 50), (64, 9), (64, 50), (39, 3), (38, 9)] {
        let scene = Scene::new(journal_blocks);
        let before = scene.kill();
        (COMMITS..COMMITS + writes).for_each(|n| put(&scene.engine, n));
        sync(&scene.engine);
        for _ in 0..8 {
            let dir = scene.kill();
            fs::copy(before.join(mark::FILE), dir.join(mark::FILE)).unwrap();
            let synced = scene.ends[COMMITS as usize - 1];
            edit(&newest(&dir, "log"), |log| {
                log.truncate(random.random_range(synced..=log.len()));
                for sector in log[synced..].chunks_mut(512) {
                    match random.random_range(0..16) {
                        0 => sector.fill(0),
                        1 => random.fill(sector),
                        _ => {}
                    }
                }
            });
            if let Ok(old) = fs::read(before.join(journal::FILE)) {
                edit(&dir.join(journal::FILE), |new| {
                    let sectors = new.chunks_mut(512).zip(old.chunks(512));
                    sectors.filter(|_| random.random()).for_each(|(n, o)| n.copy_from_slice(o));
                });
            }
            assert!(recovered(&dir) >= Some(COMMITS), "{journal_blocks} blocks");
        }
    }
}

#[test]
fn recovery_does_not_continue_behind_a_hole() {
    let scene = Scene::new(0);
    let synced = scene.ends[COMMITS as usize - 1];
    // This record fills its block, so the next block starts with a complete record, as it would
    // after padding.
    let mut filler = WriteBatch::new();
    let overhead = 7 + 12 + 7 + 30;
    filler.put(Family::Log, vec![0], vec![1; 2 * LOG_BLOCK_BYTES - synced - overhead - 3]);
    scene.engine.write(filler).unwrap();
    put(&scene.engine, COMMITS + 1);
    sync(&scene.engine);
    let dir = scene.power_cut();
    edit(&newest(&dir, "log"), |log| {
        assert_eq!(log[2 * LOG_BLOCK_BYTES + 6], 1, "expected a full record type");
        log[synced..2 * LOG_BLOCK_BYTES].fill(0);
    });
    assert_eq!(recovered(&dir), Some(COMMITS));
}

#[test]
fn a_marker_of_another_store_in_a_row_is_ignored() {
    let (scene, other) = (Scene::new(0), Scene::new(0));
    let marker = SyncMarkers::of(&other.dir).unwrap().unwrap().encode(u64::MAX);
    let mut batch = WriteBatch::new();
    batch.put(Family::Log, vec![0], marker.to_vec());
    scene.engine.write(batch).unwrap();
    sync(&scene.engine);
    assert_eq!(recovered(&scene.power_cut()), Some(COMMITS));
}

#[test]
fn a_release_without_an_inventory_may_remove_the_journal() {
    let scene = Scene::new(64);
    let dir = scene.kill();
    fs::remove_file(dir.join(journal::FILE)).unwrap();
    let mut options = crate::tuning::database(&small());
    options.set_track_and_verify_wals_in_manifest(false);
    drop(rocksdb::DB::open_cf(&options, &dir, Family::ALL.map(Family::name)).unwrap());
    assert_eq!(recovered(&dir), Some(COMMITS));
}

#[test]
fn a_journal_removed_by_an_interrupted_rollback_is_refused_until_that_release_has_started() {
    let scene = Scene::new(64);
    let dir = scene.kill();
    fs::remove_file(dir.join(journal::FILE)).unwrap();
    assert_eq!(recovered(&dir), None);
    let mut options = crate::tuning::database(&small());
    options.set_track_and_verify_wals_in_manifest(false);
    drop(rocksdb::DB::open_cf(&options, &dir, Family::ALL.map(Family::name)).unwrap());
    assert_eq!(recovered(&dir), Some(COMMITS));
}

#[test]
fn the_log_and_the_journal_are_kept_only_in_a_refused_store() {
    let kept = |dir: &Path| {
        let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        let mut paths: Vec<_> =
            paths.filter(|it| it.extension() == Some("kept".as_ref())).collect();
        paths.sort();
        paths.iter().map(|path| fs::read(path).unwrap()).collect::<Vec<_>>()
    };
    let scene = Scene::new(64);
    let [intact, damaged] = [scene.kill(), scene.kill()];
    let log = newest(&damaged, "log");
    edit(&log, |bytes| bytes[100] ^= 1);
    let before = [log, damaged.join(journal::FILE)].map(|path| fs::read(path).unwrap());
    for _ in 0..2 {
        assert_eq!(recovered(&damaged), None);
        assert!(kept(&damaged) == before, "{} files are kept", kept(&damaged).len());
    }
    // Simulates a crash during recovery.
    crate::kept::link(&intact);
    assert_eq!(recovered(&intact), Some(COMMITS));
    assert!(kept(&intact).is_empty());
}
