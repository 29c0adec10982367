//! A simulated file system for the segment files, which promises no more than POSIX.
//!
//! - A power loss keeps any of the sectors of unsynced writes, the old or the new length of a file,
//!   and any of the creations and removals since the last sync of the directory.
//! - A failed sync drops the file's unsynced writes, and the next one succeeds. Reads may still
//!   return those writes until a power loss.
//! - A process that ends leaves its writes unsynced.
//!
//! Only [`Payloads::sync`](crate::payload::Payloads::sync) and asynchronous reads take time.

mod contents;
mod handle;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kontiki_encryption::Key;
use rustix::io::Errno;

use self::contents::Contents;
pub(super) use self::handle::DirectoryHandle;
use super::faults::mix;
use super::{DeviceStatus, ReadLatency};
use crate::files::format::{self, FRAME_HEADER_BYTES};
use crate::id::SegmentId;
use crate::payload::PayloadLocation;
use crate::space::DiskSpace;

/// The state of a file's directory entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Entry {
    /// A power loss may remove the file.
    #[default]
    Created,
    Synced,
    /// A power loss may bring the file back.
    Removed,
}

#[derive(Debug, Clone, Default)]
struct StoredFile {
    contents: Contents,
    entry: Entry,
    /// The number of the last write that a sync in progress covers.
    syncing: Option<u64>,
}

/// The unsynced changes that survive a power loss.
#[derive(Debug, Clone, Copy)]
pub(super) enum Survivors {
    /// This many appends and all changes before them. With 0, none at all.
    Oldest(usize),
    /// All but some sectors of the last write.
    AllButLast,
    /// Those that the seed chooses.
    Seeded(u64),
}

/// The part of a simulated disk that stores the segment files.
#[derive(Debug, Clone, Default)]
pub(super) struct FilesDevice {
    pub(super) status: DeviceStatus,
    pub(super) key: Option<Key>,
    /// The size of the disk in bytes, if it is limited.
    pub(super) capacity: Option<u64>,
    /// Whether the engine has released its reserve, as it does when it starts on a full disk.
    pub(super) has_reserve: bool,
    files: BTreeMap<SegmentId, StoredFile>,
    /// The payloads that were appended, including lost and erased ones.
    payloads: BTreeMap<(SegmentId, u32), PayloadLocation>,
    /// The number of writes, now and when the current process started.
    writes: u64,
    earlier_writes: u64,
    /// The number of running calls whose file syncs finish later.
    deferring: usize,
    pub(super) latency: ReadLatency,
    pub(super) cold_reads: u64,
    pub(super) blocked: Duration,
    pub(super) events: BTreeMap<&'static str, u64>,
}

impl FilesDevice {
    fn count(&mut self, event: &'static str, count: u64) {
        if count > 0 {
            *self.events.entry(event).or_default() += count;
        }
    }

    fn linked(&self) -> impl Iterator<Item = (SegmentId, &Contents)> {
        let linked = self.files.iter().filter(|(_, file)| file.entry != Entry::Removed);
        linked.map(|(id, file)| (*id, &file.contents))
    }

    fn file(&self, id: SegmentId) -> Option<&Contents> {
        self.files.get(&id).filter(|file| file.entry != Entry::Removed).map(|file| &file.contents)
    }

    fn remove(&mut self, id: SegmentId) -> Result<(), Errno> {
        self.file(id).ok_or(Errno::NOENT)?;
        let had_payloads = self.payloads.range((id, 0)..=(id, u32::MAX)).next().is_some();
        self.count("segment removed", had_payloads.into());
        if let Some(file) = self.files.remove(&id).filter(|file| file.entry == Entry::Synced) {
            self.files.insert(id, StoredFile { entry: Entry::Removed, ..file });
        }
        Ok(())
    }

    /// Makes each unsynced change of the directory durable if it `survives`, and otherwise undoes
    /// it. Returns the number of the latter.
    fn settle_entries(&mut self, survives: impl Fn(SegmentId) -> bool) -> u64 {
        let mut undone = 0;
        self.files.retain(|id, file| {
            let entry = std::mem::replace(&mut file.entry, Entry::Synced);
            let is_undone = entry != Entry::Synced && !survives(*id);
            undone += u64::from(is_undone);
            (entry == Entry::Removed) == is_undone
        });
        undone
    }

    fn space(&self) -> DiskSpace {
        let used = || self.linked().map(|(_, file)| file.length as u64).sum();
        let free = self.capacity.map_or(u64::MAX, |total| total.saturating_sub(used()));
        let total = self.capacity.unwrap_or(u64::MAX);
        DiskSpace { free: free.min(self.status.free_bytes()), total }
    }

    /// Checks the space for a write to `end`. As with copy-on-write, a disk that is set full also
    /// refuses writes to allocated space.
    fn check_space(&self, id: SegmentId, end: usize) -> Result<(), Errno> {
        let growth = end.saturating_sub(self.file(id).map_or(0, |file| file.length)) as u64;
        let is_full = self.status.fault_settings.full || (growth > 0 && growth > self.space().free);
        if is_full && !self.has_reserve { Err(Errno::NOSPC) } else { Ok(()) }
    }

