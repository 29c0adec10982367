//! Backup targets: a local directory, or a bucket of an S3-compatible object store.

use std::fmt;
use std::path::{Path as LocalPath, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_encryption::{Key, KeyFile};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};

use crate::bucket::{self, KEY_BYTES_MAX};
use crate::retry::Retry;
use crate::{Error, Progress, file, variables};

/// Number of objects that are deleted concurrently.
const DELETE_CONCURRENCY: usize = 8;

/// A directory or bucket that holds backups.
#[derive(Clone)]
pub struct Target {
    store: Arc<dyn ObjectStore>,
    retry: Arc<Retry>,
    location: String,
    /// The backup directory, whose writes must be synced explicitly. `None` for a bucket.
    directory: Option<PathBuf>,
    pub(crate) keys: Option<KeyFile>,
    /// Whether an unencrypted backup is read although there are keys.
    pub(crate) allows_unencrypted: bool,
    progress: Arc<Progress>,
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Target").field(&self.location).finish()
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location)
    }
}

impl Target {
    /// Opens a directory, or `s3://bucket/prefix` with the standard `AWS_` environment variables.
    /// If `create` is set, a missing directory is created.
    ///
    /// # Errors
    /// `text` is not a valid target, a variable is invalid, or the directory does not exist.
    pub fn open(text: &str, create: bool) -> Result<Self, Error> {
        match text.split_once("://") {
            None => Self::directory(LocalPath::new(text), create),
            Some(("file", path)) => Self::directory(LocalPath::new(path), create),
            Some(("s3", address)) => {
                let store = bucket::open(address, &variables::read(std::env::vars_os())?)?;
                Ok(Self::new(store, text.to_owned(), None))
            }
            Some((scheme, _)) => {
                let text = format!("{scheme}:// is not supported: use a directory or s3://bucket");
                Err(Error::Target(text))
            }
        }
    }

    fn new(store: impl ObjectStore, location: String, directory: Option<PathBuf>) -> Self {
        let (store, retry, progress) = (Arc::new(store), Arc::default(), Arc::default());
        Self { store, retry, location, directory, keys: None, allows_unencrypted: false, progress }
    }

    /// Encrypts new backups with the first of `keys`, and reads only backups of one of them.
    #[must_use]
    pub fn with_keys(self, keys: Option<KeyFile>) -> Self {
        Self { keys, ..self }
    }

    /// Sets whether unencrypted backups are read despite [keys](Self::with_keys). Anyone who can
    /// write to the store can forge those.
    #[must_use]
    pub fn with_unencrypted_allowed(self, allows_unencrypted: bool) -> Self {
        Self { allows_unencrypted, ..self }
    }

    /// Returns the counters of the operation that uses this target.
    #[must_use]
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Returns the key of new backups.
    pub(crate) fn key(&self) -> Option<&Key> {
        self.keys.as_ref().map(KeyFile::primary)
    }

    fn directory(directory: &LocalPath, create: bool) -> Result<Self, Error> {
        let location = directory.display().to_string();
        if location.is_empty() {
            return Err(Error::Target("directory name must not be empty".to_owned()));
        }
        if create {
            std::fs::create_dir_all(directory)
                .map_err(|error| Error::Target(format!("failed to create {location}: {error}")))?;
        } else if !directory.is_dir() {
            return Err(Error::NotFound(format!("directory {location} does not exist")));
        }
        let store = LocalFileSystem::new_with_prefix(directory);
        let store = store.map_err(|source| Error::Store { what: location.clone(), source })?;
        Ok(Self::new(store.with_automatic_cleanup(true), location, Some(directory.to_owned())))
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.directory.is_some()
    }

    fn store_error(&self, path: &str) -> impl FnOnce(object_store::Error) -> Error {
        let what = format!("{}/{path}", self.location.trim_end_matches('/'));
        move |source| Error::Store { what, source }
    }

