//! The command with which a node stores published messages, and which it can safely repeat.

use kontiki_storage::id::{NodeId, PartitionId};
use minicbor::{Decode, Encode};

use crate::partition::Append;
use crate::queue::{Attributes, ConsumerWakeup, Enqueue, EnqueueReply};
use crate::rejection::Rejection;

/// Writes to one queue or stream that are applied at most once. A repeat gets the original results.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct WriteOnce {
    /// The partition of all the writes.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// The proposing node.
    #[cbor(n(1), with = "crate::codec::id")]
    pub node: NodeId,
    /// Random bytes that the node chooses at each start.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub process: [u8; 16],
    /// Increases with each command of the process. A command that arrives after a later one is
    /// rejected, unless it is a repeat whose results are still kept.
    #[n(3)]
    pub sequence: u64,
    /// One write per payload, in the same order. Each refers to its payload by the index 0, and is
    /// accepted or rejected on its own.
    #[n(4)]
    pub writes: Vec<Write>,
    /// Set if the process has earlier commands in flight to the partition.
    #[n(5)]
    pub predecessor: Option<Predecessor>,
}

/// The commands that were in flight when a [`WriteOnce`] was proposed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Predecessor {
    /// The last of them. Unless all its writes were accepted, the new command is rejected.
    #[n(0)]
    pub sequence: u64,
    /// The first of them. The results of older commands are no longer needed.
    #[n(1)]
    pub oldest_in_flight: u64,
}

impl WriteOnce {
    pub(crate) fn consumer_wakeup(&self) -> Option<ConsumerWakeup> {
        let count = |write: &Write| match write {
            Write::Enqueue(enqueue) => Some(enqueue.header.record_count),
            Write::Spill(_) | Write::Append { .. } => None,
        };
        let count = self.writes.iter().filter_map(count).reduce(u32::saturating_add)?;
        Some(ConsumerWakeup::Messages(self.partition, count))
    }
}

/// The write of one record batch.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Write {
    /// As [`Command::Enqueue`](crate::queue::Command::Enqueue).
    #[n(0)]
    Enqueue(#[n(0)] Enqueue),
    /// As [`Command::Spill`](crate::queue::Command::Spill).
    #[n(1)]
    Spill(#[n(0)] Enqueue),
    /// Appends to a stream.
    #[n(2)]
    Append {
        /// The batch to append.
        #[n(0)]
        append: Append,
        /// The wall-clock time, if it differs from the cluster's monotonic clock.
        #[n(1)]
        wall_ms: Option<i64>,
        /// The deduplication ids; a topic ignores the other attributes. A batch is stored whole or
        /// not at all, so it is rejected if only some of its records are duplicates. Requires the
        /// feature level [`TOPIC_DEDUPLICATION`](crate::level::FeatureLevel::TOPIC_DEDUPLICATION).
        #[n(2)]
        attributes: Option<Vec<Attributes>>,
    },
}

/// The result of a [`Write`]. Spilled messages have no position to report.
pub type WriteResult = Result<Option<EnqueueReply>, Rejection>;
