//! The progress of log compaction in a partition, and the changes that compaction makes.
//!
//! A sweep is one pass of the shard's leader over a log. It proposes `Rewrite` commands that remove
//! superseded records, and then one `FinishSweep`.

use kontiki_storage::id::Offset;
use minicbor::{Decode, Encode};

use crate::accounting;
use crate::grace::Limit;
use crate::partition::state::PartitionState;

/// Maximum number of changes in one [`Rewrite`](crate::partition::Command::Rewrite).
pub const CHANGES_MAX: usize = 1_024;

/// Maximum length of [`CompactionState::sweeps`].
pub const SWEEPS_KEPT: usize = 16;

/// The removal or replacement of one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct BatchChange {
    /// The batch's base offset, which a replacement keeps.
    #[cbor(n(0), with = "crate::codec::id")]
    pub base_offset: Offset,
    /// Number of records in the batch when the leader read it.
    #[n(1)]
    pub record_count: u32,
    /// The records that remain; `None` removes the batch.
    #[n(2)]
    pub replacement: Option<Replacement>,
}

/// A batch that holds some, but not all, records of the batch that it replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Replacement {
    /// Index of the batch among the log entry's payloads. Recompression can make the payload larger
    /// than the replaced one.
    #[n(0)]
    pub payload: u16,
    /// Number of records, at least 1.
    #[n(1)]
    pub record_count: u32,
    /// Offset of the last record minus the base offset.
    #[n(2)]
    pub last_offset_delta: u32,
    /// Highest record timestamp, in milliseconds since 1970; -1 if there is none. It is capped at
    /// the replaced batch's value.
    #[n(3)]
    pub max_timestamp: i64,
}

/// The end offset and time of a finished sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct SweepEnd {
    /// The offset up to which the sweep compacted the log.
    #[cbor(n(0), with = "crate::codec::id")]
    pub end: Offset,
    /// When the sweep finished, in milliseconds since 1970.
    #[n(1)]
    pub time_ms: i64,
}

/// The tombstones that one sweep removed because they had expired. A reader that has read their
/// keys' values, but not them, never learns of the deletions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct RemovedTombstones {
    /// Their number.
    #[n(0)]
    pub count: u64,
    /// The offset after the last one.
    #[n(1)]
    pub end: u64,
    /// When the sweep finished, in milliseconds since 1970. Ignored in a command.
    #[n(2)]
    pub time_ms: i64,
}

impl RemovedTombstones {
    /// Returns how many of them, at most, a reader at `offset` has missed. One that is at offset 0
    /// has read no value, and neither has one that reads only since a time after the sweep.
    pub fn missed_by(self, offset: u64, since_ms: i64) -> u64 {
        let awaited = offset > 0 && since_ms <= self.time_ms;
        if awaited { self.count.min(self.end.saturating_sub(offset)) } else { 0 }
    }
}

/// The progress of log compaction in a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct CompactionState {
    /// Any gap between batches is legal below this offset. It never decreases, even if the cleanup
    /// policy changes.
    #[cbor(n(0), with = "crate::codec::id")]
    pub compacted_to: Offset,
    /// The end of the last finished sweep.
    #[cbor(n(1), with = "crate::codec::id")]
    pub dirty_from: Offset,
    /// Total payload size of the batches below `dirty_from`. It can be too high if retention
    /// removed batches during the last sweep.
    #[n(2)]
    pub clean_bytes: u64,
    /// The oldest tombstone that the last sweep kept. Retention may have removed it since.
    #[cbor(n(3), with = "crate::codec::id")]
    pub first_tombstone: Option<Offset>,
    /// Finished sweeps with increasing end offsets; at most [`SWEEPS_KEPT`].
    #[n(4)]
    pub sweeps: Vec<SweepEnd>,
    /// The result of the last sweep that removed expired tombstones.
    #[n(5)]
    pub removed: Option<RemovedTombstones>,
}

impl CompactionState {
    /// Returns the number of oldest sweeps that finished at least `retention_ms` ago.
    fn expired_sweeps(&self, now_ms: i64, retention_ms: i64) -> usize {
        let is_expired = |sweep: &&SweepEnd| sweep.time_ms.saturating_add(retention_ms) <= now_ms;
        self.sweeps.iter().take_while(is_expired).count()
    }

