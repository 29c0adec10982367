//! The in-memory engine.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::rows::Rows;
use super::{Device, DeviceStatus, Disk, ReadError};
use crate::batch::{Op, WriteBatch};
use crate::engine::{Engine, EngineStats, Family, KeyRange, Order, Row, ScanLimit, Sequence, View};
use crate::error::Error;

/// The sequence number of a write and the keys that it changed.
type WrittenKeys = (u64, Vec<(Family, Bytes)>);

/// The key-value store on a simulated disk.
#[derive(Debug, Clone, Default)]
pub(super) struct RowsDevice {
    pub(super) status: DeviceStatus,
    log: Rows,
    state: Rows,
    /// Sequence number of the last write.
    written: u64,
    /// Sequence number of the last write that is guaranteed to survive a crash.
    durable: u64,
    /// The writes that are not synced yet, and may be lost in a crash.
    unsynced: VecDeque<WrittenKeys>,
    /// Keys with old versions. Those can be pruned once no snapshot reads them and no simulated
    /// crash can roll back to them.
    outdated: VecDeque<(u64, Family, Bytes)>,
    /// Number of open snapshots at each sequence number.
    snapshots: BTreeMap<u64, usize>,
    /// The rows that fail to read. The value is `Some` for a simulated bad sector, and `None` for a
    /// checksum mismatch.
    corrupt: BTreeMap<(Family, Bytes), Option<ReadError>>,
    written_bytes: u64,
}

impl RowsDevice {
    fn rows(&self, family: Family) -> &Rows {
        match family {
            Family::Log => &self.log,
            Family::State => &self.state,
        }
    }

    fn rows_mut(&mut self, family: Family) -> &mut Rows {
        match family {
            Family::Log => &mut self.log,
            Family::State => &mut self.state,
        }
    }

    pub(super) fn keys(&self, family: Family, range: &KeyRange) -> Vec<Bytes> {
        self.rows(family).keys(range)
    }

    pub(super) fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    pub(super) fn crash(&mut self, keep: usize) {
        self.status.reopen();
        self.discard_unsynced(keep);
    }

    fn discard_unsynced(&mut self, keep: usize) {
        while self.unsynced.len() > keep {
            let (sequence, keys) =
                self.unsynced.pop_back().expect("the loop condition checked the length");
            for (family, key) in keys {
                self.rows_mut(family).undo(&key, sequence - 1);
            }
            self.written = sequence - 1;
        }
        self.durable = self.written;
        self.unsynced.clear();
        self.snapshots.clear();
        let written = self.written;
        self.outdated.retain(|(sequence, ..)| *sequence <= written);
        self.prune_versions();
    }

    pub(super) fn corrupt(&mut self, family: Family, key: Bytes, error: Option<ReadError>) {
        self.corrupt.insert((family, key), error);
    }

    fn open(&mut self) -> u64 {
        let (epoch, lost) = self.status.reopen();
        if lost {
            self.discard_unsynced(0);
        }
        self.snapshots.clear();
        self.written_bytes = 0;
        epoch
    }

    fn set(&mut self, family: Family, key: Bytes, value: Option<Bytes>, keys: &mut WrittenKeys) {
        self.corrupt.remove(&(family, key.clone()));
        self.outdated.push_back((keys.0, family, key.clone()));
        keys.1.push((family, key.clone()));
        self.rows_mut(family).set(key, value, keys.0);
    }

    fn write(&mut self, batch: WriteBatch) -> Sequence {
        self.written += 1;
        self.written_bytes += batch.bytes() as u64;
        let mut written_keys: WrittenKeys = (self.written, Vec::with_capacity(batch.ops().len()));
        for op in batch.into_ops() {
            match op {
                Op::Put { family, key, value } => {
                    self.set(family, key, Some(value), &mut written_keys)
                }
                Op::Delete { family, key } => self.set(family, key, None, &mut written_keys),
                Op::DeleteRange { family, range } => {
                    for key in self.rows(family).keys(&range) {
                        self.set(family, key, None, &mut written_keys);
                    }
                }
            }
        }
        self.unsynced.push_back(written_keys);
        Sequence(self.written)
    }

    fn sync(&mut self, sequence: u64) {
        self.durable = self.durable.max(sequence);
        while self.unsynced.front().is_some_and(|(written, _)| *written <= sequence) {
            self.unsynced.pop_front();
        }
        self.prune_versions();
    }

    fn prune_versions(&mut self) {
        let oldest = self.snapshots.keys().next().copied().unwrap_or(u64::MAX);
        let horizon = oldest.min(self.durable);
        while self.outdated.front().is_some_and(|(sequence, ..)| *sequence <= horizon) {
            let (_, family, key) =
                self.outdated.pop_front().expect("the loop condition checked the front");
            self.rows_mut(family).prune(&key, horizon);
        }
    }

