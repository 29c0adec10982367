//! The disk reserve: a preallocated file that is shrunk when the disk is full.
//!
//! Free-space limits stop this node from filling the disk, but they don't stop other programs. Even
//! on a full disk, committed entries must be applied and deletions stored, and RocksDB needs space
//! to open a store, because it flushes the replayed WAL.
//!
//! The file is shrunk in steps, one per call of [`Reserve::maintain`], so that a program that is
//! still filling the disk consumes one step, not the whole reserve.

use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};

use kontiki_storage::Error;
use kontiki_storage::space::{DiskSpace, SpaceCache};
use rustix::io::Errno;

/// Name of the reserve file in the engine's directory.
pub const FILE: &str = "reserve.space";

/// On a full disk, the file that reserves emergency space is released in this many steps.
const STEPS: u64 = 4;

/// The file that reserves emergency disk space is allocated only if this multiple of its size is
/// free.
const FREE_FACTOR: u64 = 8;

/// A write needs a safety margin of free disk space: the size of the reserve file divided by this
/// value. The margin covers space that other programs use between the check and the write.
const WRITE_DIVISOR: u64 = 8;

/// A preallocated file in a data directory, which is shrunk to free space when the disk is full.
#[derive(Debug)]
pub struct Reserve {
    dir: PathBuf,
    /// The directory, kept open because its free space is checked often.
    opened: Option<File>,
    recent: SpaceCache,
    bytes: u64,
}

impl Reserve {
    /// Prepares to reserve `bytes` of emergency disk space in the existing directory `dir`. The
    /// file is not allocated yet.
    pub fn new(dir: &Path, bytes: u64) -> Self {
        Self {
            dir: dir.to_owned(),
            opened: File::open(dir).ok(),
            recent: SpaceCache::default(),
            bytes,
        }
    }

    /// Returns the free disk space in bytes, not counting the reserve.
    pub fn free(&self) -> Result<u64, Error> {
        Ok(self.space()?.free)
    }

    fn space(&self) -> Result<DiskSpace, Error> {
        (self.opened.as_ref())
            .map_or_else(|| DiskSpace::of(&File::open(&self.dir)?), DiskSpace::of)
            .map_err(|e| Error::io(format!("statvfs of {}", self.dir.display()), e))
    }

    fn path(&self) -> PathBuf {
        self.dir.join(FILE)
    }

    /// Returns the current size of the reserve file.
    pub fn allocated_bytes(&self) -> u64 {
        fs::metadata(self.path()).map_or(0, |file| file.len())
    }

    /// Frees the whole reserve file if the disk is otherwise too full to open the store.
    pub fn release_for_open(&self) -> Result<(), Error> {
        if self.allocated_bytes() > 0 && self.free()? < self.bytes {
            self.resize(0);
        }
        Ok(())
    }

    /// Shrinks the reserve file if the disk is full, and regrows it once there is plenty of space.
    /// Returns the free disk space in bytes.
    pub fn maintain(&self) -> Result<u64, Error> {
        let free = self.free()?;
        let allocated_bytes = self.allocated_bytes();
        let target = target_bytes(self.bytes, allocated_bytes, free);
        if target == allocated_bytes {
            return Ok(free);
        }
        self.resize(target);
        self.free()
    }

    /// Whether there is space for a write of this size.
    pub fn has_space(&self, bytes: u64) -> Result<bool, Error> {
        Ok(self.recent.get(|| self.space())?.free
            >= (self.bytes / WRITE_DIVISOR).saturating_add(bytes))
    }

    /// Resizes the reserve file. A failure is only logged: the reserve matters only on a full disk.
    fn resize(&self, bytes: u64) {
        let path = self.path();
        let before = self.allocated_bytes();
        let options = OpenOptions::new().write(true).create(true).truncate(false).to_owned();
        let resized = options.open(&path).and_then(|file| {
            if bytes <= before {
                return file.set_len(bytes);
            }
            kontiki_platform::allocate(&file, bytes).or_else(|errno| {
                file.set_len(before)?;
                // Some file systems don't support preallocation.
                if errno == Errno::OPNOTSUPP { Ok(()) } else { Err(errno.into()) }
            })
        });
        let file = path.display();
        match resized {
            Ok(()) if bytes < before => {
                tracing::warn!(%file, before, bytes, "disk is full; releasing reserved space");
            }
            Ok(()) => {}
            Err(error) => tracing::warn!(%file, %error, "failed to resize the disk reserve"),
        }
    }
}

/// Returns the target size of the reserve file, given its configured and current size and the free
/// disk space.
fn target_bytes(configured: u64, allocated_bytes: u64, free: u64) -> u64 {
    if allocated_bytes > configured {
        return configured;
    }
    if free < configured {
        return allocated_bytes.saturating_sub(configured.div_ceil(STEPS));
    }
    if free / FREE_FACTOR >= configured { configured } else { allocated_bytes }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_released_in_steps_and_allocated_when_space_is_plentiful() {
        let rows = [
            // Each row: current size of the reserve file, free disk space, expected new size.
            (0, 10_000, 100),
            (0, 800, 100),
            (0, 799, 0),
            (50, 799, 50),
            (50, 800, 100),
            (100, 100, 100),
            (100, 99, 75),
            (75, 0, 50),
            (25, 0, 0),
            (10, 0, 0),
            (0, 0, 0),
            (400, 0, 100),
        ];
        for (allocated_bytes, free, expected) in rows {
            assert_eq!(
                target_bytes(100, allocated_bytes, free),
                expected,
                "{allocated_bytes} allocated, {free} free"
            );
        }
        assert_eq!((target_bytes(0, 0, 0), target_bytes(0, 0, 1_000)), (0, 0), "disabled");
    }

    #[test]
    fn the_file_follows_the_configured_size_and_the_free_space() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::new(dir.path(), 1 << 20);
        assert_eq!(reserve.allocated_bytes(), 0);
        reserve.maintain().unwrap();
        assert_eq!(reserve.allocated_bytes(), 1 << 20);
        let smaller = Reserve::new(dir.path(), 1 << 16);
        smaller.maintain().unwrap();
        assert_eq!(smaller.allocated_bytes(), 1 << 16);
        // A reserve that is configured larger than the disk is released, and leaves no space for
        // writes.
        let huge = Reserve::new(dir.path(), u64::MAX / 2);
        huge.release_for_open().unwrap();
        assert_eq!(huge.allocated_bytes(), 0);
        assert!(!huge.has_space(1).unwrap());
        reserve.maintain().unwrap();
        assert!(reserve.has_space(1).unwrap());
    }
}
