//! Queue commands as stored in the Raft log.
//!
//! These commands are persisted, so field and variant numbers must never be changed or reused.

use kontiki_storage::id::{Offset, PartitionId};
use minicbor::{Decode, Encode};

use super::consumers::ConsumerChange;
use super::lease::{Acquire, FailureReport, Settlement};
use super::redrive::{RedriveSpec, RedriveStep};
use crate::partition::BatchHeader;
use crate::queue::tracking::Aliases;

/// A command for a queue of a data shard.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Command {
    /// Stores messages.
    #[n(0)]
    Enqueue(#[n(0)] Enqueue),
    /// Stores messages in a queue or stream, unless the command is a repeat.
    #[n(20)]
    WriteOnce(#[n(0)] crate::queue::WriteOnce),
    /// Leases messages to consumers, in the order of the list.
    #[n(1)]
    Acquire {
        /// The queue to receive from.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// One request per consumer.
        #[n(1)]
        requests: Vec<Acquire>,
        /// In a tracked queue, the recipient of each request. Otherwise empty.
        #[cbor(n(2), skip_if = "are_none")]
        recipients: Vec<String>,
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
        /// Consumers' error reports for some of the `settlements`, in the same order. Allowed only
        /// for a reject, and for a release with `failed` set.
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
        /// Maximum number of due items, such as expired leases or messages, to process; at least 1.
        #[n(1)]
        limit: u32,
        /// If set, no receive waits for the messages below this offset, so those with a time to
        /// live of 0 expire now.
        #[n(2)]
        unattended_to: Option<u64>,
    },
    /// Removes messages that were stored before the purge began. Leased messages stay, unless the
    /// queue's `purge_scope` includes them. Pinned ones always stay.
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
        /// Sequence number of the last message to remove. A queue numbers its messages as they
        /// start moving to another queue.
        #[n(1)]
        through: u64,
        /// Set if the messages are dropped because there is no queue to move them to.
        #[n(2)]
        dropped: Option<DropReason>,
        /// Set if the messages had been waiting for a retry, because their target did not accept
        /// them at first. `through` is then a sequence number in that waiting list.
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
    /// Applies one step of a redrive (a bulk move of messages to other queues). A repeated step has
    /// no effect, because it no longer starts at the redrive's current position.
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
    /// Keeps messages for a later retry when their target queues do not accept them, so that they
    /// do not block other messages that are being moved.
    #[n(10)]
    Park(#[n(0)] Park),
    /// Returns the leases that an earlier [`Acquire`] granted, for a consumer that lost the
    /// response.
    #[n(11)]
    Reacquire {
        /// The queue to receive from.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// The receive request whose response was lost.
        #[n(1)]
        request: Acquire,
    },
    /// Records the start time of a purge, to enforce a minimum of `purge_interval_ms` between
    /// purges.
    #[n(12)]
    BeginPurge {
        /// The queue to purge.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
    },
    /// Dead-letters newly sent messages instead of enqueuing them, because the queue is full.
    #[n(13)]
    Spill(#[n(0)] Enqueue),
    /// Records how many messages the queue's waiting consumers can accept right now; see
    /// [`super::Demand`].
    #[n(14)]
    SetDemand {
        /// The queue that the consumers wait on.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// Number of messages that the waiting consumers can accept. Replaces the previous value.
        #[n(1)]
        messages: u64,
    },
    /// Removes available, scheduled and leased messages, and counts them as purged.
    #[n(15)]
    Remove {
        /// The queue that holds the messages.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// The messages to remove. Those that are settled, pinned or being moved are skipped.
        #[cbor(n(1), with = "crate::codec::id")]
        offsets: Vec<Offset>,
    },
    /// Changes a queue's consumers.
    #[n(16)]
    Consumers {
        /// The consumers' queue.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// The change.
        #[n(1)]
        change: ConsumerChange,
    },
    /// Ends the leases of messages whose records cannot be read, and schedules them, so that they
    /// do not hold back other messages. The leases do not count as attempts. Replies like
    /// [`Command::Settle`].
    #[n(21)]
    Postpone {
        /// The queue that holds the messages.
        #[cbor(n(0), with = "crate::codec::id")]
        queue: PartitionId,
        /// The offset and the lease of each message.
        #[n(1)]
        leases: Vec<(u64, u64)>,
        /// Milliseconds until the messages are available again.
        #[n(2)]
        delay_ms: i64,
    },
}

/// The arguments of [`Command::Park`], which keeps messages for a later retry when their target
/// queue does not accept them.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Park {
    /// The source queue.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// If the messages are already waiting for a retry, the target queue that they have been
    /// waiting for. `None` if this is their first failed move.
    #[cbor(n(1), with = "crate::codec::id")]
    pub from: Option<PartitionId>,
    /// Sequence number of the first message. It refers to the list of messages waiting for `from`,
    /// if that is set, and otherwise to the source queue's list of messages to move.
    #[n(2)]
    pub first: u64,
    /// Sequence number of the last message that is moved.
    #[n(3)]
    pub through: u64,
    /// The queues that the messages must wait for, at least one. [`PartitionId`] 0 stands for a
    /// target that does not exist yet.
    #[cbor(n(4), with = "crate::codec::id")]
    pub targets: Vec<PartitionId>,
    /// Set if the messages go to several queues, and some of those have already received them.
    #[n(5)]
    pub shared: Option<Shared>,
}

/// Identifies a range of messages that are waiting for a retry, because the queue to which they
/// were being moved did not accept them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ParkedRange {
    /// The target queue of the messages.
    #[cbor(n(0), with = "crate::codec::id")]
    pub target: PartitionId,
    /// Sequence number of the first message, in the list of messages that wait to be accepted by
    /// `target`.
    #[n(1)]
    pub first: u64,
}

/// The reason why a command may make messages available to a queue's waiting consumers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerWakeup {
    /// The command adds about this many messages to this queue.
    Messages(PartitionId, u32),
    /// The command acknowledges or releases messages of this queue, which may make others
    /// deliverable.
    Unblocked(PartitionId),
}

