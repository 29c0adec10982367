//! The interface of a storage engine: an ordered key-value store whose entries are called rows.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::batch::WriteBatch;
use crate::cold::ColdReadStats;
use crate::erasure::{Outcome, RowsRequest};
use crate::error::Error;

/// A column family. The two are stored separately because their access patterns differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// The Raft log: written once, rarely read, deleted from the front.
    Log,
    /// The applied state of the state machines.
    State,
}

impl Family {
    /// All column families.
    pub const ALL: [Self; 2] = [Self::Log, Self::State];

    /// Returns the name used in files and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::State => "state",
        }
    }
}

/// Keys from `start` up to, not including, `end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRange {
    /// Inclusive lower bound.
    pub start: Bytes,
    /// Exclusive upper bound.
    pub end: Bytes,
}

impl KeyRange {
    /// Creates the range `start..end`.
    pub fn new(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { start: start.into(), end: end.into() }
    }

    /// Returns the range of all keys that start with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Self {
        Self { start: Bytes::copy_from_slice(prefix), end: after_prefix(prefix) }
    }

    /// Returns the part of the range after `key`.
    #[must_use]
    pub fn after(&self, key: &[u8]) -> Self {
        let mut start = Vec::with_capacity(key.len() + 1);
        start.extend_from_slice(key);
        start.push(0);
        Self { start: start.into(), end: self.end.clone() }
    }

    /// Returns the part of the range before `key`.
    #[must_use]
    pub fn before(&self, key: &[u8]) -> Self {
        Self { start: self.start.clone(), end: Bytes::copy_from_slice(key) }
    }

    /// Whether the range contains `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start.as_ref() <= key && key < self.end.as_ref()
    }

    /// Whether some key is in both ranges.
    pub fn overlaps(&self, other: &Self) -> bool {
        (&self.start).max(&other.start) < (&self.end).min(&other.end)
    }

    /// Whether the range contains no keys.
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }
}

/// Returns an exclusive upper bound for the keys that start with `prefix`. If `prefix` is all 0xff
/// bytes, the bound is a key longer than any in use.
fn after_prefix(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end.into();
        }
    }
    Bytes::from_static(&[0xff; 64])
}

/// A key range whose rows were in a damaged file, and are missing after a salvage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// The column family of the rows.
    pub family: Family,
    /// The keys that the rows may have had.
    pub range: KeyRange,
}

/// Decides from a store's rows whether a [salvage](Engine::allow_salvage) would help.
pub type SalvageCondition = fn(&dyn View) -> bool;

/// The order of a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// Ascending key order.
    Forward,
    /// Descending key order.
    Reverse,
}

/// Limits of a scan. The row that reaches a limit is included and ends the scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScanLimit {
    /// Maximum number of rows.
    pub rows: usize,
    /// Maximum total size of keys and values. The first row is returned regardless of its size.
    pub bytes: usize,
}

impl ScanLimit {
    /// Creates a limit on the number of rows only.
    pub fn rows(rows: usize) -> Self {
        Self { rows, bytes: usize::MAX }
    }
}

/// A key and its value.
pub type Row = (Bytes, Bytes);

/// Read access to rows, either current (an engine) or at a point in time (a snapshot).
///
/// A read that misses the cache blocks its caller, but [no other task](crate::blocking::run). Take
/// a mutex that is held during reads with [`blocking::lock`](crate::blocking::lock).
pub trait View: Send + Sync {
    /// Returns the value of a key, or `None` if it does not exist.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error>;

    /// Returns the rows of a range in the given order, up to a limit.
    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error>;
}

/// Sequence number of a write. A sync returns the number up to which all writes are durable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sequence(pub u64);

/// Resource usage of an engine. Counters start at zero when it is opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EngineStats {
    /// Total size of the engine's files.
    pub disk_bytes: u64,
    /// Bytes in write buffers that have not been flushed to SST files yet.
    pub memory_bytes: u64,
    /// Bytes of cached blocks.
    pub cache_bytes: u64,
    /// Bytes written to the write-ahead log.
    pub wal_bytes: u64,
    /// Bytes written by flushes and compactions.
    pub compaction_bytes: u64,
    /// Number of completed syncs.
    pub syncs: u64,
    /// Number of damaged pages of SST files that were repaired.
    pub repaired_pages: u64,
    /// Reads that missed the block cache.
    pub cold_reads: ColdReadStats,
    /// Free disk space in bytes; `u64::MAX` if there is no disk.
    pub free_bytes: u64,
}

/// An ordered key-value store whose writes survive a crash once they are synced.
///
/// A crash preserves a prefix of the writes: at least all up to the last sync, and never a write
/// without the earlier ones.
pub trait Engine: View {
    /// Writes a batch atomically across both column families. It is visible immediately, but
    /// durable only after the next sync. First convert its payload references to rows with
    /// [`Accounting`](crate::Accounting). If the batch deletes a key range, nothing may write to
    /// that range concurrently.
    ///
    /// # Errors
    /// Any error except [`Error::TooLarge`] poisons the engine. Low disk space is not an error:
    /// callers check it before they accept work, and accepted work may use the engine's reserve.
    fn write(&self, batch: WriteBatch) -> Result<Sequence, Error>;

    /// Makes all writes before this call durable. May block the thread that polls the future.
    ///
    /// # Errors
    /// Any error poisons the engine: a failed sync is never retried.
    fn sync(&self) -> BoxFuture<'_, Result<Sequence, Error>>;

    /// Returns a point-in-time view that later writes don't affect.
    fn snapshot(&self) -> Arc<dyn View>;

    /// Returns the failure that poisoned the engine, if any. Does no I/O.
    fn poison_reason(&self) -> Option<String>;

    /// Lets the engine poison itself if it finds a file that it cannot repair while `condition`
    /// holds. Its readable rows are then copied to a new store at the next start.
    fn allow_salvage(&self, _condition: SalvageCondition) {}

    /// Returns the current resource usage.
    fn stats(&self) -> EngineStats;

    /// Returns the approximate disk space of a key range; 0 in an engine without files.
    fn file_bytes(&self, _: Family, _: &KeyRange) -> u64 {
        0
    }

    /// Resizes the file that reserves disk space for emergencies, shrinking it if the disk is full.
    /// Call this about once a second. Returns the free disk space in bytes.
    fn maintain_reserve(&self) -> u64 {
        self.stats().free_bytes
    }

    /// Lets a sync write only the journal, a separate file with a copy of the newest WAL data.
    /// Older releases ignore that file, so call this only once a downgrade is ruled out.
    fn allow_journal(&self) {}

    /// Removes deleted and overwritten rows, and their keys, from all files. The work runs in the
    /// background, after older snapshots are dropped. Repeat the call until it returns the outcome.
    /// An engine without files has nothing to do.
    fn erase(&self, _request: RowsRequest) -> Option<Outcome> {
        Some(Outcome::default())
    }

    /// Converts the engine to a view that always shows the latest rows.
    fn into_view(self: Arc<Self>) -> Arc<dyn View>;
}