    /// Records a sweep that just finished, unless an earlier sweep reached the same offset.
    pub(crate) fn add_sweep(&mut self, sweep: SweepEnd, retention_ms: i64) {
        if self.sweeps.last().is_some_and(|last| last.end >= sweep.end) {
            return;
        }
        // Only the newest expired sweep determines the tombstone horizon.
        let expired = self.expired_sweeps(sweep.time_ms, retention_ms);
        self.sweeps.drain(..expired.saturating_sub(1));
        self.sweeps.push(sweep);
        if self.sweeps.len() > SWEEPS_KEPT {
            // Without an entry, its tombstones expire with the next one. Removing the entry whose
            // neighbors are closest in time limits that delay to a fraction of `retention_ms`.
            let span = |at: &usize| {
                self.sweeps[at + 1].time_ms.saturating_sub(self.sweeps[at - 1].time_ms)
            };
            let closest = (1..SWEEPS_KEPT).min_by_key(span).expect("the range is not empty");
            self.sweeps.remove(closest);
        }
    }

    /// Whether the offsets and sizes are within those of the partition.
    pub(crate) fn is_consistent(&self, partition: &PartitionState) -> bool {
        self.compacted_to.max(self.dirty_from) <= partition.log_end_offset
            && self.clean_bytes <= partition.bytes
            && self.sweeps.len() <= SWEEPS_KEPT
    }
}

impl PartitionState {
    /// Returns the offset below which compaction may change batches: the last stable offset, or
    /// the end of the index for lookups, which must see every tombstone.
    pub fn compactable_end(&self) -> Offset {
        let stable = self.last_stable_offset();
        self.lookups.map_or(stable, |index| index.next.min(stable))
    }

    /// Returns the tombstones that have expired last.
    pub fn removed_tombstones(&self) -> RemovedTombstones {
        self.compaction.as_ref().and_then(|state| state.removed).unwrap_or_default()
    }

    /// Returns the offset from which no finished sweep has compacted the stored batches.
    pub fn dirty_from(&self) -> Offset {
        let swept = self.compaction.as_ref().map_or(Offset(0), |state| state.dirty_from);
        swept.max(self.first_base_offset)
    }

    /// Returns the total payload size of the batches from [`dirty_from`](Self::dirty_from) on.
    pub fn dirty_bytes(&self) -> u64 {
        accounting::subtract(
            self.bytes,
            self.compaction.as_ref().map_or(0, |state| state.clean_bytes),
        )
    }

    /// Returns the offset below which tombstones may be removed, because a finished sweep passed
    /// them at least `delete_retention_ms` ago.
    pub fn tombstone_horizon(&self, now_ms: i64) -> Offset {
        let Some(state) = &self.compaction else { return Offset(0) };
        if self.spares(Limit::Tombstones, self.first_base_offset, now_ms) {
            return Offset(0);
        }
        let expired = state.expired_sweeps(now_ms, self.settings.delete_retention_ms);
        state.sweeps[..expired].last().map_or(Offset(0), |sweep| sweep.end)
    }

    /// Whether the oldest tombstone may be removed at `now_ms`. The log's last record always stays.
    pub fn tombstones_due(&self, now_ms: i64) -> bool {
        let first = self.compaction.as_ref().and_then(|state| state.first_tombstone);
        first.is_some_and(|first| {
            first < self.tombstone_horizon(now_ms) && first.0 + 1 < self.log_end_offset.0
        })
    }

    /// Whether compaction and jumps can explain that the offsets `from..to` are missing. Neither
    /// leaves a gap at the log's end.
    pub(crate) fn allows_gap(&self, from: Offset, to: Offset) -> bool {
        let compacted_to = self.compaction.as_ref().map_or(Offset(0), |state| state.compacted_to);
        to < self.log_end_offset && self.jumps.count_used(from.max(compacted_to).0..to.0) == 0
    }

    /// Updates the clean bytes after the batch at `base_offset` changed its size from `old` to
    /// `new` bytes. Call [`bound_compaction`](Self::bound_compaction) after the last change.
    pub(crate) fn resize_clean(&mut self, base_offset: Offset, old: u64, new: u64) {
        if let Some(state) = &mut self.compaction
            && base_offset < state.dirty_from
        {
            // This total is an estimate from the leader, so it can be too low.
            state.clean_bytes = state.clean_bytes.saturating_add(new).saturating_sub(old);
        }
    }

    /// Limits the last sweep's results to what the stored batches allow.
    pub(crate) fn bound_compaction(&mut self) {
        let Some(state) = &mut self.compaction else { return };
        if state.dirty_from <= self.first_base_offset {
            (state.clean_bytes, state.first_tombstone) = (0, None);
        } else if state.dirty_from == self.log_end_offset {
            state.clean_bytes = self.bytes;
        } else {
            state.clean_bytes = state.clean_bytes.min(self.bytes);
        }
    }
}
