//! All limits and timeouts of the broker, grouped by subject.
//!
//! Limits that are part of the public API (such as the partitions in one request, or the longest
//! wait) are in [`bounds`] and are not configurable. Limits that depend on the machine are here.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

pub mod bounds;
mod compaction;
mod groups;
mod memory;
mod subscribe;
mod transactions;

pub use self::compaction::CompactionOptions;
pub use self::groups::GroupOptions;
pub use self::memory::MemoryOptions;
pub use self::subscribe::SubscribeOptions;
pub use self::transactions::TransactionOptions;

/// Broker settings. Times are in milliseconds, sizes in bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Limits on writes.
    pub produce: ProduceOptions,
    /// Limits on reads.
    pub fetch: FetchOptions,
    /// Leader discovery and request forwarding.
    pub route: RouteOptions,
    /// Background maintenance on shard leaders.
    pub timers: TimerOptions,
    /// Log compaction.
    pub compaction: CompactionOptions,
    /// Topic administration.
    pub topics: TopicOptions,
    /// Subscriptions.
    pub subscribe: SubscribeOptions,
    /// Consumer groups.
    pub groups: GroupOptions,
    /// Kafka transactions and units of work.
    pub transactions: TransactionOptions,
    /// Request/reply messaging.
    pub requests: RequestOptions,
    /// Queues.
    pub queues: QueueOptions,
    /// The memory budget for clients.
    pub memory: MemoryOptions,
}

/// Queue settings: batching, limits and metrics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct QueueOptions {
    /// Maximum number of queues with their own series in `/metrics`. Each node chooses among the
    /// queues that it leads: first the non-empty ones with a recent consumer, then the longest. 0
    /// ..= 10,000; default 100.
    pub gauges_max: usize,
    /// While a write to a queue is in flight, later send requests are merged into one batch of at
    /// most this many bytes, or the queue's `message_bytes_max` if that is lower. 0: no merging.
    /// Default 512 KiB.
    pub gather_bytes_max: usize,
    /// Maximum number of messages that wait for an earlier write to their queue to finish; further
    /// requests are throttled. Applies separately to sending and to settling. At least 1; default
    /// 200,000.
    pub waiting_max: usize,
    /// Maximum number of messages in one Raft command that merges several send or settle requests.
    /// 1 ..= 100,000; default 4,096.
    pub gather_messages_max: usize,
    /// Maximum bytes of messages in one receive or peek response; at least one message is always
    /// returned. Messages that do not fit stay available and use up no delivery attempt. The
    /// default leaves room for encoding overhead within the 4 MiB default limit of gRPC clients. 4
    /// KiB ..= 32 MiB; default 3 MiB.
    pub receive_bytes_max: usize,
}

impl Default for QueueOptions {
    fn default() -> Self {
        Self {
            gauges_max: 100,
            gather_bytes_max: 512 << 10,
            waiting_max: 200_000,
            gather_messages_max: 4_096,
            receive_bytes_max: 3 << 20,
        }
    }
}

/// Limits on writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct ProduceOptions {
    /// Maximum bytes of records that this node has accepted from clients and not yet acknowledged;
    /// further requests are throttled. A single request of any size is always accepted. At least 1
    /// MiB; default 128 MiB.
    pub in_flight_bytes_max: usize,
    /// Retry delay suggested to a throttled client. 1 ..= 60,000; default 100.
    pub retry_after_ms: u32,
    /// Maximum decompressed size of one batch, for any topic. Within it, a topic allows ten times
    /// its `message_bytes_max`, but at least 10 MiB, or 64 MiB for Kafka clients.
    /// 10 MiB ..= 2 GiB - 1; default 128 MiB.
    pub decompressed_bytes_max: u32,
    /// Maximum number of records in one batch. At least 1; default 1,000,000.
    pub records_max: u32,
    /// Maximum number of headers on one record. Default 1,024.
    pub headers_max: u32,
    /// Maximum bytes of unbatched records from several requests that are coalesced into one batch
    /// while an earlier batch for the partition is in flight. 0: no coalescing. Default 64 KiB.
    pub gather_bytes_max: usize,
    /// Maximum number of requests coalesced into one batch. At least 1; default 1,024.
    pub gather_requests_max: usize,
}

impl Default for ProduceOptions {
    fn default() -> Self {
        Self {
            in_flight_bytes_max: 128 << 20,
            retry_after_ms: 100,
            decompressed_bytes_max: 128 << 20,
            records_max: 1_000_000,
            headers_max: 1_024,
            gather_bytes_max: 64 << 10,
            gather_requests_max: 1_024,
        }
    }
}

