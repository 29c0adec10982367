//! The encoding of read requests and responses between nodes: one version byte, then CBOR whose
//! field and variant numbers are append-only.

// Most field names are self-explanatory.
#![allow(missing_docs)]

pub mod call;
mod isolation;
mod moves;
mod queue;
mod select;
mod size;
mod timing;

use bytes::Bytes;
use kontiki_state::codec::{self, Undecodable};
use kontiki_state::partition::Jumps;
use kontiki_state::queue::RedriveTask;
use kontiki_storage::id::NodeId;
use minicbor::{Decode, Encode};

pub use self::call::PeerRequest;
pub use self::isolation::Isolation;
pub use self::moves::{DigestQuery, RangeDigest};
pub use self::queue::{
    Attachment, Consumer, ConsumerEvent, DeliveredMessage, Peek, QueueConsumers, QueueCounts,
    Receive,
};
pub use self::select::{
    Attach, AttachAction, AttachResponse, Positions, Select, SelectPart, SelectedPart,
    SelectedRecords,
};
use crate::error::{Code, Error, Kind};

/// The version byte in front of requests, responses and the messages embedded in them.
pub const VERSION: u8 = 1;

/// Encodes a service's own message, to embed it in a [`Request`] or [`Response`].
pub fn encode<T: Encode<()>>(message: &T) -> Vec<u8> {
    codec::encode(VERSION, message).into()
}

/// Decodes an embedded message.
///
/// # Errors
/// The message is corrupt, or from a newer release.
pub fn decode<'b, T: Decode<'b, ()>>(bytes: &'b [u8]) -> Result<T, Error> {
    Ok(codec::decode(VERSION, bytes)?)
}

