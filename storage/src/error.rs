//! Why storage failed.

use std::sync::Arc;

use rustix::io::Errno;

use crate::id::{SegmentId, ShardId};

/// The errors of a read that concern the device or the file. Others concern the process, such as
/// its file descriptors or memory. The last four are those of SCSI, NVMe and NFS.
pub const DAMAGE_ERRNOS: [Errno; 8] = [
    Errno::IO,
    Errno::UCLEAN,
    Errno::BADMSG,
    Errno::NOENT,
    Errno::NXIO,
    Errno::NODATA,
    Errno::ILSEQ,
    Errno::STALE,
];

/// A failure of the engine or of the segments.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The operating system refused. After a failed write or sync the store is poisoned.
    #[error("{op} failed: {source}")]
    Io {
        /// What was being done, and to which file.
        op: String,
        /// What the system said.
        source: Arc<std::io::Error>,
    },
    /// Too little space; nothing was written, and it may be tried again when there is space.
    #[error(
        "{op}: {free} bytes are free on the disk, at least {limit} must stay free; make space or \
         raise the disk's size"
    )]
    Full {
        /// What was being done.
        op: &'static str,
        /// Free bytes.
        free: u64,
        /// The limit that was reached.
        limit: u64,
    },
    /// Stored bytes are not what was written. They are never served; the replica is rebuilt.
    #[error("{what} is corrupt: {why}")]
    Corrupt {
        /// Which row, frame or file.
        what: String,
        /// What is wrong with it.
        why: String,
    },
    /// Stored data can't be read. Unlike a wrong checksum this may pass, and may affect all nodes
    /// at once, so the replica is rebuilt only if the others are sound.
    #[error("{what} is unreadable: {source}")]
    Unreadable {
        /// Which row, frame or file.
        what: String,
        /// The error of the read.
        source: Arc<std::io::Error>,
    },
    /// A payload was asked for whose segment is gone, or that was never written.
    #[error("segment {segment} has no payload at {offset}")]
    NoPayload {
        /// The segment.
        segment: SegmentId,
        /// Where in it.
        offset: u32,
    },
    /// An earlier write or sync failed. The kernel may have dropped data, so nothing more is
    /// written until the process has started anew.
    #[error("storage stopped after an earlier failure ({0}); restart the node")]
    Poisoned(String),
    /// More than one write may hold.
    #[error("{what} of {size} bytes; the limit is {limit}")]
    TooLarge {
        /// What.
        what: &'static str,
        /// Its size.
        size: u64,
        /// The limit.
        limit: u64,
    },
    /// The store is closed, or what writes to it has stopped.
    #[error("storage is closed")]
    Stopped,
}

impl Error {
    /// The store is closed.
    #[must_use]
    pub fn stopped() -> Self {
        Self::Stopped
    }

    /// An I/O error of an operation.
    #[must_use]
    pub fn io(op: impl Into<String>, source: std::io::Error) -> Self {
        Self::Io { op: op.into(), source: Arc::new(source) }
    }

    /// A failed read of stored data: [`Self::Unreadable`], unless the error concerns the process
    /// instead of the data (see [`DAMAGE_ERRNOS`]).
    #[must_use]
    pub fn unreadable(what: impl Into<String>, source: std::io::Error) -> Self {
        use std::io::ErrorKind::{Interrupted, OutOfMemory};
        let is_damage = match Errno::from_io_error(&source) {
            Some(errno) => DAMAGE_ERRNOS.contains(&errno),
            None => !matches!(source.kind(), Interrupted | OutOfMemory),
        };
        if is_damage {
            Self::Unreadable { what: what.into(), source: Arc::new(source) }
        } else {
            Self::io(format!("reading {}", what.into()), source)
        }
    }

    /// Corruption.
    #[must_use]
    pub fn corrupt(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Corrupt { what: what.into(), why: why.into() }
    }

    /// A row of a shard that doesn't decode.
    #[must_use]
    pub fn corrupt_row(shard: ShardId, row: &str, why: impl Into<String>) -> Self {
        Self::corrupt(format!("{row} row of shard {shard}"), why)
    }

    /// Stored data is damaged, unreadable or missing: the replica that needs it has to be rebuilt.
    #[must_use]
    pub fn is_corrupt(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::NoPayload { .. } | Self::Unreadable { .. })
    }

    /// The damage is a failed read, which may succeed later.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Unreadable { .. })
    }

    /// There is too little space.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Full { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_device_are_damage_and_those_of_the_process_are_not() {
        for errno in [Errno::IO, Errno::UCLEAN, Errno::BADMSG, Errno::NOENT] {
            let error = Error::unreadable("a file", errno.into());
            assert!(error.is_corrupt() && error.is_unreadable(), "{error}");
        }
        for errno in [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::INTR, Errno::ACCESS] {
            assert!(!Error::unreadable("a file", errno.into()).is_corrupt(), "{errno}");
        }
    }
}
