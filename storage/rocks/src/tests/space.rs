//! Tests that deletions avoid needless range tombstones and that their disk space is reclaimed.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use kontiki_storage::engine::{KeyRange, Order};
use kontiki_storage::{Engine, Family, View, WriteBatch};
use rocksdb::properties;

use crate::tests::engine::{crash_image, numbers, open_engine, sync, test_options, with_journal};
use crate::{RocksEngine, low_space, reclaim, wal};

const ROWS: u32 = 12_000;

fn key(n: u32) -> Vec<u8> {
    n.to_be_bytes().to_vec()
}

fn range(from: u32, to: u32) -> KeyRange {
    KeyRange::new(key(from), key(to))
}

/// Returns 3,000 incompressible bytes.
fn value(n: u32) -> Vec<u8> {
    let next = |x: &u64| Some(x.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    let numbers = std::iter::successors(Some(u64::from(n) << 20), next);
    numbers.skip(2).take(375).flat_map(|x| (x ^ (x >> 32)).to_le_bytes()).collect()
}

fn write(engine: &RocksEngine, change: impl FnOnce(&mut WriteBatch)) {
    let mut batch = WriteBatch::new();
    change(&mut batch);
    engine.write(batch).unwrap();
}

fn memtable_entries(engine: &RocksEngine, family: Family) -> u64 {
    let (store, name) = (&engine.store, properties::NUM_ENTRIES_ACTIVE_MEM_TABLE);
    store.db.property_int_value_cf(store.handle(family), name).unwrap().unwrap()
}

fn reclaim_once(engine: &RocksEngine) {
    reclaim::run_pass(&engine.store, &|| u64::MAX, &|_| Ok(())).unwrap();
}

/// Creates a store with 36 MB of SST files in one family and automatic compaction disabled.
fn filled_store(dir: &Path, family: Family) -> Arc<RocksEngine> {
    let mut engine = with_journal(dir, test_options());
    Arc::get_mut(&mut engine).unwrap().reclaimer = None;
    let store = &engine.store;
    store.db.set_options_cf(store.handle(family), &[("disable_auto_compactions", "true")]).unwrap();
    for n in 0..ROWS {
        write(&engine, |batch| batch.put(family, key(n), value(n)));
    }
    sync(&engine);
    store.db.flush_cf(store.handle(family)).unwrap();
    reclaim_once(&engine);
    engine
}

fn file_bytes(engine: &RocksEngine) -> u64 {
    engine.store.db.live_files().unwrap().iter().map(|file| file.size as u64).sum()
}

#[test]
fn deleting_an_empty_range_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_engine(dir.path(), test_options()).unwrap();
    for n in 0..100 {
        write(&engine, |batch| batch.delete_range(Family::State, range(n, n + 1)));
    }
    assert_eq!(memtable_entries(&engine, Family::State), 0);
}

#[test]
fn a_range_deletion_covers_earlier_puts_of_its_batch_and_no_later_ones() {
    // A small range is deleted key by key and a large one with a range tombstone, so test both.
    for stored in [3, 1_000] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open_engine(dir.path(), test_options()).unwrap();
        write(&engine, |batch| (9..9 + stored).for_each(|n| batch.put(Family::State, key(n), "")));
        write(&engine, |batch| {
            batch.put(Family::State, key(2_000), "");
            batch.put(Family::Log, key(2_000), "");
            batch.put(Family::State, key(3_000), "");
            batch.delete_range(Family::State, range(10, 3_000));
            batch.put(Family::State, key(11), "");
            batch.put(Family::State, key(4_000), "");
            batch.delete_range(Family::State, range(4_000, 4_001));
        });
        assert_eq!(numbers(&*engine, Family::State, Order::Forward), [9, 11, 3_000]);
        assert_eq!(numbers(&*engine, Family::Log, Order::Forward), [2_000]);
    }
}

#[test]
fn a_write_buffer_holds_few_range_tombstones() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_engine(dir.path(), test_options()).unwrap();
    for n in 0..1_400 {
        write(&engine, |batch| batch.delete_range(Family::Log, range(n, n + 1)));
    }
    assert!(memtable_entries(&engine, Family::Log) <= 500);
}

