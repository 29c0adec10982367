//! The types of `kontiki_client` that users may construct or match exhaustively. Frozen: do not
//! edit.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_client::v1::{ErrorKind, content_filter::Filter, start_at::At};
use kontiki_client::*;

fields!(Fetched {
    topic: Arc<str>,
    partition: u32,
    records: Vec<ConsumedRecord>,
    high_watermark: u64,
    log_start_offset: u64,
    next_offset: u64,
});
exhaustive!(Position { Earliest, Latest, Offset(u64), Timestamp(i64) });
exhaustive!(OutOfRange { Error, Earliest, Latest });
literal!(ConsumerOptions {
    credit_bytes: u32,
    partition_bytes_max: u32,
    queue_max: usize,
    decompressed_bytes_max: u32,
    on_out_of_range: OutOfRange,
    partitions_max: usize,
});
fields!(Error {
    kind: ErrorKind,
    code: u32,
    message: String,
    leader: Option<v1::LeaderHint>,
    retry_after_ms: u32,
});
variants!(GroupEvent {
    Records(Fetched),
    Assigned(Vec<(Arc<str>, u32)>),
    Revoked(Vec<(Arc<str>, u32)>),
    Lost(Vec<(Arc<str>, u32)>),
});
exhaustive!(Begin { Earliest, Latest });
literal!(GroupOptions {
    group: String,
    topics: Vec<String>,
    pattern: String,
    syntax: v1::PatternSyntax,
    begin: Begin,
    commit_ms: u64,
    session_ms: u32,
    busy_ms: u32,
    instance: String,
    assignor: String,
    client: String,
    consumer: ConsumerOptions,
});
literal!(Options {
    bootstrap: Vec<String>,
    connect_timeout_ms: u64,
    request_timeout_ms: u64,
    metadata_max_age_ms: u64,
    retry_backoff_ms_min: u64,
    retry_backoff_ms_max: u64,
    retry_timeout_ms: u64,
    message_bytes_max: usize,
    keepalive_ms: u64,
    connections_max: usize,
    topics_max: usize,
});
literal!(Delivered {
    partition: u32,
    offset: Option<u64>,
    append_time_ms: i64,
    duplicate: bool,
    durability: v1::Durability,
});
exhaustive!(Acks { None, Leader, Quorum });
literal!(ProducerOptions {
    acks: Acks,
    idempotent: bool,
    linger_ms: u64,
    batch_bytes: usize,
    compression: Compression,
    buffer_bytes_max: usize,
    in_flight_max: usize,
    delivery_timeout_ms: u64,
    partitions_max: usize,
});
literal!(PublisherOptions { in_flight_bytes_max: usize, timeout_ms: u32 });
literal!(NewRecord {
    topic: Arc<str>,
    partition: Option<u32>,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<Header>,
    timestamp_ms: Option<i64>,
});
literal!(ConsumedRecord {
    offset: u64,
    timestamp_ms: i64,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<Header>,
});
literal!(Response { body: Bytes, headers: Vec<v1::Header>, error: Option<String> });
literal!(SenderOptions { in_flight_bytes_max: usize, timeout_ms: u32, deduplicate: bool });
literal!(SubscribeOptions {
    pattern: String,
    syntax: v1::PatternSyntax,
    filter: Option<Filter>,
    from: Option<At>,
    name: String,
    takeover: bool,
    reset: bool,
    credit: u32,
});
literal!(Published {
    topic: String,
    partition: u32,
    records: Vec<ConsumedRecord>,
    next_offset: u64,
});
literal!(WorkerOptions {
    concurrency: usize,
    lease_ms: u64,
    wait_ms: u32,
    retry_ms: u64,
    consumer: String,
    priority: i32,
});
exhaustive!(Verdict {
    Acknowledge,
    Retry,
    Reject,
    RetryBecause(Failure),
    RejectBecause(Failure),
    Reply(Response),
});
literal!(Failure { class: String, error: String });
literal!(WorkerSummary {
    acknowledged: u64,
    retried: u64,
    rejected: u64,
    too_late: u64,
    replied: u64,
});
exhaustive!(Compression { None, Gzip, Snappy, Lz4, Zstd });
literal!(Header { name: Bytes, value: Option<Bytes> });
