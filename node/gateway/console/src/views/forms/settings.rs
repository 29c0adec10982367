//! Descriptions of the settings of topics, in the order of their form. A test checks them against
//! the settings and keywords that the broker accepts.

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