    /// Writes an object atomically.
    pub(crate) async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        let key = &Path::from(path);
        let put = self.retry.run(|| self.store.put(key, bytes.clone().into())).await;
        put.map(drop).map_err(self.store_error(path))
    }

    /// Reads an object. Returns `None` if it does not exist.
    pub(crate) async fn get(&self, path: &str) -> Result<Option<Bytes>, Error> {
        // The path can come from the user, and the S3 client panics if a URL is too long.
        if path.len() > KEY_BYTES_MAX {
            return Ok(None);
        }
        let (store, key) = (&self.store, &Path::from(path));
        match self.retry.run(|| async move { store.get(key).await?.bytes().await }).await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.store_error(path)(error)),
        }
    }

    /// Deletes an object if it exists, and the directories that become empty.
    pub(crate) async fn delete(&self, path: &str) -> Result<(), Error> {
        let key = &Path::from(path);
        match self.retry.run(|| self.store.delete(key)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.store_error(path)(error)),
        }
    }

    /// Deletes several objects, in any order.
    pub(crate) async fn delete_all(&self, paths: Vec<String>) -> Result<(), Error> {
        let deletions = stream::iter(paths).map(|path| async move { self.delete(&path).await });
        deletions.buffer_unordered(DELETE_CONCURRENCY).try_collect().await
    }

    /// Deletes the data files of a backup whose manifest does not list them, and no other files.
    pub(crate) async fn delete_data_files(&self, name: &str) -> Result<(), Error> {
        if let Some(directory) = &self.directory {
            // The store lists no temporary files, and follows symbolic links.
            let backup = directory.join(name);
            let removed = tokio::task::spawn_blocking(move || remove_data_files(&backup)).await;
            let removed = removed.unwrap_or_else(|error| Err(error.into()));
            let failed = |error| Error::Target(format!("failed to delete {self}/{name}: {error}"));
            return removed.map_err(failed);
        }
        let paths = self.objects(name).await?.into_iter().map(|object| object.location.to_string());
        let is_data = |path: &String| match path.split('/').collect::<Vec<_>>()[..] {
            [_, directory, file] => file::is_directory_name(directory) && file::is_file_name(file),
            _ => false,
        };
        self.delete_all(paths.filter(is_data).collect()).await
    }

    /// Returns the time of the last write in a top-level directory by the store's clock, in seconds
    /// since 1970; `None` if it has no files.
    pub(crate) async fn modified_s(&self, name: &str) -> Result<Option<i64>, Error> {
        Ok(self.objects(name).await?.iter().map(|object| object.last_modified.timestamp()).max())
    }

    /// Lists the files in a top-level directory.
    pub(crate) async fn objects(&self, name: &str) -> Result<Vec<ObjectMeta>, Error> {
        let prefix = &Path::from(name);
        let listed = self.retry.run(|| self.store.list(Some(prefix)).try_collect()).await;
        listed.map_err(self.store_error(name))
    }

    /// Returns the names of all top-level directories, sorted.
    pub(crate) async fn list_directories(&self) -> Result<Vec<String>, Error> {
        let listed = self.retry.run(|| self.store.list_with_delimiter(None)).await;
        let listed = listed.map_err(self.store_error(""))?;
        let names = listed.common_prefixes.iter().filter_map(|path| path.filename());
        let mut names: Vec<String> = names.map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Makes all writes durable. A no-op for object stores, where a completed write is durable.
    pub(crate) async fn sync(&self) -> Result<(), Error> {
        let Some(directory) = self.directory.clone() else { return Ok(()) };
        let sync = move || {
            let open = std::fs::File::open(&directory);
            open.and_then(|directory| rustix::fs::syncfs(&directory).map_err(std::io::Error::from))
        };
        let synced = tokio::task::spawn_blocking(sync).await.map_err(std::io::Error::other);
        let failed = |error| Error::Target(format!("failed to sync {}: {error}", self.location));
        synced.and_then(|synced| synced).map_err(failed)
    }
}

/// Removes the data files in the directory of a backup, and the directories that are then empty.
fn remove_data_files(backup: &LocalPath) -> std::io::Result<()> {
    let entries = match std::fs::read_dir(backup) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for shard in entries {
        let shard = shard?;
        let is_own = shard.file_name().to_str().is_some_and(file::is_directory_name);
        if !is_own || !shard.file_type()?.is_dir() {
            continue;
        }
        for entry in std::fs::read_dir(shard.path())? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(file::is_file_name) {
                std::fs::remove_file(entry.path())?;
            }
        }
        // This fails if other files remain.
        let _ = std::fs::remove_dir(shard.path());
    }
    let _ = std::fs::remove_dir(backup);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_error(opened: Result<Target, Error>) -> String {
        opened.expect_err("the target is invalid").to_string()
    }

    #[test]
    fn invalid_targets_are_rejected() {
        assert!(open_error(Target::open("gs://bucket", false)).contains("gs:// is not supported"));
        assert!(open_error(Target::open("", true)).contains("not be empty"));
        assert!(open_error(Target::open("/nowhere/at/all", false)).contains("/nowhere/at/all"));
    }

    #[tokio::test]
    async fn a_directory_target_puts_lists_and_gets_objects() {
        let directory = tempfile::tempdir().expect("temp dir is writable");
        let path = directory.path().join("new").display().to_string();
        let target = Target::open(&path, true).expect("temp dir is writable");
        target.put("b/1", "one".into()).await.expect("temp dir is writable");
        target.put("a/x/2", "two".into()).await.expect("temp dir is writable");
        target.sync().await.expect("temp dir supports sync");
        assert_eq!(target.list_directories().await.expect("directory exists"), ["a", "b"]);
        assert_eq!(target.get("a/x/2").await.expect("object exists"), Some("two".into()));
        assert_eq!(target.get("a/x/3").await.expect("a missing object is not an error"), None);
    }
}