/// Limits on reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct FetchOptions {
    /// Maximum number of fetches waiting for records on the shards that this node leads; further
    /// fetches that would wait are throttled. At least 1; default 30,000.
    pub waiting_max: usize,
    /// Maximum bytes of records read for clients and not yet sent; further fetches are throttled. A
    /// single response of any size is always allowed. At least 1 MiB; default 256 MiB.
    pub response_bytes_max: usize,
    /// Retry delay suggested to a throttled client. 1 ..= 60,000; default 100.
    pub retry_after_ms: u32,
    /// Maximum number of open partitions in one fetch stream. At least 1; default 1,024.
    pub stream_partitions_max: usize,
    /// Maximum bytes of records in one message of a fetch stream (at least one batch). At least 4
    /// KiB; default 1 MiB.
    pub stream_message_bytes: u32,
    /// Interval at which an idle fetch or fetch stream rechecks for new records, in case it missed
    /// a notification. At least 100; default 5,000.
    pub stream_check_ms: u64,
    /// Maximum number of batches read from one partition at a time. At least 16; default 1,024.
    pub rows_max: usize,
}

impl Default for FetchOptions {
    fn default() -> Self {
        Self {
            waiting_max: 30_000,
            response_bytes_max: 256 << 20,
            retry_after_ms: 100,
            stream_partitions_max: 1_024,
            stream_message_bytes: 1 << 20,
            stream_check_ms: 5_000,
            rows_max: 1_024,
        }
    }
}

/// Settings for leader discovery and request forwarding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct RouteOptions {
    /// Maximum number of proposals (writes) waiting for a shard leader; further ones are throttled.
    /// At least 1; default 4,096.
    pub waiting_max: usize,
    /// After a leader change, how long the former leader may be silent before its unanswered
    /// requests get an unknown outcome. Eight times as long for writes whose response is expected.
    /// Default 250.
    pub settle_ms: u64,
    /// Delay before a retry while a shard's leader is unknown. At least 1; default 50.
    pub retry_ms: u64,
    /// Maximum number of in-flight proposals forwarded to one node; further ones are throttled. At
    /// least 1; default 8,192.
    pub forward_requests_max: usize,
    /// Maximum bytes of in-flight proposals forwarded to one node. At least 1 MiB; default 64 MiB.
    pub forward_bytes_max: usize,
    /// Maximum number of in-flight reads forwarded to other nodes; further ones are throttled.
    /// Applies separately to long polls, reads that do not wait, and consumer group requests. At
    /// least 1; default 30,000.
    pub forward_reads_max: usize,
    /// Maximum number of forwarded reads on one connection; further ones open another connection. A
    /// lower `server.peer.streams_max` takes precedence. At least 1; default 1,000.
    pub connection_reads_max: usize,
    /// Maximum size of a message between nodes. At least 64 MiB + 64 KiB; default 80 MiB.
    pub message_bytes_max: usize,
    /// Timeout for requests that do not specify a deadline. At least 100; default 30,000.
    pub timeout_ms: u64,
    /// Timeout for opening the gRPC stream that forwards writes to another node, if that node is
    /// unreachable. At least 50; default 2,000.
    pub open_timeout_ms: u64,
    /// How long a shard must be without a quorum before requests to it fail. A request with its own
    /// timeout or wait time first waits for that to pass. 0 ..= 300,000; default 2,000.
    pub quorum_wait_ms: u64,
}

impl Default for RouteOptions {
    fn default() -> Self {
        Self {
            waiting_max: 4_096,
            settle_ms: 250,
            retry_ms: 50,
            forward_requests_max: 8_192,
            forward_bytes_max: 64 << 20,
            forward_reads_max: 30_000,
            connection_reads_max: 1_000,
            message_bytes_max: 80 << 20,
            timeout_ms: 30_000,
            open_timeout_ms: 2_000,
            quorum_wait_ms: 2_000,
        }
    }
}

