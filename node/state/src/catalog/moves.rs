//! Moves of partitions between shards. The catalog records and decides them; the shards' leaders
//! [perform](crate::partition::moves) them.

use kontiki_storage::id::{PartitionId, ShardId, TopicId};
use minicbor::{Decode, Encode};

use crate::catalog::{Catalog, Topic};

/// Maximum number of unfinished moves.
pub const PARTITION_MOVES_MAX: usize = 1_024;

/// The last move of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PartitionMove {
    /// Counts the partition's moves from 1, including canceled ones.
    #[n(0)]
    pub number: u64,
    /// The shard that hosted the partition when the move began.
    #[cbor(n(1), with = "crate::codec::id")]
    pub source: ShardId,
    /// The shard that hosts the partition if the move is committed.
    #[cbor(n(2), with = "crate::codec::id")]
    pub target: ShardId,
    /// The time at which the move was recorded, in milliseconds since 1970.
    #[n(3)]
    pub started_ms: i64,
    /// The decision, which is final.
    #[n(4)]
    pub outcome: Option<MoveOutcome>,
    /// The [difference](crate::partition::PartitionState::epoch) between the partition's leader
    /// epoch and the term of its current shard.
    #[n(5)]
    pub epoch_base: u64,
    /// The shards that have not followed the decision yet.
    #[cbor(n(6), with = "crate::codec::id")]
    pub unreported: Vec<ShardId>,
}

/// The decision of a move.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum MoveOutcome {
    /// The target hosts the partition.
    #[n(0)]
    Committed,
    /// The source keeps the partition, for this reason.
    #[n(1)]
    Canceled(#[n(0)] String),
}

impl PartitionMove {
    /// Whether both shards have followed the decision, so that another move may begin.
    pub fn is_finished(&self) -> bool {
        self.unreported.is_empty()
    }

    /// Returns the number of the partition's last decided move; 0 if there is none.
    pub fn decided(&self) -> u64 {
        self.number - u64::from(self.outcome.is_none())
    }

    /// Returns the shard that hosts the partition.
    pub fn host(&self) -> ShardId {
        if self.outcome == Some(MoveOutcome::Committed) { self.target } else { self.source }
    }
}

/// A step of a move in the catalog. Each can be repeated, and replies with the partition's last
/// move.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum MoveCommand {
    /// Records a move.
    #[n(0)]
    Begin {
        /// The partition to move.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The shard that the proposer expects the partition on.
        #[cbor(n(1), with = "crate::codec::id")]
        source: ShardId,
        /// The new shard.
        #[cbor(n(2), with = "crate::codec::id")]
        target: ShardId,
        /// One more than the number of the partition's last move.
        #[n(3)]
        number: u64,
    },
    /// Switches the partition to the target, unless the move is decided. The target's copy must be
    /// [prepared](crate::partition::moves::Stage::Prepared).
    #[n(1)]
    Commit {
        /// The moving partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The move's number.
        #[n(1)]
        number: u64,
        /// The epoch base of the target's copy.
        #[n(2)]
        epoch_base: u64,
    },
    /// Leaves the partition on the source, unless the move is decided.
    #[n(2)]
    Cancel {
        /// The moving partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The move's number.
        #[n(1)]
        number: u64,
        /// The reason, for operators.
        #[n(2)]
        reason: String,
    },
    /// Records that a shard has followed the decision.
    #[n(3)]
    Finished {
        /// The moving partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The move's number.
        #[n(1)]
        number: u64,
        /// The source or the target.
        #[cbor(n(2), with = "crate::codec::id")]
        shard: ShardId,
    },
}

/// A move that overrides its topic's row until that is written again. The topic's row grows with
/// its partitions, so writing it for each step would make a rebalance quadratic.
#[derive(Encode, Decode)]
pub(super) struct MoveRow {
    #[cbor(n(0), with = "crate::codec::id")]
    pub topic: TopicId,
    #[cbor(n(1), with = "crate::codec::id")]
    pub partition: PartitionId,
    #[n(2)]
    pub last: PartitionMove,
}

impl Topic {
    /// Records a partition's last move, and places the partition on that move's host.
    pub(super) fn set_move(&mut self, MoveRow { partition, last, .. }: MoveRow) {
        if let Some(placement) = self.partitions.iter_mut().find(|it| it.partition == partition) {
            placement.shard = last.host();
        }
        self.moves.insert(partition, last);
    }

    /// Cancels the undecided moves of the topic's partitions.
    pub(super) fn cancel_moves(&mut self, reason: &str) {
        for one in self.moves.values_mut() {
            one.outcome.get_or_insert_with(|| MoveOutcome::Canceled(reason.to_owned()));
        }
    }

    /// Returns the [epoch base](PartitionMove::epoch_base) of one of the topic's partitions.
    pub fn epoch_base(&self, partition: PartitionId) -> u64 {
        self.moves.get(&partition).map_or(0, |last| last.epoch_base)
    }
}

impl Catalog {
    /// Returns the last move of a partition, finished or not.
    pub fn partition_move(&self, partition: PartitionId) -> Option<&PartitionMove> {
        self.topic(self.partition(partition)?.topic)?.moves.get(&partition)
    }

    /// Returns the unfinished moves, ordered by partition id.
    pub fn unfinished_moves(&self) -> impl Iterator<Item = (PartitionId, &PartitionMove)> {
        self.moving.iter().filter_map(|id| Some((*id, self.partition_move(*id)?)))
    }

    /// Returns the [epoch base](PartitionMove::epoch_base) of a partition.
    pub fn epoch_base(&self, partition: PartitionId) -> u64 {
        self.partition_move(partition).map_or(0, |last| last.epoch_base)
    }
}
