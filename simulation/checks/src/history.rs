//! The history of a run: the clients' requests and responses, which is all that clients can observe
//! of a cluster.
//!
//! This module depends on neither the server nor the simulation, so histories of real clusters can
//! be checked too.

mod amqp;
mod compaction;
mod consumer;
pub mod events;
mod group;
pub mod kafka;
mod ledger;
pub mod linearizable;
mod recorder;
pub mod schemas;
mod unit;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::amqp::AmqpCall;
pub use self::compaction::{CompactionCall, KeyedRecord, Scan};
pub use self::consumer::ConsumerCall;
pub use self::group::{Assignment, GroupCall, GroupResponse};
pub use self::ledger::{LedgerCall, Limit};
pub use self::recorder::Recorder;
pub use self::unit::{UnitCall, UnitRecord, UnitResponse, UnitSpec};

/// Simulated milliseconds since the start of the run.
pub type Ms = u64;

/// Identifies a test client. Its operations are ordered by time, unless they overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClientId(pub u32);

/// Identifies an operation within a run; assigned in invocation order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OpId(pub u64);

/// A partition, identified by topic name and index.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionName {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: u32,
}

/// Identifies a record in a simulation run, by its sender and that sender's sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordName {
    /// The client that sent the record.
    pub client: u32,
    /// The client's sequence number for the record, from 0.
    pub number: u64,
}

/// The producer that sent a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Producer {
    /// Whether the producer's records are stored once, however often they are retried.
    pub idempotent: bool,
    /// Whether the producer sends all its records on one stream, and never retries.
    pub is_pipelined: bool,
    /// Distinguishes the producers of one client.
    pub session: u32,
}