#[test]
fn deleted_space_is_reclaimed_and_remaining_rows_survive_a_crash() {
    for family in Family::ALL {
        let dir = tempfile::tempdir().unwrap();
        let open = dir.path().join("open");
        let engine = filled_store(&open, family);
        let kept: Vec<u32> = match family {
            Family::Log => (ROWS - 120..ROWS).collect(),
            Family::State => (0..ROWS).step_by(100).collect(),
        };
        write(&engine, |batch| match family {
            Family::Log => batch.delete_range(family, range(0, ROWS - 120)),
            Family::State => {
                (0..ROWS).filter(|n| n % 100 > 0).for_each(|n| batch.delete(family, key(n)));
            }
        });
        sync(&engine);
        assert!(file_bytes(&engine) > 30 << 20);
        reclaim_once(&engine);
        assert!(file_bytes(&engine) < 4 << 20, "{} bytes", file_bytes(&engine));

        // Obsolete files are removed in the background, and must not vanish during the copy.
        engine.store.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        assert!(wal::bytes(&open) < 16 << 20);
        let crashed =
            open_engine(&crash_image(&open, &dir.path().join("crash")), test_options()).unwrap();
        assert_eq!(numbers(&*crashed, family, Order::Forward), kept);
        for n in kept {
            assert_eq!(crashed.get(family, &key(n)).unwrap().unwrap(), value(n));
        }
    }
}

#[test]
fn files_that_are_mostly_live_are_not_rewritten() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled_store(dir.path(), Family::State);
    let before = engine.stats().compaction_bytes;
    write(&engine, |batch| (0..ROWS).step_by(5).for_each(|n| batch.delete(Family::State, key(n))));
    reclaim_once(&engine);
    assert_eq!(memtable_entries(&engine, Family::State), 0, "the pass must have flushed");
    assert!(engine.stats().compaction_bytes - before < 1 << 20);
}

#[test]
fn overwritten_rows_are_reclaimed_once_the_store_is_idle() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled_store(dir.path(), Family::State);
    write(&engine, |batch| (0..ROWS).for_each(|n| batch.put(Family::State, key(n), "")));
    engine.store.deleted.add_written(engine.store.written_bytes());
    reclaim_once(&engine);
    assert!(file_bytes(&engine) < 4 << 20, "{} bytes", file_bytes(&engine));
}

/// Creates a store with `count` files of 36 MB in the last level.
fn store_with_large_files(dir: &Path, count: u32) -> Arc<RocksEngine> {
    let mut engine = with_journal(dir, test_options());
    Arc::get_mut(&mut engine).unwrap().reclaimer = None;
    let (db, state) = (&engine.store.db, engine.store.handle(Family::State));
    db.set_options_cf(state, &[("disable_auto_compactions", "true")]).unwrap();
    let mut options = rocksdb::CompactOptions::default();
    options.set_bottommost_level_compaction(rocksdb::BottommostLevelCompaction::Force);
    for from in (0..count).map(|number| number * ROWS) {
        for n in from..from + ROWS {
            write(&engine, |batch| batch.put(Family::State, key(n), value(n)));
        }
        db.compact_range_cf_opt(state, Some(key(from)), Some(key(from + ROWS - 1)), &options);
    }
    engine
}

#[test]
fn a_compaction_waits_for_space_for_the_live_rows_that_it_rewrites() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store_with_large_files(dir.path(), 3);
    // This write spans the whole key range, so compacting it rewrites all other SST files too.
    write(&engine, |batch| {
        batch.delete_range(Family::State, range(0, ROWS));
        batch.put(Family::State, key(3 * ROWS), "");
    });
    let free = reclaim::COMPACTION_MARGIN_BYTES + (64 << 20);
    let result = reclaim::run_pass(&engine.store, &|| free, &|_| Ok(()));
    assert!(matches!(result, Err(reclaim::ReclaimError::NoSpace(_))), "{result:?}");
    assert!(file_bytes(&engine) > 100 << 20);
    reclaim_once(&engine);
    assert!(file_bytes(&engine) < 80 << 20, "{} bytes", file_bytes(&engine));
}

