//! Second names for the log files and the journal while a store is recovered.
//!
//! Recovery deletes both before it is known whether the store is whole. In a refused store, these
//! hard links are the only copy of the intact writes behind the damage.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use crate::{journal, wal};

const EXTENSION: &str = "kept";

/// The record of an empty batch. Every attempt to open a refused store may leave such a log.
const EMPTY_LOG_BYTES: u64 = 7 + 12;

/// Links the files, and leaves the links of earlier attempts whose files are gone. A failure is no
/// reason to refuse a store: some file systems have no links.
pub fn link(dir: &Path) {
    if let Err(error) = try_link(dir) {
        tracing::warn!(dir = %dir.display(), %error,
            "linking the write-ahead log failed: if it is damaged, no copy will be kept");
    }
}

fn try_link(dir: &Path) -> io::Result<()> {
    let logs = wal::files(dir).map(|(_, entry)| entry.path());
    for path in logs.chain([dir.join(journal::FILE)]) {
        if journal::existing(fs::metadata(&path))?.is_some_and(|it| it.len() > EMPTY_LOG_BYTES) {
            let mut link = path.clone().into_os_string();
            link.push(format!(".{EXTENSION}"));
            journal::existing(fs::remove_file(&link))?;
            fs::hard_link(&path, &link)?;
        }
    }
    File::open(dir)?.sync_all()
}

/// Removes the links of a store that is whole. Any that stay are removed at the next start.
pub fn unlink(dir: &Path) {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    for path in paths.filter(|path| path.extension().is_some_and(|it| it == EXTENSION)) {
        if let Err(error) = fs::remove_file(&path) {
            tracing::warn!(path = %path.display(), %error, "removing a link failed");
        }
    }
}
