//! Checks that run before RocksDB opens a store, and the thread that syncs the durability mark and
//! the inventory on which they rely.

use std::io;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kontiki_storage::Error;

use crate::inventory::Inventory;
use crate::mark::DurabilityMark;
use crate::sync_marker::SyncMarkers;
use crate::{journal, wal, wal_links};

const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// After this many consecutive failed syncs, the durability mark is too stale to detect lost
/// writes.
const FAILURES_MAX: u32 = 3;

/// Restores the WAL from the journal, and advances the durability mark to the highest sequence
/// number known to have been synced. RocksDB must recover at least up to that number.
pub fn prepare(
    dir: &Path,
    mark: &mut DurabilityMark,
    inventory: &mut Inventory,
) -> Result<(), Error> {
    let failed = |e| Error::io(format!("recovering {}", dir.display()), e);
    if mark.sequence() > 0 && wal::files(dir).next().is_none() {
        return Err(Error::corrupt(dir.display().to_string(), "write-ahead log is missing"));
    }
    let copies = journal::read(dir, inventory.has_journal())?;
    journal::restore(dir, &copies)?;
    if let Some(markers) = SyncMarkers::load(dir)? {
        let synced = markers.scan_logs(dir)?.max(markers.highest_in(&copies));
        // Persist the mark now: RocksDB deletes the WAL with its sync markers, and a corrupt store
        // must also fail to open next time.
        mark.advance(synced).and_then(|()| mark.sync()).map_err(failed)?;
    }
    wal_links::link(dir);
    inventory.set_journal(false).and_then(|()| journal::remove(dir)).map_err(failed)
}

/// Syncs the durability mark and refreshes the inventory periodically, so that no commit waits for
/// them. Dropping this value stops the thread.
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
                let refreshed = inventory.lock().unwrap_or_else(PoisonError::into_inner).refresh();
                let synced = DurabilityMark::sync_shared(&mark);
                failures = if synced.is_ok() { 0 } else { failures + 1 };
                if let Err(error) = &synced
                    && failures >= FAILURES_MAX
                {
                    // Only the first cause is recorded.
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
        // These fail only if the thread already exited with an error, which was reported.
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
