//! Reclaims the disk space of deleted rows, which RocksDB does only as a side effect of more
//! writes.
//!
//! A background thread flushes the memtables, which frees WAL files. Once enough rows may have been
//! deleted, it compacts the key ranges ("slices") that contain much deleted data. It first checks
//! for free space and corrupt blocks, because a failed compaction stops all writes.
//!
//! The same thread runs [`erase`], so that two compactions never count on the same free space. It
//! also maintains the [parity files](crate::parity).

pub mod erase;
mod parity_files;

use std::cell::OnceCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use kontiki_storage::Family;
use kontiki_storage::engine::KeyRange;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile, ReadOptions, properties};

use crate::clock::Instant;
use crate::engine::Store;
use crate::wal;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Interval at which the thread checks for a request to erase rows.
const ERASE_INTERVAL: Duration = Duration::from_millis(500);

/// Write rate above which the store counts as busy. Disk space is then reclaimed less often
/// (`BUSY_INTERVAL`) and with longer pauses (`BUSY_PAUSE_FACTOR`).
const BUSY_BYTES_PER_SECOND: f64 = 16_384.0;
const BUSY_INTERVAL: Duration = Duration::from_secs(60);
const BUSY_PAUSE_FACTOR: u32 = 20;

/// Minimum pause between steps of reclaiming disk space. The store's write rate is measured during
/// the pause.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Disk space is not reclaimed from a WAL or column family smaller than this.
const SLACK_BYTES: u64 = 16 << 20;

/// Disk space that a compaction must leave free for concurrent writes and flushes.
pub const COMPACTION_MARGIN_BYTES: u64 = 32 << 20;

/// Minimum size of a key range that is compacted as a unit. Ranges end at SST file boundaries.
const SLICE_BYTES: u64 = 32 << 20;

/// The size assumed for a deleted row whose real size is unknown. It equals the largest payload
/// that is stored inside a row.
pub const ROW_BYTES: u64 = 4 << 10;

/// The initial estimate of deleted bytes when a store is opened, since the real amount is unknown.
/// RocksDB reclaims larger amounts by itself (see `max_bytes_for_level_base`).
const INITIAL_DELETED_BYTES: u64 = 256 << 20;

/// An estimate of the bytes deleted in each column family since its disk space was last reclaimed.
#[derive(Default)]
pub struct DeletedBytes {
    log: AtomicU64,
    state: AtomicU64,
    /// The total number of bytes written to RocksDB, as of the last call of `add_written`.
    written: AtomicU64,
}

impl DeletedBytes {
    fn counter(&self, family: Family) -> &AtomicU64 {
        match family {
            Family::Log => &self.log,
            Family::State => &self.state,
        }
    }

