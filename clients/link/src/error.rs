//! The errors of links.

/// The failure of a link or command. No variant contains a secret, a URL's path or a message.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file or an argument is invalid.
    #[error("{0}")]
    Config(String),
    /// The state of a system prevents the operation until an operator acts.
    #[error("{0}")]
    Conflict(String),
    /// Another system is unreachable or not ready. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// A Kontiki cluster has refused a request, or is unreachable.
    #[error(transparent)]
    Cluster(#[from] kontiki_client::Error),
    /// A backup could not be written or applied.
    #[error(transparent)]
    Backup(#[from] kontiki_archive::Error),
}

impl Error {
    /// Whether a retry may succeed without an operator.
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Self::Unavailable(_) => true,
            Self::Cluster(error) | Self::Backup(kontiki_archive::Error::Cluster(error)) => {
                error.is_retriable()
            }
            Self::Config(_) | Self::Conflict(_) | Self::Backup(_) => false,
        }
    }
}
