//! Replies to successful queue commands.

use kontiki_storage::id::Offset;
use minicbor::{Decode, Encode};

use super::consumers::ConsumerOutcome;
use super::redrive::{RedriveProgress, RedriveStatus};
use crate::partition::BatchAppendReply;
use crate::restore::QueueEnds;

/// The reply to a queue command.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Reply {
    /// The messages are stored.
    #[n(0)]
    Enqueued(#[n(0)] EnqueueReply),
    /// The result of each write, in request order.
    #[n(20)]
    Written(#[n(0)] Vec<crate::queue::WriteResult>),
    /// The granted leases: one list per request, in request order.
    #[n(1)]
    Acquired(#[n(0)] Vec<Vec<Grant>>),
    /// The outcome of each settlement, in request order.
    #[n(2)]
    Settled(#[n(0)] Vec<SettleOutcome>),
    /// The queue's expired timers, such as lease timeouts, were processed.
    #[n(3)]
    Ticked {
        /// Number of due timers processed.
        #[n(0)]
        done: u32,
        /// Whether more timers are already due.
        #[n(1)]
        more: bool,
    },
    /// Messages were removed.
    #[n(4)]
    Purged {
        /// Number of messages removed.
        #[n(0)]
        removed: u64,
        /// Whether more messages remain to be purged.
        #[n(1)]
        more: bool,
    },
    /// Messages that have been moved to another queue were removed from this one.
    #[n(5)]
    Transferred {
        /// Number of messages removed by this command.
        #[n(0)]
        removed: u64,
    },
    /// Messages were selected for a move to another queue, such as a dead-letter queue.
    #[n(6)]
    Diverted {
        /// Number of messages that will be moved.
        #[n(0)]
        messages: u64,
    },
    /// The state of a redrive: a background move of dead letters out of this queue.
    #[n(7)]
    Redriving {
        /// The number that identifies the redrive (a move of dead letters out of this queue).
        #[n(0)]
        redrive: u64,
        /// The status of the redrive (a move of dead letters out of this queue).
        #[n(1)]
        status: RedriveStatus,
        /// The progress counters of the redrive (a move of dead letters out of this queue).
        #[n(2)]
        progress: RedriveProgress,
    },
    /// The answer to a request to start purging the queue. Purges are rate-limited.
    #[n(8)]
    PurgeTurn {
        /// Milliseconds to wait before the queue may be purged again; 0 if the purge may start now.
        #[n(0)]
        wait_ms: i64,
    },
    /// The queue recorded how many messages its waiting consumers can accept.
    #[n(9)]
    DemandSet,
    /// The end offset of each queue, which a restore from backup requests with
    /// [`Restore::QueueEnds`](crate::restore::Restore::QueueEnds).
    #[n(12)]
    Ends(#[cbor(n(0), with = "crate::codec::id")] QueueEnds),
    /// The result of a change of consumers.
    #[n(13)]
    Consumers(#[n(0)] ConsumerOutcome),
}

/// The offset and time at which messages were enqueued.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct EnqueueReply {
    /// The first message's offset. Meaningless if all messages were duplicates.
    #[cbor(n(0), with = "crate::codec::id")]
    pub base_offset: Offset,
    /// Append time, in milliseconds since 1970.
    #[n(1)]
    pub append_time_ms: i64,
    /// For each duplicate, its index in the batch and the offset of the original message.
    #[n(2)]
    pub duplicates: Vec<(u32, u64)>,
}

impl From<BatchAppendReply> for EnqueueReply {
    fn from(BatchAppendReply { base_offset, append_time_ms, .. }: BatchAppendReply) -> Self {
        Self { base_offset, append_time_ms, duplicates: Vec::new() }
    }
}

/// A granted lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Grant {
    /// The message's offset.
    #[cbor(n(0), with = "crate::codec::id")]
    pub offset: Offset,
    /// The number that identifies this lease.
    #[n(1)]
    pub lease: u64,
    /// Time at which the lease expires, in milliseconds since 1970 by the shard's clock.
    #[n(2)]
    pub until_ms: i64,
    /// Number of deliveries, including this one.
    #[n(3)]
    pub acquired: u32,
    /// Number of failed deliveries.
    #[n(4)]
    pub failed: u32,
    /// Time of the first delivery, if recorded, in milliseconds since 1970.
    #[n(5)]
    pub first_ms: Option<i64>,
}

/// The outcome of a settlement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum SettleOutcome {
    /// The settlement was applied.
    #[n(0)]
    Done,
    /// The lease is no longer valid: it expired or was already settled.
    #[n(1)]
    LeaseEnded,
    /// The lease was extended.
    #[n(2)]
    Extended {
        /// The new expiry by the shard's clock, in milliseconds since 1970.
        #[n(0)]
        until_ms: i64,
    },
    /// Nothing was changed, because an unfinished transaction settles the message. If that
    /// transaction aborts, the lease can be settled again.
    #[n(3)]
    Pinned,
}
