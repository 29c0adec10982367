//! Tests of corruption after a power cut: a store either has every synced write or fails to open,
//! and a torn tail is never mistaken for corruption.

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_storage::conformance::test_key;
use kontiki_storage::engine::Order;
use kontiki_storage::{Engine, Family, WriteBatch};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::journal::{self, BLOCK};
use crate::sync_marker::{LOG_BLOCK_BYTES, SyncMarkers};
use crate::tests::engine::{
    crash_image, header_bytes, newest_file, numbers, open_engine, put, sync, test_options,
    with_journal,
};
use crate::tests::power_cut::flush;
use crate::{Options, RocksEngine, mark};

const COMMITS: u32 = 40;

/// A running store, and the data needed to simulate a crash or a power cut.
struct CrashFixture {
    engine: Arc<RocksEngine>,
    options: Options,
    dir: PathBuf,
    /// A copy, taken after the first commit, of the file that holds the last synced sequence
    /// number. A simulated power cut loses the file's later updates.
    mark: Vec<u8>,
    /// The length of the WAL after each commit.
    ends: Vec<usize>,
    images: Cell<u32>,
    root: tempfile::TempDir,
}

impl CrashFixture {
    fn new(journal_blocks: usize) -> Self {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("running");
        let options = Options { journal_bytes: journal_blocks * BLOCK, ..test_options() };
        let engine = with_journal(&dir, options.clone());
        let (mut mark, mut ends) = (Vec::new(), Vec::new());
        for n in 0..COMMITS {
            put(&engine, n);
            sync(&engine);
            ends.push(fs::read(newest_file(&dir, "log")).unwrap().len());
            if n == 0 {
                mark = fs::read(dir.join(mark::FILE)).unwrap();
            }
        }
        Self { engine, options, dir, mark, ends, images: Cell::new(0), root }
    }

    fn kill(&self) -> PathBuf {
        let number = self.images.replace(self.images.get() + 1);
        crash_image(&self.dir, &self.root.path().join(number.to_string()))
    }

    fn power_cut(&self) -> PathBuf {
        let dir = self.kill();
        fs::write(dir.join(mark::FILE), &self.mark).unwrap();
        if self.options.journal_bytes > 0 {
            edit(&newest_file(&dir, "log"), |log| log.truncate(self.ends[0]));
        }
        dir
    }
}

/// Opens the store and returns the number of commits recovered, or `None` if it is corrupt.
fn recovered(dir: &Path) -> Option<u32> {
    let open = || open_engine(dir, Options { journal_bytes: 0, ..test_options() });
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
    let name = crate::encryption::read(&dir.join("CURRENT"), test_key().as_ref()).unwrap();
    dir.join(str::from_utf8(&name).unwrap().trim_end())
}

#[test]
fn a_journal_bit_flip_before_the_last_commit_is_detected() {
    let (fixture, mut random) = (CrashFixture::new(64), SmallRng::seed_from_u64(1));
    assert_eq!(recovered(&fixture.power_cut()), Some(COMMITS));
    // The first commit bypasses the journal, so the journal has `COMMITS - 1` frames.
    let last_frame = COMMITS as usize - 2;
    for byte in (0..40).chain((40..1000).step_by(97)) {
        let frame = [0, last_frame - 1, random.random_range(0..last_frame)][byte % 3];
        let dir = fixture.power_cut();
        let bit = 1 << random.random_range(0..8);
        edit(&dir.join(journal::FILE), |bytes| bytes[frame * BLOCK + byte] ^= bit);
        assert_eq!(recovered(&dir), None, "frame {frame}, byte {byte}");
    }
}

#[test]
fn a_missing_truncated_or_zeroed_journal_is_detected() {
    let fixture = CrashFixture::new(64);
    for length in [0, 100, BLOCK, 20 * BLOCK, 64 * BLOCK] {
        let dir = fixture.power_cut();
        edit(&dir.join(journal::FILE), |bytes| bytes.truncate(length));
        assert_eq!(recovered(&dir), None, "{length} bytes");
    }
    let [missing, zeroed] = [fixture.power_cut(), fixture.power_cut()];
    fs::remove_file(missing.join(journal::FILE)).unwrap();
    edit(&zeroed.join(journal::FILE), |bytes| bytes.fill(0));
    assert_eq!([missing, zeroed].map(|dir| recovered(&dir)), [None; 2]);
}

