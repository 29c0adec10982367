//! The table of requests to a shard's leader. A service that embeds its own messages in one of them
//! pairs those with their responses in a [`peer_requests!`] table of its own.

// The content of a response with one field is that field in parentheses.
#![allow(unused_parens, clippy::double_parens)]

use kontiki_state::queue::RedriveTask;
use minicbor::{Decode, Encode};

use super::DeliveredMessage;
use crate::peer_requests;

/// Declares [`Request`] and [`Response`], with one row for each request:
///
/// ```text
/// number => Name(fields) -> ResponseName(fields), repeatable: bool, wait: field;
/// ```
///
/// * `number` is transmitted for the request and for its response. It is never reused.
/// * `-> ResponseName(fields)` also declares a struct `Name` for callers, whose
///   [`PeerRequest`](super::PeerRequest) response is those fields. A row without it is answered
///   with a response that is declared elsewhere in the table.
/// * `repeatable` says whether to send the request again if its response is lost. Otherwise the
///   caller gets an unknown outcome.
/// * `wait`, only for a long poll, is the field with the time that it may wait, in milliseconds.
macro_rules! leader_requests {
    (
        other_responses { $($other_responses:tt)* }
        $(
            $(#[$doc:meta])*
            $number:literal => $request:ident($(#[$cbor:meta] $field:ident: $kind:ty),+)
                $(-> $response:ident($(#[$part_cbor:meta] $part:ident: $part_kind:ty),+))?,
                repeatable: $repeatable:expr $(, wait: $wait:expr)?;
        )+
    ) => {
        /// A request to the leader of a shard. Partitions are identified by their ids.
        #[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
        pub enum Request {
            $($(#[$doc])* #[n($number)] $request($(#[$cbor] $kind),+),)+
        }

        /// The response to a [`Request`], with one part for each partition, in request order.
        #[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
        pub enum Response {
            $($(#[n($number)] $response($(#[$part_cbor] $part_kind),+),)?)+
            $($other_responses)*
        }

        #[allow(unused_variables, reason = "each arm binds all fields of its request")]
        impl Request {
            /// Returns the time that the request may wait for data, in milliseconds.
            pub fn wait_ms(&self) -> u32 {
                match self {
                    $(Self::$request($($field),+) => { $(return $wait;)? })+
                }
                0
            }

            /// Sets that time, so that a retry waits only for the rest of it.
            pub(crate) fn set_wait_ms(&mut self, remaining_ms: u32) {
                match self {
                    $(Self::$request($($field),+) => { $($wait = remaining_ms;)? })+
                }
            }

            /// Whether the request may be served more than once.
            pub(crate) fn is_repeatable(&self) -> bool {
                match self {
                    $(Self::$request($($field),+) => $repeatable,)+
                }
            }
        }

        $(caller_struct! { $request($($field: $kind),+) $(-> $response($($part: $part_kind),+))? })+
    };
}

/// Declares the struct for the callers of one row, if that row has a response.
macro_rules! caller_struct {
    ($request:ident $fields:tt) => {};
    (
        $request:ident($($field:ident: $kind:ty),+)
            -> $response:ident($($part:ident: $part_kind:ty),+)
    ) => {
        peer_requests! {
            into Request, from response => response;

            pub $request($($field: $kind),+) -> ($($part_kind),+) =
                Request::$request($($field),+), Response::$response($($part),+) => ($($part),+);
        }
    };
}

// The number 41 is reserved.
leader_requests! {
    other_responses {
        /// The response to a request that has no result.
        #[n(6)]
        Recorded,
        /// The response to [`Request::Consumer`], if the queue stores its consumers.
        #[n(20)]
        ConsumerStored {
            /// The number of delivered messages that a detach has released.
            #[n(0)]
            released: u64,
        },
    }

    /// Fetch records.
    0 => Fetch(#[n(0)] fetch: super::Fetch) -> Fetched(#[n(0)] parts: Vec<super::FetchedPart>),
        repeatable: true, wait: fetch.wait_ms;
    /// Look up offsets.
    1 => Offsets(#[n(0)] queries: Vec<super::OffsetQuery>)
        -> Offsets(#[n(0)] parts: Vec<super::FoundPart>),
        repeatable: true;
    /// Get the start offset, end offset and size of partitions.
    2 => Sizes(#[n(0)] partitions: Vec<u64>) -> Sizes(#[n(0)] parts: Vec<super::SizePart>),
        repeatable: true;
    /// Lease messages of a queue to the caller.
    3 => Receive(#[n(0)] receive: super::Receive)
        -> Received(#[n(0)] messages: Vec<DeliveredMessage>),
        repeatable: false, wait: receive.wait_ms;
    /// Read messages of a queue without leasing them. The response also has the offset to continue
    /// from, or `None` at the end.
    4 => Peek(#[n(0)] peek: super::Peek)
        -> Peeked(#[n(0)] messages: Vec<DeliveredMessage>, #[n(1)] next: Option<u64>),
        repeatable: true;
    /// Get the message counts of queues.
    5 => Queues(#[n(0)] queues: Vec<u64>) -> Queues(#[n(0)] parts: Vec<super::QueuePart>),
        repeatable: true;
    /// Tell a queue's leader about a consumer event, such as a disconnect. The response is
    /// [`Response::ConsumerStored`] or [`Response::Recorded`].
    6 => Consumer(#[n(0)] event: super::Consumer),
        repeatable: true;
    /// Fetch records that match a filter. The response omits partitions with nothing to report.
    8 => Select(#[n(0)] select: super::Select) -> Selected(#[n(0)] parts: Vec<super::SelectedPart>),
        repeatable: true, wait: select.wait_ms;
    /// Get a durable subscription's committed offset in each partition, if it has one.
    9 => Positions(#[n(0)] query: super::Positions) -> Positions(#[n(0)] offsets: Vec<Option<u64>>),
        repeatable: true;
    /// Register or unregister the consumer of a durable subscription; sent to the catalog's leader.
    10 => Attach(#[n(0)] attach: super::Attach) -> Attached(#[n(0)] result: super::AttachResponse),
        repeatable: true;
    /// List the tasks that move a queue's messages to other queues, with their ids, oldest first.
    11 => Redrives(#[n(0)] queue: u64) -> Redrives(#[n(0)] tasks: Vec<(u64, RedriveTask)>),
        repeatable: true;
    /// A consumer group request, in the encoding of the consumer group service. Its second field is
    /// set if it must be served at most once.
    12 => Group(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>, #[n(1)] once: bool)
        -> Group(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>),
        repeatable: !*once;
    /// A read of transactional state, in the encoding of the transaction service.
    13 => Transaction(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>)
        -> Transaction(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>),
        repeatable: true;
    /// Appends of events, in the encoding of the event service.
    14 => AppendEvents(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>)
        -> Events(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>),
        repeatable: false;
    /// A read of events, in the encoding of the event service. The response is
    /// [`Response::Events`], and counts against the share of a link that `partition` has. The
    /// leader sets `bytes_max` to cut the page for a full link.
    15 => ReadEvents(
            #[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>,
            #[n(1)] wait_ms: u32,
            #[n(2)] partition: Option<u64>,
            #[cbor(skip)] bytes_max: Option<u32>
        ),
        repeatable: true, wait: *wait_ms;
    /// A lookup by key, in the encoding of the lookup service.
    16 => Lookup(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>)
        -> Lookup(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>),
        repeatable: true;
    /// Get the reason why a feed is paused in each partition, which is empty if it is not, and the
    /// number of records that it has missed there.
    17 => FeedPauses(#[n(0)] query: super::Positions)
        -> FeedPauses(#[n(0)] reasons: Vec<String>, #[n(1)] missed: Vec<u64>),
        repeatable: true;
    /// A search for messages, in the encoding of the tracking service.
    18 => Tracking(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>)
        -> Tracking(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>),
        repeatable: true;
    /// Keep the queue consumers of a process attached. `gateway` is the random id of the process,
    /// and `digest` the exclusive or of the keys of its consumers in this shard. The response has
    /// the queue and key of each of them, or `None` if they match the digest.
    19 => GatewayHeartbeat(#[n(0)] gateway: u64, #[n(1)] digest: u64)
        -> GatewayConsumers(#[n(0)] consumers: Option<Vec<(u64, u64)>>),
        repeatable: true;
    /// Remove a queue's dead letters below the offset `before` that their target refuses. With
    /// `more`, the caller repeats the request.
    22 => PurgeRefused(#[n(0)] queue: u64, #[n(1)] before: u64)
        -> Purged(#[n(0)] removed: u64, #[n(1)] more: bool),
        repeatable: true;
    /// Give up the lost batch that contains an offset.
    23 => SkipDamaged(#[n(0)] partition: u64, #[n(1)] offset: u64)
        -> Skipped(#[n(0)] skipped: super::Skipped),
        repeatable: false;
    /// Get the progress of copying a moving partition to the shard.
    24 => CopiedBytes(#[n(0)] partition: u64) -> CopiedBytes(#[n(0)] bytes: Option<u64>),
        repeatable: true;
    /// Get digests of the copied rows in a key range. There are none only if it has no rows.
    25 => CopiedRanges(#[n(0)] query: super::DigestQuery)
        -> CopiedRanges(#[n(0)] ranges: Vec<super::RangeDigest>),
        repeatable: true;
    /// Get the state of events, in the encoding of the event service. The response is
    /// [`Response::Events`].
    30 => EventVisibility(#[cbor(n(0), with = "minicbor::bytes")] encoded: Vec<u8>),
        repeatable: true;
    /// Wait until this many replicas have all entries that are committed now. The response says
    /// whether they do.
    40 => Replicated(#[n(0)] replicas: u32, #[n(1)] wait_ms: u32)
        -> Replicated(#[n(0)] is_stored: bool),
        repeatable: true, wait: *wait_ms;
    /// Get the number of records that each partition deletes at the end of its grace period.
    47 => Expiring(#[n(0)] partitions: Vec<u64>) -> Expiring(#[n(0)] counts: Vec<u64>),
        repeatable: true;
    /// Report that a share consumer waits for the records of a feed. The response is
    /// [`Response::Recorded`].
    52 => FeedDemand(#[n(0)] feed: u64),
        repeatable: true;
    /// Check whether each of a queue's leases, given as an offset and a number, has ended.
    53 => CheckLeases(#[n(0)] queue: u64, #[n(1)] leases: Vec<(u64, u64)>)
        -> LeasesEnded(#[n(0)] ended: Vec<bool>),
        repeatable: true;
}

// The callers' structs for the requests that are answered with one of the `other_responses`.
peer_requests! {
    into Request, from response => response;

    pub FeedDemand(feed: u64) -> () = Request::FeedDemand(feed), Response::Recorded => ();
    // The content is `None` if the leader keeps the queue's consumers only in memory.
    pub Consumer(event: super::Consumer) -> Option<u64> = Request::Consumer(event),
        it => if let Response::ConsumerStored { released } = it { Some(released) } else { None };
}
