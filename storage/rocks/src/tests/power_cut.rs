//! Tests of power cuts, which preserve the synced part of the WAL and arbitrary parts of the rest.

use std::fs;
use std::path::{Path, PathBuf};

use kontiki_storage::engine::Order;
use kontiki_storage::{Engine, Family};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use rocksdb::WaitForCompactOptions;
use rocksdb::statistics::Ticker;

use crate::journal::{BLOCK, FILE};
use crate::tests::engine::{
    crash_image, header_bytes, newest_file, numbers, open_engine, open_error, put, sync,
    test_options, with_journal,
};
use crate::{Options, RocksEngine};

/// Returns the number of WAL syncs according to RocksDB's statistics.
fn log_syncs(engine: &RocksEngine) -> u64 {
    engine.store.db_options.get_ticker_count(Ticker::WalFileSynced)
}

fn log_end(dir: &Path) -> (PathBuf, usize) {
    let log = newest_file(dir, "log");
    let length = fs::read(&log).unwrap().len();
    (log, length)
}

/// Flushes a family, which starts a new WAL file, and waits for background work to finish.
pub fn flush(engine: &RocksEngine, family: Family) {
    let store = &engine.store;
    store.db.flush_cf(store.handle(family)).unwrap();
    store.db.wait_for_compact(&WaitForCompactOptions::default()).unwrap();
}

/// Randomly truncates the newest WAL file and zeroes blocks in it, after the first `durable` bytes.
fn tear(dir: &Path, durable: usize, random: &mut SmallRng) {
    let log = newest_file(dir, "log");
    let mut bytes = fs::read(&log).unwrap();
    // Losing everything that was not synced is the most common result.
    let end = random.random_range(durable..=bytes.len());
    bytes.truncate(if random.random_ratio(1, 3) { durable } else { end });
    bytes[durable..].chunks_mut(BLOCK).filter(|_| random.random()).for_each(|block| block.fill(0));
    fs::write(log, bytes).unwrap();
}

#[test]
fn every_synced_write_survives() {
    let mut random = SmallRng::seed_from_u64(1);
    let root = tempfile::tempdir().unwrap();
    let options = Options { journal_bytes: 16 * BLOCK, ..test_options() };
    let (mut dir, mut written, mut journaled) = (root.path().join("first"), 0, 0);
    for cut in 0..60 {
        let engine = with_journal(&dir, options.clone());
        for family in Family::ALL {
            let rows = numbers(&*engine, family, Order::Forward);
            assert!(rows.iter().copied().eq(0..written), "cut {cut}: {} of {written}", rows.len());
        }
        engine.store.db.wait_for_compact(&WaitForCompactOptions::default()).unwrap();
        let mut durable = log_end(&dir);
        for left in (0..random.random_range(1..40)).rev() {
            for _ in 0..[0, 1, 1, 1, 1, 2, 2, 5, 5, 40][random.random_range(0..10)] {
                put(&engine, written);
                written += 1;
                if left < 2 && random.random_ratio(1, 8) {
                    flush(&engine, Family::ALL[random.random_range(0..2)]);
                }
            }
            let before = log_syncs(&engine);
            sync(&engine);
            if log_syncs(&engine) > before {
                durable = log_end(&dir);
            }
        }
        let (log, length) = log_end(&dir);
        let durable = if log == durable.0 { durable.1 } else { header_bytes() };
        journaled += u32::from(durable < length);
        dir = crash_image(&dir, &root.path().join(cut.to_string()));
        tear(&dir, durable, &mut random);
    }
    assert!(journaled >= 20, "only {journaled} cuts needed the journal");
}

#[test]
fn small_writes_sync_the_log_once_for_each_lap_of_the_journal() {
    for (blocks, allowed, expected) in [(0, true, 34), (16, false, 34), (16, true, 2)] {
        let journal_bytes = blocks * BLOCK;
        let dir = tempfile::tempdir().unwrap();
        let engine = open_engine(dir.path(), Options { journal_bytes, ..test_options() }).unwrap();
        if allowed {
            engine.allow_journal();
        }
        let before = log_syncs(&engine);
        for n in 0..34 {
            put(&engine, n);
            sync(&engine);
        }
        assert_eq!(log_syncs(&engine) - before, expected);
        assert_eq!(dir.path().join(FILE).exists(), journal_bytes > 0);
        drop(engine);
        assert!(!dir.path().join(FILE).exists(), "closing must remove the journal");
    }
}

#[test]
fn the_journal_is_needed_after_a_crash_and_its_loss_is_detected() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("open");
    let engine = with_journal(&dir, test_options());
    put(&engine, 0);
    sync(&engine);
    let durable = fs::read(newest_file(&dir, "log")).unwrap();
    put(&engine, 1);
    sync(&engine);
    let [killed, cut, lost] =
        ["a", "b", "c"].map(|name| crash_image(&dir, &root.path().join(name)));
    for dir in [&cut, &lost] {
        fs::write(newest_file(dir, "log"), &durable).unwrap();
    }
    fs::remove_file(lost.join(FILE)).unwrap();
    for dir in [killed, cut] {
        // An existing journal (a copy of the WAL's tail) must be recovered even if journaling is
        // now disabled.
        let engine = open_engine(&dir, Options { journal_bytes: 0, ..test_options() }).unwrap();
        assert_eq!(numbers(&*engine, Family::Log, Order::Forward), [0, 1]);
    }
    assert!(open_error(&lost).is_corrupt());
}
