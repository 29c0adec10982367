//! Errors of backup operations.

/// A failure to create, list, verify or restore a backup.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The backup location (a directory or bucket) is invalid, misconfigured or unusable.
    #[error("{0}")]
    Target(String),
    /// The backup or the target directory does not exist.
    #[error("{0}")]
    NotFound(String),
    /// Files of the backup are missing or corrupt.
    #[error("backup is corrupt: {}", .0.join("; "))]
    Corrupt(Vec<String>),
    /// An operation on the directory or object store failed.
    #[error("{what}: {}", reason(.source))]
    Store {
        /// The location of the directory, bucket or file on which the operation failed.
        what: String,
        /// The underlying error.
        source: object_store::Error,
    },
    /// The cluster rejected a request or is unreachable.
    #[error(transparent)]
    Cluster(#[from] kontiki_client::Error),
}

/// Returns the message of the root cause, which is the most specific one.
fn reason(error: &dyn std::error::Error) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
