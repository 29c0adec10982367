//! Translates changes of Kafka topic configs into changes of Kontiki topic settings.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kontiki_broker::topics::settings::{
    self, KafkaConfigs, MESSAGE_BYTES_MAX_MAX, MESSAGE_BYTES_MAX_MIN,
};
use kontiki_broker::{Code, Error, Kind, Session};

use super::entry::ConfigEntry;
use super::table::{
    self, CLEANUP_POLICY, ConfigDefinition, ConfigMapping, ConfigType, NO_CLEANUP, ROLE_SETTINGS,
};
use crate::admin::AdminError;

/// The items of `cleanup.policy`, in the order in which Kontiki's setting lists them.
const POLICIES: [&str; 2] = ["compact", "delete"];

/// An operation on one config.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::admin) enum ConfigChange<'a> {
    Set(&'a str),
    /// Restores the default.
    Reset,
    /// Adds an item to a list.
    Append(&'a str),
    /// Removes an item from a list.
    Subtract(&'a str),
}

/// Topic settings to set and to reset, by their Kontiki names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::admin) struct SettingChanges {
    pub(in crate::admin) set: BTreeMap<String, String>,
    pub(super) reset: Vec<String>,
    /// For each config of the request, the value to store so that it is described as it was given;
    /// `None` if the settings reproduce it, or if it is reset.
    pub(in crate::admin) given: KafkaConfigs,
}

impl SettingChanges {
    /// Translates changes that use Kafka's config names. Unsupported values are rejected. `current`
    /// has the topic's configs, which only `Append` and `Subtract` use.
    pub(in crate::admin) fn of_topic<'a>(
        requested: impl IntoIterator<Item = (&'a str, ConfigChange<'a>)>,
        current: &[ConfigEntry],
        replicas: u32,
    ) -> Result<Self, AdminError> {
        let mut changes = Self::default();
        for (name, change) in requested {
            if matches!(change, ConfigChange::Reset) && table::find(name).is_none() {
                continue;
            }
            let row = table::find(name).ok_or_else(|| {
                let advice = match name {
                    "confluent.value.schema.validation" => {
                        "to validate values, run `kontiki topic alter TOPIC --set \
                         schema_subject=TOPIC-value`"
                    }
                    _ => "DescribeConfigs lists the valid names",
                };
                invalid_config(format!("unknown topic config {name}: {advice}"))
            })?;
            let value = new_value(row, change, current)?;
            if let Some(value) = &value {
                changes.add(row, value, replicas)?;
            } else if let ConfigMapping::Native(name, _) = row.mapping {
                changes.reset.push(name.to_owned());
            }
            let given = value.filter(|value| changes.described(row).as_ref() != Some(value));
            changes.given.insert(row.name.to_owned(), given);
        }
        Ok(changes)
    }

    /// Returns the value that `DescribeConfigs` derives for a config from the changed setting.
    pub(super) fn described(&self, row: &ConfigDefinition) -> Option<String> {
        let ConfigMapping::Native(name, value_map) = row.mapping else { return None };
        let value = settings::normalize(name, self.set.get(name)?)?;
        Some(table::kafka_value(value_map, &value))
    }

    /// Removes the lists of throttled replicas that are too long to store. They have no effect, so
    /// their length is no reason to refuse a topic.
    pub(in crate::admin) fn drop_long_lists(&mut self, session: &Session) {
        for (name, value) in &mut self.given {
            if table::find(name).is_some_and(|row| row.kind == ConfigType::List) {
                let bytes_max = settings::kafka_config_bytes_max(name, session.feature_level());
                value.take_if(|list| name.len() + list.len() > bytes_max);
            }
        }
    }

    /// Resets to its default every topic setting that the request does not set, except the
    /// [`ROLE_SETTINGS`].
    pub(super) fn reset_unlisted(&mut self) {
        let native_name = table::TOPIC.iter().filter_map(|row| match row.mapping {
            ConfigMapping::Native(name, _) => {
                (!ROLE_SETTINGS.contains(&name)).then(|| name.to_owned())
            }
            ConfigMapping::Fixed(..)
            | ConfigMapping::Ignored(_)
            | ConfigMapping::Segment(_)
            | ConfigMapping::Limit(_)
            | ConfigMapping::Quorum => None,
        });
        self.reset = native_name.filter(|name| !self.set.contains_key(name)).collect();
        for row in table::TOPIC {
            self.given.entry(row.name.to_owned()).or_default();
        }
    }

    /// Sets `cleanup.policy`, whose items may be repeated and in any order.
    fn add_policy(&mut self, value: &str) -> Result<(), AdminError> {
        let list: Vec<&str> = items(value).collect();
        if let Some(item) = list.iter().find(|item| !POLICIES.contains(item)) {
            return Err(invalid_config(format!(
                "cleanup.policy={item} is not supported (supported values: compact, delete)"
            )));
        }
        let sorted: Vec<&str> = POLICIES.into_iter().filter(|item| list.contains(item)).collect();
        let policy = if sorted.is_empty() { NO_CLEANUP.to_owned() } else { sorted.join(",") };
        self.set.insert(CLEANUP_POLICY.to_owned(), policy);
        Ok(())
    }

    fn add(
        &mut self,
        row: &ConfigDefinition,
        value: &str,
        replicas: u32,
    ) -> Result<(), AdminError> {
        // Java allows a type suffix on floating-point numbers.
        let number = value.strip_suffix(['d', 'D', 'f', 'F']);
        let value = number.filter(|_| row.kind == ConfigType::Double).unwrap_or(value);
        if !row.kind.accepts(value) {
            return Err(invalid_config(format!(
                "invalid value for config {}={value}: expected type {:?}",
                row.name, row.kind
            )));
        }
        match row.mapping {
            ConfigMapping::Native(CLEANUP_POLICY, _) => self.add_policy(value),
            ConfigMapping::Native(name, value_map) => {
                self.set.insert(name.to_owned(), translate_value(row, value_map, value)?);
                Ok(())
            }
            ConfigMapping::Fixed(only, _) if only.eq_ignore_ascii_case(value) => Ok(()),
            ConfigMapping::Fixed(_, reason) => {
                Err(invalid_config(format!("{}={value} is not supported: {reason}", row.name)))
            }
            ConfigMapping::Limit(_) | ConfigMapping::Segment(_)
                if value.parse().is_ok_and(|limit: i64| limit > 0) =>
            {
                Ok(())
            }
            ConfigMapping::Limit(_) | ConfigMapping::Segment(_) => Err(invalid_config(format!(
                "invalid value for config {}={value}: expected at least 1",
                row.name
            ))),
            ConfigMapping::Ignored(_) if row.kind == ConfigType::List => check_replicas(row, value),
            ConfigMapping::Ignored(_) => Ok(()),
            // Kafka caps the value at the number of replicas, so 2 holds with any number of them.
            ConfigMapping::Quorum
                if (1..=replicas.max(2)).contains(&value.parse().unwrap_or(0)) =>
            {
                Ok(())
            }
            ConfigMapping::Quorum => Err(invalid_config(format!(
                "{}={value} is not supported: use 1 to {}; the limit is the number of replicas",
                row.name,
                replicas.max(2)
            ))),
        }
    }

    /// Converts the broker's rejection of these changes into a Kafka error that uses Kafka's config
    /// names.
    pub(in crate::admin) fn to_admin_error(&self, error: &Error) -> AdminError {
        if error.kind != Kind::Invalid || error.code == Code::NOT_A_TOPIC {
            return AdminError::of_topic(error.clone());
        }
        let mut reason = error.to_string();
        for row in table::TOPIC {
            if let ConfigMapping::Native(name, _) = row.mapping {
                reason =
                    reason.replace(&format!("setting {name} "), &format!("setting {} ", row.name));
            }
        }
        invalid_config(reason)
    }
}

