//! Payload segments on disk.
//!
//! A directory of append-only [files](format). All shards append to the newest segment, with one
//! vectored write per call. A full segment is sealed, and changes only when unused payloads are
//! erased. Reads open files on demand and verify checksums.
//!
//! After a failed write or sync, all writes fail until the directory is reopened: the kernel may
//! have dropped the unwritten pages, and would report success on a retry.

mod cache;
mod directory;
mod erase;
pub(crate) mod format;
mod loader;
mod options;
mod os;
mod reader;
mod recovery;
mod release;
pub(crate) mod system;
mod table;
mod writer;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kontiki_encryption::Key;
use kontiki_lock::Mutex;

pub use self::options::Options;
pub use self::os::create_private_dir;
pub use self::reader::SegmentReader;

use self::cache::Evictions;
use self::directory::Directory;
use self::loader::Loader;
use self::os::OsDirectory;
use self::release::Releaser;
use self::system::{FileSystem, Mode};
use self::table::SegmentTable;
use self::writer::Writer;
use crate::error::Error;
use crate::id::{SegmentId, ShardId};
use crate::journaled::AppendedPayload;
use crate::mutant::{self, Mutant};
use crate::payload::{
    PayloadLocation, PayloadStats, Payloads, PinBarrier, SegmentInfo, SegmentPin,
};
use crate::pins::Pins;

/// A payload store backed by the segment files in one directory.
#[derive(Debug)]
pub struct Files {
    directory: Arc<Directory>,
    options: Options,
    table: Arc<SegmentTable>,
    loader: Arc<Loader>,
    pins: Arc<Pins>,
    releaser: Releaser,
    evictions: Evictions,
    writer: Mutex<Writer>,
    /// Allows only one sync at a time. Otherwise a second sync could find nothing left to do, and
    /// return while the first is still flushing.
    syncing: Mutex<()>,
    poison: OnceLock<String>,
    /// The segments of earlier processes in which this one has not erased anything yet.
    inherited: Mutex<BTreeSet<SegmentId>>,
    appended_bytes: AtomicU64,
    syncs: AtomicU64,
}

impl Files {
    /// Opens the segment files in a directory, creating it if it is missing. Appends go to a new
    /// segment, never to an existing one. If the disk is full, that segment is created at the next
    /// append. With a `key`, all payloads are encrypted.
    ///
    /// # Errors
    /// I/O fails, the directory is already open, or the options are invalid. A corrupt segment does
    /// not fail the open, only reads from it.
    pub fn open(directory: &Path, options: Options, key: Option<Key>) -> Result<Self, Error> {
        Self::restore(directory, options, key, &[])
    }

    /// Like [`open`](Self::open), but first makes the [journaled](crate::journaled::read) payloads
    /// durable in their segments.
    ///
    /// # Errors
    /// As for `open`, or the disk has no space for those payloads. The call can be repeated.
    pub fn restore(
        directory: &Path,
        options: Options,
        key: Option<Key>,
        journaled: &[AppendedPayload],
    ) -> Result<Self, Error> {
        Self::restore_on(|| OsDirectory::lock(directory), directory, options, key, journaled)
    }

