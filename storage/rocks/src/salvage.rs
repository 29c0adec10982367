//! Salvage: copies the readable rows of a store whose SST files are damaged beyond their parity.
//!
//! RocksDB cannot remove a damaged block, so the rows go to a new store. A key range in which any
//! file is damaged becomes a gap, because the other files may have outdated values for it.
//!
//! A running store that finds such damage writes a flag file and stops. Before it is opened again,
//! [`salvage_if_requested`] replaces it.

use std::cell::Cell;
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use kontiki_encryption::Key;
use kontiki_storage::engine::{Gap, KeyRange, SalvageCondition};
use kontiki_storage::{Engine as _, Error, Family, WriteBatch};
use rocksdb::{ErrorKind, ReadOptions};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::engine::{RocksEngine, Store};
use crate::options::Options;
use crate::overlay::Overlay;
use crate::parity::named_table;
use crate::view::read_error;

const FLAG_FILE: &str = "salvage.requested";

/// Records that a salvage was allowed. A starting node reads rows before it can learn that again.
const ALLOWED_FILE: &str = "salvage.allowed";

thread_local! {
    /// Whether this thread is evaluating the condition, which reads rows that may be damaged too.
    static IS_DECIDING: Cell<bool> = const { Cell::new(false) };
}

/// The subdirectory of the work directory that receives the new store.
const NEW_DIR: &str = "new";

/// The size of one write to the new store.
const BATCH_BYTES: usize = 1 << 20;

/// Disk space that must stay free. On a full disk, a write would wait instead of failing.
const FREE_BYTES_MIN: u64 = 128 << 20;

/// The precision with which the end of a gap is searched.
const KEY_BYTES: usize = 32;

/// Limits that search, which would not end if a file's index is damaged.
const SPLITS_MAX: usize = 100_000;

impl RocksEngine {
    /// Whether a salvage of this store was ever [allowed](kontiki_storage::Engine::allow_salvage).
    pub fn was_salvage_allowed(&self) -> bool {
        self.store.db.path().join(ALLOWED_FILE).exists()
    }
}

impl Store {
    pub fn allow_salvage(&self, condition: SalvageCondition) {
        let mut current = self.salvage.condition.lock();
        if current.replace(condition).is_none() {
            // Without the file, only damage that the next start finds at once is not salvaged.
            let _ = File::create(self.db.path().join(ALLOWED_FILE));
        }
    }

    /// Stops the store if `error` is a checksum error that a salvage may remove, and returns the
    /// error to report. Read errors never qualify: they may be transient, on all nodes at once.
    pub fn request_salvage(&self, error: Error) -> Error {
        if !matches!(error, Error::Corrupt { .. }) || named_table(&error.to_string()).is_none() {
            return error;
        }
        if IS_DECIDING.replace(true) {
            return error;
        }
        // Other threads wait for the decision, because they would otherwise report corruption.
        let condition = self.salvage.condition.lock();
        // A flag that exists already means that the salvage has failed.
        let flag = self.db.path().join(FLAG_FILE);
        if condition.is_some_and(|holds| !flag.exists() && holds(self))
            && File::create(&flag).is_ok()
        {
            let reason = || format!("{error}; the next start salvages the other rows");
            let _ = self.poison.set(self.salvage.reason.get_or_init(reason).clone());
        }
        IS_DECIDING.set(false);
        self.salvage.reason.get().map_or(error, |reason| Error::Poisoned(reason.clone()))
    }
}

/// A new store with the readable rows of a damaged one.
pub struct Salvage {
    /// An overlay of the damaged store. Point reads may succeed in it even within a gap.
    pub source: Overlay,
    /// The new store.
    pub engine: Arc<RocksEngine>,
    /// The key ranges whose rows the new store lacks, in order.
    pub gaps: Vec<Gap>,
}

impl Salvage {
    /// Creates the directory `work`, and in it the new store. Does not change the store in `dir`.
    ///
    /// # Errors
    /// The store cannot be opened, a read fails with an I/O error, or disk space is lacking.
    pub fn run(dir: &Path, work: &Path, key: Option<&Key>) -> Result<Self, Error> {
        fs::create_dir(work).map_err(|e| Error::io(format!("creating {}", work.display()), e))?;
        let source = Overlay::open(dir, &work.join("source"), key)?;
        let options = Options { journal_bytes: 0, free_bytes_min: 0, ..Options::default() };
        let engine = RocksEngine::open(&work.join(NEW_DIR), options, key)?;
        let mut gaps = Vec::new();
        for family in Family::ALL {
            let ranges = copy_family(&source.engine.store, &engine.store, family)?;
            gaps.extend(ranges.into_iter().map(|range| Gap { family, range }));
        }
        Ok(Self { source, engine, gaps })
    }
}

/// Copies the readable rows, and returns the other key ranges. An iterator cannot pass a damaged
/// block, so the rest of its range is halved until each part is readable or within one block.
fn copy_family(from: &Store, to: &Store, family: Family) -> Result<Vec<KeyRange>, Error> {
    let (mut pending, mut splits) = (VecDeque::from([KeyRange::prefix(&[])]), 0);
    let mut failed = Vec::new();
    while let Some(range) = pending.pop_front() {
        let Some(rest) = copy_range(from, to, family, range)? else { continue };
        match midpoint(&rest) {
            Some(middle) if splits < SPLITS_MAX && from.file_bytes(family, &rest) > 0 => {
                splits += 1;
                pending.push_back(rest.before(&middle));
                pending.push_back(KeyRange::new(middle, rest.end));
            }
            Some(_) | None => failed.push(rest),
        }
    }
    failed.sort_by(|a, b| a.start.cmp(&b.start));
    let mut gaps: Vec<KeyRange> = Vec::new();
    for range in failed {
        match gaps.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            Some(_) | None => gaps.push(range),
        }
    }
    Ok(gaps)
}

