//! Tests specific to the RocksDB engine: crash images and corruption.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kontiki_storage::conformance::test_key;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::ShardId;
use kontiki_storage::key::{Space, raft_entry, restored};
use kontiki_storage::{Engine, Error, Family, View, WriteBatch};
use rocksdb::statistics::Histogram;
use rocksdb::{PerfContext, PerfMetric};

use crate::{Options, RocksEngine};

pub fn test_options() -> Options {
    Options { free_bytes_min: 0, mark_interval_ms: 0, ..Options::default() }
}

pub fn open_engine(dir: &Path, options: Options) -> Result<Arc<RocksEngine>, Error> {
    RocksEngine::open(dir, options, test_key().as_ref())
}

/// Returns the offset of the data in RocksDB's files.
pub fn header_bytes() -> usize {
    crate::encryption::header_bytes(test_key().as_ref()) as usize
}

pub fn with_journal(dir: &Path, options: Options) -> Arc<RocksEngine> {
    let engine = open_engine(dir, options).unwrap();
    engine.allow_journal();
    engine
}

fn key(n: u32) -> Bytes {
    Bytes::copy_from_slice(&n.to_be_bytes())
}

pub fn put(engine: &RocksEngine, n: u32) {
    let mut batch = WriteBatch::new();
    batch.put(Family::Log, key(n), vec![n as u8; 1000]);
    batch.put(Family::State, key(n), vec![n as u8; 10]);
    engine.write(batch).unwrap();
}

pub fn sync(engine: &RocksEngine) {
    engine.sync().now_or_never().expect("sync is blocking").unwrap();
}

pub fn numbers(view: &dyn View, family: Family, order: Order) -> Vec<u32> {
    let range = KeyRange::new(key(0), key(u32::MAX));
    let rows = view.scan(family, range, order, ScanLimit::rows(usize::MAX)).unwrap();
    rows.iter().map(|(k, _)| u32::from_be_bytes(k[..].try_into().unwrap())).collect()
}

/// Copies the store's files as a `kill -9` would leave them.
pub fn crash_image(dir: &Path, to: &Path) -> PathBuf {
    fs::create_dir_all(to).unwrap();
    let mut names: Vec<_> = fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name()).collect();
    // One file records the last synced write. Copy it first, so that the other copied files contain
    // at least that write.
    names.sort_by_key(|name| name != crate::mark::FILE);
    for name in names {
        let (from, is_parity) = (dir.join(&name), name.to_string_lossy().ends_with(".parity"));
        // The background thread may have removed an obsolete parity file.
        assert!(fs::copy(&from, to.join(name)).is_ok() || is_parity, "{}", from.display());
    }
    to.to_owned()
}

pub fn newest_file(dir: &Path, extension: &str) -> PathBuf {
    let files = fs::read_dir(dir).unwrap().map(|e| e.unwrap().path());
    files.filter(|p| p.extension().is_some_and(|x| x == extension)).max().unwrap()
}

pub fn open_error(dir: &Path) -> Error {
    open_engine(dir, test_options()).map(|_| ()).expect_err("opening must fail")
}

#[test]
fn engine_passes_the_conformance_suite() {
    kontiki_storage::conformance::engine(&|| {
        let dir = tempfile::tempdir().unwrap();
        Box::new(move || with_journal(dir.path(), test_options()))
    });
}

#[test]
fn batches_scans_and_snapshots() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_engine(dir.path(), test_options()).unwrap();
    (0..10).for_each(|n| put(&engine, n));
    let before = engine.snapshot();
    let mut batch = WriteBatch::new();
    batch.delete_range(Family::Log, KeyRange::new(key(0), key(8)));
    batch.put(Family::Log, key(3), "again");
    batch.delete_range(Family::Log, KeyRange::new(key(9), key(1)));
    batch.delete(Family::State, key(0));
    engine.write(batch).unwrap();
    assert_eq!(numbers(&*engine, Family::Log, Order::Reverse), [9, 8, 3]);
    assert_eq!(engine.get(Family::Log, &key(3)).unwrap().unwrap(), "again");
    assert_eq!(engine.get(Family::State, &key(0)).unwrap(), None);
    let range = KeyRange::new(key(0), key(9));
    let limit = ScanLimit { rows: 5, bytes: 1005 };
    let rows = before.scan(Family::Log, range, Order::Forward, limit).unwrap();
    assert_eq!(rows.len(), 2, "the scan must end with the row that reaches the limit");
    drop(engine);
    assert_eq!(numbers(&*before, Family::Log, Order::Forward), (0..10).collect::<Vec<_>>());
}

