//! Topic settings, with their units, defaults and bounds.
//!
//! A topic stores only the values that were set explicitly ([`Overrides`]). Its partitions store
//! the complete [`Settings`], so a new default in a later release does not by itself affect them.

mod bounds;
mod choices;
mod default_retention;
mod delete_retention;
pub(crate) mod format;
mod quantity;
mod ratio;
pub(crate) mod row;

use std::collections::BTreeMap;

use minicbor::{Decode, Encode};

pub use self::bounds::{MESSAGE_BYTES_MAX_MAX, MESSAGE_BYTES_MAX_MIN, TRANSFER_BYTES_MAX};
pub use self::choices::{
    CleanupPolicy, Compression, CompressionPolicy, Durability, SettingName, TimestampType,
};
pub use self::default_retention::DEFAULT_RETENTION_CONFIG;
pub use self::format::{
    Range, Values, parse_integer, parse_share, parse_thousandths, show_thousandths,
};
pub use self::quantity::Unit;
pub use self::ratio::Ratio;
pub use self::row::{Description, Row};
use crate::grace::Grace;
use crate::level::FeatureLevel;
use crate::rejection::Rejection;

/// The value that disables a limit, in settings that allow it.
pub const UNLIMITED: i64 = -1;

/// The name of the default event store.
pub const DEFAULT_EVENT_STORE: &str = "_events";

/// Topic configs as a Kafka client gave them, by their Kafka names. In a change, `None` removes an
/// entry.
pub type KafkaConfigs = BTreeMap<String, Option<String>>;

/// Maximum number of [`KafkaConfigs`] of a topic.
const KAFKA_CONFIGS_MAX: usize = 64;

/// Returns the maximum size of the name and value of one of the [`KafkaConfigs`] together, in
/// bytes. Only the two lists of throttled replicas have long values.
pub fn kafka_config_bytes_max(name: &str, level: FeatureLevel) -> usize {
    let is_list = name.ends_with(".throttled.replicas");
    if is_list && level >= FeatureLevel::KAFKA_TOPIC_SETTINGS { 4_096 } else { 128 }
}

/// The effective settings of a topic and its partitions.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Settings {
    /// Batches whose newest record is older than this are removed; milliseconds, -1 = never.
    #[n(0)]
    pub retention_ms: i64,
    /// The oldest batches are removed while at least this many bytes remain; -1 = never.
    #[n(1)]
    pub retention_bytes: i64,
    /// Maximum size of an appended record batch, in bytes as stored (compressed). Batches moved
    /// between queues are limited by [`TRANSFER_BYTES_MAX`] instead.
    #[n(2)]
    pub message_bytes_max: u32,
    /// The condition for acknowledging a write. Enforced by the broker; the state machine only
    /// stores it.
    #[n(3)]
    pub durability: Durability,
    /// The compression codec that stored batches must use.
    #[n(4)]
    pub compression: CompressionPolicy,
    /// The source of record timestamps.
    #[n(5)]
    pub timestamp_type: TimestampType,
    /// The policy for removing old records.
    #[n(6)]
    pub cleanup_policy: CleanupPolicy,
    /// Retention of an idle producer's sequence state, in milliseconds.
    #[n(7)]
    pub producer_expiry_ms: i64,
    /// Maximum number of producer sequence states per partition; the oldest are evicted first.
    #[n(8)]
    pub producers_max: u32,
    /// Maximum time by which a record's timestamp may be ahead of the append time, in milliseconds;
    /// -1 = unlimited. One timestamp far in the future would keep all later records from expiring.
    #[n(9)]
    pub timestamp_ahead_ms_max: i64,
    /// Maximum time by which a record's timestamp may be behind the append time, in milliseconds;
    /// -1 = unlimited.
    #[n(10)]
    pub timestamp_behind_ms_max: i64,
    /// Minimum time for which a tombstone (a record with a null value) stays readable after
    /// compaction first passed it, in milliseconds.
    #[cbor(n(11), with = "delete_retention", has_nil)]
    pub delete_retention_ms: i64,
    /// Minimum time between appending a batch and compacting it, in milliseconds.
    #[cbor(n(12), with = "crate::codec::unset", has_nil)]
    pub compaction_lag_ms_min: i64,
    /// Time after an append at which compaction starts even below `dirty_ratio_min`, in
    /// milliseconds; -1 = unlimited.
    #[cbor(n(13), with = "crate::codec::unlimited", has_nil)]
    pub compaction_lag_ms_max: i64,
    /// Compaction starts when this fraction of a partition's bytes has not been compacted yet.
    #[cbor(n(14), with = "crate::codec::unset", has_nil)]
    pub dirty_ratio_min: Ratio,
    /// Whether the topic is an event store, which accepts only appends of events. It never changes.
    #[cbor(n(15), with = "crate::codec::unset", has_nil)]
    pub event_store: bool,
    /// Whether the newest record of each key is indexed. Requires a policy that compacts.
    #[cbor(n(16), with = "crate::codec::unset", has_nil)]
    pub lookups: bool,
    /// The subject of the schema registry that values must match. Enforced by the node that
    /// receives a write. A queue has it in its queue settings instead.
    #[n(17)]
    pub schema_subject: Option<String>,
    /// Whether compaction spares the newest records, like Kafka's active segment. The leader takes
    /// their limits from the [`KafkaConfigs`] `segment.ms` and `segment.bytes`.
    #[cbor(n(18), with = "crate::codec::unset", has_nil)]
    pub compaction_spares_recent: bool,
    /// Whether the topic is a [mirror](Overrides::mirror) that is not promoted. It then gets
    /// records only from its source, and removes them only when the source does.
    #[cbor(n(19), with = "crate::codec::unset", has_nil)]
    pub is_mirror: bool,
    /// The grace period of the last restore or promotion, which may have passed.
    #[n(20)]
    pub grace: Option<Grace>,
}

