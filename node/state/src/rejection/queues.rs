//! The details of queue rejections.

use kontiki_storage::id::PartitionId;
use minicbor::{Decode, Encode};

/// The queue has reached `length_max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Encode, Decode)]
#[error(
    "queue {queue} is full: it has {messages} messages and cannot accept {more} more (length_max \
     is {limit}); retry after messages are consumed, redrive or purge kept ones, or raise the \
     limit"
)]
pub struct QueueFull {
    /// The queue.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// Number of messages in the queue.
    #[n(1)]
    pub messages: u64,
    /// Number of messages in the rejected send.
    #[n(2)]
    pub more: u64,
    /// The value of `length_max`.
    #[n(3)]
    pub limit: i64,
}

/// The queue has reached `bytes_max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Encode, Decode)]
#[error(
    "queue {queue} is full: it has {bytes} bytes and cannot accept {more} more (bytes_max is \
     {limit}); retry after messages are consumed, redrive or purge kept ones, or raise the \
     limit"
)]
pub struct QueueBytesExceeded {
    /// The queue.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// Number of bytes in the queue.
    #[n(1)]
    pub bytes: u64,
    /// Number of bytes in the rejected send.
    #[n(2)]
    pub more: u32,
    /// The value of `bytes_max`.
    #[n(3)]
    pub limit: i64,
}

/// The queue already has a redrive in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Encode, Decode)]
#[error(
    "redrive {redrive} is still running or has messages in transit: wait for it to \
     finish, or cancel it"
)]
pub struct RedriveUnfinished {
    /// The queue.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// The id of the unfinished redrive (a bulk move of messages to other queues).
    #[n(1)]
    pub redrive: u64,
}

/// A batch of messages moved from another queue includes some that were already received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Encode, Decode)]
#[error(
    "queue {queue} already received the messages of queue {from} below sequence {next}, but the \
     transfer starts at {first}: restart it at {next}"
)]
pub struct TransferOverlap {
    /// The target queue.
    #[cbor(n(0), with = "crate::codec::id")]
    pub queue: PartitionId,
    /// The source queue.
    #[cbor(n(1), with = "crate::codec::id")]
    pub from: PartitionId,
    /// Sequence number of the first message in the rejected batch of moved messages.
    #[n(2)]
    pub first: u64,
    /// The lowest sequence number that the target queue has not yet received from the source queue.
    #[n(3)]
    pub next: u64,
}
