//! The table of topic settings. `CONTRIBUTING.md` has the steps to add one.
//!
//! The first paragraph of a doc comment appears in the console, and in `--help` unless the entry
//! has a `help`. The manual shows the whole comment.

use minicbor::{Decode, Encode};

use super::declare::declare;
use super::format::{Bounded, Fraction, Keywords, Text};
use super::row::{Field, Row};
use super::{
    CleanupPolicy, Compression, CompressionPolicy, Durability, KafkaConfigs, MESSAGE_BYTES_MAX_MAX,
    MESSAGE_BYTES_MAX_MIN, MirrorOf, Ratio, TimestampType, UNLIMITED, delete_retention,
};
use crate::grace::Grace;
use crate::level::FeatureLevel;

const DAY_MS: i64 = 24 * 3_600_000;
const BOOLEAN: Keywords<bool> = Keywords(&[("true", true), ("false", false)]);

declare! {
    /// Older records are deleted; -1 keeps them.
    ///
    /// A batch is deleted when its newest record is this old. The default is 7 days for topics that
    /// Kafka clients or releases before 0.4.0 have created.
    #[cbor(n(0))]
    RetentionMs, retention_ms: i64 = 7 * DAY_MS => {
        format: Bounded(UNLIMITED, i64::MAX),
        help: "delete batches older than this; -1: never (default, but 7 days for topics\n\
               that Kafka clients or releases before 0.4.0 have created)",
    }
    /// Old records of a partition above this size are deleted.
    ///
    /// The oldest batches are deleted while at least this many bytes remain.
    #[cbor(n(1))]
    RetentionBytes, retention_bytes: i64 = UNLIMITED => {
        format: Bounded(UNLIMITED, i64::MAX),
        help: "delete the oldest batches if a partition exceeds this; -1: unlimited (default)",
    }
    // Batches that move between queues are limited by `TRANSFER_BYTES_MAX` instead.
    /// The largest message or batch, as stored.
    ///
    /// The size is measured after compression.
    #[cbor(n(2))]
    MessageBytesMax, message_bytes_max: u32 = 1_048_588 => {
        format: Bounded(MESSAGE_BYTES_MAX_MIN, MESSAGE_BYTES_MAX_MAX),
        help: "maximum size of a record batch (default {default}, at most 67108864)",
    }
    // The broker enforces it; the state machine only stores it.
    /// When a write is acknowledged. Only `quorum-fsync` survives a power loss.
    #[cbor(n(3))]
    Durability, durability: Durability = Durability::QuorumFsync => {
        format: Keywords(&[
            ("quorum-fsync", Durability::QuorumFsync),
            ("quorum-memory", Durability::QuorumMemory),
            ("leader", Durability::Leader),
        ]),
        help: "quorum-fsync (default) | quorum-memory | leader",
    }
    /// The codec of stored batches; `producer` keeps the one that they arrive with.
    #[cbor(n(4))]
    Compression, compression: CompressionPolicy = CompressionPolicy::Producer => {
        format: Keywords(&[
            ("producer", CompressionPolicy::Producer),
            ("none", CompressionPolicy::Only(Compression::None)),
            ("gzip", CompressionPolicy::Only(Compression::Gzip)),
            ("snappy", CompressionPolicy::Only(Compression::Snappy)),
            ("lz4", CompressionPolicy::Only(Compression::Lz4)),
            ("zstd", CompressionPolicy::Only(Compression::Zstd)),
        ]),
        help: "producer (default: as sent) | none | gzip | snappy | lz4 | zstd",
    }
    /// Whether the producer or the broker sets timestamps.
    #[cbor(n(5))]
    TimestampType, timestamp_type: TimestampType = TimestampType::Create => {
        format: Keywords(&[
            ("create-time", TimestampType::Create),
            ("log-append-time", TimestampType::Append),
        ]),
        help: "create-time (default) | log-append-time",
    }
    /// `delete` applies the retention; `compact` keeps the newest record of each key.
    ///
    /// `none` keeps all records.
    #[cbor(n(6))]
    CleanupPolicy, cleanup_policy: CleanupPolicy = CleanupPolicy::Delete => {
        format: Keywords(&[
            ("delete", CleanupPolicy::Delete),
            ("compact", CleanupPolicy::Compact),
            ("compact,delete", CleanupPolicy::CompactAndDelete),
            ("none", CleanupPolicy::None),
        ]),
        help: "delete (default) | compact (keep the newest record per key) | compact,delete\n\
               | none (keep all records)",
    }
    // Below a minute, a briefly idle producer would lose its sequence state.
    /// How long the retries of an idle producer are recognized.
    #[cbor(n(7))]
    ProducerExpiryMs, producer_expiry_ms: i64 = 7 * DAY_MS => {
        format: Bounded(60_000, i64::MAX),
        help: "expire an idempotent producer after this idle time (default {default})",
    }
    // It has an upper bound, because each producer's last append time is kept in memory.
    /// The idempotent producers that a partition remembers.
    ///
    /// The oldest are evicted first.
    #[cbor(n(8))]
    ProducersMax, producers_max: u32 = 5_000 => {
        format: Bounded(1, 50_000),
        help: "idempotent producers whose state a partition keeps (default {default})",
    }
    /// How far a timestamp may be in the future.
    ///
    /// One timestamp far in the future would keep all later records from expiring.
    #[cbor(n(9))]
    TimestampAheadMsMax, timestamp_ahead_ms_max: i64 = 3_600_000 => {
        format: Bounded(UNLIMITED, i64::MAX),
        help: "how far a timestamp may be ahead of or behind the append time; -1: unlimited \
               (default: 1 hour ahead, unlimited behind)",
    }
    /// How far a timestamp may be in the past.
    #[cbor(n(10))]
    TimestampBehindMsMax, timestamp_behind_ms_max: i64 = UNLIMITED => {
        format: Bounded(UNLIMITED, i64::MAX),
    }
    /// How long a tombstone stays readable after compaction.
    ///
    /// A tombstone is a record with a null value. The time starts when compaction first passes it.
    #[cbor(n(11), with = "delete_retention", has_nil)]
    DeleteRetentionMs, delete_retention_ms: i64 = delete_retention::DEFAULT_MS => {
        format: Bounded(0, i64::MAX),
        level: FeatureLevel::COMPACTION,
        help: "keep tombstones (null values) this long (default {default}, 1 day)",
    }
    /// Newer records are not compacted.
    ///
    /// The time starts when a batch is appended.
    #[cbor(n(12), with = "crate::codec::unset", has_nil)]
    CompactionLagMsMin, compaction_lag_ms_min: i64 = 0 => {
        format: Bounded(0, i64::MAX),
        level: FeatureLevel::COMPACTION,
        help: "do not compact records newer than this (default {default})",
    }
    /// After this time, compaction ignores `dirty_ratio_min`.
    ///
    /// At least `compaction_lag_ms_min`.
    #[cbor(n(13), with = "crate::codec::unlimited", has_nil)]
    CompactionLagMsMax, compaction_lag_ms_max: i64 = UNLIMITED => {
        format: Bounded(UNLIMITED, i64::MAX),
        level: FeatureLevel::COMPACTION,
        help: "compact once an uncompacted record is this old; -1: unlimited (default)",
    }
    /// The uncompacted share, 0 to 1, at which compaction starts.
    #[cbor(n(14), with = "crate::codec::unset", has_nil)]
    DirtyRatioMin, dirty_ratio_min: Ratio = Ratio::default() => {
        format: Fraction,
        level: FeatureLevel::COMPACTION,
        help: "compact once this fraction of a partition is uncompacted (default {default})",
    }
    /// Accepts only appends of events. Fixed at creation.
    #[cbor(n(15), with = "crate::codec::unset", has_nil)]
    EventStore, event_store: bool = false => {
        format: BOOLEAN,
        level: FeatureLevel::EVENTS,
        help: "true: an event store, see `kontiki event`; only at creation (default {default})",
    }
    /// Indexes the newest record of each key. Needs compaction.
    #[cbor(n(16), with = "crate::codec::unset", has_nil)]
    Lookups, lookups: bool = false => {
        format: BOOLEAN,
        level: FeatureLevel::EVENTS,
        help: "true: index keys for `topic get` and `topic list-keys` (default {default})",
    }
    /// Compaction skips the newest records, as in Kafka.
    ///
    /// The Kafka configs `segment.ms` and `segment.bytes` limit them. The default is `true` for
    /// topics that Kafka clients create.
    #[cbor(n(18), with = "crate::codec::unset", has_nil)]
    CompactionSparesRecent, compaction_spares_recent: bool = false => {
        format: BOOLEAN,
        level: FeatureLevel::KAFKA_TOPIC_SETTINGS,
        help: "true: spare the newest records, like Kafka's active segment (default\n\
               {default}, but true for topics that Kafka clients create)",
    }
}

static SCHEMA_SUBJECT: Row<Settings, Overrides> = Row {
    level: FeatureLevel::SCHEMAS,
    help: "refuse values that do not match this subject, see `kontiki schema`",
    ..Row::<Settings, Overrides>::new(
        "schema_subject",
        "Values that do not match this subject are refused.",
        &Field::<Settings, Overrides, Option<String>, _> {
            format: Text,
            get: |settings| settings.schema_subject.clone(),
            set: |overrides, value| overrides.schema_subject = Some(value.unwrap_or_default()),
        },
    )
};

/// Sorts names by their number, which is their order in lists and errors.
const fn sorted<const N: usize>(mut names: [SettingName; N]) -> [SettingName; N] {
    let mut index = 1;
    while index < N {
        if index > 0 && names[index - 1] as u32 > names[index] as u32 {
            names.swap(index - 1, index);
            index -= 1;
        } else {
            index += 1;
        }
    }
    names
}
