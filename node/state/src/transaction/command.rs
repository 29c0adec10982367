//! Transaction commands as stored in the Raft log. Field and variant numbers are append-only.

use kontiki_storage::id::{PartitionId, ProducerId, ShardId};
use minicbor::{Decode, Encode};

use crate::group::{StageOffsets, TopicPartition};
use crate::partition::Append;
use crate::partition::events::AppendEvents;
use crate::partition::transaction::AdvancePosition;
use crate::queue::{ConsumerWakeup, Enqueue, StageSettle};
use crate::transaction::{Decision, KeyScope, ProducerIdentity, TransactionId, UnitRef};

/// Steps that one shard applies in order. The first refusal skips the remaining steps; the earlier
/// ones keep their effect. Every step can be repeated safely, except [`Step::Execute`] and
/// [`Step::CommitWithEvents`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Command {
    /// The steps, at least one.
    #[n(0)]
    pub steps: Vec<Step>,
}

impl Command {
    /// Whether the command may be proposed again after a lost response.
    pub fn is_idempotent(&self) -> bool {
        let writes = |step| matches!(step, &Step::Execute { .. } | &Step::CommitWithEvents { .. });
        !self.steps.iter().any(writes)
    }

    /// Whether the command claims an idempotency key.
    pub fn claims_key(&self) -> bool {
        self.steps.iter().any(|step| {
            let (Step::Execute { writes, .. } | Step::Stage { writes, .. }) = step else {
                return false;
            };
            writes.iter().any(|write| matches!(write, Write::Key(_)))
        })
    }

    /// Returns the first queue to which this command sends messages directly, if there is one.
    pub fn consumer_wakeup(&self) -> Option<ConsumerWakeup> {
        let Some(Step::Execute { writes, .. }) = self.steps.last() else { return None };
        writes.iter().find_map(|write| {
            let Write::Send(enqueue) = write else { return None };
            Some(ConsumerWakeup::Messages(enqueue.queue, enqueue.header.record_count))
        })
    }
}