/// Returns the value of a config after a change; `None` if it is reset.
fn new_value(
    row: &ConfigDefinition,
    change: ConfigChange<'_>,
    current: &[ConfigEntry],
) -> Result<Option<String>, AdminError> {
    let (added, removed) = match change {
        ConfigChange::Set(value) => return Ok(Some(value.trim().to_owned())),
        ConfigChange::Reset => return Ok(None),
        ConfigChange::Append(value) => (value, ""),
        ConfigChange::Subtract(value) => ("", value),
    };
    if row.kind != ConfigType::List {
        let reason = format!("config {} is not a list: use the SET operation", row.name);
        return Err(invalid_config(reason));
    }
    let current = current.iter().find(|it| it.name == row.name).map_or("", |it| &it.value);
    let mut skipped: BTreeSet<&str> = items(removed).collect();
    let list = items(current).chain(items(added)).filter(|item| skipped.insert(item));
    Ok(Some(list.collect::<Vec<_>>().join(",")))
}

/// Returns the value of a setting that is closest to a number that only Kafka allows. The number
/// itself is stored as it was given, so a lower size limit still applies to Kafka producers.
fn closest_supported(name: &str, number: i64) -> i64 {
    match (name, number) {
        ("max.message.bytes", 0..) => number.clamp(MESSAGE_BYTES_MAX_MIN, MESSAGE_BYTES_MAX_MAX),
        ("retention.bytes", ..0) => -1,
        _ => number,
    }
}