#[test]
fn a_wal_bit_flip_before_the_last_commit_is_detected() {
    let (fixture, mut random) = (CrashFixture::new(0), SmallRng::seed_from_u64(2));
    let before_last = fixture.ends[COMMITS as usize - 2];
    let second_block = header_bytes() + LOG_BLOCK_BYTES;
    let headers = [fixture.ends[5], fixture.ends[35], second_block].map(|at| at..at + 8);
    let anywhere: Vec<usize> = (0..20).map(|_| random.random_range(0..before_last)).collect();
    for at in headers.into_iter().flatten().chain(anywhere) {
        let dir = fixture.power_cut();
        edit(&newest_file(&dir, "log"), |bytes| bytes[at] ^= 1 << random.random_range(0..8));
        assert!(matches!(recovered(&dir), None | Some(COMMITS)), "byte {at}");
    }
    for (header, bit) in (0..8).flat_map(|bit| [(fixture.ends[5], bit), (second_block, bit)]) {
        let dir = fixture.power_cut();
        edit(&newest_file(&dir, "log"), |bytes| bytes[header + 6] ^= 1 << bit);
        assert!(matches!(recovered(&dir), None | Some(COMMITS)), "bit {bit} of a record's type");
    }
}

#[test]
fn a_missing_wal_or_one_that_ends_before_the_journal_is_detected() {
    for journal_blocks in [0, 64] {
        let fixture = CrashFixture::new(journal_blocks);
        let [missing, truncated] = [fixture.power_cut(), fixture.power_cut()];
        fs::remove_file(newest_file(&missing, "log")).unwrap();
        edit(&newest_file(&truncated, "log"), |bytes| bytes.truncate(fixture.ends[0] - 1));
        assert_eq!([missing, truncated].map(|dir| recovered(&dir)), [None; 2]);
    }
}

#[test]
fn loss_of_the_last_commit_is_detected_after_a_kill() {
    let fixture = CrashFixture::new(0);
    let dir = fixture.kill();
    edit(&newest_file(&dir, "log"), |bytes| bytes.truncate(fixture.ends[COMMITS as usize - 2]));
    assert_eq!(recovered(&dir), None);
}

#[test]
fn a_missing_or_truncated_older_wal_is_detected() {
    let fixture = CrashFixture::new(0);
    let older = newest_file(&fixture.dir, "log").file_name().unwrap().to_owned();
    // Flush only the Raft log column family, so that the state rows still depend on the older WAL
    // file.
    flush(&fixture.engine, Family::Log);
    put(&fixture.engine, COMMITS);
    sync(&fixture.engine);
    let [intact, missing, truncated] = [(); 3].map(|()| fixture.power_cut());
    fs::remove_file(missing.join(&older)).unwrap();
    edit(&truncated.join(&older), |bytes| bytes.truncate(fixture.ends[20]));
    let found = [intact, missing, truncated].map(|dir| recovered(&dir));
    assert_eq!(found, [Some(COMMITS + 1), None, None]);
}

#[test]
fn a_truncated_older_wal_is_detected_before_a_torn_newer_one() {
    let fixture = CrashFixture::new(0);
    let older = newest_file(&fixture.dir, "log").file_name().unwrap().to_owned();
    flush(&fixture.engine, Family::Log);
    put(&fixture.engine, COMMITS);
    sync(&fixture.engine);
    let [intact, truncated] = [(); 2].map(|()| fixture.power_cut());
    for dir in [&intact, &truncated] {
        edit(&newest_file(dir, "log"), |bytes| bytes.truncate(3));
    }
    edit(&truncated.join(&older), |bytes| bytes.truncate(fixture.ends[20]));
    assert_eq!([intact, truncated].map(|dir| recovered(&dir)), [Some(COMMITS), None]);
}

