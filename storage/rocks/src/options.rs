//! Configuration of the RocksDB engine.

use std::path::PathBuf;

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

const MIB: usize = 1 << 20;

/// Memory, file and background work limits of RocksDB. Sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Size of RocksDB's block cache, which also holds index and filter blocks.
    pub block_cache_bytes: usize,
    /// Size of the write buffer (memtable) for Raft log rows. A full buffer is flushed to an SST
    /// file.
    pub log_write_buffer_bytes: usize,
    /// Size of the write buffer (memtable) for state rows. A full buffer is flushed to an SST file.
    pub state_write_buffer_bytes: usize,
    /// Total size of all write buffers. Above it, the fullest buffer is flushed early.
    pub write_buffers_bytes: usize,
    /// Maximum number of RocksDB threads for flushes and compactions.
    pub max_background_jobs: u32,
    /// Maximum total size of RocksDB's write-ahead log. Above it, write buffers are flushed so that
    /// the oldest log file can be deleted.
    pub wal_bytes_max: u64,
    /// Size of the journal, a preallocated file that makes small writes durable faster than the
    /// write-ahead log does. The write-ahead log is synced when the journal is full. 0: disabled.
    pub journal_bytes: usize,
    /// Size of a placeholder file that is deleted when the disk is full, so that the node can still
    /// start, apply committed entries and delete rows. It is created only if eight times its size
    /// is free. 0: disabled.
    pub free_bytes_min: u64,
    /// Flushes and compactions start writing to disk each time they have produced this many bytes.
    /// 0: the operating system decides.
    pub bytes_per_sync: u64,
    /// Maximum number of files that RocksDB keeps open.
    pub open_files_max: u32,
    /// Maximum total size of the keys and values in one write batch.
    pub batch_bytes_max: usize,
    /// Interval in milliseconds between syncs of the file `durable.mark`, which records the last
    /// synced write. A node uses it to detect that its disk lost synced writes in a power cut.
    /// Losses within the last interval go undetected.
    pub mark_interval_ms: u64,
    /// File with the master keys for encryption at rest, from `kontiki key generate`. Keep it
    /// outside the data volume. An empty data directory is then encrypted; one with unencrypted
    /// data stays unencrypted. Default: no encryption.
    pub key_file: Option<PathBuf>,
    /// Declares that the data directory is on an encrypted volume. It encrypts nothing. If all
    /// nodes declare it, SQS queues report encryption by default.
    pub volume_encrypted: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            block_cache_bytes: 64 * MIB,
            log_write_buffer_bytes: 32 * MIB,
            state_write_buffer_bytes: 32 * MIB,
            write_buffers_bytes: 64 * MIB,
            max_background_jobs: 2,
            wal_bytes_max: 256 << 20,
            journal_bytes: 4 * MIB,
            free_bytes_min: 128 << 20,
            bytes_per_sync: 1 << 20,
            open_files_max: 512,
            batch_bytes_max: 64 * MIB,
            mark_interval_ms: 1000,
            key_file: None,
            volume_encrypted: false,
        }
    }
}

/// An option with an invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field} must be {rule}, but is {value}")]
pub struct InvalidOption {
    /// Name of the option.
    pub field: &'static str,
    /// The configured value.
    pub value: u64,
    /// Description of the allowed values.
    pub rule: &'static str,
}

impl Options {
    /// Validates all options.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        let buffers = self.write_buffers_bytes as u64;
        at_least("block_cache_bytes", self.block_cache_bytes as u64, 1 << 20, "at least 1 MiB")?;
        let log = self.log_write_buffer_bytes as u64;
        at_least("log_write_buffer_bytes", log, 1 << 16, "at least 64 KiB")?;
        let state = self.state_write_buffer_bytes as u64;
        at_least("state_write_buffer_bytes", state, 1 << 16, "at least 64 KiB")?;
        let rule = "at least the size of the larger write buffer";
        at_least("write_buffers_bytes", buffers, log.max(state), rule)?;
        at_least("max_background_jobs", self.max_background_jobs.into(), 1, "1 to 64")?;
        at_most("max_background_jobs", self.max_background_jobs.into(), 64, "1 to 64")?;
        at_least("wal_bytes_max", self.wal_bytes_max, 1 << 20, "at least 1 MiB")?;
        at_most("journal_bytes", self.journal_bytes as u64, 16 << 20, "at most 16 MiB")?;
        at_least("open_files_max", self.open_files_max.into(), 32, "32 to 1048576")?;
        at_most("open_files_max", self.open_files_max.into(), 1 << 20, "32 to 1048576")?;
        let batch = self.batch_bytes_max as u64;
        at_least("batch_bytes_max", batch, 1 << 16, "64 KiB to 1 GiB")?;
        at_most("batch_bytes_max", batch, 1 << 30, "64 KiB to 1 GiB")
    }
}

fn at_least(
    f: &'static str,
    value: u64,
    min: u64,
    rule: &'static str,
) -> Result<(), InvalidOption> {
    if value < min { Err(InvalidOption { field: f, value, rule }) } else { Ok(()) }
}

fn at_most(f: &'static str, value: u64, max: u64, rule: &'static str) -> Result<(), InvalidOption> {
    if value > max { Err(InvalidOption { field: f, value, rule }) } else { Ok(()) }
}