    /// Like [`restore`](Self::restore), on the file system that `open` returns. `path` names it in
    /// errors.
    pub(crate) fn restore_on<F: FileSystem + 'static>(
        open: impl FnOnce() -> Result<F, Error>,
        path: &Path,
        options: Options,
        key: Option<Key>,
        journaled: &[AppendedPayload],
    ) -> Result<Self, Error> {
        let invalid = |e| std::io::Error::new(std::io::ErrorKind::InvalidInput, e);
        options.validate().map_err(|e| Error::io("validating options", invalid(e)))?;
        let directory = Directory::new(Box::new(open()?), path, options.free_bytes_min, key);
        Self::recover(directory, options, journaled)
    }

    fn recover(
        directory: Directory,
        options: Options,
        journaled: &[AppendedPayload],
    ) -> Result<Self, Error> {
        recovery::restore(&directory, journaled)?;
        let ids = directory.list()?;
        let last = ids.last().copied().unwrap_or_default();
        let mut found = Vec::with_capacity(ids.len());
        for id in &ids {
            found.extend(recovery::recover(&directory, *id, journaled)?);
        }
        let table = SegmentTable::new(found, options.open_files_max);
        let mut writer = Writer::new(last);
        match writer.start_segment(&directory, &table, &options, 0) {
            Ok(()) => {
                directory.sync()?;
                writer.take_directory_dirty();
            }
            Err(error) if error.is_full() => {
                tracing::warn!(%error, "disk is full; not creating a new segment yet");
            }
            Err(error) => return Err(error),
        }
        let releaser = match directory.system.simulated() {
            Some(_) => Releaser::default(),
            None => Releaser::start().map_err(|e| Error::io("starting the release thread", e))?,
        };
        let (directory, table) = (Arc::new(directory), Arc::new(table));
        Ok(Self {
            loader: Loader::new(Arc::clone(&directory), Arc::clone(&table)),
            directory,
            options,
            table,
            pins: Arc::default(),
            releaser,
            evictions: Evictions::default(),
            writer: Mutex::new(writer),
            syncing: Mutex::new(()),
            poison: OnceLock::new(),
            inherited: Mutex::new(ids.into_iter().collect()),
            appended_bytes: AtomicU64::new(0),
            syncs: AtomicU64::new(0),
        })
    }

    /// Like [`read`](Payloads::read), but a failure has no effect on the store, and the read is not
    /// measured.
    pub fn peek(&self, at: PayloadLocation) -> Result<Bytes, Error> {
        self.loader.read_blocking(at)
    }

    fn check_not_poisoned(&self) -> Result<(), Error> {
        match self.poison.get() {
            Some(reason) => Err(Error::Poisoned(reason.clone())),
            None => Ok(()),
        }
    }

    fn poison_with(&self, error: Error) -> Error {
        if !error.is_full() {
            // `set` fails if an earlier write error is already recorded; keep that one.
            let _ = self.poison.set(error.to_string());
        }
        error
    }

    fn sync_blocking(&self) -> Result<(), Error> {
        let _guard = self.syncing.lock();
        self.check_not_poisoned()?;
        let unsynced = self.writer.lock().take_unsynced();
        if unsynced.files.is_empty() {
            return Ok(());
        }
        self.syncs.fetch_add(1, Ordering::Relaxed);
        for (id, file) in &unsynced.files {
            let retry = |e| if mutant::is(Mutant::RetryFailedSync) { file.sync() } else { Err(e) };
            file.sync().or_else(retry).map_err(|e| {
                let op = format!("syncing {}", self.directory.path(*id).display());
                self.poison_with(Error::io(op, e.into()))
            })?;
        }
        if unsynced.directory && !mutant::is(Mutant::SkipDirectorySync) {
            self.directory.sync().map_err(|error| self.poison_with(error))?;
        }
        Ok(())
    }

    fn frame_bytes(&self, length: usize) -> u64 {
        format::frame_bytes(length, self.directory.is_encrypted())
    }

    fn read_failed(&self, at: PayloadLocation, error: &Error) {
        // The segment file may be damaged, so write new data to a new file.
        if error.is_unreadable() && self.table.mark_unreadable(at.segment) {
            crate::blocking::run(|| self.writer.lock().end_segment());
        }
    }

    fn remove_blocking(&self, id: SegmentId) -> Result<bool, Error> {
        self.check_not_poisoned()?;
        let is_paced = self.options.segment_bytes > release::STEP_BYTES
            && self.directory.space().is_ok_and(|(free, total)| {
                release::has_room(free.saturating_sub(self.options.free_bytes_min), total)
            });
        if is_paced && self.releaser.is_full() {
            return Ok(false);
        }
        // Every reader takes a pin, so the I/O below must not run under the lock of the pins.
        let segment = self.pins.unless_pinned(id, || self.table.take(id)).flatten();
        let Some(segment) = segment else { return Ok(false) };
        let file = is_paced.then(|| self.directory.system.open(id, Mode::Write).ok()).flatten();
        // Make the newest segment file durable before removing this one. If a crash lost both, the
        // removed segment's id could be reused.
        // A concurrent sync must not return before this one has finished.
        let syncing = self.syncing.lock();
        let removed = if self.writer.lock().take_directory_dirty() {
            self.directory.sync().map_err(|error| self.poison_with(error))
        } else {
            Ok(())
        };
        drop(syncing);
        if let Err(error) = removed.and_then(|()| self.directory.remove(id)) {
            self.table.reinsert(id, segment);
            return Err(error);
        }
        if let Some(file) = file {
            self.releaser.release(file);
        }
        Ok(true)
    }
}

