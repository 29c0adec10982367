//! The durability mark: a sequence number up to which all writes are known to have been synced.
//!
//! The mark's file has two checksummed slots. One keeps the last synced value while the other is
//! updated, so a torn write cannot destroy both. The mark is updated after every WAL sync, and
//! synced in the background. Losing an update is safe, because an older mark is still true.
//!
//! The file is also locked, to keep a second process out of the directory. RocksDB's own lock comes
//! too late: before taking it, that process would delete the journal, a file with a copy of the
//! newest WAL data.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use kontiki_storage::Error;
use parking_lot::Mutex;

/// Name of the file, in the engine's directory, that records up to which sequence number writes are
/// synced.
pub const FILE: &str = "durable.mark";

const MAGIC: &[u8; 4] = b"kmk1";
/// The file stores the sequence number twice, this many bytes apart, so that a torn disk block
/// damages only one copy.
pub(crate) const STRIDE: u64 = 4096;
const SLOT: usize = 16;

/// An open, locked file that stores one RocksDB sequence number. All writes up to that number are
/// on disk.
#[derive(Debug)]
pub struct DurabilityMark {
    file: Arc<File>,
    sequence: u64,
    /// Which of the file's two copies of the sequence number is being updated. The other holds the
    /// last synced value.
    slot: u64,
    is_dirty: bool,
}

impl DurabilityMark {
    /// Opens and locks the durability mark in `dir`, creating it for a new store.
    ///
    /// # Errors
    /// I/O errors. [`Error::Corrupt`] if an existing store has no readable mark.
    pub fn open(dir: &Path, store_exists: bool) -> Result<Self, Error> {
        let path = dir.join(FILE);
        let io = |e| Error::io(format!("opening {}", path.display()), e);
        if store_exists && !path.exists() {
            return Err(Error::corrupt(path.display().to_string(), "file is missing"));
        }
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(&path).map_err(io)?;
        file.try_lock().map_err(|e| io(lock_error(e)))?;
        let slots = slots(&file).map_err(io)?;
        let newest = (0u64..).zip(slots).filter_map(|(n, s)| Some((s?, n))).max();
        match newest {
            Some((sequence, slot)) => {
                // Sync what was just read: after a process crash, it may be only in the page cache.
                file.sync_data().map_err(io)?;
                Ok(Self { file: Arc::new(file), sequence, slot: 1 - slot, is_dirty: false })
            }
            None if !store_exists => Self::create(file, dir).map_err(io),
            None => Err(Error::corrupt(path.display().to_string(), "no valid slot found")),
        }
    }

    fn create(file: File, dir: &Path) -> io::Result<Self> {
        file.set_len(STRIDE + SLOT as u64)?;
        file.write_all_at(&encode(0), 0)?;
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(Self { file: Arc::new(file), sequence: 0, slot: 1, is_dirty: false })
    }

    /// Returns the highest RocksDB sequence number recorded as synced.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Records that all writes up to `sequence` are synced. A value below the recorded one is
    /// ignored.
    ///
    /// # Errors
    /// I/O errors. The next sync retries the write.
    pub fn advance(&mut self, sequence: u64) -> io::Result<()> {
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
            self.finish_sync(self.sequence);
        }
        Ok(())
    }

    /// Syncs the file without holding the mutex, so that other threads can update it meanwhile.
    pub(crate) fn sync_shared(shared: &Mutex<Self>) -> io::Result<()> {
        let mark = shared.lock();
        if !mark.is_dirty {
            return Ok(());
        }
        // Write the value again before syncing. If an earlier sync failed, the kernel may consider
        // the page clean and skip it.
        mark.write()?;
        let (file, sequence) = (Arc::clone(&mark.file), mark.sequence);
        drop(mark);
        file.sync_data()?;
        shared.lock().finish_sync(sequence);
        Ok(())
    }

    /// The file has two slots that are written in turn. Switches to the other one now that
    /// `sequence` is synced, unless a newer value was written during the sync.
    fn finish_sync(&mut self, sequence: u64) {
        if self.is_dirty && sequence == self.sequence {
            self.slot = 1 - self.slot;
            self.is_dirty = false;
        }
    }

    fn write(&self) -> io::Result<()> {
        self.file.write_all_at(&encode(self.sequence), self.slot * STRIDE)
    }
}

impl Drop for DurabilityMark {
    fn drop(&mut self) {
        // Closing doesn't release the lock while a forked child process still shares the file.
        let _ = self.file.unlock();
    }
}

fn lock_error(error: TryLockError) -> io::Error {
    match error {
        TryLockError::WouldBlock => {
            io::Error::other("store is already open; stop the node that uses it")
        }
        TryLockError::Error(error) => error,
    }
}

fn encode(sequence: u64) -> [u8; SLOT] {
    let mut bytes = [0; SLOT];
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4..12].copy_from_slice(&sequence.to_le_bytes());
    let crc = crc32c::crc32c(&bytes[..12]);
    bytes[12..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Reads both copies of the sequence number from the file; `None` for an invalid copy.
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
    let sequence = u64::from_le_bytes(bytes[4..12].try_into().expect("slice is eight bytes long"));
    Ok((bytes == encode(sequence)).then_some(sequence))
}

#[cfg(test)]
mod tests;
