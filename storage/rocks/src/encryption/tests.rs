//! Tests that apply only to an encrypted store. The other tests run in both modes.

use std::fs;
use std::path::PathBuf;

use kontiki_storage::engine::Order;
use kontiki_storage::{Engine as _, Error, Family, WriteBatch};

use super::*;
use crate::tests::engine::{crash_image, newest_file, numbers, put, sync, test_options};
use crate::tests::power_cut::flush;
use crate::{Overlay, RocksEngine, Salvage};

const HEADER: usize = StreamCipher::HEADER_BYTES;

fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut files = Vec::from_iter(paths.map(|path| (path.clone(), fs::read(path).unwrap())));
    files.sort();
    files
}

fn count_rows(dir: &Path, key: &Key) -> Result<usize, Error> {
    let engine = RocksEngine::open(dir, test_options(), Some(key))?;
    Ok(numbers(&*engine, Family::State, Order::Forward).len())
}

#[test]
fn no_file_contains_a_key_or_a_value() {
    for key in [Some(Key::generate()), None] {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("running");
        let engine = RocksEngine::open(&dir, test_options(), key.as_ref()).unwrap();
        engine.allow_journal();
        for round in 0..4 {
            let mut batch = WriteBatch::new();
            batch.put(Family::State, "secret key", "hidden value");
            engine.write(batch).unwrap();
            sync(&engine);
            if round == 0 {
                flush(&engine, Family::State);
            }
        }
        let files = contents(&crash_image(&dir, &root.path().join("image")));
        let count = |text: &[u8]| {
            files.iter().filter(|(_, bytes)| memchr::memmem::find(bytes, text).is_some()).count()
        };
        let found = [count(b"secret key"), count(b"hidden value")];
        // Without a key: the WAL, the journal and the SST file, and for keys also the MANIFEST.
        assert!(if key.is_some() { found == [0, 0] } else { found >= [4, 3] }, "{found:?}");
    }
}

#[test]
fn a_manual_compaction_an_overlay_and_a_salvage_leave_no_plain_text() {
    for key in [Some(Key::generate()), None] {
        let root = tempfile::tempdir().unwrap();
        let [dir, image, overlay, salvage] =
            ["rows", "image", "overlay", "salvage"].map(|name| root.path().join(name));
        let engine = RocksEngine::open(&dir, test_options(), key.as_ref()).unwrap();
        let write = || {
            let mut batch = WriteBatch::new();
            batch.put(Family::State, "secret", "value");
            engine.write(batch).unwrap();
            sync(&engine);
        };
        write();
        // RocksDB logs the bounds of a manual compaction, in hexadecimal.
        let (db, family) = (&engine.store.db, engine.store.handle(Family::State));
        db.compact_range_cf(family, Some("secret"), Some("secrets"));
        write();
        crash_image(&dir, &image);
        let _overlay = Overlay::open(&image, &overlay, key.as_ref()).unwrap();
        let salvaged = Salvage::run(&image, &salvage, key.as_ref()).unwrap();
        sync(&salvaged.engine);
        for dir in [image, overlay, salvage.join("source"), salvage.join("new")] {
            let files = contents(&dir);
            let has = |text: &str| {
                files
                    .iter()
                    .any(|(_, bytes)| memchr::memmem::find(bytes, text.as_bytes()).is_some())
            };
            assert_eq!((has("secret"), has("736563726574")), (key.is_none(), false), "{dir:?}");
        }
    }
}

#[test]
fn a_release_without_encryption_refuses_the_store_and_damages_nothing() {
    let (root, key) = (tempfile::tempdir().unwrap(), Key::generate());
    let engine = RocksEngine::open(&root.path().join("a"), test_options(), Some(&key)).unwrap();
    put(&engine, 0);
    sync(&engine);
    let dir = crash_image(&root.path().join("a"), &root.path().join("b"));
    let before = contents(&dir);
    for other in [None, Some(Key::generate())] {
        assert!(RocksEngine::open(&dir, test_options(), other.as_ref()).is_err());
        assert!(contents(&dir) == before);
    }
    assert_eq!(count_rows(&dir, &key).unwrap(), 1);
}

