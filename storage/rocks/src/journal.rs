//! The journal: a durable copy of the end of the write-ahead log, in a file that never grows.
//!
//! A sync of a file that has grown writes the file system's own records as well. One of a block
//! that was overwritten doesn't, and takes about half the time.
//!
//! The file has frames, each from the start of a block, so a torn write can't harm an earlier one:
//!
//! | bytes | little-endian |
//! |---|---|
//! | 4 | CRC-32C of the rest of the frame |
//! | 4 | length of the copy |
//! | 8 | lap: the same for all frames since the journal was last rewound |
//! | 8 | number of the log file |
//! | 8 | offset in that file |
//! | length | the copy |
//!
//! Log files are only appended to and their numbers aren't used twice, so it is always right to
//! write a copy back, however old it is. A store that was closed has no journal.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use kontiki_storage::Error;

/// The file, in the directory of the engine.
pub const FILE: &str = "wal.journal";

/// What a disk may tear without harm to what is beside it.
pub const BLOCK: usize = 4096;

const HEADER: usize = 32;

/// Above this, writing the bytes twice costs more than it saves.
const FRAME_BYTES_MAX: usize = 8 * BLOCK;

/// A place in the write-ahead log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub file: u64,
    pub offset: u64,
}

/// Where the log file with this number is.
pub fn log_path(dir: &Path, file: u64) -> PathBuf {
    dir.join(format!("{file:06}.log"))
}

/// The journal of an open store.
pub struct Journal {
    file: File,
    capacity: usize,
    used: usize,
    /// Random: behind the last frame lie records of clients, which must not pass for a frame.
    lap: u64,
    frame: Vec<u8>,
}

impl Journal {
    /// Creates the file, and writes all of its blocks: those that are only allocated would cost a
    /// record of the file system each.
    pub fn create(dir: &Path, bytes: usize) -> io::Result<Self> {
        let file = File::create(dir.join(FILE))?;
        let capacity = bytes / BLOCK * BLOCK;
        // One by one, or the system caches them in larger units, and writes those.
        for at in (0..capacity).step_by(BLOCK) {
            file.write_all_at(&[0; BLOCK], at as u64)?;
        }
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(Self { file, capacity, used: 0, lap: rand::random(), frame: Vec::new() })
    }

    /// The longest copy that [`Self::copy`] takes now.
    pub fn room(&self) -> usize {
        (self.capacity - self.used).min(FRAME_BYTES_MAX).saturating_sub(HEADER)
    }

    /// Makes a durable copy of so many bytes of a log file: those after the last copy, unless the
    /// journal was rewound.
    pub fn copy(&mut self, log: &File, from: Position, length: usize) -> io::Result<()> {
        assert!(length <= self.room(), "{length} bytes don't fit into the journal");
        let frame = &mut self.frame;
        frame.clear();
        frame.put_u32_le(0);
        frame.put_u32_le(u32::try_from(length).expect("a frame is small"));
        frame.put_u64_le(self.lap);
        frame.put_u64_le(from.file);
        frame.put_u64_le(from.offset);
        let end = HEADER + length;
        // Whole blocks: for a part of one, the system may have to read it first.
        frame.resize(end.next_multiple_of(BLOCK), 0);
        log.read_exact_at(&mut frame[HEADER..end], from.offset)?;
        let sum = crc32c::crc32c(&frame[4..end]);
        frame[..4].copy_from_slice(&sum.to_le_bytes());
        self.file.write_all_at(frame, self.used as u64)?;
        self.used += frame.len();
        self.file.sync_data()
    }

    /// Gives up all copies: the log itself is durable now.
    pub fn rewind(&mut self) {
        self.used = 0;
        self.lap = self.lap.wrapping_add(1);
    }
}

/// Writes the copies of a journal back into the log, durably, and removes the journal.
pub fn restore(dir: &Path) -> Result<(), Error> {
    let path = dir.join(FILE);
    let failed = |e| Error::io(format!("restoring the log from {}", path.display()), e);
    let Some(bytes) = existing(fs::read(&path)).map_err(failed)? else { return Ok(()) };
    if let Some((from, copy)) = last_lap(&bytes) {
        let path = log_path(dir, from.file);
        // It is gone once all of its rows are in sorted files.
        if let Some(log) = existing(OpenOptions::new().write(true).open(&path)).map_err(failed)? {
            let left = log.metadata().map_err(failed)?.len();
            if left < from.offset {
                let why = format!("shortened: {} bytes were durable, {left} are left", from.offset);
                return Err(Error::corrupt(path.display().to_string(), why));
            }
            log.write_all_at(&copy, from.offset).and_then(|()| log.sync_data()).map_err(failed)?;
        }
    }
    remove(dir).map_err(failed)
}

/// Removes the journal of a directory, if there is one.
pub fn remove(dir: &Path) -> io::Result<()> {
    existing(fs::remove_file(dir.join(FILE))).map(drop)
}

fn existing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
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
        let (mut header, rest) = bytes.split_at_checked(HEADER)?;
        let sum = header.get_u32_le();
        let copy = rest.get(..header.get_u32_le() as usize)?;
        let lap = header.get_u64_le();
        let from = Position { file: header.get_u64_le(), offset: header.get_u64_le() };
        (crc32c::crc32c(&bytes[4..HEADER + copy.len()]) == sum).then_some(Self { lap, from, copy })
    }
}

/// The copies up to the first frame that is torn or of an earlier lap, and where they belong.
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