impl Payloads for Files {
    fn append(&self, shard: ShardId, payloads: &[Bytes]) -> Result<Vec<PayloadLocation>, Error> {
        // A payload's end offset in its segment file must fit in 32 bits, and it may start up to 1
        // GiB into the file.
        let limit = u64::from(u32::MAX) - (1 << 30);
        if let Some(large) = payloads.iter().find(|payload| payload.len() as u64 > limit) {
            return Err(Error::TooLarge { what: "payload", size: large.len() as u64, limit });
        }
        let payloads: Vec<_> =
            payloads.iter().map(|payload| (payload.clone(), crc32c::crc32c(payload))).collect();
        let bytes = payloads.iter().map(|(payload, _)| self.frame_bytes(payload.len())).sum();
        let mut writer = self.writer.lock();
        self.check_not_poisoned()?;
        let appended = writer.append(&self.directory, &self.table, &self.options, shard, &payloads);
        let locations = appended.map_err(|error| self.poison_with(error))?;
        self.appended_bytes.fetch_add(bytes, Ordering::Relaxed);
        if let Some(disk) = self.directory.system.simulated() {
            disk.record_payloads(&locations);
        }
        Ok(locations)
    }

    fn sync(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async {
            let Some(disk) = self.directory.system.simulated() else {
                return crate::blocking::run(|| self.sync_blocking());
            };
            disk.run_sync(&|| self.sync_blocking()).await
        })
    }

    fn read(&self, at: PayloadLocation) -> Result<Bytes, Error> {
        let read_cold = || {
            if let Some(disk) = self.directory.system.simulated() {
                disk.record_blocking_read();
            }
            self.loader.cold.run(|| self.loader.read_blocking(at))
        };
        self.loader
            .read_cached(at)
            .map_or_else(read_cold, Ok)
            .inspect_err(|error| self.read_failed(at, error))
    }

    fn read_cached(&self, at: PayloadLocation) -> Option<Bytes> {
        if mutant::is(Mutant::ReadOnRuntime) {
            return self.read(at).ok();
        }
        self.loader.read_cached(at)
    }

    fn load(&self, locations: Vec<PayloadLocation>) -> BoxFuture<'_, Vec<Result<Bytes, Error>>> {
        Box::pin(async move {
            let results = self.loader.load(&locations).await;
            for (at, result) in locations.into_iter().zip(&results) {
                if let Err(error) = result {
                    self.read_failed(at, error);
                }
            }
            results
        })
    }

    fn uncache(&self, locations: &[PayloadLocation]) {
        let ranges = self.evictions.add(locations, self.directory.is_encrypted());
        if !ranges.is_empty() {
            crate::blocking::run(|| cache::evict(&self.directory, &ranges));
        }
    }

    fn pin(&self) -> SegmentPin {
        self.pins.pin(|| self.table.newest())
    }

    fn pin_barrier(&self) -> PinBarrier {
        self.pins.barrier()
    }

    fn erase(&self, segment: SegmentId, end: u64, live: &[PayloadLocation]) -> Result<u64, Error> {
        crate::blocking::run(|| self.erase_blocking(segment, end, live))
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        self.table.infos()
    }

    fn remove(&self, segment: SegmentId) -> Result<bool, Error> {
        crate::blocking::run(|| self.remove_blocking(segment))
    }

    fn poison_reason(&self) -> Option<String> {
        self.poison.get().cloned()
    }

    fn stats(&self) -> PayloadStats {
        let (segments, disk_bytes) = self.table.size();
        // If querying the disk space fails, report unlimited space, so that the disk does not look
        // full.
        let (free_bytes, total_bytes) = self.directory.space().unwrap_or((u64::MAX, u64::MAX));
        PayloadStats {
            segments,
            disk_bytes,
            appended_bytes: self.appended_bytes.load(Ordering::Relaxed),
            syncs: self.syncs.load(Ordering::Relaxed),
            cold_reads: self.loader.cold.stats(),
            free_bytes,
            total_bytes,
        }
    }
}

#[cfg(test)]
mod tests;
