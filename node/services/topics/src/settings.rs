//! Parses and formats topic settings, which clients send and receive as strings. The state machine
//! enforces the same value ranges; a test checks that they agree.

use std::collections::BTreeMap;

use kontiki_shards::Error;
use kontiki_shards::options::bounds;
use kontiki_state::settings::{
    CleanupPolicy, Compression, CompressionPolicy, Durability, Overrides, Ratio, SettingName,
    Settings, TimestampType, UNLIMITED, Unit,
};
pub use kontiki_state::settings::{
    Description, KafkaConfigs, MESSAGE_BYTES_MAX_MAX, MESSAGE_BYTES_MAX_MIN, Values,
    kafka_config_bytes_max,
};

/// Maximum characters of a value or name quoted in an error.
const QUOTED_CHARS_MAX: usize = 64;

const DURABILITY: [(&str, Durability); 3] = [
    ("quorum-fsync", Durability::QuorumFsync),
    ("quorum-memory", Durability::QuorumMemory),
    ("leader", Durability::Leader),
];

const COMPRESSION: [(&str, CompressionPolicy); 6] = [
    ("producer", CompressionPolicy::Producer),
    ("none", CompressionPolicy::Only(Compression::None)),
    ("gzip", CompressionPolicy::Only(Compression::Gzip)),
    ("snappy", CompressionPolicy::Only(Compression::Snappy)),
    ("lz4", CompressionPolicy::Only(Compression::Lz4)),
    ("zstd", CompressionPolicy::Only(Compression::Zstd)),
];

const TIMESTAMP_TYPE: [(&str, TimestampType); 2] =
    [("create-time", TimestampType::Create), ("log-append-time", TimestampType::Append)];

const CLEANUP_POLICY: [(&str, CleanupPolicy); 4] = [
    ("delete", CleanupPolicy::Delete),
    ("compact", CleanupPolicy::Compact),
    ("compact,delete", CleanupPolicy::CompactAndDelete),
    ("none", CleanupPolicy::None),
];

const BOOLEAN: [(&str, bool); 2] = [("true", true), ("false", false)];

/// A setting of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// Name of the setting.
    pub name: &'static str,
    /// The effective value.
    pub value: String,
    /// The value after a reset.
    pub default: String,
    /// Whether the value was set explicitly for this topic, or differs from that of a Kafka
    /// client's new topic.
    pub is_overridden: bool,
}

/// Returns all settings of a topic with the given overrides.
pub(crate) fn all(overrides: &Overrides) -> Vec<Setting> {
    let (settings, defaults) = (overrides.effective(), overrides.defaults());
    let one = |name: SettingName| {
        let (value, default) = (show_one(&settings, name), show_one(&defaults, name));
        // A Kafka tool that copies only the overrides must get an unlimited default retention.
        let is_overridden = overrides.is_set(name) || value != show_one(&Settings::default(), name);
        Setting { name: name.as_str(), value, default, is_overridden }
    };
    SettingName::ALL.into_iter().map(one).collect()
}

/// Returns all settings that a Kafka client's topic would have with the given overrides.
///
/// # Errors
/// Fails on the first unknown name or invalid value. The error says what is accepted.
pub fn resolve(overrides: &BTreeMap<String, String>) -> Result<Vec<Setting>, Error> {
    parse(overrides).map(|overrides| all(&overrides))
}

/// Returns the form in which a setting with the value `text` is shown; `None` if the name or value
/// is invalid.
#[must_use]
pub fn normalize(name: &str, text: &str) -> Option<String> {
    let (name, mut overrides) = (parse_name(name).ok()?, Overrides::default());
    set(&mut overrides, name, text).ok()?;
    Some(show_one(&overrides.effective(), name))
}

/// Parses settings from names and values.
///
/// # Errors
/// Fails on the first unknown name or invalid value. The error says what is accepted.
pub fn parse(settings: &BTreeMap<String, String>) -> Result<Overrides, Error> {
    let overrides = parse_changes(settings)?;
    overrides.effective().validate()?;
    Ok(overrides)
}

