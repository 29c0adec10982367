//! The stored state of individual messages: message rows, outbox rows and parked rows.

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

/// The class of messages without priority.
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

/// The location of a message that has a message row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(super) enum Location {
    /// In offset order: the message is found by the cursor or through its group.
    #[n(0)]
    InOrder {
        /// Earliest delivery time, in a FIFO queue with a delay. If set, the message is also in the
        /// due-time index.
        #[n(0)]
        due_ms: Option<i64>,
    },
    /// In the due-time index.
    #[n(1)]
    Due {
        /// Due time, in milliseconds since 1970.
        #[n(0)]
        due_ms: i64,
    },
    /// In the ready index of its priority class.
    #[n(2)]
    Ready,
    /// Settled, but the cursor has not passed it yet.
    #[n(3)]
    Settled,
    /// In transit to another queue.
    #[n(4)]
    Outbox {
        /// The message's outbox sequence, valid until it is parked (set aside for its target).
        #[n(0)]
        sequence: u64,
        /// For a message parked for several queues, the number of pending targets beyond the first.
        /// The message is removed after the last transfer.
        #[n(1)]
        extra_targets: Option<u32>,
    },
    /// The first message of a FIFO group, skipped by the cursor before it was due. It is also in
    /// the ready index of its priority class.
    #[n(5)]
    GroupHead,
}

/// The row of an unleased message that has attributes or is out of offset order.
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

/// The row of a message in the outbox, in transit to another queue.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct OutboxRow {
    /// The message's offset.
    #[cbor(n(0), with = "crate::codec::id")]
    pub offset: kontiki_storage::id::Offset,
    /// The reason for the transfer.
    #[n(1)]
    pub transfer: Transfer,
    /// The message's metadata.
    #[n(2)]
    pub message: Message,
    /// Time at which the message entered the outbox, in milliseconds since 1970.
    #[n(3)]
    pub since_ms: i64,
}

/// The row of a parked message: one set aside because its target queue does not accept it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ParkedRow {
    /// The message's former outbox row.
    #[n(0)]
    pub outgoing: OutboxRow,
    /// The message's outbox sequence, by which the target detects a duplicate. `None` if it was
    /// first parked for another queue; its parking number is used instead.
    #[n(1)]
    pub sequence: Option<u64>,
    /// Set if other queues also receive the message.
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