/// A client's request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// Produces one record, acknowledged by a quorum.
    Produce {
        /// The target partition.
        at: PartitionName,
        /// The producer that sends the record.
        producer: Producer,
        /// The record's unique id within the run.
        record: RecordName,
        /// CRC-32C of the record's value.
        checksum: u32,
    },
    /// Fetches records, starting at an offset.
    Fetch {
        /// The partition to read.
        at: PartitionName,
        /// The first offset to return.
        from: u64,
    },
    /// Queries the log start offset.
    Earliest {
        /// The partition to query.
        at: PartitionName,
    },
    /// Queries the high watermark.
    Latest {
        /// The partition to query.
        at: PartitionName,
    },
    /// Deletes records below an offset.
    DeleteRecords {
        /// The partition to trim.
        at: PartitionName,
        /// The first offset to keep.
        before: u64,
    },
    /// Creates a topic.
    CreateTopic {
        /// The topic name.
        topic: String,
        /// The number of partitions.
        partitions: u32,
        /// Settings that override the defaults.
        settings: BTreeMap<String, String>,
    },
    /// Changes settings of a topic.
    AlterTopic {
        /// The topic name.
        topic: String,
        /// The settings to change.
        settings: BTreeMap<String, String>,
    },
    /// Deletes a topic.
    DeleteTopic {
        /// The topic name.
        topic: String,
    },
    /// Describes a topic.
    DescribeTopic {
        /// The topic name.
        topic: String,
    },
    /// Adds partitions to a topic.
    AddPartitions {
        /// The topic name.
        topic: String,
        /// The new total number of partitions.
        partitions: u32,
    },
    /// Sends one message to a queue. It has a unique deduplication id, so the send may be retried.
    Send {
        /// The queue.
        queue: String,
        /// The message's unique id within the run.
        message: RecordName,
        /// The message's FIFO group.
        group: Option<u64>,
        /// Delay before the message becomes available.
        delay_ms: Option<u32>,
    },
    /// Receives messages from a queue.
    Receive {
        /// The queue.
        queue: String,
        /// Maximum number of messages.
        max: u32,
    },
    /// Settles a message or extends its lease.
    Settle {
        /// The queue.
        queue: String,
        /// The message's id in the queue.
        message_id: String,
        /// The message's delivery count at the time when it was leased.
        delivery: u32,
        /// The settlement to apply.
        action: Action,
    },
    /// Publishes one message to an exchange. It has a unique deduplication id, so the publish may
    /// be retried.
    Publish {
        /// The exchange.
        exchange: String,
        /// The routing key.
        key: String,
        /// The message's unique id within the run.
        message: RecordName,
        /// The only node that the request is sent to; `None` for any node.
        through: Option<u32>,
    },
    /// Binds a queue to an exchange, without retries. Without a response, the request may take
    /// effect at any later time.
    Bind {
        /// The binding to create.
        binding: BindingSpec,
    },
    /// Deletes a binding, without retries.
    Unbind {
        /// The binding to delete.
        binding: BindingSpec,
    },
    /// Starts moving the messages of a dead-letter queue back to their source queues.
    StartRedrive {
        /// The queue.
        queue: String,
    },
    /// Queries the status of a queue's redrives.
    ListRedrives {
        /// The queue.
        queue: String,
    },
    /// Opens a durable subscription.
    Subscribe {
        /// The position to reset to; `None` continues at the stored position.
        reset: Option<Reset>,
    },
    /// Receives the next records from the open subscription.
    Follow,
    /// Closes the open subscription.
    Unsubscribe {
        /// For each partition, the offset below which the client has acknowledged all records.
        acknowledged: Vec<(PartitionName, u64)>,
    },
    /// Queries a queue's message counters.
    Count {
        /// The queue.
        queue: String,
    },
    /// An operation on an AMQP channel.
    Amqp(AmqpCall),
    /// An operation of a connected queue consumer.
    Consumer(ConsumerCall),
    /// An operation of a test client that tracks what happens to each message it sends.
    Ledger(LedgerCall),
    /// An operation on a compacted topic.
    Compaction(CompactionCall),
    /// An operation with units of work.
    Unit(UnitCall),
    /// An operation of a consumer group member.
    Group {
        /// The group name.
        group: String,
        /// The operation.
        call: GroupCall,
    },
    /// An operation of the Kafka transaction workload.
    Kafka(kafka::KafkaCall),
    /// An operation of the event store's workload.
    Events(events::EventsCall),
    /// An operation of the workload of schemas and tracking.
    Schemas(schemas::SchemasCall),
}

/// A binding of a queue to an exchange. A simulation run creates each one at most once.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BindingSpec {
    /// The exchange.
    pub exchange: String,
    /// The binding key or pattern.
    pub key: String,
    /// The queue.
    pub queue: String,
}

/// A settlement of a leased message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Action {
    /// Removes the message as processed.
    Acknowledge,
    /// Releases the message for redelivery.
    Release,
    /// Releases the message for redelivery and marks the attempt as failed.
    Fail,
    /// Extends the lease.
    Extend,
    /// Dead-letters the message.
    Reject,
    /// The node took the message back when it closed the consumer's stream. This does not count as
    /// a delivery.
    Return,
}

/// The position to which a subscription is reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reset {
    /// The log start of each partition.
    Earliest,
    /// The end of each partition.
    Latest,
}

/// A message as received by a consumer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The message's id in its queue.
    pub message_id: String,
    /// The message's unique id within the run; `None` if the test workload did not write the body.
    pub message: Option<RecordName>,
    /// The delivery count, including this delivery.
    pub number: u32,
    /// Time at which the message was stored, by the shard's clock.
    pub sent_ms: i64,
    /// Start of the lease, by the clock of the queue's shard.
    pub granted_ms: i64,
    /// Expiry of the lease, by the shard's clock.
    pub until_ms: i64,
    /// The source queue and failure details, if the message is a dead letter.
    pub dead: Option<DeadLetter>,
}

/// The source queue and failure details of a dead-lettered message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    /// The source queue.
    pub from: String,
    /// The delivery count in the source queue.
    pub deliveries: u32,
    /// Time of dead-lettering, by the clock of the source queue's shard.
    pub failed_ms: i64,
}

