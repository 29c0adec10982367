//! Erases deleted and overwritten rows from all files of the store, in steps.
//!
//! A flush removes the WAL files, and the journal is overwritten. Each SST file that may hold a
//! change up to the requested write is then compacted into the last level, where the change meets
//! the rows that it replaced. RocksDB resets the sequence numbers of the surviving rows to 0, so
//! the files themselves record the progress, across restarts, and settled files are left alone.

use bytes::Bytes;
use kontiki_lock::Mutex;
use kontiki_storage::Family;
use kontiki_storage::engine::Sequence;
use kontiki_storage::erasure::{Outcome, RowsRequest, SCANNED_BYTES_PER_COST};
use rocksdb::{LiveFile, properties};

use super::{COMPACTION_MARGIN_BYTES, Slice, compact, files, inputs, slices};
use crate::engine::Store;
use crate::manifest;

/// The current request for the background thread, and the outcome of the last one.
#[derive(Default)]
pub struct Requests(Mutex<RequestState>);

#[derive(Default)]
struct RequestState {
    current: Option<RowsRequest>,
    finished: Option<(Sequence, Outcome)>,
}

impl Requests {
    /// Returns the outcome of `request` if it has finished. Otherwise makes it the current one.
    pub fn poll(&self, request: RowsRequest) -> Option<Outcome> {
        let mut state = self.0.lock();
        let finished = state.finished.take().filter(|(upto, _)| *upto == request.upto);
        state.current = finished.is_none().then_some(request);
        finished.map(|(_, outcome)| outcome)
    }

    /// Returns the request that the thread should work on.
    pub fn current(&self) -> Option<RowsRequest> {
        self.0.lock().current
    }

    fn finish(&self, upto: Sequence, outcome: Outcome) {
        *self.0.lock() = RequestState { current: None, finished: Some((upto, outcome)) };
    }
}

