//! The journal: a durable copy of the tail of the write-ahead log (WAL), in a fixed-size file.
//!
//! The journal makes commits faster. Syncing the WAL, which grows, also writes file system
//! metadata. Syncing an overwritten block of the journal does not, and takes about half the time.
//!
//! The file consists of frames. Each starts at a block boundary, so a torn write can't corrupt an
//! earlier frame:
//!
//! | bytes | little-endian |
//! |---|---|
//! | 4 | CRC-32C of the rest of the frame |
//! | 4 | length of the copy |
//! | 8 | lap: the same for all frames since the journal was last rewound |
//! | 8 | number of the WAL file |
//! | 8 | offset in that file |
//! | length | the copied WAL bytes |
//!
//! The copies of an encrypted WAL are its ciphertext. A cipher of the journal's own would reuse its
//! keystream in every lap.
//!
//! Writing the journal's bytes back into the WAL is always safe, because WAL files are append-only
//! and their numbers are never reused. The journal is deleted on a clean shutdown.
//!
//! While the journal is in use, its last block begins with [`TRAILER`]. If that is missing after a
//! crash, the file was truncated or zeroed.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use kontiki_storage::Error;

use crate::wal;

/// Name of the file that holds a copy of the newest WAL bytes, in the RocksDB directory.
pub const FILE: &str = "wal.journal";

/// Block size in bytes. A torn write is assumed not to affect neighboring blocks.
pub const BLOCK: usize = 4096;

const HEADER: usize = 32;

const TRAILER: &[u8] = b"end of the journal";

/// Maximum size of one write to the journal. With more data than this, syncing the WAL itself is
/// faster than syncing a copy.
const FRAME_BYTES_MAX: usize = 8 * BLOCK;

/// A position in the write-ahead log: file number and byte offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub file: u64,
    pub offset: u64,
}

/// Returns the path of the WAL file with the given number.
pub fn log_path(dir: &Path, file: u64) -> PathBuf {
    dir.join(format!("{file:06}.log"))
}

/// A fixed-size file that holds a durable copy of the newest bytes of RocksDB's write-ahead log.
pub struct Journal {
    file: File,
    capacity: usize,
    used: usize,
    /// The number of bytes at the start of the file that may hold copies, of any lap.
    dirty: usize,
    /// The journal file is overwritten from its start again and again, and this number identifies
    /// the current pass. It starts at a random value, so that old client data in the file cannot
    /// pass for a journal record.
    lap: u64,
    /// A buffer for the largest frame.
    frame: Vec<u8>,
}

impl Journal {
    /// Creates the journal file and fills it with zeros, so that later writes only overwrite blocks
    /// and need no file system metadata update.
    pub fn create(dir: &Path, bytes: usize) -> io::Result<Self> {
        let file = File::create(dir.join(FILE))?;
        let capacity = bytes / BLOCK * BLOCK;
        // Write one block at a time. After a larger write, the kernel would cache the file in
        // larger units, and flush a whole unit on each sync.
        for at in (0..=capacity).step_by(BLOCK) {
            file.write_all_at(&[0; BLOCK], at as u64)?;
        }
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        let frame = vec![0; FRAME_BYTES_MAX];
        Ok(Self { file, capacity, used: 0, dirty: 0, lap: rand::random(), frame })
    }

    /// Marks the journal as in use, by writing and syncing [`TRAILER`] at the end of its file. Must
    /// be called before the first [`Self::copy`].
    pub fn activate(&self) -> io::Result<()> {
        self.file.write_all_at(TRAILER, self.capacity as u64)?;
        self.file.sync_data()
    }

    /// Returns the maximum number of bytes that the next [`Self::copy`] can write to the journal.
    pub fn available(&self) -> usize {
        (self.capacity - self.used).min(FRAME_BYTES_MAX).saturating_sub(HEADER)
    }

    /// Copies `length` bytes of a WAL file into the journal, and syncs it. They must start where
    /// the previous copy ended, unless [`Self::rewind`] was called since.
    pub fn copy(&mut self, log: &File, from: Position, length: usize) -> io::Result<()> {
        assert!(length <= self.available(), "{length} bytes exceed the journal's free space");
        let end = HEADER + length;
        // Write whole blocks: for a partial block, the kernel may have to read it first.
        let frame = &mut self.frame[..end.next_multiple_of(BLOCK)];
        let mut header = &mut frame[4..HEADER];
        header.put_u32_le(u32::try_from(length).expect("frame size is bounded"));
        header.put_u64_le(self.lap);
        header.put_u64_le(from.file);
        header.put_u64_le(from.offset);
        log.read_exact_at(&mut frame[HEADER..end], from.offset)?;
        // The buffer still holds earlier frames, whose rows may have been erased since.
        frame[end..].fill(0);
        let crc = crc32c::crc32c(&frame[4..end]);
        frame[..4].copy_from_slice(&crc.to_le_bytes());
        self.file.write_all_at(frame, self.used as u64)?;
        self.used += frame.len();
        self.dirty = self.dirty.max(self.used);
        self.file.sync_data()
    }

    /// Empties the journal, so that the next write goes to the start of its file. Call this only
    /// after the WAL itself has been synced.
    pub fn rewind(&mut self) {
        self.used = 0;
        self.lap = self.lap.wrapping_add(1);
    }

    /// Like [`Self::rewind`], and overwrites all copies with zeros. Returns the bytes written.
    pub fn erase(&mut self) -> io::Result<usize> {
        self.rewind();
        for at in (0..self.dirty).step_by(BLOCK) {
            self.file.write_all_at(&[0; BLOCK], at as u64)?;
        }
        self.file.sync_data()?;
        Ok(std::mem::take(&mut self.dirty))
    }
}

