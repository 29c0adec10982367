//! The system calls of a process on the simulated file system. They fail with `EBADF` after a
//! crash, and after another process has opened the directory.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use rustix::io::Errno;

use super::contents::{Contents, Write};
use super::{Entry, FilesDevice, StoredFile};
use crate::error::Error;
use crate::files::system::{File, FileSystem, Mode, SimulatedDisk, Status, SyncCall};
use crate::id::SegmentId;
use crate::memory::{Device, Disk};
use crate::payload::PayloadLocation;
use crate::space::DiskSpace;

/// The directory, as one process has opened it.
#[derive(Debug, Clone)]
pub struct DirectoryHandle {
    pub disk: Disk,
    pub epoch: u64,
}

impl DirectoryHandle {
    fn call<T>(&self, call: impl FnOnce(&mut FilesDevice) -> Result<T, Errno>) -> Result<T, Errno> {
        let mut device = self.disk.files.lock();
        if device.status.epoch == self.epoch { call(&mut device) } else { Err(Errno::BADF) }
    }
}

impl FileSystem for DirectoryHandle {
    fn list(&self) -> io::Result<Vec<SegmentId>> {
        Ok(self.call(|device| Ok(device.linked().map(|(id, _)| id).collect()))?)
    }

    fn open(&self, id: SegmentId, mode: Mode) -> io::Result<Arc<dyn File>> {
        self.call(|device| match (device.file(id).is_some(), mode) {
            (true, Mode::CreateNew) => Err(Errno::EXIST),
            (true, _) => Ok(()),
            (false, Mode::Read | Mode::Write | Mode::ReadWrite) => Err(Errno::NOENT),
            (false, Mode::CreateNew | Mode::Create) => {
                device.files.insert(id, StoredFile::default());
                Ok(())
            }
        })?;
        Ok(Arc::new(FileHandle { directory: self.clone(), id }))
    }

    fn length(&self, id: SegmentId) -> io::Result<u64> {
        Ok(self.call(|device| device.file(id).map(|it| it.length as u64).ok_or(Errno::NOENT))?)
    }

    fn remove(&self, id: SegmentId) -> io::Result<()> {
        Ok(self.call(|device| device.remove(id))?)
    }

    fn sync(&self) -> Result<(), Errno> {
        self.call(|device| {
            if !device.status.fault_settings.skip_sync {
                device.settle_entries(|_| true);
                device.payloads.retain(|(id, _), _| device.files.contains_key(id));
            }
            Ok(())
        })
    }

    fn space(&self) -> io::Result<DiskSpace> {
        Ok(self.disk.files.lock().space())
    }

    fn simulated(&self) -> Option<&dyn SimulatedDisk> {
        Some(self)
    }
}

impl SimulatedDisk for DirectoryHandle {
    fn run_sync<'a>(&'a self, sync: &'a SyncCall<'a>) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let (last, delay, will_fail) = {
                let device = self.disk.files.lock();
                let settings = &device.status.fault_settings;
                (device.writes, settings.delay, settings.fail_sync)
            };
            // A failure is reported only at the end, so the store accepts appends until then.
            let started = (!will_fail).then(|| {
                self.disk.files.lock().deferring += 1;
                let result = sync();
                self.disk.files.lock().deferring -= 1;
                result
            });
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            self.disk.wait_while_stalled(Device::Payloads).await;
            {
                let mut device = self.disk.files.lock();
                device.status.check_epoch(self.epoch)?;
                // With threads, later writes may have joined the sync.
                let last = if delay.is_zero() { device.writes } else { last };
                device.finish_syncs(last);
            }
            started.unwrap_or_else(sync)
        })
    }

    fn start_reads(&self, count: usize) -> Duration {
        let mut device = self.disk.files.lock();
        if device.latency.miss_percent == 0 {
            return Duration::ZERO;
        }
        device.cold_reads += count as u64;
        device.latency.delay * count as u32
    }

    fn record_blocking_read(&self) {
        let device = &mut *self.disk.files.lock();
        if device.latency.miss_percent > 0 && !crate::blocking::is_allowed() {
            device.blocked += device.latency.delay;
        }
    }

    fn record_payloads(&self, locations: &[PayloadLocation]) {
        self.disk
            .files
            .lock()
            .payloads
            .extend(locations.iter().map(|at| ((at.segment, at.offset), *at)));
    }
}

#[derive(Debug)]
struct FileHandle {
    directory: DirectoryHandle,
    id: SegmentId,
}

impl FileHandle {
    /// A file whose removal is durable counts as empty.
    fn with<T>(&self, call: impl FnOnce(&mut Contents) -> T) -> Result<T, Errno> {
        self.directory.call(|device| match device.files.get_mut(&self.id) {
            Some(file) => Ok(call(&mut file.contents)),
            None => Ok(call(&mut Contents::default())),
        })
    }
}

impl File for FileHandle {
    fn read(&self, length: usize, offset: u64) -> Result<Vec<u8>, Errno> {
        self.with(|contents| contents.read(offset as usize..offset as usize + length))?
    }

    fn read_cached(&self, length: usize, offset: u64) -> Option<Vec<u8>> {
        let is_cached = !self.directory.disk.files.lock().latency.is_cold(self.id, offset);
        is_cached.then(|| self.read(length, offset).ok().filter(|it| it.len() == length))?
    }

    fn write(&self, buffers: &mut [IoSlice<'_>], offset: u64) -> Result<(), Errno> {
        let mut bytes = Vec::with_capacity(buffers.iter().map(|it| it.len()).sum());
        buffers.iter().for_each(|it| bytes.extend_from_slice(it));
        self.directory.call(|device| {
            let offset = offset as usize;
            let result = device.check_space(self.id, offset + bytes.len());
            let file = &mut device.files.get_mut(&self.id).ok_or(Errno::NOENT)?.contents;
            if result.is_err() {
                // A part of the write finds space.
                bytes.truncate(file.length.saturating_sub(offset).min(bytes.len() / 2));
            }
            if !bytes.is_empty() {
                let is_erasure = bytes.iter().all(|byte| *byte == 0);
                device.writes += 1;
                file.write(Write { number: device.writes, offset, bytes });
                device.count("payload erased", is_erasure.into());
            }
            result
        })
    }

    fn allocate(&self, length: u64) -> Result<(), Errno> {
        self.directory.call(|device| device.check_space(self.id, length as usize))?;
        self.with(|contents| contents.length = contents.length.max(length as usize))
    }

    fn truncate(&self, length: u64) -> Result<(), Errno> {
        self.with(|contents| contents.resize(length as usize))
    }

    fn sync(&self) -> Result<(), Errno> {
        self.directory.call(|device| device.sync_file(self.id))
    }

    fn status(&self) -> io::Result<Status> {
        let file = |device: &mut FilesDevice| {
            let file = device.files.get(&self.id);
            let links = file.is_some_and(|it| it.entry != Entry::Removed).into();
            Ok(Status { length: file.map_or(0, |it| it.contents.length as u64), links })
        };
        Ok(self.directory.call(file)?)
    }

    fn written_end(&self, _: u64) -> Result<u64, Errno> {
        self.with(|contents| contents.written_end() as u64)
    }

    fn evict(&self, range: &Range<u64>) {
        let is_outside = |write: &Write| !range.contains(&(write.offset as u64));
        let _ = self.with(|contents| contents.dropped.retain(is_outside));
    }
}
