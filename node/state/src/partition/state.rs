//! The row of a partition: its log offsets, leader epochs and settings.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId, ShardId, TopicId};
use minicbor::{Decode, Encode};

use crate::codec;
use crate::partition::compaction::CompactionState;
use crate::partition::jumps::Jumps;
use crate::partition::kind::PartitionKind;
use crate::partition::mirror::MirrorProgress;
use crate::partition::moves::MoveState;
use crate::partition::transaction::TransactionState;
use crate::rejection::Rejection;
use crate::settings::Settings;

const VERSION: u8 = 1;

/// Number of leader epoch changes that a partition keeps.
pub const EPOCHS_KEPT: usize = 32;

/// The lifecycle phase of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Phase {
    /// Clients can use the partition.
    #[n(0)]
    Live,
    /// The partition is deleted, but some of its rows remain.
    #[n(1)]
    Deleting {
        /// When the removal of the partition's data began, in milliseconds since 1970.
        #[n(0)]
        since_ms: i64,
    },
    /// The partition and its data are deleted. Its state row is kept, so that a create command that
    /// arrives late cannot recreate the partition.
    #[n(2)]
    Deleted {
        /// When the partition's last data was removed, in milliseconds since 1970.
        #[n(0)]
        since_ms: i64,
    },
    /// A deleted queue that is still transferring messages to other queues. Clients cannot use it.
    #[n(3)]
    Draining {
        /// When the queue was deleted, in milliseconds since 1970. Its timers that are set for a
        /// later time never fire.
        #[n(0)]
        since_ms: i64,
    },
    /// The partition is moving, or has moved, between this shard and another. Its rows are not
    /// loaded, and may be incomplete; see [`Stage`](crate::partition::moves::Stage).
    #[n(4)]
    Moving,
}

/// The first offset that was written in a Raft term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct EpochStart {
    /// The Raft term, which clients see as the leader epoch.
    #[n(0)]
    pub term: u64,
    /// The first offset written in the term.
    #[cbor(n(1), with = "crate::codec::id")]
    pub start: Offset,
}

/// The result of validating a position with a leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    /// The requested leader epoch or, if the partition has no records from it, the newest earlier
    /// one.
    pub term: u64,
    /// The highest valid position. A client that is beyond it has read records that were lost.
    pub end_offset: Offset,
}

/// The progress of a partition's index for [lookups](crate::partition::lookups).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct LookupProgress {
    /// The settings version that enabled lookups. It fences commands for an earlier index.
    #[n(0)]
    pub generation: u64,
    /// The index reflects exactly the committed records below this offset.
    #[cbor(n(1), with = "crate::codec::id")]
    pub next: Offset,
    /// No row refers to a value below this offset.
    #[cbor(n(2), with = "crate::codec::id")]
    pub pruned_to: Offset,
}

impl LookupProgress {
    /// Returns the progress of an empty index for a log that begins at `log_start`.
    pub(crate) fn new(generation: u64, log_start: Offset) -> Self {
        Self { generation, next: log_start, pruned_to: log_start }
    }
}

/// The state of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PartitionState {
    /// The partition's topic; 0 if the shard applied the partition's delete command before its
    /// create command.
    #[cbor(n(0), with = "crate::codec::id")]
    pub topic: TopicId,
    /// The partition's lifecycle phase.
    #[n(1)]
    pub phase: Phase,
    /// Creation time, in milliseconds since 1970.
    #[n(2)]
    pub created_ms: i64,
    /// The oldest offset that can be read.
    #[cbor(n(3), with = "crate::codec::id")]
    pub log_start_offset: Offset,
    /// The next offset to be written. Only committed data is applied, so this is also the high
    /// watermark.
    #[cbor(n(4), with = "crate::codec::id")]
    pub log_end_offset: Offset,
    /// The first offset of the oldest stored batch, or `log_end_offset` if there is none. It can be
    /// below the log start offset, because deleted records are removed from storage later, or
    /// above it, because compaction does not move the log start.
    #[cbor(n(5), with = "crate::codec::id")]
    pub first_base_offset: Offset,
    /// Total payload size of all stored batches.
    #[n(6)]
    pub bytes: u64,
    /// Number of stored batches.
    #[n(7)]
    pub batches: u64,
    /// The highest record timestamp ever written to the partition; -1 if none.
    #[n(8)]
    pub running_max_timestamp: i64,
    /// The newest changes of the leader epoch, oldest first; at most [`EPOCHS_KEPT`].
    #[n(9)]
    pub epochs: Vec<EpochStart>,
    /// The current settings.
    #[n(10)]
    pub settings: Settings,
    /// The catalog's version number for the settings that this partition currently uses.
    #[n(11)]
    pub settings_version: u64,
    /// Whether the partition is a log or a queue.
    #[n(12)]
    pub kind: PartitionKind,
    /// The progress of log compaction; `None` if the partition was never compacted.
    #[n(13)]
    pub compaction: Option<Box<CompactionState>>,
    /// The Kafka transactions; `None` if the partition never took part in one.
    #[n(14)]
    pub transactions: Option<Box<TransactionState>>,
    /// The [token](crate::partition::events::AppendEvents::token) of an event store's last append.
    #[n(15)]
    pub event_token: Option<u64>,
    /// The progress of the index for lookups; `None` unless the setting `lookups` is true.
    #[n(16)]
    pub lookups: Option<LookupProgress>,
    /// The state of moves between shards; `None` if the partition never had one.
    #[n(17)]
    pub moves: Option<Box<MoveState>>,
    /// The progress of a mirror; `None` if it has copied nothing.
    #[n(18)]
    pub mirror: Option<MirrorProgress>,
    /// The log end at the start of the last [grace period](crate::grace), which spares the offsets
    /// below it.
    #[cbor(n(19), with = "crate::codec::unset", has_nil)]
    pub grace_end: u64,
    /// The offset after the last record that retention has deleted. A reader below it has missed
    /// records. Unlike the log start, it does not pass markers or, from feature level 11, aborted
    /// records. Nor does it follow a client's deletion.
    #[cbor(n(20), with = "crate::codec::unset", has_nil)]
    pub expired_to: u64,
    /// When `expired_to` last advanced, in milliseconds since 1970; 0 if that is unknown.
    #[cbor(n(21), with = "crate::codec::unset", has_nil)]
    pub expired_ms: i64,
    /// The offsets that an event store has skipped after restores.
    #[cbor(n(22), with = "crate::codec::unset", has_nil)]
    pub jumps: Jumps,
}

