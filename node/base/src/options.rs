//! All limits and timeouts of the broker, grouped by subject.
//!
//! Limits that are part of the public API (such as the partitions in one request, or the longest
//! wait) are in [`bounds`] and are not configurable. Limits that depend on the machine are here.

pub mod bounds;
mod compaction;
mod groups;
mod memory;
mod subscribe;
mod transactions;

pub use kontiki_storage::settings::InvalidOption;

pub use self::compaction::CompactionOptions;
pub use self::groups::GroupOptions;
pub use self::memory::MemoryOptions;
pub use self::subscribe::SubscribeOptions;
pub use self::transactions::TransactionOptions;

kontiki_storage::settings! {
    /// Broker settings. Times are in milliseconds, sizes in bytes.
    pub struct Options;

    /// Limits on writes.
    produce: ProduceOptions = ProduceOptions::default();
    /// Limits on reads.
    fetch: FetchOptions = FetchOptions::default();
    /// Leader discovery and request forwarding.
    route: RouteOptions = RouteOptions::default();
    /// Background maintenance on shard leaders.
    timers: TimerOptions = TimerOptions::default();
    /// Log compaction.
    compaction: CompactionOptions = CompactionOptions::default();
    /// Topic administration.
    topics: TopicOptions = TopicOptions::default();
    /// Subscriptions.
    subscribe: SubscribeOptions = SubscribeOptions::default();
    /// Consumer groups.
    groups: GroupOptions = GroupOptions::default();
    /// Kafka transactions and units of work.
    transactions: TransactionOptions = TransactionOptions::default();
    /// Request/reply messaging.
    requests: RequestOptions = RequestOptions::default();
    /// Queues.
    queues: QueueOptions = QueueOptions::default();
    /// The memory budget for clients.
    memory: MemoryOptions = MemoryOptions::default();
}

kontiki_storage::settings! {
    /// Queue settings: batching, limits and metrics.
    pub struct QueueOptions;

    /// Maximum number of queues with their own series in `/metrics`. Each node chooses among the
    /// queues that it leads: first the non-empty ones with a recent consumer, then the longest.
    /// {min} ..= {max}; default {default}.
    gauges_max: usize = 100, range 0..=10_000;
    /// While a write to a queue is in flight, later send requests are merged into one batch of at
    /// most this many bytes, or the queue's `message_bytes_max` if that is lower. 0: no merging.
    /// Default {default}.
    gather_bytes_max: usize = 512 << 10, range 0..=64 << 20;
    /// Maximum number of messages that wait for an earlier write to their queue to finish; further
    /// requests are throttled. Applies separately to sending and to settling. At least {min};
    /// default {default}.
    waiting_max: usize = 200_000, range 1..=u64::MAX;
    /// Maximum number of messages in one Raft command that merges several send or settle requests.
    /// {min} ..= {max}; default {default}.
    gather_messages_max: usize = 4_096, range 1..=100_000;
    /// Maximum bytes of messages in one receive or peek response; at least one message is always
    /// returned. Messages that do not fit stay available and use up no delivery attempt. The
    /// default leaves room for encoding overhead within the 4 MiB default limit of gRPC clients.
    /// {min} ..= {max}; default {default}.
    receive_bytes_max: usize = 3 << 20, range 4 << 10..=32 << 20;
}

kontiki_storage::settings! {
    /// Limits on writes.
    pub struct ProduceOptions;

    /// Maximum bytes of records that this node has accepted from clients and not yet acknowledged;
    /// further requests are throttled. A single request of any size is always accepted.
    /// At least {min}; default {default}.
    in_flight_bytes_max: usize = 128 << 20, range 1 << 20..=u64::MAX;
    /// Retry delay suggested to a throttled client. {min} ..= {max}; default {default}.
    retry_after_ms: u32 = 100, range 1..=60_000;
    /// Maximum decompressed size of one batch, for any topic. Within it, a topic allows ten times
    /// its `message_bytes_max`, but at least 10 MiB, or 64 MiB for Kafka clients. {min} ..= {max};
    /// default {default}.
    decompressed_bytes_max: u32 = 128 << 20, range 10 << 20..=(1 << 31) - 1;
    /// Maximum number of records in one batch. At least {min}; default {default}.
    records_max: u32 = 1_000_000, range 1..=(1 << 31) - 1;
    /// Maximum number of headers on one record. Default {default}.
    headers_max: u32 = 1_024, range 0..=(1 << 31) - 1;
    /// Maximum bytes of unbatched records from several requests that are coalesced into one batch
    /// while an earlier batch for the partition is in flight. 0: no coalescing. Default {default}.
    gather_bytes_max: usize = 64 << 10, range 0..=64 << 20;
    /// Maximum number of requests coalesced into one batch. At least {min}; default {default}.
    gather_requests_max: usize = 1_024, range 1..=u64::MAX;
}

