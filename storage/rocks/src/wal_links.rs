//! Hard links that preserve the WAL files and the journal during recovery.
//!
//! Recovery deletes both before it is known whether the store is intact. If the store turns out to
//! be corrupt, these links are the only copy of the intact writes after the corruption.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use kontiki_encryption::Key;

use crate::{encryption, journal, wal};

const EXTENSION: &str = "kept";

/// Size of a WAL file that contains one empty write batch. Each failed attempt to open a corrupt
/// store may leave such a file.
const EMPTY_LOG_BYTES: u64 = 7 + 12;

/// Creates hard links to the WAL files and the journal (a copy of the WAL's tail), keeping any
/// links from earlier recovery attempts. A failure is only logged, because some file systems don't
/// support hard links.
pub fn link(dir: &Path, key: Option<&Key>) {
    if let Err(error) = try_link(dir, encryption::header_bytes(key) + EMPTY_LOG_BYTES) {
        tracing::warn!(dir = %dir.display(), %error,
            "failed to hard-link the write-ahead log; no copy will remain if it is corrupt");
    }
}

fn try_link(dir: &Path, empty_bytes: u64) -> io::Result<()> {
    let logs = wal::files(dir).map(|(_, entry)| entry.path());
    for path in logs.chain([dir.join(journal::FILE)]) {
        if journal::none_if_missing(fs::metadata(&path))?.is_some_and(|it| it.len() > empty_bytes) {
            let mut link = path.clone().into_os_string();
            link.push(format!(".{EXTENSION}"));
            journal::none_if_missing(fs::remove_file(&link))?;
            fs::hard_link(&path, &link)?;
        }
    }
    File::open(dir)?.sync_all()
}

/// Removes the hard links to the WAL files after a successful recovery. Links that cannot be
/// removed now are removed at the next start.
pub fn unlink(dir: &Path) {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    for path in paths.filter(|path| path.extension().is_some_and(|it| it == EXTENSION)) {
        if let Err(error) = fs::remove_file(&path) {
            tracing::warn!(path = %path.display(), %error, "failed to remove hard link");
        }
    }
}
