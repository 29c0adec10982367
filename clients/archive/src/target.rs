//! Backup targets: a local directory, or a bucket of an S3-compatible object store.

use std::fmt;
use std::path::{Path as LocalPath, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ObjectStore, ObjectStoreExt as _, RetryConfig};

use crate::Error;

/// Timeout of one request, including the transfer of a file of several megabytes.
const REQUEST_TIMEOUT: &str = "300 seconds";

/// Settings that each configure a source of S3 credentials.
const CREDENTIALS: [Key; 6] = [
    Key::AccessKeyId,
    Key::SecretAccessKey,
    Key::WebIdentityTokenFile,
    Key::ContainerCredentialsRelativeUri,
    Key::ContainerCredentialsFullUri,
    Key::MetadataEndpoint,
];

/// A directory or bucket that holds backups.
#[derive(Clone)]
pub struct Target {
    store: Arc<dyn ObjectStore>,
    location: String,
    /// The backup directory, whose writes must be synced explicitly. `None` for a bucket.
    directory: Option<PathBuf>,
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
    /// `text` is not a valid target, or the directory does not exist.
    pub fn open(text: &str, create: bool) -> Result<Self, Error> {
        match text.split_once("://") {
            None => Self::directory(LocalPath::new(text), create),
            Some(("file", path)) => Self::directory(LocalPath::new(path), create),
            Some(("s3", address)) => Self::bucket(address, AmazonS3Builder::from_env()),
            Some((scheme, _)) => {
                let text = format!("{scheme}:// is not supported: use a directory or s3://bucket");
                Err(Error::Target(text))
            }
        }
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
        Ok(Self { store: Arc::new(store), location, directory: Some(directory.to_owned()) })
    }

    fn bucket(address: &str, builder: AmazonS3Builder) -> Result<Self, Error> {
        let location = format!("s3://{address}");
        let (bucket, prefix) = address.split_once('/').unwrap_or((address, ""));
        if bucket.is_empty() {
            return Err(Error::Target(format!("{location} has no bucket: use s3://bucket/prefix")));
        }
        // Query the instance metadata service only if it is configured explicitly: outside of the
        // cloud the request would hang, or an untrusted host could respond.
        if CREDENTIALS.iter().all(|key| builder.get_config_value(key).is_none()) {
            let text = "no S3 credentials found: set AWS_ACCESS_KEY_ID and \
                        AWS_SECRET_ACCESS_KEY, or, to use the instance's IAM role, set \
                        AWS_METADATA_ENDPOINT=http://169.254.169.254";
            return Err(Error::Target(text.to_owned()));
        }
        let endpoint = [Key::S3Endpoint, Key::Endpoint];
        let endpoint = endpoint.iter().find_map(|key| builder.get_config_value(key));
        let is_plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
        let retry = RetryConfig {
            max_retries: 8,
            retry_timeout: Duration::from_secs(60),
            ..RetryConfig::default()
        };
        let mut builder = builder
            .with_bucket_name(bucket)
            .with_retry(retry)
            .with_config(Key::Client(ClientConfigKey::Timeout), REQUEST_TIMEOUT);
        if is_plain {
            builder = builder.with_allow_http(true);
        }
        // Fails only if a crypto provider is already installed.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let failed = |source| Error::Store { what: location.clone(), source };
        let store = builder.build().map_err(failed)?;
        let prefix = Path::parse(prefix)
            .map_err(|error| Error::Target(format!("invalid prefix in {location}: {error}")))?;
        Ok(Self { store: Arc::new(PrefixStore::new(store, prefix)), location, directory: None })
    }

    fn store_error(&self, path: &str) -> impl FnOnce(object_store::Error) -> Error {
        let what = format!("{}/{path}", self.location.trim_end_matches('/'));
        move |source| Error::Store { what, source }
    }

    /// Writes an object atomically.
    pub(crate) async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        let put = self.store.put(&Path::from(path), bytes.into()).await;
        put.map(drop).map_err(self.store_error(path))
    }

    /// Reads an object. Returns `None` if it does not exist.
    pub(crate) async fn get(&self, path: &str) -> Result<Option<Bytes>, Error> {
        match self.store.get(&Path::from(path)).await {
            Ok(found) => found.bytes().await.map(Some).map_err(self.store_error(path)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.store_error(path)(error)),
        }
    }

    /// Returns the names of all top-level directories, sorted.
    pub(crate) async fn list_directories(&self) -> Result<Vec<String>, Error> {
        let listed = self.store.list_with_delimiter(None).await.map_err(self.store_error(""))?;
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
        let keys = || {
            let builder = AmazonS3Builder::new().with_access_key_id("id");
            builder.with_secret_access_key("hidden-key")
        };
        assert!(open_error(Target::bucket("/prefix", keys())).contains("no bucket"));
        let partial = AmazonS3Builder::new().with_access_key_id("id");
        assert!(open_error(Target::bucket("bucket", partial)).contains("SecretAccessKey"));
        let none = open_error(Target::bucket("bucket/prefix", AmazonS3Builder::new()));
        assert!(none.contains("AWS_ACCESS_KEY_ID"), "{none}");
        let complete = Target::bucket("bucket/prefix", keys()).expect("opening sends no request");
        assert!(!format!("{complete:?} {complete}").contains("hidden-key"));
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
