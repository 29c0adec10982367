//! Backup targets: a local directory, or a bucket of an S3-compatible object store.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::ready;
use std::path::{Path as LocalPath, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_encryption::{Key, KeyFile};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};

use crate::bucket::{self, KEY_BYTES_MAX};
use crate::connector::Connector;
use crate::error::is_missing_object;
use crate::retry::Retry;
use crate::{Error, Progress, directory, file, name, variables};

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
    /// Whether an unencrypted backup is read although there are keys, or made of an encrypted
    /// cluster.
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
        Self::check_address(text)?;
        match text.split_once("://") {
            None => Self::directory(LocalPath::new(text), create),
            Some(("file", path)) => Self::directory(LocalPath::new(path), create),
            Some(("s3", address)) => {
                let connector = Connector::new(std::env::var_os("AWS_CA_BUNDLE"))?;
                let store =
                    bucket::open(address, &variables::read(std::env::vars_os())?, connector)?;
                Ok(Self::new(store, text.to_owned(), None))
            }
            Some((scheme, _)) => {
                let text = format!("{scheme}:// is not supported: use a directory or s3://bucket");
                Err(Error::Target(text))
            }
        }
    }

    /// Refuses a mistyped URL, such as `s3:/bucket`, which is also a valid relative path.
    ///
    /// # Errors
    /// The error does not show the address, because it may contain a password.
    pub fn check_address(text: &str) -> Result<(), Error> {
        if text.contains("://") || !directory::is_mistyped(text) {
            return Ok(());
        }
        let text = "the backup location looks like a mistyped URL or an unexpanded variable: use \
                    s3://BUCKET/PREFIX for a bucket, or begin a directory with / or ./";
        Err(Error::Target(text.to_owned()))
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
    ///
    /// Without keys, it sets whether an encrypted cluster is backed up.
    #[must_use]
    pub fn with_unencrypted_allowed(self, allows_unencrypted: bool) -> Self {
        Self { allows_unencrypted, ..self }
    }

    /// Returns the counters of the operation that uses this target.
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
            directory::create(directory)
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
        if let Some(directory) = &self.directory {
            let file = directory.join(key.as_ref());
            let put = tokio::task::spawn_blocking(move || directory::write(&file, &bytes)).await;
            let put = put.unwrap_or_else(|error| Err(error.into()));
            let put =
                put.map_err(|it| object_store::Error::Generic { store: "file", source: it.into() });
            return put.map_err(self.store_error(path));
        }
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
            Err(error) if is_missing_object(&error) => Ok(None),
            Err(error) => Err(self.store_error(path)(error)),
        }
    }

    /// Whether the first byte of an object can be read.
    pub(crate) async fn is_readable(&self, path: &str) -> bool {
        self.store.get_range(&Path::from(path), 0..1).await.is_ok()
    }

    /// Deletes an object if it exists, and the directories that become empty.
    pub(crate) async fn delete(&self, path: &str) -> Result<(), Error> {
        let key = &Path::from(path);
        match self.retry.run(|| self.store.delete(key)).await {
            Err(error) if is_missing_object(&error) => Ok(()),
            deleted => deleted.map_err(self.store_error(path)),
        }
    }

    /// Deletes several objects, in any order.
    pub(crate) async fn delete_all(&self, paths: Vec<String>) -> Result<(), Error> {
        let deletions = stream::iter(paths).map(|path| async move { self.delete(&path).await });
        deletions.buffer_unordered(DELETE_CONCURRENCY).try_collect().await
    }

    /// Deletes the data files of a backup, and no other files.
    pub(crate) async fn delete_data_files(&self, name: &str) -> Result<(), Error> {
        if let Some(directory) = &self.directory {
            // The store lists no temporary files, and follows symbolic links.
            let backup = directory.join(name);
            let removed =
                tokio::task::spawn_blocking(move || directory::remove_data_files(&backup)).await;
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

    /// Lists the files in several top-level directories, with one request for 1,000 files. It omits
    /// a local directory that cannot be read.
    pub(crate) async fn objects_of(
        &self,
        names: &BTreeSet<&str>,
    ) -> Result<Vec<ObjectMeta>, Error> {
        let Some((first, last)) = names.first().zip(names.last()) else { return Ok(Vec::new()) };
        // The listings of a directory and of S3 Express are not sorted.
        if self.is_directory() || self.location.contains("--x-s3") {
            let mut all = Vec::new();
            for name in names {
                let listed = self.objects(name).await;
                all.extend(if self.is_directory() { listed.unwrap_or_default() } else { listed? });
            }
            return Ok(all);
        }
        // The character after `/` is `0`.
        let (start, end) = (&Path::from(*first), &Path::from(format!("{last}0")));
        let list = || {
            let listed = self.store.list_with_offset(None, start);
            listed.try_take_while(move |it| ready(Ok(it.location < *end))).boxed().try_collect()
        };
        let mut all: Vec<ObjectMeta> = self.retry.run(list).await.map_err(self.store_error(""))?;
        all.retain(|it| names.contains(name::of_path(it.location.as_ref())));
        Ok(all)
    }

    /// Lists the files in a top-level directory.
    pub(crate) async fn objects(&self, name: &str) -> Result<Vec<ObjectMeta>, Error> {
        let prefix = &Path::from(name);
        let listed = self.retry.run(|| self.store.list(Some(prefix)).try_collect()).await;
        listed.map_err(self.store_error(name))
    }

    #[cfg(test)]
    pub(crate) async fn list_directories(&self) -> Result<Vec<String>, Error> {
        Ok(self.top_level().await?.0)
    }

    /// Returns the top-level directories, sorted, and the files with their times in milliseconds.
    pub(crate) async fn top_level(&self) -> Result<(Vec<String>, BTreeMap<String, i64>), Error> {
        let listed = self.retry.run(|| self.store.list_with_delimiter(None)).await;
        let listed = listed.map_err(self.store_error(""))?;
        let names = listed.common_prefixes.iter().filter_map(|path| path.filename());
        let mut names: Vec<String> = names.map(str::to_owned).collect();
        names.sort_unstable();
        let file = |it: &ObjectMeta| (it.location.to_string(), it.last_modified.timestamp_millis());
        Ok((names, listed.objects.iter().map(file).collect()))
    }

    /// Makes all writes durable. A no-op for object stores, where a completed write is durable.
    pub(crate) async fn sync(&self) -> Result<(), Error> {
        let Some(directory) = self.directory.clone() else { return Ok(()) };
        let sync = move || kontiki_platform::sync_tree(&directory);
        let synced = tokio::task::spawn_blocking(sync).await.map_err(std::io::Error::other);
        let failed = |error| Error::Target(format!("failed to sync {}: {error}", self.location));
        synced.and_then(|synced| synced).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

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

    #[test]
    fn a_mistyped_url_is_no_directory() {
        let mistyped = "s3:/b s3:b S3:/b s3//b s3;//b s3/b s3:\\\\b 's3:/b' gs:b https:/host/b \
                        arn:aws:s3:::b b.s3.amazonaws.com/k nas:/b me@nas:b host:9000/b ~/b $STORE";
        for text in mistyped.split(' ') {
            assert!(open_error(Target::open(text, false)).contains("mistyped URL"), "{text}");
        }
        for text in ["./s3:/b", "/mnt/s3/b", "s3-copies", "s3", "files/b", "2026-12-24T18:00:00/b"]
        {
            Target::check_address(text).unwrap();
        }
    }

    #[tokio::test]
    async fn new_files_are_private_unless_their_directory_is_shared_with_a_group() {
        for (existing, readers) in [(0o755, 0o400), (0o2775, 0o440)] {
            let root = tempfile::tempdir().unwrap();
            let mode = |path| root.path().join(path).metadata().unwrap().permissions().mode();
            std::fs::set_permissions(&root, std::fs::Permissions::from_mode(existing)).unwrap();
            // This file shows what the umask allows.
            std::fs::write(root.path().join("default"), "").unwrap();
            let target = Target::open(root.path().join("a").to_str().unwrap(), true).unwrap();
            target.put("b/c/d", "rows".into()).await.unwrap();
            for path in ["a", "a/b", "a/b/c", "a/b/c/d"] {
                assert_eq!(mode(path) & 0o447, readers & mode("default"), "{path}");
            }
            assert_eq!(mode("") & 0o7777, existing);
        }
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
