//! Every topic config of Kafka 4.1, and its equivalent in Kontiki.

/// Type of a config value, as Kafka's `ConfigType` code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Type {
    Boolean = 1,
    String = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

impl Type {
    /// Whether `value` is valid for this type.
    pub(super) fn fits(self, value: &str) -> bool {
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
type Word = (&'static str, &'static str);

/// The Kontiki equivalent of a Kafka config.
#[derive(Debug, Clone, Copy)]
pub(super) enum Meaning {
    /// The name of a Kontiki topic setting, and the values that need translation. All other values,
    /// such as numbers, are the same in both systems.
    Own(&'static str, &'static [Word]),
    /// A fixed value, and the reason why no other value is supported.
    Always(&'static str, &'static str),
    /// A config that tunes a Kafka mechanism that Kontiki lacks. Any value is accepted and ignored.
    /// Holds Kafka's default, which is the value reported.
    Tunes(&'static str),
    /// The number of replicas that must store a write before it is acknowledged.
    Quorum,
}

/// Definition of a topic config.
pub(super) struct Row {
    /// The Kafka config name.
    pub(super) name: &'static str,
    /// Name of the broker config that provides the default in Kafka; empty if there is none.
    pub(super) default: &'static str,
    pub(super) kind: Type,
    pub(super) meaning: Meaning,
    /// Documentation returned by `DescribeConfigs`.
    pub(super) about: &'static str,
}

const fn row(
    name: &'static str,
    default: &'static str,
    kind: Type,
    meaning: Meaning,
    about: &'static str,
) -> Row {
    Row { name, default, kind, meaning, about }
}

/// Kafka uses `Long.MAX_VALUE` for "unlimited".
const NO_LIMIT: &str = "9223372036854775807";
const LIMITS: &[Word] = &[(NO_LIMIT, "-1")];
const POLICIES: &[Word] = &[("delete", "delete")];
const COMPRESSIONS: &[Word] = &[
    ("producer", "producer"),
    ("uncompressed", "none"),
    ("gzip", "gzip"),
    ("snappy", "snappy"),
    ("lz4", "lz4"),
    ("zstd", "zstd"),
];
const CLOCKS: &[Word] = &[("CreateTime", "create-time"), ("LogAppendTime", "log-append-time")];

const FILES: &str = "No effect: record batches are deleted individually, not by segment file.";
const SYNC: &str = "No effect: kontiki.durability determines when a write is acknowledged.";
const LEVEL: &str = "No effect: only producers compress records.";
const COMPACTS: &str = "No effect: topics are not compacted.";
const TIERS: &str = "No effect: tiered storage is not supported.";
const UNTHROTTLED: &str = "replication is not throttled per topic";

use Meaning::{Always, Own, Quorum, Tunes};
use Type::{Boolean, Double, Int, List, Long, String};

/// All topic configs.
pub(super) const TOPIC: &[Row] = &[
    row(
        "cleanup.policy",
        "log.cleanup.policy",
        List,
        Own("cleanup_policy", POLICIES),
        "Records are deleted by age and size. Compaction is not supported.",
    ),
    row("compression.gzip.level", "compression.gzip.level", Int, Tunes("-1"), LEVEL),
    row("compression.lz4.level", "compression.lz4.level", Int, Tunes("9"), LEVEL),
    row(
        "compression.type",
        "compression.type",
        String,
        Own("compression", COMPRESSIONS),
        "The compression codec that record batches must use; `producer` accepts any codec.",
    ),
    row("compression.zstd.level", "compression.zstd.level", Int, Tunes("3"), LEVEL),
    row(
        "delete.retention.ms",
        "log.cleaner.delete.retention.ms",
        Long,
        Tunes("86400000"),
        COMPACTS,
    ),
    row("file.delete.delay.ms", "log.segment.delete.delay.ms", Long, Tunes("60000"), FILES),
    row("flush.messages", "log.flush.interval.messages", Long, Tunes(NO_LIMIT), SYNC),
    row("flush.ms", "log.flush.interval.ms", Long, Tunes(NO_LIMIT), SYNC),
    row("follower.replication.throttled.replicas", "", List, Always("", UNTHROTTLED), ""),
    row("index.interval.bytes", "log.index.interval.bytes", Int, Tunes("4096"), FILES),
    row("leader.replication.throttled.replicas", "", List, Always("", UNTHROTTLED), ""),
    row("local.retention.bytes", "log.local.retention.bytes", Long, Tunes("-2"), TIERS),
    row("local.retention.ms", "log.local.retention.ms", Long, Tunes("-2"), TIERS),
    row(
        "max.compaction.lag.ms",
        "log.cleaner.max.compaction.lag.ms",
        Long,
        Tunes(NO_LIMIT),
        COMPACTS,
    ),
    row(
        "max.message.bytes",
        "message.max.bytes",
        Int,
        Own("message_bytes_max", &[]),
        "The maximum size of a stored record batch, in bytes.",
    ),
    row(
        "message.timestamp.after.max.ms",
        "log.message.timestamp.after.max.ms",
        Long,
        Own("timestamp_ahead_ms_max", LIMITS),
        "The maximum time in milliseconds by which a timestamp may be later than the append time.",
    ),
    row(
        "message.timestamp.before.max.ms",
        "log.message.timestamp.before.max.ms",
        Long,
        Own("timestamp_behind_ms_max", LIMITS),
        "The maximum time in milliseconds by which a timestamp may be earlier than the append \
         time.",
    ),
    row(
        "message.timestamp.type",
        "log.message.timestamp.type",
        String,
        Own("timestamp_type", CLOCKS),
        "Whether record timestamps are the create time or the log append time.",
    ),
    row(
        "min.cleanable.dirty.ratio",
        "log.cleaner.min.cleanable.ratio",
        Double,
        Tunes("0.5"),
        COMPACTS,
    ),
    row("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", Long, Tunes("0"), COMPACTS),
    row(
        "min.insync.replicas",
        "min.insync.replicas",
        Int,
        Quorum,
        "The number of replicas that must store a write before it is acknowledged: always a \
         majority.",
    ),
    row("preallocate", "log.preallocate", Boolean, Tunes("false"), FILES),
    row("remote.log.copy.disable", "", Boolean, Tunes("false"), TIERS),
    row("remote.log.delete.on.disable", "", Boolean, Tunes("false"), TIERS),
    row(
        "remote.storage.enable",
        "",
        Boolean,
        Always("false", "tiered storage is not available"),
        "",
    ),
    row(
        "retention.bytes",
        "log.retention.bytes",
        Long,
        Own("retention_bytes", &[]),
        "The maximum size of a partition in bytes before its oldest records are deleted; -1: \
         unlimited.",
    ),
    row(
        "retention.ms",
        "log.retention.ms",
        Long,
        Own("retention_ms", &[]),
        "The maximum age of a record in milliseconds before it is deleted; -1: unlimited.",
    ),
    row("segment.bytes", "log.segment.bytes", Int, Tunes("1073741824"), FILES),
    row("segment.index.bytes", "log.index.size.max.bytes", Int, Tunes("10485760"), FILES),
    row("segment.jitter.ms", "log.roll.jitter.ms", Long, Tunes("0"), FILES),
    row("segment.ms", "log.roll.ms", Long, Tunes("604800000"), FILES),
    row(
        "unclean.leader.election.enable",
        "unclean.leader.election.enable",
        Boolean,
        Always("false", "a replica that may lack acknowledged records is never elected leader"),
        "",
    ),
    row(
        "kontiki.durability",
        "",
        String,
        Own("durability", &[]),
        "The durability required to acknowledge a write: quorum-fsync, quorum-memory or leader.",
    ),
    row(
        "kontiki.producer_expiry_ms",
        "",
        Long,
        Own("producer_expiry_ms", &[]),
        "The time in milliseconds for which the sequence numbers of an idle producer are retained.",
    ),
    row(
        "kontiki.producers_max",
        "",
        Int,
        Own("producers_max", &[]),
        "The maximum number of producers whose sequence numbers a partition retains.",
    ),
];

/// Looks up a topic config by its Kafka name.
pub(super) fn find(name: &str) -> Option<&'static Row> {
    TOPIC.iter().find(|row| row.name == name)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use kontiki_broker::topics::settings;

    use super::*;

    #[test]
    fn every_setting_of_topics_has_one_name_here() {
        let known = settings::with(&BTreeMap::new()).expect("the defaults are valid");
        let known: BTreeSet<&str> = known.iter().map(|one| one.name).collect();
        let own = TOPIC.iter().filter_map(|row| match row.meaning {
            Own(name, _) => Some(name),
            Always(..) | Tunes(_) | Quorum => None,
        });
        let own: Vec<&str> = own.collect();
        assert_eq!(own.iter().copied().collect::<BTreeSet<_>>(), known);
        assert_eq!(own.len(), known.len());
        let names: BTreeSet<&str> = TOPIC.iter().map(|row| row.name).collect();
        assert_eq!(names.len(), TOPIC.len());
    }

    #[test]
    fn what_is_shown_fits_its_type() {
        for row in TOPIC {
            if let Always(value, _) | Tunes(value) = row.meaning {
                assert!(row.kind.fits(value), "{}", row.name);
            }
        }
    }
}
