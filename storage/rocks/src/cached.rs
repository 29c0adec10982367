//! Keeps reads that miss the block cache off the runtime.

use kontiki_storage::cold::ColdReads;
use rocksdb::{ErrorKind, ReadOptions, ReadTier};

/// Runs `read` on the write buffers and the block cache. If it needs a file, runs it again after
/// the thread has left the runtime.
pub fn cache_first<T>(
    cold: &ColdReads,
    options: impl Fn() -> ReadOptions,
    read: impl Fn(ReadOptions) -> Result<T, rocksdb::Error>,
) -> Result<T, rocksdb::Error> {
    let mut cached = options();
    cached.set_read_tier(ReadTier::BlockCache);
    match read(cached) {
        Err(error) if error.kind() == ErrorKind::Incomplete => cold.run(|| read(options())),
        found => found,
    }
}
