//! The versions for other systems. They keep the guarantees, and omit the optimizations.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;
use std::{env, thread};

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, Signal, getpid, getppid, kill_process};

use crate::CachedRead;

/// macOS reports an infinite hard limit, but may refuse a soft limit above `OPEN_MAX`.
const OPEN_FILES_MAX: u64 = 10_240;

const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Other systems have no separate error for it.
pub const DAMAGED_FILE_SYSTEM: Errno = Errno::IO;

/// Unsupported, so that files have no unwritten end, which [`written_end`] could not find.
pub fn allocate(_: &File, _: u64) -> Result<(), Errno> {
    Err(Errno::OPNOTSUPP)
}

/// Does not look for holes: recovery deletes a file without data, so a wrong result loses messages.
pub fn written_end(_: &File, length: u64) -> Result<u64, Errno> {
    Ok(length)
}

/// On macOS, `std` uses `F_FULLFSYNC`; `fsync` would leave the data in the drive's cache.
pub fn sync_data(file: &File) -> Result<(), Errno> {
    file.sync_data().map_err(errno)
}

/// As [`sync_data`].
pub fn sync_directory(directory: &File) -> Result<(), Errno> {
    directory.sync_all().map_err(errno)
}

fn errno(error: io::Error) -> Errno {
    Errno::from_io_error(&error).unwrap_or(Errno::IO)
}

/// Sends every file to the drive, then flushes the drive's cache once.
pub fn sync_tree(directory: &Path) -> io::Result<()> {
    let (root, path) = (File::open(directory)?, directory.canonicalize()?);
    let device = root.metadata()?.dev();
    write_back_tree(&path)?;
    // The directory and its parents may be new.
    let is_on_device = |it: &&Path| it.metadata().is_ok_and(|it| it.dev() == device);
    path.ancestors().take_while(is_on_device).try_for_each(|it| unless_foreign(write_back(it)))?;
    root.sync_all()
}

fn write_back_tree(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        unless_foreign(entry.file_type().and_then(|kind| {
            if kind.is_dir() {
                write_back_tree(&entry.path())?;
            }
            if kind.is_dir() || kind.is_file() { write_back(&entry.path()) } else { Ok(()) }
        }))?;
    }
    Ok(())
}

fn write_back(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::fsync(File::open(path)?)?)
}

/// Ignores the files of other users, and those that another process has just removed.
fn unless_foreign(result: io::Result<()>) -> io::Result<()> {
    let ignored = [ErrorKind::PermissionDenied, ErrorKind::NotFound];
    result.or_else(|error| if ignored.contains(&error.kind()) { Ok(()) } else { Err(error) })
}

/// Always a miss, so that all reads run on threads that may block.
pub fn read_cached(_: &File, _: usize, _: u64) -> CachedRead {
    CachedRead::Miss
}

/// Leaves the page cache to the operating system.
pub fn evict(_: &File, _: &Range<u64>) {}

/// Leaves free memory to the allocator.
pub fn trim_heap() {}

/// Keeps a limit that is already higher.
pub fn raise_open_files() {
    let Rlimit { current, maximum } = rustix::process::getrlimit(Resource::Nofile);
    let raised = maximum.unwrap_or(u64::MAX).min(OPEN_FILES_MAX);
    let current = current.map(|it| it.max(raised));
    let _ = rustix::process::setrlimit(Resource::Nofile, Rlimit { current, maximum });
}

/// Polls on a thread: an orphan gets a new parent.
pub fn terminate_with_parent() -> io::Result<()> {
    let parent = getppid();
    let watch = move || {
        while getppid() == parent {
            thread::park_timeout(PARENT_POLL_INTERVAL);
        }
        let _ = kill_process(getpid(), Signal::TERM);
    };
    thread::Builder::new().name("kontiki-parent".to_owned()).spawn(watch).map(drop)
}

/// Keeps the system's own retransmission timeout.
pub fn set_ack_timeout(_: &impl AsFd, _: Option<Duration>) -> io::Result<()> {
    Ok(())
}

/// A file in the temporary directory.
pub fn named_socket(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_pathname(env::temp_dir().join(name))
}

/// Replaces the file of a process that has ended.
pub fn bind_named_socket(name: &str) -> io::Result<UnixListener> {
    let path = env::temp_dir().join(name);
    if UnixStream::connect(&path).is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused) {
        fs::remove_file(&path)?;
    }
    UnixListener::bind(path)
}
