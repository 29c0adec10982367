//! A shard's part in moving a partition to another shard: its state, and the steps that change it.
//!
//! The catalog alone [decides](crate::catalog::MoveCommand) a move. A shard only freezes its copy,
//! and later follows the decision. `docs/internals/moves.md` describes the protocol.

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View, range};
use minicbor::{Decode, Encode};

use crate::level::FeatureLevel;
use crate::partition::{PartitionState, Phase};

/// The number of rows at each end of a key range that [`digest`] covers.
const DIGESTED_ROWS: usize = 128;
/// In a partition that has stored more records than this, a scan could hit too many tombstones.
/// [`digest`] then covers only the newest batches and a queue's counters.
const SCANNED_RECORDS_MAX: u64 = 50_000;

/// The moves of a partition, as one shard knows them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct MoveState {
    /// The number of the last move whose decision the shard has followed.
    #[n(0)]
    pub decided: u64,
    /// See [`PartitionState::epoch`].
    #[n(1)]
    pub epoch_base: u64,
    /// The number of the move in progress, and the shard's stage in it.
    #[n(2)]
    pub stage: Option<(u64, Stage)>,
}

/// The stage of a move on one shard. From `Sealed` on, the phase is [`Phase::Moving`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Stage {
    /// Source: clients use the partition while it is copied.
    #[n(0)]
    Copying,
    /// Source: like `Copying`, but no transaction can add the partition.
    #[n(1)]
    Quiescing,
    /// Source: the rows are frozen until the decision.
    #[n(2)]
    Sealed {
        /// The time of the seal, in milliseconds since 1970.
        #[n(0)]
        since_ms: i64,
    },
    /// Target: the copy is incomplete.
    #[n(3)]
    Incoming(#[n(0)] Incoming),
    /// Target: the copy equals the sealed one, and is frozen until the decision.
    #[n(4)]
    Prepared,
    /// The decision went against this copy, and some of its batches remain.
    #[n(5)]
    Removing {
        /// No batch remains below this offset.
        #[cbor(n(0), with = "crate::codec::id")]
        from: Offset,
    },
}

/// The progress of a copy on the target.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Incoming {
    /// The source's log index of [`Step::Begin`]. It fences the steps of earlier leaders.
    #[n(0)]
    pub attempt: u64,
    /// The number of attempts that began with an empty copy.
    #[n(1)]
    pub attempts: u32,
    /// Set while batches of an earlier attempt remain, at or above this offset.
    #[cbor(n(2), with = "crate::codec::id")]
    pub stale_from: Option<Offset>,
    /// The number of [`Step::Copy`]s of this attempt.
    #[n(3)]
    pub sequence: u64,
    /// The number of copied batches.
    #[n(4)]
    pub batches: u64,
    /// The total payload size of the copied batches.
    #[n(5)]
    pub bytes: u64,
}

/// A step of a move. Each can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Step {
    /// Source: starts an attempt to copy the partition, or undoes `Quiesce`. From feature level 10,
    /// it also accepts a sealed partition, which stays sealed.
    #[n(0)]
    Begin,
    /// Target: starts the attempt, and removes the rows of earlier ones. Replies like a deletion,
    /// and must be repeated until nothing remains.
    #[n(1)]
    Open {
        /// See [`Incoming::attempt`].
        #[n(0)]
        attempt: u64,
        /// The source's feature level, which determines the format of the rows.
        #[n(1)]
        level: FeatureLevel,
        /// Maximum number of batches to remove.
        #[n(2)]
        limit: u32,
    },
    /// Target: changes rows of the copy.
    #[n(2)]
    Copy(#[n(0)] Changes),
    /// Source: refuses new parts of transactions.
    #[n(3)]
    Quiesce,
    /// Source: freezes the partition. The proposer must have seen, after `Quiesce`, that no
    /// unfinished part of a transaction names it.
    #[n(4)]
    Seal,
    /// Target: verifies and freezes the copy.
    #[n(5)]
    Prepare(#[n(0)] Box<Prepare>),
    /// Follows the catalog's decision. Replies like a deletion, and must be repeated until nothing
    /// remains.
    #[n(6)]
    Finish {
        /// Whether the catalog names this shard. If not, only a marker remains, which refuses late
        /// steps and tells clients that the partition is elsewhere.
        #[n(0)]
        keeps: bool,
        /// Maximum number of batches to remove.
        #[n(1)]
        limit: u32,
    },
    /// Treats a marker as a deleted partition, after its topic is deleted.
    #[n(7)]
    Forget,
    /// Target: like `Open`, but keeps the rows of earlier attempts, which the proposer must compare
    /// with its own. A prepared copy stays frozen, and the reply says so.
    #[n(8)]
    Resume {
        /// See [`Incoming::attempt`].
        #[n(0)]
        attempt: u64,
        /// The source's feature level.
        #[n(1)]
        level: FeatureLevel,
        /// Maximum number of batches to remove, if an `Open` is unfinished.
        #[n(2)]
        limit: u32,
    },
}

/// The arguments of [`Step::Copy`]. Keys omit their [`Space`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Changes {
    /// See [`Incoming::attempt`].
    #[n(0)]
    pub attempt: u64,
    /// The number of earlier `Copy` steps of the attempt.
    #[n(1)]
    pub sequence: u64,
    /// The key ranges to delete first.
    #[n(2)]
    pub cleared: Vec<ClearedRange>,
    /// The changed rows, in key order. The nth stored batch has the command's nth payload.
    #[n(3)]
    pub rows: Vec<ChangedRow>,
}