impl PartitionState {
    pub(super) fn new(topic: TopicId, settings: Settings, version: u64, now_ms: i64) -> Self {
        let lookups = settings.lookups.then(|| LookupProgress::new(version, Offset(0)));
        Self {
            topic,
            phase: Phase::Live,
            created_ms: now_ms,
            log_start_offset: Offset(0),
            log_end_offset: Offset(0),
            first_base_offset: Offset(0),
            bytes: 0,
            batches: 0,
            running_max_timestamp: -1,
            epochs: Vec::new(),
            settings,
            settings_version: version,
            kind: PartitionKind::Log,
            compaction: None,
            transactions: None,
            event_token: None,
            lookups,
            moves: None,
            mirror: None,
            grace_end: 0,
            expired_to: 0,
            expired_ms: 0,
            jumps: Jumps::default(),
        }
    }

    /// Whether clients may use the partition.
    pub fn is_live(&self) -> bool {
        match self.phase {
            Phase::Live => true,
            Phase::Draining { .. }
            | Phase::Deleting { .. }
            | Phase::Deleted { .. }
            | Phase::Moving => false,
        }
    }

    /// Returns the deletion time of a deleted queue that still has messages in transit to other
    /// queues.
    pub fn draining_since_ms(&self) -> Option<i64> {
        match self.phase {
            Phase::Draining { since_ms } => Some(since_ms),
            Phase::Live | Phase::Deleting { .. } | Phase::Deleted { .. } | Phase::Moving => None,
        }
    }

    /// Returns the number of offsets between the log start and the log end, without the jumps. This
    /// is an upper bound on the number of readable records, and exact unless the log was compacted.
    pub fn records(&self) -> u64 {
        self.jumps.count_used(self.log_start_offset.0..self.log_end_offset.0)
    }

    /// The leader epoch of the last batch; `None` when nothing was ever written.
    pub fn leader_epoch(&self) -> Option<u64> {
        self.epochs.last().map(|epoch| epoch.term)
    }

    /// Returns the offset up to which a position with leader epoch `term` is valid; `None` if the
    /// partition was never written. `is_restored`: the partition is known to come from a backup.
    ///
    /// Clients read only committed records, so a leader change invalidates no position, whatever
    /// its epoch. Only a restore loses records. An epoch that is older than the first write after
    /// the restore, or newer than `current_term`, therefore ends with the backup.
    pub fn end_offset_for_epoch(
        &self,
        term: u64,
        current_term: u64,
        is_restored: bool,
    ) -> Option<EpochEnd> {
        let first_after_restore = match self.epochs.as_slice() {
            [] => return None,
            [restored, later @ ..] if restored.term == 0 => later.first(),
            // A partition that was empty in the backup has no epoch 0.
            [first, ..] => (is_restored && first.start == Offset(0)).then_some(first),
        };
        if let Some(first) = first_after_restore
            && !(first.term..=current_term).contains(&term)
        {
            return Some(EpochEnd { term: 0, end_offset: first.start });
        }
        let known = self.epochs.iter().rfind(|epoch| epoch.term <= term);
        let term = known.map_or(term, |epoch| epoch.term);
        Some(EpochEnd { term, end_offset: self.log_end_offset })
    }

