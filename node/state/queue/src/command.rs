//! Queue commands as stored in the Raft log.
//!
//! Field and variant numbers are append-only, as for [`crate::partition::Command`].

use kontiki_storage::id::{Offset, PartitionId};
use minicbor::{Decode, Encode};

use super::redrive::{RedriveSpec, RedriveStep};
use crate::partition::BatchHeader;

/// A command for a queue of a data shard.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Command {
    /// Stores messages.
    #[n(0)]
    Enqueue(#[n(0)] Enqueue),
    /// Leases messages to consumers, in the order of the list.
    #[n(1)]
    Acquire {
        /// The queue to receive from.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// One request per consumer.
        #[n(1)]
        requests: Vec<Acquire>,
    },
    /// Settles or extends leases.
    #[n(2)]
    Settle {
        /// The queue that holds the messages.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// The leases and the action for each.
        #[n(1)]
        settlements: Vec<Settlement>,
        /// Failure details from consumers, ordered by index into `settlements`. Allowed only for
        /// [`Action::Reject`] and a failed [`Action::Release`].
        #[cbor(n(2), skip_if = "are_none")]
        reasons: Vec<FailureReport>,
    },
    /// Processes due timers: lease expiry, delays, message expiry and the cleanup of deduplication
    /// ids.
    #[n(3)]
    Tick {
        /// The queue whose timers are due.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// Maximum number of items to process, at least 1.
        #[n(1)]
        limit: u32,
    },
    /// Removes messages that were stored before the purge began. Leased messages stay, unless the
    /// queue's `purge_scope` includes them.
    #[n(4)]
    Purge {
        /// The queue to purge.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// Only messages below this offset are removed.
        #[cbor(n(1), with = "crate::codec::id")]
        before: Offset,
        /// Maximum number of messages to remove, at least 1.
        #[n(2)]
        limit: u32,
    },
    /// Removes messages from their source queue after the target queue has stored them.
    #[n(5)]
    Transferred {
        /// The source queue.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// Sequence number of the last message that was moved to its target queue.
        #[n(1)]
        through: u64,
        /// Set if the messages had no target and are dropped.
        #[n(2)]
        dropped: Option<DropReason>,
        /// Set if the messages had been set aside because their target did not accept them.
        /// `through` then refers to the numbering of those messages.
        #[n(3)]
        parked: Option<ParkedRange>,
    },
    /// Starts moving messages to another queue at an operator's request, oldest first.
    #[n(6)]
    Divert {
        /// The source queue.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// The messages to move. Those that are no longer available or scheduled are skipped.
        #[cbor(n(1), with = "crate::codec::id")]
        offsets: Vec<Offset>,
        /// Name of the queue to move the messages to.
        #[n(2)]
        target: String,
    },
    /// Starts a redrive: a background task that moves currently stored messages to other queues and
    /// outlives its caller. A queue runs one at a time.
    #[n(7)]
    StartRedrive {
        /// The source queue.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// The messages to move, and the options for moving them.
        #[n(1)]
        spec: RedriveSpec,
    },
    /// Advances a redrive (a background move of messages to other queues) by one step. Idempotent:
    /// a step that does not start at the redrive's current position has no effect.
    #[n(8)]
    StepRedrive {
        /// The source queue.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// The next step of the redrive (a background move of messages to other queues).
        #[n(1)]
        step: RedriveStep,
    },
    /// Cancels a running redrive (a background move of messages to other queues). Messages already
    /// moved stay where they are.
    #[n(9)]
    CancelRedrive {
        /// The source queue.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// Number of the redrive to cancel.
        #[n(1)]
        redrive: u64,
    },
    /// Sets aside messages whose target queues do not accept them, so that the messages behind them
    /// can be moved. Requires the feature level [`PARKING`](crate::level::FeatureLevel::PARKING).
    #[n(10)]
    Park(#[n(0)] Park),
    /// Returns the leases of an earlier [`Acquire`] whose response was lost. This and the following
    /// commands require the feature level [`SQS_AMQP`](crate::level::FeatureLevel::SQS_AMQP).
    #[n(11)]
    Reacquire {
        /// The queue to receive from.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// The receive request whose response was lost.
        #[n(1)]
        request: Acquire,
    },
    /// Records the start of a purge, unless the last one started less than `purge_interval_ms` ago.
    #[n(12)]
    BeginPurge {
        /// The queue to purge.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
    },
    /// Dead-letters messages that the queue rejected because it was full.
    #[n(13)]
    Spill(#[n(0)] Enqueue),
    /// Records how many messages the waiting consumers can accept; see [`super::Demand`]. Requires
    /// the feature level [`MESSAGE_LIMITS`](crate::level::FeatureLevel::MESSAGE_LIMITS).
    #[n(14)]
    SetDemand {
        /// The queue that the consumers wait on.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// Number of messages that the waiting consumers can accept. Replaces the previous value.
        #[n(1)]
        messages: u64,
    },
}

/// The arguments of [`Command::Park`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Park {
    /// The source queue.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// The target queue for which the messages were already set aside; `None` if they are the
    /// source queue's oldest outgoing messages.
    #[cbor(n(1), with = "crate::codec::id")]
    pub from: Option<PartitionId>,
    /// Sequence number of the first message: among the source queue's outgoing messages or, if
    /// `from` is set, among those set aside for that target.
    #[n(2)]
    pub first: u64,
    /// Sequence number of the last message that is moved.
    #[n(3)]
    pub through: u64,
    /// The target queues, at least one; [`PartitionId`] 0 if the target does not exist yet.
    #[cbor(n(4), with = "crate::codec::id")]
    pub targets: Vec<PartitionId>,
    /// Set if some of the messages' target queues have already received them.
    #[n(5)]
    pub shared: Option<Shared>,
}

/// Identifies messages that were set aside because their target queue did not accept them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ParkedRange {
    /// The target queue of the messages.
    #[cbor(n(0), with = "crate::codec::id")]
    pub target: PartitionId,
    /// Sequence number of the first message, among those set aside for the target queue.
    #[n(1)]
    pub first: u64,
}

