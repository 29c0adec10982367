//! The committed position of a durable subscription in a partition.
//!
//! Each subscription has one row per partition; positions are not cached in memory. The row is
//! removed when the partition or the subscription is deleted.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, ShardId};
use minicbor::{Decode, Encode};

use crate::codec;
use crate::partition::PartitionState;
use crate::transaction_id::TransactionId;

const VERSION: u8 = 1;

/// A durable subscription's committed position in one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Position {
    /// The next offset to read. If it is below the log start offset, reading resumes at the log
    /// start.
    #[cbor(n(0), with = "crate::codec::id")]
    pub offset: Offset,
    /// Commit time, in milliseconds since 1970.
    #[n(1)]
    pub committed_ms: i64,
    /// The fencing token of the consumer that last reset the position; newer consumers have higher
    /// tokens. 0 if it was never reset. A unit of work raises it to at least 1.
    #[cbor(n(2), with = "crate::codec::unset", has_nil)]
    pub generation: u64,
    /// The unfinished unit of work that advances the position. Nothing else changes or deletes the
    /// row until that unit is finished.
    #[n(3)]
    pub pinned_by: Option<TransactionId>,
    /// Number of offsets that retention deleted before the subscription read them.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub missed: u64,
    /// The time of the last commit that raised `missed`, in milliseconds since 1970.
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub missed_ms: i64,
}

/// The offsets that a reader has skipped because retention had deleted them. The default is empty.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct ExpiredRange {
    /// The first offset.
    #[n(0)]
    pub start: u64,
    /// The offset after the last one.
    #[n(1)]
    pub end: u64,
}

impl ExpiredRange {
    /// Adds the offsets from `start` to `end`, if there are any. Forgets the earlier ones if the
    /// `committed` position has passed them, and so has counted them.
    pub fn add(&mut self, start: u64, end: u64, committed: u64) {
        if start < end {
            let start = if committed < self.end { start.min(self.start) } else { start };
            *self = Self { start, end: end.max(self.end) };
        }
    }

    /// Returns the number of offsets that are also between `start` and `end`.
    pub fn overlap(self, start: u64, end: u64) -> u64 {
        end.min(self.end).saturating_sub(start.max(self.start))
    }
}

impl Position {
    /// Returns the unpinned position at `offset`, and counts the deleted offsets that it passes.
    /// If the reader names those that it has `skipped`, it has read the others in time.
    pub(super) fn moved_to(
        self,
        offset: Offset,
        skipped: Option<ExpiredRange>,
        partition: &PartitionState,
        now_ms: i64,
    ) -> Self {
        let expired = ExpiredRange { start: 0, end: partition.expired_to };
        let passed = skipped.unwrap_or(expired).overlap(self.offset.0, offset.0);
        let missed_ms = if passed > 0 { now_ms } else { self.missed_ms };
        let missed = self.missed + passed;
        Self { offset, committed_ms: now_ms, pinned_by: None, missed, missed_ms, ..self }
    }

    /// Returns the bytes of the row.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes a row of `shard`.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "position", error.to_string()))
    }
}