    pub fn add(&self, family: Family, bytes: u64) {
        if bytes > 0 {
            self.counter(family).fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// Adds the bytes written since the last call to the estimate of deleted bytes, because any
    /// write may have overwritten a row. `total` is the number of bytes written so far.
    pub fn add_written(&self, total: u64) {
        let bytes = total.saturating_sub(self.written.swap(total, Ordering::Relaxed));
        for family in Family::ALL {
            self.add(family, bytes);
        }
    }
}

/// Handle of the thread that reclaims disk space. Dropping it interrupts and joins the thread.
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
            store.deleted.add(family, INITIAL_DELETED_BYTES + tombstones * ROW_BYTES);
        }
        let (stop, stopped) = mpsc::sync_channel(1);
        let in_pass = Arc::new(AtomicBool::new(false));
        let (shared, flag) = (Arc::clone(&store), Arc::clone(&in_pass));
        let work = move || {
            run(&shared, &stopped, &flag);
            shared.update_parity();
        };
        let thread = thread::Builder::new().name("reclaim".to_owned()).spawn(work)?;
        Ok(Self { store, stop, in_pass, thread: Some(thread) })
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        // Ignore errors here: they mean that the background thread panicked, which was already
        // reported.
        let _ = self.stop.send(());
        if self.in_pass.load(Ordering::SeqCst) {
            // RocksDB can interrupt a compaction only by canceling all background work. Reads and
            // syncs still work afterwards.
            self.store.db.cancel_all_background_work(false);
        }
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Reason why an attempt to reclaim disk space ended early.
#[derive(Debug, thiserror::Error)]
pub enum ReclaimError {
    #[error("the store is closing")]
    Closing,
    #[error("the disk is full or the store has failed")]
    Unwritable,
    #[error("a compaction needs {0} bytes of free disk space")]
    NoSpace(u64),
    #[error(transparent)]
    Failed(#[from] rocksdb::Error),
}

fn is_busy(written_bytes: u64, time: Duration) -> bool {
    written_bytes as f64 > BUSY_BYTES_PER_SECOND * time.as_secs_f64()
}

fn run(store: &Store, stopped: &Receiver<()>, in_pass: &AtomicBool) {
    // Sleeps for `time`, and returns whether RocksDB's write rate was high meanwhile.
    let wait = |time: Duration| {
        store.update_parity();
        let before = store.written_bytes();
        if stopped.recv_timeout(time) != Err(RecvTimeoutError::Timeout) {
            return Err(ReclaimError::Closing);
        }
        Ok(is_busy(store.written_bytes() - before, time))
    };
    let pause = |worked: Duration| -> Result<(), ReclaimError> {
        let end = Instant::now() + worked * BUSY_PAUSE_FACTOR;
        let is_urgent = || store.erasure.current().is_some_and(|request| request.is_urgent);
        let time = worked.clamp(PAUSE_MIN, CHECK_INTERVAL);
        while wait(time)? && Instant::now() < end && !is_urgent() {}
        Ok(())
    };
    let mut job = None;
    // Erases or sleeps until the next check, and returns whether the write rate was high meanwhile.
    let mut erase_until_check = || -> Result<bool, ReclaimError> {
        let (began, before) = (Instant::now(), store.written_bytes());
        while began.elapsed() < CHECK_INTERVAL {
            let (started, request) = (Instant::now(), store.erasure.current());
            in_pass.store(request.is_some(), Ordering::SeqCst);
            let has_worked = request.is_some_and(|request| erase::step(store, request, &mut job));
            in_pass.store(false, Ordering::SeqCst);
            if has_worked {
                pause(started.elapsed())?;
            } else {
                wait(ERASE_INTERVAL)?;
            }
        }
        Ok(is_busy(store.written_bytes() - before, began.elapsed()))
    };
    let (mut last_pass, mut failed) = (Instant::now(), false);
    while let Ok(busy) = erase_until_check() {
        store.verify_next_parity();
        if (busy || failed) && last_pass.elapsed() < BUSY_INTERVAL {
            continue;
        }
        // Count possible overwrites only while the write rate is low. At a high rate, RocksDB's own
        // compactions remove overwritten rows.
        if !busy {
            store.deleted.add_written(store.written_bytes());
        }
        in_pass.store(true, Ordering::SeqCst);
        let result = run_pass(store, &|| store.writable_bytes(), &pause);
        in_pass.store(false, Ordering::SeqCst);
        (last_pass, failed) = (Instant::now(), false);
        match result {
            Ok(()) | Err(ReclaimError::Unwritable) => {}
            Err(ReclaimError::Closing) => return,
            Err(error @ ReclaimError::NoSpace(_)) => {
                failed = true;
                tracing::warn!(%error, "cannot reclaim the space of deleted rows yet");
            }
            Err(ReclaimError::Failed(error)) => {
                failed = true;
                if error.kind() != rocksdb::ErrorKind::ShutdownInProgress {
                    tracing::warn!(%error, "failed to reclaim the space of deleted rows; retrying");
                }
            }
        }
    }
}

/// A callback that slows down the reclaiming of disk space. It is called after each piece of work,
/// with the time that the work took.
type Pause<'a> = &'a dyn Fn(Duration) -> Result<(), ReclaimError>;

/// Makes one attempt to reclaim disk space by flushing and compacting. `free` returns the free disk
/// space, which these operations need.
pub fn run_pass(
    store: &Store,
    free: &dyn Fn() -> u64,
    pause: Pause<'_>,
) -> Result<(), ReclaimError> {
    let flush = |family: Family| -> Result<(), ReclaimError> {
        if free() < store.flush_bytes() {
            return Err(ReclaimError::Unwritable);
        }
        Ok(store.db.flush_cf(store.handle(family))?)
    };
    if wal::bytes(store.db.path()) >= SLACK_BYTES {
        Family::ALL.into_iter().try_for_each(flush)?;
    }
    let mut result = Ok(());
    for family in Family::ALL.into_iter().filter(|family| is_due(store, *family)) {
        let deleted = store.deleted.counter(family).load(Ordering::Relaxed);
        // Flush first, so that all deletions counted so far are in the SST files when those are
        // measured.
        flush(family)?;
        match shrink(store, family, free, pause) {
            Ok(()) => {
                store.deleted.counter(family).fetch_sub(deleted, Ordering::Relaxed);
            }
            Err(ReclaimError::Closing) => return Err(ReclaimError::Closing),
            Err(error) => result = Err(error),
        }
    }
    result
}

/// Compacts the key ranges that contain much deleted data, emptiest first. A transient error skips
/// its range, and is returned at the end.
fn shrink(
    store: &Store,
    family: Family,
    free: &dyn Fn() -> u64,
    pause: Pause<'_>,
) -> Result<(), ReclaimError> {
    let mut slices = slices(store, family)?;
    for slice in &mut slices {
        let started = Instant::now();
        slice.measure(store, family);
        pause(started.elapsed())?;
    }
    let mut sparse: Vec<&Slice> = slices.iter().filter(|slice| slice.is_sparse).collect();
    sparse.sort_by_key(|slice| slice.live_bytes);
    let mut result = Ok(());
    for slice in sparse {
        let inputs = inputs(&files(store, family)?, slice);
        let is_touched = |it: &&Slice| inputs.iter().any(|file| it.overlaps(file));
        let touched: Vec<&Slice> = slices.iter().filter(is_touched).collect();
        for unchecked in touched.iter().filter(|it| it.checked.get().is_none()) {
            let started = Instant::now();
            unchecked.checked.get_or_init(|| unchecked.check(store, family));
            pause(started.elapsed())?;
        }
        // A read error matters only if it is in a file that this compaction would read. RocksDB
        // names the file in the error message.
        let is_input = |error: &rocksdb::Error| {
            inputs.iter().any(|file| error.to_string().contains(&file.name))
        };
        let mut errors = touched.iter().filter_map(|it| it.error());
        if slice.error().is_some() || errors.any(is_input) {
            continue;
        }
        let live: u64 = touched.iter().map(|it| it.live_bytes).sum();
        let output = live.min(inputs.iter().map(|file| file.size as u64).sum());
        let needed = output + COMPACTION_MARGIN_BYTES;
        if free() < needed {
            result = Err(ReclaimError::NoSpace(needed));
            continue;
        }
        let started = Instant::now();
        compact(store, family, slice);
        pause(started.elapsed())?;
    }
    for error in slices.iter().filter_map(Slice::error) {
        if error.kind() == rocksdb::ErrorKind::Corruption {
            tracing::warn!(%error, "cannot reclaim the space of deleted rows near a corrupt file");
        } else {
            result = Err(error.clone().into());
        }
    }
    result
}

/// Returns the SST files that a compaction of `slice` would rewrite. Besides the files that overlap
/// `slice`, it includes their overlaps in the next level, and all of level 0 if any of it is
/// affected.
fn inputs(files: &[LiveFile], slice: &Slice) -> Vec<LiveFile> {
    let has_level_0 = files.iter().any(|file| file.level == 0 && slice.overlaps(file));
    let is_own = |file: &LiveFile| slice.overlaps(file) || (has_level_0 && file.level == 0);
    let is_below_own = |file: &LiveFile| {
        let above = files.iter().map(|it| it.level).filter(|level| *level < file.level).max();
        let own = || files.iter().filter(|it| Some(it.level) == above && is_own(it));
        own().any(|it| it.start_key <= file.end_key) && own().any(|it| it.end_key >= file.start_key)
    };
    files.iter().filter(|file| is_own(file) || is_below_own(file)).cloned().collect()
}

/// Whether enough was deleted from a column family to compact it: an eighth of its size. This
/// threshold keeps more than half of its bytes live.
fn is_due(store: &Store, family: Family) -> bool {
    let size =
        store.db.property_int_value_cf(store.handle(family), properties::LIVE_SST_FILES_SIZE);
    let size = size.ok().flatten().unwrap_or(0);
    let deleted = store.deleted.counter(family).load(Ordering::Relaxed);
    size >= SLACK_BYTES && deleted >= (size / 8).max(SLACK_BYTES / 2)
}

fn files(store: &Store, family: Family) -> Result<Vec<LiveFile>, rocksdb::Error> {
    let mut files = store.db.live_files()?;
    files.retain(|file| file.column_family_name == family.name());
    Ok(files)
}

/// A key range that is measured and compacted as a unit. `first` and `last` are both inclusive, as
/// RocksDB's manual compaction expects.
#[derive(Default)]
struct Slice {
    first: Bytes,
    last: Bytes,
    /// Whether live rows account for less than two thirds of this key range's size in SST files.
    is_sparse: bool,
    /// Estimated size of the live rows in this key range. Unless `is_sparse`, it is simply the
    /// range's size in SST files.
    live_bytes: u64,
    /// Cached result of checking that all SST blocks in this key range are readable.
    checked: OnceCell<Result<(), rocksdb::Error>>,
}

impl Slice {
    fn range(&self) -> KeyRange {
        KeyRange::new(self.first.clone(), [&self.last[..], &[0]].concat())
    }

