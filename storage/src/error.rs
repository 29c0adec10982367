//! Storage errors.

use std::sync::Arc;

use kontiki_platform::DAMAGED_FILE_SYSTEM;
use rustix::io::Errno;

use crate::id::{SegmentId, ShardId};
use crate::payload::PayloadLocation;

/// Error numbers of failed reads that indicate a faulty device or file, not a problem of the
/// process. The last four come from SCSI, NVMe and NFS.
pub const UNREADABLE_ERRNOS: [Errno; 8] = [
    Errno::IO,
    DAMAGED_FILE_SYSTEM,
    Errno::BADMSG,
    Errno::NOENT,
    Errno::NXIO,
    Errno::NODATA,
    Errno::ILSEQ,
    Errno::STALE,
];

/// A failure of the engine or of the payload segments.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// A system call failed. After a failed write or sync, the store is poisoned.
    #[error("{op} failed: {source}")]
    Io {
        /// The operation and the file it applied to.
        op: String,
        /// The underlying I/O error.
        source: Arc<std::io::Error>,
    },
    /// Not enough disk space. Nothing was written; retry once space is free.
    #[error(
        "{op} failed: {free} bytes are free on the disk, at least {limit} must stay free; free up \
         space or enlarge the disk"
    )]
    Full {
        /// The operation that needed the space.
        op: &'static str,
        /// Free disk space in bytes.
        free: u64,
        /// Minimum free space in bytes.
        limit: u64,
    },
    /// Stored data is corrupt. It is never served; the replica is rebuilt.
    #[error("{what} is corrupt: {reason}")]
    Corrupt {
        /// The affected row, frame or file.
        what: String,
        /// Description of the corruption.
        reason: String,
    },
    /// Stored data can't be read. The cause may be transient and may affect all nodes, so the
    /// replica is rebuilt only if the other replicas are healthy.
    #[error("{what} is unreadable: {source}")]
    Unreadable {
        /// The affected row, frame or file.
        what: String,
        /// The underlying read error.
        source: Arc<std::io::Error>,
    },
    /// The requested payload was never written, or its segment was removed.
    #[error("segment {segment} has no payload at offset {offset}")]
    NoPayload {
        /// Id of the requested segment.
        segment: SegmentId,
        /// Byte offset in the segment.
        offset: u32,
    },
    /// One payload is corrupt, unreadable or missing. It can be repaired from another replica,
    /// and the rest of its own replica stays usable.
    #[error("{source}")]
    DamagedPayload {
        /// The location that was read.
        location: PayloadLocation,
        /// The failure of the read.
        source: Box<Self>,
    },
    /// An earlier write or sync failed. The kernel may have dropped data, so all further writes
    /// fail until the process restarts.
    #[error("storage stopped after an earlier failure ({0}); restart the node")]
    Poisoned(String),
    /// A batch or payload exceeds the size limit of one write.
    #[error("{what} of {size} bytes exceeds the limit of {limit} bytes")]
    TooLarge {
        /// The kind of item that is too large.
        what: &'static str,
        /// Actual size in bytes.
        size: u64,
        /// Maximum size in bytes.
        limit: u64,
    },
    /// The store is closed, or its writer has stopped.
    #[error("storage is closed")]
    Stopped,
}

impl Error {
    /// Creates the error for a closed store.
    pub fn stopped() -> Self {
        Self::Stopped
    }

    /// Creates the error for a failed I/O operation.
    pub fn io(op: impl Into<String>, source: std::io::Error) -> Self {
        Self::Io { op: op.into(), source: Arc::new(source) }
    }

    /// Creates the error for a failed read of stored data. It is [`Self::Unreadable`] if the device
    /// or file is at fault (see [`UNREADABLE_ERRNOS`]), and an I/O error otherwise.
    pub fn unreadable(what: impl Into<String>, source: std::io::Error) -> Self {
        use std::io::ErrorKind::{Interrupted, OutOfMemory};
        let is_data_error = match Errno::from_io_error(&source) {
            Some(errno) => UNREADABLE_ERRNOS.contains(&errno),
            None => !matches!(source.kind(), Interrupted | OutOfMemory),
        };
        if is_data_error {
            Self::Unreadable { what: what.into(), source: Arc::new(source) }
        } else {
            Self::io(format!("reading {}", what.into()), source)
        }
    }

    /// Creates the error for corrupt data.
    pub fn corrupt(what: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::Corrupt { what: what.into(), reason: reason.into() }
    }

    /// Creates the error for a shard's row that fails to decode.
    pub fn corrupt_row(shard: ShardId, row: &str, reason: impl Into<String>) -> Self {
        Self::corrupt(format!("{row} row of shard {shard}"), reason)
    }

    /// Whether stored data is corrupt, unreadable or missing. Its replica must then be rebuilt,
    /// unless only a [payload](Self::damaged_payload) is damaged.
    pub fn is_corrupt(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::NoPayload { .. } | Self::Unreadable { .. })
            || self.damaged_payload().is_some()
    }

    /// Returns the location of the payload, if the damage is limited to one.
    pub fn damaged_payload(&self) -> Option<PayloadLocation> {
        if let Self::DamagedPayload { location, .. } = self { Some(*location) } else { None }
    }

    /// Whether this is a failed read, which may succeed later.
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Unreadable { .. })
            || matches!(self, Self::DamagedPayload { source, .. } if source.is_unreadable())
    }

    /// Whether the disk has too little free space.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Full { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_errors_count_as_corruption_and_process_errors_do_not() {
        for errno in [Errno::IO, DAMAGED_FILE_SYSTEM, Errno::BADMSG, Errno::NOENT] {
            let error = Error::unreadable("a file", errno.into());
            assert!(error.is_corrupt() && error.is_unreadable(), "{error}");
        }
        for errno in [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::INTR, Errno::ACCESS] {
            assert!(!Error::unreadable("a file", errno.into()).is_corrupt(), "{errno}");
        }
    }
}
