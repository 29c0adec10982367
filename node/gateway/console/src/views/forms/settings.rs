//! Descriptions of the settings of topics and queues, in the order of their forms. A test checks
//! them against the settings and keywords that the broker accepts.

/// The name, the keywords separated by spaces, and the description.
type Setting = (&'static str, &'static str, &'static str);

const BOOLEAN: &str = "true false";

pub(super) const SHARED: &[Setting] = &[
    (
        "durability",
        "quorum-fsync quorum-memory leader",
        "When a write is acknowledged. Only quorum-fsync survives a power loss.",
    ),
    ("message_bytes_max", "", "The largest message or batch, as stored."),
];

pub(super) const TOPIC_COMMON: &[Setting] = &[
    ("retention_ms", "", "Older records are deleted; -1 keeps them."),
    ("retention_bytes", "", "Old records of a partition above this size are deleted."),
    (
        "cleanup_policy",
        "delete compact compact,delete none",
        "delete applies the retention; compact keeps the newest record of each key.",
    ),
    ("schema_subject", "", "Values that do not match this subject are refused."),
];

pub(super) const TOPIC: &[Setting] = &[
    (
        "compression",
        "producer none gzip snappy lz4 zstd",
        "The codec of stored batches; producer keeps the one that they arrive with.",
    ),
    ("lookups", BOOLEAN, "Indexes the newest record of each key. Needs compaction."),
    ("event_store", BOOLEAN, "Accepts only appends of events. Fixed at creation."),
    ("compaction_lag_ms_min", "", "Newer records are not compacted."),
    ("compaction_lag_ms_max", "", "After this time, compaction ignores dirty_ratio_min."),
    ("compaction_spares_recent", BOOLEAN, "Compaction skips the newest records, as in Kafka."),
    ("dirty_ratio_min", "", "The uncompacted share, 0 to 1, at which compaction starts."),
    ("delete_retention_ms", "", "How long a tombstone stays readable after compaction."),
    (
        "timestamp_type",
        "create-time log-append-time",
        "Whether the producer or the broker sets timestamps.",
    ),
    ("timestamp_ahead_ms_max", "", "How far a timestamp may be in the future."),
    ("timestamp_behind_ms_max", "", "How far a timestamp may be in the past."),
    ("producer_expiry_ms", "", "How long the retries of an idle producer are recognized."),
    ("producers_max", "", "The idempotent producers that a partition remembers."),
];

pub(super) const QUEUE_COMMON: &[Setting] = &[
    (
        "dead_letter",
        "",
        "The queue for rejected and expired messages, which are otherwise dropped.",
    ),
    ("attempts_max", "", "Attempts before a message is dead-lettered; 0 is unlimited."),
    ("lease_ms", "", "The time to settle a message before it is delivered again."),
    ("time_to_live_ms", "", "Older messages are dead-lettered."),
    ("length_max", "", "The most messages that the queue holds; see overflow."),
    ("fifo", BOOLEAN, "Delivers each group in order. Fixed at creation."),
];

pub(super) const QUEUE: &[Setting] = &[
    ("bytes_max", "", "The most bytes that the queue holds."),
    (
        "overflow",
        "reject reject-dead-letter drop-head dead-letter-head",
        "Whether a full queue refuses the new message or removes the oldest.",
    ),
    ("length_counted", "all waiting", "With waiting, length_max ignores leased messages."),
    (
        "limit_scope",
        "stored ready",
        "With ready, limits count only waiting messages and their bodies.",
    ),
    ("retention_ms", "", "Older messages are dropped, not dead-lettered."),
    ("delay_ms", "", "The delay before the first delivery."),
    (
        "retroactive_delay",
        BOOLEAN,
        "In a FIFO queue, a lower delay_ms also applies to stored messages.",
    ),
    ("schema_subject", "", "Bodies that do not match this subject are refused."),
    ("track_ms", "", "How long the history of a message is kept; 0 records none."),
    ("attempts_counted", "deliveries failures", "The attempts that attempts_max counts."),
    ("backoff_base_ms", "", "The delay after the first failure. No delay is shorter."),
    ("backoff_factor", "", "Multiplies the delay after each further failure."),
    ("backoff_first_exponent", "", "The power of the factor at the first failure."),
    ("backoff_jitter", "", "The share, 0 to 1, by which the delay varies at random."),
    ("backoff_max_ms", "", "The longest delay after a failure; 0 is 7 days."),
    ("dead_letter_exchange", "", "Routes dead letters, instead of dead_letter."),
    ("dead_letter_routing_key", "", "Replaces the routing keys of dead letters."),
    (
        "rejected_may_return",
        BOOLEAN,
        "The exchange may route a rejected message back to this queue.",
    ),
    ("priority_max", "", "The highest priority, up to 255; 0 disables priorities."),
    ("priority_min", "", "Lower priorities count as 0."),
    (
        "priority_order",
        "strict weighted",
        "With weighted, low priorities get a share of the deliveries.",
    ),
    ("fair_groups", BOOLEAN, "Prefers the group with the fewest leased messages. Not with fifo."),
    (
        "deduplication",
        "explicit content",
        "With content, the body is the default deduplication id.",
    ),
    ("deduplication_header", "", "The header that has the default deduplication id."),
    ("deduplication_scope", "queue group", "Where deduplication ids are compared."),
    ("deduplication_window_ms", "", "How long ids are remembered, up to a day."),
    ("in_flight_max", "", "The most messages that are leased at one time."),
    ("single_active_consumer", BOOLEAN, "Only one consumer receives at a time."),
    ("consumer_timeout_ms", "", "An idle polling consumer is removed after this time."),
    (
        "exclusive",
        BOOLEAN,
        "Belongs to its first consumer, and is deleted with it. Fixed at creation.",
    ),
    ("auto_delete", BOOLEAN, "Deletes the queue when its last consumer disconnects."),
    ("expires_ms", "", "Deletes the queue after this time without a consumer."),
    (
        "breaker_failure_rate",
        "",
        "The share of failures, up to 1, that pauses delivery; 0 never does.",
    ),
    ("breaker_window_ms", "", "The period in which the circuit breaker counts failures."),
    ("breaker_min_attempts", "", "The breaker stays closed below this many attempts."),
    ("breaker_open_ms", "", "How long an open breaker pauses delivery."),
    ("breaker_half_open_probes", "", "The acknowledgments that close the breaker again."),
    ("send_rate_max", "", "Messages per second that each node accepts; 0 is unlimited."),
    ("send_rate_scope", "queue group", "The scope of send_rate_max."),
    ("purge_interval_ms", "", "The least time between two purges."),
    ("purge_scope", "waiting all", "With all, a purge also removes leased messages."),
];
