//! The stored state of individual queue messages, including those that are being moved to another
//! queue.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::ShardId;
use minicbor::{Decode, Encode};

use super::{Shared, Transfer};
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
    /// The priority class: 255 minus the priority. Class 0 is delivered first.
    #[n(2)]
    pub class: u8,
    /// The message's group, in a FIFO queue or one with fair groups.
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
    /// Whether the time to live is 0. Such a message is offered once, and only to a waiting
    /// consumer.
    #[cbor(n(7), with = "crate::codec::unset", has_nil)]
    pub immediate: bool,
}

/// The priority class (255 minus the priority) of messages without a priority. They are delivered
/// last.
pub(super) const LAST_CLASS: u8 = 255;

impl Message {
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
        }
    }
}

/// The position in the queue of a message whose state is stored in a row of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(super) enum Location {
    /// The message is delivered in offset order, within the queue or its FIFO group.
    #[n(0)]
    InOrder {
        /// Earliest delivery time, in a FIFO queue with a delay. If set, the message is also
        /// indexed by this time.
        #[n(0)]
        due_ms: Option<i64>,
    },
    /// The message is delayed, and indexed by the time at which it becomes deliverable.
    #[n(1)]
    Due {
        /// Due time, in milliseconds since 1970.
        #[n(0)]
        due_ms: i64,
    },
    /// The message is deliverable now, and indexed by its priority.
    #[n(2)]
    Ready,
    /// The message is finished, but its row is kept until the queue's delivery scan has passed its
    /// offset.
    #[n(3)]
    Settled,
    /// The message is being moved to another queue, for example by dead-lettering.
    #[n(4)]
    Outbox {
        /// The message's sequence number among those leaving this queue. Valid until the message is
        /// set aside because its target does not accept it.
        #[n(0)]
        sequence: u64,
        /// If the message waits to be moved to several queues, the number of those queues minus
        /// one. The message is removed after the last move.
        #[n(1)]
        extra_targets: Option<u32>,
    },
    /// The first message of a FIFO group, which was skipped while delayed and is now due. It is
    /// also indexed by priority, like other deliverable messages.
    #[n(5)]
    GroupHead,
}

/// The stored state of an unleased message that has attributes or is delivered out of offset order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(super) struct MessageRow {
    #[n(0)]
    pub message: Message,
    #[n(1)]
    pub location: Location,
}

impl MessageRow {
    pub(super) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(super) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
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
    /// The row that described the move before the message was set aside.
    #[n(0)]
    pub outgoing: OutboxRow,
    /// The sequence number by which the target queue detects a duplicate. `None` if the message was
    /// first set aside for another target; the number assigned when it was set aside is then used.
    #[n(1)]
    pub sequence: Option<u64>,
    /// Set if the message is also being moved to other queues.
    #[n(2)]
    pub shared: Option<Shared>,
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
