//! Payloads: the bytes of record batches, stored once per node in append-only segments that all
//! shards share. Rows refer to them by location.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::cold::ColdReadStats;
use crate::error::Error;
use crate::id::{SegmentId, ShardId};
pub use crate::pins::PinBarrier;

/// Location of a payload on this node, with the length and checksum to verify it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PayloadLocation {
    /// Segment that contains the payload.
    pub segment: SegmentId,
    /// Byte offset of the payload's frame in the segment.
    pub offset: u32,
    /// Length of the payload in bytes.
    pub length: u32,
    /// CRC32C of the payload.
    pub crc: u32,
}

/// An inline payload, or the location of a stored one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PayloadRef {
    /// A small payload stored inside the row.
    Inline(Bytes),
    /// A payload stored in a segment.
    Stored(PayloadLocation),
}

impl PayloadRef {
    /// Returns the length of the payload in bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Inline(bytes) => bytes.len(),
            Self::Stored(location) => location.length as usize,
        }
    }

    /// Returns the CRC32C of the payload.
    pub fn crc(&self) -> u32 {
        match self {
            Self::Inline(bytes) => crc32c::crc32c(bytes),
            Self::Stored(location) => location.crc,
        }
    }

    /// Returns the location of a payload that is stored in a segment.
    pub fn location(&self) -> Option<PayloadLocation> {
        match self {
            Self::Inline(_) => None,
            Self::Stored(location) => Some(*location),
        }
    }

    /// Whether the payload is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A guard that prevents the removal of all segments that existed when it was created, and the
/// erasure of payloads that are released or appended while it exists.
#[derive(Clone)]
pub struct SegmentPin {
    _guard: Arc<dyn std::any::Any + Send + Sync>,
}

impl SegmentPin {
    /// Wraps a store-specific guard that releases the pin when dropped.
    pub fn new(guard: Arc<dyn std::any::Any + Send + Sync>) -> Self {
        Self { _guard: guard }
    }
}

/// Metadata of one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentInfo {
    /// Id of the segment; newer segments have higher ids.
    pub id: SegmentId,
    /// Whether the segment is closed for appends.
    pub sealed: bool,
    /// Bytes written to the segment, including frame headers.
    pub bytes: u64,
}

/// Resource usage of a payload store. Counters start at zero when it is opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PayloadStats {
    /// Number of segments.
    pub segments: u64,
    /// Total size of the segment files.
    pub disk_bytes: u64,
    /// Number of bytes appended.
    pub appended_bytes: u64,
    /// Number of syncs.
    pub syncs: u64,
    /// Reads that missed the page cache.
    pub cold_reads: ColdReadStats,
    /// Free disk space in bytes; `u64::MAX` if there is no disk.
    pub free_bytes: u64,
    /// Total disk space in bytes; `u64::MAX` if there is no disk.
    pub total_bytes: u64,
}

/// Append-only segments of payloads.
///
/// A crash preserves a prefix of the appends: at least all up to the last sync.
pub trait Payloads: Send + Sync {
    /// Appends payloads. They are readable immediately, but not durable until the next sync.
    ///
    /// # Errors
    /// [`Error::Full`] leaves the store unchanged; other errors poison it.
    fn append(&self, shard: ShardId, payloads: &[Bytes]) -> Result<Vec<PayloadLocation>, Error>;

    /// Makes all appends before this call durable. May block the thread that polls the future.
    ///
    /// # Errors
    /// Any error poisons the store: a failed sync is never retried.
    fn sync(&self) -> BoxFuture<'_, Result<(), Error>>;

    /// Reads a payload and verifies its checksum. A cache miss blocks the caller, but
    /// [no other task](crate::blocking::run). Requests use [`load`](Self::load) instead.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the bytes don't match the location's length and checksum;
    /// [`Error::NoPayload`] if the segment was removed.
    fn read(&self, location: PayloadLocation) -> Result<Bytes, Error>;

    /// Like [`read`](Self::read), but returns `None` instead of waiting for the disk or failing.
    fn read_cached(&self, location: PayloadLocation) -> Option<Bytes>;

    /// Reads payloads concurrently, without blocking. Returns the result of [`read`](Self::read)
    /// for each, in the same order. The caller holds a [pin](Self::pin), and limits the total size.
    fn load(&self, locations: Vec<PayloadLocation>) -> BoxFuture<'_, Vec<Result<Bytes, Error>>>;

    /// Advises the store that these synced payloads are unlikely to be read soon, so that it need
    /// not keep them in memory. They stay readable.
    fn uncache(&self, _locations: &[PayloadLocation]) {}

    /// Prevents the removal of all existing segments until the pin is dropped.
    fn pin(&self) -> SegmentPin;

    /// Returns a barrier that tells when all existing pins have been dropped.
    fn pin_barrier(&self) -> PinBarrier;

    /// Durably destroys the payloads in the first `end` bytes of a segment, except those in `live`,
    /// which must be sorted. Returns the number of bytes written. Pins are not checked. `end` must
    /// be a size that [`segments`](Self::segments) has reported.
    ///
    /// # Errors
    /// A failed sync poisons the store. After other errors, some of the payloads may remain.
    fn erase(&self, segment: SegmentId, end: u64, live: &[PayloadLocation]) -> Result<u64, Error>;

    /// Lists all segments, oldest first.
    fn segments(&self) -> Vec<SegmentInfo>;

    /// Removes a segment that is closed and no longer referenced. Returns false, and keeps the
    /// segment, if a [`SegmentPin`] still protects it, or if too many earlier removals are still
    /// freeing their space.
    fn remove(&self, segment: SegmentId) -> Result<bool, Error>;

    /// Returns the failure that poisoned the store, if any. Does no I/O.
    fn poison_reason(&self) -> Option<String>;

    /// Returns the current resource usage.
    fn stats(&self) -> PayloadStats;
}
