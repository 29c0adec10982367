//! The RocksDB engine: opening, writes, syncs and statistics.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_encryption::Key;
use kontiki_lock::Mutex;
use kontiki_storage::batch::{Op, WriteBatch};
use kontiki_storage::cold::ColdReads;
use kontiki_storage::engine::{
    EngineStats, KeyRange, Order, Row, SalvageCondition, ScanLimit, Sequence,
};
use kontiki_storage::erasure::{Outcome, RowsRequest};
use kontiki_storage::{Engine, Error, Family, View};
use rocksdb::statistics::Ticker;
use rocksdb::{Cache, ColumnFamily, DB, ReadOptions, properties};

use crate::continuity;
use crate::corruption_flag;
use crate::disk_full::{SpaceWait, is_transient};
use crate::error::convert;
use crate::inventory::Inventory;
use crate::low_space;
use crate::mark::DurabilityMark;
use crate::options::Options;
use crate::parity::ParityFiles;
use crate::property;
use crate::range_delete::SmallRanges;
use crate::reclaim::{self, DeletedBytes, Reclaimer};
use crate::recovery::{self, BackgroundSync};
use crate::reserve::Reserve;
use crate::sync_marker::SyncMarkers;
use crate::tuning;
use crate::view::{self, Snapshot};
use crate::wal::{self, Wal};
use crate::wal_links;

/// Disk space for the files that RocksDB creates on opening (MANIFEST, options and log), not
/// counting data replayed from the WAL.
const OPENING_BYTES: u64 = 1 << 20;

/// The bytes that RocksDB's write batch adds to a key and a value, at most: a type, a column family
/// and two lengths.
const OP_OVERHEAD_BYTES: usize = 12;
/// The bytes of a write batch's header and sync marker, rounded up.
const BATCH_OVERHEAD_BYTES: usize = 64;

/// The storage engine on RocksDB. The store closes when the engine and all its snapshots are
/// dropped.
pub struct RocksEngine {
    /// The thread that frees the disk space of deleted rows. `None` in an overlay, and in tests
    /// that do this themselves.
    pub(crate) reclaimer: Option<Reclaimer>,
    pub(crate) store: Arc<Store>,
}

/// State shared by the engine and its snapshots.
pub struct Store {
    pub db: DB,
    dir: PathBuf,
    pub options: Options,
    /// Kept because RocksDB exposes its statistics through this object.
    pub db_options: rocksdb::Options,
    cache: Cache,
    reserve: Reserve,
    /// Whether RocksDB is configured for a [nearly full disk](low_space); `None` if unknown.
    pub is_low: Mutex<Option<bool>>,
    pub poison: Arc<OnceLock<String>>,
    /// If a corrupt or unreadable file has made the store reject all writes, the error for that
    /// file.
    pub corruption: OnceLock<Error>,
    wal: Mutex<Wal>,
    journal_allowed: AtomicBool,
    markers: SyncMarkers,
    /// All writes up to this sequence number are durable.
    synced: AtomicU64,
    /// Dropped before `mark`, so that the background sync thread stops before the directory lock is
    /// released.
    _background: BackgroundSync,
    pub mark: Arc<parking_lot::Mutex<DurabilityMark>>,
    wal_bytes: AtomicU64,
    syncs: AtomicU64,
    pub deleted: DeletedBytes,
    pub erasure: reclaim::erase::Requests,
    pub parity: ParityFiles,
    pub cold: ColdReads,
    pub salvage: SalvageRequest,
}

/// Whether a running store may stop for a salvage, and whether it has.
#[derive(Default)]
pub struct SalvageRequest {
    pub condition: Mutex<Option<SalvageCondition>>,
    pub reason: OnceLock<String>,
}

/// The use that a store is opened for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Node,
    /// An [overlay](crate::Overlay), which runs no compactions and accepts lost writes.
    Overlay,
}