#[test]
fn only_the_header_of_a_log_without_records_may_be_torn() {
    let (root, key) = (tempfile::tempdir().unwrap(), Key::generate());
    let running = root.path().join("running");
    let engine = RocksEngine::open(&running, test_options(), Some(&key)).unwrap();
    put(&engine, 0);
    sync(&engine);
    flush(&engine, Family::Log);
    for (number, torn) in [vec![], vec![0; HEADER], b"KONTIEN1".to_vec()].iter().enumerate() {
        let dir = crash_image(&running, &root.path().join(number.to_string()));
        fs::write(newest_file(&dir, "log"), torn).unwrap();
        assert_eq!(count_rows(&dir, &key).unwrap(), 1);
    }

    // The old mark does not know the new rows, so only the markers in the log could.
    let mark = fs::read(running.join(crate::mark::FILE)).unwrap();
    for number in 1..3 {
        put(&engine, number);
        sync(&engine);
    }
    let dir = crash_image(&running, &root.path().join("damaged"));
    fs::write(dir.join(crate::mark::FILE), mark).unwrap();
    let mut log = fs::read(newest_file(&dir, "log")).unwrap();
    log[..HEADER].fill(0);
    fs::write(newest_file(&dir, "log"), log).unwrap();
    assert!(count_rows(&dir, &key).unwrap_err().is_corrupt());
    let overlay = Overlay::open(&dir, &root.path().join("overlay"), Some(&key)).unwrap();
    assert!(overlay.damage.is_some());
    assert_eq!(numbers(&*overlay.engine, Family::State, Order::Forward), [0]);
}

#[test]
fn a_log_whose_records_are_all_in_the_journal_keeps_its_header() {
    let (root, key) = (tempfile::tempdir().unwrap(), Key::generate());
    let running = root.path().join("running");
    let engine = RocksEngine::open(&running, test_options(), Some(&key)).unwrap();
    engine.allow_journal();
    put(&engine, 0);
    flush(&engine, Family::Log);
    sync(&engine);
    put(&engine, 1);
    sync(&engine);
    let dir = crash_image(&running, &root.path().join("image"));
    let log = File::options().write(true).open(newest_file(&dir, "log")).unwrap();
    log.set_len(HEADER as u64).unwrap();
    assert_eq!(count_rows(&dir, &key).unwrap(), 2);
}

#[test]
fn an_overlay_opens_despite_a_damaged_header_of_the_identity() {
    let (root, key) = (tempfile::tempdir().unwrap(), Key::generate());
    let dir = root.path().join("rows");
    put(&RocksEngine::open(&dir, test_options(), Some(&key)).unwrap(), 0);
    fs::write(dir.join("IDENTITY"), vec![1; HEADER + 36]).unwrap();
    let overlay = Overlay::open(&dir, &root.path().join("overlay"), Some(&key)).unwrap();
    assert!(overlay.damage.is_some());
    assert_eq!(numbers(&*overlay.engine, Family::State, Order::Forward), [0]);
}

#[test]
fn padding_reveals_no_keystream() {
    let (root, key) = (tempfile::tempdir().unwrap(), Key::generate());
    let running = root.path().join("running");
    let engine = RocksEngine::open(&running, test_options(), Some(&key)).unwrap();
    put(&engine, 0);
    let older = newest_file(&running, "log");
    flush(&engine, Family::Log);
    put(&engine, 1);
    sync(&engine);
    let dir = crash_image(&running, &root.path().join("image"));
    let copy = dir.join(older.file_name().unwrap());
    crate::continuity::append_torn_header(&copy, Some(&key)).unwrap();
    let padded = fs::read(copy).unwrap();
    let padding = &padded[fs::read(older).unwrap().len()..];
    assert!(padding.len() > 30_000 && padding.iter().filter(|byte| **byte != 0).count() <= 1);
    assert_eq!(count_rows(&dir, &key).unwrap(), 2);
}
