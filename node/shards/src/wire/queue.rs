//! The parts of requests and responses that concern queues.

use kontiki_state::queue::Action;
use minicbor::{Decode, Encode};

use super::Request;
use crate::outbox::Flow;
use crate::standing::DeliverySender;

/// A request to lease messages of a queue. The number 16 is reserved.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Receive {
    #[n(0)]
    pub queue: u64,
    #[n(1)]
    pub max: u32,
    /// The lease duration; 0 uses the queue's setting.
    #[n(2)]
    pub lease_ms: i64,
    #[n(3)]
    pub wait_ms: u32,
    /// The consumer that the leases belong to, if any.
    #[n(4)]
    pub consumer: Option<String>,
    /// The consumer's priority; `None` means 0.
    #[n(5)]
    pub priority: Option<i32>,
    /// Identifies the receive attempt, so that a retry returns the same leases.
    #[n(6)]
    pub attempt: Option<u64>,
    /// Whether to receive without registering the caller as a consumer of the queue.
    #[n(7)]
    pub unregistered: Option<bool>,
    /// Whether to limit the number of messages taken, so that other waiting consumers get some too.
    #[n(8)]
    pub evenly: Option<bool>,
    /// Whether to return an error instead of no messages when the queue has reached
    /// `in_flight_max`.
    #[n(9)]
    pub fail_at_limit: Option<bool>,
    /// Whether the consumer requires exclusive access to the queue.
    #[n(10)]
    pub sole: Option<bool>,
    /// Describes the client for the history of a tracked queue.
    #[n(11)]
    pub recipient: Option<String>,
    /// The number of messages that the consumer can accept in all, if it is served round-robin.
    #[n(13)]
    pub credit: Option<u32>,
    /// Whether the rules of SQS apply to this receive.
    #[n(12)]
    pub is_sqs: Option<bool>,
    /// The number of messages beyond `max` that may be leased if the queue has a deep backlog.
    #[n(14)]
    pub read_ahead: Option<u32>,
    /// The key, epoch and [`unseen_from`](Attachment::unseen_from) of a connected consumer.
    #[n(15)]
    pub attachment: Option<(u64, u32, u64)>,
    /// Whether the gateway renews the leases for its client.
    #[n(17)]
    pub is_renewed: Option<bool>,
    /// The node that forwards a polling consumer's long poll.
    #[n(18)]
    pub polling_node: Option<u32>,
    /// Whether a standing receive ends with its first delivery, like a poll.
    #[n(19)]
    pub delivers_once: Option<bool>,
    /// Makes this a [standing receive](crate::standing), whose messages go there.
    #[cbor(skip)]
    pub deliveries: Option<DeliverySender>,
    /// Set by the leader, if the messages cross the link to another node.
    #[cbor(skip)]
    pub flow: Option<Flow>,
}

impl Request {
    /// Returns where the messages of a standing receive go, if this is one.
    pub(crate) fn deliveries(&self) -> Option<&DeliverySender> {
        if let Self::Receive(receive) = self { receive.deliveries.as_ref() } else { None }
    }
}

/// A report on a queue's consumer; see [`Request::Consumer`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Consumer {
    #[n(0)]
    pub queue: u64,
    /// The consumer id; empty if the event is `Declared`.
    #[n(1)]
    pub consumer: String,
    #[n(2)]
    pub event: ConsumerEvent,
    /// `None` if the event is `Declared`.
    #[n(3)]
    pub attachment: Option<Attachment>,
}

/// A connected consumer, as its node knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Attachment {
    #[n(0)]
    pub key: u64,
    /// The random id of the node's process.
    #[n(1)]
    pub gateway: u64,
    #[n(2)]
    pub priority: i32,
    #[n(3)]
    pub epoch: u32,
    /// The node has received no lease with this number or a higher one.
    #[n(4)]
    pub unseen_from: u64,
    /// Whether the consumer has had a row. If so, it is not attached again.
    #[n(5)]
    pub is_stored: bool,
    /// Whether a leader has known the consumer only in memory.
    #[n(6)]
    pub was_in_memory: bool,
    /// For a detach: the action on the consumer's delivered messages.
    #[n(7)]
    pub release: Option<Action>,
    /// For a detach: whether the node ended the connection.
    #[n(8)]
    pub may_reconnect: bool,
}