impl Store {
    pub fn open(
        dir: &Path,
        options: Options,
        key: Option<&Key>,
        purpose: Purpose,
    ) -> Result<Self, Error> {
        let invalid = |e| std::io::Error::new(std::io::ErrorKind::InvalidInput, e);
        options.validate().map_err(|e| Error::io("validating options", invalid(e)))?;
        let op = format!("opening {}", dir.display());
        kontiki_storage::files::create_private_dir(dir).map_err(|e| Error::io(op.clone(), e))?;
        let (mut mark, exists) = open_mark(dir)?;
        let reserve = Reserve::new(dir, options.free_bytes_min);
        reserve.release_for_open()?;
        let mut inventory = Inventory::open(dir, exists, key)?;
        recovery::prepare(dir, key, &mut mark, &mut inventory)?;
        check_space_for_open(dir, &reserve, &options)?;
        let (cache, db_options) = (tuning::cache(&options), tuning::database(&options, key));
        let parity = ParityFiles::new(dir);
        parity.with_repair(|| continuity::enforce(dir, key, &db_options))?;
        let is_low = low_space::is_low(&options, reserve.free()?, false);
        let families = || tuning::families(&options, &cache, purpose == Purpose::Node, is_low);
        let db = parity.with_repair(|| DB::open_cf_descriptors(&db_options, dir, families()));
        let db = db.map_err(|e| convert(&op, &e))?;
        let lost = lost_writes(dir, db.latest_sequence_number(), mark.sequence());
        if let Some(error) = lost.filter(|_| purpose == Purpose::Node) {
            return Err(error);
        }
        let markers = SyncMarkers::load(dir, key)?.ok_or_else(|| {
            Error::corrupt(dir.display().to_string(), "IDENTITY file is truncated")
        })?;
        wal_links::unlink(dir);
        inventory.refresh().map_err(|e| Error::io(op.clone(), e))?;
        let inventory = Arc::new(parking_lot::Mutex::new(inventory));
        let period = Duration::from_millis(options.mark_interval_ms);
        let synced = AtomicU64::new(mark.sequence());
        let (mark, poison) = (Arc::new(parking_lot::Mutex::new(mark)), Arc::new(OnceLock::new()));
        let background = BackgroundSync::start(
            Arc::clone(&mark),
            Arc::clone(&inventory),
            Arc::clone(&poison),
            period,
        )
        .map_err(|e| Error::io(op, e))?;
        let store = Self {
            db,
            dir: dir.to_owned(),
            wal: Mutex::new(Wal::new(dir, options.journal_bytes, inventory)),
            journal_allowed: AtomicBool::new(false),
            reserve,
            is_low: Mutex::new(Some(is_low)),
            options,
            db_options,
            cache,
            poison,
            corruption: OnceLock::new(),
            markers,
            synced,
            _background: background,
            mark,
            wal_bytes: AtomicU64::new(0),
            syncs: AtomicU64::new(0),
            deleted: DeletedBytes::default(),
            erasure: reclaim::erase::Requests::default(),
            parity,
            cold: ColdReads::default(),
            salvage: SalvageRequest::default(),
        };
        corruption_flag::verify(dir, &store)?;
        Ok(store)
    }
}

/// Locks the directory. Returns its durability mark, and whether it has a store.
fn open_mark(dir: &Path) -> Result<(DurabilityMark, bool), Error> {
    let exists = dir.join("CURRENT").exists();
    let mark = DurabilityMark::open(dir, exists)?;
    if !exists && mark.sequence() > 0 {
        return Err(Error::corrupt(dir.display().to_string(), "CURRENT file is missing"));
    }
    Ok((mark, exists))
}

/// Returns an error if a store has recovered fewer changes than were durable.
pub fn lost_writes(dir: &Path, found: u64, durable: u64) -> Option<Error> {
    (found < durable).then(|| {
        let reason = format!("synced writes were lost: recovered {found} of {durable} changes");
        Error::corrupt(dir.display().to_string(), reason)
    })
}

