//! Limits RocksDB's temporary disk use while the disk is nearly full, so that deletions can be
//! stored within the [reserve](crate::reserve).
//!
//! RocksDB checks for space neither before a flush nor before a compaction, and preallocates a
//! write buffer's size for each WAL file. So the write buffers are made small, and only
//! [`crate::reclaim`] compacts, which does check.

use kontiki_storage::Family;
use rocksdb::properties;

use crate::engine::Store;
use crate::options::Options;
use crate::tuning::write_buffer_bytes;

/// Disk space for the new WAL file and the concurrent writes of a flush.
const FLUSH_MARGIN_BYTES: u64 = 8 << 20;

/// A larger reserve does not raise the limits. RocksDB has enough space above them, and the node
/// may still accept records there, which need compactions.
const RESERVE_BYTES_MAX: u64 = 128 << 20;

/// Whether the disk is nearly full. The limit is higher if it already `was_low`, to avoid flapping.
pub fn is_low(options: &Options, free: u64, was_low: bool) -> bool {
    free < options.free_bytes_min.min(RESERVE_BYTES_MAX) / 2 * if was_low { 4 } else { 3 }
}

impl Store {
    /// Returns the free disk space that is needed to flush all write buffers.
    pub fn flush_bytes(&self) -> u64 {
        self.property_sum(properties::CUR_SIZE_ALL_MEM_TABLES) + FLUSH_MARGIN_BYTES
    }

    /// Reconfigures RocksDB if the disk has become nearly full, or has space again.
    pub fn adapt_to_free_space(&self, free: u64) {
        let mut applied = self.is_low.lock();
        let is_low = is_low(&self.options, free, *applied != Some(false));
        // Smaller write buffers are flushed at once, so wait until the reserve has made room.
        if *applied == Some(is_low) || (is_low && free < self.flush_bytes()) {
            return;
        }
        *applied = Some(is_low);
        for family in Family::ALL {
            let bytes = write_buffer_bytes(&self.options, family, is_low).to_string();
            let disabled = is_low.to_string();
            let changes = [("write_buffer_size", &*bytes), ("disable_auto_compactions", &disabled)];
            // RocksDB syncs its options file.
            let set = || self.db.set_options_cf(self.handle(family), &changes);
            if let Err(error) = kontiki_storage::blocking::run(set) {
                tracing::warn!(%error, "failed to adapt RocksDB to the free disk space; retrying");
                // RocksDB may have applied the change and only failed to write the file.
                *applied = None;
            }
        }
    }
}
