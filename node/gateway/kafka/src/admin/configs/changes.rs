//! Translates changes of Kafka topic configs into changes of Kontiki topic settings.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kontiki_broker::{Code, Error, Kind};

use super::table::{self, ConfigDefinition, ConfigMapping, ConfigType};
use crate::admin::AdminError;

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
}

impl SettingChanges {
    /// Translates changes that use Kafka's config names. Values that are already in effect are
    /// ignored; unsupported values are rejected.
    pub(in crate::admin) fn of_topic<'a>(
        requested: impl IntoIterator<Item = (&'a str, ConfigChange<'a>)>,
        quorum: u32,
    ) -> Result<Self, AdminError> {
        let mut changes = Self::default();
        for (name, change) in requested {
            let row = table::find(name).ok_or_else(|| {
                invalid_config(format!(
                    "unknown topic config {name}: DescribeConfigs lists the valid names"
                ))
            })?;
            changes.add(row, change, quorum)?;
        }
        Ok(changes)
    }

    /// Resets to its default every topic setting that the request does not set.
    pub(super) fn reset_unlisted(&mut self) {
        let native_name = table::TOPIC.iter().filter_map(|row| match row.mapping {
            ConfigMapping::Native(name, _) => Some(name.to_owned()),
            ConfigMapping::Fixed(..) | ConfigMapping::Ignored(_) | ConfigMapping::Quorum => None,
        });
        self.reset = native_name.filter(|name| !self.set.contains_key(name)).collect();
    }

    fn add(
        &mut self,
        row: &ConfigDefinition,
        change: ConfigChange<'_>,
        quorum: u32,
    ) -> Result<(), AdminError> {
        let value = match change {
            ConfigChange::Set(value) => value.trim(),
            ConfigChange::Reset => {
                if let ConfigMapping::Native(name, _) = row.mapping {
                    self.reset.push(name.to_owned());
                }
                return Ok(());
            }
            ConfigChange::Append(_) | ConfigChange::Subtract(_) if row.kind != ConfigType::List => {
                return Err(invalid_config(format!(
                    "config {} is not a list: use the SET operation",
                    row.name
                )));
            }
            // Each list-valued config accepts only one value, so appending can change nothing. Just
            // check the value.
            ConfigChange::Append(value) => return check_item(row, value),
            ConfigChange::Subtract(value)
                if check_item(row, value).is_err() || value.is_empty() =>
            {
                return Ok(());
            }
            ConfigChange::Subtract(_) => {
                return Err(invalid_config(format!("config {} must not be empty", row.name)));
            }
        };
        if !row.kind.accepts(value) {
            return Err(invalid_config(format!(
                "invalid value for config {}={value}: expected type {:?}",
                row.name, row.kind
            )));
        }
        match row.mapping {
            ConfigMapping::Native(name, value_map) => {
                self.set.insert(name.to_owned(), translate_value(row, value_map, value)?);
                Ok(())
            }
            ConfigMapping::Fixed(..) => check_item(row, value),
            ConfigMapping::Ignored(_) => Ok(()),
            ConfigMapping::Quorum if (1..=quorum).contains(&value.parse().unwrap_or(0)) => Ok(()),
            ConfigMapping::Quorum => Err(invalid_config(format!(
                "{}={value} is not supported: writes are acknowledged once stored on {quorum} \
                 replicas",
                row.name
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

/// Translates a Kafka config value into the value of the Kontiki setting.
fn translate_value(
    row: &ConfigDefinition,
    value_map: &[(&str, &str)],
    value: &str,
) -> Result<String, AdminError> {
    let word = value_map.iter().find(|(word, _)| *word == value);
    match word {
        Some((_, word)) => Ok((*word).to_owned()),
        None if value_map.is_empty()
            || !matches!(row.kind, ConfigType::String | ConfigType::List) =>
        {
            Ok(value.to_owned())
        }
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

/// Checks that `value` is supported for this Kafka config, without changing any setting.
fn check_item(row: &ConfigDefinition, value: &str) -> Result<(), AdminError> {
    match row.mapping {
        ConfigMapping::Fixed(only, _) if only.eq_ignore_ascii_case(value) => Ok(()),
        ConfigMapping::Fixed(_, reason) => {
            Err(invalid_config(format!("{}={value} is not supported: {reason}", row.name)))
        }
        ConfigMapping::Native(_, value_map) => translate_value(row, value_map, value).map(drop),
        ConfigMapping::Ignored(_) | ConfigMapping::Quorum => Ok(()),
    }
}

fn invalid_config(reason: String) -> AdminError {
    AdminError::new(ResponseError::InvalidConfig, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, change: ConfigChange<'_>) -> Result<SettingChanges, String> {
        SettingChanges::of_topic([(name, change)], 2).map_err(|rejection| {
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
            ("kontiki.durability", "leader", "durability", "leader"),
        ];
        for (name, value, native_name, translated) in rows {
            let changes = read(name, ConfigChange::Set(value)).expect("the change is valid");
            let set = BTreeMap::from([(native_name.to_owned(), translated.to_owned())]);
            assert_eq!(changes, SettingChanges { set, reset: Vec::new() });
        }
        let reset = read("retention.ms", ConfigChange::Reset).expect("the change is valid").reset;
        assert_eq!(reset, ["retention_ms"]);
    }

    #[test]
    fn values_already_in_effect_change_nothing() {
        for (name, value) in [
            ("min.insync.replicas", "1"),
            ("min.insync.replicas", "2"),
            ("unclean.leader.election.enable", "False"),
            ("segment.bytes", "52428800"),
            ("preallocate", "true"),
            ("remote.storage.enable", "false"),
        ] {
            assert_eq!(
                read(name, ConfigChange::Set(value)),
                Ok(SettingChanges::default()),
                "{name}={value}"
            );
        }
        for change in [ConfigChange::Append("delete"), ConfigChange::Subtract("compact")] {
            assert_eq!(read("cleanup.policy", change), Ok(SettingChanges::default()));
        }
        let throttled = "leader.replication.throttled.replicas";
        assert_eq!(read(throttled, ConfigChange::Subtract("0:1")), Ok(SettingChanges::default()));
    }

    #[test]
    fn unsupported_changes_are_rejected_with_a_reason() {
        for (name, change, reason) in [
            (
                "cleanup.policy",
                ConfigChange::Set("compact"),
                "is not supported (supported values: delete)",
            ),
            (
                "cleanup.policy",
                ConfigChange::Append("compact"),
                "is not supported (supported values: delete)",
            ),
            ("cleanup.policy", ConfigChange::Subtract("delete"), "must not be empty"),
            ("min.insync.replicas", ConfigChange::Set("3"), "once stored on 2 replicas"),
            ("unclean.leader.election.enable", ConfigChange::Set("true"), "never elected leader"),
            ("leader.replication.throttled.replicas", ConfigChange::Append("0:1"), "not throttled"),
            ("segment.bytes", ConfigChange::Set("much"), "type Int"),
            ("retention.ms", ConfigChange::Append("1"), "is not a list"),
            ("retention", ConfigChange::Reset, "unknown topic config"),
        ] {
            let message = read(name, change).expect_err("the change is invalid");
            assert!(message.contains(reason), "{message}");
        }
    }
}
