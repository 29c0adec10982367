//! Positional reads and writes that retry until complete.

use std::fs::File;
use std::io::IoSlice;
use std::os::fd::AsRawFd as _;

use rustix::buffer::spare_capacity;
use rustix::io::Errno;

/// Maximum number of buffers per `pwritev` call (`IOV_MAX`).
const BUFFERS_MAX: usize = 1024;

/// Writes all buffers contiguously, starting at `offset`.
pub fn write(file: &File, mut buffers: &mut [IoSlice<'_>], mut offset: u64) -> Result<(), Errno> {
    while !buffers.is_empty() {
        let count = buffers.len().min(BUFFERS_MAX);
        match rustix::io::pwritev(file, &buffers[..count], offset) {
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

/// Reads `length` bytes at `offset`, or fewer at the end of the file.
pub fn read(file: &File, length: usize, offset: u64) -> Result<Vec<u8>, Errno> {
    let mut bytes = Vec::with_capacity(length);
    while bytes.len() < length {
        let at = offset + bytes.len() as u64;
        match rustix::io::pread(file, spare_capacity(&mut bytes), at) {
            Ok(0) => break,
            Ok(_) | Err(Errno::INTR) => {}
            Err(errno) => return Err(errno),
        }
    }
    // The vector's capacity may exceed the requested length.
    bytes.truncate(length);
    Ok(bytes)
}

/// Reads `length` bytes at `offset` if they are all in the page cache. Always returns `None` if the
/// file system cannot tell, unless it has no disk.
#[expect(unsafe_code, reason = "with rustix, the buffer would have to be zeroed first")]
pub fn read_cached(file: &File, length: usize, offset: u64) -> Option<Vec<u8>> {
    let mut bytes = Vec::<u8>::with_capacity(length);
    let buffer = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: length };
    let at = offset.try_into().ok()?;
    // SAFETY: the file is open, and `buffer` describes memory that the vector owns.
    let count = unsafe { libc::preadv2(file.as_raw_fd(), &buffer, 1, at, libc::RWF_NOWAIT) };
    if usize::try_from(count) == Ok(length) {
        // SAFETY: the kernel has initialized that many bytes.
        unsafe { bytes.set_len(length) };
        return Some(bytes);
    }
    let is_in_memory = count < 0
        && std::io::Error::last_os_error().raw_os_error() == Some(libc::EOPNOTSUPP)
        // Only files of tmpfs have seals. Unlike `statfs`, this never contacts an NFS server.
        && rustix::fs::fcntl_get_seals(file).is_ok();
    is_in_memory.then(|| read(file, length, offset).ok())?
}
