//! Returns the disk space of deleted rows, which RocksDB does only as a side effect of more writes.
//!
//! A thread flushes the write buffers, so that the write-ahead log is removed and tombstones reach
//! the sorted files. Once enough may have been deleted, it compares the files with the live rows,
//! slice by slice, and compacts only the slices with much dead data.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_storage::Family;
use kontiki_storage::engine::KeyRange;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile, ReadOptions, properties};

use crate::engine::Store;
use crate::wal;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A store that writes more than this is busy. Its passes are `BUSY_INTERVAL` apart, and after each
/// slice it pauses `BUSY_PAUSE_FACTOR` times as long as the slice took.
const BUSY_BYTES_PER_SECOND: f64 = 16_384.0;
const BUSY_INTERVAL: Duration = Duration::from_secs(60);
const BUSY_PAUSE_FACTOR: u32 = 20;

/// Long enough to tell whether the store is busy.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Less than this, in the write-ahead log or in a family, is not worth a pass.
const SLACK_BYTES: u64 = 16 << 20;

/// Slices end where files do, after at least this many bytes.
const SLICE_BYTES: u64 = 32 << 20;

/// The assumed size of a row that is deleted unread: the largest payload that is stored in a row.
pub const ROW_BYTES: u64 = 4 << 10;

/// Assumed to be deleted when a store is opened. Files don't say how much their range tombstones
/// cover, and RocksDB compacts them by itself above this size (`max_bytes_for_level_base`).
const OPENING_BYTES: u64 = 256 << 20;

/// An estimate of the bytes that were deleted since each family's last pass. It omits overwritten
/// rows, and rows that a range tombstone covered while they were still in a write buffer.
#[derive(Default)]
pub struct DeletedBytes {
    log: AtomicU64,
    state: AtomicU64,
}

impl DeletedBytes {
    fn of(&self, family: Family) -> &AtomicU64 {
        match family {
            Family::Log => &self.log,
            Family::State => &self.state,
        }
    }

    pub fn add(&self, family: Family, bytes: u64) {
        if bytes > 0 {
            self.of(family).fetch_add(bytes, Ordering::Relaxed);
        }
    }
}

