//! Detects lost data before RocksDB opens a store. For this, a background thread saves the highest
//! synced sequence number and the list of files that must exist.

use std::io;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kontiki_encryption::Key;
use kontiki_storage::Error;
use parking_lot::Mutex;

use crate::inventory::Inventory;
use crate::mark::DurabilityMark;
use crate::sync_marker::SyncMarkers;
use crate::{encryption, journal, wal, wal_links};

const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// After this many consecutive failures to persist the highest synced sequence number, the store
/// stops: it could no longer detect lost writes.
const FAILURES_MAX: u32 = 3;

/// Prepares a store for opening. Restores the end of the WAL from the journal file, and saves in
/// `mark` the highest synced sequence number, which RocksDB must then recover.
pub fn prepare(
    dir: &Path,
    key: Option<&Key>,
    mark: &mut DurabilityMark,
    inventory: &mut Inventory,
) -> Result<(), Error> {
    let failed = |e| Error::io(format!("recovering {}", dir.display()), e);
    if mark.sequence() > 0 && wal::files(dir).next().is_none() {
        return Err(Error::corrupt(dir.display().to_string(), "write-ahead log is missing"));
    }
    let copies = journal::read(dir, inventory.has_journal())?;
    encryption::truncate_torn_logs(dir, key).map_err(failed)?;
    journal::restore(dir, &copies)?;
    if let Some(markers) = SyncMarkers::load(dir, key)? {
        let synced = markers.scan_logs(dir, key)?.max(markers.scan_journal(dir, key, &copies)?);
        // Save the highest synced sequence number now, because RocksDB is about to delete the WAL
        // that it was read from. The next open needs it to detect lost writes.
        mark.advance(synced).and_then(|()| mark.sync()).map_err(failed)?;
    }
    wal_links::link(dir, key);
    inventory.set_journal(false).and_then(|()| journal::remove(dir)).map_err(failed)
}

/// A background thread that saves the data needed to detect lost writes: the highest synced
/// sequence number and the list of required files. Dropping this value stops the thread.
pub struct BackgroundSync {
    stop: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl BackgroundSync {
    pub fn start(
        mark: Arc<Mutex<DurabilityMark>>,
        inventory: Arc<Mutex<Inventory>>,
        poison: Arc<OnceLock<String>>,
        period: Duration,
    ) -> io::Result<Self> {
        let (stop, stopped) = mpsc::sync_channel(1);
        let run = move || {
            let mut failures = 0;
            while stopped.recv_timeout(period.max(INTERVAL_MIN)) == Err(RecvTimeoutError::Timeout) {
                let refreshed = inventory.lock().refresh();
                let synced = DurabilityMark::sync_shared(&mark);
                failures = if synced.is_ok() { 0 } else { failures + 1 };
                if let Err(error) = &synced
                    && failures >= FAILURES_MAX
                {
                    // `set` fails if an earlier fatal error is already recorded; keep that one.
                    let _ = poison.set(format!("repeatedly failed to sync durable.mark: {error}"));
                    return;
                }
                if let Err(error) = synced.and(refreshed) {
                    tracing::warn!(%error, "failed to update durable.mark; retrying");
                }
            }
        };
        let thread = thread::Builder::new().name("mark-sync".to_owned()).spawn(run)?;
        Ok(Self { stop, thread: Some(thread) })
    }
}

impl Drop for BackgroundSync {
    fn drop(&mut self) {
        // Ignore errors: they mean that the thread has already exited and reported its failure.
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
