//! Fault injection for the in-memory disk.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use rustix::io::Errno;

use super::Disk;
use super::files::Survivors;
use crate::engine::{Family, KeyRange};
use crate::error::Error;
use crate::id::SegmentId;
use crate::payload::PayloadLocation;

/// The part of a simulated disk that a fault affects: the key-value rows or the payload segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Device {
    /// The key-value store.
    Rows,
    /// The payload segments.
    Payloads,
}

/// How many unsynced writes survive a simulated crash. The oldest ones survive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CrashRetention {
    /// Number of unsynced write batches to the key-value store that survive.
    pub writes: usize,
    /// Number of unsynced appends to the payload store that survive.
    pub appends: usize,
}

impl CrashRetention {
    /// Only synced data survives, as in a worst-case power cut.
    pub const SYNCED: Self = Self { writes: 0, appends: 0 };
    /// All writes survive, as when only the process dies. Those to files stay unsynced.
    pub const ALL: Self = Self { writes: usize::MAX, appends: usize::MAX };
}

/// The error returned by a read from a simulated bad sector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadError {
    /// The read fails with [`Error::unreadable`], as it does on a real disk.
    Unreadable,
    /// The read fails with [`Error::io`], so the bad sector is not treated as corruption. Used as a
    /// deliberate bug in the simulation.
    Io,
}

impl ReadError {
    pub(super) fn error(self, what: String) -> Error {
        Error::unreadable(what, self.errno().into())
    }

    fn errno(self) -> Errno {
        match self {
            Self::Unreadable => Errno::IO,
            Self::Io => Errno::NOMEM,
        }
    }
}

/// The simulated cost of reading payloads. By default, all are cached.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadLatency {
    /// Duration of a read from the disk, on Tokio's clock.
    pub delay: Duration,
    /// Percentage of the payloads that are never cached.
    pub miss_percent: u8,
    /// Selects those payloads.
    pub seed: u64,
}

