//! The stored state of individual queue messages, including those that are being moved to another
//! queue.

use std::num::NonZeroI64;

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::ShardId;
use minicbor::{Decode, Encode};

use super::{KeptReason, Shared, Transfer};
use crate::codec;

const VERSION: u8 = 1;

/// The metadata that a message keeps across deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Message {
    /// Number of deliveries.
    #[n(0)]
    pub acquired: u32,
    /// Number of failed deliveries.
    #[n(1)]
    pub failed: u32,
    /// 255 minus the message's priority, so that lower values are delivered first.
    #[n(2)]
    pub class: u8,
    /// The message's group (like an SQS message group), in a queue with `fifo` or `fair_groups`
    /// set.
    #[n(3)]
    pub group: Option<u64>,
    /// Expiry time, in milliseconds since 1970.
    #[n(4)]
    pub expires_ms: Option<i64>,
    /// Whether the message has a failure history row.
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub history: bool,
    /// Time of the first delivery, in milliseconds since 1970.
    #[n(6)]
    pub first_acquired_ms: Option<i64>,
    /// Whether the message's time to live is 0, so that it is delivered only if a consumer is
    /// already waiting, and at most once.
    #[cbor(n(7), with = "crate::codec::unset", has_nil)]
    pub immediate: bool,
    /// Number of starts and ends of deliveries that were recorded while the queue was tracked.
    #[cbor(n(8), with = "crate::codec::unset", has_nil)]
    pub steps: u32,
    /// Whether the latest delivery was to an SQS client. If that was the last attempt, the message
    /// is dead-lettered by the next receive and not when its lease ends, so that the client can
    /// still delete it.
    #[cbor(n(9), with = "crate::codec::unset", has_nil)]
    pub is_sqs_delivery: bool,
    /// Whether the queue's time to live is copied to `expires_ms` when the message's delay ends,
    /// instead of limiting its age. Such a message is never delivered in offset order.
    #[cbor(n(10), with = "crate::codec::unset", has_nil)]
    pub ttl_after_delay: bool,
    /// Whether the message was restored, and then dead-lettered for its age. The grace period of
    /// its new queue covers it too.
    #[cbor(n(11), with = "crate::codec::unset", has_nil)]
    pub is_restored: bool,
    /// The part of `acquired` that a restore, a switch or the loss of a node has interrupted. It
    /// does not count toward `attempts_max`.
    #[cbor(n(12), with = "crate::codec::unset", has_nil)]
    pub interrupted: u16,
    /// The message's own expiry time, or `i64::MAX`, if `expires_ms` is only a timer for the
    /// queue's time to live. Messages behind [spared](super::Spared) ones need such a timer.
    #[n(13)]
    pub own_expires_ms: Option<NonZeroI64>,
    /// Whether a gateway renews the latest lease for its client, and reports that client's
    /// failures. An expiry or a release without a failure is then the node's doing.
    #[cbor(n(14), with = "crate::codec::unset", has_nil)]
    pub is_renewed_delivery: bool,
    /// Whether a redrive is moving this [kept](super::Kept) message to the end of its own queue.
    #[cbor(n(15), with = "crate::codec::unset", has_nil)]
    pub is_retried: bool,
    /// Why the message was kept, while a redrive moves it. It is kept again if it cannot arrive.
    #[n(16)]
    pub kept_for: Option<KeptReason>,
}

/// The priority class (255 minus the priority) of messages without a priority. They are delivered
/// last.
pub(crate) const LAST_CLASS: u8 = 255;

impl Message {
    /// Returns the expiry time without a timer for the queue's time to live.
    pub fn own_expiry_ms(&self) -> Option<i64> {
        self.own_expires_ms.map(NonZeroI64::get).or(self.expires_ms).filter(|it| *it != i64::MAX)
    }

    /// Returns the metadata of a new message without attributes.
    pub(super) fn plain() -> Self {
        Self {
            acquired: 0,
            failed: 0,
            class: LAST_CLASS,
            group: None,
            expires_ms: None,
            history: false,
            first_acquired_ms: None,
            immediate: false,
            steps: 0,
            is_sqs_delivery: false,
            ttl_after_delay: false,
            is_restored: false,
            interrupted: 0,
            own_expires_ms: None,
            is_renewed_delivery: false,
            is_retried: false,
            kept_for: None,
        }
    }
}

/// The delivery state of a message that has its own row: for example delayed, deliverable, or being
/// moved to another queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Location {
    /// The message is delivered in offset order, within the queue or its FIFO group.
    #[n(0)]
    InOrder {
        /// The earliest delivery time of a delayed message in a FIFO queue. If set, the message
        /// also has an entry in the index of due times.
        #[n(0)]
        due_ms: Option<i64>,
    },
    /// The message is delayed. It has an entry in the index of due times.
    #[n(1)]
    Due {
        /// Due time, in milliseconds since 1970.
        #[n(0)]
        due_ms: i64,
    },
    /// The message is deliverable now, and indexed by its priority.
    #[n(2)]
    Ready,
    /// The message is settled. Its row is kept until the queue's scan for deliverable messages has
    /// passed its offset.
    #[n(3)]
    Settled,
    /// The message is being moved to another queue, for example by dead-lettering.
    #[n(4)]
    Outbox {
        /// The message's sequence number among those being moved out of this queue. It no longer
        /// applies once the target queue has refused the message.
        #[n(0)]
        sequence: u64,
        /// If the message must be moved to several queues: how many besides the first. The message
        /// is removed after the last move.
        #[n(1)]
        extra_targets: Option<u32>,
    },
    /// The message is first in its FIFO group, and its delay has ended. Like other deliverable
    /// messages, it has an entry in the priority index.
    #[n(5)]
    GroupHead,
    /// The message has expired, and is kept only for a grace period.
    #[n(6)]
    Held,
}

/// The stored state of a message that is not leased. Only messages with attributes, or that are
/// delivered out of offset order, need such a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct MessageRow {
    #[n(0)]
    pub message: Message,
    #[n(1)]
    pub location: Location,
}

impl MessageRow {
    pub(super) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(crate) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "message", error.to_string()))
    }
}

/// The row of a message that is being moved to another queue, for example by dead-lettering.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct OutboxRow {
    /// The message's offset.
    #[cbor(n(0), with = "crate::codec::id")]
    pub offset: kontiki_storage::id::Offset,
    /// The reason why the message is being moved to another queue.
    #[n(1)]
    pub transfer: Transfer,
    /// The message's metadata.
    #[n(2)]
    pub message: Message,
    /// Time at which the move to another queue began, in milliseconds since 1970.
    #[n(3)]
    pub since_ms: i64,
}

/// The row of a message that is being moved, but was set aside because its target queue does not
/// accept it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ParkedRow {
    /// The message's row from before its target queue refused it.
    #[n(0)]
    pub outgoing: OutboxRow,
    /// The sequence number by which the target queue detects a duplicate. `None` if the message was
    /// first set aside for a different target: it then uses the number that it got when it was set
    /// aside.
    #[n(1)]
    pub sequence: Option<u64>,
    /// Set if the same message must also be moved to other target queues.
    #[n(2)]
    pub shared: Option<Shared>,
    /// The message's size, if it [counts](super::Kept) toward the queue's limits.
    #[n(3)]
    pub size: Option<u64>,
}

impl ParkedRow {
    pub(super) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(super) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "parked message", error.to_string()))
    }
}

impl OutboxRow {
    pub(super) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(super) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "outbox", error.to_string()))
    }
}
