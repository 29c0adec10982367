//! The mark: up to which sequence all writes were durable once.
//!
//! A file of two slots that are written in turn, each with a checksum, so that a torn write
//! leaves the other. It is raised after every sync of the log, and synced in the background: a mark
//! that gets lost leaves an older one, which is true as well.
//!
//! The file is locked while it is open. RocksDB's own lock comes too late for the journal, which a
//! second process would take away from the first.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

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
    file: File,
    sequence: u64,
    slot: u64,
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
            Some((sequence, slot)) => Ok(Self { file, sequence, slot }),
            None if !store_exists => Self::create(file, dir).map_err(io),
            None => Err(Error::corrupt(path.display().to_string(), "no slot can be read")),
        }
    }

    fn create(file: File, dir: &Path) -> io::Result<Self> {
        file.set_len(STRIDE + SLOT as u64)?;
        let mut mark = Self { file, sequence: 0, slot: 1 };
        mark.put(0)?;
        mark.file.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(mark)
    }

    /// The newest mark.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Raises the mark to a sequence that is durable. Lower ones change nothing.
    ///
    /// # Errors
    /// I/O. The older mark is in place then.
    pub fn raise(&mut self, sequence: u64) -> io::Result<()> {
        if sequence <= self.sequence { Ok(()) } else { self.put(sequence) }
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn put(&mut self, sequence: u64) -> io::Result<()> {
        let slot = 1 - self.slot;
        self.file.write_all_at(&encode(sequence), slot * STRIDE)?;
        self.sequence = sequence;
        self.slot = slot;
        Ok(())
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
pub(crate) fn slots(file: &File) -> io::Result<[Option<u64>; 2]> {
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
