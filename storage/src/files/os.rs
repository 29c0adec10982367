//! The operating system's file system.

use std::fs;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kontiki_platform::{self as platform, CachedRead};
use rustix::buffer::spare_capacity;
use rustix::fs::FlockOperation;
use rustix::io::Errno;

use super::directory::segment_path;
use super::system::{File, FileSystem, Mode, Status};
use crate::error::Error;
use crate::id::SegmentId;
use crate::space::{DiskSpace, SpaceCache};

/// Maximum number of buffers per `pwritev` call (`IOV_MAX`).
const BUFFERS_MAX: usize = 1024;

/// An open directory, locked against other processes.
#[derive(Debug)]
pub struct OsDirectory {
    path: PathBuf,
    file: fs::File,
    recent: SpaceCache,
}

impl OsDirectory {
    /// Opens and locks the directory, creating it if it is missing.
    pub fn lock(path: &Path) -> Result<Self, Error> {
        let op = || format!("opening {}", path.display());
        create_private_dir(path).map_err(|e| Error::io(op(), e))?;
        let file = fs::File::open(path).map_err(|e| Error::io(op(), e))?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive).map_err(|e| {
            let text = format!("locking {} (is another node using it?)", path.display());
            Error::io(text, e.into())
        })?;
        Ok(Self { path: path.to_owned(), file, recent: SpaceCache::default() })
    }
}

impl FileSystem for OsDirectory {
    fn list(&self) -> io::Result<Vec<SegmentId>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let path = entry?.path();
            let name = path.file_stem().and_then(|stem| stem.to_str());
            let number = name.and_then(|name| name.parse().ok()).map(SegmentId);
            match number {
                Some(id) if segment_path(&self.path, id) == path => found.push(id),
                Some(_) | None => {
                    tracing::warn!(file = %path.display(), "ignoring file that is not a segment");
                }
            }
        }
        Ok(found)
    }

    fn open(&self, id: SegmentId, mode: Mode) -> io::Result<Arc<dyn File>> {
        let mut options = fs::File::options();
        match mode {
            Mode::Read => options.read(true),
            Mode::Write => options.write(true),
            Mode::ReadWrite => options.read(true).write(true),
            Mode::CreateNew => options.read(true).write(true).create_new(true),
            Mode::Create => options.write(true).create(true).truncate(false),
        };
        Ok(Arc::new(options.open(segment_path(&self.path, id))?))
    }

    fn length(&self, id: SegmentId) -> io::Result<u64> {
        Ok(fs::metadata(segment_path(&self.path, id))?.len())
    }

    fn remove(&self, id: SegmentId) -> io::Result<()> {
        fs::remove_file(segment_path(&self.path, id))
    }

    fn sync(&self) -> Result<(), Errno> {
        platform::sync_directory(&self.file)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        DiskSpace::of(&self.file)
    }

    fn recent_space(&self) -> io::Result<DiskSpace> {
        self.recent.get(|| self.space())
    }
}

impl File for fs::File {
    fn read(&self, length: usize, offset: u64) -> Result<Vec<u8>, Errno> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let at = offset + bytes.len() as u64;
            match rustix::io::pread(self, spare_capacity(&mut bytes), at) {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(errno) => return Err(errno),
            }
        }
        // The vector's capacity may exceed the requested length.
        bytes.truncate(length);
        Ok(bytes)
    }

    fn read_cached(&self, length: usize, offset: u64) -> Option<Vec<u8>> {
        match platform::read_cached(self, length, offset) {
            CachedRead::Hit(bytes) => Some(bytes),
            CachedRead::Miss => None,
            CachedRead::InMemory => self.read(length, offset).ok(),
        }
    }

    fn write(&self, mut buffers: &mut [IoSlice<'_>], mut offset: u64) -> Result<(), Errno> {
        while !buffers.is_empty() {
            let count = buffers.len().min(BUFFERS_MAX);
            match rustix::io::pwritev(self, &buffers[..count], offset) {
                Ok(0) => return Err(Errno::IO),
                Ok(written) => {
                    offset += written as u64;
                    IoSlice::advance_slices(&mut buffers, written);
                }
                Err(Errno::INTR) => {}
                Err(errno) => return Err(errno),
            }
        }
        Ok(())
    }

    fn allocate(&self, length: u64) -> Result<(), Errno> {
        match platform::allocate(self, length) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            Err(Errno::INTR) => self.allocate(length),
            done => done,
        }
    }

    fn truncate(&self, length: u64) -> Result<(), Errno> {
        rustix::io::retry_on_intr(|| rustix::fs::ftruncate(self, length))
    }

    fn sync(&self) -> Result<(), Errno> {
        platform::sync_data(self)
    }

    fn status(&self) -> io::Result<Status> {
        self.metadata().map(|it| Status { length: it.len(), links: it.nlink() })
    }

    fn written_end(&self, length: u64) -> Result<u64, Errno> {
        platform::written_end(self, length)
    }

    fn evict(&self, range: &Range<u64>) {
        platform::evict(self, range);
    }
}

/// Creates a directory that only this account can enter, and its parents. An existing directory
/// keeps its permissions.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}