#[test]
fn recovery_stops_at_a_gap_between_wal_files() {
    let fixture = CrashFixture::new(0);
    let older = newest_file(&fixture.dir, "log");
    // Copy the files now, while the MANIFEST does not yet record the length of the older WAL file.
    let before = fixture.kill();
    put(&fixture.engine, COMMITS);
    flush(&fixture.engine, Family::Log);
    put(&fixture.engine, COMMITS + 1);
    sync(&fixture.engine);
    let newer = newest_file(&fixture.dir, "log");
    let (synced, whole) = (fixture.ends[COMMITS as usize - 1], fs::read(&older).unwrap());
    for (length, expected) in [
        (whole.len(), Some(COMMITS + 2)),
        (synced + 100, Some(COMMITS)),
        (synced, Some(COMMITS)),
        (fixture.ends[20], None),
        (0, None),
    ] {
        let dir = crash_image(&before, &fixture.root.path().join(format!("gap-{length}")));
        fs::write(dir.join(older.file_name().unwrap()), &whole[..length]).unwrap();
        fs::copy(&newer, dir.join(newer.file_name().unwrap())).unwrap();
        assert_eq!(recovered(&dir), expected, "{length} bytes");
    }
}

#[test]
fn rocksdb_finds_no_corruption_in_wal_files_without_a_gap() {
    // The last batch of the first file begins this many bytes before the end of a block. With 7
    // or 12, its header is not complete in that block.
    for left in [0, 3, 7, 12, 100, 5_000] {
        let (dir, key) = (tempfile::tempdir().unwrap(), test_key());
        let engine = open_engine(dir.path(), test_options()).unwrap();
        let (mut filler, overhead) = (WriteBatch::new(), 7 + 12 + 7 + 30);
        filler.put(Family::Log, vec![0], vec![1; LOG_BLOCK_BYTES - overhead - left]);
        engine.write(filler).unwrap();
        for n in 0..3 {
            put(&engine, n);
            // The state rows keep all WAL files in use.
            flush(&engine, Family::Log);
        }
        drop(engine);
        assert!(crate::wal::files(dir.path()).count() >= 3);

        let mut options = crate::tuning::database(&test_options(), key.as_ref());
        crate::continuity::enforce(dir.path(), key.as_ref(), &options).unwrap();
        // This mode fails wherever the store's own mode logs corruption.
        options.set_wal_recovery_mode(rocksdb::DBRecoveryMode::AbsoluteConsistency);
        let opened = rocksdb::DB::open_cf(&options, dir.path(), Family::ALL.map(Family::name));
        assert_eq!(opened.err().map(|error| error.to_string()), None, "{left} bytes left");
    }
}

#[test]
fn a_corrupt_manifest_or_current_file_is_detected() {
    let fixture = CrashFixture::new(0);
    Family::ALL.into_iter().for_each(|family| flush(&fixture.engine, family));
    put(&fixture.engine, COMMITS);
    sync(&fixture.engine);
    let length = fs::read(manifest(&fixture.dir)).unwrap().len();
    let recorded_length = || fs::read(fixture.dir.join(mark::FILE)).unwrap()[520..528].to_vec();
    while recorded_length() != (length as u64).to_le_bytes() {
        std::thread::park_timeout(std::time::Duration::from_millis(5));
    }
    assert_eq!(recovered(&fixture.kill()), Some(COMMITS + 1));
    for at in (0..header_bytes().min(44)).chain(header_bytes()..length).step_by(13) {
        let [flipped, truncated] = [fixture.kill(), fixture.kill()];
        edit(&manifest(&flipped), |bytes| bytes[at] ^= 0x40);
        edit(&manifest(&truncated), |bytes| bytes.truncate(at));
        assert_eq!([flipped, truncated].map(|dir| recovered(&dir)), [None; 2], "byte {at}");
    }
    let dirs = [(); 4].map(|()| fixture.kill());
    fs::remove_file(manifest(&dirs[0])).unwrap();
    fs::remove_file(dirs[1].join("CURRENT")).unwrap();
    edit(&dirs[2].join("CURRENT"), |bytes| bytes[10] ^= 1);
    fs::remove_file(newest_file(&dirs[3], "sst")).unwrap();
    assert_eq!(dirs.map(|dir| recovered(&dir)), [None; 4]);
}

