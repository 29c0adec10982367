//! Makes recovery stop at a gap between two write-ahead log (WAL) files.
//!
//! A power cut may lose the end of one WAL file but keep the next file, and RocksDB would replay
//! that file despite the gap. It checks for gaps only after an incomplete record
//! (`MaybeReviseStopReplayForCorruption` in `db/db_impl/db_impl_open.cc`), so one is appended to
//! each older file. Lost synced writes are detected afterwards with the file `durable.mark`, which
//! records the last synced write.
//!
//! This module cannot look for gaps itself: they are legal between obsolete WAL files, and only
//! RocksDB knows which files are obsolete.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use kontiki_encryption::{Key, StreamCipher};
use kontiki_storage::Error;
use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME};

use crate::error::convert;
use crate::sync_marker::{LOG_BLOCK_BYTES, patch_log};
use crate::{encryption, journal, wal};

/// Makes RocksDB stop its recovery if writes are missing between two WAL files. To do so, appends
/// an incomplete record header to each file that precedes a non-empty one.
pub fn enforce(dir: &Path, key: Option<&Key>, options: &rocksdb::Options) -> Result<(), Error> {
    let op = format!("opening {}", dir.display());
    let failed = |e| Error::io(op.clone(), e);
    let mut logs = Vec::new();
    for (number, entry) in wal::files(dir) {
        let length = entry.metadata().map_err(failed)?.len();
        logs.push((number, length.saturating_sub(encryption::header_bytes(key))));
    }
    logs.sort_unstable();
    let last_written = logs.iter().rposition(|&(_, length)| length > 0).unwrap_or(0);
    if last_written == 0 {
        return Ok(());
    }
    // Check the lengths first: once extended, a truncated file would look complete.
    check_recorded_lengths(dir, options).map_err(|e| convert(&op, &e))?;
    for &(number, length) in &logs[..last_written] {
        append_torn_header(&journal::log_path(dir, number), key, length).map_err(failed)?;
    }
    Ok(())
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
fn append_torn_header(path: &Path, key: Option<&Key>, length: u64) -> io::Result<()> {
    let blocks_end = length.saturating_sub(1).next_multiple_of(LOG_BLOCK_BYTES as u64);
    let log = OpenOptions::new().write(true).open(path)?;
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
