//! Keeps one [parity file](crate::parity) for each live SST file.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::{fs, io};

use kontiki_storage::error::UNREADABLE_ERRNOS;
use rocksdb::properties;
use rustix::io::Errno;

use crate::engine::Store;
use crate::low_space;
use crate::parity::{Parity, is_unfinished, named_table, parity_path, table_path, write_parity};

/// The bytes of SST files that one update reads at most, unless one file is larger.
const UPDATE_BYTES_MAX: u64 = 256 << 20;

impl Store {
    /// Returns the numbers of the SST files in the MANIFEST. RocksDB never reuses those.
    pub fn live_tables(&self) -> io::Result<BTreeSet<u64>> {
        let files = self.db.live_files().map_err(io::Error::other)?;
        Ok(files.iter().filter_map(|file| named_table(&file.name)).collect())
    }

    /// Writes missing parity files and removes obsolete ones. The next call continues its work.
    /// Calls must not run concurrently.
    pub fn update_parity(&self) {
        let version = self.property_sum(properties::CURRENT_SUPER_VERSION_NUMBER);
        if self.parity.version.load(Ordering::Relaxed) == version {
            return;
        }
        match self.try_update_parity() {
            Ok(true) => self.parity.version.store(version, Ordering::Relaxed),
            Ok(false) => {}
            Err(error) => tracing::debug!(%error, "failed to list the SST or parity files"),
        }
    }

    /// Verifies the next parity file in turn, and rewrites it if it is damaged, unfinished or
    /// missing. Returns whether it was damaged. Must not run concurrently with
    /// [`update_parity`](Self::update_parity).
    pub fn verify_next_parity(&self) -> bool {
        let Ok(live) = self.live_tables() else { return false };
        let later = self.parity.verified.load(Ordering::Relaxed) + 1;
        let Some(&number) = live.range(later..).next().or(live.first()) else { return false };
        self.parity.verified.store(number, Ordering::Relaxed);
        let table = table_path(&self.parity.dir, number);
        let is_damage = |errno: Errno| UNREADABLE_ERRNOS.contains(&errno);
        let damage = match fs::read(parity_path(&table)) {
            Ok(bytes) if Parity::decode(&bytes).is_none() => {
                (!is_unfinished(&table, &bytes)).then(|| io::Error::other("wrong checksum"))
            }
            Err(error) if Errno::from_io_error(&error).is_some_and(is_damage) => Some(error),
            // A lack of file descriptors or memory says nothing about the file.
            Ok(_) | Err(_) => return false,
        };
        let is_removed = fs::remove_file(parity_path(&table)).is_ok();
        let damage = damage.filter(|_| is_removed);
        if let Some(error) = &damage {
            tracing::warn!(file = %table.display(), %error,
                "rewriting the damaged parity of an SST file; check the disk");
        }
        self.parity.version.store(u64::MAX, Ordering::Relaxed);
        self.update_parity();
        damage.is_some()
    }

    /// Returns whether no work remains.
    fn try_update_parity(&self) -> io::Result<bool> {
        let live = self.live_tables()?;
        self.parity.remove_obsolete(&live)?;
        let mut read_bytes = 0;
        // The oldest files are the most likely to stay.
        for path in live.into_iter().map(|number| table_path(&self.parity.dir, number)) {
            // A compaction may have removed the file meanwhile.
            let Ok(length) = fs::metadata(&path).map(|it| it.len()) else { continue };
            let needed = Parity::encoded_bytes(length);
            if fs::metadata(parity_path(&path)).is_ok_and(|it| it.len() == needed) {
                continue;
            }
            let free = self.writable_bytes().saturating_sub(needed);
            if read_bytes >= UPDATE_BYTES_MAX
                || free == 0
                || low_space::is_low(&self.options, free, true)
            {
                return Ok(false);
            }
            read_bytes += length;
            // This is tried again when the list of files changes.
            if let Err(error) = write_parity(&path) {
                tracing::debug!(file = %path.display(), %error, "failed to write a parity file");
            }
        }
        Ok(true)
    }
}
