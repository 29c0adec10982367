//! Sync markers: each write records in the write-ahead log (WAL) the last synced sequence number.
//!
//! RocksDB stops at the first corrupt record, and can't tell an incomplete last write from
//! corruption of synced records. A later marker tells them apart, because it shows how far the WAL
//! had been synced. A marker becomes durable with the write that carries it and needs no extra
//! sync. Copies of the WAL include the markers.
//!
//! | bytes | little-endian |
//! |---|---|
//! | 16 | tag: the end of the store's random id, so that clients can't forge a marker |
//! | 8 | sequence |
//! | 4 | CRC-32C of both |
//!
//! A marker is stored as RocksDB "log data", which uses no sequence number and which every release
//! skips during replay.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::path::Path;

use kontiki_encryption::Key;
use kontiki_storage::Error;
use memchr::memmem;

use crate::encryption::{self, FileCipher};
use crate::{journal, wal};

const TAG_BYTES: usize = 16;
const MARKER_BYTES: usize = TAG_BYTES + 12;

/// Block size of RocksDB's WAL (`db/log_format.h`). Each record in a block has a header with a
/// checksum (4 bytes), a length (2) and a type (1).
pub const LOG_BLOCK_BYTES: usize = 32 << 10;
const LOG_HEADER_BYTES: usize = 7;
/// The RocksDB WAL record types that this store writes: a full record, and a first, middle or last
/// fragment. The other types need options that are disabled, such as WAL recycling and compression.
const RECORD_TYPES: RangeInclusive<u8> = 1..=4;

/// Encodes and finds the sync markers of one store.
#[derive(Clone, Copy)]
pub struct SyncMarkers {
    tag: [u8; TAG_BYTES],
}

impl SyncMarkers {
    /// Reads the store's id. Returns `None` if it has none yet: RocksDB writes it on open.
    pub fn load(dir: &Path, key: Option<&Key>) -> Result<Option<Self>, Error> {
        let path = dir.join("IDENTITY");
        let id = journal::none_if_missing(encryption::read(&path, key)).map_err(failed(&path))?;
        Ok(id.and_then(|id| id.last_chunk().copied()).map(|tag| Self { tag }))
    }

    /// Encodes the marker for a durable sequence number.
    pub fn encode(self, sequence: u64) -> [u8; MARKER_BYTES] {
        let mut marker = [0; MARKER_BYTES];
        let (body, crc) = marker.split_at_mut(TAG_BYTES + 8);
        body[..TAG_BYTES].copy_from_slice(&self.tag);
        body[TAG_BYTES..].copy_from_slice(&sequence.to_le_bytes());
        crc.copy_from_slice(&crc32c::crc32c(body).to_le_bytes());
        marker
    }

    /// Returns the highest synced sequence number recorded in the WAL data `bytes`, or 0. Searches
    /// the raw bytes, because the WAL's record headers may be corrupt.
    fn highest_in(self, bytes: &[u8]) -> u64 {
        let sequence_at = |at: usize| {
            let marker = bytes.get(at..at + MARKER_BYTES)?;
            let sequence = u64::from_le_bytes(*marker[TAG_BYTES..].first_chunk()?);
            (marker == self.encode(sequence)).then_some(sequence)
        };
        memmem::find_iter(bytes, &self.tag).filter_map(sequence_at).max().unwrap_or(0)
    }

    /// Returns the highest synced sequence number recorded in any WAL file. Also patches invalid
    /// record headers, so that RocksDB's recovery stops at them.
    pub fn scan_logs(self, dir: &Path, key: Option<&Key>) -> Result<u64, Error> {
        let mut highest = 0;
        for path in wal::files(dir).map(|(_, entry)| entry.path()) {
            let visit = |block: &[u8]| highest = highest.max(self.highest_in(block));
            patch_log(&path, key, visit).map_err(failed(&path))?;
        }
        Ok(highest)
    }

