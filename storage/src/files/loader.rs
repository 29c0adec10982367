//! Reads payloads from the page cache, or else from the disk on a bounded number of threads.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::directory::Directory;
use super::system::{File, Mode};
use super::table::SegmentTable;
use super::{format, reader};
use crate::cold::ColdReads;
use crate::error::Error;
use crate::payload::PayloadLocation;

/// Maximum number of concurrent disk reads. More would delay syncs in the disk's queue.
const THREADS_MAX: usize = 32;
/// Maximum number of those threads that one request uses or waits for.
const REQUEST_THREADS_MAX: usize = 16;
/// Maximum number of reads before a thread passes to the next request.
const TURN_READS_MAX: usize = 4;
/// From this many pending turns, a request adds only a few single reads at a time, so that small
/// requests wait less.
const BUSY_TURNS: usize = 4 * THREADS_MAX;
const BUSY_REQUEST_THREADS: usize = 2;
/// Payloads share a read if at most this many bytes lie between them.
const GAP_BYTES_MAX: u64 = 16 << 10;
/// Maximum size of a shared read. Cloud disks count a larger one as several.
const EXTENT_BYTES_MAX: u64 = 256 << 10;

/// The result for the payload at a position of the request.
type Loaded = (usize, Result<Bytes, Error>);

/// A range of one segment that is read at once, and its payloads with their positions.
struct Extent {
    bytes: Range<u64>,
    payloads: Vec<(PayloadLocation, usize)>,
}

/// The read side of the segment files.
#[derive(Debug)]
pub struct Loader {
    directory: Arc<Directory>,
    table: Arc<SegmentTable>,
    threads: Arc<Semaphore>,
    pub cold: ColdReads,
}

impl Loader {
    pub fn new(directory: Arc<Directory>, table: Arc<SegmentTable>) -> Arc<Self> {
        let threads = Arc::new(Semaphore::new(THREADS_MAX));
        Arc::new(Self { directory, table, threads, cold: ColdReads::default() })
    }

    fn frame(&self, at: PayloadLocation) -> Range<u64> {
        let start = u64::from(at.offset);
        start..start + format::frame_bytes(at.length as usize, self.directory.is_encrypted())
    }

    /// Reads an intact, cached payload. Opens no file, because that can wait for the disk too.
    pub fn read_cached(&self, at: PayloadLocation) -> Option<Bytes> {
        let Range { start, end } = self.frame(at);
        let file = self.table.open_file(at.segment, end)?;
        let frame = file.read_cached((end - start) as usize, start)?;
        reader::payload_of(frame, at, self.directory.key()).ok()
    }

    pub fn read_blocking(&self, at: PayloadLocation) -> Result<Bytes, Error> {
        let file = self.file(at, self.frame(at).end)?;
        reader::read_payload(&*file, at, self.directory.key(), || self.describe(at))
    }

    fn file(&self, at: PayloadLocation, end: u64) -> Result<Arc<dyn File>, Error> {
        let open = || self.directory.system.open(at.segment, Mode::Read);
        self.table.file(&at, end, open, || self.describe(at))
    }

    fn describe(&self, at: PayloadLocation) -> String {
        format!("payload at offset {} of {}", at.offset, self.directory.path(at.segment).display())
    }

    /// Reads payloads on other threads, and returns them in the same order.
    pub async fn load(
        self: &Arc<Self>,
        locations: &[PayloadLocation],
    ) -> Vec<Result<Bytes, Error>> {
        let mut extents = self.merge(locations).into_iter();
        // Each pending turn has a reference to the semaphore.
        let (threads, reads) = if Arc::strong_count(&self.threads) < BUSY_TURNS {
            (REQUEST_THREADS_MAX, extents.len().div_ceil(REQUEST_THREADS_MAX).min(TURN_READS_MAX))
        } else {
            (BUSY_REQUEST_THREADS, 1)
        };
        let turns = std::iter::from_fn(|| {
            let turn = Vec::from_iter(extents.by_ref().take(reads));
            (!turn.is_empty()).then(|| Arc::clone(self).read_in_pool(turn))
        });
        let mut turns = stream::iter(turns).buffer_unordered(threads);
        let mut results = vec![Err(Error::Stopped); locations.len()];
        while let Some(loaded) = turns.next().await {
            for (position, result) in loaded {
                results[position] = result;
            }
        }
        results
    }

    fn merge(&self, locations: &[PayloadLocation]) -> Vec<Extent> {
        let mut sorted = Vec::from_iter(locations.iter().copied().zip(0..));
        sorted.sort_unstable();
        let mut extents: Vec<Extent> = Vec::new();
        for (at, position) in sorted {
            let frame = self.frame(at);
            let neighbor = extents.last_mut().filter(|last| {
                last.payloads[0].0.segment == at.segment
                    && frame.start <= last.bytes.end + GAP_BYTES_MAX
                    && frame.end <= last.bytes.start + EXTENT_BYTES_MAX
            });
            match neighbor {
                Some(last) => {
                    last.bytes.end = last.bytes.end.max(frame.end);
                    last.payloads.push((at, position));
                }
                None => extents.push(Extent { bytes: frame, payloads: vec![(at, position)] }),
            }
        }
        extents
    }

    /// Returns nothing if the runtime shuts down.
    async fn read_in_pool(self: Arc<Self>, extents: Vec<Extent>) -> Vec<Loaded> {
        let (mut started, threads) = (Instant::now(), Arc::clone(&self.threads));
        // A request that is not polled, for example while its client is slow, would keep the
        // permits that it is granted. So a task waits for them; dropping the set cancels it.
        let mut task = tokio::task::JoinSet::new();
        task.spawn(async move {
            let permit = threads.acquire_owned().await;
            let delay = self.directory.system.simulated().map(|it| it.start_reads(extents.len()));
            let read = move || {
                let (_permit, mut loaded) = (permit, Vec::new());
                for extent in &extents {
                    self.read_extent(extent, &mut loaded);
                    self.cold.record(std::mem::replace(&mut started, Instant::now()).elapsed());
                }
                loaded
            };
            let Some(delay) = delay else { return tokio::task::spawn_blocking(read).await };
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            Ok(read())
        });
        match task.join_next().await.expect("the set has a task").and_then(|read| read) {
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            loaded => loaded.unwrap_or_default(),
        }
    }

    fn read_extent(&self, extent: &Extent, loaded: &mut Vec<Loaded>) {
        let Range { start, end } = extent.bytes;
        let read_all = || {
            let file = self.file(extent.payloads[0].0, end).ok()?;
            file.read((end - start) as usize, start).ok()
        };
        let all = (extent.payloads.len() > 1).then(read_all).flatten().unwrap_or_default();
        for &(at, position) in &extent.payloads {
            let frame = self.frame(at);
            let frame = all.get((frame.start - start) as usize..(frame.end - start) as usize);
            // A slice would keep the whole extent in memory, which no budget accounts for.
            let copy =
                |frame: &[u8]| reader::payload_of(frame.to_vec(), at, self.directory.key()).ok();
            // After an error, read each payload alone, so that a bad sector fails no neighbor.
            loaded
                .push((position, frame.and_then(copy).map_or_else(|| self.read_blocking(at), Ok)));
        }
    }
}
