//! The data directory and its exclusive lock.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};

/// Name of the lock file.
pub const LOCK_FILE: &str = "kontiki.lock";
/// Name of the key-value store's directory.
pub const ROWS_DIR: &str = "rows";
/// Name of the payload segments' directory.
pub const SEGMENTS_DIR: &str = "segments";

/// A data directory that this process has locked. Dropping the value releases the lock.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    /// The locked file. The operating system releases the lock when the process exits or crashes.
    _lock: File,
}

/// An error from locking the data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error(
        "data directory {} is in use by process {holder}: stop that process, or use another \
         directory (--data-dir)",
        path.display()
    )]
    InUse {
        /// Path of the data directory.
        path: PathBuf,
        /// Process id of the lock holder, or `(unknown)`.
        holder: String,
    },
    /// The directory cannot be created or written.
    #[error("failed to access data directory {}: {source}", path.display())]
    Io {
        /// The directory or its lock file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
}

impl DataDir {
    /// Creates the directory if it does not exist, and locks it.
    ///
    /// # Errors
    /// Another process holds the lock, or the directory is not writable.
    pub fn lock(path: &Path) -> Result<Self, DataDirError> {
        let failed = |source| DataDirError::Io { path: path.to_owned(), source };
        kontiki_storage::files::create_private_dir(path).map_err(failed)?;
        let lock = path.join(LOCK_FILE);
        let failed = |source| DataDirError::Io { path: lock.clone(), source };
        let mut file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(&lock)
            .map_err(failed)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                // The process id is only used in the error message.
                let _ = file.read_to_string(&mut holder);
                let holder = holder.trim();
                let holder = if holder.is_empty() { "(unknown)" } else { holder };
                return Err(DataDirError::InUse {
                    path: path.to_owned(),
                    holder: holder.to_owned(),
                });
            }
            Err(TryLockError::Error(source)) => return Err(failed(source)),
        }
        // The process id is informational, so a full disk must not prevent startup here.
        let written = file.set_len(0).and_then(|()| file.rewind());
        if let Err(error) = written.and_then(|()| writeln!(file, "{}", std::process::id())) {
            tracing::warn!(file = %lock.display(), %error, "failed to write process id to lock \
                 file");
        }
        Ok(Self { path: path.to_owned(), _lock: file })
    }

    /// Returns the directory of the key-value store.
    pub fn rows(&self) -> PathBuf {
        self.path.join(ROWS_DIR)
    }

    /// Returns the directory of the payload segments.
    pub fn segments(&self) -> PathBuf {
        self.path.join(SEGMENTS_DIR)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_new_directory_is_private_and_an_existing_one_keeps_its_mode() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("data");
        for mode in [0o700, 0o750] {
            DataDir::lock(&path).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode);
            fs::set_permissions(&path, fs::Permissions::from_mode(0o750)).unwrap();
        }
    }

    #[test]
    fn a_directory_has_one_owner_at_a_time() {
        let scratch = tempfile::tempdir().expect("temp dir is created");
        let path = scratch.path().join("deep").join("data");
        let first = DataDir::lock(&path).expect("the directory is unlocked");
        let error = DataDir::lock(&path).expect_err("the directory is locked").to_string();
        assert!(error.contains(&path.display().to_string()), "{error}");
        let own = format!("in use by process {}:", std::process::id());
        assert!(error.contains(&own), "{error}");
        drop(first);
        DataDir::lock(&path).expect("the lock was released");
    }

    #[test]
    fn the_error_names_a_path_that_is_not_a_directory() {
        let scratch = tempfile::tempdir().expect("temp dir is created");
        let path = scratch.path().join("file");
        fs::write(&path, "").unwrap();
        let error = DataDir::lock(&path).expect_err("the path is a file").to_string();
        assert!(error.contains(&path.display().to_string()), "{error}");
    }
}
