//! The rules in which Kafka's produce requests differ from the native ones.

use kontiki_base::options::ProduceOptions;
use kontiki_base::{Code, Error, Kind, batch};
use kontiki_records::{BatchHeader, Compression, Limits, RecordRef};
use kontiki_state::rejection::{Policy, Rejection};
use kontiki_state::settings::{MESSAGE_BYTES_MAX_MIN, Settings};
use kontiki_storage::id::TopicId;

use crate::Log;

/// The decompressed size that a Kafka batch may have in any topic. Kafka limits only the compressed
/// size; this is the most that the clients and gateways of other protocols decode by default.
const KAFKA_DECOMPRESSED_BYTES: u32 = 64 << 20;

/// The rules that apply to a produce request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Semantics {
    /// The rules of the gRPC API.
    Native,
    /// Timestamp limits apply to each record and have their own error code, and a batch may
    /// decompress to a larger size.
    Kafka,
    /// Like `Kafka`, and a partition that has no state for a batch's producer accepts any sequence.
    /// The caller must know that the producer has no earlier unacknowledged batch.
    KafkaResuming,
}

/// Whether an idempotent producer can continue in a partition that has no state for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resumption {
    /// The partition has had one leader, so clients have sent all its batches to one node.
    SameLeader,
    /// An earlier batch may have been sent to another leader.
    LeaderChanged,
}

impl Semantics {
    /// Returns the batch limits for a topic with these settings.
    pub(super) fn limits(self, options: &ProduceOptions, settings: &Settings) -> Limits {
        let mut limits = batch::limits(options, settings);
        if self != Self::Native {
            let allowed = KAFKA_DECOMPRESSED_BYTES.min(options.decompressed_bytes_max);
            limits.decompressed_bytes_max = limits.decompressed_bytes_max.max(allowed);
        }
        limits
    }

    /// Converts the rejection of an append.
    pub(super) fn error(self, rejection: Rejection) -> Error {
        let is_timestamp = matches!(
            rejection,
            Rejection::PolicyViolation {
                policy: Policy::TimestampAhead { .. } | Policy::TimestampBehind { .. },
                ..
            }
        );
        let mut error = Error::from(rejection);
        if is_timestamp && self != Self::Native {
            error.code = Code::INVALID_TIMESTAMP;
        }
        error
    }
}

/// The limits of a topic's Kafka configs that its settings cannot express.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct KafkaLimits {
    /// `max.message.bytes`, if it is below the range of `message_bytes_max`.
    batch_bytes_max: Option<usize>,
    /// `max.decompressed.message.bytes`.
    record_bytes_max: Option<usize>,
    /// `min.insync.replicas`; 0 if it is not set.
    pub(super) in_sync_min: u32,
}

impl KafkaLimits {
    /// Checks the size of a batch as it was sent. Returns the limits for its records.
    pub(super) fn check_batch(self, batch: &[u8]) -> Result<Self, Error> {
        if let Some(limit) = self.batch_bytes_max.filter(|limit| batch.len() > *limit) {
            let detail = format!(
                "record batch of {} bytes exceeds the topic's limit of {limit} bytes \
                 (max.message.bytes): send smaller batches, or raise the limit",
                batch.len()
            );
            return Err(Error::new(Kind::Invalid, Code::BATCH_TOO_LARGE, detail));
        }
        let is_compressed =
            || BatchHeader::peek(batch).is_ok_and(|it| it.compression != Compression::None);
        Ok(Self { record_bytes_max: self.record_bytes_max.filter(|_| is_compressed()), ..self })
    }

    /// Checks the total size of a record's key, value and headers.
    #[inline]
    pub(super) fn check_record(&self, record: &RecordRef<'_>) -> Result<(), Error> {
        let Some(limit) = self.record_bytes_max else { return Ok(()) };
        let headers = record.headers.iter().flat_map(|(name, value)| [Some(name), value]);
        let bytes: usize =
            headers.chain([record.key, record.value]).flatten().map(<[u8]>::len).sum();
        if bytes <= limit {
            return Ok(());
        }
        let detail = format!(
            "record of {bytes} bytes exceeds the topic's limit of {limit} bytes \
             (max.decompressed.message.bytes): send smaller records, or raise the limit"
        );
        Err(Error::new(Kind::Invalid, Code::INVALID_BATCH, detail))
    }
}

impl Log {
    /// Returns the additional limits for Kafka producers of a topic.
    pub(super) fn kafka_limits(&self, topic: TopicId) -> KafkaLimits {
        let limits = self.node.catalog.read(|catalog| {
            let overrides = &catalog.topic(topic)?.overrides;
            let given = |name: &str| -> Option<usize> {
                overrides.kafka_configs.get(name)?.as_ref()?.parse().ok()
            };
            // Otherwise the setting is exact, or was changed over another protocol since.
            let is_lowest =
                overrides.message_bytes_max.map(i64::from) == Some(MESSAGE_BYTES_MAX_MIN);
            Some(KafkaLimits {
                batch_bytes_max: given("max.message.bytes").filter(|_| is_lowest),
                record_bytes_max: given("max.decompressed.message.bytes"),
                in_sync_min: given("min.insync.replicas")
                    .map_or(0, |count| u32::try_from(count).unwrap_or(u32::MAX)),
            })
        });
        limits.unwrap_or_default()
    }

    /// Returns whether a partition can accept [`Semantics::KafkaResuming`] batches. If this node
    /// does not know the partition's history, it reports a leader change.
    pub fn resumption(&self, topic: &str, partition: u32) -> Resumption {
        match self.has_had_one_leader(topic, partition) {
            Some(true) => Resumption::SameLeader,
            Some(false) | None => Resumption::LeaderChanged,
        }
    }

    fn has_had_one_leader(&self, topic: &str, partition: u32) -> Option<bool> {
        let node = &self.node;
        let location = node.catalog.locate(topic, partition).ok()?;
        let created_ms =
            node.catalog.read(|catalog| catalog.topic(location.topic).map(|it| it.created_ms))?;
        if node.catalog.read(|catalog| catalog.epoch_base(location.partition)) > 0 {
            return Some(false);
        }
        let replica = node.raft.shard(location.shard)?;
        let term_age_ms = i64::try_from(replica.term_age()?.as_millis()).ok()?;
        let term_start_ms = node.time_ms().saturating_sub(term_age_ms);
        Some(replica.role().term == 1 || term_start_ms <= created_ms)
    }
}
