//! The errors of a recovery.

use std::io;
use std::path::PathBuf;

use kontiki_encryption::directory;
use kontiki_state::catalog::FeatureLevel;

/// The reason why no backup was made.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A path is not a node's data directory.
    #[error(
        "{0:?} is not a data directory: pass a node's --data-dir, which contains `rows` and \
         `segments`"
    )]
    NotADataDirectory(PathBuf),
    /// The backup or the temporary files would be written into a data directory.
    #[error("{path:?} is inside the data directory {directory:?}: choose another {flag}")]
    InsideDataDirectory {
        /// The flag that named the path.
        flag: &'static str,
        /// The directory that would be written.
        path: PathBuf,
        /// The data directory.
        directory: PathBuf,
    },
    /// A directory is encrypted, and its key was not given.
    #[error("{0}: pass the file with that key as --key-file")]
    Key(directory::Error),
    /// A node has locked a directory.
    #[error("data directory {0:?} is in use by a running node: stop the node first")]
    InUse(PathBuf),
    /// Two directories belong to different clusters.
    #[error(
        "{path:?} belongs to cluster {found}, but the directories before it to cluster \
         {expected}: pass the directories of one cluster"
    )]
    DifferentClusters {
        /// The first directory of another cluster.
        path: PathBuf,
        /// The id of that cluster.
        found: String,
        /// The cluster id of the earlier directories.
        expected: String,
    },
    /// A directory was written by another release, or its identity is unreadable.
    #[error("{path:?}: {source}")]
    Identity {
        /// The data directory.
        path: PathBuf,
        /// The reason.
        source: kontiki_cluster::IdentityError,
    },
    /// A log raises its shard to a feature level that this release does not know.
    #[error(
        "the data is at feature level {0}, and this release supports levels up to {newest}: run a \
         newer release",
        newest = FeatureLevel::NEWEST
    )]
    FeatureLevel(FeatureLevel),
    /// No directory has a usable replica. The value has the reasons.
    #[error("found no usable replica in the data directories: {}", .0.join("; "))]
    NoData(Vec<String>),
    /// The temporary directory cannot be created.
    #[error("failed to create a directory in {path:?}: {source}; choose another --work-dir")]
    WorkDir {
        /// The parent of the temporary directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A state machine panicked. The value is the panic's message.
    #[error("the state machine panicked: {0}")]
    Panic(String),
    /// A replica has only a part of a backup's rows.
    #[error("a restore into it was not finished; restore that backup again")]
    Restoring,
    /// Reading a data directory or writing a temporary file failed.
    #[error(transparent)]
    Storage(#[from] kontiki_storage::Error),
    /// The backup cannot be written.
    #[error(transparent)]
    Archive(#[from] kontiki_archive::Error),
}

impl Error {
    /// Whether the cause is in the stored data of one directory or replica, so that recovery
    /// continues with the others. Any other error, such as a missing permission, ends it: a backup
    /// that omits intact data would be worse than none.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Panic(_) | Self::Restoring => true,
            Self::Storage(error)
            | Self::Identity { source: kontiki_cluster::IdentityError::Storage(error), .. } => {
                error.is_corrupt()
            }
            Self::NotADataDirectory(_)
            | Self::InsideDataDirectory { .. }
            | Self::Key(_)
            | Self::InUse(_)
            | Self::DifferentClusters { .. }
            | Self::Identity { .. }
            | Self::FeatureLevel(_)
            | Self::NoData(_)
            | Self::WorkDir { .. }
            | Self::Archive(_) => false,
        }
    }
}

impl From<directory::Error> for Error {
    fn from(error: directory::Error) -> Self {
        match error {
            directory::Error::WrongKey { .. } => Self::Key(error),
            directory::Error::Corrupt(_) => {
                kontiki_storage::Error::corrupt("the directory key", error.to_string()).into()
            }
            directory::Error::Io { path, reason } => {
                kontiki_storage::Error::io(format!("reading {}", path.display()), reason).into()
            }
        }
    }
}