impl RocksEngine {
    /// Opens the store in `dir`, creating the directory and the store if they are missing. A
    /// store that was created with a `key` is encrypted, and must always be opened with it.
    ///
    /// # Errors
    /// [`Error::Io`] if I/O fails, the store is already open or the options are invalid.
    /// [`Error::Corrupt`] if files are corrupt or synced writes were lost.
    pub fn open(dir: &Path, options: Options, key: Option<&Key>) -> Result<Arc<Self>, Error> {
        Self::start(Arc::new(Store::open(dir, options, key, Purpose::Node)?))
    }

    fn start(store: Arc<Store>) -> Result<Arc<Self>, Error> {
        let reclaimer = Reclaimer::start(Arc::clone(&store))
            .map_err(|e| Error::io("starting the space reclaim thread", e))?;
        Ok(Arc::new(Self { reclaimer: Some(reclaimer), store }))
    }

    /// Returns the error for the corrupt or unreadable file that made the store reject all writes,
    /// if any.
    pub fn corruption(&self) -> Option<&Error> {
        self.store.corruption.get()
    }
}

impl Drop for RocksEngine {
    fn drop(&mut self) {
        // Stop the thread that frees the disk space of deleted rows. It is no longer needed even if
        // snapshots keep the store open, because they are read-only.
        drop(self.reclaimer.take());
    }
}

/// Checks for enough free space to open the store: RocksDB flushes the replayed WAL to an SST file.
fn check_space_for_open(dir: &Path, reserve: &Reserve, options: &Options) -> Result<(), Error> {
    // Only the part of the WAL that was still in write buffers is replayed.
    let replayed = wal::bytes(dir).min(options.write_buffers_bytes as u64);
    let (free, limit) = (reserve.free()?, replayed.min(options.free_bytes_min) + OPENING_BYTES);
    if free < limit {
        return Err(Error::Full { op: "opening the store", free, limit });
    }
    Ok(())
}

/// The estimated number of bytes that one write batch deletes, per column family.
#[derive(Default)]
struct BatchDeletions {
    log: u64,
    state: u64,
}

impl BatchDeletions {
    fn add(&mut self, family: Family, bytes: u64) {
        match family {
            Family::Log => self.log += bytes,
            Family::State => self.state += bytes,
        }
    }
}

impl Store {
    pub fn handle(&self, family: Family) -> &ColumnFamily {
        self.db.cf_handle(family.name()).expect("the store is opened with both families")
    }

    /// Returns the bytes written to the write-ahead log since the store was opened.
    pub fn written_bytes(&self) -> u64 {
        self.wal_bytes.load(Ordering::Relaxed)
    }

    /// Returns the approximate size of a key range in SST files, including dead rows.
    pub fn file_bytes(&self, family: Family, range: &KeyRange) -> u64 {
        let ranges = [rocksdb::Range::new(&range.start, &range.end)];
        // RocksDB may read index blocks for this.
        let sizes = || self.db.get_approximate_sizes_cf(self.handle(family), &ranges);
        kontiki_storage::blocking::run(sizes).into_iter().sum()
    }

    /// Returns the free disk space in bytes, or 0 if it is unknown or the store is poisoned.
    pub fn writable_bytes(&self) -> u64 {
        self.check_not_poisoned().and_then(|()| self.reserve.free()).unwrap_or(0)
    }

    fn check_not_poisoned(&self) -> Result<(), Error> {
        match self.poison.get() {
            Some(reason) => Err(Error::Poisoned(reason.clone())),
            None => Ok(()),
        }
    }

    fn poison_with(&self, mut error: Error) -> Error {
        // RocksDB cannot resume after a compaction has read a damaged file, but it can be reopened.
        if error.is_corrupt() && self.parity.repair(&error) {
            error = Error::Poisoned(format!("{error}; the file is now repaired"));
        }
        error = self.request_salvage(error);
        if error.is_corrupt() {
            self.corruption.get_or_init(|| {
                corruption_flag::set(&self.dir);
                error.clone()
            });
        }
        // Only the first cause is recorded.
        let _ = self.poison.set(error.to_string());
        // Do not report this as corruption. The caller would try to rebuild its replica, but this
        // store now rejects all writes.
        if error.is_corrupt() { Error::Poisoned(error.to_string()) } else { error }
    }