/// The origin of a topic that was created as a copy of another system's topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct MirrorOf {
    /// Identifies the source's cluster and topic. Empty if `kontiki recover` has lost it.
    #[n(0)]
    pub source: String,
    /// Whether the topic has become an ordinary one. That is final.
    #[n(1)]
    pub is_promoted: bool,
    /// Set by a promotion, from feature level 10.
    #[n(2)]
    pub cutover: Option<Box<Cutover>>,
}

/// The state of a source when its mirror was promoted, with which a link detects later records.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Cutover {
    /// The end offset of each partition.
    #[n(0)]
    pub ends: Vec<u64>,
    /// Identifies the link that promoted the mirror.
    #[n(1)]
    pub link: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            retention_ms: 7 * 24 * 3_600_000,
            retention_bytes: UNLIMITED,
            message_bytes_max: 1_048_588,
            durability: Durability::QuorumFsync,
            compression: CompressionPolicy::Producer,
            timestamp_type: TimestampType::Create,
            cleanup_policy: CleanupPolicy::Delete,
            producer_expiry_ms: 7 * 24 * 3_600_000,
            producers_max: 5_000,
            timestamp_ahead_ms_max: 3_600_000,
            timestamp_behind_ms_max: UNLIMITED,
            delete_retention_ms: delete_retention::DEFAULT_MS,
            compaction_lag_ms_min: 0,
            compaction_lag_ms_max: UNLIMITED,
            dirty_ratio_min: Ratio::default(),
            event_store: false,
            lookups: false,
            schema_subject: None,
            compaction_spares_recent: false,
            is_mirror: false,
            grace: None,
        }
    }
}

impl Settings {
    /// Whether compaction runs. A mirror keeps every record that its source may still have.
    pub fn is_compacted(&self) -> bool {
        self.cleanup_policy.compacts() && !self.is_mirror
    }

    /// Whether no retention is set, although setting one would delete records.
    pub fn lacks_retention(&self) -> bool {
        self.cleanup_policy.deletes()
            && !self.event_store
            && !self.is_mirror
            && self.retention_ms == UNLIMITED
            && self.retention_bytes == UNLIMITED
    }

    /// Checks every setting against its bounds.
    ///
    /// # Errors
    /// [`Rejection::InvalidSetting`] for the first setting out of range, or
    /// [`Rejection::InvalidArgument`] if two settings contradict each other.
    pub fn validate(&self) -> Result<(), Rejection> {
        bounds::validate(self)
    }
}

