//! Tests the storage engine on a disk that another program fills completely. The disk is a small
//! file system mounted in a user namespace, which needs no privileges.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use kontiki_it::process;
use kontiki_it::scratch::ScratchDir;
use kontiki_storage::conformance::test_key;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::{Engine, Error, Family, View, WriteBatch};
use kontiki_storage_rocks::{Options, RocksEngine};

const RESERVE: u64 = 24 << 20;
/// The file with which the engine reserves disk space.
const RESERVE_FILE: &str = "reserve.space";

/// Environment variable with the mount point, set for the child process that runs
/// [`run_on_small_disk`].
pub const MOUNT_POINT: &str = "KONTIKI_SMALL_DISK";

pub fn engine_writes_and_reopens_on_full_disk() {
    let scratch = ScratchDir::new("engine-full");
    let test = std::env::current_exe().unwrap();
    let mut child = process::on_small_disk(256 << 20, scratch.path(), &test);
    let output = child.env(MOUNT_POINT, scratch.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn options() -> Options {
    Options {
        free_bytes_min: RESERVE,
        log_write_buffer_bytes: 2 << 20,
        state_write_buffer_bytes: 2 << 20,
        write_buffers_bytes: 4 << 20,
        mark_interval_ms: 0,
        ..Options::default()
    }
}

fn put(engine: &RocksEngine, numbers: std::ops::Range<u32>) {
    for n in numbers {
        let mut batch = WriteBatch::new();
        batch.put(Family::Log, n.to_be_bytes().to_vec(), vec![n as u8; 1000]);
        batch.put(Family::State, n.to_be_bytes().to_vec(), vec![n as u8; 10]);
        engine.write(batch).unwrap();
        if n % 100 == 99 {
            engine.sync().now_or_never().unwrap().unwrap();
        }
    }
}

fn count(engine: &RocksEngine, family: Family) -> usize {
    let all = KeyRange::new(vec![], vec![0xff; 5]);
    engine.scan(family, all, Order::Forward, ScanLimit::rows(usize::MAX)).unwrap().len()
}

/// Fills all free space on the disk with a new file, and returns its path.
fn fill(mount_point: &Path, name: &str) -> PathBuf {
    let path = mount_point.join(name);
    let mut file = File::create(&path).unwrap();
    for size in [1 << 20, 4096, 1] {
        while file.write_all(&vec![1; size]).is_ok() {}
    }
    path
}

pub fn run_on_small_disk(mount_point: &Path) {
    let dir = mount_point.join("rows");
    let reserved = || fs::metadata(dir.join(RESERVE_FILE)).map_or(0, |file| file.len());
    let engine = RocksEngine::open(&dir, options(), test_key().as_ref()).unwrap();
    engine.maintain_reserve();
    assert_eq!(reserved(), RESERVE);
    put(&engine, 0..1_000);

    let first = fill(mount_point, "first");
    assert!(engine.maintain_reserve() > 0, "part of the reserve must be released");
    assert!(reserved() > 0, "the reserve must be released in steps");
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                engine.maintain_reserve();
                std::thread::park_timeout(Duration::from_millis(50));
            }
        });
        // Write more than one RocksDB write buffer, so that a flush and a new WAL file need disk
        // space.
        put(&engine, 1_000..3_500);
        done.store(true, Ordering::Relaxed);
    });
    assert!(engine.maintain_reserve() > RESERVE / 4, "the writes must not use up the reserve");
    // The writes used an unpredictable part of the engine's spare disk space, so restore it.
    fs::remove_file(first).unwrap();
    engine.maintain_reserve();
    assert_eq!(reserved(), RESERVE);
    drop(engine);

    let second = fill(mount_point, "second");
    let engine = RocksEngine::open(&dir, options(), test_key().as_ref()).unwrap();
    assert_eq!((count(&engine, Family::Log), count(&engine, Family::State)), (3_500, 3_500));
    put(&engine, 3_500..3_600);

    // Opening must fail on a full disk once the engine's spare space is used up, and succeed after
    // space is freed.
    drop(engine);
    let third = fill(mount_point, "third");
    let error = RocksEngine::open(&dir, options(), test_key().as_ref()).err();
    assert!(matches!(error, Some(Error::Full { limit, .. }) if limit > 0), "{error:?}");
    fs::remove_file(third).unwrap();
    let engine = RocksEngine::open(&dir, options(), test_key().as_ref()).unwrap();

    // With the disk full and the engine's reserved space used up, writes block but reads still
    // work.
    let third = fill(mount_point, "third");
    assert_eq!((reserved(), engine.maintain_reserve()), (0, 0));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| put(&engine, 3_600..3_700));
        std::thread::park_timeout(Duration::from_millis(200));
        assert!(!writer.is_finished());
        assert_eq!(count(&engine, Family::State), 3_600);
        [second, third].iter().for_each(|file| fs::remove_file(file).unwrap());
        writer.join().unwrap();
    });
    assert_eq!(count(&engine, Family::Log), 3_700);
    engine.maintain_reserve();
    assert_eq!(reserved(), RESERVE, "the reserve must be allocated again");
}
