//! The system calls of the segment files. [`os`](super::os) makes them, and the
//! [simulated disk](crate::memory) imitates them.

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use rustix::io::Errno;

use crate::error::Error;
use crate::id::SegmentId;
use crate::payload::PayloadLocation;
use crate::space::DiskSpace;

/// How a segment's file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Read,
    Write,
    ReadWrite,
    /// For reads and writes. The file must not exist.
    CreateNew,
    /// For writes. An existing file keeps its contents.
    Create,
}

/// The size of a file, and its number of hard links.
#[derive(Debug, Clone, Copy)]
pub struct Status {
    pub length: u64,
    pub links: u64,
}

/// One locked directory of segment files.
pub trait FileSystem: Debug + Send + Sync {
    /// Returns the ids of all segment files, in any order.
    fn list(&self) -> io::Result<Vec<SegmentId>>;

    fn open(&self, id: SegmentId, mode: Mode) -> io::Result<Arc<dyn File>>;

    /// Returns the size of a file without opening it.
    fn length(&self, id: SegmentId) -> io::Result<u64>;

    fn remove(&self, id: SegmentId) -> io::Result<()>;

    /// Makes the creations and removals of files durable.
    fn sync(&self) -> Result<(), Errno>;

    fn space(&self) -> io::Result<DiskSpace>;

    /// Like [`space`](Self::space), but may return the result of a moment ago.
    fn recent_space(&self) -> io::Result<DiskSpace> {
        self.space()
    }

    /// Returns `None` for a real disk.
    fn simulated(&self) -> Option<&dyn SimulatedDisk> {
        None
    }
}

/// Makes the blocking system calls of one sync.
pub type SyncCall<'a> = dyn Fn() -> Result<(), Error> + Sync + 'a;

/// Replaces threads and blocking calls, which a deterministic run on one thread cannot have.
pub trait SimulatedDisk: Sync {
    /// Calls `sync`, and returns its result once its file syncs have finished in simulated time.
    fn run_sync<'a>(&'a self, sync: &'a SyncCall<'a>) -> BoxFuture<'a, Result<(), Error>>;

    /// Returns the duration of this many consecutive reads that miss the cache.
    fn start_reads(&self, count: usize) -> Duration;

    /// Records that the calling thread waits for a read.
    fn record_blocking_read(&self);

    /// Records where payloads are, so that faults can aim at them. Encrypted frames do not tell.
    fn record_payloads(&self, locations: &[PayloadLocation]);
}

/// An open segment file.
pub trait File: Debug + Send + Sync {
    /// Reads `length` bytes at `offset`, or fewer at the end of the file.
    fn read(&self, length: usize, offset: u64) -> Result<Vec<u8>, Errno>;

    /// Reads `length` bytes at `offset` if they are all in the page cache. Always returns `None` if
    /// the file system cannot tell, unless it has no disk.
    fn read_cached(&self, length: usize, offset: u64) -> Option<Vec<u8>>;

    /// Writes all buffers contiguously, starting at `offset`.
    fn write(&self, buffers: &mut [IoSlice<'_>], offset: u64) -> Result<(), Errno>;

    /// Preallocates `length` bytes, if the file system can. Otherwise the file grows with its
    /// writes.
    fn allocate(&self, length: u64) -> Result<(), Errno>;

    fn truncate(&self, length: u64) -> Result<(), Errno>;

    /// Makes the contents and the size durable, but not the directory entry.
    fn sync(&self) -> Result<(), Errno>;

    fn status(&self) -> io::Result<Status>;

    /// Returns the offset after which a file of this `length` has never been written.
    fn written_end(&self, length: u64) -> Result<u64, Errno>;

    /// Drops a range from the page cache, except for pages that are not on disk yet. An error only
    /// leaves the pages cached.
    fn evict(&self, range: &Range<u64>);
}