impl Command {
    /// If this command may make messages available to waiting consumers, returns the queue and the
    /// reason.
    pub fn consumer_wakeup(&self) -> Option<ConsumerWakeup> {
        match self {
            Self::Enqueue(enqueue) => {
                Some(ConsumerWakeup::Messages(enqueue.queue, enqueue.header.record_count))
            }
            Self::WriteOnce(command) => command.consumer_wakeup(),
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
            | Self::Remove { .. }
            | Self::Postpone { .. }
            | Self::Consumers { .. }
            | Self::Park(_) => None,
        }
    }
}

/// Whether an optional list is empty. Takes `&&Vec` because that is what the CBOR derive macro
/// passes.
#[allow(clippy::trivially_copy_pass_by_ref, reason = "the derive passes a reference to it")]
fn are_none<T>(list: &&Vec<T>) -> bool {
    list.is_empty()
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
    /// The size of each message, as counted toward the queue's `bytes_max`. If empty, each message
    /// counts as an equal part of the batch. Ignored before feature level 8.
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub sizes: Vec<u32>,
    /// The other ids of the messages, and their source. Set only for a tracked queue.
    #[n(6)]
    pub aliases: Option<Box<Aliases>>,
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
    /// Whether the queue's time to live starts when the message's delay ends.
    #[cbor(n(8), with = "crate::codec::unset", has_nil)]
    pub ttl_after_delay: bool,
    /// See [`Message::is_restored`](super::Message::is_restored).
    #[cbor(n(9), with = "crate::codec::unset", has_nil)]
    pub is_restored: bool,
}

/// Identifies where messages come from when they are moved from one queue to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Origin {
    /// The source queue. It is also the target if the messages go back to the end of their own
    /// queue, because no other queue can take them.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// Sequence number that the source queue gave the first message when it started moving it. The
    /// other messages have consecutive numbers, unless `gapped` is set.
    #[n(1)]
    pub first_sequence: u64,
    /// Set if the same messages are also being moved to other queues. The source queue then keeps
    /// them until [`Command::Transferred`] confirms that every target has them.
    #[n(2)]
    pub shared: Option<Shared>,
    /// Set if the moved messages do not have consecutive sequence numbers.
    #[n(3)]
    pub gapped: Option<SparseRange>,
    /// Whether a redrive moves the messages. A full queue then rejects them under every overflow
    /// policy.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub is_redrive: bool,
}

/// Describes a batch of messages moved between queues whose sequence numbers have gaps; see
/// [`Origin::gapped`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct SparseRange {
    /// Sequence number of the last of the messages that are moved to the target queue.
    #[n(0)]
    pub through: u64,
    /// Whether the messages were given new sequence numbers
    /// ([`ParkedRow::sequence`](super::read::ParkedRow)) while they waited for a target queue to
    /// accept them.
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
    /// An exchange routed the messages to no queue, or they are in a dead-letter cycle. A native
    /// queue [keeps](super::Kept) them instead.
    #[n(0)]
    Unroutable,
    /// The queue was purged.
    #[n(1)]
    Purged,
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
    /// The message is being moved to a queue that an operator chose.
    #[n(4)]
    Diverted {
        /// The target queue's name.
        #[n(0)]
        target: String,
    },
    /// A redrive (a bulk move between queues) is moving the message, and changes its headers or
    /// waits for its arrival.
    #[n(5)]
    Redriven {
        /// The target queue's name.
        #[n(0)]
        target: String,
        /// The redrive's number, used to look up which headers it changes.
        #[n(1)]
        redrive: u64,
        /// The due time of a scheduled message, in milliseconds since 1970.
        #[n(2)]
        due_ms: Option<i64>,
    },
}

impl Transfer {
    /// Returns the time before which the target must not deliver the message.
    pub fn due_ms(&self) -> Option<i64> {
        if let Self::Redriven { due_ms, .. } = self { *due_ms } else { None }
    }

    /// Returns the name of this reason in dead-letter headers and message histories.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Rejected => "rejected",
            Self::Expired => "expired",
            Self::MaxLength => "maxlen",
            Self::AttemptsExhausted => "delivery_limit",
            Self::Diverted { .. } | Self::Redriven { .. } => "moved",
        }
    }

    /// Returns the target queue chosen by an operator, or `None` for a dead letter.
    pub fn explicit_target(&self) -> Option<&str> {
        match self {
            Self::Diverted { target } | Self::Redriven { target, .. } => Some(target),
            Self::Rejected | Self::Expired | Self::MaxLength | Self::AttemptsExhausted => None,
        }
    }
}
