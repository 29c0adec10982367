//! Replies to successful partition commands.

use kontiki_storage::id::Offset;
use minicbor::{Decode, Encode};

use crate::level::FeatureLevel;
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
    /// The settings were updated, or were already at least as new.
    #[n(3)]
    SettingsUpdated {
        /// The settings version now in effect.
        #[n(0)]
        settings_version: u64,
    },
    /// Retention was applied.
    #[n(4)]
    Retained(#[n(0)] TrimReply),
    /// The log start was moved.
    #[n(5)]
    RecordsDeleted(#[n(0)] TrimReply),
    /// Expired producers and deletion markers were removed.
    #[n(6)]
    Expired {
        /// Number of producers whose sequence state was removed.
        #[n(0)]
        producers: u32,
        /// Number of partitions whose deletion marker was removed.
        #[n(1)]
        partitions: u32,
        /// Whether more state can already be removed.
        #[n(2)]
        more: bool,
    },
    /// The positions were committed or deleted.
    #[n(7)]
    Positions {
        /// Number of positions that changed. Positions in unknown partitions are skipped.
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
    /// The queue is deleted, but keeps its rows until its messages in transit are transferred.
    #[n(9)]
    Draining,
}

/// The offset and time at which a batch was appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct BatchAppendReply {
    /// The offset of its first record.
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