    fn check(&self, family: Family, key: &Bytes) -> Result<(), Error> {
        if !self.corrupt.is_empty()
            && let Some(error) = self.corrupt.get(&(family, key.clone()))
        {
            let what = format!("row {} in family {}", key.escape_ascii(), family.name());
            return Err(match error {
                Some(error) => error.error(what),
                None => Error::corrupt(what, "injected corruption"),
            });
        }
        Ok(())
    }

    fn get(&self, family: Family, key: &[u8], sequence: u64) -> Result<Option<Bytes>, Error> {
        if !self.corrupt.is_empty() {
            self.check(family, &Bytes::copy_from_slice(key))?;
        }
        Ok(self.rows(family).get(key, sequence).cloned())
    }

    fn scan(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        limit: ScanLimit,
        sequence: u64,
    ) -> Result<Vec<Row>, Error> {
        let rows = self.rows(family).scan(range, order, limit, sequence);
        for (key, _) in &rows {
            self.check(family, key)?;
        }
        Ok(rows)
    }
}

/// An engine that stores its rows on a simulated in-memory disk.
#[derive(Debug)]
pub struct MemoryEngine {
    disk: Disk,
    epoch: u64,
}

impl MemoryEngine {
    /// Opens the key-value store on a simulated disk. Engines that were opened on that disk earlier
    /// can no longer write.
    pub fn open(disk: &Disk) -> Arc<Self> {
        let epoch = disk.rows.lock().open();
        Arc::new(Self { disk: disk.clone(), epoch })
    }
}

impl View for MemoryEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let device = self.disk.rows.lock();
        device.status.check_epoch(self.epoch)?;
        device.get(family, key, u64::MAX)
    }

    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error> {
        let device = self.disk.rows.lock();
        device.status.check_epoch(self.epoch)?;
        device.scan(family, &range, order, limit, u64::MAX)
    }
}

impl Engine for MemoryEngine {
    fn write(&self, batch: WriteBatch) -> Result<Sequence, Error> {
        let mut device = self.disk.rows.lock();
        device.status.check_writable(self.epoch)?;
        Ok(device.write(batch))
    }

    fn sync(&self) -> BoxFuture<'_, Result<Sequence, Error>> {
        // A sync covers only the writes made before this call, so read the last write's sequence
        // number now, not inside the future.
        let (sequence, delay) = {
            let device = self.disk.rows.lock();
            (device.written, device.status.fault_settings.delay)
        };
        Box::pin(async move {
            self.disk.rows.lock().status.check_writable(self.epoch)?;
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            self.disk.wait_while_stalled(Device::Rows).await;
            let mut device = self.disk.rows.lock();
            if device.status.finish_sync(self.epoch)? {
                device.sync(sequence);
            }
            Ok(Sequence(sequence))
        })
    }

    fn snapshot(&self) -> Arc<dyn View> {
        let mut device = self.disk.rows.lock();
        let sequence = device.written;
        if device.status.epoch == self.epoch {
            *device.snapshots.entry(sequence).or_default() += 1;
        }
        drop(device);
        Arc::new(Snapshot { disk: self.disk.clone(), epoch: self.epoch, sequence })
    }

    fn poison_reason(&self) -> Option<String> {
        self.disk.rows.lock().status.poison.clone()
    }

    fn stats(&self) -> EngineStats {
        let device = self.disk.rows.lock();
        let memory_bytes = device.log.bytes() + device.state.bytes();
        EngineStats {
            memory_bytes,
            wal_bytes: device.written_bytes,
            syncs: device.status.syncs,
            free_bytes: device.status.free_bytes(),
            ..EngineStats::default()
        }
    }

    fn into_view(self: Arc<Self>) -> Arc<dyn View> {
        self
    }
}

struct Snapshot {
    disk: Disk,
    epoch: u64,
    sequence: u64,
}

impl View for Snapshot {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let device = self.disk.rows.lock();
        device.status.check_epoch(self.epoch)?;
        device.get(family, key, self.sequence)
    }

    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error> {
        let device = self.disk.rows.lock();
        device.status.check_epoch(self.epoch)?;
        device.scan(family, &range, order, limit, self.sequence)
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        let mut device = self.disk.rows.lock();
        if device.status.epoch != self.epoch {
            return;
        }
        if let Some(count) = device.snapshots.get_mut(&self.sequence) {
            *count -= 1;
            if *count == 0 {
                device.snapshots.remove(&self.sequence);
                device.prune_versions();
            }
        }
    }
}

/// A read-only view of the key-value store on a simulated disk. It needs no open storage engine.
pub(super) struct DiskView(pub(super) Disk);

impl View for DiskView {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.0.rows.lock().get(family, key, u64::MAX)
    }

    fn scan(
        &self,
        family: Family,
        range: KeyRange,
        order: Order,
        limit: ScanLimit,
    ) -> Result<Vec<Row>, Error> {
        self.0.rows.lock().scan(family, &range, order, limit, u64::MAX)
    }
}
