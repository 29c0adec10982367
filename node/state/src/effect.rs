//! Notifications from applied commands to the broker, for example to wake a waiting fetch. Losing
//! one only adds latency, because all pending work can also be found in the stored state.

use kontiki_storage::id::{Offset, PartitionId};

/// An event caused by a command. The broker may act on it once the command's changes are written to
/// storage.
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
    /// The index for lookups advanced, or was enabled or disabled.
    LookupsChanged {
        /// The indexed partition.
        partition: PartitionId,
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
    /// A move has frozen or opened the partition on this shard.
    PartitionMoved {
        /// The moving partition.
        partition: PartitionId,
    },
    /// Messages of a queue were added, removed, or changed state.
    QueueChanged {
        /// The queue.
        queue: PartitionId,
    },
    /// A queue's consumer was attached, changed or detached, or the queue was closed.
    ConsumerChanged {
        /// The queue.
        queue: PartitionId,
        /// The consumer's key; 0 if only the queue has changed.
        key: u64,
    },
    /// A stream of an event store got events or new limits.
    StreamChanged {
        /// The id that the stream's subscribers watch instead of the store's partition id.
        watch_id: PartitionId,
    },
    /// The shard was restored from a backup, so all cached state about it is invalid.
    Restored,
}
