//! Partition commands as stored in the Raft log.
//!
//! Field and variant numbers are append-only. A new field or variant may be proposed only once the
//! feature level shows that every node supports it.

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId, SubscriptionId, TopicId};
use kontiki_storage::key::{Space, queue as keys};
use minicbor::{Decode, Encode};

use crate::header::BatchHeader;
use crate::level::FeatureLevel;
use crate::partition::compaction::BatchChange;
use crate::partition::events::{AppendEvents, CleanEvents};
use crate::partition::lookups::IndexLookups;
use crate::partition::mirror::AppendMirrored;
use crate::partition::moves::Step;
use crate::partition::{ExpiredRange, RemovedTombstones};
use crate::queue_settings::QueueSettings;
use crate::settings::Settings;

/// A command for the partitions of a data shard.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Command {
    /// Appends one record batch to a partition.
    #[n(0)]
    Append(#[n(0)] Append),
    /// Creates a partition. Idempotent.
    #[n(1)]
    CreatePartition {
        /// The partition's id, assigned by the catalog.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The partition's topic.
        #[cbor(n(1), with = "crate::codec::id")]
        topic: TopicId,
        /// The topic's settings.
        #[n(2)]
        settings: Settings,
        /// The version of these settings in the catalog.
        #[n(3)]
        settings_version: u64,
        /// The queue settings, if the partition is a queue.
        #[n(4)]
        queue: Option<QueueSettings>,
        /// The cluster's feature level, so that a new shard adopts it with its first partition.
        /// `None` if the level does not affect data shards. See [`Command::RaiseLevel`].
        #[n(5)]
        level: Option<FeatureLevel>,
    },
    /// Deletes a partition. Clients lose access at once; the rows are removed over several
    /// commands.
    #[n(2)]
    DeletePartition {
        /// The partition to delete.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// Maximum number of rows to remove in this command, at least 1.
        #[n(1)]
        limit: u32,
    },
    /// Applies a topic's changed settings to one of its partitions.
    #[n(3)]
    UpdateSettings {
        /// The partition to update.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The topic's settings.
        #[n(1)]
        settings: Settings,
        /// The version of these settings in the catalog. The command has no effect if the partition
        /// already has this version or a newer one.
        #[n(2)]
        settings_version: u64,
        /// The queue settings, if the partition is a queue.
        #[n(3)]
        queue: Option<QueueSettings>,
    },
    /// Removes batches that exceed the retention limits or lie below the log start offset.
    #[n(4)]
    Retain {
        /// The partition to trim.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// Maximum number of batches to remove in this command, at least 1.
        #[n(1)]
        limit: u32,
    },
    /// Advances the log start offset at a client's request.
    #[n(5)]
    DeleteRecords {
        /// The partition to trim.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The new log start offset; `None` means the high watermark. An offset below the current
        /// log start has no effect.
        #[cbor(n(1), with = "crate::codec::id")]
        before: Option<Offset>,
        /// Maximum number of batches to remove in this command, at least 1. Later `Retain` commands
        /// remove the rest.
        #[n(2)]
        limit: u32,
    },
    /// Removes idle producers, and old rows that mark partitions as deleted.
    #[n(6)]
    Expire {
        /// Maximum number of entries (idle producers and deleted partitions) to remove in this
        /// command, at least 1.
        #[n(0)]
        limit: u32,
    },
    /// Commits at most [`POSITIONS_MAX`] positions of durable subscriptions.
    #[n(7)]
    CommitPositions(#[n(0)] Vec<CommitPosition>),
    /// Deletes at most [`POSITIONS_MAX`] positions of deleted subscriptions.
    #[n(8)]
    DeletePositions(#[n(0)] Vec<PositionKey>),
    /// Raises the shard's feature level. Because this is a log entry, all replicas change their
    /// behavior at the same log index. The level is never lowered. See also
    /// [`FeatureLevel::SPARING_RAISES`].
    #[n(9)]
    RaiseLevel {
        /// The cluster's feature level.
        #[n(0)]
        level: FeatureLevel,
    },
    /// Like [`Command::DeletePartition`], but a queue that is still moving messages to other queues
    /// [is kept](super::Phase::Draining) until it has finished. The caller then repeats the
    /// command.
    #[n(10)]
    DrainPartition {
        /// The partition to delete.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// Maximum number of rows to remove in this command, at least 1.
        #[n(1)]
        limit: u32,
    },
    /// Like [`Command::Append`], but also carries the wall-clock time, for when it differs from the
    /// cluster's monotonic clock. A record's timestamp is accepted if it is valid by either clock.
    #[n(13)]
    AppendAt {
        /// The batch to append.
        #[n(0)]
        append: Append,
        /// The wall-clock time according to a majority of the nodes, in milliseconds since 1970. It
        /// is not used to expire anything.
        #[n(1)]
        wall_ms: i64,
    },
    /// Like [`Command::Append`], but accepts any sequence from a producer for which the partition
    /// has no state. The proposer must know that the batch overtakes no other.
    #[n(19)]
    AppendResuming {
        /// The batch to append.
        #[n(0)]
        append: Append,
        /// The wall-clock time, as in [`Command::AppendAt`].
        #[n(1)]
        wall_ms: Option<i64>,
    },
    /// Removes the rows that mark partitions as deleted, for ids less than `below`. From then on,
    /// the shard rejects creating any partition with such an id. Replies like [`Command::Expire`].
    #[n(11)]
    RemoveMarkers {
        /// Partitions with a lower id can no longer be created on this shard. The proposer must
        /// ensure that none of them is still waiting to be created here.
        #[cbor(n(0), with = "crate::codec::id")]
        below: PartitionId,
        /// Maximum number of deleted partitions to forget in this command, at least 1. If more
        /// remain, creation is forbidden only below the first remaining one.
        #[n(1)]
        limit: u32,
    },
    /// Removes the rows that a queue keeps to detect duplicate messages from other queues, after
    /// those queues are gone. Replies like [`Command::Expire`].
    #[n(12)]
    RemoveOrigins(#[n(0)] Vec<OriginRow>),
    /// Removes batches of a compacted log, or replaces them with some of their records. Changes
    /// nothing unless the cleanup policy compacts, every batch still has the expected record count
    /// and is below the [compactable end](crate::partition::PartitionState::compactable_end), and
    /// the log's last record stays. Removing an abort marker removes its aborted range, so the
    /// proposer must remove the transaction's batches first.
    #[n(14)]
    Rewrite {
        /// The partition to compact.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// At most [`CHANGES_MAX`](crate::partition::CHANGES_MAX) changes, in ascending offset
        /// order.
        #[n(1)]
        changes: Vec<BatchChange>,
    },
    /// Records that a compaction sweep has applied all its [`Command::Rewrite`]s. Changes nothing
    /// if the cleanup policy does not compact, or an earlier sweep ended at a higher offset.
    #[n(15)]
    FinishSweep {
        /// The compacted partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The offset up to which the sweep compacted the log. It must not be inside a batch, or
        /// above the last stable offset.
        #[cbor(n(1), with = "crate::codec::id")]
        end: Offset,
        /// Total payload size of the batches that remain below `end`.
        #[n(2)]
        clean_bytes: u64,
        /// The oldest tombstone that remains below `end`.
        #[cbor(n(3), with = "crate::codec::id")]
        first_tombstone: Option<Offset>,
        /// The expired tombstones that the sweep removed.
        #[n(4)]
        removed: Option<RemovedTombstones>,
    },
    /// Updates the index for lookups by key. Changes nothing unless the index has the expected
    /// progress. Replies like [`Command::Rewrite`].
    #[n(18)]
    IndexLookups(#[n(0)] IndexLookups),
    /// Appends a batch to an event store, and indexes its events.
    #[n(16)]
    AppendEvents(#[n(0)] AppendEvents),
    /// Removes hidden events and expired event ids from an event store. Replies like
    /// [`Command::Rewrite`].
    #[n(17)]
    CleanEvents(#[n(0)] CleanEvents),
    /// Gives up a batch whose payload has no intact copy. A topic gets a gap. Other rows refer to
    /// the records of a queue or an event store, so there the entry's first payload replaces them;
    /// it must have records at the same offsets. Replies like [`Command::Rewrite`].
    #[n(20)]
    SkipBatch {
        /// The batch's partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The batch's base offset.
        #[cbor(n(1), with = "crate::codec::id")]
        base_offset: Offset,
        /// Number of records in the batch, which identifies its version.
        #[n(2)]
        record_count: u32,
    },
    /// Replaces a batch with the entry's first payload, in which its deleted records are empty.
    /// Changes nothing unless exactly those records are deleted. Replies like [`Command::Rewrite`].
    #[n(21)]
    EraseRecords(#[n(0)] EraseRecords),
    /// A step of moving a partition to another shard.
    #[n(22)]
    Move {
        /// The moving partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The [number](crate::catalog::PartitionMove::number) of the move.
        #[n(1)]
        number: u64,
        /// The step.
        #[n(2)]
        step: Step,
    },
    /// Appends a batch to a partition that has had a move. The other commands for appends stand for
    /// zero `moves`.
    #[n(23)]
    AppendMoved {
        /// The batch to append.
        #[n(0)]
        append: Append,
        /// The wall-clock time, as in [`Command::AppendAt`].
        #[n(1)]
        wall_ms: Option<i64>,
        /// Whether to accept sequences as [`Command::AppendResuming`] does.
        #[n(2)]
        resumes: bool,
        /// The number of the last decided move in the catalog that names this shard. The append is
        /// refused if the shard knows of a later one.
        #[n(3)]
        moves: u64,
    },
    /// Appends to a mirror.
    #[n(24)]
    AppendMirrored(#[n(0)] AppendMirrored),
    /// Like [`Command::RaiseLevel`], but [spares](crate::queue::Spared) the stored messages that
    /// the new level would remove, and the old one would have delivered. Changes nothing unless the
    /// shard [needs that](FeatureLevel::needs_sparing). Release 0.3.0 cannot decode this command.
    #[n(25)]
    RaiseSparing {
        /// The new level, at least 8: only the limits of such a level can exempt messages.
        #[n(0)]
        level: FeatureLevel,
    },
}

/// The arguments of [`Command::EraseRecords`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct EraseRecords {
    /// The batch's partition.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// The batch's base offset.
    #[cbor(n(1), with = "crate::codec::id")]
    pub base_offset: Offset,
    /// Number of records in the batch, which compaction may have lowered since.
    #[n(2)]
    pub record_count: u32,
    /// The records that are empty in the payload: ascending ranges of offset deltas, each without
    /// its end.
    #[n(3)]
    pub deleted: Vec<(u32, u32)>,
}

/// Identifies the row with which a queue deduplicates the messages moved to it from one source
/// queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct OriginRow {
    /// The queue to which messages are moved. It owns the row.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// The queue from which messages are moved, for example by dead-lettering.
    #[cbor(n(1), with = "crate::codec::id")]
    pub source: PartitionId,
    /// Selects which of two such rows is meant: if true, the one for messages that got new sequence
    /// numbers while they waited for a different target queue.
    #[n(2)]
    pub renumbered: bool,
}

impl OriginRow {
    pub(super) fn key(self, space: Space) -> Bytes {
        let key = if self.renumbered { keys::renumbered } else { keys::origin };
        key(space, self.queue, self.source)
    }
}

/// Maximum number of positions in one command.
pub const POSITIONS_MAX: usize = 256;

/// A subscription position to commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct CommitPosition {
    /// The partition that the position is in.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// The durable subscription.
    #[cbor(n(1), with = "crate::codec::id")]
    pub subscription: SubscriptionId,
    /// The next offset to read. An offset past the log end is clamped to the log end.
    #[cbor(n(2), with = "crate::codec::id")]
    pub offset: Offset,
    /// Whether the position may move backward. Each nonzero `generation` (the consumer's fencing
    /// token) can move it backward only once.
    #[n(3)]
    pub reset: bool,
    /// The committing consumer's fencing token: higher for newer consumers, and 0 if unknown. Once
    /// a consumer has reset the position, commits with a lower token are ignored.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub generation: u64,
    /// Whether the partition is newer than the subscription, which then expects all of its records.
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub is_newer: bool,
    /// The offsets that the reader has found deleted; `None` if it does not tell.
    #[n(6)]
    pub skipped: Option<ExpiredRange>,
}

/// Identifies a subscription's position in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct PositionKey {
    /// The partition that the position is in.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// The durable subscription.
    #[cbor(n(1), with = "crate::codec::id")]
    pub subscription: SubscriptionId,
}

/// The arguments of [`Command::Append`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Append {
    /// The partition to append to.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// Index of the batch among the log entry's payloads.
    #[n(1)]
    pub payload: u16,
    /// The batch's header fields, parsed by the broker.
    #[n(2)]
    pub header: BatchHeader,
    /// If set, the append is rejected unless it is committed in this Raft term.
    #[n(3)]
    pub leader_term: Option<u64>,
}
