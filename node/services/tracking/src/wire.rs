//! Requests to the leader of a shard, and their encoding between nodes: one version byte, then CBOR
//! whose field numbers are only ever appended. Partitions and queues are identified by their ids.

use kontiki_shards::peer_requests;
use kontiki_shards::wire::{Request, Response, decode, encode};
use kontiki_state::queue::tracking::{Alias, Step};
use minicbor::{Decode, Encode};

peer_requests! {
    into Request, from Response::Tracking(bytes) => bytes;

    pub(crate) FindMessages(query: MessageQuery) -> Matches<FoundMessage> =
        Request::Tracking(encode(&ShardQuery::Messages(query))), found => decode(&found)?;
    pub(crate) FindRecords(query: RecordQuery) -> Matches<FoundRecord> =
        Request::Tracking(encode(&ShardQuery::Records(query))), found => decode(&found)?;
    pub(crate) FindReaders(partitions: Vec<ReadPartition>) -> Matches<FoundReader> =
        Request::Tracking(encode(&ShardQuery::Readers(partitions))), found => decode(&found)?;
}

#[derive(Debug, Encode, Decode)]
pub(crate) enum ShardQuery {
    #[n(0)]
    Messages(#[n(0)] MessageQuery),
    #[n(1)]
    Records(#[n(0)] RecordQuery),
    #[n(2)]
    Readers(#[n(0)] Vec<ReadPartition>),
}

/// A shard's response.
#[derive(Debug, Encode, Decode)]
pub(crate) struct Matches<T> {
    #[n(0)]
    pub(crate) items: Vec<T>,
    /// Whether the shard stopped at a limit.
    #[n(1)]
    pub(crate) is_truncated: bool,
}

impl<T> Default for Matches<T> {
    fn default() -> Self {
        Self { items: Vec::new(), is_truncated: false }
    }
}

#[derive(Debug, Default, Encode, Decode)]
pub(crate) struct MessageQuery {
    /// The queue and offset of messages that are named by their native ids.
    #[n(0)]
    pub(crate) messages: Vec<(u64, u64)>,
    /// The queues in which `aliases` are looked up.
    #[n(1)]
    pub(crate) queues: Vec<u64>,
    #[n(2)]
    pub(crate) aliases: Vec<Alias>,
}

#[derive(Debug, Encode, Decode)]
pub(crate) struct FoundMessage {
    #[n(0)]
    pub(crate) queue: u64,
    #[n(1)]
    pub(crate) offset: u64,
    #[n(2)]
    pub(crate) state: MessageState,
    #[n(3)]
    pub(crate) is_tracked: bool,
    #[n(4)]
    pub(crate) steps: Vec<Step>,
    #[n(5)]
    pub(crate) steps_omitted: u32,
    /// Native ids that the message is known to have had in earlier queues. For a duplicate, the id
    /// of its original.
    #[n(6)]
    pub(crate) earlier_ids: Vec<String>,
}

/// The state of a message in one queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub(crate) enum MessageState {
    /// Deliverable now.
    #[n(0)]
    Available,
    /// Deliverable after a delay or backoff.
    #[n(1)]
    Scheduled,
    /// Delivered and not settled.
    #[n(2)]
    Leased,
    /// Being moved to another queue.
    #[n(3)]
    Moving,
    /// No longer in the queue.
    #[n(4)]
    Removed,
    /// A dead letter without a target.
    #[n(5)]
    Kept,
}

impl FoundMessage {
    /// Returns an upper bound on the encoded size of the steps.
    pub(crate) fn step_bytes(&self) -> usize {
        let bytes = |Step { consumer, reason, error, other_queue, .. }: &Step| {
            32 + consumer.len() + reason.len() + error.len() + other_queue.len()
        };
        self.steps.iter().map(bytes).sum()
    }
}

#[derive(Debug, Encode, Decode)]
pub(crate) enum RecordQuery {
    /// Reads the records at these partitions and offsets.
    #[n(0)]
    At(#[n(0)] Vec<(u64, u64)>),
    /// Examines the newest records of each partition.
    #[n(1)]
    Scan(#[n(0)] Scan),
    /// Looks up events in the index of a store.
    #[n(2)]
    Stream {
        #[n(0)]
        partition: u64,
        #[n(1)]
        stream: String,
        #[n(2)]
        ids: Vec<String>,
    },
}

#[derive(Debug, Encode, Decode)]
pub(crate) struct Scan {
    #[n(0)]
    pub(crate) partitions: Vec<u64>,
    #[n(1)]
    pub(crate) ids: Vec<String>,
    /// A partition's scan ends with the batch that reaches this number of records.
    #[n(2)]
    pub(crate) records: u64,
    /// A partition's scan ends with the batch that reaches this uncompressed size.
    #[n(3)]
    pub(crate) bytes: u64,
}

#[derive(Debug, Default, Encode, Decode)]
pub(crate) struct FoundRecord {
    #[n(0)]
    pub(crate) partition: u64,
    #[n(1)]
    pub(crate) offset: u64,
    #[n(2)]
    pub(crate) is_stored: bool,
    #[n(3)]
    pub(crate) timestamp_ms: i64,
    #[n(4)]
    pub(crate) stream: String,
    /// Whether the record belongs to an aborted Kafka transaction.
    #[n(5)]
    pub(crate) is_aborted: bool,
}

/// A partition whose readers are requested. Groups know it by its topic and number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(crate) struct ReadPartition {
    #[n(0)]
    pub(crate) id: u64,
    #[n(1)]
    pub(crate) topic: u64,
    #[n(2)]
    pub(crate) number: u32,
    /// The shard that has its subscriptions' positions.
    #[n(3)]
    pub(crate) shard: u32,
}

#[derive(Debug, Encode, Decode)]
pub(crate) struct FoundReader {
    #[n(0)]
    pub(crate) partition: u64,
    #[n(1)]
    pub(crate) reader: ReaderId,
    #[n(2)]
    pub(crate) next_offset: u64,
}

#[derive(Debug, Encode, Decode)]
pub(crate) enum ReaderId {
    #[n(0)]
    Group(#[n(0)] String),
    #[n(1)]
    Subscription(#[n(0)] u64),
}
