//! Topic settings, which `table` declares. Queue settings share `row` and `format`.
//!
//! A topic stores only the values that were set explicitly ([`Overrides`]). Its partitions store
//! the complete [`Settings`], so a new default in a later release does not by itself affect them.

mod bounds;
mod choices;
mod declare;
mod default_retention;
mod delete_retention;
pub(crate) mod format;
mod quantity;
mod ratio;
pub(crate) mod row;
mod table;

use std::collections::BTreeMap;
use std::fmt;

use minicbor::{Decode, Encode};

pub use self::bounds::{MESSAGE_BYTES_MAX_MAX, MESSAGE_BYTES_MAX_MIN, TRANSFER_BYTES_MAX};
pub use self::choices::{CleanupPolicy, Compression, CompressionPolicy, Durability, TimestampType};
pub use self::default_retention::DEFAULT_RETENTION_CONFIG;
pub use self::format::{
    Range, Values, parse_integer, parse_share, parse_thousandths, show_thousandths,
};
pub use self::quantity::Unit;
pub use self::ratio::Ratio;
pub use self::row::{Description, Row};
pub use self::table::{Overrides, SettingName, Settings};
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

impl SettingName {
    /// Returns the name used in configuration and messages.
    pub fn as_str(self) -> &'static str {
        self.row().name
    }
}

impl fmt::Display for SettingName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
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

impl Overrides {
    /// Returns the effective settings: the overrides, with defaults for the rest. An event store's
    /// default retention is unlimited.
    pub fn effective(&self) -> Settings {
        let mut settings = Settings {
            schema_subject: self.schema_subject.clone().filter(|name| !name.is_empty()),
            is_mirror: self.mirror.as_ref().is_some_and(|mirror| !mirror.is_promoted),
            grace: self.grace,
            ..Settings::default()
        };
        if self.event_store == Some(true) {
            settings.retention_ms = UNLIMITED;
        }
        self.apply_to(&mut settings);
        settings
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
        overrides.set_differences(settings, &defaults);
        overrides
    }

    /// Overwrites each setting for which `set` has a value, and keeps the others. A mirror can only
    /// be promoted.
    pub fn set(&mut self, set: &Overrides) {
        self.merge(set);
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