/// One step of the commit protocol.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Step {
    /// Performs all writes of a unit of work that involves only this shard, or none of them. It
    /// stores no row for the transaction, so a repeat would perform the writes again.
    #[n(0)]
    Execute {
        /// The unit's id.
        #[n(0)]
        id: TransactionId,
        /// The unit's writes.
        #[n(1)]
        writes: Vec<Write>,
    },
    /// Coordinator: creates the row of a unit of work. It must precede all parts.
    #[n(1)]
    Begin {
        /// The unit's id.
        #[n(0)]
        id: TransactionId,
        /// The time after which the unit is aborted unless it is prepared or decided.
        #[n(1)]
        deadline_ms: i64,
        /// The shards that get a part.
        #[n(2)]
        participants: Vec<Participant>,
        /// The unit's idempotency key, if it has one.
        #[n(3)]
        key: Option<String>,
        /// Maximum number of unfinished transactions on the shard.
        #[n(4)]
        open_max: u64,
    },
    /// Participant: checks writes and adds them to the transaction's part. If a write is refused,
    /// the other writes of this step are dropped. Refused after the deadline or [`Step::Finish`].
    #[n(2)]
    Stage {
        /// The transaction.
        #[n(0)]
        id: TransactionId,
        /// The transaction's deadline.
        #[n(1)]
        deadline_ms: i64,
        /// For a unit of work, the number of this step among those of the part, from 0. A repeat
        /// changes nothing, and a gap is refused. `None` for the writes of a Kafka transaction,
        /// which are idempotent themselves: any number of `Open`s, then at most one `Offsets`.
        #[n(2)]
        piece: Option<u32>,
        /// The writes.
        #[n(3)]
        writes: Vec<Write>,
        /// For a unit of work, the maximum size of all staged batches on the shard.
        #[n(4)]
        staged_bytes_max: Option<u64>,
    },
    /// Coordinator: removes the deadline from a fully staged unit of work.
    #[n(3)]
    Prepare {
        /// The unit.
        #[n(0)]
        id: TransactionId,
        /// How long the outcome is kept after the unit completes.
        #[n(1)]
        retention_ms: i64,
        /// Maximum number of prepared units on the shard.
        #[n(2)]
        prepared_max: u64,
    },
    /// Coordinator: commits or aborts a transaction. The first decision stands: repeating it
    /// succeeds, and the opposite one is refused. Aborting an open Kafka transaction this way
    /// fences its producer; it can be committed only by [`Step::End`].
    #[n(4)]
    Decide {
        /// The transaction.
        #[n(0)]
        id: TransactionId,
        /// The outcome.
        #[n(1)]
        decision: Decision,
        /// The requester, which determines the states that may be decided.
        #[n(2)]
        by: Decider,
    },
    /// Participant: performs or drops the transaction's part. It is never refused, and leaves a
    /// stub until the deadline, even if no part had arrived.
    #[n(5)]
    Finish {
        /// The transaction.
        #[n(0)]
        id: TransactionId,
        /// The transaction's original deadline.
        #[n(1)]
        deadline_ms: i64,
        /// The coordinator's decision.
        #[n(2)]
        decision: Decision,
        /// The writes to finish.
        #[n(3)]
        phase: Phase,
    },
    /// Coordinator: records that all parts of a decided transaction are finished.
    #[n(6)]
    Complete(#[n(0)] TransactionId),
    /// Removes at most this many expired stubs, outcomes, idempotency keys and transactional ids.
    #[n(7)]
    Expire(#[n(0)] u32),
    /// Coordinator: Kafka's `InitProducerId`. Aborts the open transaction, and raises the epoch.
    #[n(8)]
    Init {
        /// The transactional id.
        #[n(0)]
        name: String,
        /// The identity that the producer had so far, if it recovers from an error (KIP-360).
        #[n(1)]
        current: Option<ProducerIdentity>,
        /// An unused producer id, for a new transactional id or an exhausted epoch. It also
        /// identifies this request, so that a repeat does not raise the epoch again.
        #[cbor(n(2), with = "crate::codec::id")]
        spare: ProducerId,
        /// The timeout of the producer's transactions.
        #[n(3)]
        timeout_ms: i64,
        /// How long the transactional id is kept while it is unused. Ignored from feature level 9.
        #[n(4)]
        expiry_ms: i64,
        /// Maximum number of transactional ids on the shard. Ignored from feature level 9.
        #[n(5)]
        ids_max: u64,
    },
    /// Coordinator: adds shards to a Kafka producer's open transaction. It must precede their
    /// parts.
    #[n(9)]
    Enlist {
        /// The transactional id.
        #[n(0)]
        name: String,
        /// The producer.
        #[n(1)]
        producer: ProducerIdentity,
        /// The id of the transaction to begin if none is open. `None` requires an open one.
        #[n(2)]
        begin: Option<TransactionId>,
        /// The shards to add.
        #[n(3)]
        participants: Vec<Participant>,
        /// The partitions to add, for `DescribeTransactions`.
        #[n(4)]
        partitions: Vec<TopicPartition>,
        /// Maximum number of unfinished transactions on the shard.
        #[n(5)]
        open_max: u64,
    },
    /// Coordinator: Kafka's `EndTxn`. Decides the producer's open transaction.
    #[n(10)]
    End {
        /// The transactional id.
        #[n(0)]
        name: String,
        /// The producer.
        #[n(1)]
        producer: ProducerIdentity,
        /// The outcome.
        #[n(2)]
        decision: Decision,
        /// Whether the epoch rises with each transaction (KIP-890).
        #[n(3)]
        raises_epoch: bool,
        /// An unused producer id. Required with `raises_epoch` from epoch [`EPOCH_MAX`] on.
        #[cbor(n(4), with = "crate::codec::id")]
        spare: Option<ProducerId>,
        /// The transaction that the request refers to. Without `raises_epoch`, the step ends no
        /// other one. A repeated commit succeeds while its row exists, even after fencing.
        #[n(5)]
        expected: Option<TransactionId>,
    },
    /// Coordinator: commits an open unit of work and appends its events, or does neither. The
    /// events are not staged, so no stream is locked. It cannot be repeated.
    #[n(11)]
    CommitWithEvents {
        /// The unit.
        #[n(0)]
        id: TransactionId,
        /// The events, for a store on this shard.
        #[n(1)]
        events: AppendEvents,
    },
    /// Participant: refused if a unit of work that another shard coordinates has staged outputs for
    /// one of these partitions or queues. It keeps a following [`Step::Execute`] from overtaking
    /// them.
    #[n(12)]
    CheckStaged(#[cbor(n(0), with = "crate::codec::id")] Vec<PartitionId>),
    /// Coordinator: returns the [committed units](crate::transaction::read::committed) for each of
    /// these shards.
    #[n(13)]
    ListCommitted(#[cbor(n(0), with = "crate::codec::id")] Vec<ShardId>),
    /// Participant: finishes the outputs of these units in order. They must be the beginning of one
    /// coordinator's [committed units](crate::transaction::read::committed) for this shard. It is
    /// never refused.
    #[n(14)]
    FinishEarlier(#[n(0)] Vec<UnitRef>),
    /// Coordinator: removes idle transactional ids, least recently used first.
    #[n(15)]
    ExpireIds {
        /// Approximate number of index entries to handle.
        #[n(0)]
        limit: u32,
        /// How long an unused id is kept.
        #[n(1)]
        expiry_ms: i64,
        /// The number of ids above which an unused one is kept only for its transaction timeout.
        #[n(2)]
        ids_max: u64,
    },
    /// Coordinator: a [`Step::Stage`] for the transaction that the preceding [`Step::Enlist`] has
    /// returned, which also determines `is_new_epoch`.
    #[n(16)]
    StageEnlisted(#[n(0)] Vec<Write>),
    /// Coordinator: finishes and completes a decided transaction that has no part on another shard,
    /// and otherwise changes nothing.
    #[n(17)]
    CompleteLocal(#[n(0)] TransactionId),
}

/// The highest epoch that a producer is given. One more is reserved to fence it.
pub const EPOCH_MAX: i16 = i16::MAX - 1;

/// The requester of a [`Step::Decide`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Decider {
    /// The node that staged the unit of work. It can decide an open unit, but not a prepared one,
    /// whose outcome an outside database may already have recorded.
    #[n(0)]
    Proposer,
    /// A client or operator, who can commit only a prepared unit, and abort any transaction.
    #[n(1)]
    Client,
    /// The coordinator's timer. It aborts only an open transaction whose deadline has passed, and
    /// otherwise changes nothing.
    #[n(2)]
    Timeout,
}

/// A shard that has a part of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Participant {
    /// The shard.
    #[cbor(n(0), with = "crate::codec::id")]
    pub shard: ShardId,
    /// Whether the part has outputs; see [`Write::is_output`].
    #[n(1)]
    pub has_outputs: bool,
    /// Whether the part has inputs.
    #[n(2)]
    pub has_inputs: bool,
}

/// The writes that a [`Step::Finish`] covers. A commit finishes the outputs on all shards before
/// any input. Otherwise the next consumer could overtake the previous one's output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Phase {
    /// Only the outputs.
    #[n(0)]
    Outputs,
    /// The outputs that are not finished yet, then the inputs.
    #[n(1)]
    All,
}

/// A write of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Write {
    /// Appends a batch to a topic's partition at commit. The batch has no producer.
    #[n(0)]
    Produce {
        /// The batch and its partition.
        #[n(0)]
        append: Append,
        /// The wall-clock time, if it differs from the cluster's monotonic clock.
        #[n(1)]
        wall_ms: Option<i64>,
        /// The deduplication id of the batch's only record, which is checked at commit. Requires
        /// [`TOPIC_DEDUPLICATION`](crate::level::FeatureLevel::TOPIC_DEDUPLICATION).
        #[cbor(n(2), with = "minicbor::bytes")]
        deduplication: Option<[u8; 16]>,
    },
    /// Stores a batch of messages in a queue at commit. The batch has no producer or origin.
    #[n(1)]
    Send(#[n(0)] Enqueue),
    /// Settles leases at commit, and pins them until then.
    #[n(2)]
    Settle(#[n(0)] StageSettle),
    /// Commits offsets of a consumer group at commit. They are pending until then.
    #[n(3)]
    Offsets(#[n(0)] StageOffsets),
    /// Claims an idempotency key.
    #[n(4)]
    Key(#[n(0)] KeyClaim),
    /// Lets a Kafka producer append transactional batches to a partition. Finishing it appends a
    /// marker.
    #[n(5)]
    Open {
        /// The partition.
        #[cbor(n(0), with = "crate::codec::id")]
        partition: PartitionId,
        /// The producer.
        #[n(1)]
        producer: ProducerIdentity,
        /// Whether this is the first transaction of the epoch, so that sequences start at 0.
        #[cbor(n(2), with = "crate::codec::flag", has_nil)]
        is_new_epoch: bool,
    },
    /// Advances a durable subscription's position at commit, and pins it until then.
    #[n(6)]
    Position(#[n(0)] AdvancePosition),
}

impl Write {
    /// Whether the write produces records or messages. The others, inputs, record what was
    /// consumed.
    pub fn is_output(&self) -> bool {
        match self {
            Self::Produce { .. } | Self::Send(_) | Self::Open { .. } => true,
            Self::Settle(_) | Self::Position(_) | Self::Offsets(_) | Self::Key(_) => false,
        }
    }

    /// Returns the partition or queue that the write changes.
    pub fn partition(&self) -> Option<PartitionId> {
        match self {
            Self::Produce { .. } | Self::Send(_) => self.target(),
            Self::Open { partition, .. } => Some(*partition),
            Self::Settle(settle) => Some(settle.queue),
            Self::Position(advance) => Some(advance.key.partition),
            Self::Offsets(_) | Self::Key(_) => None,
        }
    }

    /// Returns the partition or queue that an output of a unit of work goes to.
    pub fn target(&self) -> Option<PartitionId> {
        match self {
            Self::Produce { append, .. } => Some(append.partition),
            Self::Send(enqueue) => Some(enqueue.queue),
            Self::Open { .. }
            | Self::Settle(_)
            | Self::Position(_)
            | Self::Offsets(_)
            | Self::Key(_) => None,
        }
    }
}

/// The arguments of [`Write::Key`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct KeyClaim {
    /// The idempotency key.
    #[n(0)]
    pub name: String,
    /// A digest of the request, which a repeat must match; may be empty.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub fingerprint: Vec<u8>,
    /// The value that a repeat gets.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub result: Vec<u8>,
    /// How long the key is kept after the commit.
    #[n(3)]
    pub retention_ms: i64,
    /// Maximum number of keys on the shard.
    #[n(4)]
    pub keys_max: u64,
    /// Stored with the key, for the node that gets a repeat to compare. Requires the feature level
    /// [`KEY_SCOPES`](crate::level::FeatureLevel::KEY_SCOPES).
    #[n(5)]
    pub scope: Option<KeyScope>,
}
