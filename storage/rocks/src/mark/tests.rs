//! Tests of the file that records the last synced write: torn writes and I/O failures.

use super::*;
use crate::tests::engine::{open_engine, put, sync, test_options};
use kontiki_storage::{Engine, WriteBatch};

#[test]
fn the_synced_slot_is_kept_until_the_other_is_synced() {
    let dir = tempfile::tempdir().unwrap();
    let mut mark = DurabilityMark::open(dir.path(), false).unwrap();
    (1..=4).for_each(|n| mark.advance(n).unwrap());
    assert_eq!(slots(&mark.file).unwrap(), [Some(0), Some(4)]);
    mark.sync().unwrap();
    mark.sync().unwrap();
    (5..=6).for_each(|n| mark.advance(n).unwrap());
    assert_eq!(slots(&mark.file).unwrap(), [Some(6), Some(4)]);
    // Simulates a sync that started before the last write.
    mark.finish_sync(5);
    mark.advance(7).unwrap();
    assert_eq!(slots(&mark.file).unwrap(), [Some(7), Some(4)]);
    drop(mark);
    let mut mark = DurabilityMark::open(dir.path(), true).unwrap();
    (8..=9).for_each(|n| mark.advance(n).unwrap());
    assert_eq!(slots(&mark.file).unwrap(), [Some(7), Some(9)]);
}

#[test]
fn repeated_mark_sync_failures_poison_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_engine(dir.path(), test_options()).unwrap();
    let read_only = File::open(dir.path().join(FILE)).unwrap();
    engine.store.mark.lock().file = Arc::new(read_only);
    put(&engine, 0);
    sync(&engine);
    let error = loop {
        match engine.write(WriteBatch::new()) {
            Ok(_) => std::thread::park_timeout(std::time::Duration::from_millis(5)),
            Err(error) => break error,
        }
    };
    assert!(matches!(&error, Error::Poisoned(reason) if reason.contains(FILE)), "{error}");
    assert!(engine.poison_reason().is_some_and(|reason| reason.contains(FILE)));
}
