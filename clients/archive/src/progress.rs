//! Counters from which a caller can show the progress of an operation.

use std::sync::atomic::AtomicU64;

/// The progress of creating, verifying or restoring a backup.
#[derive(Debug, Default)]
pub struct Progress {
    /// The bytes of the files that have been written, verified or restored.
    pub bytes: AtomicU64,
    /// The final value of `bytes`; 0 if it is unknown, as while a backup is created.
    pub total_bytes: AtomicU64,
    /// The number of shards that a new backup has copied.
    pub shards: AtomicU64,
    /// The final value of `shards`; 0 unless a backup is created.
    pub total_shards: AtomicU64,
}
