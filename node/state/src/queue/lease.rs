//! The parts of queue commands that create, extend and end leases. They are persisted, so field and
//! variant numbers must never be changed or reused.

use kontiki_storage::id::{Offset, PartitionId};
use minicbor::{Decode, Encode};

/// One consumer's request for leases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Acquire {
    /// Maximum number of messages, at least 1.
    #[n(0)]
    pub max: u32,
    /// Lease duration; 0 uses the queue's setting.
    #[n(1)]
    pub lease_ms: i64,
    /// Whether this is a receive request without a wait time. Such a request never gets messages
    /// with a time to live of 0.
    #[cbor(n(2), with = "crate::codec::unset", has_nil)]
    pub polls: bool,
    /// Hash of the client's receive attempt id. A retry with the same id gets the same leases.
    #[n(3)]
    pub attempt: Option<u64>,
    /// Number of other consumers that are served after this one. The available messages are divided
    /// equally among all of them.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub peers: u32,
    /// Whether the rules of SQS apply, from feature level 8 on. In a FIFO queue, the request takes
    /// all it can of one group before the next. See also
    /// [`Message::is_sqs_delivery`](crate::queue::Message::is_sqs_delivery).
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub is_sqs: bool,
    /// The key of the consumer, or 0. A consumer that is no longer attached gets no message.
    #[cbor(n(6), with = "crate::codec::unset", has_nil)]
    pub consumer: u64,
    /// The consumer's [epoch](crate::queue::ConsumerRow::epoch).
    #[cbor(n(7), with = "crate::codec::unset", has_nil)]
    pub epoch: u32,
    /// If all requests of a command set this, they take turns message by message.
    #[cbor(n(8), with = "crate::codec::unset", has_nil)]
    pub interleaves: bool,
    /// See [`Message::is_renewed_delivery`](crate::queue::Message::is_renewed_delivery). Ignored
    /// below feature level 11.
    #[cbor(n(9), with = "crate::codec::unset", has_nil)]
    pub is_renewed: bool,
}

impl Acquire {
    /// If a command leases more messages, it leases them in consecutive runs, so that each consumer
    /// reads few batches.
    pub const INTERLEAVED_MAX: u64 = 128;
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

/// Settlements that a transaction applies when it commits; see
/// [`Queues::stage_settle`](crate::queue::Queues::stage_settle).
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct StageSettle {
    /// The queue that holds the messages.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// The leases, each at most once, and the action for each: [`Action::Acknowledge`],
    /// [`Action::Release`], [`Action::Reject`] or [`Action::Discard`].
    #[n(1)]
    pub settlements: Vec<Settlement>,
    /// Consumers' error reports, as in [`Command::Settle`](crate::queue::Command::Settle).
    #[n(2)]
    pub reasons: Vec<FailureReport>,
}

/// A consumer's description of an error. It applies to one or more consecutive failed deliveries in
/// a [`Command::Settle`](crate::queue::Command::Settle).
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct FailureReport {
    /// Index in the command's `settlements` of the first entry that this report applies to.
    #[n(0)]
    pub first: u32,
    /// Number of consecutive entries in the command's `settlements` that this report applies to, at
    /// least 1.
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
        /// Delay before redelivery, in milliseconds. If `None`, the queue's backoff for the
        /// reported error applies when `failed` is set; otherwise there is no delay.
        #[n(0)]
        delay_ms: Option<i64>,
        /// Whether this attempt failed.
        #[n(1)]
        failed: bool,
    },
    /// Dead-letters the message, or [keeps](super::Kept) it if there is no dead-letter queue.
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
    /// Acknowledges the message even if this lease has expired, like SQS's `DeleteMessage`. In a
    /// FIFO queue, it behaves exactly like [`Action::Acknowledge`].
    #[n(5)]
    Delete,
    /// Drops a message that is not leased, because it is no longer needed. The lease number is
    /// ignored.
    #[n(6)]
    Withdraw,
    /// Extends or releases a lease, like SQS's `ChangeMessageVisibility`. Except in a FIFO queue,
    /// it also applies to a later lease of the message, if an SQS client holds it.
    #[n(7)]
    ChangeVisibility {
        /// Milliseconds from now until the lease expires; 0 releases the message.
        #[n(0)]
        timeout_ms: i64,
    },
    /// Like [`Action::Return`], for a receive that ended without a response. It has no effect on a
    /// lease that a retry has reacquired, because the retry may have delivered the message.
    #[n(8)]
    Abandon,
    /// Like [`Action::Reject`], but drops the message if there is no dead-letter queue, as RabbitMQ
    /// does. Requires the level [`KEPT_MESSAGES`](crate::level::FeatureLevel::KEPT_MESSAGES).
    #[n(9)]
    Discard,
}
