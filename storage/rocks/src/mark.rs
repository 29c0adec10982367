//! The mark: up to which sequence all writes were durable once.
//!
//! A file of two slots, each with a checksum. One is written until it has been synced, so that a
//! torn write leaves the other. The mark is raised after every sync of the log, and synced in the
//! background: a mark that gets lost leaves an older one, which is true as well.
//!
//! The file is locked while it is open. RocksDB's own lock comes too late for the journal, which a
//! second process would take away from the first.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use kontiki_storage::Error;

/// The file, in the directory of the engine.
pub const FILE: &str = "durable.mark";

const MAGIC: &[u8; 4] = b"kmk1";
/// Slots are blocks apart, so that one torn block harms one of them.
pub(crate) const STRIDE: u64 = 4096;
const SLOT: usize = 16;

/// The open file.
#[derive(Debug)]
pub struct Mark {
    file: Arc<File>,
    sequence: u64,
    /// The slot that is written; the other one is durable.
    slot: u64,
    is_dirty: bool,
}

impl Mark {
    /// Opens the mark of a directory; creates it where the store is new.
    ///
    /// # Errors
    /// I/O; [`Error::Corrupt`] where a store has no mark, or none that can be read.
    pub fn open(dir: &Path, store_exists: bool) -> Result<Self, Error> {
        let path = dir.join(FILE);
        let io = |e| Error::io(format!("opening {}", path.display()), e);
        if store_exists && !path.exists() {
            return Err(Error::corrupt(path.display().to_string(), "the file is missing"));
        }
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(&path).map_err(io)?;
        file.try_lock().map_err(|e| io(locked(e)))?;
        let slots = slots(&file).map_err(io)?;
        let newest = (0u64..).zip(slots).filter_map(|(n, s)| Some((s?, n))).max();
        match newest {
            Some((sequence, slot)) => {
                // After a kill, the newest slot may be in memory only.
                file.sync_data().map_err(io)?;
                Ok(Self { file: Arc::new(file), sequence, slot: 1 - slot, is_dirty: false })
            }
            None if !store_exists => Self::create(file, dir).map_err(io),
            None => Err(Error::corrupt(path.display().to_string(), "no slot can be read")),
        }
    }

    fn create(file: File, dir: &Path) -> io::Result<Self> {
        file.set_len(STRIDE + SLOT as u64)?;
        file.write_all_at(&encode(0), 0)?;
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(Self { file: Arc::new(file), sequence: 0, slot: 1, is_dirty: false })
    }

    /// The newest mark.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Raises the mark to a sequence that is durable. Lower ones change nothing.
    ///
    /// # Errors
    /// I/O. The next sync repeats the write.
    pub fn raise(&mut self, sequence: u64) -> io::Result<()> {
        if sequence <= self.sequence {
            return Ok(());
        }
        self.sequence = sequence;
        self.is_dirty = true;
        self.write()
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        if self.is_dirty {
            self.write()?;
            self.file.sync_data()?;
            self.synced(self.sequence);
        }
        Ok(())
    }

    /// Syncs without holding the lock, so that no commit waits for it.
    pub(crate) fn sync_shared(shared: &Mutex<Self>) -> io::Result<()> {
        let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
        let mark = lock();
        if !mark.is_dirty {
            return Ok(());
        }
        // After a failed sync, the system may take the page for clean.
        mark.write()?;
        let (file, sequence) = (Arc::clone(&mark.file), mark.sequence);
        drop(mark);
        file.sync_data()?;
        lock().synced(sequence);
        Ok(())
    }

    /// A slot that was written during its sync can still be torn, so the other one has to stay.
    fn synced(&mut self, sequence: u64) {
        if self.is_dirty && sequence == self.sequence {
            self.slot = 1 - self.slot;
            self.is_dirty = false;
        }
    }

    fn write(&self) -> io::Result<()> {
        self.file.write_all_at(&encode(self.sequence), self.slot * STRIDE)
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        // Closing isn't enough while a process that is being started shares the file.
        let _ = self.file.unlock();
    }
}

fn locked(error: TryLockError) -> io::Error {
    match error {
        TryLockError::WouldBlock => io::Error::other("the store is open already: stop its node"),
        TryLockError::Error(error) => error,
    }
}

fn encode(sequence: u64) -> [u8; SLOT] {
    let mut bytes = [0; SLOT];
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4..12].copy_from_slice(&sequence.to_le_bytes());
    let sum = crc32c::crc32c(&bytes[..12]);
    bytes[12..].copy_from_slice(&sum.to_le_bytes());
    bytes
}

/// The sequences in both slots.
fn slots(file: &File) -> io::Result<[Option<u64>; 2]> {
    Ok([read(file, 0)?, read(file, 1)?])
}

fn read(file: &File, slot: u64) -> io::Result<Option<u64>> {
    let mut bytes = [0; SLOT];
    match file.read_exact_at(&mut bytes, slot * STRIDE) {
        Ok(()) => {}
        Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(e) => return Err(e),
    }
    let sequence = u64::from_le_bytes(bytes[4..12].try_into().expect("eight bytes"));
    Ok((bytes == encode(sequence)).then_some(sequence))
}

#[cfg(test)]
#[path = "mark_test.rs"]
mod tests;