    pub fn write(&self, batch: WriteBatch) -> Result<Sequence, Error> {
        self.check_not_poisoned()?;
        let (size, limit) = (batch.bytes() as u64, self.options.batch_bytes_max as u64);
        if size > limit {
            return Err(Error::TooLarge { what: "write batch", size, limit });
        }
        let mut wait = self.wait_for_space(size)?;
        loop {
            let (changes, deleted) = self.convert_batch(&batch);
            let bytes = changes.size_in_bytes() as u64;
            match self.db.write(changes) {
                Ok(()) => {
                    self.wal_bytes.fetch_add(bytes, Ordering::Relaxed);
                    self.deleted.add(Family::Log, deleted.log);
                    self.deleted.add(Family::State, deleted.state);
                    return Ok(Sequence(self.db.latest_sequence_number()));
                }
                Err(error) if is_transient(&error) && wait.may_recover(self.reserve.free()?) => {
                    wait.pause();
                }
                Err(error) => return Err(self.poison_with(convert("write", &error))),
            }
        }
    }

    /// Blocks until the disk has space for `size` more bytes.
    fn wait_for_space(&self, size: u64) -> Result<SpaceWait, Error> {
        let mut wait = SpaceWait::default();
        while !self.reserve.has_space(size)? {
            wait.pause();
        }
        Ok(wait)
    }

    fn convert_batch(&self, batch: &WriteBatch) -> (rocksdb::WriteBatch, BatchDeletions) {
        let overhead = batch.ops().len() * OP_OVERHEAD_BYTES + BATCH_OVERHEAD_BYTES;
        let mut changes = rocksdb::WriteBatch::with_capacity_bytes(batch.bytes() + overhead);
        // RocksDB's handles are found by name, so look them up once for all rows.
        let (log, state) = (self.handle(Family::Log), self.handle(Family::State));
        let handle_of = |family: Family| match family {
            Family::Log => log,
            Family::State => state,
        };
        let (mut deleted, mut small) = (BatchDeletions::default(), SmallRanges::default());
        for (number, op) in batch.ops().iter().enumerate() {
            match op {
                Op::Put { family, key, value } => changes.put_cf(handle_of(*family), key, value),
                Op::Delete { family, key } => {
                    changes.delete_cf(handle_of(*family), key);
                    deleted.add(*family, reclaim::ROW_BYTES);
                }
                Op::DeleteRange { range, .. } if range.is_empty() => {}
                Op::DeleteRange { family, range } => {
                    let handle = handle_of(*family);
                    // Delete a Raft log range without listing its keys: such ranges are long, and
                    // reading them would delay other writes.
                    let keys = match family {
                        Family::Log => None,
                        Family::State => {
                            small.keys(&self.db, handle, &self.cold, &batch.ops()[..number], range)
                        }
                    };
                    if let Some(keys) = keys {
                        deleted.add(*family, keys.len() as u64 * reclaim::ROW_BYTES);
                        for key in keys {
                            changes.delete_cf(handle, key);
                        }
                    } else {
                        changes.delete_range_cf(handle, &range.start, &range.end);
                        deleted.add(*family, self.file_bytes(*family, range));
                    }
                }
            }
        }
        changes.put_log_data(self.markers.encode(self.synced.load(Ordering::Relaxed)));
        (changes, deleted)
    }

    fn sync(&self) -> Result<Sequence, Error> {
        self.check_not_poisoned()?;
        let sequence = self.db.latest_sequence_number();
        // Syncing writes buffered data to the disk, so wait until there is space for it.
        self.wait_for_space(0)?;
        let mut wal = self.wal.lock();
        // Check again under the lock: a sync that failed in the meantime must not be retried.
        self.check_not_poisoned()?;
        let journal_allowed = self.journal_allowed.load(Ordering::Relaxed);
        wal.sync(&self.db, journal_allowed).map_err(|error| self.poison_with(error))?;
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.record_synced(sequence);
        Ok(Sequence(sequence))
    }