/// A deleted key range.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ClearedRange {
    /// The first key.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub start: Vec<u8>,
    /// The key after the range.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub end: Vec<u8>,
}

/// A stored or deleted row.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ChangedRow {
    /// The row's key.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub key: Vec<u8>,
    /// The value; `None` if the row is deleted.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub value: Option<Vec<u8>>,
}

/// The arguments of [`Step::Prepare`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Prepare {
    /// See [`Incoming::attempt`].
    #[n(0)]
    pub attempt: u64,
    /// The number of `Copy` steps of the attempt.
    #[n(1)]
    pub sequence: u64,
    /// The source's sealed row.
    #[n(2)]
    pub sealed: PartitionState,
    /// The partition's [epoch base](PartitionState::epoch) on the target.
    #[n(3)]
    pub epoch_base: u64,
    /// The source's [`digest`].
    #[cbor(n(4), with = "minicbor::bytes")]
    pub digest: Vec<u8>,
}

impl PartitionState {
    /// Whether this shard must not serve the partition because of a move.
    pub fn is_moving(&self) -> bool {
        self.phase == Phase::Moving
    }

    /// Whether this is a frozen copy that has all rows.
    pub fn is_complete_copy(&self) -> bool {
        matches!(self.move_stage(), Some((_, Stage::Sealed { .. } | Stage::Prepared)))
    }

    /// Returns the number of the move in progress, and this shard's stage in it.
    pub fn move_stage(&self) -> Option<(u64, Stage)> {
        self.moves.as_ref()?.stage
    }

    /// Returns the number of the last move whose decision this shard has followed.
    pub fn decided_moves(&self) -> u64 {
        self.moves.as_ref().map_or(0, |moves| moves.decided)
    }

    /// Returns the leader epoch for a Raft term of this shard. Each move raises the difference, so
    /// that epochs never decrease.
    pub fn epoch(&self, term: u64) -> u64 {
        term + self.moves.as_ref().map_or(0, |moves| moves.epoch_base)
    }
}

/// Hashes the first and last rows of each kind. Its cost must not depend on the partition's size,
/// because clients wait for it.
pub fn digest(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
    sealed: &PartitionState,
) -> Result<Vec<u8>, Error> {
    let (mut rows, limit) = (Vec::new(), ScanLimit { rows: DIGESTED_ROWS, bytes: usize::MAX });
    let end = sealed.log_end_offset;
    let ranges = if end.0 > SCANNED_RECORDS_MAX {
        let newest = key::batches(space, partition, Offset(end.0 - DIGESTED_ROWS as u64), end);
        vec![newest, KeyRange::prefix(&key::queue::queue(space, partition))]
    } else {
        key::partition_ranges(space, partition).collect()
    };
    for range in ranges {
        let first = view.scan(Family::State, range.clone(), Order::Forward, limit)?;
        let rest = first.get(DIGESTED_ROWS - 1).map(|(last, _)| range.after(last));
        rows.extend(first);
        if let Some(rest) = rest {
            rows.extend(view.scan(Family::State, rest, Order::Reverse, limit)?);
        }
    }
    Ok(digest_rows(space, &rows))
}

/// Hashes rows, regardless of their shard and of the locations of their payloads.
pub fn digest_rows(space: Space, rows: &[Row]) -> Vec<u8> {
    let keys: Vec<Bytes> = rows.iter().map(|(it, _)| it.slice_ref(key::strip_space(it))).collect();
    let values = rows.iter().map(|(_, value)| value);
    range::backup_digest(space, keys.iter().zip(values)).to_vec()
}
