//! Positional reads and writes that retry until complete.

use std::fs::File;
use std::io::IoSlice;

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
