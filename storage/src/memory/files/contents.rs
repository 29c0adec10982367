//! The contents of one simulated file: the bytes on the disk, and the writes in the page cache.

use std::collections::BTreeMap;
use std::ops::Range;

use rustix::io::Errno;

/// The unit that a disk writes atomically.
pub const SECTOR_BYTES: usize = 512;

/// A write that is only in the page cache.
#[derive(Debug, Clone)]
pub struct Write {
    /// The position among all writes to the file system, from 1.
    pub number: u64,
    pub offset: usize,
    pub bytes: Vec<u8>,
}

impl Write {
    fn range(&self) -> Range<usize> {
        self.offset..self.offset + self.bytes.len()
    }

    /// Copies the overlapping bytes to `target`, which holds the file's bytes from `offset`.
    fn overlay(&self, target: &mut [u8], offset: usize) {
        let (start, end) = (self.offset.max(offset), self.range().end.min(offset + target.len()));
        if start < end {
            let source = &self.bytes[start - self.offset..end - self.offset];
            target[start - offset..end - offset].copy_from_slice(source);
        }
    }
}

/// A file. Bytes that were never written are zeros, and take no memory at its end.
#[derive(Debug, Clone, Default)]
pub struct Contents {
    pub length: usize,
    synced_length: usize,
    stored: Vec<u8>,
    /// The unsynced writes, oldest first.
    pub dirty: Vec<Write>,
    /// The writes of failed syncs. Reads still return them, but they never reach the disk.
    pub dropped: Vec<Write>,
    /// The unreadable bytes, each with its error.
    pub bad: BTreeMap<usize, Errno>,
}

impl Contents {
    /// Returns the bytes of a range, even unreadable ones.
    pub fn bytes(&self, range: Range<usize>) -> Vec<u8> {
        let length = range.end.min(self.length).saturating_sub(range.start);
        let stored = self.stored.get(range.start..).unwrap_or_default();
        let mut bytes = vec![0; length];
        let count = length.min(stored.len());
        bytes[..count].copy_from_slice(&stored[..count]);
        self.dropped.iter().chain(&self.dirty).for_each(|it| it.overlay(&mut bytes, range.start));
        bytes
    }

    pub fn read(&self, range: Range<usize>) -> Result<Vec<u8>, Errno> {
        match self.bad.range(range.clone()).next() {
            Some((_, errno)) => Err(*errno),
            None => Ok(self.bytes(range)),
        }
    }

    pub fn write(&mut self, write: Write) {
        self.bad.retain(|offset, _| !write.range().contains(offset));
        self.length = self.length.max(write.range().end);
        self.dirty.push(write);
    }

    /// Sets the length. The bytes beyond it are lost, even if a power loss restores the old length.
    pub fn resize(&mut self, length: usize) {
        self.length = length;
        self.stored.truncate(length);
        self.bad.split_off(&length);
        for writes in [&mut self.dirty, &mut self.dropped] {
            writes.retain(|it| it.offset < length);
            writes.iter_mut().for_each(|it| it.bytes.truncate(length - it.offset));
        }
    }

    /// Returns the end of the last sector that has been written.
    pub fn written_end(&self) -> usize {
        let ends = self.dropped.iter().chain(&self.dirty).map(|it| it.range().end);
        ends.fold(self.stored.len(), usize::max).next_multiple_of(SECTOR_BYTES).min(self.length)
    }

    fn store(&mut self, offset: usize, bytes: &[u8]) {
        if self.stored.len() < offset {
            self.stored.resize(offset, 0);
        }
        let (old, new) = bytes.split_at(bytes.len().min(self.stored.len() - offset));
        self.stored[offset..offset + old.len()].copy_from_slice(old);
        self.stored.extend_from_slice(new);
    }

    /// Makes the length and the writes up to the number `last` durable.
    pub fn sync(&mut self, last: u64) {
        let later = self.dirty.split_off(self.dirty.partition_point(|it| it.number <= last));
        for write in std::mem::replace(&mut self.dirty, later) {
            self.store(write.offset, &write.bytes);
            self.dropped.iter_mut().for_each(|old| write.overlay(&mut old.bytes, old.offset));
        }
        self.synced_length = self.length;
    }

    /// Empties the page cache. `survives` gets the numbers of a write and of one of its sectors.
    /// Returns the number of writes that were torn.
    pub fn lose_power(&mut self, keeps_length: bool, survives: impl Fn(u64, usize) -> bool) -> u64 {
        let mut torn = 0;
        for write in std::mem::take(&mut self.dirty) {
            let (range, mut kept) = (write.range(), 0);
            for sector in range.start / SECTOR_BYTES..range.end.div_ceil(SECTOR_BYTES) {
                if survives(write.number, sector) {
                    let start = range.start.max(sector * SECTOR_BYTES);
                    let end = range.end.min((sector + 1) * SECTOR_BYTES);
                    self.store(start, &write.bytes[start - range.start..end - range.start]);
                    kept += end - start;
                }
            }
            torn += u64::from(0 < kept && kept < range.len());
        }
        self.dropped.clear();
        if !keeps_length {
            self.length = self.synced_length.max(self.stored.len());
        }
        self.synced_length = self.length;
        torn
    }

    /// Flips a bit, on the disk and in the page cache.
    pub fn flip(&mut self, offset: usize) {
        let cached = self.dropped.iter_mut().chain(&mut self.dirty);
        let cached = cached.filter_map(|it| it.bytes.get_mut(offset.checked_sub(it.offset)?));
        cached.chain(self.stored.get_mut(offset)).for_each(|byte| *byte ^= 1);
    }
}