/// The way in which a command may make messages deliverable in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerWakeup {
    /// The command adds new messages.
    Messages(PartitionId),
    /// The command settles messages, which may make other messages deliverable.
    Unblocked(PartitionId),
}

impl Command {
    /// Returns the queue whose waiting consumers this command may serve immediately, and the
    /// reason.
    #[must_use]
    pub fn consumer_wakeup(&self) -> Option<ConsumerWakeup> {
        match self {
            Self::Enqueue(enqueue) => Some(ConsumerWakeup::Messages(enqueue.queue)),
            Self::Settle { queue, .. } => Some(ConsumerWakeup::Unblocked(*queue)),
            Self::Acquire { .. }
            | Self::Tick { .. }
            | Self::Purge { .. }
            | Self::Transferred { .. }
            | Self::Divert { .. }
            | Self::StartRedrive { .. }
            | Self::StepRedrive { .. }
            | Self::CancelRedrive { .. }
            | Self::Reacquire { .. }
            | Self::BeginPurge { .. }
            | Self::Spill(_)
            | Self::SetDemand { .. }
            | Self::Park(_) => None,
        }
    }
}

/// Whether there are no failure reports. Takes `&&Vec` because that is what the CBOR derive macro
/// passes.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "the derive passes a reference to it")]
fn are_none(reasons: &&Vec<FailureReport>) -> bool {
    reasons.is_empty()
}