/// The thread. Dropping this interrupts and ends it.
pub struct Reclaimer {
    store: Arc<Store>,
    stop: SyncSender<()>,
    in_pass: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Reclaimer {
    pub fn start(store: Arc<Store>) -> io::Result<Self> {
        for family in Family::ALL {
            let files = files(&store, family).unwrap_or_default();
            let tombstones: u64 = files.iter().map(|file| file.num_deletions).sum();
            store.deleted.add(family, OPENING_BYTES + tombstones * ROW_BYTES);
        }
        let (stop, stopped) = mpsc::sync_channel(1);
        let in_pass = Arc::new(AtomicBool::new(false));
        let (shared, flag) = (Arc::clone(&store), Arc::clone(&in_pass));
        let work = move || run(&shared, &stopped, &flag);
        let thread = thread::Builder::new().name("reclaim".to_owned()).spawn(work)?;
        Ok(Self { store, stop, in_pass, thread: Some(thread) })
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        // These fail only if the thread has panicked, which has been reported.
        let _ = self.stop.send(());
        if self.in_pass.load(Ordering::SeqCst) {
            // The only way to interrupt a compaction. Reads and the last sync still work.
            self.store.db.cancel_all_background_work(false);
        }
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Why a pass has ended early.
#[derive(Debug, thiserror::Error)]
pub enum Interrupted {
    #[error("the store is closing")]
    Closing,
    #[error("the disk is full, or the store has failed")]
    Unwritable,
    #[error(transparent)]
    Failed(#[from] rocksdb::Error),
}

fn run(store: &Store, stopped: &Receiver<()>, in_pass: &AtomicBool) {
    // Returns whether the store was busy meanwhile.
    let wait = |time: Duration| {
        let before = store.written_bytes();
        if stopped.recv_timeout(time) != Err(RecvTimeoutError::Timeout) {
            return Err(Interrupted::Closing);
        }
        Ok((store.written_bytes() - before) as f64 > BUSY_BYTES_PER_SECOND * time.as_secs_f64())
    };
    let pause = |worked: Duration| -> Result<(), Interrupted> {
        let end = Instant::now() + worked * BUSY_PAUSE_FACTOR;
        while wait(worked.clamp(PAUSE_MIN, CHECK_INTERVAL))? && Instant::now() < end {}
        Ok(())
    };
    let (mut last_pass, mut failed) = (Instant::now(), false);
    while let Ok(busy) = wait(CHECK_INTERVAL) {
        if (busy || failed) && last_pass.elapsed() < BUSY_INTERVAL {
            continue;
        }
        in_pass.store(true, Ordering::SeqCst);
        let result = pass(store, &pause);
        in_pass.store(false, Ordering::SeqCst);
        (last_pass, failed) = (Instant::now(), false);
        match result {
            Ok(()) | Err(Interrupted::Unwritable) => {}
            Err(Interrupted::Closing) => return,
            Err(Interrupted::Failed(error)) => {
                failed = true;
                if error.kind() != rocksdb::ErrorKind::ShutdownInProgress {
                    tracing::warn!(%error, "reclaiming the space of deleted rows failed; retrying");
                }
            }
        }
    }
}

/// Flushes and compacts as far as it is worthwhile. Calls `pause` with the time of each slice.
pub fn pass(
    store: &Store,
    pause: &dyn Fn(Duration) -> Result<(), Interrupted>,
) -> Result<(), Interrupted> {
    if wal::bytes(store.db.path()) >= SLACK_BYTES {
        check_writable(store)?;
        for family in Family::ALL {
            store.db.flush_cf(store.handle(family))?;
        }
    }
    for family in Family::ALL.into_iter().filter(|family| is_due(store, *family)) {
        let deleted = store.deleted.of(family).load(Ordering::Relaxed);
        // Every deletion that is counted must be in the files that are measured.
        check_writable(store)?;
        store.db.flush_cf(store.handle(family))?;
        for slice in slices(store, family)? {
            let started = Instant::now();
            if is_sparse(store, family, &slice)? {
                check_writable(store)?;
                compact(store, family, &slice);
            }
            pause(started.elapsed())?;
        }
        store.deleted.of(family).fetch_sub(deleted, Ordering::Relaxed);
    }
    Ok(())
}

fn check_writable(store: &Store) -> Result<(), Interrupted> {
    if store.can_compact() { Ok(()) } else { Err(Interrupted::Unwritable) }
}

/// After a pass, two thirds of the bytes are live; more than half are until an eighth is deleted.
fn is_due(store: &Store, family: Family) -> bool {
    let size =
        store.db.property_int_value_cf(store.handle(family), properties::LIVE_SST_FILES_SIZE);
    let size = size.ok().flatten().unwrap_or(0);
    let deleted = store.deleted.of(family).load(Ordering::Relaxed);
    size >= SLACK_BYTES && deleted >= (size / 8).max(SLACK_BYTES / 2)
}

fn files(store: &Store, family: Family) -> Result<Vec<LiveFile>, rocksdb::Error> {
    let mut files = store.db.live_files()?;
    files.retain(|file| file.column_family_name == family.name());
    Ok(files)
}

/// Keys from `first` to `last`, both included, as RocksDB's compaction takes them.
struct Slice {
    first: Bytes,
    last: Bytes,
}

impl Slice {
    fn range(&self) -> KeyRange {
        KeyRange::new(self.first.clone(), [&self.last[..], &[0]].concat())
    }
}

fn slices(store: &Store, family: Family) -> Result<Vec<Slice>, rocksdb::Error> {
    let mut ends: Vec<_> =
        files(store, family)?.into_iter().filter_map(|file| file.end_key).collect();
    ends.sort();
    ends.dedup();
    let (mut slices, mut first, count) = (Vec::new(), Bytes::new(), ends.len());
    for (number, last) in ends.into_iter().enumerate() {
        let slice = Slice { first: first.clone(), last: last.into() };
        let range = slice.range();
        if number + 1 == count || store.file_bytes(family, &range) >= SLICE_BYTES {
            first = range.end;
            slices.push(slice);
        }
    }
    Ok(slices)
}

/// Whether live rows account for less than two thirds of a slice's bytes in files.
fn is_sparse(store: &Store, family: Family, slice: &Slice) -> Result<bool, rocksdb::Error> {
    let range = slice.range();
    let enough = store.file_bytes(family, &range) / 3 * 2;
    let mut read = ReadOptions::default();
    read.set_iterate_upper_bound(range.end.as_ref());
    read.fill_cache(false);
    let mut rows = store.db.raw_iterator_cf_opt(store.handle(family), read);
    rows.seek(&range.start);
    // A little dead data is not worth rewriting the files around it.
    let mut live = SLACK_BYTES / 16;
    while live < enough {
        let Some((key, value)) = rows.item() else { return rows.status().map(|()| true) };
        live += (key.len() + value.len()) as u64;
        rows.next();
    }
    Ok(false)
}

/// A failure becomes RocksDB's background error, which the next write reports.
fn compact(store: &Store, family: Family, slice: &Slice) {
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    // A file that is only moved to the last level would keep its tombstones.
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    let (first, last) = (Some(&slice.first), Some(&slice.last));
    store.db.compact_range_cf_opt(store.handle(family), first, last, &options);
}
