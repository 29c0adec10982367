//! The journal: a durable copy of the tail of the write-ahead log (WAL), in a fixed-size file.
//!
//! Syncing a file that has grown also writes file system metadata. Syncing an overwritten block
//! doesn't, and takes about half the time.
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
//! WAL files are append-only and their numbers are never reused, so writing a copy back is always
//! safe, however old it is. A cleanly closed store has no journal.
//!
//! The last block of a journal that is in use begins with [`TRAILER`], which shows that the file
//! was neither truncated nor zeroed.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use kontiki_storage::Error;

use crate::wal;

/// Name of the journal file in the engine's directory.
pub const FILE: &str = "wal.journal";

/// Block size in bytes. A torn write is assumed not to affect neighboring blocks.
pub const BLOCK: usize = 4096;

const HEADER: usize = 32;

const TRAILER: &[u8] = b"end of the journal";

/// Maximum size of one journal write. For more data, syncing the WAL directly is faster than
/// copying the data to the journal.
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

/// The journal of an open store.
pub struct Journal {
    file: File,
    capacity: usize,
    used: usize,
    /// Id of the current pass over the file, which is rewritten from the start on each pass. The
    /// first id is random, so that client data left from earlier passes can't be mistaken for a
    /// frame.
    lap: u64,
    frame: Vec<u8>,
}

impl Journal {
    /// Creates the file and writes all of its blocks: the first write to a block that is merely
    /// allocated would cost a file system metadata update.
    pub fn create(dir: &Path, bytes: usize) -> io::Result<Self> {
        let file = File::create(dir.join(FILE))?;
        let capacity = bytes / BLOCK * BLOCK;
        // Write block by block, or the kernel caches and writes back larger units.
        for at in (0..=capacity).step_by(BLOCK) {
            file.write_all_at(&[0; BLOCK], at as u64)?;
        }
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(Self { file, capacity, used: 0, lap: rand::random(), frame: Vec::new() })
    }

    /// Durably writes [`TRAILER`], which marks the journal as in use. Must be called before the
    /// first [`Self::copy`].
    pub fn activate(&self) -> io::Result<()> {
        self.file.write_all_at(TRAILER, self.capacity as u64)?;
        self.file.sync_data()
    }

    /// Returns the maximum length that [`Self::copy`] currently accepts.
    pub fn available(&self) -> usize {
        (self.capacity - self.used).min(FRAME_BYTES_MAX).saturating_sub(HEADER)
    }

    /// Durably copies `length` bytes of a WAL file into the journal. The bytes must directly follow
    /// the previous copy, unless the journal was rewound.
    pub fn copy(&mut self, log: &File, from: Position, length: usize) -> io::Result<()> {
        assert!(length <= self.available(), "{length} bytes exceed the journal's free space");
        let frame = &mut self.frame;
        frame.clear();
        frame.put_u32_le(0);
        frame.put_u32_le(u32::try_from(length).expect("frame size is bounded"));
        frame.put_u64_le(self.lap);
        frame.put_u64_le(from.file);
        frame.put_u64_le(from.offset);
        let end = HEADER + length;
        // Write whole blocks: for a partial block, the kernel may have to read it first.
        frame.resize(end.next_multiple_of(BLOCK), 0);
        log.read_exact_at(&mut frame[HEADER..end], from.offset)?;
        let crc = crc32c::crc32c(&frame[4..end]);
        frame[..4].copy_from_slice(&crc.to_le_bytes());
        self.file.write_all_at(frame, self.used as u64)?;
        self.used += frame.len();
        self.file.sync_data()
    }

    /// Discards all frames, so that writing restarts at the beginning of the file. Call this once
    /// the WAL itself is synced.
    pub fn rewind(&mut self) {
        self.used = 0;
        self.lap = self.lap.wrapping_add(1);
    }
}

/// Reads the journal file. Returns no bytes if it is missing and was not in use.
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

/// Copies the WAL bytes saved in the journal back into the WAL file, and syncs it.
pub fn restore(dir: &Path, bytes: &[u8]) -> Result<(), Error> {
    if let Some((from, copy)) = last_lap(bytes)
        && let Some(log) = open_durable_log(dir, from)?
    {
        let written = log.write_all_at(&copy, from.offset).and_then(|()| log.sync_data());
        written.map_err(|e| Error::io(format!("restoring the log in {}", dir.display()), e))?;
    }
    // Check that the WAL reaches the journal's last frame. For journals written by release 2a7ad36,
    // no other check detects corruption.
    last_frame(bytes).map_or(Ok(()), |from| open_durable_log(dir, from).map(drop))
}

/// Opens a WAL file and checks that it extends to the `durable` position. Returns `None` if the
/// file was deleted because its rows were flushed to SST files.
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

/// A frame header whose checksum has not been verified.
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

/// Returns the WAL position of the last intact frame from the latest pass over the journal file.
/// The WAL was durable up to that position when the frame was written.
fn last_frame(bytes: &[u8]) -> Option<Position> {
    let first = Header::read(bytes)?;
    // If the first frame is corrupt, its `lap` id is unreliable, so the second frame is recognized
    // by its WAL position instead.
    let next =
        Position { offset: first.from.offset.wrapping_add(first.length.into()), ..first.from };
    let is_corrupt = Frame::read(bytes).is_none();
    let frames = (0..bytes.len()).step_by(BLOCK).filter_map(|at| Frame::read(&bytes[at..]));
    let mut lap_frames = frames.filter(|it| it.lap == first.lap || (is_corrupt && it.from == next));
    lap_frames.next_back().map(|frame| frame.from)
}

/// Returns the WAL bytes saved in the journal and their start position. Stops at the first frame
/// that is torn or left from an earlier pass over the file.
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
#[path = "journal_test.rs"]
mod tests;
