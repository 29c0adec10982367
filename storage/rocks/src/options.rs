//! Configuration of the RocksDB engine.

use std::path::PathBuf;

use kontiki_storage::settings::{InvalidOption, OutOfRange};

kontiki_storage::settings! {
    /// Memory, file and background work limits of RocksDB. Sizes are in bytes.
    pub struct Options;

    /// Size of RocksDB's block cache, which also holds index and filter blocks.
    block_cache_bytes: usize = 64 << 20, range 1 << 20..=u64::MAX;
    /// Size of the write buffer (memtable) for Raft log rows. A full buffer is flushed to an SST
    /// file.
    log_write_buffer_bytes: usize = 32 << 20, range 64 << 10..=u64::MAX;
    /// Size of the write buffer (memtable) for state rows. A full buffer is flushed to an SST file.
    state_write_buffer_bytes: usize = 32 << 20, range 64 << 10..=u64::MAX;
    /// Total size of all write buffers. Above it, the fullest buffer is flushed early.
    write_buffers_bytes: usize = 64 << 20;
    /// Maximum number of RocksDB threads for flushes and compactions.
    max_background_jobs: u32 = 2, range 1..=64;
    /// Maximum total size of RocksDB's write-ahead log. Above it, write buffers are flushed so that
    /// the oldest log file can be deleted.
    wal_bytes_max: u64 = 256 << 20, range 1 << 20..=u64::MAX;
    /// Size of the journal, a preallocated file that makes small writes durable faster than the
    /// write-ahead log does. The write-ahead log is synced when the journal is full. 0: disabled.
    journal_bytes: usize = 4 << 20, range 0..=16 << 20;
    /// Size of a placeholder file that is deleted when the disk is full, so that the node can still
    /// start, apply committed entries and delete rows. It is created only if eight times its size
    /// is free. 0: disabled.
    free_bytes_min: u64 = 128 << 20;
    /// Flushes and compactions start writing to disk each time they have produced this many bytes.
    /// 0: the operating system decides.
    bytes_per_sync: u64 = 1 << 20;
    /// Maximum number of files that RocksDB keeps open.
    open_files_max: u32 = 512, range 32..=1 << 20;
    /// Maximum total size of the keys and values in one write batch.
    batch_bytes_max: usize = 64 << 20, range 64 << 10..=1 << 30;
    /// Interval in milliseconds between syncs of the file `durable.mark`, which records the last
    /// synced write. A node uses it to detect that its disk lost synced writes in a power cut.
    /// Losses within the last interval go undetected.
    mark_interval_ms: u64 = 1000;
    /// File with the master keys for encryption at rest, from `kontiki key generate`. Keep it
    /// outside the data volume. An empty data directory is then encrypted; one with unencrypted
    /// data stays unencrypted. Default: no encryption.
    key_file: Option<PathBuf> = None;
    /// Declares that the data directory is on an encrypted volume. It encrypts nothing. If all
    /// nodes declare it, SQS queues report encryption by default.
    volume_encrypted: bool = false;
}

impl Options {
    /// Validates all options.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        self.check_ranges("storage").map_err(OutOfRange::into_storage_error)?;
        let total = self.write_buffers_bytes;
        if total < self.log_write_buffer_bytes.max(self.state_write_buffer_bytes) {
            let problem =
                format!("must be at least the size of the larger write buffer, but is {total}");
            return Err(InvalidOption::new("storage.write_buffers_bytes", &problem));
        }
        Ok(())
    }
}