/// Copies rows up to the first damaged block, and returns the rest of the range if there is one.
fn copy_range(
    from: &Store,
    to: &Store,
    family: Family,
    range: KeyRange,
) -> Result<Option<KeyRange>, Error> {
    let mut read = ReadOptions::default();
    read.set_iterate_upper_bound(range.end.as_ref());
    let mut rows = from.db.raw_iterator_cf_opt(from.handle(family), read);
    rows.seek(&range.start);
    let (mut batch, mut last) = (WriteBatch::new(), None);
    while let Some((key, value)) = rows.item() {
        let key = Bytes::copy_from_slice(key);
        batch.put(family, key.clone(), Bytes::copy_from_slice(value));
        last = Some(key);
        if batch.bytes() >= BATCH_BYTES {
            write(to, std::mem::take(&mut batch))?;
        }
        rows.next();
    }
    if !batch.is_empty() {
        write(to, batch)?;
    }
    match rows.status() {
        Ok(()) => Ok(None),
        Err(error) if error.kind() == ErrorKind::Corruption => {
            let rest = last.map(|key| range.after(&key)).unwrap_or(range);
            Ok(Some(rest).filter(|rest| !rest.is_empty()))
        }
        Err(error) => Err(read_error("salvage", family, &error)),
    }
}

fn write(to: &Store, batch: WriteBatch) -> Result<(), Error> {
    let free = to.writable_bytes();
    if free < FREE_BYTES_MIN {
        return Err(Error::Full { op: "salvaging rows", free, limit: FREE_BYTES_MIN });
    }
    to.write(batch).map(drop)
}

/// Returns the key halfway through a range, with keys read as binary fractions.
fn midpoint(range: &KeyRange) -> Option<Bytes> {
    let digit = |key: &Bytes, at: usize| u16::from(key.get(at).copied().unwrap_or(0));
    let (mut middle, mut carry) = ([0_u8; KEY_BYTES], 0_u16);
    for (at, byte) in middle.iter_mut().enumerate().rev() {
        let sum = digit(&range.start, at) + digit(&range.end, at) + carry;
        (*byte, carry) = (sum.to_le_bytes()[0], sum >> 8);
    }
    for byte in &mut middle {
        let value = (carry << 8) | u16::from(*byte);
        (*byte, carry) = ((value >> 1).to_le_bytes()[0], value & 1);
    }
    let middle = Bytes::copy_from_slice(&middle);
    (range.start < middle && middle < range.end).then_some(middle)
}

/// Replaces the closed store in `dir` with its readable rows, if it has stopped for that. `prepare`
/// must make the new store valid despite its gaps. If any step fails, the old store stays.
///
/// # Errors
/// Temporary files cannot be removed, or the replacement cannot be made durable.
pub fn salvage_if_requested(
    dir: &Path,
    key: Option<&Key>,
    prepare: impl FnOnce(&Salvage) -> Result<(), Error>,
) -> Result<(), Error> {
    // `dir` may be a link to another file system. If it is missing or unreadable, opening tells.
    let Ok(dir) = dir.canonicalize() else { return Ok(()) };
    let work = dir.with_added_extension("salvage");
    let failed = |error| Error::io(format!("salvaging {}", dir.display()), error);
    if dir.join(FLAG_FILE).exists() {
        remove_work(&work).map_err(failed)?;
        tracing::warn!(dir = %dir.display(), "an SST file is damaged; copying the readable rows");
        match replace(&dir, &work, key, prepare) {
            Ok(gaps) => tracing::warn!(gaps, "salvaged the readable rows; check the disk"),
            Err(error) => tracing::error!(%error, "cannot salvage the rows; keeping the old files"),
        }
    }
    remove_work(&work).map_err(failed)
}

/// Returns the number of gaps.
fn replace(
    dir: &Path,
    work: &Path,
    key: Option<&Key>,
    prepare: impl FnOnce(&Salvage) -> Result<(), Error>,
) -> Result<usize, Error> {
    let salvage = Salvage::run(dir, work, key)?;
    if let Some(lost_writes) = &salvage.source.damage {
        return Err(lost_writes.clone());
    }
    prepare(&salvage)?;
    salvage.engine.sync().now_or_never().expect("a sync blocks instead of waiting")?;
    let (gaps, new) = (salvage.gaps.len(), work.join(NEW_DIR));
    drop(salvage);
    let failed = |error: io::Error| Error::io(format!("replacing {}", dir.display()), error);
    File::create(new.join(ALLOWED_FILE)).map_err(failed)?;
    File::open(&new).and_then(|it| it.sync_all()).map_err(failed)?;
    // The exchange is atomic, so `dir` is a complete store after a crash at any point.
    renameat_with(CWD, &new, CWD, dir, RenameFlags::EXCHANGE).map_err(|e| failed(e.into()))?;
    Ok(gaps)
}

/// Removes the work directory, after making an exchange durable: it may hold the old store.
fn remove_work(work: &Path) -> io::Result<()> {
    if !work.exists() {
        return Ok(());
    }
    for dir in work.ancestors().take(2) {
        File::open(dir)?.sync_all()?;
    }
    fs::remove_dir_all(work)
}

#[cfg(test)]
mod tests;