#[test]
fn deleted_rows_are_reclaimed_with_half_of_the_default_reserve() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled_store(dir.path(), Family::State);
    write(&engine, |batch| batch.delete_range(Family::State, range(0, ROWS)));
    reclaim::run_pass(&engine.store, &|| 64 << 20, &|_| Ok(())).unwrap();
    assert!(file_bytes(&engine) < 4 << 20, "{} bytes", file_bytes(&engine));
}

#[test]
fn a_nearly_full_disk_gets_small_flushes_and_no_automatic_compactions() {
    let dir = tempfile::tempdir().unwrap();
    let options = crate::Options { free_bytes_min: 128 << 20, ..test_options() };
    let mut engine = with_journal(dir.path(), options);
    Arc::get_mut(&mut engine).unwrap().reclaimer = None;
    let settled_files = || {
        engine.store.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        engine.store.db.live_files().unwrap()
    };
    engine.store.adapt_to_free_space(100 << 20);
    for n in 0..ROWS * 2 / 3 {
        write(&engine, |batch| batch.put(Family::State, key(n), value(n)));
        // A flush that starts late would merge several write buffers into one file.
        if n % 500 == 0 {
            settled_files();
        }
    }
    let files = settled_files();
    assert!(files.len() > 4, "{files:?}");
    assert!(files.iter().all(|file| file.level == 0 && file.size < 5 << 20), "{files:?}");
    engine.store.adapt_to_free_space(u64::MAX);
    assert!(settled_files().iter().any(|file| file.level > 0));
}

#[test]
fn a_failed_reconfiguration_is_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let options = crate::Options { free_bytes_min: 128 << 20, ..test_options() };
    let mut engine = with_journal(dir.path(), options);
    Arc::get_mut(&mut engine).unwrap().reclaimer = None;
    // Directories with these names keep RocksDB from writing its options file.
    let blocked = || (1..100).map(|number| dir.path().join(format!("OPTIONS-{number:06}.dbtmp")));
    blocked().for_each(|path| std::fs::create_dir(path).unwrap());
    engine.store.adapt_to_free_space(100 << 20);
    assert_eq!(*engine.store.is_low.lock(), None);
    // RocksDB may have removed those that it tried to write.
    blocked().filter(|path| path.exists()).for_each(|path| std::fs::remove_dir(path).unwrap());
    engine.store.adapt_to_free_space(100 << 20);
    assert_eq!(*engine.store.is_low.lock(), Some(true));
}

#[test]
fn a_large_reserve_does_not_stop_compactions_on_a_disk_with_space() {
    let options = crate::Options { free_bytes_min: 1 << 30, ..test_options() };
    assert!(!low_space::is_low(&options, 1 << 30, true));
    assert!(low_space::is_low(&options, 100 << 20, false));
}

#[test]
fn a_corrupt_file_is_skipped_and_later_slices_shrink() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store_with_large_files(dir.path(), 2);
    let files = engine.store.db.live_files().unwrap();
    let first = files.iter().find(|file| file.start_key == Some(key(0))).unwrap();
    let path = dir.path().join(first.name.trim_start_matches('/'));
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[0; 64], 1 << 20).unwrap();
    write(&engine, |batch| batch.delete_range(Family::State, range(ROWS + 1, 2 * ROWS)));
    reclaim_once(&engine);
    assert!(file_bytes(&engine) < 40 << 20, "{} bytes", file_bytes(&engine));
    // Delete the corrupt rows, as a replica rebuild does.
    write(&engine, |batch| batch.delete_range(Family::State, range(0, ROWS)));
    reclaim_once(&engine);
    write(&engine, |batch| batch.put(Family::State, key(0), "still writable"));
}

#[test]
fn a_store_whose_compactions_were_cancelled_closes_with_all_writes() {
    let dir = tempfile::tempdir().unwrap();
    let engine = with_journal(dir.path(), test_options());
    write(&engine, |batch| batch.put(Family::State, key(1), ""));
    engine.store.db.cancel_all_background_work(false);
    drop(engine);
    let engine = open_engine(dir.path(), test_options()).unwrap();
    assert_eq!(numbers(&*engine, Family::State, Order::Forward), [1]);
}
