//! Dead letters that stay in their queue.
//!
//! A *kept* message has no target. For delivery it counts as settled, so no search, cursor or FIFO
//! group meets it. Only a row in the parked list [`NO_TARGET`], numbered by its offset, retains it.
//!
//! A *waiting* dead letter of a native queue has a target that is missing or routes it nowhere. It
//! is parked like any other transfer, and also counted here.
//!
//! Both obey the queue's retention. Together they have an allowance of `length_max` and
//! `bytes_max`, separate from that of the deliverable messages.

use kontiki_storage::id::PartitionId;
use minicbor::{Decode, Encode};

use super::Transfer;
use super::spared::Share;

/// Placeholder target for dead letters that are set aside because their dead-letter queue or
/// exchange does not exist.
pub const MISSING_TARGET: PartitionId = PartitionId(0);
/// Placeholder target for dead letters that wait because their exchange routes them to no queue.
/// Unlike those for [`MISSING_TARGET`], they do not delay later dead letters.
pub const NO_ROUTE: PartitionId = PartitionId(u64::MAX - 1);
/// Placeholder target for [kept](Kept) messages, which no transfer retries.
pub(super) const NO_TARGET: PartitionId = PartitionId(u64::MAX - 2);

/// The parked lists of these dead letters. They are never sent from there, but first parked for
/// their target, so removing one cannot race with its transfer.
pub(super) const LISTS: [PartitionId; 3] = [NO_TARGET, NO_ROUTE, MISSING_TARGET];

/// The kept messages and waiting dead letters of a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Kept {
    /// Number of kept messages. They are in no other count of messages.
    #[n(0)]
    pub messages: u64,
    /// The kept messages and the waiting dead letters together.
    #[n(1)]
    pub(super) usage: Share,
    /// For each of the [`LISTS`], a number below which no row is part of `usage`.
    #[n(2)]
    pub(super) from: [u64; 3],
    /// While messages are kept: the batches below this offset have no unsettled message.
    #[n(3)]
    pub(super) live_from: u64,
}

/// The reason why a message was kept: a [`Transfer`] without a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum KeptReason {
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
}

impl KeptReason {
    pub(super) fn of(transfer: &Transfer) -> Option<Self> {
        match transfer {
            Transfer::Rejected => Some(Self::Rejected),
            Transfer::Expired => Some(Self::Expired),
            Transfer::MaxLength => Some(Self::MaxLength),
            Transfer::AttemptsExhausted => Some(Self::AttemptsExhausted),
            Transfer::Diverted { .. } | Transfer::Redriven { .. } => None,
        }
    }

    pub(super) fn transfer(self) -> Transfer {
        match self {
            Self::Rejected => Transfer::Rejected,
            Self::Expired => Transfer::Expired,
            Self::MaxLength => Transfer::MaxLength,
            Self::AttemptsExhausted => Transfer::AttemptsExhausted,
        }
    }
}