/// Settings for the periodic maintenance on shard leaders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct TimerOptions {
    /// Interval between retention checks. Each check handles some of the partitions, so that every
    /// partition is checked within a minute. At least 10; default 5,000.
    pub retention_check_ms: u64,
    /// Maximum number of batches that one retention command removes. 1 ..= 100,000; default 1,000.
    pub retention_batches: u32,
    /// Interval between checks for idle producers whose state has expired. At least 10; default
    /// 60,000.
    pub expiry_check_ms: u64,
    /// Maximum number of idle producers whose state is removed in one Raft command. 1 ..= 100,000;
    /// default 1,000.
    pub expiry_producers: u32,
    /// Interval at which the partitions in a shard are reconciled with the catalog. At least 10;
    /// default 2,000.
    pub topics_check_ms: u64,
    /// Maximum number of rows of a deleted partition that one command removes. 1 ..= 100,000;
    /// default 1,000.
    pub purge_rows: u32,
    /// Number of partitions that maintenance checks before it yields to other tasks. At least 1;
    /// default 256.
    pub partitions_at_once: usize,
    /// Initial backoff before retrying to move a dead letter or redriven message that its target
    /// queue rejected. Doubles with each retry. 10 ..= 60,000; default 1,000.
    pub refused_again_ms: u64,
    /// Maximum backoff before retrying to move a message that its target queue rejected. 10 ..=
    /// 600,000; default 8,000.
    pub refused_again_ms_max: u64,
    /// How long a deleted queue keeps trying to deliver its remaining dead letters and other
    /// outgoing messages while their target queues reject them, for example because they are full.
    /// At least 1,000; default 86,400,000 (24 hours).
    pub drain_stalled_ms: u64,
    /// How long a deleted queue keeps its remaining dead letters and other outgoing messages if
    /// their target queues or exchanges do not exist. At least 1,000; default 600,000 (10 minutes).
    pub drain_missing_ms: u64,
    /// Maximum number of deleted queues that are kept until their dead letters and other outgoing
    /// messages are delivered. Each initial shard gets an equal part of the limit, at least one,
    /// and each added shard gets as much. Beyond it, the queues that have been stuck longest are
    /// discarded. 1 ..= 100,000; default 100,000.
    pub drain_queues_max: u32,
}

impl Default for TimerOptions {
    fn default() -> Self {
        Self {
            retention_check_ms: 5_000,
            retention_batches: 1_000,
            expiry_check_ms: 60_000,
            expiry_producers: 1_000,
            topics_check_ms: 2_000,
            purge_rows: 1_000,
            partitions_at_once: 256,
            refused_again_ms: 1_000,
            refused_again_ms_max: 8_000,
            drain_stalled_ms: 86_400_000,
            drain_missing_ms: 600_000,
            drain_queues_max: 100_000,
        }
    }
}

/// Settings for applying topic changes to partitions and nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct TopicOptions {
    /// Number of partitions that one request, such as creating or deleting a topic, works on
    /// concurrently. 1 ..= 4,096; default 64.
    pub partitions_at_once: usize,
    /// Maximum time that deleting a topic waits for its partitions to be closed. 0 ..= 60,000;
    /// default 1,000.
    pub visible_ms: u64,
    /// Number of producer ids that a node reserves from the catalog at a time; unused ones are
    /// discarded at shutdown. 1 ..= 1,000,000; default 1,000.
    pub producer_ids: u32,
    /// Maximum number of topics with their own series in `/metrics`: the busiest ones on this node.
    /// 0 ..= 10,000; default 100.
    pub gauges_max: usize,
}

impl Default for TopicOptions {
    fn default() -> Self {
        Self { partitions_at_once: 64, visible_ms: 1_000, producer_ids: 1_000, gauges_max: 100 }
    }
}

/// Settings for request/reply messaging.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct RequestOptions {
    /// Maximum number of requests waiting for a reply on this node; further ones are throttled.
    /// Each uses about 200 bytes. At least 1; default 10,000.
    pub waiting_max: usize,
    /// Retry delay suggested to a throttled client. 1 ..= 60,000; default 100.
    pub retry_after_ms: u32,
}

impl Default for RequestOptions {
    fn default() -> Self {
        Self { waiting_max: 10_000, retry_after_ms: 100 }
    }
}

/// A setting that is out of range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("broker.{field} = {value}: must be {low} to {high}")]
pub struct InvalidOption {
    /// Name of the setting.
    pub field: &'static str,
    /// The configured value.
    pub value: u64,
    /// The smallest allowed value.
    pub low: u64,
    /// The largest allowed value.
    pub high: u64,
}

