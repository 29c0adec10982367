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

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::path::Path;

use kontiki_storage::Error;
use memchr::memmem;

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
    pub fn load(dir: &Path) -> Result<Option<Self>, Error> {
        let path = dir.join("IDENTITY");
        let id = journal::none_if_missing(fs::read(&path))
            .map_err(|e| Error::io(format!("reading {}", path.display()), e))?;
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
    pub fn highest_in(self, bytes: &[u8]) -> u64 {
        let sequence_at = |at: usize| {
            let marker = bytes.get(at..at + MARKER_BYTES)?;
            let sequence = u64::from_le_bytes(*marker[TAG_BYTES..].first_chunk()?);
            (marker == self.encode(sequence)).then_some(sequence)
        };
        memmem::find_iter(bytes, &self.tag).filter_map(sequence_at).max().unwrap_or(0)
    }

    /// Returns the highest synced sequence number recorded in any WAL file. Also patches invalid
    /// record headers, so that RocksDB's recovery stops at them.
    pub fn scan_logs(self, dir: &Path) -> Result<u64, Error> {
        wal::files(dir).try_fold(0, |highest, (_, entry)| {
            let path = entry.path();
            let failed = |e| Error::io(format!("checking {}", path.display()), e);
            let log = OpenOptions::new().read(true).write(true).open(&path).map_err(failed)?;
            Ok(self.scan_log(&log).map_err(failed)?.max(highest))
        })
    }

    fn scan_log(self, log: &File) -> io::Result<u64> {
        let mut highest = 0;
        let mut block = Vec::with_capacity(LOG_BLOCK_BYTES);
        for offset in (0u64..).step_by(LOG_BLOCK_BYTES) {
            block.clear();
            if log.take(LOG_BLOCK_BYTES as u64).read_to_end(&mut block)? == 0 {
                break;
            }
            highest = highest.max(self.highest_in(&block));
            if let Some(at) = invalid_type(&block) {
                // Overwrite the invalid record type with a valid one, so that RocksDB finds a bad
                // checksum and stops here. With an invalid type, it could skip the rest of the
                // block or loop forever.
                log.write_all_at(&[*RECORD_TYPES.start()], offset + at as u64)?;
            }
        }
        Ok(highest)
    }
}

/// Returns the position of the first invalid record type in a WAL block, if any.
fn invalid_type(block: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        let [.., low, high, kind] = *block.get(at..)?.first_chunk::<LOG_HEADER_BYTES>()?;
        if !RECORD_TYPES.contains(&kind) {
            return Some(at + LOG_HEADER_BYTES - 1);
        }
        at += LOG_HEADER_BYTES + usize::from(u16::from_le_bytes([low, high]));
    }
}