/// The arguments of [`Command::Enqueue`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Enqueue {
    /// The target queue.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// Index of the record batch among the log entry's payloads.
    #[n(1)]
    pub payload: u16,
    /// The batch's header fields, parsed by the broker.
    #[n(2)]
    pub header: BatchHeader,
    /// Delivery attributes, ordered by message index. Messages without attributes are omitted.
    #[n(3)]
    pub attributes: Vec<Attributes>,
    /// Set if the messages are being moved here from a queue, for example as dead letters.
    #[n(4)]
    pub origin: Option<Origin>,
    /// The size of each message as counted toward `bytes_max`. If empty, the batch's size is
    /// divided equally. Ignored below the feature level
    /// [`MESSAGE_LIMITS`](crate::level::FeatureLevel::MESSAGE_LIMITS).
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub sizes: Vec<u32>,
}

/// The delivery attributes of one message in a batch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Attributes {
    /// The message's zero-based index in the batch.
    #[n(0)]
    pub number: u32,
    /// Earliest delivery time, in milliseconds since 1970. Overrides the queue's delay.
    #[n(1)]
    pub deliver_at_ms: Option<i64>,
    /// Expiry time, in milliseconds since 1970.
    #[n(2)]
    pub expires_at_ms: Option<i64>,
    /// Higher priorities are delivered first. Clamped to the queue's maximum.
    #[n(3)]
    pub priority: u8,
    /// Hash of the message's group name.
    #[n(4)]
    pub group: Option<u64>,
    /// Hash of the message's deduplication id.
    #[cbor(n(5), with = "minicbor::bytes")]
    pub deduplication: Option<[u8; 16]>,
    /// Delivery delay from the append time. Overrides the queue's delay, and is overridden by
    /// `deliver_at_ms`.
    #[n(6)]
    pub delay_ms: Option<i64>,
    /// Time to live from the append time. If `expires_at_ms` is also set, the earlier one applies.
    #[n(7)]
    pub time_to_live_ms: Option<i64>,
}

/// Identifies where messages come from when they are moved from one queue to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Origin {
    /// The source queue. It equals the target if no other queue can take the messages, which then
    /// return to the end of their own queue.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// Sequence number of the first message among the source queue's outgoing messages. The others
    /// follow consecutively unless `gapped` is set.
    #[n(1)]
    pub first_sequence: u64,
    /// Set if other queues receive the same messages. The source queue then keeps them until
    /// [`Command::Transferred`] confirms that all targets have them.
    #[n(2)]
    pub shared: Option<Shared>,
    /// Set if the moved messages do not have consecutive sequence numbers.
    #[n(3)]
    pub gapped: Option<SparseRange>,
}

/// Describes moved messages whose sequence numbers are not consecutive; see [`Origin::gapped`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct SparseRange {
    /// Sequence number of the last message that is moved.
    #[n(0)]
    pub through: u64,
    /// Whether the sequence numbers count messages set aside for a blocked target
    /// ([`ParkedRow::sequence`](super::read::ParkedRow)), instead of the source queue's outgoing
    /// messages.
    #[n(1)]
    pub renumbered: bool,
}

impl Origin {
    /// Returns the sequence number of the last message, given how many `messages` are moved.
    pub(super) fn last(&self, messages: u32) -> u64 {
        let following = (self.first_sequence + u64::from(messages)).saturating_sub(1);
        self.gapped.map_or(following, |gapped| gapped.through)
    }
}

/// Marks messages that are being moved to more than one queue; see [`Origin::shared`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Shared {
    /// The messages are being moved to more than one queue.
    #[n(0)]
    Yes,
}

/// The reason why messages are dropped instead of moved to another queue; see
/// [`Command::Transferred`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum DropReason {
    /// An exchange routed the messages to no queue, or they are in a dead-letter cycle.
    #[n(0)]
    Unroutable,
}