impl Call {
    /// Returns the kind of operation, such as `produce`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Produce { .. } => "produce",
            Self::Fetch { .. } => "fetch",
            Self::Earliest { .. } => "earliest",
            Self::Latest { .. } => "latest",
            Self::DeleteRecords { .. } => "delete-records",
            Self::CreateTopic { .. } => "create-topic",
            Self::AlterTopic { .. } => "alter-topic",
            Self::DeleteTopic { .. } => "delete-topic",
            Self::DescribeTopic { .. } => "describe-topic",
            Self::AddPartitions { .. } => "add-partitions",
            Self::Send { .. } => "send",
            Self::Receive { .. } => "receive",
            Self::Settle { .. } => "settle",
            Self::Publish { .. } => "publish",
            Self::Bind { .. } => "bind",
            Self::Unbind { .. } => "unbind",
            Self::StartRedrive { .. } => "start-redrive",
            Self::ListRedrives { .. } => "list-redrives",
            Self::Subscribe { .. } => "subscribe",
            Self::Follow => "follow",
            Self::Unsubscribe { .. } => "unsubscribe",
            Self::Count { .. } => "count",
            Self::Amqp(call) => call.name(),
            Self::Consumer(call) => call.name(),
            Self::Ledger(call) => call.name(),
            Self::Compaction(call) => call.name(),
            Self::Unit(call) => call.name(),
            Self::Group { call, .. } => call.name(),
            Self::Kafka(call) => call.name(),
            Self::Events(call) => call.name(),
            Self::Schemas(call) => call.name(),
        }
    }
}

/// A record as read by a consumer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchedRecord {
    /// The offset in the partition.
    pub offset: u64,
    /// The record's unique id within the run; `None` if the test workload did not write the value.
    pub record: Option<RecordName>,
    /// CRC-32C of the record's value.
    pub checksum: u32,
    /// The record's timestamp.
    pub timestamp_ms: i64,
}

/// The response to a successful operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OpResponse {
    /// Response to [`Call::Produce`].
    Produced {
        /// The record's offset; `None` for a duplicate whose original offset is no longer known.
        offset: Option<u64>,
    },
    /// Response to [`Call::Fetch`].
    Fetched {
        /// The records, in offset order.
        records: Vec<FetchedRecord>,
        /// The offset after the last readable record.
        high_watermark: u64,
        /// The log start offset.
        log_start: u64,
        /// The offset at which to continue.
        next: u64,
    },
    /// Response to [`Call::Earliest`] and [`Call::Latest`].
    Offset(u64),
    /// Response to [`Call::DeleteRecords`].
    LogStart(u64),
    /// Response to [`Call::CreateTopic`] and [`Call::DescribeTopic`].
    Topic {
        /// The topic id; never reused.
        id: u64,
        /// The number of partitions.
        partitions: u32,
        /// All settings; empty if the response has none.
        settings: BTreeMap<String, String>,
    },
    /// Response to [`Call::AlterTopic`]: all settings.
    Settings(BTreeMap<String, String>),
    /// Response to [`Call::AddPartitions`]: the new number of partitions.
    Partitions(u32),
    /// Response to [`Call::DeleteTopic`], [`Call::Bind`], [`Call::Unbind`], [`Call::StartRedrive`],
    /// [`Call::Subscribe`] and [`Call::Unsubscribe`].
    Done,
    /// Response to [`Call::Send`].
    Sent {
        /// The message's id in its queue.
        message_id: String,
        /// Whether the message was a duplicate of an earlier send.
        duplicate: bool,
    },
    /// Response to [`Call::Receive`].
    Received(Vec<Delivery>),
    /// Response to [`Call::Settle`].
    Settled {
        /// Whether the settlement took effect; `false` if the lease had expired.
        done: bool,
        /// The new lease expiry, by the shard's clock; 0 if the message is no longer leased.
        until_ms: i64,
    },
    /// Response to [`Call::Publish`].
    Published {
        /// The number of queues that stored the message.
        queues: u32,
    },
    /// Response to [`Call::ListRedrives`].
    Redrives {
        /// Whether a redrive is still in progress.
        under_way: bool,
        /// The number of failed redrives.
        failed: u64,
        /// The number of messages that the redrives could not move.
        stranded: u64,
    },
    /// Response to [`Call::Follow`]: records of one partition; `None` on timeout.
    Followed(Option<(PartitionName, Vec<FetchedRecord>)>),
    /// Response to [`Call::Count`].
    Counted(Counts),
    /// Response to [`ConsumerCall::Count`].
    Consumers(u32),
    /// Response to [`Call::Group`].
    Group(GroupResponse),
    /// The messages that a [`Call::Ledger`] operation reports, for example those that it received.
    Messages(Vec<RecordName>),
    /// Response to the reads of [`Call::Kafka`].
    KafkaRead(kafka::KafkaRead),
    /// Response to [`CompactionCall::Read`].
    Scanned(Scan),
    /// Response to [`Call::Unit`].
    Unit(UnitResponse),
    /// Response to [`Call::Events`].
    Events(events::EventsResponse),
    /// Response to [`Call::Schemas`].
    Schemas(schemas::SchemasResponse),
}