/// The explicitly set settings of a topic; `None` means the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Overrides {
    /// See [`Settings::retention_ms`].
    #[n(0)]
    pub retention_ms: Option<i64>,
    /// See [`Settings::retention_bytes`].
    #[n(1)]
    pub retention_bytes: Option<i64>,
    /// See [`Settings::message_bytes_max`].
    #[n(2)]
    pub message_bytes_max: Option<u32>,
    /// See [`Settings::durability`].
    #[n(3)]
    pub durability: Option<Durability>,
    /// See [`Settings::compression`].
    #[n(4)]
    pub compression: Option<CompressionPolicy>,
    /// See [`Settings::timestamp_type`].
    #[n(5)]
    pub timestamp_type: Option<TimestampType>,
    /// See [`Settings::cleanup_policy`].
    #[n(6)]
    pub cleanup_policy: Option<CleanupPolicy>,
    /// See [`Settings::producer_expiry_ms`].
    #[n(7)]
    pub producer_expiry_ms: Option<i64>,
    /// See [`Settings::producers_max`].
    #[n(8)]
    pub producers_max: Option<u32>,
    /// See [`Settings::timestamp_ahead_ms_max`].
    #[n(9)]
    pub timestamp_ahead_ms_max: Option<i64>,
    /// See [`Settings::timestamp_behind_ms_max`].
    #[n(10)]
    pub timestamp_behind_ms_max: Option<i64>,
    /// See [`Settings::delete_retention_ms`].
    #[n(11)]
    pub delete_retention_ms: Option<i64>,
    /// See [`Settings::compaction_lag_ms_min`].
    #[n(12)]
    pub compaction_lag_ms_min: Option<i64>,
    /// See [`Settings::compaction_lag_ms_max`].
    #[n(13)]
    pub compaction_lag_ms_max: Option<i64>,
    /// See [`Settings::dirty_ratio_min`].
    #[n(14)]
    pub dirty_ratio_min: Option<Ratio>,
    /// See [`Settings::event_store`].
    #[n(15)]
    pub event_store: Option<bool>,
    /// See [`Settings::lookups`].
    #[n(16)]
    pub lookups: Option<bool>,
    /// See [`Settings::schema_subject`]. An empty name means no subject.
    #[n(17)]
    pub schema_subject: Option<String>,
    /// See [`Settings::compaction_spares_recent`].
    #[n(18)]
    pub compaction_spares_recent: Option<bool>,
    /// The configs that the settings above cannot reproduce: those without an equivalent, and those
    /// in another spelling. They are shown to Kafka clients. The size limits among them apply to
    /// Kafka producers, and the segment limits to compaction. [`DEFAULT_RETENTION_CONFIG`] is set
    /// only at creation, and is not shown.
    #[cbor(n(22), with = "crate::codec::unset", has_nil)]
    pub kafka_configs: KafkaConfigs,
    /// Set only at creation. It has no [`SettingName`], so no change of settings can reset it.
    #[n(23)]
    pub mirror: Option<MirrorOf>,
    /// See [`Settings::grace`]. Like `mirror`, it has no [`SettingName`].
    #[n(24)]
    pub grace: Option<Grace>,
}

/// Passes the list of all settings that are `Copy` to the macro `$apply`, so that the list exists
/// in only one place.
macro_rules! each_setting {
    ($apply:ident) => {
        $apply!(
            (retention_ms, RetentionMs),
            (retention_bytes, RetentionBytes),
            (message_bytes_max, MessageBytesMax),
            (durability, Durability),
            (compression, Compression),
            (timestamp_type, TimestampType),
            (cleanup_policy, CleanupPolicy),
            (producer_expiry_ms, ProducerExpiryMs),
            (producers_max, ProducersMax),
            (timestamp_ahead_ms_max, TimestampAheadMsMax),
            (timestamp_behind_ms_max, TimestampBehindMsMax),
            (delete_retention_ms, DeleteRetentionMs),
            (compaction_lag_ms_min, CompactionLagMsMin),
            (compaction_lag_ms_max, CompactionLagMsMax),
            (dirty_ratio_min, DirtyRatioMin),
            (event_store, EventStore),
            (lookups, Lookups),
            (compaction_spares_recent, CompactionSparesRecent)
        )
    };
}

