//! Makes recovery stop at a gap between two write-ahead log (WAL) files.
//!
//! A power cut may lose the end of one WAL file but keep the next file, and RocksDB would replay
//! that file despite the gap. It checks for gaps only after an incomplete record
//! (`MaybeReviseStopReplayForCorruption` in `db/db_impl/db_impl_open.cc`), so one is appended to
//! the file before each gap. RocksDB logs it as corruption, so other files must get none. Lost
//! synced writes are detected afterwards with the file `durable.mark`, which records the last
//! synced write.
//!
//! This module cannot judge a gap itself: gaps are legal after obsolete WAL files, and only RocksDB
//! knows which files are obsolete. It does not read those.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use bytes::Buf as _;
use kontiki_encryption::{Key, StreamCipher};
use kontiki_storage::Error;
use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME};

use crate::error::convert;
use crate::sync_marker::{LOG_BLOCK_BYTES, failed, fragments, patch_log, read_blocks};
use crate::{encryption, journal, wal};

/// A write batch begins with its first sequence number (8 bytes) and its number of changes (4).
const BATCH_HEADER_BYTES: usize = 12;

/// Makes RocksDB stop its recovery if writes are missing between two WAL files. To do so, appends
/// an incomplete record header to each file whose successor does not continue the sequence numbers.
pub fn enforce(dir: &Path, key: Option<&Key>, options: &rocksdb::Options) -> Result<(), Error> {
    let mut numbers = Vec::from_iter(wal::files(dir).map(|(number, _)| number));
    if numbers.len() < 2 {
        return Ok(());
    }
    numbers.sort_unstable();
    let mut before_gaps = Vec::<PathBuf>::new();
    let (mut previous, mut expected) = (None::<PathBuf>, None::<u64>);
    for number in numbers {
        let path = journal::log_path(dir, number);
        if let Some(sequences) = read_sequences(&path, key).map_err(failed(&path))? {
            if expected != Some(sequences.start) {
                before_gaps.extend(previous.take());
            }
            expected = Some(sequences.end);
        }
        previous = Some(path);
    }
    if before_gaps.is_empty() {
        return Ok(());
    }
    // Check the lengths first: once extended, a truncated file would look complete.
    let op = format!("opening {}", dir.display());
    check_recorded_lengths(dir, options).map_err(|e| convert(&op, &e))?;
    for path in before_gaps {
        append_torn_header(&path, key).map_err(|e| Error::io(op.clone(), e))?;
    }
    Ok(())
}

/// Returns the sequence numbers of a WAL file, or `None` if it has no write batch. The result for a
/// damaged file is arbitrary. That is safe, because RocksDB checks for a gap after damage anyway.
fn read_sequences(path: &Path, key: Option<&Key>) -> io::Result<Option<Range<u64>>> {
    let mut sequences: Option<Range<u64>> = None;
    // The header of a batch may be split between two blocks.
    let mut header: Vec<u8> = Vec::new();
    read_blocks(&File::open(path)?, key, |_, _, block| {
        for fragment in fragments(block) {
            if fragment.is_first() {
                header.clear();
            }
            let missing = BATCH_HEADER_BYTES - header.len();
            header.extend(fragment.data.iter().take(missing));
            if header.len() == BATCH_HEADER_BYTES {
                let mut fields = header.as_slice();
                let (start, count) = (fields.get_u64_le(), u64::from(fields.get_u32_le()));
                let first = sequences.as_ref().map_or(start, |earlier| earlier.start);
                sequences = Some(first..start.saturating_add(count));
            }
        }
        Ok(())
    })?;
    Ok(sequences)
}

/// Makes RocksDB check the lengths of the WAL files against its MANIFEST. It opens the database
/// with `error_if_wal_file_exists`, which stops after that check and replays nothing.
fn check_recorded_lengths(dir: &Path, options: &rocksdb::Options) -> Result<(), rocksdb::Error> {
    match DB::open_cf_for_read_only(options, dir, [DEFAULT_COLUMN_FAMILY_NAME], true) {
        Err(error) if error.to_string().contains("error_if_wal_file_exists") => Ok(()),
        other => other.map(drop),
    }
}

/// Pads a WAL file to one byte past a block boundary, which RocksDB reads as an incomplete record
/// header. The change is not synced, because it is repeated at every start.
pub fn append_torn_header(path: &Path, key: Option<&Key>) -> io::Result<()> {
    let log = OpenOptions::new().write(true).open(path)?;
    let length = log.metadata()?.len().saturating_sub(encryption::header_bytes(key));
    let blocks_end = length.saturating_sub(1).next_multiple_of(LOG_BLOCK_BYTES as u64);
    if key.is_none() {
        return log.set_len(blocks_end + 1);
    }
    if log.metadata()?.len() == 0 {
        log.write_all_at(&StreamCipher::new_header(), 0)?;
        log.sync_data()?;
    }
    // Encrypted zeros would be the keystream of a lost tail, which may survive in freed blocks.
    // Raw zeros decrypt to noise instead, whose record types need a patch.
    log.set_len(encryption::header_bytes(key) + blocks_end + 1)?;
    patch_log(path, key, |_| {})
}
