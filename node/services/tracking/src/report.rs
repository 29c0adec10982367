//! The query and its result. `tracking.proto` documents their fields in more detail.

use kontiki_shards::NameFilter;
use kontiki_state::queue::tracking::Step;
use minicbor::{Decode, Encode};

/// A search for the messages, records and events that have an id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query {
    /// The id that the sender chose or was given.
    pub id: String,
    /// A topic or event store whose newest records are also searched; empty for none.
    pub topic: String,
    /// A stream of the store `topic`, in which an event is found at any age; empty for none.
    pub stream: String,
}

/// The objects that a client may know of. The default includes all.
#[derive(Debug, Clone, Default)]
pub struct Visibility {
    /// The queues whose messages it may read.
    pub readable_queues: NameFilter,
    /// The topics whose records it may read.
    pub readable_topics: NameFilter,
    /// The queues that it may describe.
    pub queues: NameFilter,
    /// The groups that it may describe.
    pub groups: NameFilter,
    /// The subscriptions that it may describe.
    pub subscriptions: NameFilter,
}

/// The result of a [`Query`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The message in each queue that it has been in, oldest first.
    pub messages: Vec<TrackedMessage>,
    /// The records and events.
    pub records: Vec<TrackedRecord>,
    /// Reasons why the result may be incomplete.
    pub warnings: Vec<String>,
}

/// A message in one queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrackedMessage {
    /// The queue's name.
    pub queue: String,
    /// The message's id in this queue.
    pub message_id: String,
    /// The message's state in this queue.
    pub state: MessageState,
    /// Whether `steps` is a recorded history, and not derived from the message's state.
    pub is_tracked: bool,
    /// The steps, oldest first.
    pub steps: Vec<Step>,
    /// The number of steps that are left out of a long history.
    pub steps_omitted: u32,
}

/// The state of a message in one queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum MessageState {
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

/// A record of a topic, or an event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrackedRecord {
    /// The name of the topic or store.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// The record's offset.
    pub offset: u64,
    /// False if retention, compaction or a deletion has removed the record.
    pub is_stored: bool,
    /// The record's timestamp in milliseconds since 1970; 0 if it was removed.
    pub timestamp_ms: i64,
    /// The event's stream; empty for other records.
    pub stream: String,
    /// The readers that have a position in the partition, by kind and name.
    pub readers: Vec<Reader>,
}

/// A consumer group or durable subscription.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reader {
    /// Whether it is a group or a subscription.
    pub kind: ReaderKind,
    /// Its name.
    pub name: String,
    /// The next offset that it reads.
    pub next_offset: u64,
}

/// The kind of a [`Reader`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReaderKind {
    /// A consumer group.
    Group,
    /// A durable subscription or a feed.
    Subscription,
}
