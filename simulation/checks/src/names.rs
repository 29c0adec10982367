//! The topics and queues of a run and their settings, shared by the workloads and the checks.

/// Maximum delivery attempts in [`FRAGILE`] before a message is moved to [`DEAD`].
pub const ATTEMPTS_MAX: u32 = 3;
/// A queue in which some messages have an individual delay.
pub const JOBS: &str = "jobs";
/// A queue whose messages can exhaust their delivery attempts.
pub const FRAGILE: &str = "fragile";
/// The dead-letter queue of [`FRAGILE`] and [`SPILLING`].
pub const DEAD: &str = "dead";
/// A queue that delays every message.
pub const LATER: &str = "later";
/// The delay of [`LATER`].
pub const LATER_MS: i64 = 700;
/// A queue that rejects sends beyond [`LENGTH_MAX`] messages.
pub const NARROW: &str = "narrow";
/// A queue that moves its oldest messages to [`DEAD`] beyond [`LENGTH_MAX`] messages.
pub const SPILLING: &str = "spilling";
/// The length limit of [`NARROW`] and [`SPILLING`].
pub const LENGTH_MAX: u64 = 6;
/// A queue with FIFO groups.
pub const ORDERED: &str = "ordered";

/// Queues that receive messages through exchanges.
pub const ROUTED: [&str; 3] = ["routed-a", "routed-b", "routed-c"];
/// A queue that receives messages through an exchange and dead-letters to [`FAILED_EXCHANGE`].
pub const FAILING: &str = "failing";
/// The queues bound to [`FAILED_EXCHANGE`].
pub const FAILED: [&str; 2] = ["failed-a", "failed-b"];
/// The queue for unroutable messages, bound to the alternate exchange.
pub const UNROUTED: &str = "spared";
/// The dead-letter exchange of [`FAILING`].
pub const FAILED_EXCHANGE: &str = "failed";
/// A queue whose dead letters are redriven.
pub const AGAIN: &str = "again";
/// The dead-letter queue of [`AGAIN`].
pub const AGAIN_DEAD: &str = "again-dead";
/// A queue with a single active consumer.
pub const SINGLE: &str = "single";
/// A queue that delivers fairly across message groups.
pub const FAIR: &str = "fair";
/// A queue with messages of widely varying sizes, consumed over streams.
pub const BULKY: &str = "bulky";
/// Maximum delivery attempts in [`BULKY`] before a message is moved to [`BULKY_DEAD`].
pub const BULKY_ATTEMPTS_MAX: u32 = 4;
/// The dead-letter queue of [`BULKY`].
pub const BULKY_DEAD: &str = "bulky-dead";

/// An AMQP queue with a single active consumer.
pub const SINGLE_ACTIVE: &str = "single-active";
/// An AMQP queue whose consumers are mostly exclusive.
pub const EXCLUSIVE: &str = "exclusive";
/// An AMQP queue that is deleted when its last consumer leaves.
pub const AUTO_DELETE: &str = "auto-delete";
/// An AMQP queue that a client keeps deleting with `if-unused`.
pub const IF_UNUSED: &str = "if-unused";
/// Time after which a node closes a silent AMQP connection: two heartbeat timeouts.
pub const AMQP_SILENCE_MS: u64 = 6_000;
/// Time limit for detaching a consumer that has ended. RabbitMQ's Java client reconnects after it.
pub const DETACHED_WITHIN_MS: u64 = 5_000;

/// The topic that the durable subscription reads.
pub const SUBSCRIBED_TOPIC: &str = "log";
/// The lease duration of received messages.
pub const LEASE_MS: u64 = 3_000;

/// Whether the record at `offset` matches the subscription's filter.
pub fn matches_filter(offset: u64) -> bool {
    offset.is_multiple_of(2)
}

/// The topics that consumer groups read. Partitions are added to them during a run.
pub const SHARED: [&str; 2] = ["shared.a", "shared.b"];
/// The consumer groups. Each reads all [`SHARED`] topics.
pub const GROUPS: [&str; 2] = ["readers", "others"];
/// Time limit, after the faults end, for each partition to have an owner and be read to its end.
pub const GROUP_SETTLE_MS: u64 = 30_000;

/// The topic that is created after shards were added, with enough partitions to use every shard.
pub const GROWN_TOPIC: (&str, u32) = ("grown", 8);
/// The queues that are created after shards were added.
pub const GROWN_QUEUES: [&str; 2] = ["grown-a", "grown-b"];

/// The prefix of topics that probe every shard, and whose partitions therefore must not move.
pub const EVERY_SHARD_PREFIX: &str = "every-shard";

/// The `delete_retention_ms` of compacted topics.
pub const DELETE_RETENTION_MS: u64 = 2_000;
/// Time limit, after the faults and the writes end, for a topic to be fully compacted.
pub const COMPACTED_WITHIN_MS: u64 = 45_000;

/// The topics that clients write to with units of work, with their partition counts.
pub const UNIT_TOPICS: [(&str, u32); 3] = [("units-a", 3), ("units-b", 1), UNIT_SOURCE];
/// The queues that clients write to with units of work, and that nobody consumes.
pub const UNIT_QUEUES: [&str; 2] = ["units-x", "units-y"];
/// The input queue of the queue pipeline. Clients write to it with units of work.
pub const UNIT_JOBS: &str = "units-jobs";
/// The output queue of the queue pipeline.
pub const UNIT_RESULTS: &str = "units-results";
/// The output topic of the queue pipeline. It has one partition.
pub const UNIT_AUDIT: &str = "units-audit";
/// The input topic of the topic pipeline, and its partition count.
pub const UNIT_SOURCE: (&str, u32) = ("units-source", 3);
/// The output topic of the topic pipeline, and its partition count. Input partition `p` is copied
/// to partition `p` modulo that count.
pub const UNIT_COPY: (&str, u32) = ("units-copy", 2);
/// Time limit, after the faults and the clients end, for all units and pipelines to finish.
pub const UNITS_FINISH_MS: u64 = 45_000;
