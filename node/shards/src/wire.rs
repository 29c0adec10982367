//! The encoding of read requests and responses between nodes: one version byte, then CBOR whose
//! field and variant numbers are append-only. The table in [`call`] declares the requests.

// Most field names are self-explanatory.
#![allow(missing_docs)]

pub mod call;
mod isolation;
mod moves;
mod peer_request;
mod queue;
mod select;
mod size;

use bytes::Bytes;
use kontiki_base::{Code, Error, Kind};
use kontiki_state::codec::{self, Undecodable};
use kontiki_state::partition::Jumps;
use kontiki_storage::id::NodeId;
use minicbor::{Decode, Encode};

pub use self::call::{Request, Response};
pub use self::isolation::Isolation;
pub use self::moves::{DigestQuery, RangeDigest};
pub use self::peer_request::PeerRequest;
pub use self::queue::{
    Attachment, Consumer, ConsumerEvent, DeliveredMessage, Peek, QueueConsumers, QueueCounts,
    Receive,
};
pub use self::select::{
    Attach, AttachAction, AttachResponse, Positions, Select, SelectPart, SelectedPart,
    SelectedRecords,
};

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
    /// The CPU time spent counting, in microseconds.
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
