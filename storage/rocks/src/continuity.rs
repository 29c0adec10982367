//! Makes recovery stop at a gap between two write-ahead log (WAL) files.
//!
//! A power cut may lose the unsynced tail of a closed WAL file but keep the next file. If the older
//! file then ends with a complete record, RocksDB replays the next file despite the gap. After a
//! torn record, however, it continues only with the next sequence number
//! (`MaybeReviseStopReplayForCorruption` in `db/db_impl/db_impl_open.cc`). So a torn record is
//! appended to each older file. The file `durable.mark`, which records the last synced write, then
//! shows whether synced writes were lost.
//!
//! Comparing sequence numbers here would be wrong: only RocksDB knows which files are obsolete, and
//! gaps between obsolete files are legal.

use std::fs::OpenOptions;
use std::io;
use std::path::Path;

use kontiki_storage::Error;
use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME};

use crate::error::convert;
use crate::sync_marker::LOG_BLOCK_BYTES;
use crate::{journal, wal};

/// Appends an incomplete record header to each WAL file that precedes a non-empty one. RocksDB then
/// stops recovery if writes are missing between the files.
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
    // Check the lengths first: once extended, a truncated file would look complete.
    check_recorded_lengths(dir, options).map_err(|e| convert(&op, &e))?;
    for &(number, length) in &logs[..last_written] {
        append_torn_header(&journal::log_path(dir, number), length).map_err(failed)?;
    }
    Ok(())
}

/// Makes RocksDB compare the WAL files with the lengths in its MANIFEST. The last argument
/// (`error_if_wal_file_exists`) aborts the open right after that check, before any replay.
fn check_recorded_lengths(dir: &Path, options: &rocksdb::Options) -> Result<(), rocksdb::Error> {
    match DB::open_cf_for_read_only(options, dir, [DEFAULT_COLUMN_FAMILY_NAME], true) {
        Err(error) if error.to_string().contains("error_if_wal_file_exists") => Ok(()),
        other => other.map(drop),
    }
}

/// Extends a WAL file by one byte in a new block, which RocksDB reads as an incomplete record
/// header. No sync is needed, because every start repeats this step.
fn append_torn_header(path: &Path, length: u64) -> io::Result<()> {
    let blocks_end = length.saturating_sub(1).next_multiple_of(LOG_BLOCK_BYTES as u64);
    OpenOptions::new().write(true).open(path)?.set_len(blocks_end + 1)
}