impl Options {
    /// Checks every setting against its documented range.
    pub fn validate(&self) -> Result<(), InvalidOption> {
        const ANY: u64 = u64::MAX;
        const MIB: u64 = 1 << 20;
        let Self { produce, fetch, route, timers, topics, requests, queues, .. } = self;
        let message_min = 64 * MIB + 65_536;
        let rows: &[(&'static str, u64, u64, u64)] = &[
            ("produce.in_flight_bytes_max", produce.in_flight_bytes_max as u64, MIB, ANY),
            ("produce.retry_after_ms", produce.retry_after_ms.into(), 1, 60_000),
            (
                "produce.decompressed_bytes_max",
                produce.decompressed_bytes_max.into(),
                10 * MIB,
                (1 << 31) - 1,
            ),
            ("produce.records_max", produce.records_max.into(), 1, (1 << 31) - 1),
            ("produce.headers_max", produce.headers_max.into(), 0, (1 << 31) - 1),
            ("produce.gather_bytes_max", produce.gather_bytes_max as u64, 0, 64 * MIB),
            ("produce.gather_requests_max", produce.gather_requests_max as u64, 1, ANY),
            ("fetch.waiting_max", fetch.waiting_max as u64, 1, ANY),
            ("fetch.response_bytes_max", fetch.response_bytes_max as u64, MIB, ANY),
            ("fetch.retry_after_ms", fetch.retry_after_ms.into(), 1, 60_000),
            ("fetch.stream_partitions_max", fetch.stream_partitions_max as u64, 1, ANY),
            ("fetch.stream_message_bytes", fetch.stream_message_bytes.into(), 4096, 64 * MIB),
            ("fetch.stream_check_ms", fetch.stream_check_ms, 100, ANY),
            ("fetch.rows_max", fetch.rows_max as u64, 16, ANY),
            ("route.waiting_max", route.waiting_max as u64, 1, ANY),
            ("route.settle_ms", route.settle_ms, 0, 60_000),
            ("route.retry_ms", route.retry_ms, 1, 60_000),
            ("route.forward_requests_max", route.forward_requests_max as u64, 1, 1 << 20),
            ("route.forward_bytes_max", route.forward_bytes_max as u64, MIB, ANY),
            ("route.forward_reads_max", route.forward_reads_max as u64, 1, ANY),
            ("route.connection_reads_max", route.connection_reads_max as u64, 1, ANY),
            ("route.message_bytes_max", route.message_bytes_max as u64, message_min, (1 << 31) - 1),
            ("route.timeout_ms", route.timeout_ms, 100, 300_000),
            ("route.open_timeout_ms", route.open_timeout_ms, 50, 60_000),
            ("route.quorum_wait_ms", route.quorum_wait_ms, 0, 300_000),
            ("timers.retention_check_ms", timers.retention_check_ms, 10, ANY),
            ("timers.retention_batches", timers.retention_batches.into(), 1, 100_000),
            ("timers.expiry_check_ms", timers.expiry_check_ms, 10, ANY),
            ("timers.expiry_producers", timers.expiry_producers.into(), 1, 100_000),
            ("timers.topics_check_ms", timers.topics_check_ms, 10, ANY),
            ("timers.purge_rows", timers.purge_rows.into(), 1, 100_000),
            ("timers.partitions_at_once", timers.partitions_at_once as u64, 1, ANY),
            ("timers.refused_again_ms", timers.refused_again_ms, 10, 60_000),
            ("timers.refused_again_ms_max", timers.refused_again_ms_max, 10, 600_000),
            ("timers.drain_stalled_ms", timers.drain_stalled_ms, 1_000, ANY),
            ("timers.drain_missing_ms", timers.drain_missing_ms, 1_000, ANY),
            ("timers.drain_queues_max", timers.drain_queues_max.into(), 1, 100_000),
            ("topics.partitions_at_once", topics.partitions_at_once as u64, 1, 4_096),
            ("topics.visible_ms", topics.visible_ms, 0, 60_000),
            ("topics.producer_ids", topics.producer_ids.into(), 1, 1_000_000),
            ("requests.waiting_max", requests.waiting_max as u64, 1, ANY),
            ("requests.retry_after_ms", requests.retry_after_ms.into(), 1, 60_000),
            ("topics.gauges_max", topics.gauges_max as u64, 0, 10_000),
            ("queues.gauges_max", queues.gauges_max as u64, 0, 10_000),
            ("queues.gather_bytes_max", queues.gather_bytes_max as u64, 0, 64 * MIB),
            ("queues.waiting_max", queues.waiting_max as u64, 1, ANY),
            ("queues.gather_messages_max", queues.gather_messages_max as u64, 1, 100_000),
            ("queues.receive_bytes_max", queues.receive_bytes_max as u64, 4096, 32 * MIB),
        ];
        for (field, value, low, high) in rows.iter().copied().chain(self.submodule_ranges()) {
            if value < low || value > high {
                return Err(InvalidOption { field, value, low, high });
            }
        }
        Ok(())
    }

    /// Returns the name, value, minimum and maximum of the settings that submodules define.
    fn submodule_ranges(&self) -> impl Iterator<Item = (&'static str, u64, u64, u64)> {
        let ranges = self.subscribe.ranges().into_iter().chain(self.groups.ranges());
        let ranges = ranges.chain(self.memory.ranges()).chain(self.compaction.ranges());
        ranges.chain(self.transactions.ranges())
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