    fn overlaps(&self, file: &LiveFile) -> bool {
        file.start_key.as_deref() <= Some(&self.last[..])
            && file.end_key.as_deref().unwrap_or_default() >= &self.first[..]
    }

    fn error(&self) -> Option<&rocksdb::Error> {
        self.checked.get()?.as_ref().err()
    }

    fn measure(&mut self, store: &Store, family: Family) {
        self.live_bytes = store.file_bytes(family, &self.range());
        // Compact this range only if it saves at least a third of its size, plus a fixed minimum.
        let enough = (self.live_bytes / 3 * 2).saturating_sub(SLACK_BYTES / 16);
        let read = || self.read(store, family, ReadOptions::default(), enough);
        match store.parity.with_repair(read) {
            Ok(live) if live < enough => (self.is_sparse, self.live_bytes) = (true, live),
            Ok(_) => {}
            Err(error) => self.checked = OnceCell::from(Err(error)),
        }
    }

    /// Checks that all SST blocks in this key range are readable. Deleted rows are included,
    /// because compaction reads them too and they may be corrupt.
    #[expect(deprecated, reason = "no other option reads the blocks of deleted ranges")]
    fn check(&self, store: &Store, family: Family) -> Result<(), rocksdb::Error> {
        store.parity.with_repair(|| {
            let mut read = ReadOptions::default();
            read.set_ignore_range_deletions(true);
            self.read(store, family, read, u64::MAX).map(|_| ())
        })
    }