#[test]
fn a_torn_commit_is_never_reported_as_corruption() {
    let mut random = SmallRng::seed_from_u64(3);
    // The journal is a ring buffer of recent WAL writes. With 39 blocks, the torn commit fills it,
    // which forces a WAL sync. With 38 blocks, the commit is written at the journal's start.
    for (journal_blocks, writes) in [(0, 50), (64, 9), (64, 50), (39, 3), (38, 9)] {
        let fixture = CrashFixture::new(journal_blocks);
        let before = fixture.kill();
        (COMMITS..COMMITS + writes).for_each(|n| put(&fixture.engine, n));
        sync(&fixture.engine);
        for _ in 0..8 {
            let dir = fixture.kill();
            fs::copy(before.join(mark::FILE), dir.join(mark::FILE)).unwrap();
            let synced = fixture.ends[COMMITS as usize - 1];
            edit(&newest_file(&dir, "log"), |log| {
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
fn recovery_stops_at_a_zeroed_gap_in_the_wal() {
    let fixture = CrashFixture::new(0);
    let synced = fixture.ends[COMMITS as usize - 1];
    // This write ends exactly at a WAL block boundary, so that the next block starts with a
    // complete record.
    let mut filler = WriteBatch::new();
    let (overhead, third_block) = (7 + 12 + 7 + 30, header_bytes() + 2 * LOG_BLOCK_BYTES);
    filler.put(Family::Log, vec![0], vec![1; third_block - synced - overhead - 3]);
    fixture.engine.write(filler).unwrap();
    put(&fixture.engine, COMMITS + 1);
    sync(&fixture.engine);
    let dir = fixture.power_cut();
    let log = newest_file(&dir, "log");
    let records = crate::encryption::read(&log, test_key().as_ref()).unwrap();
    assert_eq!(records[2 * LOG_BLOCK_BYTES + 6], 1, "expected a full record type");
    edit(&log, |log| log[synced..third_block].fill(0));
    assert_eq!(recovered(&dir), Some(COMMITS));
}

#[test]
fn a_marker_of_another_store_in_a_row_is_ignored() {
    let (fixture, other) = (CrashFixture::new(0), CrashFixture::new(0));
    let marker =
        SyncMarkers::load(&other.dir, test_key().as_ref()).unwrap().unwrap().encode(u64::MAX);
    let mut batch = WriteBatch::new();
    batch.put(Family::Log, vec![0], marker.to_vec());
    fixture.engine.write(batch).unwrap();
    sync(&fixture.engine);
    assert_eq!(recovered(&fixture.power_cut()), Some(COMMITS));
}

#[test]
fn a_release_without_an_inventory_may_remove_the_journal() {
    let fixture = CrashFixture::new(64);
    let dir = fixture.kill();
    fs::remove_file(dir.join(journal::FILE)).unwrap();
    let mut options = crate::tuning::database(&test_options(), test_key().as_ref());
    options.set_track_and_verify_wals_in_manifest(false);
    drop(rocksdb::DB::open_cf(&options, &dir, Family::ALL.map(Family::name)).unwrap());
    assert_eq!(recovered(&dir), Some(COMMITS));
}

#[test]
fn a_journal_removed_by_an_interrupted_rollback_fails_open_until_the_old_release_ran() {
    let fixture = CrashFixture::new(64);
    let dir = fixture.kill();
    fs::remove_file(dir.join(journal::FILE)).unwrap();
    assert_eq!(recovered(&dir), None);
    let mut options = crate::tuning::database(&test_options(), test_key().as_ref());
    options.set_track_and_verify_wals_in_manifest(false);
    drop(rocksdb::DB::open_cf(&options, &dir, Family::ALL.map(Family::name)).unwrap());
    assert_eq!(recovered(&dir), Some(COMMITS));
}

#[test]
fn wal_and_journal_links_remain_only_in_a_corrupt_store() {
    let kept = |dir: &Path| {
        let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        let mut paths: Vec<_> =
            paths.filter(|it| it.extension() == Some("kept".as_ref())).collect();
        paths.sort();
        paths.iter().map(|path| fs::read(path).unwrap()).collect::<Vec<_>>()
    };
    let fixture = CrashFixture::new(64);
    let [intact, corrupt] = [fixture.kill(), fixture.kill()];
    let log = newest_file(&corrupt, "log");
    edit(&log, |bytes| bytes[header_bytes() + 100] ^= 1);
    let before = [log, corrupt.join(journal::FILE)].map(|path| fs::read(path).unwrap());
    for _ in 0..2 {
        assert_eq!(recovered(&corrupt), None);
        assert!(kept(&corrupt) == before, "{} files are kept", kept(&corrupt).len());
    }
    // Leave links to the WAL files behind, as a crash during recovery would.
    crate::wal_links::link(&intact, test_key().as_ref());
    assert_eq!(recovered(&intact), Some(COMMITS));
    assert!(kept(&intact).is_empty());
}
