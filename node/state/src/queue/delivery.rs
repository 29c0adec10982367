//! The rows of in-flight messages: those that are leased or awaiting redelivery.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, ShardId};
use minicbor::{Decode, Encode};

use super::Message;
use super::state::QueueState;
use crate::codec;
use crate::mutant::{self, Mutant};

const VERSION: u8 = 1;
/// Maximum number of deliveries that a redelivery waits for, so that a backlog cannot starve it.
const OVERTAKING_MAX: u64 = 100;

/// The place of a FIFO message that awaits redelivery, in the order in which SQS receives serve
/// message groups. The default precedes all waiting groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(super) struct Turn {
    /// Other groups go first only until this lease number is reached.
    #[n(0)]
    pub until_lease: u64,
    /// Other groups go first only if they begin below this offset, or the cursor has passed them.
    #[cbor(n(1), with = "crate::codec::id")]
    pub behind: Offset,
}

impl Turn {
    /// Returns the place behind the groups that are waiting now.
    pub(super) fn last(state: &QueueState, log_end: Offset) -> Self {
        Self {
            until_lease: state.next_lease.saturating_add(OVERTAKING_MAX),
            behind: log_end.min(Offset(state.cursor.0 + OVERTAKING_MAX)),
        }
    }
}

/// The state of an in-flight message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum DeliveryState {
    /// Leased to a consumer.
    #[n(0)]
    Leased {
        /// The number that identifies this lease within its queue.
        #[n(0)]
        lease: u64,
        /// Lease expiry, in milliseconds since 1970.
        #[n(1)]
        until_ms: i64,
    },
    /// Awaiting redelivery.
    #[n(1)]
    Returned {
        /// Earliest redelivery time, in milliseconds since 1970. Set only in a FIFO queue, where
        /// the message blocks its group until then.
        #[n(0)]
        due_ms: Option<i64>,
    },
}

/// The row of a message that is leased or awaiting redelivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct DeliveryRow {
    #[n(0)]
    pub message: Message,
    /// The base offset of the message's record batch.
    #[cbor(n(1), with = "crate::codec::id")]
    pub base: Offset,
    #[n(2)]
    pub state: DeliveryState,
    /// The id of the receive request that leased the message, and the time until which that request
    /// can be retried.
    #[n(3)]
    pub attempt: Option<(u64, i64)>,
    /// Whether an unfinished transaction settles this lease. Until that transaction finishes, the
    /// lease does not expire, and nothing else may end it.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub is_pinned: bool,
    /// The start of the lease, unless it is the message's first.
    #[n(5)]
    pub redelivered_ms: Option<i64>,
    /// Set while a FIFO message awaits redelivery after a delivery to an SQS client.
    #[cbor(n(6), with = "crate::codec::unset", has_nil)]
    pub(super) turn: Turn,
    /// The key of the consumer that holds the lease, or 0.
    #[cbor(n(7), with = "crate::codec::unset", has_nil)]
    pub consumer: u64,
    /// Whether a retry of the receive request was granted this lease too.
    #[cbor(n(8), with = "crate::codec::unset", has_nil)]
    pub is_reacquired: bool,
}

impl DeliveryRow {
    /// Returns the start of the current lease, if it is known.
    pub(super) fn leased_ms(&self) -> Option<i64> {
        let Message { acquired, first_acquired_ms, .. } = self.message;
        match self.state {
            DeliveryState::Leased { .. } if acquired == 1 => first_acquired_ms,
            DeliveryState::Leased { .. } => self.redelivered_ms,
            DeliveryState::Returned { .. } => None,
        }
    }

    /// Whether the message is currently leased under the number `lease`.
    pub(super) fn has_lease(&self, lease: u64) -> bool {
        match self.state {
            DeliveryState::Leased { lease: current, .. } => current == lease,
            DeliveryState::Returned { .. } => false,
        }
    }

    /// Returns the number of the current lease, if an SQS client holds it.
    pub(super) fn sqs_lease(&self) -> Option<u64> {
        match self.state {
            DeliveryState::Leased { lease, .. } => self.message.is_sqs_delivery.then_some(lease),
            DeliveryState::Returned { .. } => None,
        }
    }

    /// Returns when the message next needs attention: its lease ends, its redelivery is due, or it
    /// expires.
    pub(super) fn deadline_ms(&self) -> Option<i64> {
        match self.state {
            DeliveryState::Leased { until_ms, .. } => (!self.is_pinned
                || mutant::is(Mutant::TransactionPinnedLeaseExpires))
            .then_some(until_ms),
            DeliveryState::Returned { due_ms } => match (due_ms, self.message.expires_ms) {
                (Some(due), Some(expires)) => Some(due.min(expires)),
                (due, expires) => due.or(expires),
            },
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(super) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "in-flight message", error.to_string()))
    }
}