    /// Sums the sizes of the rows in this key range, stopping once the sum reaches `enough`.
    fn read(
        &self,
        store: &Store,
        family: Family,
        mut read: ReadOptions,
        enough: u64,
    ) -> Result<u64, rocksdb::Error> {
        let range = self.range();
        read.set_iterate_upper_bound(range.end.as_ref());
        read.fill_cache(false);
        let mut rows = store.db.raw_iterator_cf_opt(store.handle(family), read);
        rows.seek(&range.start);
        let mut bytes = 0;
        while bytes < enough {
            let Some((key, value)) = rows.item() else { break };
            bytes += (key.len() + value.len()) as u64;
            rows.next();
        }
        rows.status().map(|()| bytes)
    }
}

fn slices(store: &Store, family: Family) -> Result<Vec<Slice>, rocksdb::Error> {
    let mut ends: Vec<_> =
        files(store, family)?.into_iter().filter_map(|file| file.end_key).collect();
    ends.sort();
    ends.dedup();
    let (mut slices, mut first, count) = (Vec::new(), Bytes::new(), ends.len());
    for (number, last) in ends.into_iter().enumerate() {
        let slice = Slice { first: first.clone(), last: last.into(), ..Slice::default() };
        let range = slice.range();
        if number + 1 == count || store.file_bytes(family, &range) >= SLICE_BYTES {
            first = range.end;
            slices.push(slice);
        }
    }
    Ok(slices)
}

/// Compacts a key range. A failure becomes RocksDB's background error, which the next write
/// reports.
fn compact(store: &Store, family: Family, slice: &Slice) {
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    // Force a rewrite: RocksDB might otherwise just move a file to the last level, with its
    // tombstones.
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    let (first, last) = (Some(&slice.first), Some(&slice.last));
    store.db.compact_range_cf_opt(store.handle(family), first, last, &options);
}
