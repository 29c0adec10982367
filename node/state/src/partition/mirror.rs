//! The command that appends to a [mirror](crate::settings::MirrorOf), at the offsets of its source.

use kontiki_storage::id::{Offset, PartitionId};
use minicbor::{Decode, Encode};

use crate::header::BatchHeader;

/// Maximum number of batches in one [`AppendMirrored`].
pub const BATCHES_MAX: usize = 1_024;

/// Copies the source's offsets from `start` to `end`. Offsets without a record become gaps.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AppendMirrored {
    /// The mirror's partition.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// The command changes nothing unless this is the log end, so it can be repeated, and several
    /// links can run at once.
    #[cbor(n(1), with = "crate::codec::id")]
    pub start: Offset,
    /// The new log end.
    #[cbor(n(2), with = "crate::codec::id")]
    pub end: Offset,
    /// The batches, in offset order. The nth uses the log entry's nth payload.
    #[n(3)]
    pub batches: Vec<MirroredBatch>,
    /// The source's log start, which the mirror follows.
    #[cbor(n(4), with = "crate::codec::id")]
    pub log_start: Offset,
    /// See [`MirrorProgress::source_epoch`].
    #[n(5)]
    pub source_epoch: Option<u32>,
    /// Whether `end` was the end of the source's committed records.
    #[n(6)]
    pub is_caught_up: bool,
}

/// A batch of an [`AppendMirrored`]. It has no producer, and ends with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct MirroredBatch {
    /// The batch's base offset in the source.
    #[cbor(n(0), with = "crate::codec::id")]
    pub base_offset: Offset,
    /// The batch's header fields. It may be sparse.
    #[n(1)]
    pub header: BatchHeader,
    /// Whether the header's maximum timestamp is the time of the append to the source.
    #[n(2)]
    pub has_append_time: bool,
}

/// The state that a link needs to continue, besides the log end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct MirrorProgress {
    /// The source's leader epoch at the last offset, which reveals a truncation of the source.
    #[n(0)]
    pub source_epoch: Option<u32>,
    /// When the mirror was last caught up, or else when the copy began, in milliseconds since 1970.
    /// The source may remove a tombstone that the mirror lacks `delete.retention.ms` later.
    #[n(1)]
    pub synced_ms: i64,
}

/// The state of a mirror's partition after an [`AppendMirrored`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct MirrorReply {
    /// The log start.
    #[cbor(n(0), with = "crate::codec::id")]
    pub log_start: Offset,
    /// The log end. It is not the command's `end` if another link has appended meanwhile.
    #[cbor(n(1), with = "crate::codec::id")]
    pub end: Offset,
    /// See [`MirrorProgress::source_epoch`].
    #[n(2)]
    pub source_epoch: Option<u32>,
    /// The time since [`MirrorProgress::synced_ms`], in milliseconds.
    #[n(3)]
    pub unsynced_ms: u64,
}
