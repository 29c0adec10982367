//! Replies to successful partition commands.

use kontiki_storage::id::Offset;
use minicbor::{Decode, Encode};

use crate::level::FeatureLevel;
use crate::partition::mirror::MirrorReply;
use crate::settings::TimestampType;

/// The reply to a partition command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Reply {
    /// The batch is stored.
    #[n(0)]
    Appended(#[n(0)] BatchAppendReply),
    /// The partition exists.
    #[n(1)]
    PartitionCreated {
        /// Whether the partition already existed.
        #[n(0)]
        existed: bool,
    },
    /// The partition is deleted.
    #[n(2)]
    PartitionDeleted {
        /// Number of rows that remain to be removed; 0 when the deletion is complete.
        #[n(0)]
        remaining: u64,
    },
    /// The settings were updated, or the stored settings already had the same or a newer version.
    #[n(3)]
    SettingsUpdated {
        /// The settings version now in effect.
        #[n(0)]
        settings_version: u64,
    },
    /// The partition's oldest batches were removed to enforce its retention limits.
    #[n(4)]
    Retained(#[n(0)] TrimReply),
    /// The log start was moved.
    #[n(5)]
    RecordsDeleted(#[n(0)] TrimReply),
    /// Idle producers, and old rows that mark partitions as deleted, were removed.
    #[n(6)]
    Expired {
        /// Number of producers whose sequence state was removed.
        #[n(0)]
        producers: u32,
        /// Number of rows removed that marked partitions as deleted.
        #[n(1)]
        partitions: u32,
        /// Whether more idle producers or deleted partitions are ready to be cleaned up.
        #[n(2)]
        more: bool,
    },
    /// Read positions of a durable subscription were committed or deleted.
    #[n(7)]
    Positions {
        /// Number of the subscription's stored positions that changed. Unknown partitions are
        /// skipped.
        #[n(0)]
        changed: u32,
    },
    /// The shard's feature level is at least the requested one.
    #[n(8)]
    LevelRaised {
        /// The feature level now in effect.
        #[n(0)]
        level: FeatureLevel,
    },
    /// The queue is deleted, but keeps its rows until it has finished moving messages to other
    /// queues, such as dead letters.
    #[n(9)]
    Draining,
    /// The reply to `Rewrite`, `FinishSweep` and `CleanEvents`.
    #[n(10)]
    Compacted {
        /// Whether the command took effect. A stale or invalid command changes nothing.
        #[n(0)]
        applied: bool,
    },
    /// A step of a move was applied.
    #[n(11)]
    MoveStep {
        /// The log index of the step.
        #[n(0)]
        index: u64,
    },
    /// The reply to `AppendMirrored`, whether or not it took effect.
    #[n(12)]
    Mirrored(#[n(0)] MirrorReply),
    /// An earlier attempt of a move has completed the target's copy.
    #[n(13)]
    MovePrepared {
        /// The epoch base of that copy.
        #[n(0)]
        epoch_base: u64,
    },
}

/// The offset and time at which a batch was appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct BatchAppendReply {
    /// The offset of the batch's first record.
    #[cbor(n(0), with = "crate::codec::id")]
    pub base_offset: Offset,
    /// Append time, in milliseconds since 1970. For a duplicate, the time of the original append.
    #[n(1)]
    pub append_time_ms: i64,
    /// The partition's log start offset when the command was applied.
    #[cbor(n(2), with = "crate::codec::id")]
    pub log_start_offset: Offset,
    /// Whether the batch was already stored, so nothing was appended.
    #[n(3)]
    pub duplicate: bool,
    /// The timestamp type in the partition's current settings.
    #[n(4)]
    pub timestamp_type: TimestampType,
}

/// The result of removing batches from the start of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct TrimReply {
    /// The log start after the command.
    #[cbor(n(0), with = "crate::codec::id")]
    pub log_start_offset: Offset,
    /// Number of batches removed.
    #[n(1)]
    pub batches: u32,
    /// Total payload size of the removed batches.
    #[n(2)]
    pub bytes: u64,
    /// Whether more batches can already be removed. If so, propose `Retain` again.
    #[n(3)]
    pub more: bool,
}