/// A read request to the leader of a shard. Partitions are identified by their ids.
///
/// The number 41 is reserved.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Request {
    /// Fetch records.
    #[n(0)]
    Fetch(#[n(0)] Fetch),
    /// Look up offsets.
    #[n(1)]
    Offsets(#[n(0)] Vec<OffsetQuery>),
    /// Get the start offset, end offset and size of partitions.
    #[n(2)]
    Sizes(#[n(0)] Vec<u64>),
    /// Lease messages of a queue to the caller.
    #[n(3)]
    Receive(#[n(0)] Receive),
    /// Read messages of a queue without leasing them.
    #[n(4)]
    Peek(#[n(0)] Peek),
    /// Get the message counts of queues.
    #[n(5)]
    Queues(#[n(0)] Vec<u64>),
    /// Fetch records that match a filter.
    #[n(8)]
    Select(#[n(0)] Select),
    /// Get the committed positions of a durable subscription.
    #[n(9)]
    Positions(#[n(0)] Positions),
    /// Register or unregister the consumer of a durable subscription; sent to the catalog's leader.
    #[n(10)]
    Attach(#[n(0)] Attach),
    /// Tell a queue's leader about a consumer event, such as a disconnect.
    #[n(6)]
    Consumer(#[n(0)] Consumer),
    /// List the redrives of a queue: tasks that move its messages to other queues.
    #[n(11)]
    Redrives(#[n(0)] u64),
    /// Remove a queue's dead letters below the offset `before` that their target refuses.
    #[n(22)]
    PurgeRefused {
        #[n(0)]
        queue: u64,
        #[n(1)]
        before: u64,
    },
    /// Give up the lost batch that contains an offset.
    #[n(23)]
    SkipDamaged {
        #[n(0)]
        partition: u64,
        #[n(1)]
        offset: u64,
    },
    /// A consumer group request, in the encoding of the consumer group service.
    #[n(12)]
    Group {
        /// The encoded request.
        #[cbor(n(0), with = "minicbor::bytes")]
        request: Vec<u8>,
        /// Whether the request must be served at most once, because it is not idempotent.
        #[n(1)]
        once: bool,
    },
    /// A read of transactional state, in the encoding of the transaction service.
    #[n(13)]
    Transaction(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// Appends of events, in the encoding of the event service.
    #[n(14)]
    AppendEvents(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// A read of events, in the encoding of the event service.
    #[n(15)]
    ReadEvents {
        /// The encoded request.
        #[cbor(n(0), with = "minicbor::bytes")]
        request: Vec<u8>,
        /// The time to wait for new events.
        #[n(1)]
        wait_ms: u32,
        /// The store, against whose share of a link the response counts.
        #[n(2)]
        partition: Option<u64>,
        /// The size to which the leader cuts the page for a full link.
        #[cbor(skip)]
        bytes_max: Option<u32>,
    },
    /// Get the state of events, in the encoding of the event service.
    #[n(30)]
    EventVisibility(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// A lookup by key, in the encoding of the lookup service.
    #[n(16)]
    Lookup(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// Get the reasons why a feed is paused in these partitions.
    #[n(17)]
    FeedPauses(#[n(0)] Positions),
    /// A share consumer waits for the records of this feed.
    #[n(52)]
    FeedDemand(#[n(0)] u64),
    /// A search for messages, in the encoding of the tracking service.
    #[n(18)]
    Tracking(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// Keeps the queue consumers of a process attached.
    #[n(19)]
    GatewayHeartbeat {
        /// The random id of the process.
        #[n(0)]
        gateway: u64,
        /// The exclusive or of the keys of its consumers in this shard.
        #[n(1)]
        digest: u64,
    },
    /// Wait until this many replicas have all entries that are committed now.
    #[n(40)]
    Replicated {
        #[n(0)]
        replicas: u32,
        #[n(1)]
        wait_ms: u32,
    },
    /// The progress of copying a moving partition to the shard.
    #[n(24)]
    CopiedBytes(#[n(0)] u64),
    #[n(25)]
    CopiedRanges(#[n(0)] DigestQuery),
    /// The number of records that each partition deletes at the end of its grace period.
    #[n(47)]
    Expiring(#[n(0)] Vec<u64>),
    /// Check a queue's leases, each an offset and a number.
    #[n(53)]
    CheckLeases(#[n(0)] u64, #[n(1)] Vec<(u64, u64)>),
}

/// One part of [`Response::Queues`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[expect(clippy::large_enum_variant, reason = "nearly all values are the large variant")]
pub enum QueuePart {
    #[n(0)]
    Done(#[n(0)] QueueCounts),
    #[n(1)]
    Failed(#[n(0)] PartFailure),
}

/// A request to fetch records from partitions of one shard.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Fetch {
    #[n(0)]
    pub partitions: Vec<FetchPart>,
    /// The number of bytes to wait for; 0 returns immediately.
    #[n(1)]
    pub min_bytes: u32,
    /// Maximum total size of the returned batches, although at least one is returned. 0 is special:
    /// the fetch waits for new records, but returns only offsets.
    #[n(2)]
    pub max_bytes: u32,
    #[n(3)]
    pub wait_ms: u32,
    /// `None` means [`Isolation::Uncommitted`].
    #[n(4)]
    pub isolation: Option<Isolation>,
}

/// One partition of a [`Fetch`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct FetchPart {
    #[n(0)]
    pub partition: u64,
    #[n(1)]
    pub offset: u64,
    #[n(2)]
    pub max_bytes: u32,
}

/// One query of [`Request::Offsets`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct OffsetQuery {
    #[n(0)]
    pub partition: u64,
    #[n(1)]
    pub at: OffsetSpec,
}

/// Specifies which offset of a partition to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum OffsetSpec {
    #[n(0)]
    Earliest,
    #[n(1)]
    Latest,
    #[n(2)]
    Timestamp(#[n(0)] i64),
    /// Looks up this offset, or the next one that exists, and also returns when it was appended.
    #[n(3)]
    Offset(#[n(0)] u64, #[n(1)] Option<Counting>),
    /// The offset of the record with the highest timestamp.
    #[n(4)]
    Newest,
    /// The end offset of a leader epoch.
    #[n(5)]
    EpochEnd(#[n(0)] u64),
}

/// Counts records from the offset of an [`OffsetSpec::Offset`], instead of looking it up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Counting {
    /// Counts the records below this offset, and returns when the first one was appended.
    #[n(0)]
    UpTo(#[n(0)] u64),
    /// Returns the offset that is this many records earlier for a reader with this isolation.
    #[n(1)]
    Back(#[n(0)] u64, #[n(1)] Isolation),
}

/// The response to the corresponding [`Request`], with one part for each partition, in request
/// order.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Response {
    #[n(0)]
    Fetched(#[n(0)] Vec<FetchedPart>),
    #[n(1)]
    Offsets(#[n(0)] Vec<FoundPart>),
    #[n(2)]
    Sizes(#[n(0)] Vec<SizePart>),
    #[n(3)]
    Received(#[n(0)] Vec<DeliveredMessage>),
    #[n(4)]
    Peeked {
        #[n(0)]
        messages: Vec<DeliveredMessage>,
        /// The offset to continue from; `None` at the end.
        #[n(1)]
        next: Option<u64>,
    },
    #[n(5)]
    Queues(#[n(0)] Vec<QueuePart>),
    /// The result of [`Request::Select`]. Omits partitions that have nothing to report.
    #[n(8)]
    Selected(#[n(0)] Vec<SelectedPart>),
    /// A durable subscription's committed offset in each requested partition; `None` if there is
    /// none.
    #[n(9)]
    Positions(#[n(0)] Vec<Option<u64>>),
    #[n(10)]
    Attached(#[n(0)] AttachResponse),
    #[n(6)]
    Recorded,
    /// The redrives with their ids, oldest first.
    #[n(11)]
    Redrives(#[n(0)] Vec<(u64, RedriveTask)>),
    #[n(23)]
    Skipped(#[n(0)] Skipped),
    /// The result of [`Request::PurgeRefused`]. With `more`, the caller repeats the request.
    #[n(22)]
    Purged {
        #[n(0)]
        removed: u64,
        #[n(1)]
        more: bool,
    },
    #[n(12)]
    Group(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    #[n(13)]
    Transaction(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// The result of [`Request::AppendEvents`], [`Request::ReadEvents`] and
    /// [`Request::EventVisibility`].
    #[n(14)]
    Events(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    #[n(16)]
    Lookup(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// The result of [`Request::FeedPauses`]; a reason is empty if the feed is not paused. The
    /// numbers are the records that the feed has missed.
    #[n(17)]
    FeedPauses(#[n(0)] Vec<String>, #[n(1)] Vec<u64>),
    #[n(18)]
    Tracking(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// The result of [`Request::GatewayHeartbeat`]: the queue and key of each consumer of that
    /// process, or `None` if they match the digest.
    #[n(19)]
    GatewayConsumers(#[n(0)] Option<Vec<(u64, u64)>>),
    /// The result of [`Request::Consumer`], if the queue stores its consumers.
    #[n(20)]
    ConsumerStored {
        /// The number of delivered messages that a detach has released.
        #[n(0)]
        released: u64,
    },
    /// The result of [`Request::Replicated`]: whether enough replicas have the entries.
    #[n(40)]
    Replicated(#[n(0)] bool),
    #[n(24)]
    CopiedBytes(#[n(0)] Option<u64>),
    /// Empty only if the range has no rows.
    #[n(25)]
    CopiedRanges(#[n(0)] Vec<RangeDigest>),
    #[n(47)]
    Expiring(#[n(0)] Vec<u64>),
    /// The result of [`Request::CheckLeases`]: whether each lease has ended.
    #[n(53)]
    LeasesEnded(#[n(0)] Vec<bool>),
}

/// One partition's part of [`Response::Fetched`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum FetchedPart {
    #[n(0)]
    Done(#[n(0)] Fetched),
    #[n(1)]
    Failed(#[n(0)] PartFailure),
}

/// The fetch result of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Fetched {
    #[n(0)]
    pub high_watermark: u64,
    #[n(1)]
    pub log_start_offset: u64,
    #[n(2)]
    pub leader_epoch: u64,
    #[n(3)]
    pub next_offset: u64,
    /// How many of the record batches attached to the response belong to this partition. They are
    /// attached in partition order.
    #[n(4)]
    pub batches: u32,
    /// The last stable offset, if it is below the high watermark.
    #[n(5)]
    pub last_stable_offset: Option<u64>,
    /// With [`Isolation::Committed`], the producer id and first offset of each aborted transaction
    /// that overlaps the batches, if there are any.
    #[n(6)]
    pub aborted: Option<Vec<(u64, u64)>>,
}

/// One part of [`Response::Offsets`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum FoundPart {
    #[n(0)]
    Done(#[n(0)] Found),
    #[n(1)]
    Failed(#[n(0)] PartFailure),
}

/// The result of an offset lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Found {
    #[n(0)]
    pub offset: Option<u64>,
    #[n(1)]
    pub timestamp_ms: Option<i64>,
    #[n(2)]
    pub leader_epoch: u64,
    /// The last stable offset, if it is below the high watermark.
    #[n(3)]
    pub last_stable_offset: Option<u64>,
    /// Set if the leader has followed the query's [`Counting`].
    #[n(4)]
    pub counted: Option<Counted>,
}

/// The result of [`Counting::UpTo`]; zero for [`Counting::Back`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct Counted {
    #[n(0)]
    pub records: u64,
    /// The time spent counting, in microseconds.
    #[n(1)]
    pub busy_us: u32,
}

/// One part of [`Response::Sizes`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum SizePart {
    #[n(0)]
    Done(#[n(0)] Size),
    #[n(1)]
    Failed(#[n(0)] PartFailure),
}

/// The start offset, end offset and size of a partition's log.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Size {
    #[n(0)]
    pub log_start_offset: u64,
    #[n(1)]
    pub high_watermark: u64,
    #[n(2)]
    pub bytes: u64,
    /// The last stable offset, if it is below the high watermark.
    #[n(3)]
    pub last_stable_offset: Option<u64>,
    #[cbor(n(4), with = "kontiki_state::codec::unset", has_nil)]
    pub jumps: Jumps,
}

/// The error for one partition of a request; the other partitions may have succeeded.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PartFailure {
    #[n(0)]
    kind: u32,
    #[n(1)]
    code: u32,
    #[n(2)]
    detail: String,
    #[n(3)]
    leader: Option<u32>,
    #[n(4)]
    retry_after_ms: u32,
    #[n(5)]
    resume_at: Option<u64>,
}

/// A lost batch that was given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Skipped {
    #[n(0)]
    pub first_offset: u64,
    #[n(1)]
    pub last_offset: u64,
    /// Number of lost records. Settled messages of a queue do not count.
    #[n(2)]
    pub records: u64,
}

impl From<Error> for PartFailure {
    fn from(error: Error) -> Self {
        Self {
            kind: error.kind.number(),
            code: error.code.0,
            detail: error.detail,
            leader: error.leader.map(|leader| leader.0),
            retry_after_ms: error.retry_after_ms,
            resume_at: error.resume_at,
        }
    }
}

impl From<PartFailure> for Error {
    fn from(failed: PartFailure) -> Self {
        let PartFailure { kind, code, detail, leader, retry_after_ms, resume_at } = failed;
        let (kind, code, leader) = (Kind::from_number(kind), Code(code), leader.map(NodeId));
        Self { kind, code, detail, leader, retry_after_ms, resume_at }
    }
}

macro_rules! part {
    ($part:ident($done:ident)) => {
        impl From<Result<$done, Error>> for $part {
            fn from(outcome: Result<$done, Error>) -> Self {
                match outcome {
                    Ok(done) => Self::Done(done),
                    Err(error) => Self::Failed(error.into()),
                }
            }
        }

        impl From<$part> for Result<$done, Error> {
            fn from(part: $part) -> Self {
                match part {
                    $part::Done(done) => Ok(done),
                    $part::Failed(failed) => Err(failed.into()),
                }
            }
        }
    };
}

part!(FetchedPart(Fetched));
part!(FoundPart(Found));
part!(SizePart(Size));
part!(QueuePart(QueueCounts));

impl Request {
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Undecodable> {
        codec::decode(VERSION, bytes)
    }
}

impl Response {
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Undecodable> {
        codec::decode(VERSION, bytes)
    }
}

#[cfg(test)]
mod tests;
