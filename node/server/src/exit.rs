//! Exit statuses of the process.

use std::fmt;

/// Exit statuses. They are a stable interface that process supervisors rely on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// A general failure; see the error message.
    Failed,
    /// The command line or the configuration is invalid. Restarting does not help.
    Usage,
    /// The data directory is in use by another process.
    InUse,
    /// A listen address cannot be bound.
    Address,
    /// The data directory cannot be opened: it belongs to another node or is corrupt, or the disk
    /// is full or failing.
    Data,
    /// The key file is unusable, or lacks the key of the data directory. The data is intact.
    Key,
    /// Storage failed at runtime. Acknowledged writes are safe on the other nodes.
    StorageFailed,
    /// A shard's Raft instance stopped with a fatal error.
    RaftFailed,
    /// A server task ended because of a bug.
    Fault,
    /// Graceful shutdown timed out. No data is lost.
    StopTimeout,
}

impl Exit {
    /// All exit statuses.
    pub const ALL: [Self; 10] = [
        Self::Failed,
        Self::Usage,
        Self::InUse,
        Self::Address,
        Self::Data,
        Self::Key,
        Self::StorageFailed,
        Self::RaftFailed,
        Self::Fault,
        Self::StopTimeout,
    ];

    /// Returns the numeric exit status.
    pub fn code(self) -> u8 {
        match self {
            Self::Failed => 1,
            Self::Usage => 2,
            Self::InUse => 10,
            Self::Address => 11,
            Self::Data => 12,
            Self::Key => 13,
            Self::StorageFailed => 20,
            Self::RaftFailed => 21,
            Self::Fault => 22,
            Self::StopTimeout => 23,
        }
    }

    /// Returns a description and remedy, for `--help`.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Failed => "general failure; see the error message",
            Self::Usage => "invalid command line or configuration",
            Self::InUse => "the data directory is in use by another process",
            Self::Address => "failed to bind a listen address",
            Self::Data => {
                "failed to open the data directory; see the error message. If it is \
                 corrupt,\n      move it away and restart the node, which copies its data from the \
                 other nodes"
            }
            Self::Key => {
                "the encryption key is missing or wrong; keep the data, and fix the key file"
            }
            Self::StorageFailed => {
                "storage failed at runtime; restart the node, and replace the disk if this recurs"
            }
            Self::RaftFailed => "a shard's Raft instance stopped unexpectedly; restart the node",
            Self::Fault => {
                "internal error (a bug); restart the node and report the bug with the log"
            }
            Self::StopTimeout => "graceful shutdown timed out; no acknowledged data is lost",
        }
    }
}

/// The error and exit status of a failed command.
#[derive(Debug)]
pub struct Failure {
    /// The exit status.
    pub status: u8,
    /// The error to print.
    pub error: anyhow::Error,
}

impl Failure {
    /// Creates a failure with the given exit status and error.
    pub fn new(exit: Exit, error: impl Into<anyhow::Error>) -> Self {
        Self { status: exit.code(), error: error.into() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&kontiki_text::mask_urls(&format!("{:#}", self.error)))
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::new(Exit::Failed, error)
    }
}

impl From<crate::config::ConfigError> for Failure {
    fn from(error: crate::config::ConfigError) -> Self {
        Self::new(Exit::Usage, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_statuses_are_unique_and_nonzero() {
        let codes: std::collections::BTreeSet<u8> = Exit::ALL.iter().map(|e| e.code()).collect();
        assert_eq!(codes.len(), Exit::ALL.len());
        assert!(!codes.contains(&0), "0 is success");
    }
}