/// Reads the journal file; a missing file reads as empty. If `was_in_use`, a missing or truncated
/// file is an error.
pub fn read(dir: &Path, was_in_use: bool) -> Result<Vec<u8>, Error> {
    let path = dir.join(FILE);
    let failed = |e| Error::io(format!("reading {}", path.display()), e);
    let bytes = none_if_missing(fs::read(&path)).map_err(failed)?.unwrap_or_default();
    if was_in_use && !bytes.chunks(BLOCK).last().is_some_and(|last| last.starts_with(TRAILER)) {
        let reason = "file is missing, truncated or overwritten, and the last shutdown was unclean";
        return Err(Error::corrupt(path.display().to_string(), reason));
    }
    Ok(bytes)
}

/// After a crash, writes the bytes saved in the journal back into the WAL file, and syncs it.
pub fn restore(dir: &Path, bytes: &[u8]) -> Result<(), Error> {
    if let Some((from, copy)) = last_lap(bytes)
        && let Some(log) = open_durable_log(dir, from)?
    {
        let written = log.write_all_at(&copy, from.offset).and_then(|()| log.sync_data());
        written.map_err(|e| Error::io(format!("restoring the log in {}", dir.display()), e))?;
    }
    // Detect a truncated WAL: it must reach the position of the newest journal record. For journals
    // written by release 2a7ad36, this is the only check for corruption.
    last_frame(bytes).map_or(Ok(()), |from| open_durable_log(dir, from).map(drop))
}

/// Opens a WAL file and checks that it is at least as long as the `durable` position. Returns
/// `None` if RocksDB has already flushed and deleted the file.
fn open_durable_log(dir: &Path, durable: Position) -> Result<Option<File>, Error> {
    let path = log_path(dir, durable.file);
    let failed = |e| Error::io(format!("opening {}", path.display()), e);
    let corrupt = |reason: String| Err(Error::corrupt(path.display().to_string(), reason));
    let Some(log) = none_if_missing(OpenOptions::new().write(true).open(&path)).map_err(failed)?
    else {
        let has_successor = wal::files(dir).any(|(number, _)| number > durable.file);
        return if has_successor { Ok(None) } else { corrupt("file is missing".to_owned()) };
    };
    let (left, synced) = (log.metadata().map_err(failed)?.len(), durable.offset);
    if left < synced {
        return corrupt(format!(
            "truncated, or {FILE} is corrupt: {synced} bytes were synced, {left} remain"
        ));
    }
    Ok(Some(log))
}

/// Removes the journal in `dir`, if it exists.
pub fn remove(dir: &Path) -> io::Result<()> {
    none_if_missing(fs::remove_file(dir.join(FILE))).map(drop)
}

/// Converts a "not found" error to `Ok(None)`.
pub fn none_if_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

struct Frame<'a> {
    lap: u64,
    from: Position,
    copy: &'a [u8],
}

impl<'a> Frame<'a> {
    fn read(bytes: &'a [u8]) -> Option<Self> {
        let Header { crc, length, lap, from } = Header::read(bytes)?;
        let copy = bytes[HEADER..].get(..length as usize)?;
        (crc32c::crc32c(&bytes[4..HEADER + copy.len()]) == crc).then_some(Self { lap, from, copy })
    }
}

/// The header of one journal record (a frame), read without verifying its checksum.
struct Header {
    crc: u32,
    length: u32,
    lap: u64,
    from: Position,
}

impl Header {
    fn read(bytes: &[u8]) -> Option<Self> {
        let mut header = bytes.get(..HEADER)?;
        Some(Self {
            crc: header.get_u32_le(),
            length: header.get_u32_le(),
            lap: header.get_u64_le(),
            from: Position { file: header.get_u64_le(), offset: header.get_u64_le() },
        })
    }
}

/// Returns the WAL position and the bytes of whatever may be a frame, without verifying it.
pub fn unverified_copies(bytes: &[u8]) -> impl Iterator<Item = (Position, &[u8])> {
    (0..bytes.len()).step_by(BLOCK).filter_map(|at| {
        let Header { length, from, .. } = Header::read(&bytes[at..])?;
        let copy = bytes[at + HEADER..].get(..length as usize)?;
        (copy.len() <= FRAME_BYTES_MAX).then_some((from, copy))
    })
}

/// Returns the WAL position of the newest intact record in the journal. The WAL is known to have
/// been durable up to that position.
fn last_frame(bytes: &[u8]) -> Option<Position> {
    let first = Header::read(bytes)?;
    // Records of the latest pass over the file share the first record's `lap` id. If that record is
    // corrupt, its id may be too, so also accept the record that continues at the next WAL
    // position.
    let next =
        Position { offset: first.from.offset.wrapping_add(first.length.into()), ..first.from };
    let is_corrupt = Frame::read(bytes).is_none();
    let frames = (0..bytes.len()).step_by(BLOCK).filter_map(|at| Frame::read(&bytes[at..]));
    let mut lap_frames = frames.filter(|it| it.lap == first.lap || (is_corrupt && it.from == next));
    lap_frames.next_back().map(|frame| frame.from)
}

/// Returns the WAL bytes saved in the journal, and their position in the WAL. Reading stops at the
/// first record that is incomplete or was written before the journal was last emptied.
fn last_lap(mut bytes: &[u8]) -> Option<(Position, Vec<u8>)> {
    let Frame { lap, from, .. } = Frame::read(bytes)?;
    let mut copy = Vec::new();
    while let Some(frame) = Frame::read(bytes).filter(|frame| frame.lap == lap) {
        copy.extend_from_slice(frame.copy);
        let next = (HEADER + frame.copy.len()).next_multiple_of(BLOCK);
        bytes = bytes.get(next..).unwrap_or_default();
    }
    Some((from, copy))
}

#[cfg(test)]
mod tests;
