//! Makes recovery stop at a gap between two log files.
//!
//! A power cut may take the tail of a closed file that isn't synced yet, and leave the next file.
//! If the older one then ends with a whole record, RocksDB replays the next one behind the gap.
//! After a torn record, however, it continues only with the next sequence
//! (`MaybeReviseStopReplayForCorruption` in `db/db_impl/db_impl_open.cc`). So each older file is
//! given a torn end, and the mark decides whether the writes that are left are enough.
//!
//! Comparing the sequences here would be wrong: only RocksDB knows which files are obsolete, and
//! there may be gaps between those.

use std::fs::OpenOptions;
use std::io;
use std::path::Path;

use kontiki_storage::Error;
use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME};

use crate::error::convert;
use crate::sync_marker::LOG_BLOCK_BYTES;
use crate::{journal, wal};

/// Appends a torn header to each log file that is followed by one that isn't empty.
pub fn enforce(dir: &Path, options: &rocksdb::Options) -> Result<(), Error> {
    let op = format!("opening {}", dir.display());
    let failed = |e| Error::io(op.clone(), e);
    let mut logs = Vec::new();
    for (number, entry) in wal::files(dir) {
        logs.push((number, entry.metadata().map_err(failed)?.len()));
    }
    logs.sort_unstable();
    let last_written = logs.iter().rposition(|&(_, length)| length > 0).unwrap_or(0);
    if last_written == 0 {
        return Ok(());
    }
    // First, because a file that has been extended would pass for complete.
    check_recorded_lengths(dir, options).map_err(|e| convert(&op, &e))?;
    for &(number, length) in &logs[..last_written] {
        append_torn_header(&journal::log_path(dir, number), length).map_err(failed)?;
    }
    Ok(())
}

/// Has RocksDB compare the log files with the lengths in its MANIFEST. With the last argument, it
/// gives up right after that, before it replays anything.
fn check_recorded_lengths(dir: &Path, options: &rocksdb::Options) -> Result<(), rocksdb::Error> {
    match DB::open_cf_for_read_only(options, dir, [DEFAULT_COLUMN_FAMILY_NAME], true) {
        Err(error) if error.to_string().contains("error_if_wal_file_exists") => Ok(()),
        other => other.map(drop),
    }
}

/// Ends the file with one byte in a block of its own, which is neither padding nor the rest of a
/// record. It needs no sync, because every start repeats it.
fn append_torn_header(path: &Path, length: u64) -> io::Result<()> {
    let blocks_end = length.saturating_sub(1).next_multiple_of(LOG_BLOCK_BYTES as u64);
    OpenOptions::new().write(true).open(path)?.set_len(blocks_end + 1)
}
