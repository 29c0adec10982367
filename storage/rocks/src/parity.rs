//! Parity files, from which a damaged SST file is repaired in place.
//!
//! An SST file mixes small record batches and other rows of all shards. RocksDB can neither skip
//! nor replace one damaged block, so a copy from another replica would not help.
//!
//! The pages of a file are interleaved into groups, and one damaged page of each group can be
//! restored. SST files never change, so `NUMBER.parity` is written once, shortly after
//! `NUMBER.sst`. Only a file that RocksDB has failed to read is repaired, and RocksDB then verifies
//! its own checksums again.
//!
//! ```text
//! [length of the SST file u64][CRC-32C of each page u32]...[XOR of each group's pages]...
//! [CRC-32C of the above u32]
//! ```

mod code;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use kontiki_lock::Mutex;

pub use self::code::Parity;

/// The parity files of one store.
pub struct ParityFiles {
    pub dir: PathBuf,
    /// The version of RocksDB's list of files for which the parity files are complete.
    pub version: AtomicU64,
    /// The SST files that were repaired. Also allows only one repair at a time.
    repaired: Mutex<BTreeSet<u64>>,
    repaired_pages: AtomicU64,
    /// The SST file whose parity was verified last.
    pub verified: AtomicU64,
    /// The SST file whose repair failed last. Every read of it tries again, but logs nothing.
    failed: AtomicU64,
}

pub fn table_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:06}.sst"))
}

pub fn parity_path(table: &Path) -> PathBuf {
    table.with_extension("parity")
}

/// Returns the number of the SST file that an error names. RocksDB reports it only as text.
pub fn named_table(text: &str) -> Option<u64> {
    let (before, _) = text.split_once(".sst")?;
    before.rsplit('/').next()?.parse().ok()
}

impl ParityFiles {
    pub fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            version: AtomicU64::new(u64::MAX),
            repaired: Mutex::default(),
            repaired_pages: AtomicU64::new(0),
            verified: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        }
    }

    pub fn repaired_pages(&self) -> u64 {
        self.repaired_pages.load(Ordering::Relaxed)
    }

    /// Calls `read`, and again after each repair of a file that made it fail.
    pub fn with_repair<T, E: Display>(
        &self,
        mut read: impl FnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut tried = Vec::new();
        loop {
            let result = read();
            match result.as_ref().err().and_then(|error| named_table(&error.to_string())) {
                Some(number) if !tried.contains(&number) && self.repair_table(number) => {
                    tried.push(number);
                }
                Some(_) | None => return result,
            }
        }
    }

    /// Repairs the SST file that `error` names. Returns whether it was damaged and is intact now.
    pub fn repair(&self, error: &impl Display) -> bool {
        named_table(&error.to_string()).is_some_and(|number| self.repair_table(number))
    }

    fn repair_table(&self, number: u64) -> bool {
        let path = table_path(&self.dir, number);
        kontiki_storage::blocking::run(|| {
            let mut repaired = self.repaired.lock();
            match repair_in_place(&path) {
                // Another reader may have repaired the file meanwhile.
                Ok(0) => repaired.contains(&number),
                Ok(pages) => {
                    tracing::warn!(file = %path.display(), pages,
                        "repaired a damaged SST file from its parity; check the disk");
                    self.repaired_pages.fetch_add(pages, Ordering::Relaxed);
                    repaired.insert(number);
                    true
                }
                Err(error) => {
                    if self.failed.swap(number, Ordering::Relaxed) != number {
                        tracing::warn!(file = %path.display(), %error, "cannot repair an SST file");
                    }
                    false
                }
            }
        })
    }

    /// Removes the parity files whose SST file is gone. They may reveal deleted rows.
    pub fn remove_obsolete(&self, live: &BTreeSet<u64>) -> io::Result<()> {
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let number = name.to_str().and_then(|name| name.strip_suffix(".parity")?.parse().ok());
            if number.is_some_and(|number| !live.contains(&number)) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

/// Calls must not run concurrently, because they share a temporary file.
pub fn write_parity(table: &Path) -> io::Result<()> {
    let encoded = Parity::of(&File::open(table)?)?.encode();
    // No SST file has the number 0, so every release removes this file as obsolete after a crash.
    let temporary = parity_path(&table.with_file_name("000000"));
    let mut file = File::create(&temporary)?;
    file.write_all(&encoded)?;
    file.sync_data()?;
    // The directory needs no sync: a missing parity file is written again.
    fs::rename(temporary, parity_path(table))
}

/// Whether `bytes` are a parity file whose writing a power cut has interrupted. Release 0.2.0 wrote
/// in place and did not sync the checksum, so its files can be short, or have zeros there.
pub fn is_unfinished(table: &Path, bytes: &[u8]) -> bool {
    let Ok(parity) = File::open(table).and_then(|file| Parity::of(&file)) else { return false };
    let expected = parity.encode();
    let (body, crc) = expected.split_at(expected.len() - 4);
    let is_unsynced = |found: &[u8]| {
        found.len() == crc.len() && found.iter().zip(crc).all(|(it, right)| it == right || *it == 0)
    };
    bytes.len() < expected.len() || bytes.strip_prefix(body).is_some_and(is_unsynced)
}

fn read_parity(table: &Path) -> io::Result<Parity> {
    let bytes = fs::read(parity_path(table))
        .map_err(|error| io::Error::new(error.kind(), format!("reading its parity: {error}")))?;
    Parity::decode(&bytes).ok_or_else(|| io::Error::other("its parity file is damaged too"))
}

/// Returns the number of pages written. Writing a page also makes the device remap a bad sector.
fn repair_in_place(table: &Path) -> io::Result<u64> {
    let parity = read_parity(table)?;
    let file = File::options().read(true).write(true).open(table)?;
    let pages = parity.restore(&file, |_, _| Ok(()))?;
    for (offset, page) in &pages {
        file.write_all_at(page, *offset)?;
    }
    file.sync_data()?;
    Ok(pages.len() as u64)
}

/// If `table` is damaged and can be repaired, writes a repaired copy to `to` and returns true.
pub fn copy_repaired(table: &Path, to: &Path) -> io::Result<bool> {
    let (Ok(file), Ok(parity)) = (File::open(table), read_parity(table)) else { return Ok(false) };
    if !parity.clone().restore(&file, |_, _| Ok(())).is_ok_and(|pages| !pages.is_empty()) {
        return Ok(false);
    }
    let copy = File::create_new(to)?;
    for (offset, page) in parity.restore(&file, |offset, page| copy.write_all_at(page, offset))? {
        copy.write_all_at(&page, offset)?;
    }
    Ok(true)
}

#[cfg(test)]
mod tests;