/// Parses changes to a topic's settings. Whether they fit together depends on its other settings,
/// so the catalog checks that.
pub(crate) fn parse_changes(settings: &BTreeMap<String, String>) -> Result<Overrides, Error> {
    check_count(settings.len())?;
    let mut overrides = Overrides::default();
    for (name, value) in settings {
        set(&mut overrides, parse_name(name)?, value)?;
    }
    Ok(overrides)
}

/// Parses setting names.
///
/// # Errors
/// Fails on the first unknown name. The error lists the valid names.
pub fn parse_names(names: &[String]) -> Result<Vec<SettingName>, Error> {
    check_count(names.len())?;
    names.iter().map(|name| parse_name(name)).collect()
}

/// Returns all settings as strings, by name.
#[must_use]
pub fn show(settings: &Settings) -> BTreeMap<String, String> {
    let shown = SettingName::ALL.into_iter();
    shown.map(|name| (name.as_str().to_owned(), show_one(settings, name))).collect()
}

fn check_count(count: usize) -> Result<(), Error> {
    if count <= bounds::SETTINGS_MAX {
        return Ok(());
    }
    let expected = format!("at most {}", bounds::SETTINGS_MAX);
    Err(Error::invalid("number of settings", count, &expected))
}

fn parse_name(text: &str) -> Result<SettingName, Error> {
    let found = SettingName::ALL.into_iter().find(|name| name.as_str() == text);
    found.ok_or_else(|| {
        let known: Vec<&str> = SettingName::ALL.iter().map(|name| name.as_str()).collect();
        let expected = match text {
            "confluent.value.schema.validation" => "schema_subject, with a subject".to_owned(),
            _ => format!("one of {}", known.join(", ")),
        };
        Error::invalid("setting name", quoted(text), &expected)
    })
}

fn set(overrides: &mut Overrides, name: SettingName, text: &str) -> Result<(), Error> {
    match name {
        SettingName::RetentionMs => {
            overrides.retention_ms = Some(number(name, text, UNLIMITED, i64::MAX)?);
        }
        SettingName::RetentionBytes => {
            overrides.retention_bytes = Some(number(name, text, UNLIMITED, i64::MAX)?);
        }
        SettingName::MessageBytesMax => {
            let most = i64::from(bounds::BATCH_BYTES_MAX);
            overrides.message_bytes_max = Some(to_u32(number(name, text, 1_024, most)?));
        }
        SettingName::Durability => {
            overrides.durability = Some(parse_keyword(name, text, &DURABILITY)?)
        }
        SettingName::Compression => {
            overrides.compression = Some(parse_keyword(name, text, &COMPRESSION)?)
        }
        SettingName::TimestampType => {
            overrides.timestamp_type = Some(parse_keyword(name, text, &TIMESTAMP_TYPE)?);
        }
        SettingName::CleanupPolicy => {
            overrides.cleanup_policy = Some(parse_keyword(name, text, &CLEANUP_POLICY)?);
        }
        SettingName::ProducerExpiryMs => {
            overrides.producer_expiry_ms = Some(number(name, text, 60_000, i64::MAX)?);
        }
        SettingName::ProducersMax => {
            overrides.producers_max = Some(to_u32(number(name, text, 1, 50_000)?));
        }
        SettingName::TimestampAheadMsMax => {
            overrides.timestamp_ahead_ms_max = Some(number(name, text, UNLIMITED, i64::MAX)?);
        }
        SettingName::TimestampBehindMsMax => {
            overrides.timestamp_behind_ms_max = Some(number(name, text, UNLIMITED, i64::MAX)?);
        }
        SettingName::DeleteRetentionMs => {
            overrides.delete_retention_ms = Some(number(name, text, 0, i64::MAX)?);
        }
        SettingName::CompactionLagMsMin => {
            overrides.compaction_lag_ms_min = Some(number(name, text, 0, i64::MAX)?);
        }
        SettingName::CompactionLagMsMax => {
            overrides.compaction_lag_ms_max = Some(number(name, text, UNLIMITED, i64::MAX)?);
        }
        SettingName::DirtyRatioMin => {
            let invalid = || invalid_value(name, text, "a number from 0 to 1");
            overrides.dirty_ratio_min = Some(Ratio::parse(text).ok_or_else(invalid)?);
        }
        SettingName::EventStore => {
            overrides.event_store = Some(parse_keyword(name, text, &BOOLEAN)?);
        }
        SettingName::Lookups => overrides.lookups = Some(parse_keyword(name, text, &BOOLEAN)?),
        SettingName::SchemaSubject => overrides.schema_subject = Some(text.to_owned()),
        SettingName::CompactionSparesRecent => {
            overrides.compaction_spares_recent = Some(parse_keyword(name, text, &BOOLEAN)?);
        }
    }
    Ok(())
}