    /// Overwrites the journal's copies of earlier writes. Returns the bytes written.
    pub fn erase_journal(&self) -> Result<u64, Error> {
        let mut wal = self.wal.lock();
        self.check_not_poisoned()?;
        wal.erase_journal(&self.db).map_err(|error| self.poison_with(error))
    }

    fn record_synced(&self, sequence: u64) {
        self.synced.fetch_max(sequence, Ordering::Relaxed);
        let raised = self.mark.lock().advance(sequence);
        if let Err(error) = raised {
            tracing::warn!(dir = %self.dir.display(), %error, "failed to write durable.mark");
        }
    }

    /// Returns the sum of a numeric RocksDB property over both column families.
    pub fn property_sum(&self, name: &properties::PropName) -> u64 {
        property::sum(&self.db, &Family::ALL.map(Family::name), name).unwrap_or(0)
    }

    fn stats(&self) -> EngineStats {
        let sum = |name| self.property_sum(name);
        let ticker = |t| self.db_options.get_ticker_count(t);
        EngineStats {
            disk_bytes: sum(properties::TOTAL_SST_FILES_SIZE) + wal::bytes(&self.dir),
            memory_bytes: sum(properties::CUR_SIZE_ALL_MEM_TABLES),
            cache_bytes: self.cache.get_usage() as u64,
            wal_bytes: self.wal_bytes.load(Ordering::Relaxed),
            compaction_bytes: ticker(Ticker::FlushWriteBytes) + ticker(Ticker::CompactWriteBytes),
            syncs: self.syncs.load(Ordering::Relaxed),
            repaired_pages: self.parity.repaired_pages(),
            cold_reads: self.cold.stats(),
            // If the free space is unknown, report it as unlimited, so that the disk does not
            // appear full.
            free_bytes: self.reserve.free().unwrap_or(u64::MAX),
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if self.poison.get().is_some() {
            return;
        }
        let sequence = self.db.latest_sequence_number();
        match self.wal.get_mut().close(&self.db) {
            Ok(()) => {
                self.record_synced(sequence);
                // Ignore errors: the file then keeps an older synced sequence number, which is
                // safe.
                let _ = self.mark.lock().sync();
            }
            Err(error) => {
                tracing::warn!(dir = %self.dir.display(), %error, "final sync on close failed");
            }
        }
    }
}

impl View for Store {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        view::get(self, family, key, ReadOptions::default)
    }

    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error> {
        view::scan(self, family, &range, order, limit, ReadOptions::default)
    }
}

impl View for RocksEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.store.get(family, key)
    }

    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error> {
        self.store.scan(family, range, order, limit)
    }
}

impl Engine for RocksEngine {
    fn write(&self, batch: WriteBatch) -> Result<Sequence, Error> {
        self.store.write(batch)
    }

    fn sync(&self) -> BoxFuture<'_, Result<Sequence, Error>> {
        Box::pin(async { kontiki_storage::blocking::run(|| self.store.sync()) })
    }

    fn snapshot(&self) -> Arc<dyn View> {
        Arc::new(Snapshot::new(Arc::clone(&self.store)))
    }

    fn poison_reason(&self) -> Option<String> {
        self.store.poison.get().cloned()
    }

    fn stats(&self) -> EngineStats {
        self.store.stats()
    }

    fn file_bytes(&self, family: Family, range: &KeyRange) -> u64 {
        self.store.file_bytes(family, range)
    }

    fn maintain_reserve(&self) -> u64 {
        // A sync in progress closes the file itself if it is obsolete.
        if let Some(mut wal) = self.store.wal.try_lock() {
            wal.release_file();
        }
        let Ok(free) = self.store.reserve.maintain() else { return u64::MAX };
        self.store.adapt_to_free_space(free);
        free
    }

    fn allow_journal(&self) {
        self.store.journal_allowed.store(true, Ordering::Relaxed);
    }

    fn allow_salvage(&self, condition: SalvageCondition) {
        self.store.allow_salvage(condition);
    }

    fn erase(&self, request: RowsRequest) -> Option<Outcome> {
        self.store.erasure.poll(request)
    }

    fn into_view(self: Arc<Self>) -> Arc<dyn View> {
        self
    }
}