/// The message counters of a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Messages that are available or scheduled.
    pub waiting: u64,
    /// Messages that are leased to consumers.
    pub leased: u64,
    /// Messages in transit to another queue.
    pub moving: u64,
    /// Total messages stored since the queue was created.
    pub sent: u64,
    /// Total deliveries.
    pub delivered: u64,
    /// Total messages acknowledged.
    pub acknowledged: u64,
    /// Total messages dropped.
    pub dropped: u64,
    /// Total messages moved to another queue.
    pub moved: u64,
}

/// The error of an operation that definitely had no effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpRejection {
    /// The error's kind, as in `kontiki.v1.ErrorKind` without its prefix: `NOT_FOUND`.
    pub kind: String,
    /// The human-readable error message.
    pub text: String,
}

/// The outcome of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The operation succeeded.
    Ok(OpResponse),
    /// The operation was rejected and will never take effect.
    #[serde(rename = "Refused")]
    Rejected(OpRejection),
    /// The operation may have taken effect, may do so later, or may never. Contains the error
    /// message.
    Unknown(String),
}

/// An operation with its invocation and return times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Op {
    /// The operation's id.
    pub id: OpId,
    /// The client that invoked the operation.
    pub client: ClientId,
    /// The request.
    pub call: Call,
    /// Invocation time.
    pub invoked: Ms,
    /// Return time and outcome; `None` if the operation was still pending at the end of the run.
    pub returned: Option<(Ms, Outcome)>,
}

impl Op {
    /// Returns when the operation completed and its response, if it succeeded.
    pub fn response(&self) -> Option<(Ms, &OpResponse)> {
        match &self.returned {
            Some((at, Outcome::Ok(response))) => Some((*at, response)),
            Some((_, Outcome::Rejected(_) | Outcome::Unknown(_))) | None => None,
        }
    }

    /// Returns when the operation completed, with any outcome; `Ms::MAX` if it never did.
    pub fn returned_at(&self) -> Ms {
        self.returned.as_ref().map_or(Ms::MAX, |(at, _)| *at)
    }

    /// Whether the operation may have taken effect, or still may.
    pub fn may_take_effect(&self) -> bool {
        !matches!(self.returned, Some((_, Outcome::Rejected(_))))
    }
}

/// All operations of a run, in invocation order. Invocations and returns within one millisecond are
/// unordered: an operation precedes another only if it returned in an earlier millisecond.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The operations, indexed by id.
    pub ops: Vec<Op>,
}