    /// Whether this cluster wrote the record at or just before `position` in leader epoch `term`.
    pub fn has_epoch_at(&self, position: Offset, term: u64) -> bool {
        let ends = self.epochs.iter().skip(1).map(|next| next.start).chain([self.log_end_offset]);
        let mut ranges = self.epochs.iter().zip(ends);
        term > 0 && ranges.any(|(it, end)| it.term == term && (it.start..=end).contains(&position))
    }

    /// Checks that an offset lies between the log start and the log end, inclusive.
    ///
    /// # Errors
    /// [`Rejection::OffsetOutOfRange`].
    pub fn check_offset(&self, partition: PartitionId, offset: Offset) -> Result<(), Rejection> {
        let (start, end) = (self.log_start_offset, self.log_end_offset);
        if (start..=end).contains(&offset) {
            Ok(())
        } else {
            Err(Rejection::OffsetOutOfRange { partition, offset, start, end })
        }
    }

    /// Records that the next batch is written in Raft term `term`, which may start a new leader
    /// epoch.
    pub(super) fn enter_epoch(&mut self, term: u64) {
        let known = self.leader_epoch();
        assert!(
            known.is_none_or(|known| known <= term),
            "term {term} is older than the last leader epoch"
        );
        if known == Some(term) {
            return;
        }
        if self.epochs.len() == EPOCHS_KEPT {
            self.epochs.remove(0);
        }
        self.epochs.push(EpochStart { term, start: self.log_end_offset });
    }

    /// Encodes the partition's row.
    pub fn encode(&self) -> Bytes {
        self.assert_consistent();
        codec::encode(VERSION, self)
    }

    /// Decodes a row of `shard`.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        let state: Self = codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "partition", error.to_string()))?;
        if state.is_consistent() {
            Ok(state)
        } else {
            Err(Error::corrupt_row(shard, "partition", "inconsistent offsets"))
        }
    }

    pub(super) fn is_consistent(&self) -> bool {
        let ordered = self.log_start_offset <= self.log_end_offset
            && self.first_base_offset <= self.log_end_offset;
        let empty = self.batches == 0;
        ordered
            && empty == (self.first_base_offset == self.log_end_offset)
            && (!empty || self.bytes == 0)
            && self.epochs.len() <= EPOCHS_KEPT
            && self.jumps.is_consistent(self.log_end_offset.0)
            && self.lookups.is_none_or(|index| index.next <= self.log_end_offset)
            && self.epochs.is_sorted_by(|a, b| a.term < b.term && a.start <= b.start)
            && self.compaction.as_ref().is_none_or(|compaction| compaction.is_consistent(self))
            && self.transactions.as_ref().is_none_or(|all| all.is_consistent(self.log_end_offset))
    }

    pub(crate) fn assert_consistent(&self) {
        assert!(self.is_consistent(), "inconsistent partition state: {self:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a partition of 100 records with these terms and their first offsets.
    fn written(epochs: &[(u64, u64)]) -> PartitionState {
        let epoch = |&(term, start): &(u64, u64)| EpochStart { term, start: Offset(start) };
        PartitionState {
            epochs: epochs.iter().map(epoch).collect(),
            log_end_offset: Offset(100),
            ..PartitionState::new(TopicId(1), Settings::default(), 1, 0)
        }
    }

    #[test]
    fn only_a_restore_ends_an_epoch_before_the_log_end() {
        let ends = |epochs: &[(u64, u64)], is_restored| {
            let end = |term| written(epochs).end_offset_for_epoch(term, 5, is_restored);
            [0, 1, 2, 3, 5, 6].map(|term| end(term).unwrap().end_offset.0)
        };
        assert_eq!(ends(&[(2, 0), (4, 70)], false), [100; 6]);
        assert_eq!(ends(&[(0, 0)], true), [100; 6]);
        // Restores below feature level 8 are recognized only by their epoch 0.
        for is_restored in [false, true] {
            assert_eq!(ends(&[(0, 0), (2, 40), (4, 70)], is_restored), [40, 40, 100, 100, 100, 40]);
        }
        assert_eq!(ends(&[(2, 0)], true), [0, 0, 100, 100, 100, 0], "empty in the backup");
        assert_eq!(ends(&[(4, 70)], true), [100; 6], "the older epochs were evicted");
    }

    #[test]
    fn an_epoch_matches_only_the_positions_of_its_records() {
        let state = written(&[(0, 0), (2, 40), (4, 70)]);
        let terms = |at| (0..6).filter(|term| state.has_epoch_at(Offset(at), *term)).collect();
        let found: [Vec<u64>; 5] = [39, 41, 70, 100, 101].map(terms);
        assert_eq!(found, [vec![], vec![2], vec![2, 4], vec![4], vec![]]);
    }
}
