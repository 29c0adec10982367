//! Hints that commands emit for the broker. Losing them affects latency but never correctness,
//! because all pending work can be derived from the rows.

use kontiki_storage::id::{Offset, PartitionId};

/// An event that the broker may act on once the command's rows are written to the storage engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Records were appended, so fetches waiting for an offset below `next_offset` can complete.
    Appended {
        /// The partition that grew.
        partition: PartitionId,
        /// The log end offset. Applied records are committed, so this is also the high watermark.
        next_offset: Offset,
    },
    /// Records were removed from the head of the log.
    LogStartMoved {
        /// The partition that shrank.
        partition: PartitionId,
        /// The oldest offset that can still be read.
        log_start_offset: Offset,
    },
    /// The partition was created.
    PartitionCreated {
        /// The new partition.
        partition: PartitionId,
    },
    /// The partition was deleted, so requests waiting on it must be rejected.
    PartitionDeleted {
        /// The deleted partition.
        partition: PartitionId,
    },
    /// Messages of a queue were added, removed, or changed state.
    QueueChanged {
        /// The queue.
        queue: PartitionId,
    },
    /// The shard was restored from a backup, so all cached state about it is invalid.
    Restored,
}
