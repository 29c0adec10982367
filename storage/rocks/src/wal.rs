//! Makes RocksDB's write-ahead log durable: a few new bytes by a copy in the [`Journal`], anything
//! else by a sync of the log itself, which is also the answer to every doubt.

use std::fs::{self, File};
use std::io::{Seek, SeekFrom};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kontiki_storage::{Error, Family};
use rocksdb::DB;
use rocksdb::properties::CURRENT_SUPER_VERSION_NUMBER;
use rustix::fs::Advice;

use crate::error::convert;
use crate::inventory::Inventory;
use crate::journal::{self, Journal, Position};

/// While the journal is used, the log is handed to the disk in pieces of this size. Syncs wait
/// behind a piece: with 256 KiB, the p99 of single writes was 40% longer.
const PIECE_BYTES: u64 = 32 << 10;

/// The write-ahead log of an open store.
pub struct Wal {
    dir: PathBuf,
    journal: Option<Journal>,
    /// Whether the inventory lists the journal, which it must before the first copy.
    journal_is_listed: bool,
    inventory: Arc<Mutex<Inventory>>,
    /// All before this is durable, in the log or in the journal.
    durable: Option<End>,
}

/// Where the log ended at some time.
#[derive(Clone, Copy)]
struct End {
    position: Position,
    /// See [`version`].
    version: u64,
}

impl Wal {
    /// With a journal of this size, if that isn't 0 and it can be created.
    pub fn new(dir: &Path, journal_bytes: usize, inventory: Arc<Mutex<Inventory>>) -> Self {
        let created = (journal_bytes > 0).then(|| Journal::create(dir, journal_bytes)).transpose();
        let journal = created.unwrap_or_else(|error| {
            tracing::warn!(dir = %dir.display(), %error,
                "the journal can't be created: small writes are slower until the next start");
            // What there is of it has no frames, and only takes space.
            let _ = journal::remove(dir);
            None
        });
        Self { dir: dir.to_owned(), journal, journal_is_listed: false, inventory, durable: None }
    }

    /// Makes all writes durable that have returned.
    pub fn sync(&mut self, db: &DB, journal_allowed: bool) -> Result<(), Error> {
        let flush = |sync| db.flush_wal(sync).map_err(|e| convert("sync", &e));
        let Some(journal) = self.journal.as_mut().filter(|_| journal_allowed) else {
            return flush(true);
        };
        if !self.journal_is_listed {
            let listed = journal.activate().and_then(|()| lock(&self.inventory).set_journal(true));
            listed.map_err(|e| Error::io(format!("sync of {}", self.dir.display()), e))?;
            self.journal_is_listed = true;
        }
        flush(false)?;
        let before = self.durable.take();
        let now = current_file(&self.dir, db, before);
        let added = before.zip(now.as_ref()).and_then(|(before, (log, end))| {
            let length = usize::try_from(end.since(before)?).ok()?;
            // A file that hasn't grown may not be the one that is written.
            (1..=journal.room()).contains(&length).then_some((log, before.position, length))
        });
        if let Some((log, from, length)) = added {
            journal.copy(log, from, length).map_err(|e| {
                Error::io(format!("sync of {}", self.dir.join(journal::FILE).display()), e)
            })?;
            write_behind(log, from.offset, length as u64);
        } else {
            flush(true)?;
            journal.rewind();
        }
        self.durable = now.map(|(_, end)| end);
        Ok(())
    }

    /// Syncs the log itself, and removes the journal.
    pub fn close(&mut self, db: &DB) -> Result<(), Error> {
        self.journal = None;
        self.sync(db, false)?;
        let mut inventory = lock(&self.inventory);
        // One that stays does no harm.
        let _ = inventory.set_journal(false).and_then(|()| journal::remove(&self.dir));
        inventory.refresh().map_err(|e| Error::io(format!("closing {}", self.dir.display()), e))
    }
}

fn lock(inventory: &Mutex<Inventory>) -> MutexGuard<'_, Inventory> {
    inventory.lock().unwrap_or_else(PoisonError::into_inner)
}

impl End {
    /// The bytes that were added, if all of them are in one file.
    fn since(self, before: Self) -> Option<u64> {
        let added = self.position.offset.checked_sub(before.position.offset);
        added.filter(|_| self.version == before.version)
    }
}

/// Has the system begin to write the piece of the log that new bytes have completed, so that the
/// sync at the end of the journal's lap has little to wait for.
fn write_behind(log: &File, from: u64, length: u64) {
    let piece = from - from % PIECE_BYTES;
    if from + length >= piece + PIECE_BYTES {
        // Only a hint. It doesn't wait, and drops nothing that is still to be written.
        let _ = rustix::fs::fadvise(log, piece, NonZeroU64::new(PIECE_BYTES), Advice::DontNeed);
    }
}

/// The file that is written, and its end. It isn't kept open, because it would keep its space on
/// the disk when RocksDB deletes it.
fn current_file(dir: &Path, db: &DB, before: Option<End>) -> Option<(File, End)> {
    // First the version: if another file is begun after this, the next sync notices.
    let version = version(db)?;
    let file = match before {
        Some(before) if before.version == version => before.position.file,
        _ => files(dir).map(|(number, _)| number).max()?,
    };
    let mut log = File::open(journal::log_path(dir, file)).ok()?;
    let offset = log.seek(SeekFrom::End(0)).ok()?;
    Some((log, End { position: Position { file, offset }, version }))
}

/// A number that rises before anything is written to another log file: RocksDB begins one only
/// together with a new write buffer of some family, the unused default one included.
fn version(db: &DB) -> Option<u64> {
    let of_default = db.property_int_value(CURRENT_SUPER_VERSION_NUMBER).ok()?;
    let of_family = |family: Family| {
        db.property_int_value_cf(db.cf_handle(family.name())?, CURRENT_SUPER_VERSION_NUMBER).ok()?
    };
    Family::ALL.into_iter().map(of_family).chain([of_default]).sum()
}

/// The log's files, with their numbers.
pub fn files(dir: &Path) -> impl Iterator<Item = (u64, fs::DirEntry)> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        Some((entry.file_name().to_str()?.strip_suffix(".log")?.parse().ok()?, entry))
    })
}

/// Bytes of the log's files, for which RocksDB has no property.
pub fn bytes(dir: &Path) -> u64 {
    files(dir).filter_map(|(_, entry)| Some(entry.metadata().ok()?.len())).sum()
}
