//! Tests that erasure removes deleted keys and values from every file, and rewrites little else.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use kontiki_storage::conformance::test_key;
use kontiki_storage::engine::{KeyRange, Order};
use kontiki_storage::erasure::{Outcome, RowsRequest};
use kontiki_storage::{Engine, Family, WriteBatch};
use memchr::memmem;

use crate::RocksEngine;
use crate::reclaim::erase;
use crate::tests::engine::{
    crash_image, header_bytes, numbers, put, sync, test_options, with_journal,
};

/// These have no repetitions, so compression leaves them as they are.
const KEY: &[u8] = b"\xff\xff\xff\xffq7Zk2mXw9RbT";
const VALUE: &[u8] = b"Hn4Vc8LpYs3GdJ6u";

/// Opens a store without background compactions.
fn open(dir: &Path) -> Arc<RocksEngine> {
    let mut engine = with_journal(dir, test_options());
    Arc::get_mut(&mut engine).unwrap().reclaimer = None;
    for family in Family::ALL {
        let (db, handle) = (&engine.store.db, engine.store.handle(family));
        db.set_options_cf(handle, &[("disable_auto_compactions", "true")]).unwrap();
    }
    engine
}

fn write(engine: &RocksEngine, change: impl FnOnce(&mut WriteBatch)) {
    let mut batch = WriteBatch::new();
    change(&mut batch);
    engine.write(batch).unwrap();
    sync(engine);
}

fn request(engine: &RocksEngine) -> RowsRequest {
    let upto = kontiki_storage::engine::Sequence(engine.store.db.latest_sequence_number());
    RowsRequest { upto, is_urgent: false, free_bytes_min: 0 }
}

/// Does at most `steps` steps, and returns the outcome if they finish the request.
fn run(engine: &RocksEngine, request: RowsRequest, steps: usize) -> Option<Outcome> {
    let mut job = None;
    let outcome = (0..steps).find_map(|_| {
        erase::step(&engine.store, request, &mut job);
        engine.erase(request)
    });
    // Obsolete files are removed in the background.
    engine.store.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
    outcome
}

fn erase_all(engine: &RocksEngine) {
    assert_eq!(run(engine, request(engine), 50).unwrap().failure, None);
}

/// Returns the names of the files that contain the deleted key or value.
fn holders(dir: &Path) -> Vec<String> {
    let has_secret = |bytes: Vec<u8>| {
        [&KEY[4..], VALUE].iter().any(|secret| memmem::find(&bytes, secret).is_some())
    };
    let read = |path: &Path| crate::encryption::read(path, test_key().as_ref());
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    let found = entries.filter(|entry| read(&entry.path()).is_ok_and(has_secret));
    found.map(|entry| entry.file_name().into_string().unwrap()).collect()
}

/// Puts the key and the value into both families of the last level, the WAL, the journal and the
/// MANIFEST, beside the rows 0 to 9.
fn with_secrets(dir: &Path) -> Arc<RocksEngine> {
    let engine = open(dir);
    let put_secrets =
        || write(&engine, |batch| Family::ALL.into_iter().for_each(|f| batch.put(f, KEY, VALUE)));
    (0..10).for_each(|n| put(&engine, n));
    put_secrets();
    erase_all(&engine);
    // The first sync after a flush does not use the journal.
    put_secrets();
    put_secrets();
    engine.store.update_parity();
    let kinds = [".sst", ".log", "MANIFEST", ".parity", "wal.journal"];
    // `holders` cannot decrypt the last two, which have no header.
    for kind in &kinds[..if test_key().is_some() { 3 } else { 5 }] {
        assert!(holders(dir).iter().any(|name| name.contains(kind)), "{kind}");
    }
    engine
}

fn delete_secrets(engine: &RocksEngine) {
    write(engine, |batch| {
        batch.delete(Family::State, KEY);
        batch.delete_range(Family::Log, KeyRange::new(vec![0xff], vec![0xff; 8]));
    });
}

#[test]
fn a_crash_after_any_step_keeps_live_rows_and_erasure_still_ends() {
    let dir = tempfile::tempdir().unwrap();
    let (path, mut job) = (dir.path().join("open"), None);
    let engine = with_secrets(&path);
    delete_secrets(&engine);
    let request = request(&engine);
    for number in 0.. {
        assert!(number < 20 && erase::step(&engine.store, request, &mut job));
        engine.store.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        let image = crash_image(&path, &dir.path().join(format!("crash-{number}")));
        let restarted = open(&image);
        assert_eq!(run(&restarted, request, 50).unwrap().failure, None);
        assert_eq!(holders(&image), [""; 0], "step {number}");
        for family in Family::ALL {
            assert_eq!(numbers(&*restarted, family, Order::Forward), Vec::from_iter(0..10));
        }
        if let Some(outcome) = engine.erase(request) {
            assert_eq!(outcome.failure, None);
            break;
        }
    }
    assert_eq!(holders(&path), [""; 0]);
    // The journal still protects later writes.
    for n in 10..13 {
        put(&engine, n);
        sync(&engine);
    }
    let restarted = open(&crash_image(&path, &dir.path().join("last")));
    assert_eq!(numbers(&*restarted, Family::State, Order::Forward), Vec::from_iter(0..13));
}

#[test]
fn erasure_of_rows_waits_for_older_snapshots_and_for_disk_space() {
    let dir = tempfile::tempdir().unwrap();
    let engine = with_secrets(dir.path());
    let older = engine.snapshot();
    delete_secrets(&engine);
    let (request, _newer) = (request(&engine), engine.snapshot());
    assert_eq!(run(&engine, request, 50), None);
    drop(older);
    let full = RowsRequest { free_bytes_min: u64::MAX, ..request };
    assert!(run(&engine, full, 1).unwrap().failure.unwrap().contains("free disk space"));
    assert_eq!(run(&engine, request, 50).unwrap().failure, None);
    assert_eq!(holders(dir.path()), [""; 0]);
}

#[test]
fn erasure_rewrites_only_files_near_changes_and_never_a_corrupt_one() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let state_files = || {
        let files = engine.store.db.live_files().unwrap().into_iter();
        let mut files: Vec<_> = files.filter(|it| it.column_family_name == "state").collect();
        files.sort_by(|a, b| a.start_key.cmp(&b.start_key));
        files.into_iter().map(|file| file.name).collect::<Vec<_>>()
    };
    for first in [0, 100] {
        (first..first + 10).for_each(|n| put(&engine, n));
        erase_all(&engine);
    }
    let before = state_files();
    write(&engine, |batch| batch.delete(Family::State, 105_u32.to_be_bytes().to_vec()));
    erase_all(&engine);
    let after = state_files();
    assert!(before.len() == 2 && after[0] == before[0] && after[1] != before[1], "{after:?}");

    drop(engine);
    let path = dir.path().join(after[1].trim_start_matches('/'));
    let mut bytes = fs::read(&path).unwrap();
    bytes[header_bytes() + 10] ^= 1;
    fs::write(path, bytes).unwrap();
    let engine = open(dir.path());
    write(&engine, |batch| batch.delete(Family::State, 106_u32.to_be_bytes().to_vec()));
    assert!(run(&engine, request(&engine), 50).unwrap().failure.is_some());
    put(&engine, 200);
}
