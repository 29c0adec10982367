//! Configuration of the segment files.

use crate::settings::{InvalidOption, OutOfRange};

crate::settings! {
    /// Limits of the payload segment files. Sizes are in bytes.
    pub struct Options;

    /// Maximum size of a segment file before a new one is started. A larger payload gets its own
    /// segment. Large segments delay freeing disk space; small ones need more files.
    segment_bytes: u64 = 64 << 20, range 4 << 10..=1 << 30;
    /// Minimum free disk space. Below it, no new segment is created.
    // Less than the engine's reserve, so that compaction can run on a full disk.
    free_bytes_min: u64 = 80 << 20;
    /// Whether to preallocate disk space for each new segment, which makes syncs about twice as
    /// fast.
    preallocate: bool = true;
    /// Maximum number of segment files kept open for reads.
    open_files_max: usize = 256, range 1..=1 << 20;
}

impl Options {
    /// Validates all options.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        self.check_ranges("segments").map_err(OutOfRange::into_storage_error)
    }
}