#[test]
fn a_crash_keeps_a_prefix_and_lost_synced_writes_are_detected() {
    let dir = tempfile::tempdir().unwrap();
    let open = dir.path().join("open");
    let engine = open_engine(&open, test_options()).unwrap();
    (0..50).for_each(|n| put(&engine, n));
    sync(&engine);
    let marked = fs::metadata(newest_file(&open, "log")).unwrap().len();
    (50..80).for_each(|n| put(&engine, n));
    let unsynced = crash_image(&open, &dir.path().join("unsynced"));
    let durable_mark = fs::read(open.join(crate::mark::FILE)).unwrap();
    sync(&engine);
    let torn = crash_image(&open, &dir.path().join("torn"));
    fs::write(torn.join(crate::mark::FILE), durable_mark).unwrap();
    let short = crash_image(&open, &dir.path().join("short"));

    let rows =
        numbers(&*open_engine(&unsynced, test_options()).unwrap(), Family::Log, Order::Forward);
    assert!(rows.len() >= 50 && rows.iter().copied().eq(0..rows.len() as u32));

    // Cut off the end of the WAL, which holds no write that is known to be synced. All earlier
    // writes are recovered.
    let log = newest_file(&torn, "log");
    let length = fs::metadata(&log).unwrap().len();
    assert!(length > marked + 100);
    fs::OpenOptions::new().write(true).open(&log).unwrap().set_len(length - 100).unwrap();
    let rows =
        numbers(&*open_engine(&torn, test_options()).unwrap(), Family::State, Order::Forward);
    assert!(rows.iter().copied().eq(0..79));

    // Truncate the WAL again, but in a copy where the lost write is known to have been synced. This
    // is reported as corruption.
    let log = newest_file(&short, "log");
    fs::OpenOptions::new().write(true).open(&log).unwrap().set_len(length - 100).unwrap();
    assert!(
        matches!(open_error(&short), Error::Corrupt { reason, .. } if reason.contains("were lost"))
    );
    assert!(open_error(&short).is_corrupt(), "second open must fail too");
}

#[test]
fn corruption_of_synced_data_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let open = |to: &str| dir.path().join(to);
    let engine = open_engine(&open("rows"), test_options()).unwrap();
    (0..500).for_each(|n| put(&engine, n));
    drop(engine);
    let flip = |path: &Path| {
        let mut bytes = fs::read(path).unwrap();
        let middle = bytes.len() / 3;
        bytes[middle] ^= 1;
        fs::write(path, bytes).unwrap();
    };
    let wal = crash_image(&open("rows"), &open("wal"));
    flip(&newest_file(&wal, "log"));
    assert!(open_error(&wal).is_corrupt());

    // Recovery flushes the rows to SST files.
    drop(open_engine(&open("rows"), test_options()).unwrap());
    let mut found = 0;
    for entry in fs::read_dir(open("rows")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|x| x == "sst") {
            fs::remove_file(path.with_extension("parity")).unwrap();
            flip(&path);
        }
    }
    match open_engine(&open("rows"), test_options()) {
        Err(error) => assert!(error.is_corrupt(), "{error}"),
        Ok(engine) => {
            for n in 0..500 {
                match engine.get(Family::Log, &key(n)) {
                    Ok(value) => assert_eq!(value.unwrap(), vec![n as u8; 1000]),
                    Err(error) => found += usize::from(error.is_corrupt()),
                }
            }
            assert!(found > 0);
            let all = KeyRange::new(key(0), key(u32::MAX));
            let scan = engine.scan(Family::Log, all, Order::Forward, ScanLimit::rows(1000));
            assert!(scan.unwrap_err().is_corrupt());
        }
    }
}

#[test]
fn an_oversized_batch_is_rejected_without_poisoning() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_engine(dir.path(), test_options()).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(Family::State, key(4), vec![0; 65 << 20]);
    assert!(matches!(engine.write(batch), Err(Error::TooLarge { .. })));
    put(&engine, 5);
    assert_eq!(numbers(&*engine, Family::State, Order::Forward), [5]);
}

#[test]
fn a_second_open_fails_without_touching_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let _engine = open_engine(dir.path(), test_options()).unwrap();
    assert!(open_error(dir.path()).to_string().contains("already open"));
    assert!(dir.path().join(crate::journal::FILE).exists());
}

#[test]
fn validation_names_the_invalid_option() {
    let error = Options { open_files_max: 1, ..test_options() }.validate().unwrap_err();
    assert_eq!(error.key, "storage.open_files_max");
}

#[test]
fn rows_in_order_within_their_shard_are_inserted_without_a_search() {
    const ROWS: u32 = 4_000;
    let dir = tempfile::tempdir().unwrap();
    let engine = open_engine(dir.path(), test_options()).unwrap();
    for family in Family::ALL {
        let mut batch = WriteBatch::new();
        for n in 0..ROWS {
            let row_key = match family {
                Family::Log => raft_entry(ShardId(n % 4), n.into()),
                Family::State => restored(Space::first(ShardId(n % 4)), n.into()),
            };
            batch.put(family, row_key, "value");
        }
        let mut counters = PerfContext::default();
        counters.reset();
        engine.write(batch).unwrap();
        let per_row = counters.metric(PerfMetric::UserKeyComparisonCount) / u64::from(ROWS);
        assert!((1..8).contains(&per_row), "{family:?}: {per_row} comparisons per row");
    }
}

#[test]
fn writes_update_no_histogram() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_engine(dir.path(), test_options()).unwrap();
    put(&engine, 0);
    assert_eq!(engine.store.db_options.get_histogram_data(Histogram::BytesPerWrite).count(), 0);
}

#[test]
fn flushed_bytes_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { log_write_buffer_bytes: 1 << 16, ..test_options() };
    let engine = open_engine(dir.path(), options).unwrap();
    for n in 0..2000 {
        put(&engine, n);
    }
    let end = std::time::Instant::now() + std::time::Duration::from_secs(30);
    while engine.stats().compaction_bytes == 0 {
        assert!(std::time::Instant::now() < end, "no flush was counted");
        std::thread::park_timeout(std::time::Duration::from_millis(10));
    }
}
