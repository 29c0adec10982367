//! The segment directory: file names, creation, syncs and free space.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_encryption::Key;
use rustix::io::Errno;

use super::format;
use super::system::{File, FileSystem, Mode};
use crate::error::{Error, UNREADABLE_ERRNOS};
use crate::id::SegmentId;
use crate::space::DiskSpace;

const EXTENSION: &str = "segment";

/// Name of the operation in disk-full errors.
const OP: &str = "appending payloads";

/// The open segment directory, locked against other processes.
#[derive(Debug)]
pub struct Directory {
    pub system: Box<dyn FileSystem>,
    path: PathBuf,
    /// Minimum free disk space in bytes.
    free_bytes_min: u64,
    key: Option<Key>,
}

/// Whether the error means that the disk is full or the quota is exhausted.
pub fn is_full(errno: Errno) -> bool {
    errno == Errno::NOSPC || errno == Errno::DQUOT
}

/// Returns the path of a segment's file in `directory`.
pub fn segment_path(directory: &Path, segment: SegmentId) -> PathBuf {
    directory.join(format!("{:020}.{EXTENSION}", segment.0))
}

impl Directory {
    pub fn new(
        system: Box<dyn FileSystem>,
        path: &Path,
        free_bytes_min: u64,
        key: Option<Key>,
    ) -> Self {
        Self { system, path: path.to_owned(), free_bytes_min, key }
    }

    /// Returns the key of an encrypted directory.
    pub fn key(&self) -> Option<&Key> {
        self.key.as_ref()
    }

    /// Whether payloads are stored encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.key.is_some()
    }

    /// Returns the path of a segment's file.
    pub fn path(&self, segment: SegmentId) -> PathBuf {
        segment_path(&self.path, segment)
    }

    /// Returns the ids of all segment files, in ascending order.
    pub fn list(&self) -> Result<Vec<SegmentId>, Error> {
        let error = |e| Error::io(format!("listing {}", self.path.display()), e);
        let mut found = self.system.list().map_err(error)?;
        found.sort_unstable();
        Ok(found)
    }

    /// Creates a segment file with its header, and preallocates `bytes` if given. Leaves no file
    /// behind if the disk is full.
    pub fn create(&self, id: SegmentId, bytes: Option<u64>) -> Result<Arc<dyn File>, Error> {
        let path = self.path(id);
        let error = |e: io::Error| Error::io(format!("creating {}", path.display()), e);
        let file = match self.system.open(id, Mode::CreateNew) {
            Ok(file) => file,
            Err(e) if Errno::from_io_error(&e).is_some_and(is_full) => {
                return Err(self.full_error());
            }
            Err(e) => return Err(error(e)),
        };
        let filled = bytes.map_or(Ok(()), |bytes| file.allocate(bytes)).and_then(|()| {
            file.write(&mut [io::IoSlice::new(&format::file_header(id, self.key()))], 0)
        });
        match filled {
            Ok(()) => Ok(file),
            Err(errno) => {
                let removed = self.system.remove(id);
                if is_full(errno) {
                    removed.map_err(error)?;
                    return Err(self.full_error());
                }
                Err(error(errno.into()))
            }
        }
    }

    /// Removes a segment's file. If file system corruption prevents that, only logs a warning, so
    /// that other segments can still be removed. The file then stays until the next start.
    pub fn remove(&self, id: SegmentId) -> Result<(), Error> {
        let path = self.path(id);
        let Err(error) = self.system.remove(id) else { return Ok(()) };
        if Errno::from_io_error(&error).is_some_and(|errno| UNREADABLE_ERRNOS.contains(&errno)) {
            tracing::warn!(file = %path.display(), %error, "failed to remove corrupt segment");
            return Ok(());
        }
        Err(Error::io(format!("removing {}", path.display()), error))
    }

    /// Makes the directory entries durable.
    pub fn sync(&self) -> Result<(), Error> {
        let synced = self.system.sync();
        synced.map_err(|e| Error::io(format!("syncing {}", self.path.display()), e.into()))
    }

    /// Returns the free disk space in bytes.
    pub fn free(&self) -> Result<u64, Error> {
        self.measured(self.system.space()).map(|space| space.free)
    }

    /// Returns the free and the total usable disk space in bytes, as of a moment ago.
    pub fn space(&self) -> Result<(u64, u64), Error> {
        self.measured(self.system.recent_space()).map(|space| (space.free, space.total))
    }

    fn measured(&self, space: io::Result<DiskSpace>) -> Result<DiskSpace, Error> {
        space.map_err(|e| Error::io(format!("statvfs of {}", self.path.display()), e))
    }

    /// Returns the free bytes above the configured minimum.
    pub fn usable_bytes(&self) -> Result<u64, Error> {
        Ok(self.free()?.saturating_sub(self.free_bytes_min))
    }

    /// Fails if using `bytes` would leave less than the minimum free space.
    pub fn check_space(&self, bytes: u64) -> Result<(), Error> {
        let free = self.free()?;
        let limit = self.free_bytes_min;
        if free < limit.saturating_add(bytes) {
            return Err(Error::Full { op: OP, free, limit });
        }
        Ok(())
    }

    /// Creates the error for a full disk.
    pub fn full_error(&self) -> Error {
        Error::Full { op: OP, free: self.free().unwrap_or(0), limit: self.free_bytes_min }
    }
}
