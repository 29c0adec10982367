//! The steps of a message's history. They are persisted, so their numbers must never change.

use minicbor::{Decode, Encode};

/// The kind of a [`Step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum StepKind {
    /// The queue stored the message.
    #[n(0)]
    Stored,
    /// The message was leased to a consumer.
    #[n(1)]
    Delivered,
    /// The message was returned without a failure. The reason is `undelivered` if it never reached
    /// the consumer.
    #[n(2)]
    Released,
    /// The consumer returned the message as failed.
    #[n(3)]
    Failed,
    /// The lease expired before the consumer settled the message.
    #[n(4)]
    LeaseExpired,
    /// The consumer rejected the message.
    #[n(5)]
    Rejected,
    /// The message was acknowledged.
    #[n(6)]
    Acknowledged,
    /// The message began to move to a dead-letter queue or exchange. It stays in this queue until
    /// the target accepts it.
    #[n(7)]
    DeadLettered,
    /// The message began to move to a queue at an operator's request.
    #[n(8)]
    Redriven,
    /// The message was removed without being processed or moved.
    #[n(9)]
    Dropped,
    /// A purge removed the message. The reason is `by id` if only chosen messages were removed.
    #[n(10)]
    Purged,
}

/// One thing that happened to a message. Texts that do not apply to its kind are empty.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Step {
    /// The time, in milliseconds since 1970 on the cluster's clock.
    #[n(0)]
    pub at_ms: i64,
    /// The kind of step.
    #[n(1)]
    pub kind: StepKind,
    /// The recipient of a delivery.
    #[n(2)]
    pub consumer: String,
    /// The consumer's error class, or the cause of dead-lettering or dropping the message.
    #[n(3)]
    pub reason: String,
    /// The consumer's error text.
    #[n(4)]
    pub error: String,
    /// The queue that the message came from or goes to; empty if an exchange decides that.
    #[n(5)]
    pub other_queue: String,
}

impl Step {
    /// The reason for dropping a message whose deduplication id the queue has seen before.
    pub(crate) const DUPLICATE: &str = "duplicate";

    /// Whether the queue dropped the message as a duplicate. This is its only step.
    pub fn is_duplicate(&self) -> bool {
        self.kind == StepKind::Dropped && self.reason == Self::DUPLICATE
    }
}

/// The history of a message in one queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Track {
    /// The steps, oldest first. Those from before tracking was turned on are missing.
    #[n(0)]
    pub steps: Vec<Step>,
    /// The number of steps that are left out between the first and the latest ones.
    #[n(1)]
    pub omitted: u32,
}