#[derive(Debug, thiserror::Error)]
enum EraseError {
    #[error("{0} more bytes of free disk space are needed; free up space or enlarge the disk")]
    NoSpace(u64),
    #[error("RocksDB failed to compact file {0}")]
    NotCompacted(u64),
    #[error("RocksDB's list of files has an unknown format")]
    UnknownFormat,
    #[error("failed to replace the MANIFEST: {0}")]
    Manifest(String),
    #[error("failed to remove parity files: {0}")]
    Parity(#[from] std::io::Error),
    #[error(transparent)]
    Storage(#[from] kontiki_storage::Error),
    #[error(transparent)]
    Failed(#[from] rocksdb::Error),
}

/// An SST file, with the range of its sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Table {
    level: u64,
    number: u64,
    oldest: u64,
    newest: u64,
}

/// The progress of one request.
pub struct Job {
    upto: Sequence,
    /// The highest file number after the flush; `None` before it.
    flushed: Option<u64>,
    slices: Vec<(Family, Slice)>,
    /// Indexes of the slices that must be checked for corruption before the next compaction.
    unchecked: Vec<usize>,
    /// The file that the last compaction should have rewritten.
    compacted: Option<Table>,
    cost_bytes: u64,
}

/// Does one flush, check or compaction for `request`. Returns false if it must wait for a snapshot
/// instead, which keeps deleted rows alive.
pub fn step(store: &Store, request: RowsRequest, current: &mut Option<Job>) -> bool {
    let property = |name: &str| store.db.property_int_value(name).ok().flatten().unwrap_or(0);
    if property("rocksdb.num-snapshots") > 0
        && property("rocksdb.oldest-snapshot-sequence") < request.upto.0
    {
        return false;
    }
    let resumed = current.take().filter(|job| job.upto == request.upto);
    let mut job = resumed.unwrap_or_else(|| Job::new(request.upto));
    let spare_bytes = store.writable_bytes().saturating_sub(request.free_bytes_min);
    match job.advance(store, spare_bytes) {
        Ok(false) => *current = Some(job),
        result => {
            let failure = result.err().map(|error| error.to_string());
            store.erasure.finish(request.upto, Outcome { cost_bytes: job.cost_bytes, failure });
        }
    }
    true
}

impl Job {
    fn new(upto: Sequence) -> Self {
        let (slices, unchecked) = (Vec::new(), Vec::new());
        Self { upto, flushed: None, slices, unchecked, compacted: None, cost_bytes: 0 }
    }

    /// Returns whether the job has finished.
    fn advance(&mut self, store: &Store, spare_bytes: u64) -> Result<bool, EraseError> {
        require(store.flush_bytes(), spare_bytes)?;
        let Some(flushed) = self.flushed else { return self.flush(store).map(|()| false) };
        if let Some(index) = self.unchecked.pop() {
            let (family, slice) = &self.slices[index];
            self.cost_bytes += store.file_bytes(*family, &slice.range()) / SCANNED_BYTES_PER_COST;
            slice.checked.get_or_init(|| slice.check(store, *family)).clone()?;
            return Ok(false);
        }
        for family in Family::ALL {
            if let Some(table) = next_table(&tables(store, family)?, self.upto.0, flushed) {
                return self.push_down(store, family, table, spare_bytes).map(|()| false);
            }
        }
        manifest::replace(store).map_err(EraseError::Manifest)?;
        store.parity.remove_obsolete(&store.live_tables()?)?;
        Ok(true)
    }

    fn flush(&mut self, store: &Store) -> Result<(), EraseError> {
        self.cost_bytes += store.property_sum(properties::CUR_SIZE_ALL_MEM_TABLES);
        let mut flushed = 0;
        for family in Family::ALL {
            store.db.flush_cf(store.handle(family))?;
            flushed = tables(store, family)?.iter().map(|it| it.number).fold(flushed, u64::max);
            self.slices.extend(slices(store, family)?.into_iter().map(|slice| (family, slice)));
        }
        self.cost_bytes += store.erase_journal()?;
        self.flushed = Some(flushed);
        Ok(())
    }

    /// Compacts a file into the next level, once the inputs are known to be readable and to fit.
    fn push_down(
        &mut self,
        store: &Store,
        family: Family,
        table: Table,
        spare_bytes: u64,
    ) -> Result<(), EraseError> {
        // RocksDB's manual compaction reports no errors.
        if self.compacted == Some(table) {
            return Err(EraseError::NotCompacted(table.number));
        }
        let (files, name) = (files(store, family)?, format!("{:06}.sst", table.number));
        let is_table = |file: &&LiveFile| file.name.trim_start_matches('/') == name;
        let Some(file) = files.iter().find(is_table) else {
            // One of RocksDB's own compactions has taken the file meanwhile.
            self.compacted = Some(table);
            return Ok(());
        };
        // One key selects the whole file. Its full range would also select every file that lies
        // between its keys in the lower levels.
        let key = Bytes::from(file.start_key.clone().unwrap_or_default());
        let target = Slice { first: key.clone(), last: key, ..Slice::default() };
        let inputs = inputs(&files, &target);
        let bytes: u64 = inputs.iter().map(|file| file.size as u64).sum();
        require(bytes + COMPACTION_MARGIN_BYTES, spare_bytes)?;
        let reach = reach(&files, &target);
        for (index, (of, slice)) in self.slices.iter().enumerate() {
            let is_read = *of == family && slice.first <= reach.last && slice.last >= reach.first;
            if is_read && slice.checked.get().is_none() {
                self.unchecked.push(index);
            }
        }
        if self.unchecked.is_empty() {
            compact(store, family, &target);
            self.compacted = Some(table);
            self.cost_bytes += bytes;
        }
        Ok(())
    }
}

/// Returns the keys that a compaction of `target` may read. RocksDB compacts level by level, and
/// the file that it writes to one level may be as wide as all of its inputs.
fn reach(files: &[LiveFile], target: &Slice) -> Slice {
    let mut files: Vec<&LiveFile> = files.iter().collect();
    files.sort_by_key(|file| file.level);
    let (mut first, mut last) = (target.first.clone(), target.last.clone());
    for level in files.chunk_by(|a, b| a.level == b.level) {
        let above = Slice { first: first.clone(), last: last.clone(), ..Slice::default() };
        let is_touched = level.iter().any(|file| above.overlaps(file));
        for file in level.iter().filter(|it| above.overlaps(it) || (is_touched && it.level == 0)) {
            first = Ord::min(first, Bytes::from(file.start_key.clone().unwrap_or_default()));
            last = Ord::max(last, Bytes::from(file.end_key.clone().unwrap_or_default()));
        }
    }
    Slice { first, last, ..Slice::default() }
}

fn require(bytes: u64, spare_bytes: u64) -> Result<(), EraseError> {
    if bytes > spare_bytes { Err(EraseError::NoSpace(bytes - spare_bytes)) } else { Ok(()) }
}

/// Returns the file of the highest level that may hold a change up to `upto`.
fn next_table(tables: &[Table], upto: u64, flushed: u64) -> Option<Table> {
    let last_level = tables.iter().map(|table| table.level).max()?;
    let is_pending = |table: &&Table| {
        // A file that was compacted into the last level after the flush has only later changes
        // beside its settled rows. Compacting it again might never end on a busy node.
        let is_rewritten = table.level == last_level
            && table.number > flushed
            && table.oldest == 0
            && table.newest > upto;
        table.newest > 0 && table.oldest <= upto && !is_rewritten
    };
    tables.iter().filter(is_pending).min_by_key(|table| table.level).copied()
}

/// Lists a family's SST files. The `rocksdb` crate exposes their sequence numbers only as text.
fn tables(store: &Store, family: Family) -> Result<Vec<Table>, EraseError> {
    let text = store.db.property_value_cf(store.handle(family), properties::SSTABLES)?;
    text.as_deref().and_then(parse_tables).ok_or(EraseError::UnknownFormat)
}

/// Parses lines such as `--- level 6 --- version# 9 ---` and ` 17:4096[1 .. 124][KEY .. KEY](0)`.
fn parse_tables(text: &str) -> Option<Vec<Table>> {
    let (mut tables, mut level) = (Vec::new(), 0);
    for line in text.lines() {
        let digits = line.split(|c: char| !c.is_ascii_digit()).filter(|it| !it.is_empty());
        let mut numbers = digits.map(|it| it.parse::<u64>().ok());
        let mut next = || numbers.next().flatten();
        if line.starts_with("--- level ") {
            level = next()?;
        } else {
            let (number, _size, oldest, newest) = (next()?, next()?, next()?, next()?);
            tables.push(Table { level, number, oldest, newest });
        }
    }
    Some(tables)
}
