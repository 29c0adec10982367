//! File operations for fault injection: corrupting a node's files and filling its disk.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Lists all files under a directory, recursively and sorted. Directories that disappear during the
/// scan are skipped.
pub fn list_recursive(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut pending = vec![directory.to_path_buf()];
    while let Some(directory) = pending.pop() {
        let Ok(entries) = fs::read_dir(&directory) else { continue };
        for entry in entries.flatten() {
            let path = entry.path();
            if path.is_dir() {
                pending.push(path);
            } else {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Returns the offset of the first occurrence of `bytes` in a file.
pub fn find_bytes(path: &Path, bytes: &[u8]) -> io::Result<Option<u64>> {
    Ok(offsets_of(&fs::read(path)?, bytes).first().map(|at| *at as u64))
}

/// Returns the offsets of `wanted` in `bytes`. Test programs are not optimized, so a loop of their
/// own would take seconds for each preallocated file.
pub fn offsets_of(bytes: &[u8], wanted: &[u8]) -> Vec<usize> {
    memchr::memmem::find_iter(bytes, wanted).collect()
}

/// Flips the lowest bit of the byte at offset `at`.
pub fn flip_bit(path: &Path, at: u64) -> io::Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, at)?;
    byte[0] ^= 1;
    file.write_all_at(&byte, at)?;
    file.sync_all()
}

/// Writes a filler file into a directory until about `leave_bytes` are free on its disk. Returns
/// the file's path.
pub fn fill_disk(directory: &Path, leave_bytes: u64) -> io::Result<PathBuf> {
    let path = directory.join("filler");
    let mut file = File::create(&path)?;
    let block = vec![0x5a_u8; 1 << 20];
    loop {
        let space = rustix::fs::statvfs(directory)?;
        if space.f_bavail * space.f_frsize < leave_bytes + block.len() as u64 {
            return Ok(path);
        }
        file.write_all(&block)?;
    }
}