/// An event of a queue's consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum ConsumerEvent {
    /// The consumer is alive, although it is not receiving.
    #[n(0)]
    Alive,
    /// The consumer has disconnected.
    #[n(1)]
    Disconnected,
    /// A client has declared the queue.
    #[n(2)]
    Declared,
    /// The consumer is alive, and wants to be the queue's only consumer.
    #[n(3)]
    Sole,
    /// The consumer has left permanently: an `auto_delete` queue does not wait for it to return.
    #[n(4)]
    Cancelled,
}

/// A request to read messages of a queue without leasing them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Peek {
    #[n(0)]
    pub queue: u64,
    #[n(1)]
    pub from: u64,
    #[n(2)]
    pub max: u32,
}

/// One message in a response. Its record is in one of the response's payloads.
///
/// The number 10 is reserved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct DeliveredMessage {
    #[n(0)]
    pub offset: u64,
    #[n(1)]
    pub lease: u64,
    #[n(2)]
    pub until_ms: i64,
    #[n(3)]
    pub acquired: u32,
    #[n(4)]
    pub failed: u32,
    /// The time at which the message was stored, in milliseconds since 1970.
    #[n(5)]
    pub append_time_ms: i64,
    /// The message's state (such as available or scheduled), encoded as a number. 0 means that it
    /// was just leased to the caller.
    #[n(6)]
    pub state: u8,
    /// The index of the payload (a record batch) that holds the record.
    #[n(7)]
    pub payload: u32,
    /// The index of the message's record within its record batch.
    #[n(8)]
    pub number: u32,
    /// The time of the first delivery, in milliseconds since 1970.
    #[n(9)]
    pub first_ms: Option<i64>,
    /// Whether the message's webhook id identifies its cluster. Set only for push links and moves.
    #[n(11)]
    pub is_qualified: Option<bool>,
}

/// The message counts of a queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct QueueCounts {
    #[n(0)]
    pub available: u64,
    #[n(1)]
    pub leased: u64,
    #[n(2)]
    pub scheduled: u64,
    #[n(3)]
    pub moving: u64,
    #[n(4)]
    pub bytes: u64,
    /// The time at which the oldest message was stored, in milliseconds since 1970; 0 if empty.
    #[n(5)]
    pub oldest_ms: i64,
    /// The offset that the next message gets.
    #[n(6)]
    pub end_offset: u64,
    #[n(7)]
    pub totals: [u64; 8],
    #[n(8)]
    pub consumers: QueueConsumers,
    /// The totals `failed`, `processing_ms` and `timed`.
    #[n(9)]
    pub processing: [u64; 3],
    /// Recent and current counters with their times, for rates.
    #[n(10)]
    pub samples: Vec<(i64, [u64; 5])>,
    /// The size of all messages, and of the leased ones.
    #[n(11)]
    pub message_bytes: [u64; 2],
    /// The messages and bytes that count toward the limits.
    #[n(12)]
    pub limit_usage: Option<[u64; 2]>,
    /// The expired messages that a grace period keeps. `None` if there are none.
    #[n(13)]
    pub held: Option<u64>,
    /// The dead letters that have no target. `None` if there are none.
    #[n(14)]
    pub kept: Option<u64>,
}

/// The state of a queue's consumers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct QueueConsumers {
    /// The number of consumers.
    #[n(0)]
    pub count: u32,
    /// The active consumer, if the queue delivers to a single active consumer.
    #[n(1)]
    pub active: Option<String>,
    /// The circuit breaker's `BreakerState`, as a number.
    #[n(2)]
    pub breaker: u8,
}
