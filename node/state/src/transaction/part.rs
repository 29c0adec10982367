//! The row of a transaction on a participant: its staged writes, and later their results.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_storage::id::PartitionId;
use minicbor::{Decode, Encode};

use crate::group::TopicPartition;
use crate::partition::Append;
use crate::partition::transaction::AdvancePosition;
use crate::queue::{Enqueue, Reservation, StageSettle};
use crate::transaction::{Decision, WriteResult};

/// The writes of one transaction on one shard. Once all are finished, the row is a stub, which
/// refuses delayed writes and answers a repeated `Finish`.
#[derive(Debug, Default, Encode, Decode)]
pub(crate) struct Part {
    /// Number of `Stage` steps of a unit of work that were applied.
    #[n(0)]
    pub pieces: u32,
    /// The unfinished writes of a unit of work, in staging order.
    #[n(1)]
    pub writes: Vec<StagedWrite>,
    /// The partitions in which a Kafka transaction is open, in ascending order.
    #[cbor(n(2), with = "crate::codec::id")]
    pub partitions: Vec<PartitionId>,
    /// For each group, the partitions in which a Kafka transaction has pending offsets.
    #[n(3)]
    pub offsets: BTreeMap<String, BTreeSet<TopicPartition>>,
    /// The decision of the first `Finish`.
    #[n(4)]
    pub decision: Option<Decision>,
    /// The results of the committed outputs.
    #[n(5)]
    pub results: Vec<WriteResult>,
}

impl Part {
    /// Whether no write remains to be finished.
    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.partitions.is_empty() && self.offsets.is_empty()
    }

    /// Whether an unfinished write changes this partition or queue.
    pub(crate) fn names(&self, partition: PartitionId) -> bool {
        let names = |write: &StagedWrite| match write {
            StagedWrite::Settle(settle) => settle.queue == partition,
            StagedWrite::Position(advance) => advance.key.partition == partition,
            StagedWrite::Produce { .. }
            | StagedWrite::Send { .. }
            | StagedWrite::Offsets { .. }
            | StagedWrite::Key { .. } => write.target() == Some(partition),
        };
        self.partitions.contains(&partition) || self.writes.iter().any(names)
    }

    /// Returns the targets of the unfinished writes, each with its number of items. A target can
    /// occur more than once.
    pub(crate) fn targets(self) -> Vec<(Target, u64)> {
        let writes = self.writes.into_iter().filter_map(|write| match write {
            StagedWrite::Produce { append, .. } => {
                Some((Target::Records(append.partition), u64::from(append.header.record_count)))
            }
            StagedWrite::Send { enqueue, .. } => {
                Some((Target::Messages(enqueue.queue), u64::from(enqueue.header.record_count)))
            }
            StagedWrite::Settle(settle) => {
                Some((Target::Leases(settle.queue), settle.settlements.len() as u64))
            }
            StagedWrite::Offsets { group, partitions } => {
                Some((Target::Offsets(group), partitions.len() as u64))
            }
            StagedWrite::Key { .. } | StagedWrite::Position(_) => None,
        });
        let open = self.partitions.into_iter().map(|partition| (Target::Open(partition), 1));
        let offsets = self.offsets.into_iter();
        let offsets = offsets.map(|(group, each)| (Target::Offsets(group), each.len() as u64));
        writes.chain(open).chain(offsets).collect()
    }
}

/// The target of an unfinished write. Nodes exchange it, so numbers are only ever appended.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Target {
    /// A topic's partition with staged records.
    #[n(0)]
    Records(#[cbor(n(0), with = "crate::codec::id")] PartitionId),
    /// A queue with staged messages.
    #[n(1)]
    Messages(#[cbor(n(0), with = "crate::codec::id")] PartitionId),
    /// A queue with pinned leases.
    #[n(2)]
    Leases(#[cbor(n(0), with = "crate::codec::id")] PartitionId),
    /// A partition in which a Kafka transaction is open.
    #[n(3)]
    Open(#[cbor(n(0), with = "crate::codec::id")] PartitionId),
    /// A group with pending offsets.
    #[n(4)]
    Offsets(#[n(0)] String),
}

/// A write of a unit of work that has passed its checks.
#[derive(Debug, Encode, Decode)]
pub(crate) enum StagedWrite {
    /// A batch for a topic's partition.
    #[n(0)]
    Produce {
        #[n(0)]
        append: Append,
        #[n(1)]
        wall_ms: Option<i64>,
        /// The staged batch's slot; `None` if the payload is still that of the current command.
        #[n(2)]
        slot: Option<u64>,
        #[cbor(n(3), with = "minicbor::bytes")]
        deduplication: Option<[u8; 16]>,
    },
    /// A batch for a queue, with reserved capacity.
    #[n(1)]
    Send {
        #[n(0)]
        enqueue: Enqueue,
        #[n(1)]
        reservation: Reservation,
        /// As in `Produce`.
        #[n(2)]
        slot: Option<u64>,
    },
    /// Pinned leases.
    #[n(2)]
    Settle(#[n(0)] StageSettle),
    /// Pending offsets. Their values are in the group's rows.
    #[n(3)]
    Offsets {
        #[n(0)]
        group: String,
        #[n(1)]
        partitions: Vec<TopicPartition>,
    },
    /// A claimed idempotency key.
    #[n(4)]
    Key {
        #[n(0)]
        name: String,
        #[n(1)]
        retention_ms: i64,
    },
    /// A pinned position of a durable subscription.
    #[n(5)]
    Position(#[n(0)] AdvancePosition),
}

impl StagedWrite {
    /// See [`Write::is_output`](crate::transaction::Write::is_output).
    pub(crate) fn is_output(&self) -> bool {
        matches!(self, Self::Produce { .. } | Self::Send { .. })
    }

    /// See [`Write::target`](crate::transaction::Write::target).
    pub(crate) fn target(&self) -> Option<PartitionId> {
        match self {
            Self::Produce { append, .. } => Some(append.partition),
            Self::Send { enqueue, .. } => Some(enqueue.queue),
            Self::Settle(_) | Self::Offsets { .. } | Self::Key { .. } | Self::Position(_) => None,
        }
    }
}
