//! Configuration of the segment files.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Limits of the payload segment files. Sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Maximum size of a segment file before a new one is started. A larger payload gets its own
    /// segment. Large segments delay freeing disk space; small ones need more files.
    pub segment_bytes: u64,
    /// Minimum free disk space. Below it, no new segment is created.
    pub free_bytes_min: u64,
    /// Whether to preallocate disk space for each new segment, which makes syncs about twice as
    /// fast.
    pub preallocate: bool,
    /// Maximum number of segment files kept open for reads.
    pub open_files_max: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            // Less than the engine's reserve, so that compaction can run on a full disk.
            free_bytes_min: 80 << 20,
            preallocate: true,
            open_files_max: 256,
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
        if !(4 << 10..=1 << 30).contains(&self.segment_bytes) {
            let rule = "4 KiB to 1 GiB";
            return Err(InvalidOption { field: "segment_bytes", value: self.segment_bytes, rule });
        }
        if !(1..=1 << 20).contains(&self.open_files_max) {
            let value = self.open_files_max as u64;
            return Err(InvalidOption { field: "open_files_max", value, rule: "1 to 1048576" });
        }
        Ok(())
    }
}