fn show_one(settings: &Settings, name: SettingName) -> String {
    match name {
        SettingName::RetentionMs => settings.retention_ms.to_string(),
        SettingName::RetentionBytes => settings.retention_bytes.to_string(),
        SettingName::MessageBytesMax => settings.message_bytes_max.to_string(),
        SettingName::Durability => keyword_of(&DURABILITY, settings.durability),
        SettingName::Compression => keyword_of(&COMPRESSION, settings.compression),
        SettingName::TimestampType => keyword_of(&TIMESTAMP_TYPE, settings.timestamp_type),
        SettingName::CleanupPolicy => settings.cleanup_policy.to_string(),
        SettingName::ProducerExpiryMs => settings.producer_expiry_ms.to_string(),
        SettingName::ProducersMax => settings.producers_max.to_string(),
        SettingName::TimestampAheadMsMax => settings.timestamp_ahead_ms_max.to_string(),
        SettingName::TimestampBehindMsMax => settings.timestamp_behind_ms_max.to_string(),
        SettingName::DeleteRetentionMs => settings.delete_retention_ms.to_string(),
        SettingName::CompactionLagMsMin => settings.compaction_lag_ms_min.to_string(),
        SettingName::CompactionLagMsMax => settings.compaction_lag_ms_max.to_string(),
        SettingName::DirtyRatioMin => settings.dirty_ratio_min.to_string(),
        SettingName::EventStore => settings.event_store.to_string(),
        SettingName::Lookups => settings.lookups.to_string(),
        SettingName::SchemaSubject => settings.schema_subject.clone().unwrap_or_default(),
        SettingName::CompactionSparesRecent => settings.compaction_spares_recent.to_string(),
    }
}

fn number(name: SettingName, text: &str, low: i64, high: i64) -> Result<i64, Error> {
    let unit = Unit::of(name.as_str());
    let parsed = unit.map_or_else(|| text.parse().ok(), |unit| unit.parse(text));
    parsed.filter(|value| (low..=high).contains(value)).ok_or_else(|| {
        let expected = match (low, high) {
            (UNLIMITED, i64::MAX) => "an integer of at least 0, or -1 for no limit".to_owned(),
            (low, i64::MAX) => format!("an integer of at least {low}"),
            (low, high) => format!("an integer from {low} to {high}"),
        };
        let unit = unit.map(|unit| format!(" ({})", unit.examples())).unwrap_or_default();
        invalid_value(name, text, &(expected + &unit))
    })
}

fn to_u32(value: i64) -> u32 {
    u32::try_from(value).expect("the setting's range fits into a u32")
}

fn parse_keyword<T: Copy>(name: SettingName, text: &str, words: &[(&str, T)]) -> Result<T, Error> {
    let found = words.iter().find(|(word, _)| *word == text);
    found.map(|(_, value)| *value).ok_or_else(|| {
        let known: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        invalid_value(name, text, &known.join(" or "))
    })
}

fn keyword_of<T: Copy + PartialEq>(words: &[(&str, T)], value: T) -> String {
    let found = words.iter().find(|(_, known)| *known == value);
    found.map(|(word, _)| (*word).to_owned()).expect("the table lists every value")
}

fn invalid_value(name: SettingName, value: &str, expected: &str) -> Error {
    Error::invalid(&format!("setting {name}"), quoted(value), expected)
}

fn quoted(text: &str) -> String {
    let shown: String = text.chars().take(QUOTED_CHARS_MAX).collect();
    let more = if shown.len() < text.len() { "..." } else { "" };
    format!("{shown:?}{more}")
}

#[cfg(test)]
mod tests;
