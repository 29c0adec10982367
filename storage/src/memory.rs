//! A simulated [`Disk`] that loses and corrupts data on demand. It holds the rows of an in-memory
//! engine, and a file system for the [segment files](crate::files).
//!
//! The disk outlives its handles: after a [crash](Faults::crash), existing handles fail every call,
//! and newly opened ones see the surviving data. At most one engine and one payload store are in
//! use at a time; opening one makes older handles of the same kind stale. Nothing here is random or
//! depends on time, except for injected delays and stalls, and encryption.

mod engine;
mod faults;
mod files;
mod rows;

use std::sync::Arc;
use std::time::Duration;

use kontiki_lock::Mutex;

pub use engine::MemoryEngine;
pub use faults::{CrashRetention, Device, Faults, ReadError, ReadLatency};

use crate::error::Error;
use crate::files::{Files, Options};

/// Interval at which a stalled sync checks whether the stall has ended.
const STALL_POLL: Duration = Duration::from_millis(10);

/// The simulated disk of one node, which survives crashes. Clones refer to the same disk.
#[derive(Clone, Default)]
pub struct Disk {
    rows: Arc<Mutex<engine::RowsDevice>>,
    files: Arc<Mutex<files::FilesDevice>>,
}

impl Disk {
    /// Creates an empty disk without faults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty disk whose segment files are encrypted with a new key.
    pub fn encrypted() -> Self {
        let disk = Self::new();
        disk.files.lock().key = Some(kontiki_encryption::Key::generate());
        disk
    }

    /// Opens the segment files as a starting node does: restores the journaled payloads, recovers
    /// the segments, and starts a new one.
    pub fn open_files(&self, options: Options) -> Result<Arc<Files>, Error> {
        let journaled = crate::journaled::read(&self.view())?;
        let (epoch, key) = {
            let mut device = self.files.lock();
            device.has_reserve = true;
            (device.end_process(), device.key.clone())
        };
        let open = || Ok(files::DirectoryHandle { disk: self.clone(), epoch });
        let opened = Files::restore_on(open, "segments".as_ref(), options, key, &journaled);
        self.files.lock().has_reserve = false;
        opened.map(Arc::new)
    }

    /// Like [`open_files`](Self::open_files), with the default options.
    ///
    /// # Panics
    /// If an injected fault prevents it.
    pub fn open_payloads(&self) -> Arc<Files> {
        self.open_files(Options::default()).expect("no fault prevents opening the segments")
    }

    /// Returns a copy of this disk that contains only the synced data.
    pub fn copy(&self) -> Self {
        let (rows, files) = (self.rows.lock().clone(), self.files.lock().clone());
        let copy = Self { rows: Arc::new(Mutex::new(rows)), files: Arc::new(Mutex::new(files)) };
        copy.faults().crash(CrashRetention::SYNCED);
        copy
    }

    /// Returns the handle for injecting faults into this disk.
    pub fn faults(&self) -> Faults {
        Faults::new(self.clone())
    }

    /// Returns a view of the current rows, including unsynced ones. It is safe to use while a node
    /// has the disk open.
    pub fn view(&self) -> impl crate::engine::View + use<> {
        engine::DiskView(self.clone())
    }

    async fn wait_while_stalled(&self, device: Device) {
        let is_stalled = || match device {
            Device::Rows => self.rows.lock().status.fault_settings.stalled,
            Device::Payloads => self.files.lock().status.fault_settings.stalled,
        };
        while is_stalled() {
            tokio::time::sleep(STALL_POLL).await;
        }
    }
}

impl std::fmt::Debug for Disk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Disk").finish_non_exhaustive()
    }
}

/// State of one simulated storage device: which of its open handles is valid, and which faults are
/// injected.
#[derive(Debug, Clone, Default)]
struct DeviceStatus {
    /// Incremented whenever the simulated device is opened or crashes, which invalidates older
    /// handles.
    epoch: u64,
    /// The injected sync error, if any. It makes the simulated device unusable until it is
    /// reopened.
    poison: Option<String>,
    fault_settings: faults::FaultSettings,
    syncs: u64,
}

impl DeviceStatus {
    fn check_epoch(&self, epoch: u64) -> Result<(), Error> {
        if self.epoch == epoch { Ok(()) } else { Err(Error::Stopped) }
    }

    fn check_writable(&self, epoch: u64) -> Result<(), Error> {
        self.check_epoch(epoch)?;
        match &self.poison {
            Some(reason) => Err(Error::Poisoned(reason.clone())),
            None => Ok(()),
        }
    }

    fn free_bytes(&self) -> u64 {
        if self.fault_settings.full { 0 } else { u64::MAX }
    }

    /// Completes a simulated sync. Returns false if an injected fault makes the sync silently do
    /// nothing.
    fn finish_sync(&mut self, epoch: u64) -> Result<bool, Error> {
        self.check_writable(epoch)?;
        if std::mem::take(&mut self.fault_settings.fail_sync) {
            let error =
                Error::io("syncing in-memory rows", std::io::Error::other("injected sync failure"));
            self.poison = Some(error.to_string());
            return Err(error);
        }
        self.syncs += 1;
        Ok(!self.fault_settings.skip_sync)
    }

    /// Reopens the simulated device, which invalidates older handles. Returns the number that
    /// identifies the new handle, and whether a sync had failed.
    fn reopen(&mut self) -> (u64, bool) {
        self.epoch += 1;
        self.syncs = 0;
        (self.epoch, self.poison.take().is_some())
    }
}

#[cfg(test)]
mod tests;
