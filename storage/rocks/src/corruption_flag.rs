//! A flag file that records that a compaction or flush hit a corrupt or unreadable file.
//!
//! RocksDB then rejects all writes, but reopens the store without an error. If the flag file
//! exists, the next start reads all SST files first, and so fails immediately unless the error was
//! transient.

use std::fs::{self, File};
use std::path::Path;

use kontiki_storage::{Error, Family};
use rocksdb::{BottommostLevelCompaction, CompactOptions};

use crate::engine::Store;

const FILE: &str = "damage.suspected";

/// Creates the flag file. Best effort: without it, the next compaction finds the corruption again.
/// It stays empty, because RocksDB's errors can contain keys, and the file is not encrypted.
pub fn set(dir: &Path) {
    if let Err(error) = File::create(dir.join(FILE)) {
        tracing::warn!(dir = %dir.display(), %error, "failed to write {FILE}");
    }
}

/// If corruption was flagged before the restart, verifies all SST files by compacting them. A scan
/// would skip deleted ranges, which may be corrupt too.
pub fn verify(dir: &Path, store: &Store) -> Result<(), Error> {
    let path = dir.join(FILE);
    if !path.exists() {
        return Ok(());
    }
    tracing::warn!(dir = %dir.display(), "corruption found before restart; checking all rows");
    compact_all(store);
    // Detect a failed compaction by trying an empty write, which then fails too. RocksDB's C API
    // does not report it directly.
    let probe = store.write(kontiki_storage::WriteBatch::new());
    probe.map_err(|error| store.corruption.get().cloned().unwrap_or(error))?;
    fs::remove_file(&path).map_err(|e| Error::io(format!("removing {}", path.display()), e))
}

fn compact_all(store: &Store) {
    let mut options = CompactOptions::default();
    // Force a rewrite. Otherwise RocksDB moves a file that overlaps no other to the next level
    // without reading it.
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    for family in Family::ALL {
        store.db.compact_range_cf_opt(store.handle(family), None::<&[u8]>, None::<&[u8]>, &options);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use kontiki_storage::{Engine as _, WriteBatch};

    use super::*;
    use crate::tests::engine::{
        header_bytes, newest_file, open_engine, open_error, put, test_options,
    };

    /// Inverts a byte of the first data block, which RocksDB doesn't read when it opens a store.
    fn flip(path: &Path) {
        let file = File::options().read(true).write(true).open(path).unwrap();
        let (mut byte, at) = ([0], header_bytes() as u64 + 10);
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_all_at(&[!byte[0]], at).unwrap();
    }

    #[test]
    fn corruption_found_by_compaction_fails_every_open_until_it_is_repaired() {
        let dir = tempfile::tempdir().unwrap();
        let mut engine = open_engine(dir.path(), test_options()).unwrap();
        // Without this thread, the file gets no parity.
        std::sync::Arc::get_mut(&mut engine).unwrap().reclaimer = None;
        let (db, log) = (&engine.store.db, engine.store.handle(Family::Log));
        (0..500).for_each(|n| put(&engine, n));
        db.flush_cf(log).unwrap();
        let file = newest_file(dir.path(), "sst");
        flip(&file);
        put(&engine, 0);
        compact_all(&engine.store);
        assert!(matches!(engine.write(WriteBatch::new()), Err(Error::Poisoned(_))));
        assert!(engine.corruption().is_some_and(Error::is_corrupt));
        drop(engine);
        assert_eq!(fs::read(dir.path().join(FILE)).unwrap(), b"", "an error can contain keys");

        assert!(open_error(dir.path()).is_corrupt());
        assert!(open_error(dir.path()).is_corrupt(), "second open must fail too");
        flip(&file);
        put(&open_engine(dir.path(), test_options()).unwrap(), 1);
        assert!(!dir.path().join(FILE).exists());
    }
}
