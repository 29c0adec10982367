//! Checks of a store before RocksDB opens it, and the thread that keeps their evidence durable.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kontiki_storage::Error;

use crate::inventory::Inventory;
use crate::mark::Mark;
use crate::sync_marker::SyncMarkers;
use crate::{journal, wal};

const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Restores the log from the journal, and raises the mark to the highest sequence that is known to
/// have been synced. RocksDB has to recover at least that.
pub fn prepare(dir: &Path, mark: &mut Mark, inventory: &mut Inventory) -> Result<(), Error> {
    let failed = |e| Error::io(format!("recovering {}", dir.display()), e);
    if mark.sequence() > 0 && wal::files(dir).next().is_none() {
        return Err(Error::corrupt(dir.display().to_string(), "its write-ahead log is missing"));
    }
    let copies = journal::read(dir, inventory.has_journal())?;
    journal::restore(dir, &copies)?;
    if let Some(markers) = SyncMarkers::of(dir)? {
        let synced = markers.scan_logs(dir)?.max(markers.highest_in(&copies));
        // RocksDB deletes the log with its markers, and a damaged store must stay refused.
        mark.raise(synced).and_then(|()| mark.sync()).map_err(failed)?;
    }
    inventory.set_journal(false).and_then(|()| journal::remove(dir)).map_err(failed)
}

/// Syncs the mark and refreshes the inventory periodically, so that no commit waits for them. The
/// thread ends when this is dropped.
pub struct BackgroundSync {
    stop: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl BackgroundSync {
    pub fn start(
        mark: File,
        inventory: Arc<Mutex<Inventory>>,
        period: Duration,
    ) -> io::Result<Self> {
        let (stop, stopped) = mpsc::sync_channel(1);
        let run = move || {
            let mut synced = [None; 2];
            while stopped.recv_timeout(period.max(INTERVAL_MIN)) == Err(RecvTimeoutError::Timeout) {
                let refreshed = inventory.lock().unwrap_or_else(PoisonError::into_inner).refresh();
                if let Err(error) = sync_if_changed(&mark, &mut synced).and(refreshed) {
                    tracing::warn!(%error, "updating durable.mark failed; retrying");
                }
            }
        };
        let thread = thread::Builder::new().name("mark-sync".to_owned()).spawn(run)?;
        Ok(Self { stop, thread: Some(thread) })
    }
}

/// An idle node leaves its disk alone.
fn sync_if_changed(mark: &File, synced: &mut [Option<u64>; 2]) -> io::Result<()> {
    let slots = crate::mark::slots(mark)?;
    if slots != *synced {
        mark.sync_data()?;
        *synced = slots;
    }
    Ok(())
}

impl Drop for BackgroundSync {
    fn drop(&mut self) {
        // Both fail only if the thread has panicked, which has been reported.
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