    /// Returns the highest synced sequence number recorded in the journal's `bytes`.
    pub fn scan_journal(self, dir: &Path, key: Option<&Key>, bytes: &[u8]) -> Result<u64, Error> {
        if key.is_none() {
            return Ok(self.highest_in(bytes));
        }
        // Copies of a WAL file that RocksDB has deleted cannot be decrypted, but are obsolete.
        let mut highest = 0;
        for (number, entry) in wal::files(dir) {
            let path = entry.path();
            let cipher = File::open(&path).and_then(|log| FileCipher::read(&log, key));
            let cipher = cipher.map_err(failed(&path))?;
            for (from, copy) in journal::unverified_copies(bytes).filter(|it| it.0.file == number) {
                let mut copy = copy.to_vec();
                cipher.apply(from.offset, &mut copy);
                highest = highest.max(self.highest_in(&copy));
            }
        }
        Ok(highest)
    }
}

/// An invalid encryption header is corruption, because it hides all of the file's markers.
pub fn failed(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        if error.kind() == ErrorKind::InvalidData {
            return Error::corrupt(path.display().to_string(), error.to_string());
        }
        Error::io(format!("checking {}", path.display()), error)
    }
}

/// Passes each decrypted block of a newly opened WAL file to `visit`, with the file's cipher and
/// the block's offset.
pub fn read_blocks(
    log: &File,
    key: Option<&Key>,
    mut visit: impl FnMut(&FileCipher, u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let cipher = FileCipher::read(log, key)?;
    let mut block = Vec::with_capacity(LOG_BLOCK_BYTES);
    for offset in (encryption::header_bytes(key)..).step_by(LOG_BLOCK_BYTES) {
        block.clear();
        if log.take(LOG_BLOCK_BYTES as u64).read_to_end(&mut block)? == 0 {
            break;
        }
        cipher.apply(offset, &mut block);
        visit(&cipher, offset, &block)?;
    }
    Ok(())
}

/// Passes each block of a WAL file to `visit`, and patches the first invalid record type in it.
pub fn patch_log(path: &Path, key: Option<&Key>, mut visit: impl FnMut(&[u8])) -> io::Result<()> {
    let log = OpenOptions::new().read(true).write(true).open(path)?;
    read_blocks(&log, key, |cipher, offset, block| {
        visit(block);
        let Some(invalid) = fragments(block).find(|it| !RECORD_TYPES.contains(&it.kind)) else {
            return Ok(());
        };
        // Overwrite the invalid record type with a valid one, so that RocksDB finds a bad
        // checksum and stops here. With an invalid type, it could skip the rest of the
        // block or loop forever. In an encrypted file, this is the only reuse of a keystream:
        // it can reveal one byte of a write that was lost.
        let (mut kind, at) = ([*RECORD_TYPES.start()], offset + invalid.kind_at as u64);
        cipher.apply(at, &mut kind);
        log.write_all_at(&kind, at)
    })
}

/// The part of a WAL record that lies in one block.
pub struct Fragment<'a> {
    /// The record type.
    kind: u8,
    /// The position of the record type in the block.
    kind_at: usize,
    pub data: &'a [u8],
}

impl Fragment<'_> {
    /// Whether this is a full record, or the first fragment of one.
    pub fn is_first(&self) -> bool {
        matches!(self.kind, 1 | 2)
    }
}

/// Returns the fragments in a WAL block, without verifying them.
pub fn fragments(block: &[u8]) -> impl Iterator<Item = Fragment<'_>> {
    let mut at: usize = 0;
    std::iter::from_fn(move || {
        let (header, rest) = block.get(at..)?.split_first_chunk::<LOG_HEADER_BYTES>()?;
        let [.., low, high, kind] = *header;
        let length = usize::from(u16::from_le_bytes([low, high]));
        let kind_at = at + LOG_HEADER_BYTES - 1;
        at += LOG_HEADER_BYTES + length;
        Some(Fragment { kind, kind_at, data: rest.get(..length).unwrap_or(rest) })
    })
}