impl ReadLatency {
    pub(super) fn is_cold(&self, segment: SegmentId, offset: u64) -> bool {
        mix(mix(self.seed ^ segment.0) ^ offset) % 100 < self.miss_percent.into()
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct FaultSettings {
    pub fail_sync: bool,
    pub full: bool,
    pub skip_sync: bool,
    pub stalled: bool,
    pub delay: Duration,
}

/// Injects faults into a disk. Clones refer to the same disk. Fault settings persist across
/// crashes.
#[derive(Debug, Clone)]
pub struct Faults {
    disk: Disk,
}

impl Faults {
    pub(super) fn new(disk: Disk) -> Self {
        Self { disk }
    }

    fn configure(&self, device: Device, change: impl FnOnce(&mut FaultSettings)) {
        match device {
            Device::Rows => change(&mut self.disk.rows.lock().status.fault_settings),
            Device::Payloads => change(&mut self.disk.files.lock().status.fault_settings),
        }
    }

    /// Simulates a machine crash. Synced data survives, plus the unsynced writes that `keep`
    /// specifies. Existing handles then fail.
    pub fn crash(&self, keep: CrashRetention) {
        self.disk.rows.lock().crash(keep.writes);
        match keep.appends {
            usize::MAX => drop(self.disk.files.lock().end_process()),
            count => self.disk.files.lock().lose_power(Survivors::Oldest(count)),
        }
    }

    /// Simulates a power loss. The `seed` chooses how many unsynced writes of rows survive, which
    /// is returned, and which unsynced sectors and directory entries.
    pub fn crash_seeded(&self, seed: u64) -> usize {
        let mut rows = self.disk.rows.lock();
        let writes = (mix(seed) % (rows.unsynced() as u64 + 1)) as usize;
        rows.crash(writes);
        self.disk.files.lock().lose_power(Survivors::Seeded(mix(seed)));
        writes
    }

    /// Simulates a power loss in which the last write of rows is lost and the last write to a file
    /// is torn, unless they are synced. All earlier writes survive.
    pub fn crash_in_write(&self) {
        let mut rows = self.disk.rows.lock();
        let writes = rows.unsynced().saturating_sub(1);
        rows.crash(writes);
        self.disk.files.lock().lose_power(Survivors::AllButLast);
    }

    /// Returns the number of unsynced writes and appends.
    pub fn unsynced(&self) -> CrashRetention {
        CrashRetention {
            writes: self.disk.rows.lock().unsynced(),
            appends: self.disk.files.lock().unsynced_appends().count(),
        }
    }

    /// Makes the next sync fail, and drop the unsynced data: that of all rows, or of one file.
    pub fn fail_next_sync(&self, device: Device) {
        self.configure(device, |settings| settings.fail_sync = true);
    }

    /// Cancels [`fail_next_sync`](Self::fail_next_sync) if no sync has failed yet.
    pub fn cancel_sync_failure(&self, device: Device) {
        self.configure(device, |settings| settings.fail_sync = false);
    }

    /// Limits the total size of the files, in bytes. Rows take no space.
    pub fn set_capacity(&self, capacity: Option<u64>) {
        self.disk.files.lock().capacity = capacity;
    }

    /// Returns how often rare events have happened to the files, by name.
    pub fn file_events(&self) -> BTreeMap<&'static str, u64> {
        self.disk.files.lock().events.clone()
    }

    /// Sets whether the disk is full. Payload appends then fail; row writes still succeed, because
    /// real storage reserves space for them.
    pub fn set_full(&self, device: Device, full: bool) {
        self.configure(device, |settings| settings.full = full);
    }

    /// Sets whether syncs report success without making anything durable.
    pub fn set_lying_sync(&self, device: Device, skip_sync: bool) {
        self.configure(device, |settings| settings.skip_sync = skip_sync);
    }

    /// Delays each sync by `delay`, measured on Tokio's clock.
    pub fn set_sync_delay(&self, device: Device, delay: Duration) {
        self.configure(device, |settings| settings.delay = delay);
    }

    /// Sets the latency of payload reads.
    pub fn set_read_latency(&self, latency: ReadLatency) {
        self.disk.files.lock().latency = latency;
    }

    /// Returns the number of asynchronous reads that have been delayed. Neighbors share a read.
    pub fn cold_reads(&self) -> u64 {
        self.disk.files.lock().cold_reads
    }

    /// Returns and resets the time that synchronous reads outside
    /// [`blocking::run`](crate::blocking::run) would have waited for the disk.
    pub fn take_blocked(&self) -> Duration {
        std::mem::take(&mut self.disk.files.lock().blocked)
    }

    /// Sets whether syncs hang. Pending syncs complete when the stall is cleared.
    pub fn set_stalled(&self, device: Device, stalled: bool) {
        self.configure(device, |settings| settings.stalled = stalled);
    }

    /// Puts a row on a bad sector: reads of it fail until it is written again.
    pub fn fail_row_reads(&self, family: Family, key: &[u8], error: ReadError) {
        self.disk.rows.lock().corrupt(family, Bytes::copy_from_slice(key), Some(error));
    }

    /// Puts a stored payload on a bad sector. Returns false if it is missing or empty.
    pub fn fail_payload_reads(&self, location: PayloadLocation, error: ReadError) -> bool {
        self.disk.files.lock().damage(location, Some(error.errno()))
    }

    /// Corrupts a row: reads of it fail until it is written again.
    pub fn corrupt_row(&self, family: Family, key: &[u8]) {
        self.disk.rows.lock().corrupt(family, Bytes::copy_from_slice(key), None);
    }

    /// Returns all keys of a column family in order, for choosing a row to corrupt.
    pub fn row_keys(&self, family: Family) -> Vec<Bytes> {
        let all = KeyRange::new(Vec::new(), vec![0xff; 64]);
        self.disk.rows.lock().keys(family, &all)
    }

    /// Returns the locations of all stored payloads in order, for choosing one to corrupt.
    pub fn payload_locations(&self) -> Vec<PayloadLocation> {
        self.disk.files.lock().locations()
    }

    /// Flips a bit of a stored payload. Returns false if the payload is missing or empty.
    pub fn corrupt_payload(&self, location: PayloadLocation) -> bool {
        self.disk.files.lock().damage(location, None)
    }
}

/// Spreads a number over all 64 bits (the finalizer of SplitMix64).
pub(super) fn mix(seed: u64) -> u64 {
    let mut z = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests;