kontiki_storage::settings! {
    /// Limits on reads.
    pub struct FetchOptions;

    /// Maximum number of fetches waiting for records on the shards that this node leads; further
    /// fetches that would wait are throttled. At least {min}; default {default}.
    waiting_max: usize = 30_000, range 1..=u64::MAX;
    /// Maximum bytes of records read for clients and not yet sent; further fetches are throttled. A
    /// single response of any size is always allowed. At least {min}; default {default}.
    response_bytes_max: usize = 256 << 20, range 1 << 20..=u64::MAX;
    /// Retry delay suggested to a throttled client. {min} ..= {max}; default {default}.
    retry_after_ms: u32 = 100, range 1..=60_000;
    /// Maximum number of open partitions in one fetch stream. At least {min}; default {default}.
    stream_partitions_max: usize = 1_024, range 1..=u64::MAX;
    /// Maximum bytes of records in one message of a fetch stream (at least one batch).
    /// At least {min}; default {default}.
    stream_message_bytes: u32 = 1 << 20, range 4 << 10..=64 << 20;
    /// Interval at which an idle fetch or fetch stream rechecks for new records, in case it missed
    /// a notification. At least {min}; default {default}.
    stream_check_ms: u64 = 5_000, range 100..=u64::MAX;
    /// Maximum number of batches read from one partition at a time. At least {min};
    /// default {default}.
    rows_max: usize = 1_024, range 16..=u64::MAX;
}

kontiki_storage::settings! {
    /// Settings for leader discovery and request forwarding.
    pub struct RouteOptions;

    /// Maximum number of proposals (writes) waiting for a shard leader; further ones are throttled.
    /// At least {min}; default {default}.
    waiting_max: usize = 4_096, range 1..=u64::MAX;
    /// After a leader change, how long the former leader may be silent before its unanswered
    /// requests get an unknown outcome. Eight times as long for writes whose response is expected.
    /// Default {default}.
    settle_ms: u64 = 250, range 0..=60_000;
    /// Delay before a retry while a shard's leader is unknown. At least {min}; default {default}.
    retry_ms: u64 = 50, range 1..=60_000;
    /// Maximum number of in-flight proposals forwarded to one node; further ones are throttled.
    /// At least {min}; default {default}.
    forward_requests_max: usize = 8_192, range 1..=1 << 20;
    /// Maximum bytes of in-flight proposals forwarded to one node. At least {min};
    /// default {default}.
    forward_bytes_max: usize = 64 << 20, range 1 << 20..=u64::MAX;
    /// Maximum number of in-flight reads forwarded to other nodes; further ones are throttled.
    /// Applies separately to long polls, reads that do not wait, and consumer group requests.
    /// At least {min}; default {default}.
    forward_reads_max: usize = 30_000, range 1..=u64::MAX;
    /// Maximum number of forwarded reads on one connection; further ones open another connection. A
    /// lower `server.peer.streams_max` takes precedence. At least {min}; default {default}.
    connection_reads_max: usize = 1_000, range 1..=u64::MAX;
    /// Maximum size of a message between nodes. At least {min}; default {default}.
    message_bytes_max: usize = 80 << 20, range (64 << 20) + (64 << 10)..=(1 << 31) - 1;
    /// Timeout for requests that do not specify a deadline. At least {min}; default {default}.
    timeout_ms: u64 = 30_000, range 100..=300_000;
    /// Timeout for opening the gRPC stream that forwards writes to another node, if that node is
    /// unreachable. At least {min}; default {default}.
    open_timeout_ms: u64 = 2_000, range 50..=60_000;
    /// How long a shard must be without a quorum before requests to it fail. A request with its own
    /// timeout or wait time first waits for that to pass. {min} ..= {max}; default {default}.
    quorum_wait_ms: u64 = 2_000, range 0..=300_000;
}