/// One consumer's request for leases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Acquire {
    /// Maximum number of messages, at least 1.
    #[n(0)]
    pub max: u32,
    /// Lease duration; 0 uses the queue's setting.
    #[n(1)]
    pub lease_ms: i64,
    /// Whether the consumer polls without waiting. It then gets no messages with a time to live of
    /// 0.
    #[cbor(n(2), with = "crate::codec::unset", has_nil)]
    pub polls: bool,
    /// Hash of the receive attempt id, with which the consumer can request the same leases again.
    #[n(3)]
    pub attempt: Option<u64>,
    /// Number of consumers served after this one, with which it divides the available messages
    /// equally.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub peers: u32,
}

/// An action on one lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Settlement {
    /// The message's offset.
    #[cbor(n(0), with = "crate::codec::id")]
    pub offset: Offset,
    /// The lease under which the message was delivered.
    #[n(1)]
    pub lease: u64,
    /// The action to apply.
    #[n(2)]
    pub action: Action,
}

/// A consumer's error report, covering consecutive failed deliveries in one [`Command::Settle`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct FailureReport {
    /// Zero-based index of the first settlement that the report covers.
    #[n(0)]
    pub first: u32,
    /// Number of settlements covered, at least 1.
    #[n(1)]
    pub count: u32,
    /// The error class (see [`super::is_class`]); empty if there is none.
    #[n(2)]
    pub class: String,
    /// A human-readable error message of at most [`super::ERROR_BYTES_MAX`] bytes; may be empty.
    #[n(3)]
    pub error: String,
}

/// An action on a leased message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Action {
    /// Removes the message as processed. It is never delivered again.
    #[n(0)]
    Acknowledge,
    /// Releases the message for redelivery.
    #[n(1)]
    Release {
        /// Redelivery delay in milliseconds. If `None`, a failed delivery waits for the configured
        /// backoff (for its error class, or else the queue's), and other messages are available at
        /// once.
        #[n(0)]
        delay_ms: Option<i64>,
        /// Whether this attempt failed.
        #[n(1)]
        failed: bool,
    },
    /// Dead-letters the message, or drops it if there is no dead-letter queue.
    #[n(2)]
    Reject,
    /// Extends the lease.
    #[n(3)]
    Extend {
        /// Milliseconds from now until the lease expires, at least 1.
        #[n(0)]
        lease_ms: i64,
    },
    /// Returns a message that never reached its consumer. It is available again immediately, and
    /// the lease does not count as an attempt.
    #[n(4)]
    Return,
    /// Acknowledges the message even if this lease has expired and the message was requeued or
    /// leased again. In a FIFO queue, the same as [`Action::Acknowledge`].
    #[n(5)]
    Delete,
    /// Drops a message that is no longer needed, if it is available or scheduled. The lease number
    /// is ignored. Requires the feature level [`PARKING`](crate::level::FeatureLevel::PARKING).
    #[n(6)]
    Withdraw,
}

/// The reason why a message is moved to another queue.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Transfer {
    /// A consumer rejected the message.
    #[n(0)]
    Rejected,
    /// The message's time to live ended.
    #[n(1)]
    Expired,
    /// The queue was full.
    #[n(2)]
    MaxLength,
    /// The message used all its delivery attempts.
    #[n(3)]
    AttemptsExhausted,
    /// An operator moved the message.
    #[n(4)]
    Diverted {
        /// The target queue's name.
        #[n(0)]
        target: String,
    },
    /// The message was moved by a redrive (a background move between queues) that edits headers.
    #[n(5)]
    Redriven {
        /// The target queue's name.
        #[n(0)]
        target: String,
        /// Number of the redrive, used to look up its header edits.
        #[n(1)]
        redrive: u64,
    },
}

impl Transfer {
    /// Returns the target queue chosen by an operator, or `None` for a dead letter.
    #[must_use]
    pub fn explicit_target(&self) -> Option<&str> {
        match self {
            Self::Diverted { target } | Self::Redriven { target, .. } => Some(target),
            Self::Rejected | Self::Expired | Self::MaxLength | Self::AttemptsExhausted => None,
        }
    }
}
