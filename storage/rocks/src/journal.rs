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

/// The file, in the directory of the engine.
pub const FILE: &str = "wal.journal";

/// What a disk may tear without harm to what is beside it.
pub const BLOCK: usize = 4096;

const HEADER: usize = 32;

const TRAILER: &[u8] = b"end of the journal";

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
        for at in (0..=capacity).step_by(BLOCK) {
            file.write_all_at(&[0; BLOCK], at as u64)?;
        }
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(Self { file, capacity, used: 0, lap: rand::random(), frame: Vec::new() })
    }

    /// Writes the trailer, durably; to be called before the first copy.
    pub fn activate(&self) -> io::Result<()> {
        self.file.write_all_at(TRAILER, self.capacity as u64)?;
        self.file.sync_data()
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

/// The content of the journal, which is empty if there is none and none was in use.
pub fn read(dir: &Path, was_in_use: bool) -> Result<Vec<u8>, Error> {
    let path = dir.join(FILE);
    let failed = |e| Error::io(format!("reading {}", path.display()), e);
    let bytes = existing(fs::read(&path)).map_err(failed)?.unwrap_or_default();
    if was_in_use && !bytes.chunks(BLOCK).last().is_some_and(|last| last.starts_with(TRAILER)) {
        let why = "it is missing, truncated or overwritten, and the node was not stopped cleanly";
        return Err(Error::corrupt(path.display().to_string(), why));
    }
    Ok(bytes)
}

/// Writes the copies of a journal back into the log, durably.
pub fn restore(dir: &Path, bytes: &[u8]) -> Result<(), Error> {
    if let Some((from, copy)) = last_lap(bytes)
        && let Some(log) = log_reaching(dir, from)?
    {
        let written = log.write_all_at(&copy, from.offset).and_then(|()| log.sync_data());
        written.map_err(|e| Error::io(format!("restoring the log in {}", dir.display()), e))?;
    }
    // The journals of release 2a7ad36 have no sync markers, and only this reveals their damage.
    last_frame(bytes).map_or(Ok(()), |from| log_reaching(dir, from).map(drop))
}

/// Opens a log file that was durable up to a position. `None`: its rows are in sorted files.
fn log_reaching(dir: &Path, durable: Position) -> Result<Option<File>, Error> {
    let path = log_path(dir, durable.file);
    let failed = |e| Error::io(format!("opening {}", path.display()), e);
    let corrupt = |why: String| Err(Error::corrupt(path.display().to_string(), why));
    let Some(log) = existing(OpenOptions::new().write(true).open(&path)).map_err(failed)? else {
        let has_successor = wal::files(dir).any(|(number, _)| number > durable.file);
        return if has_successor { Ok(None) } else { corrupt("the file is missing".to_owned()) };
    };
    let (left, synced) = (log.metadata().map_err(failed)?.len(), durable.offset);
    if left < synced {
        return corrupt(format!(
            "shortened, or {FILE} is damaged: {synced} bytes were durable, {left} are left"
        ));
    }
    Ok(Some(log))
}

/// Removes the journal of a directory, if there is one.
pub fn remove(dir: &Path) -> io::Result<()> {
    existing(fs::remove_file(dir.join(FILE))).map(drop)
}

/// `None` instead of the error for a missing file.
pub fn existing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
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
        let Header { sum, length, lap, from } = Header::read(bytes)?;
        let copy = bytes[HEADER..].get(..length as usize)?;
        (crc32c::crc32c(&bytes[4..HEADER + copy.len()]) == sum).then_some(Self { lap, from, copy })
    }
}

/// The start of a frame, unchecked.
struct Header {
    sum: u32,
    length: u32,
    lap: u64,
    from: Position,
}

impl Header {
    fn read(bytes: &[u8]) -> Option<Self> {
        let mut header = bytes.get(..HEADER)?;
        Some(Self {
            sum: header.get_u32_le(),
            length: header.get_u32_le(),
            lap: header.get_u64_le(),
            from: Position { file: header.get_u64_le(), offset: header.get_u64_le() },
        })
    }
}

/// The position of the last intact frame of the first frame's lap, also behind damaged ones. A
/// frame is written only when the log is durable up to its position.
fn last_frame(bytes: &[u8]) -> Option<Position> {
    let first = Header::read(bytes)?;
    // If the lap of the first frame is damaged, its successor is known by its position.
    let next =
        Position { offset: first.from.offset.wrapping_add(first.length.into()), ..first.from };
    let is_damaged = Frame::read(bytes).is_none();
    let frames = (0..bytes.len()).step_by(BLOCK).filter_map(|at| Frame::read(&bytes[at..]));
    let mut of_lap = frames.filter(|it| it.lap == first.lap || (is_damaged && it.from == next));
    of_lap.next_back().map(|frame| frame.from)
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
