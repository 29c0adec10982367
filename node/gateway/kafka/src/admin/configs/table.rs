//! Every topic config of Kafka 4.4, and its equivalent in Kontiki.

/// Type of a config value, as Kafka's `ConfigType` code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

impl ConfigType {
    /// Whether `value` is valid for this type.
    pub(super) fn accepts(self, value: &str) -> bool {
        match self {
            Self::Boolean => {
                value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false")
            }
            Self::Int => value.parse::<i32>().is_ok(),
            Self::Long => value.parse::<i64>().is_ok(),
            Self::Double => value.parse::<f64>().is_ok_and(f64::is_finite),
            Self::String | Self::List => true,
        }
    }
}

/// A Kafka config value and the equivalent Kontiki value.
type ValueMapping = (&'static str, &'static str);

/// The Kontiki equivalent of a Kafka config.
#[derive(Debug, Clone, Copy)]
pub(super) enum ConfigMapping {
    /// The name of a Kontiki topic setting, and the values that need translation. All other values,
    /// such as numbers, are the same in both systems.
    Native(&'static str, &'static [ValueMapping]),
    /// A fixed value, and the reason why no other value is supported.
    Fixed(&'static str, &'static str),
    /// A config that tunes a Kafka mechanism that Kontiki lacks. Any value is stored, and has no
    /// effect. Holds Kafka's default.
    Ignored(&'static str),
    /// A limit of Kafka's active segment. A positive value is stored, and bounds the recent records
    /// that compaction spares. Holds Kafka's default.
    Segment(&'static str),
    /// A limit without a setting. The produce path reads its stored value. Holds the default.
    Limit(&'static str),
    /// The number of replicas that must store a write before it is acknowledged.
    Quorum,
}

/// Definition of a topic config.
pub(super) struct ConfigDefinition {
    /// The Kafka config name.
    pub(super) name: &'static str,
    /// Name of the broker config that provides the default in Kafka; empty if there is none.
    pub(super) default: &'static str,
    pub(super) kind: ConfigType,
    pub(super) mapping: ConfigMapping,
    /// Documentation returned by `DescribeConfigs`.
    pub(super) documentation: &'static str,
}

const fn row(
    name: &'static str,
    default: &'static str,
    kind: ConfigType,
    mapping: ConfigMapping,
    documentation: &'static str,
) -> ConfigDefinition {
    ConfigDefinition { name, default, kind, mapping, documentation }
}

/// The Kontiki name of `cleanup.policy`, the only setting whose value is a list.
pub(super) const CLEANUP_POLICY: &str = "cleanup_policy";
/// The Kontiki value of an empty `cleanup.policy`.
pub(super) const NO_CLEANUP: &str = "none";

/// The Kontiki settings that give a topic a role that Kafka lacks. A copy of the topic must not get
/// them: Kafka would refuse their names, and an event store would refuse the copied records. They
/// are therefore described only while set, and as read-only, which tools such as MirrorMaker skip.
/// Only a request that names them changes them.
pub(super) const ROLE_SETTINGS: [&str; 3] = ["event_store", "lookups", "schema_subject"];

/// Kafka uses `Long.MAX_VALUE` for "unlimited".
pub(super) const NO_LIMIT: &str = "9223372036854775807";
const LIMITS: &[ValueMapping] = &[(NO_LIMIT, "-1")];
const COMPRESSIONS: &[ValueMapping] = &[
    ("producer", "producer"),
    ("uncompressed", "none"),
    ("gzip", "gzip"),
    ("snappy", "snappy"),
    ("lz4", "lz4"),
    ("zstd", "zstd"),
];
const TIMESTAMP_TYPES: &[ValueMapping] =
    &[("CreateTime", "create-time"), ("LogAppendTime", "log-append-time")];

const NO_SEGMENT_FILES: &str =
    "No effect: record batches are deleted individually, not by segment file.";
const RECENT_BYTES: &str =
    "The maximum size in bytes of the recent records that are not compacted.";
const RECENT_MS: &str =
    "The maximum age in milliseconds of the recent records that are not compacted.";
const NO_FLUSH: &str = "No effect: kontiki.durability determines when a write is acknowledged.";
const NO_COMPRESSION_LEVEL: &str = "No effect: nodes compress at a fixed level.";
const NO_TIERED_STORAGE: &str = "No effect: tiered storage is not supported.";
const UNTHROTTLED: &str = "No effect: a broker's throttled rate applies to all moving shards.";

use ConfigMapping::{Fixed, Ignored, Limit, Native, Quorum, Segment};
use ConfigType::{Boolean, Double, Int, List, Long, String};

/// All topic configs.
pub(super) const TOPIC: &[ConfigDefinition] = &[
    row(
        "cleanup.policy",
        "log.cleanup.policy",
        List,
        Native(CLEANUP_POLICY, &[("", NO_CLEANUP)]),
        "`delete` removes records by age and size; `compact` keeps the newest record of each key.",
    ),
    row(
        "compression.gzip.level",
        "compression.gzip.level",
        Int,
        Ignored("-1"),
        NO_COMPRESSION_LEVEL,
    ),
    row("compression.lz4.level", "compression.lz4.level", Int, Ignored("9"), NO_COMPRESSION_LEVEL),
    row(
        "compression.type",
        "compression.type",
        String,
        Native("compression", COMPRESSIONS),
        "The compression codec of stored record batches; `producer` keeps the producer's codec.",
    ),
    row(
        "compression.zstd.level",
        "compression.zstd.level",
        Int,
        Ignored("3"),
        NO_COMPRESSION_LEVEL,
    ),
    row(
        "delete.retention.ms",
        "log.cleaner.delete.retention.ms",
        Long,
        Native("delete_retention_ms", &[]),
        "The time in milliseconds for which a compacted topic retains tombstones.",
    ),
    row(
        "errors.deadletterqueue.group.enable",
        "",
        Boolean,
        Ignored("false"),
        "No effect: share groups are not supported.",
    ),
    row(
        "file.delete.delay.ms",
        "log.segment.delete.delay.ms",
        Long,
        Ignored("60000"),
        NO_SEGMENT_FILES,
    ),
    row("flush.messages", "log.flush.interval.messages", Long, Ignored(NO_LIMIT), NO_FLUSH),
    row("flush.ms", "log.flush.interval.ms", Long, Ignored(NO_LIMIT), NO_FLUSH),
    row("follower.replication.throttled.replicas", "", List, Ignored(""), UNTHROTTLED),
    row("index.interval.bytes", "log.index.interval.bytes", Int, Ignored("4096"), NO_SEGMENT_FILES),
    row("internal.segment.bytes", "", Int, Segment("1073741824"), RECENT_BYTES),
    row("leader.replication.throttled.replicas", "", List, Ignored(""), UNTHROTTLED),
    row(
        "local.retention.bytes",
        "log.local.retention.bytes",
        Long,
        Ignored("-2"),
        NO_TIERED_STORAGE,
    ),
    row("local.retention.ms", "log.local.retention.ms", Long, Ignored("-2"), NO_TIERED_STORAGE),
    row(
        "max.compaction.lag.ms",
        "log.cleaner.max.compaction.lag.ms",
        Long,
        Native("compaction_lag_ms_max", LIMITS),
        "The age in milliseconds of an uncompacted record at which compaction starts.",
    ),
    row(
        "max.decompressed.message.bytes",
        "max.decompressed.message.bytes",
        Int,
        Limit("2147483639"),
        "The maximum size of a record in a compressed batch of a Kafka producer, in bytes.",
    ),
    row(
        "max.message.bytes",
        "message.max.bytes",
        Int,
        Native("message_bytes_max", &[]),
        "The maximum size of a stored record batch, in bytes. No batch can exceed 64 MiB.",
    ),
    row(
        "message.timestamp.after.max.ms",
        "log.message.timestamp.after.max.ms",
        Long,
        Native("timestamp_ahead_ms_max", LIMITS),
        "The maximum time in milliseconds by which a timestamp may be later than the append time.",
    ),
    row(
        "message.timestamp.before.max.ms",
        "log.message.timestamp.before.max.ms",
        Long,
        Native("timestamp_behind_ms_max", LIMITS),
        "The maximum time in milliseconds by which a timestamp may be earlier than the append \
         time.",
    ),
    row(
        "message.timestamp.type",
        "log.message.timestamp.type",
        String,
        Native("timestamp_type", TIMESTAMP_TYPES),
        "Whether record timestamps are the create time or the log append time.",
    ),
    row(
        "min.cleanable.dirty.ratio",
        "log.cleaner.min.cleanable.ratio",
        Double,
        Native("dirty_ratio_min", &[]),
        "The uncompacted fraction of a partition at which compaction starts.",
    ),
    row(
        "min.compaction.lag.ms",
        "log.cleaner.min.compaction.lag.ms",
        Long,
        Native("compaction_lag_ms_min", &[]),
        "The minimum time in milliseconds for which a record remains uncompacted.",
    ),
    row(
        "min.insync.replicas",
        "min.insync.replicas",
        Int,
        Quorum,
        "The number of replicas that must store a write with acks=all before it is acknowledged; \
         at least a majority always does.",
    ),
    row("preallocate", "log.preallocate", Boolean, Ignored("false"), NO_SEGMENT_FILES),
    row(
        "remote.copy.lag.bytes",
        "log.remote.copy.lag.bytes",
        Long,
        Ignored("-1"),
        NO_TIERED_STORAGE,
    ),
    row("remote.copy.lag.ms", "log.remote.copy.lag.ms", Long, Ignored("0"), NO_TIERED_STORAGE),
    row("remote.log.copy.disable", "", Boolean, Ignored("false"), NO_TIERED_STORAGE),
    row("remote.log.delete.on.disable", "", Boolean, Ignored("false"), NO_TIERED_STORAGE),
    row(
        "remote.storage.enable",
        "",
        Boolean,
        Fixed("false", "tiered storage is not available"),
        "",
    ),
    row(
        "retention.bytes",
        "log.retention.bytes",
        Long,
        Native("retention_bytes", &[]),
        "The maximum size of a partition in bytes before its oldest records are deleted; -1: \
         unlimited.",
    ),
    row(
        "retention.ms",
        "log.retention.ms",
        Long,
        Native("retention_ms", &[]),
        "The maximum age of a record in milliseconds before it is deleted; -1: unlimited.",
    ),
    row("segment.bytes", "log.segment.bytes", Int, Segment("1073741824"), RECENT_BYTES),
    row(
        "segment.index.bytes",
        "log.index.size.max.bytes",
        Int,
        Ignored("10485760"),
        NO_SEGMENT_FILES,
    ),
    row("segment.jitter.ms", "log.roll.jitter.ms", Long, Ignored("0"), NO_SEGMENT_FILES),
    row("segment.ms", "log.roll.ms", Long, Segment("604800000"), RECENT_MS),
    row(
        "unclean.leader.election.enable",
        "unclean.leader.election.enable",
        Boolean,
        Ignored("false"),
        "No effect: a replica that may lack acknowledged records is never elected leader.",
    ),
    row(
        "kontiki.durability",
        "",
        String,
        Native("durability", &[]),
        "The durability required to acknowledge a write: quorum-fsync, quorum-memory or leader.",
    ),
    row(
        "kontiki.producer_expiry_ms",
        "",
        Long,
        Native("producer_expiry_ms", &[]),
        "The time in milliseconds for which the sequence numbers of an idle producer are retained.",
    ),
    row(
        "kontiki.producers_max",
        "",
        Int,
        Native("producers_max", &[]),
        "The maximum number of producers whose sequence numbers a partition retains.",
    ),
    row(
        "kontiki.event_store",
        "",
        Boolean,
        Native("event_store", &[]),
        "Whether the topic is an event store, which refuses producers. Fixed at creation.",
    ),
    row(
        "kontiki.lookups",
        "",
        Boolean,
        Native("lookups", &[]),
        "Whether the newest record of each key can be read over gRPC. Requires compaction.",
    ),
    row(
        "kontiki.schema_subject",
        "",
        String,
        Native("schema_subject", &[]),
        "The subject of the schema registry that record values must match.",
    ),
];

/// Translates the value of a Kontiki setting into the value of its Kafka config.
pub(super) fn kafka_value(value_map: &[ValueMapping], native_value: &str) -> std::string::String {
    let word = value_map.iter().find(|(_, word)| *word == native_value);
    word.map_or(native_value, |(word, _)| *word).to_owned()
}

/// Whether the synonyms of a topic config omit its default. In Kafka, they do if it has no broker
/// config, or one that is null by default.
pub(super) fn omits_default_synonym(name: &str) -> bool {
    matches!(name, "flush.ms" | "retention.ms" | "segment.jitter.ms" | "segment.ms")
        || !name.starts_with("kontiki.") && find(name).is_some_and(|row| row.default.is_empty())
}

/// Looks up a topic config by its Kafka name.
pub(super) fn find(name: &str) -> Option<&'static ConfigDefinition> {
    TOPIC.iter().find(|row| row.name == name)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use kontiki_broker::topics::settings;

    use super::*;

    #[test]
    fn every_topic_setting_maps_to_exactly_one_config() {
        let known = settings::resolve(&BTreeMap::new()).expect("the defaults are valid");
        let mut known: BTreeSet<&str> = known.iter().map(|one| one.name).collect();
        // Every topic of a Kafka client has it, so tools would report a config that nobody set.
        assert!(known.remove("compaction_spares_recent"));
        let own = TOPIC.iter().filter_map(|row| match row.mapping {
            Native(name, _) => Some(name),
            Fixed(..) | Ignored(_) | Segment(_) | Limit(_) | Quorum => None,
        });
        let own: Vec<&str> = own.collect();
        assert_eq!(own.iter().copied().collect::<BTreeSet<_>>(), known);
        assert_eq!(own.len(), known.len());
        let names: BTreeSet<&str> = TOPIC.iter().map(|row| row.name).collect();
        assert_eq!(names.len(), TOPIC.len());
    }

    #[test]
    fn reported_values_are_valid_for_their_types() {
        for row in TOPIC {
            if let Fixed(value, _) | Ignored(value) | Segment(value) | Limit(value) = row.mapping {
                assert!(row.kind.accepts(value), "{}", row.name);
            }
        }
    }
}
