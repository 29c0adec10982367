//! The types of erasure, which removes deleted data from files that also hold live data.
//!
//! The [compactor](crate::compaction::Compactor::erase) erases payloads, and the
//! [engine](crate::Engine::erase) erases rows. Their caller decides when.

use crate::engine::Sequence;

/// Scanning this many stored bytes costs as much as writing one.
pub const SCANNED_BYTES_PER_COST: u64 = 16;

/// A request to erase deleted and overwritten rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowsRequest {
    /// The last write whose deletions must be erased.
    pub upto: Sequence,
    /// Whether the deadline is near, so that the work should not yield to other writes.
    pub is_urgent: bool,
    /// Disk space that the work must leave free, in bytes.
    pub free_bytes_min: u64,
}

/// The result of one pass of erasure.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The bytes written, plus a [share](SCANNED_BYTES_PER_COST) of those scanned.
    pub cost_bytes: u64,
    /// The reason why deleted data may remain; `None` if the pass is complete.
    pub failure: Option<String>,
}