/// Returns the items of a comma-separated list.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Translates a Kafka config value into the value of the Kontiki setting.
fn translate_value(
    row: &ConfigDefinition,
    value_map: &[(&str, &str)],
    value: &str,
) -> Result<String, AdminError> {
    let word = value_map.iter().find(|(word, _)| *word == value);
    match word {
        Some((_, word)) => Ok((*word).to_owned()),
        None if row.kind == ConfigType::Boolean => Ok(value.to_ascii_lowercase()),
        None if matches!(row.kind, ConfigType::Int | ConfigType::Long) => {
            let number = value.parse().expect("the value's type was checked");
            Ok(closest_supported(row.name, number).to_string())
        }
        None if value_map.is_empty() => Ok(value.to_owned()),
        None => {
            let supported: Vec<&str> = value_map.iter().map(|(word, _)| *word).collect();
            let supported = supported.join(", ");
            Err(invalid_config(format!(
                "{}={value} is not supported (supported values: {supported})",
                row.name
            )))
        }
    }
}

/// Checks the syntax of a list of throttled replicas.
fn check_replicas(row: &ConfigDefinition, list: &str) -> Result<(), AdminError> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let is_pair =
        |item: &str| item.split_once(':').is_some_and(|it| is_number(it.0) && is_number(it.1));
    if list == "*" || items(list).all(is_pair) {
        return Ok(());
    }
    Err(invalid_config(format!(
        "invalid value for config {}: expected *, or a list of PARTITION:BROKER",
        row.name
    )))
}