    fn sync_file(&mut self, id: SegmentId) -> Result<(), Errno> {
        let Some(file) = self.files.get_mut(&id) else { return Ok(()) };
        let settings = &mut self.status.fault_settings;
        if std::mem::take(&mut settings.fail_sync) {
            // An earlier sync would have finished before this one began.
            file.syncing.take().into_iter().for_each(|last| file.contents.sync(last));
            file.contents.dropped.append(&mut file.contents.dirty);
            self.count("file sync failed", 1);
            return Err(Errno::IO);
        }
        match (settings.skip_sync, self.deferring) {
            (true, _) => {}
            (false, 0) => file.contents.sync(self.writes),
            (false, _) => file.syncing = Some(self.writes),
        }
        Ok(())
    }

    /// Finishes the syncs in progress, as far as they cover the writes up to the number `last`.
    fn finish_syncs(&mut self, last: u64) {
        for file in self.files.values_mut() {
            if let Some(covered) = file.syncing {
                file.contents.sync(covered.min(last));
                file.syncing = (covered > last).then_some(covered);
            }
        }
    }

    /// Ends the process that has the directory open. Returns the epoch of the next one.
    pub(super) fn end_process(&mut self) -> u64 {
        self.earlier_writes = self.writes;
        for file in self.files.values_mut() {
            file.syncing = None;
            // The kernel may evict the pages of a failed sync at any time.
            file.contents.dropped.retain(|_| mix(self.writes).is_multiple_of(2));
        }
        self.status.reopen().0
    }

    /// Returns the numbers of the current process's unsynced writes, except for file headers.
    pub(super) fn unsynced_appends(&self) -> impl Iterator<Item = u64> {
        let writes = self.files.values().flat_map(|file| &file.contents.dirty);
        writes.filter(|it| it.offset > 0 && it.number > self.earlier_writes).map(|it| it.number)
    }

    pub(super) fn lose_power(&mut self, survivors: Survivors) {
        let last = match survivors {
            Survivors::Oldest(count) => self.unsynced_appends().take(count).max().unwrap_or(0),
            Survivors::AllButLast | Survivors::Seeded(_) => self.writes,
        };
        let survives = |id: SegmentId, salt| match survivors {
            Survivors::Oldest(count) => count > 0,
            Survivors::AllButLast => true,
            Survivors::Seeded(seed) => mix(mix(seed ^ id.0) ^ salt).is_multiple_of(2),
        };
        let mut torn = 0;
        for (id, file) in &mut self.files {
            let first = file.contents.dirty.first().map_or(0, |write| write.number);
            torn += file.contents.lose_power(survives(*id, 1), |number, sector| match survivors {
                Survivors::Oldest(_) => number <= last,
                Survivors::AllButLast => number < last || mix(last ^ sector as u64) % 3 < 2,
                Survivors::Seeded(seed) => {
                    number < first_lost(seed ^ id.0, sector, first..last + 1)
                }
            });
        }
        let undone = self.settle_entries(|id| survives(id, 2));
        self.count("file write torn", torn);
        self.count("directory change lost", undone);
        self.end_process();
    }

    /// Returns the bytes of the file that hold a payload, unless it is lost or erased.
    fn payload_range(&self, at: PayloadLocation) -> Option<Range<usize>> {
        self.payloads.get(&(at.segment, at.offset)).filter(|known| **known == at)?;
        let (file, start) = (self.file(at.segment)?, at.offset as usize + FRAME_HEADER_BYTES);
        let range = start..start + at.length as usize;
        let header = file.bytes(at.offset as usize..start);
        format::decode_frame_header(&header, at.segment, at.offset)?;
        let is_zero = |range| file.bytes(range).iter().all(|byte| *byte == 0);
        let is_erased = is_zero(start..range.end.min(start + 64))
            && is_zero(range.clone())
            && crc32c::crc32c(&vec![0; range.len()]) != at.crc;
        (range.end <= file.length && !is_erased).then_some(range)
    }

    pub(super) fn locations(&self) -> Vec<PayloadLocation> {
        self.payloads.values().copied().filter(|at| self.payload_range(*at).is_some()).collect()
    }

    /// Makes a byte of a payload unreadable with this error, or else flips one of its bits.
    pub(super) fn damage(&mut self, at: PayloadLocation, error: Option<Errno>) -> bool {
        let range = self.payload_range(at).filter(|range| !range.is_empty());
        let (Some(range), Some(file)) = (range, self.files.get_mut(&at.segment)) else {
            return false;
        };
        let middle = range.start.midpoint(range.end);
        match error {
            Some(errno) => drop(file.contents.bad.insert(middle, errno)),
            None => file.contents.flip(middle),
        }
        true
    }
}

/// Returns the number of the first of the unsynced `writes` that a sector of a file loses.
fn first_lost(seed: u64, sector: usize, writes: Range<u64>) -> u64 {
    let choose = |random: u64| match random % 3 {
        0 => writes.start,
        1 => writes.end,
        _ => writes.start + random / 3 % (writes.end - writes.start + 1),
    };
    // All sectors of the file are in the same state, or each page, or each has its own.
    let unit = [0, sector / 8 + 1, sector + 1][(mix(seed) % 3) as usize];
    choose(mix(mix(seed) ^ unit as u64))
}

#[cfg(test)]
mod tests;
