//! Makes RocksDB's write-ahead log (WAL) durable. Small appends are copied to the [`Journal`], a
//! preallocated file that syncs faster. Otherwise the WAL itself is synced.

use std::fs::{self, File};
use std::io::{Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_storage::{Error, Family};
use parking_lot::Mutex;
use rocksdb::properties::CURRENT_SUPER_VERSION_NUMBER;
use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME};

use crate::error::convert;
use crate::inventory::Inventory;
use crate::journal::{self, Journal, Position};
use crate::property;

/// The WAL is written back to disk in the background in chunks of this size. Larger chunks delay
/// syncs: 256 KiB raised the p99 write latency by 40%.
const WRITEBACK_BYTES: u64 = 32 << 10;

/// The write-ahead log of an open store.
pub struct Wal {
    dir: PathBuf,
    journal: Option<Journal>,
    /// Whether the journal file is in the store's list of files that must exist at startup. It is
    /// added before its first write.
    journal_is_listed: bool,
    inventory: Arc<Mutex<Inventory>>,
    /// The WAL position up to which writes are durable, in the WAL itself or as a copy in the
    /// journal file.
    durable: Option<WalEnd>,
    /// The WAL file of `durable`, until it is [released](Self::release_file).
    file: Option<File>,
}

/// The end position of the WAL at some point in time.
#[derive(Clone, Copy)]
struct WalEnd {
    position: Position,
    /// A counter that changes whenever RocksDB may have started a new WAL file; see [`version`].
    version: u64,
}

impl Wal {
    /// Creates the WAL's journal (a file for fast syncs of small writes) with a size of
    /// `journal_bytes`. Works without one if that is 0 or the file can't be created.
    pub fn new(dir: &Path, journal_bytes: usize, inventory: Arc<Mutex<Inventory>>) -> Self {
        let created = (journal_bytes > 0).then(|| Journal::create(dir, journal_bytes)).transpose();
        let journal = created.unwrap_or_else(|error| {
            tracing::warn!(dir = %dir.display(), %error,
                "failed to create the journal; small writes will be slower until restart");
            // Remove the partially created file, which only wastes space.
            let _ = journal::remove(dir);
            None
        });
        Self {
            dir: dir.to_owned(),
            journal,
            journal_is_listed: false,
            inventory,
            durable: None,
            file: None,
        }
    }

    /// Makes all completed writes durable.
    pub fn sync(&mut self, db: &DB, journal_allowed: bool) -> Result<(), Error> {
        let flush = |sync| db.flush_wal(sync).map_err(|e| convert("sync", &e));
        let Some(journal) = self.journal.as_mut().filter(|_| journal_allowed) else {
            return flush(true);
        };
        if !self.journal_is_listed {
            let listed = journal.activate().and_then(|()| self.inventory.lock().set_journal(true));
            listed.map_err(|e| Error::io(format!("sync of {}", self.dir.display()), e))?;
            self.journal_is_listed = true;
        }
        flush(false)?;
        let before = self.durable.take();
        let now = current_file(&self.dir, db, before, self.file.take());
        let added = before.zip(now.as_ref()).and_then(|(before, (log, end))| {
            let length = usize::try_from(end.since(before)?).ok()?;
            // Copy the new WAL bytes to the journal only if they fit. If there are none, RocksDB
            // may be writing to a new file, so sync the WAL instead.
            (1..=journal.available()).contains(&length).then_some((log, before.position, length))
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
        (self.file, self.durable) = now.unzip();
        Ok(())
    }

    /// Closes the WAL file, which would otherwise keep its disk space after RocksDB deletes it.
    pub fn release_file(&mut self) {
        self.file = None;
    }

    /// Syncs the WAL, and overwrites its copies in the journal. Returns the bytes written.
    pub fn erase_journal(&mut self, db: &DB) -> Result<u64, Error> {
        let Some(journal) = &mut self.journal else { return Ok(0) };
        db.flush_wal(true).map_err(|e| convert("sync", &e))?;
        (self.file, self.durable) = (None, None);
        let failed =
            |e| Error::io(format!("erasing {}", self.dir.join(journal::FILE).display()), e);
        Ok(journal.erase().map_err(failed)? as u64)
    }

    /// Syncs the WAL and deletes the journal, the side file used for fast syncs.
    pub fn close(&mut self, db: &DB) -> Result<(), Error> {
        self.journal = None;
        self.sync(db, false)?;
        let mut inventory = self.inventory.lock();
        // Ignore errors: a journal file that is left behind is harmless.
        let _ = inventory.set_journal(false).and_then(|()| journal::remove(&self.dir));
        inventory.refresh().map_err(|e| Error::io(format!("closing {}", self.dir.display()), e))
    }
}

impl WalEnd {
    /// Returns how many bytes were appended to the WAL since `before`; `None` if RocksDB may have
    /// started a new file.
    fn since(self, before: Self) -> Option<u64> {
        let added = self.position.offset.checked_sub(before.position.offset);
        added.filter(|_| self.version == before.version)
    }
}

/// Starts writing a WAL chunk to disk in the background once it is full, so that the next WAL sync
/// is short.
fn write_behind(log: &File, from: u64, length: u64) {
    let chunk = from - from % WRITEBACK_BYTES;
    if from + length >= chunk + WRITEBACK_BYTES {
        kontiki_platform::evict(log, &(chunk..chunk + WRITEBACK_BYTES));
    }
}

/// Returns the current WAL file and its end position. `opened` is the file of `before`.
fn current_file(
    dir: &Path,
    db: &DB,
    before: Option<WalEnd>,
    opened: Option<File>,
) -> Option<(File, WalEnd)> {
    // Read `version` before choosing the file, so that the next sync notices if RocksDB starts a
    // new file in between.
    let version = version(db)?;
    let (file, opened) = match before {
        Some(before) if before.version == version => (before.position.file, opened),
        _ => (files(dir).map(|(number, _)| number).max()?, None),
    };
    let mut log = opened.or_else(|| File::open(journal::log_path(dir, file)).ok())?;
    let offset = log.seek(SeekFrom::End(0)).ok()?;
    Some((log, WalEnd { position: Position { file, offset }, version }))
}

/// Returns a counter that increases before RocksDB writes to a new WAL file. It counts memtable
/// changes, because every new WAL file comes with a new memtable.
fn version(db: &DB) -> Option<u64> {
    let [first, second] = Family::ALL.map(Family::name);
    property::sum(db, &[DEFAULT_COLUMN_FAMILY_NAME, first, second], CURRENT_SUPER_VERSION_NUMBER)
}

/// Lists the WAL files with their numbers.
pub fn files(dir: &Path) -> impl Iterator<Item = (u64, fs::DirEntry)> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        Some((entry.file_name().to_str()?.strip_suffix(".log")?.parse().ok()?, entry))
    })
}

/// Returns the total size of the WAL files, for which RocksDB has no property.
pub fn bytes(dir: &Path) -> u64 {
    files(dir).filter_map(|(_, entry)| Some(entry.metadata().ok()?.len())).sum()
}