fn invalid_config(reason: String) -> AdminError {
    AdminError::new(ResponseError::InvalidConfig, reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::configs::entry;

    fn read(name: &str, change: ConfigChange<'_>) -> Result<SettingChanges, String> {
        SettingChanges::of_topic([(name, change)], &[], 2).map_err(|rejection| {
            assert_eq!(rejection.code, ResponseError::InvalidConfig);
            rejection.message
        })
    }

    #[test]
    fn values_are_translated() {
        let rows = [
            ("retention.ms", "86400000", "retention_ms", "86400000"),
            ("compression.type", "uncompressed", "compression", "none"),
            ("message.timestamp.type", "LogAppendTime", "timestamp_type", "log-append-time"),
            (
                "message.timestamp.after.max.ms",
                "9223372036854775807",
                "timestamp_ahead_ms_max",
                "-1",
            ),
            ("message.timestamp.after.max.ms", "5", "timestamp_ahead_ms_max", "5"),
            ("max.message.bytes", "104857600", "message_bytes_max", "67108864"),
            ("retention.bytes", "-2", "retention_bytes", "-1"),
            ("cleanup.policy", "", "cleanup_policy", "none"),
            ("kontiki.durability", "leader", "durability", "leader"),
            ("kontiki.lookups", "True", "lookups", "true"),
            ("cleanup.policy", "delete, compact", "cleanup_policy", "compact,delete"),
            ("cleanup.policy", "compact,compact", "cleanup_policy", "compact"),
            ("max.compaction.lag.ms", "9223372036854775807", "compaction_lag_ms_max", "-1"),
            ("min.cleanable.dirty.ratio", "0.01", "dirty_ratio_min", "0.01"),
        ];
        for (name, value, native_name, translated) in rows {
            let changes = read(name, ConfigChange::Set(value)).expect("the change is valid");
            let set = BTreeMap::from([(native_name.to_owned(), translated.to_owned())]);
            assert_eq!((changes.set, changes.reset), (set, Vec::new()));
        }
        let reset = read("retention.ms", ConfigChange::Reset).expect("the change is valid").reset;
        assert_eq!(reset, ["retention_ms"]);
    }

    #[test]
    fn values_without_a_setting_are_only_stored() {
        for (name, value) in [
            ("min.insync.replicas", "1"),
            ("min.insync.replicas", "2"),
            ("unclean.leader.election.enable", "False"),
            ("segment.bytes", "52428800"),
            ("preallocate", "true"),
            ("remote.storage.enable", "false"),
        ] {
            let given = [(name.to_owned(), Some(value.to_owned()))].into();
            let expected = SettingChanges { given, ..SettingChanges::default() };
            assert_eq!(read(name, ConfigChange::Set(value)), Ok(expected), "{name}={value}");
        }
    }

    #[test]
    fn policies_are_appended_to_and_subtracted_from_the_current_list() {
        for (current, change, expected) in [
            ("delete", ConfigChange::Append("delete"), "delete"),
            ("delete", ConfigChange::Append("compact"), "compact,delete"),
            ("compact", ConfigChange::Append("delete,compact"), "compact,delete"),
            ("delete", ConfigChange::Subtract("compact"), "delete"),
            ("delete", ConfigChange::Subtract("delete"), "none"),
            ("none", ConfigChange::Append("compact"), "compact"),
            ("compact,delete", ConfigChange::Subtract("delete, archive"), "compact"),
        ] {
            let all = settings::resolve(&[(CLEANUP_POLICY.to_owned(), current.to_owned())].into());
            let configs = entry::of_topic(&all.unwrap(), &KafkaConfigs::new(), 2);
            let changes = SettingChanges::of_topic([("cleanup.policy", change)], &configs, 2);
            let policy = changes.ok().and_then(|mut changes| changes.set.remove(CLEANUP_POLICY));
            assert_eq!(policy.as_deref(), Some(expected), "{current}, {change:?}");
        }
    }

    #[test]
    fn unsupported_changes_are_rejected_with_a_reason() {
        for (name, change, reason) in [
            (
                "cleanup.policy",
                ConfigChange::Set("compact,archive"),
                "archive is not supported (supported values: compact, delete)",
            ),
            (
                "cleanup.policy",
                ConfigChange::Append("archive"),
                "archive is not supported (supported values: compact, delete)",
            ),
            ("max.decompressed.message.bytes", ConfigChange::Set("0"), "at least 1"),
            ("segment.ms", ConfigChange::Set("0"), "at least 1"),
            ("min.insync.replicas", ConfigChange::Set("3"), "use 1 to 2"),
            ("remote.storage.enable", ConfigChange::Set("true"), "not available"),
            (
                "leader.replication.throttled.replicas",
                ConfigChange::Append("0"),
                "PARTITION:BROKER",
            ),
            ("segment.bytes", ConfigChange::Set("much"), "type Int"),
            ("retention.ms", ConfigChange::Append("1"), "is not a list"),
            ("confluent.value.schema.validation", ConfigChange::Set("true"), "schema_subject"),
            ("retention", ConfigChange::Set("1"), "unknown topic config"),
        ] {
            let message = read(name, change).expect_err("the change is invalid");
            assert!(message.contains(reason), "{message}");
        }
    }
}