impl Overrides {
    /// Returns the effective settings: the overrides, with defaults for the rest. An event store's
    /// default retention is unlimited.
    pub fn effective(&self) -> Settings {
        let mut defaults = Settings::default();
        if self.event_store == Some(true) {
            defaults.retention_ms = UNLIMITED;
        }
        let schema_subject = self.schema_subject.clone().filter(|name| !name.is_empty());
        let is_mirror = self.mirror.as_ref().is_some_and(|mirror| !mirror.is_promoted);
        macro_rules! build {
            ($(($field:ident, $name:ident)),+) => {
                Settings {
                    $($field: self.$field.unwrap_or(defaults.$field),)+
                    schema_subject,
                    is_mirror,
                    grace: self.grace,
                }
            };
        }
        each_setting!(build)
    }

    /// Returns the fewest overrides whose [`effective`](Self::effective) settings are `settings`.
    pub fn for_settings(settings: &Settings) -> Self {
        let mut overrides = Self {
            event_store: settings.event_store.then_some(true),
            schema_subject: settings.schema_subject.clone(),
            mirror: settings.is_mirror.then(MirrorOf::default),
            grace: settings.grace,
            ..Self::default()
        };
        let defaults = overrides.effective();
        macro_rules! differences {
            ($(($field:ident, $name:ident)),+) => {
                $(if settings.$field != defaults.$field {
                    overrides.$field = Some(settings.$field);
                })+
            };
        }
        each_setting!(differences);
        overrides
    }

    /// Overwrites each setting for which `set` has a value, and keeps the others. A mirror can only
    /// be promoted.
    pub fn set(&mut self, set: &Overrides) {
        macro_rules! merge {
            ($(($field:ident, $name:ident)),+) => {
                $(if set.$field.is_some() { self.$field = set.$field; })+
            };
        }
        each_setting!(merge);
        if set.schema_subject.is_some() {
            self.schema_subject.clone_from(&set.schema_subject);
        }
        if let (Some(mirror), Some(changed)) = (&mut self.mirror, &set.mirror) {
            if changed.is_promoted && !mirror.is_promoted {
                self.grace = set.grace;
            }
            mirror.is_promoted |= changed.is_promoted;
            mirror.cutover = changed.cutover.clone().or(mirror.cutover.take());
        }
        self.kafka_configs.extend(set.kafka_configs.clone());
        self.kafka_configs.retain(|_, value| value.is_some());
    }

    /// Resets the setting `name` to its default.
    pub fn reset(&mut self, name: SettingName) {
        macro_rules! clear {
            ($(($field:ident, $name:ident)),+) => {
                match name {
                    $(SettingName::$name => self.$field = None,)+
                    SettingName::SchemaSubject => self.schema_subject = None,
                }
            };
        }
        each_setting!(clear);
    }

    /// Whether the setting `name` is explicitly set.
    pub fn is_set(&self, name: SettingName) -> bool {
        macro_rules! is_set {
            ($(($field:ident, $name:ident)),+) => {
                match name {
                    $(SettingName::$name => self.$field.is_some(),)+
                    SettingName::SchemaSubject => self.schema_subject.is_some(),
                }
            };
        }
        each_setting!(is_set)
    }

    /// Checks the number and size of the Kafka configs, which every node keeps in memory.
    ///
    /// # Errors
    /// [`Rejection::InvalidArgument`] if a limit is exceeded.
    pub fn check_kafka_configs(&self, level: FeatureLevel) -> Result<(), Rejection> {
        let count = self.kafka_configs.len();
        if count > KAFKA_CONFIGS_MAX {
            let expected = format!("at most {KAFKA_CONFIGS_MAX}");
            return Err(Rejection::invalid("number of Kafka configs", count, &expected));
        }
        for (name, value) in &self.kafka_configs {
            let bytes = name.len() + value.as_ref().map_or(0, String::len);
            let bytes_max = kafka_config_bytes_max(name, level);
            if bytes > bytes_max {
                let expected = format!("at most {bytes_max} bytes");
                return Err(Rejection::invalid(
                    &format!("size of config {name}"),
                    bytes,
                    &expected,
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
