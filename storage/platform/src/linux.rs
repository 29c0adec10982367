//! The versions for Linux.

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::Path;
use std::time::Duration;

use rustix::fs::{Advice, FallocateFlags, SeekFrom};
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, Signal};

use crate::CachedRead;

/// The error of a file system that has found its own structures damaged.
pub const DAMAGED_FILE_SYSTEM: Errno = Errno::UCLEAN;

/// Extends a file to `length` bytes, and reserves their disk space.
///
/// # Errors
/// `OPNOTSUPP` if the file system cannot preallocate.
pub fn allocate(file: &File, length: u64) -> Result<(), Errno> {
    rustix::fs::fallocate(file, FallocateFlags::empty(), 0, length)
}

/// Returns an offset after which a file of this `length` has never been written.
pub fn written_end(file: &File, length: u64) -> Result<u64, Errno> {
    let mut end = 0;
    loop {
        let data = match rustix::fs::seek(file, SeekFrom::Data(end)) {
            Ok(data) => data,
            Err(Errno::NXIO) => return Ok(end),
            Err(Errno::INVAL | Errno::OPNOTSUPP) => return Ok(length),
            Err(errno) => return Err(errno),
        };
        end = rustix::fs::seek(file, SeekFrom::Hole(data))?;
        if end >= length {
            return Ok(length);
        }
    }
}

/// Makes the contents and the size of a file durable.
///
/// # Errors
/// Also `INTR`: an interrupted call may have consumed a write error, so a retry could report
/// success.
pub fn sync_data(file: &File) -> Result<(), Errno> {
    rustix::fs::fdatasync(file)
}

/// Makes the entries of a directory durable.
pub fn sync_directory(directory: &File) -> Result<(), Errno> {
    rustix::fs::fsync(directory)
}

/// Makes a directory and everything below it durable.
///
/// # Errors
/// The directory cannot be opened, or a write has failed.
pub fn sync_tree(directory: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(directory)?)?)
}

/// Reads `length` bytes at `offset`, unless that would wait for the disk.
#[expect(unsafe_code, reason = "with rustix, the buffer would have to be zeroed first")]
pub fn read_cached(file: &File, length: usize, offset: u64) -> CachedRead {
    let mut bytes = Vec::<u8>::with_capacity(length);
    let buffer = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: length };
    let Ok(at) = offset.try_into() else { return CachedRead::Miss };
    // SAFETY: the file is open, and `buffer` describes memory that the vector owns.
    let count = unsafe { libc::preadv2(file.as_raw_fd(), &buffer, 1, at, libc::RWF_NOWAIT) };
    if usize::try_from(count) == Ok(length) {
        // SAFETY: the kernel has initialized that many bytes.
        unsafe { bytes.set_len(length) };
        return CachedRead::Hit(bytes);
    }
    let is_in_memory = count < 0
        && io::Error::last_os_error().raw_os_error() == Some(libc::EOPNOTSUPP)
        // Only files of tmpfs have seals. Unlike `statfs`, this never contacts an NFS server.
        && rustix::fs::fcntl_get_seals(file).is_ok();
    if is_in_memory { CachedRead::InMemory } else { CachedRead::Miss }
}

/// Drops the clean pages of a range from the page cache, and starts writing the others to the disk.
/// It does not wait for them, and never loses data.
pub fn evict(file: &File, range: &Range<u64>) {
    let length = NonZeroU64::new(range.end - range.start);
    let _ = rustix::fs::fadvise(file, range.start, length, Advice::DontNeed);
}

/// Returns the allocator's free memory to the operating system.
pub fn trim_heap() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "malloc_trim has no safe wrapper")]
    // SAFETY: `malloc_trim` is thread-safe, and releases only pages that hold no allocation.
    let _ = unsafe { libc::malloc_trim(0) };
}

/// Raises the soft limit of open files as far as possible. On failure, the old limit stays.
pub fn raise_open_files() {
    let maximum = rustix::process::getrlimit(Resource::Nofile).maximum;
    let _ = rustix::process::setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// Arranges for this process to receive SIGTERM when its current parent exits.
pub fn terminate_with_parent() -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?)
}

/// Closes a TCP connection whose sent data stays unacknowledged for `timeout`.
pub fn set_ack_timeout(socket: &impl AsFd, timeout: Option<Duration>) -> io::Result<()> {
    socket2::SockRef::from(socket).set_tcp_user_timeout(timeout)
}

/// Returns the address of the socket that [`bind_named_socket`] binds.
///
/// # Errors
/// The name is too long.
pub fn named_socket(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Listens on a Unix socket whose name is free again when the process ends. Any user can bind any
/// name.
///
/// # Errors
/// The name is in use.
pub fn bind_named_socket(name: &str) -> io::Result<UnixListener> {
    UnixListener::bind_addr(&named_socket(name)?)
}
