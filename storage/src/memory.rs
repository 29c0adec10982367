//! An in-memory engine and payload store, on a simulated [`Disk`] that loses and corrupts data on
//! demand.
//!
//! The disk outlives its handles: after a [crash](Faults::crash), existing handles fail every call,
//! and newly opened ones see the surviving data. At most one engine and one payload store are in
//! use at a time; opening one makes older handles of the same kind stale. Nothing here is random or
//! depends on time, except for injected delays and stalls.

mod engine;
mod faults;
mod payloads;
mod rows;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub use engine::MemoryEngine;
pub use faults::{CrashRetention, Device, Faults, ReadError, ReadLatency};
pub use payloads::{MemoryPayloads, Options};

use crate::error::Error;

/// Interval at which a stalled sync checks whether the stall has ended.
const STALL_POLL: Duration = Duration::from_millis(10);

/// The simulated disk of one node, which survives crashes. Clones refer to the same disk.
#[derive(Clone, Default)]
pub struct Disk {
    rows: Arc<Mutex<engine::RowsDevice>>,
    payloads: Arc<Mutex<payloads::PayloadsDevice>>,
}

impl Disk {
    /// Creates an empty disk without faults.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a copy of this disk that contains only the synced data.
    #[must_use]
    pub fn copy(&self) -> Self {
        let (rows, payloads) = (self.rows().clone(), self.payloads().clone());
        let copy = Self { rows: Arc::new(rows.into()), payloads: Arc::new(payloads.into()) };
        copy.faults().crash(CrashRetention::SYNCED);
        copy
    }

    /// Returns the handle for injecting faults into this disk.
    #[must_use]
    pub fn faults(&self) -> Faults {
        Faults::new(self.clone())
    }

    /// Returns a view of the current rows, including unsynced ones. It is safe to use while a node
    /// has the disk open.
    #[must_use]
    pub fn view(&self) -> impl crate::engine::View + use<> {
        engine::DiskView(self.clone())
    }

    async fn wait_while_stalled(&self, device: Device) {
        let is_stalled = || match device {
            Device::Rows => self.rows().status.fault_settings.stalled,
            Device::Payloads => self.payloads().status.fault_settings.stalled,
        };
        while is_stalled() {
            tokio::time::sleep(STALL_POLL).await;
        }
    }

    fn rows(&self) -> MutexGuard<'_, engine::RowsDevice> {
        self.rows.lock().expect("lock is not poisoned")
    }

    fn payloads(&self) -> MutexGuard<'_, payloads::PayloadsDevice> {
        self.payloads.lock().expect("lock is not poisoned")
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

    fn check_space(&self, op: &'static str) -> Result<(), Error> {
        if self.fault_settings.full { Err(Error::Full { op, free: 0, limit: 1 }) } else { Ok(()) }
    }

    fn free_bytes(&self) -> u64 {
        if self.fault_settings.full { 0 } else { u64::MAX }
    }

    /// Completes a simulated sync. Returns false if an injected fault makes the sync silently do
    /// nothing.
    fn finish_sync(&mut self, epoch: u64, device: &str) -> Result<bool, Error> {
        self.check_writable(epoch)?;
        if std::mem::take(&mut self.fault_settings.fail_sync) {
            let error = Error::io(
                format!("syncing in-memory {device}"),
                std::io::Error::other("injected sync failure"),
            );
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
