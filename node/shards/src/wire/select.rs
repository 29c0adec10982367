//! The requests that subscriptions send to shard leaders.

use kontiki_state::filter::FilterText;
use minicbor::{Decode, Encode};

use super::PartFailure;

/// A request for the records that match a filter, from partitions of one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Select {
    #[n(0)]
    pub partitions: Vec<SelectPart>,
    /// The filter that records must match; `None` matches all records.
    #[n(1)]
    pub filter: Option<FilterText>,
    /// Maximum bytes to scan, and to return if only some records match. At least one batch is
    /// scanned, and at least one matching record is returned.
    #[n(2)]
    pub max_bytes: u32,
    /// Long-poll timeout: how long to wait if there are no new records.
    #[n(3)]
    pub wait_ms: u32,
    /// Whether to include the records of open and aborted transactions. It is not sent, so only the
    /// leader's own node can ask for them.
    #[cbor(skip)]
    pub is_uncommitted: bool,
    /// The id of the durable subscription whose consumer reads, so that the leader knows how far.
    #[n(4)]
    pub subscription: Option<u64>,
}

/// One partition of a [`Select`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct SelectPart {
    #[n(0)]
    pub partition: u64,
    /// The first offset to scan. If it was already deleted, the scan begins at the log start.
    #[n(1)]
    pub offset: u64,
}

/// The result of a [`Select`] for one partition.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum SelectedPart {
    #[n(0)]
    Done(#[n(0)] SelectedRecords),
    #[n(1)]
    Failed {
        #[n(0)]
        partition: u64,
        #[n(1)]
        failed: PartFailure,
    },
}

/// The records selected from one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct SelectedRecords {
    #[n(0)]
    pub partition: u64,
    /// All offsets below this one have been scanned.
    #[n(1)]
    pub next_offset: u64,
    /// The high watermark.
    #[n(2)]
    pub end_offset: u64,
    /// For each returned batch, the original offsets of its records. An empty list means that the
    /// offsets stored in the batch are correct.
    #[n(3)]
    pub batches: Vec<Vec<u64>>,
    /// The number of records that did not match.
    #[n(4)]
    pub unmatched: u64,
    /// The number of records on which the filter failed; they are treated as not matching.
    #[n(5)]
    pub failed: u64,
    /// The offsets of those records. They are not sent, so only the leader's own node gets them.
    #[cbor(skip)]
    pub failed_offsets: Vec<u64>,
    /// The number of requested offsets that retention had deleted, if there are any. A request for
    /// offset 0 has none.
    #[n(6)]
    pub missed: Option<u64>,
    /// The end of the records that retention had deleted, if it is above the requested offset.
    #[n(7)]
    pub expired_to: Option<u64>,
}

/// A request for the committed positions of one durable subscription.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Positions {
    #[n(0)]
    pub subscription: u64,
    #[n(1)]
    pub partitions: Vec<u64>,
}

/// A consumer's request to attach to or detach from a durable subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Attach {
    #[n(0)]
    pub subscription: u64,
    /// A random session id, chosen by the consumer's node.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub session: [u8; 16],
    /// The consumer's node.
    #[n(2)]
    pub node: u32,
    #[n(3)]
    pub action: AttachAction,
}

/// The action of an [`Attach`] request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum AttachAction {
    /// Become the subscription's consumer, unless it already has one.
    #[n(0)]
    Begin,
    /// Become the subscription's consumer, replacing any current one.
    #[n(1)]
    TakeOver,
    /// Remain the subscription's consumer for another period.
    #[n(2)]
    Renew,
    /// Stop being the subscription's consumer.
    #[n(3)]
    End,
}

/// The response to an [`Attach`] request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct AttachResponse {
    /// If another consumer holds the subscription, the node that it is connected to; otherwise
    /// `None`.
    #[n(0)]
    pub other: Option<u32>,
    /// A fencing token for a consumer that has just acquired the subscription, higher than that of
    /// any earlier consumer.
    #[n(1)]
    pub generation: Option<u64>,
}