kontiki_storage::settings! {
    /// Settings for the periodic maintenance on shard leaders.
    pub struct TimerOptions;

    /// Interval between retention checks. Each check handles some of the partitions, so that every
    /// partition is checked within a minute. At least {min}; default {default}.
    retention_check_ms: u64 = 5_000, range 10..=u64::MAX;
    /// Maximum number of batches that one retention command removes. {min} ..= {max};
    /// default {default}.
    retention_batches: u32 = 1_000, range 1..=100_000;
    /// Interval between checks for idle producers whose state has expired. At least {min};
    /// default {default}.
    expiry_check_ms: u64 = 60_000, range 10..=u64::MAX;
    /// Maximum number of idle producers whose state is removed in one Raft command.
    /// {min} ..= {max}; default {default}.
    expiry_producers: u32 = 1_000, range 1..=100_000;
    /// Interval at which the partitions in a shard are reconciled with the catalog. At least {min};
    /// default {default}.
    topics_check_ms: u64 = 2_000, range 10..=u64::MAX;
    /// Maximum number of rows of a deleted partition that one command removes. {min} ..= {max};
    /// default {default}.
    purge_rows: u32 = 1_000, range 1..=100_000;
    /// Number of partitions that maintenance checks before it yields to other tasks.
    /// At least {min}; default {default}.
    partitions_at_once: usize = 256, range 1..=u64::MAX;
    /// Initial backoff before retrying to move a dead letter or redriven message that its target
    /// queue rejected. Doubles with each retry. {min} ..= {max}; default {default}.
    refused_again_ms: u64 = 1_000, range 10..=60_000;
    /// Maximum backoff before retrying to move a message that its target queue rejected.
    /// {min} ..= {max}; default {default}.
    refused_again_ms_max: u64 = 8_000, range 10..=600_000;
    /// How long a deleted queue keeps trying to deliver its remaining dead letters and other
    /// outgoing messages while their target queues reject them, for example because they are full.
    /// At least {min}; default {default} (24 hours).
    drain_stalled_ms: u64 = 86_400_000, range 1_000..=u64::MAX;
    /// How long a deleted queue keeps its remaining dead letters and other outgoing messages if
    /// their target queues or exchanges do not exist. At least {min}; default {default} (10
    /// minutes).
    drain_missing_ms: u64 = 600_000, range 1_000..=u64::MAX;
    /// Maximum number of deleted queues that are kept until their dead letters and other outgoing
    /// messages are delivered. Each initial shard gets an equal part of the limit, at least one,
    /// and each added shard gets as much. Beyond it, the queues that have been stuck longest are
    /// discarded. {min} ..= {max}; default {default}.
    drain_queues_max: u32 = 100_000, range 1..=100_000;
}

kontiki_storage::settings! {
    /// Settings for applying topic changes to partitions and nodes.
    pub struct TopicOptions;

    /// Number of partitions that one request, such as creating or deleting a topic, works on
    /// concurrently. {min} ..= {max}; default {default}.
    partitions_at_once: usize = 64, range 1..=4_096;
    /// Maximum time that deleting a topic waits for its partitions to be closed. {min} ..= {max};
    /// default {default}.
    visible_ms: u64 = 1_000, range 0..=60_000;
    /// Number of producer ids that a node reserves from the catalog at a time; unused ones are
    /// discarded at shutdown. {min} ..= {max}; default {default}.
    producer_ids: u32 = 1_000, range 1..=1_000_000;
    /// Maximum number of topics with their own series in `/metrics`: the busiest ones on this node.
    /// {min} ..= {max}; default {default}.
    gauges_max: usize = 100, range 0..=10_000;
}

kontiki_storage::settings! {
    /// Settings for request/reply messaging.
    pub struct RequestOptions;

    /// Maximum number of requests waiting for a reply on this node; further ones are throttled.
    /// Each uses about 200 bytes. At least {min}; default {default}.
    waiting_max: usize = 10_000, range 1..=u64::MAX;
    /// Retry delay suggested to a throttled client. {min} ..= {max}; default {default}.
    retry_after_ms: u32 = 100, range 1..=60_000;
}

impl Options {
    /// Checks every setting.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        self.produce.check_ranges("broker.produce")?;
        self.fetch.check_ranges("broker.fetch")?;
        self.route.check_ranges("broker.route")?;
        self.timers.check_ranges("broker.timers")?;
        self.topics.check_ranges("broker.topics")?;
        self.requests.check_ranges("broker.requests")?;
        self.queues.check_ranges("broker.queues")?;
        self.subscribe.check_ranges("broker.subscribe")?;
        self.groups.check_ranges("broker.groups")?;
        self.memory.check_ranges("broker.memory")?;
        self.compaction.check_ranges("broker.compaction")?;
        Ok(self.transactions.validate()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Options::default().validate(), Ok(()));
    }

    #[test]
    fn a_value_out_of_range_is_named_with_its_range() {
        let mut options = Options::default();
        options.fetch.rows_max = 3;
        let error = options.validate().expect_err("3 is below the range");
        let text = error.to_string();
        assert!(text.starts_with("broker.fetch.rows_max = 3: must be 16 to "), "{text}");
    }
}
