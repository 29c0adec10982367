//! Translates changes of Kafka topic configs into changes of Kontiki topic settings.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kontiki_broker::{Code, Error, Kind};

use super::table::{self, Meaning, Row, Type};
use crate::admin::Refusal;

/// An operation on one config.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::admin) enum Change<'a> {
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
pub(in crate::admin) struct Changes {
    pub(in crate::admin) set: BTreeMap<String, String>,
    pub(super) reset: Vec<String>,
}

impl Changes {
    /// Translates changes that use Kafka's config names. Values that are already in effect are
    /// ignored; unsupported values are rejected.
    pub(in crate::admin) fn of_topic<'a>(
        asked: impl IntoIterator<Item = (&'a str, Change<'a>)>,
        quorum: u32,
    ) -> Result<Self, Refusal> {
        let mut changes = Self::default();
        for (name, change) in asked {
            let row = table::find(name).ok_or_else(|| {
                refusal(format!(
                    "unknown topic config {name}: DescribeConfigs lists the valid names"
                ))
            })?;
            changes.add(row, change, quorum)?;
        }
        Ok(changes)
    }

    /// Resets every setting that is not being set.
    pub(super) fn reset_others(&mut self) {
        let own = table::TOPIC.iter().filter_map(|row| match row.meaning {
            Meaning::Own(name, _) => Some(name.to_owned()),
            Meaning::Always(..) | Meaning::Tunes(_) | Meaning::Quorum => None,
        });
        self.reset = own.filter(|name| !self.set.contains_key(name)).collect();
    }

    fn add(&mut self, row: &Row, change: Change<'_>, quorum: u32) -> Result<(), Refusal> {
        let value = match change {
            Change::Set(value) => value.trim(),
            Change::Reset => {
                if let Meaning::Own(name, _) = row.meaning {
                    self.reset.push(name.to_owned());
                }
                return Ok(());
            }
            Change::Append(_) | Change::Subtract(_) if row.kind != Type::List => {
                return Err(refusal(format!(
                    "config {} is not a list: use the SET operation",
                    row.name
                )));
            }
            // Each list config supports exactly one value.
            Change::Append(value) => return check_item(row, value),
            Change::Subtract(value) if check_item(row, value).is_err() || value.is_empty() => {
                return Ok(());
            }
            Change::Subtract(_) => {
                return Err(refusal(format!("config {} must not be empty", row.name)));
            }
        };
        if !row.kind.fits(value) {
            return Err(refusal(format!(
                "invalid value for config {}={value}: expected type {:?}",
                row.name, row.kind
            )));
        }
        match row.meaning {
            Meaning::Own(name, words) => {
                self.set.insert(name.to_owned(), own(row, words, value)?);
                Ok(())
            }
            Meaning::Always(..) => check_item(row, value),
            Meaning::Tunes(_) => Ok(()),
            Meaning::Quorum if (1..=quorum).contains(&value.parse().unwrap_or(0)) => Ok(()),
            Meaning::Quorum => Err(refusal(format!(
                "{}={value} is not supported: writes are acknowledged once stored on {quorum} \
                 replicas",
                row.name
            ))),
        }
    }

    /// Converts the broker's rejection of these changes into a Kafka error that uses Kafka's config
    /// names.
    pub(in crate::admin) fn refused(&self, error: &Error) -> Refusal {
        if error.kind != Kind::Invalid || error.code == Code::NOT_A_TOPIC {
            return Refusal::of_topic(error.clone());
        }
        let mut why = error.to_string();
        for row in table::TOPIC {
            if let Meaning::Own(name, _) = row.meaning {
                why = why.replace(&format!("setting {name} "), &format!("setting {} ", row.name));
            }
        }
        refusal(why)
    }
}

/// Translates a Kafka config value into the value of the Kontiki setting.
fn own(row: &Row, words: &[(&str, &str)], value: &str) -> Result<String, Refusal> {
    let word = words.iter().find(|(word, _)| *word == value);
    match word {
        Some((_, word)) => Ok((*word).to_owned()),
        None if words.is_empty() || !matches!(row.kind, Type::String | Type::List) => {
            Ok(value.to_owned())
        }
        None => {
            let offered: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            let offered = offered.join(", ");
            Err(refusal(format!(
                "{}={value} is not supported (supported values: {offered})",
                row.name
            )))
        }
    }
}

/// Checks a value against the config's fixed value or its allowed list items.
fn check_item(row: &Row, value: &str) -> Result<(), Refusal> {
    match row.meaning {
        Meaning::Always(only, _) if only.eq_ignore_ascii_case(value) => Ok(()),
        Meaning::Always(_, why) => {
            Err(refusal(format!("{}={value} is not supported: {why}", row.name)))
        }
        Meaning::Own(_, words) => own(row, words, value).map(drop),
        Meaning::Tunes(_) | Meaning::Quorum => Ok(()),
    }
}

fn refusal(why: String) -> Refusal {
    Refusal::new(ResponseError::InvalidConfig, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, change: Change<'_>) -> Result<Changes, String> {
        Changes::of_topic([(name, change)], 2).map_err(|refusal| {
            assert_eq!(refusal.code, ResponseError::InvalidConfig);
            refusal.why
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
        for (name, value, own, translated) in rows {
            let changes = read(name, Change::Set(value)).expect("the change is valid");
            let set = BTreeMap::from([(own.to_owned(), translated.to_owned())]);
            assert_eq!(changes, Changes { set, reset: Vec::new() });
        }
        let reset = read("retention.ms", Change::Reset).expect("the change is valid").reset;
        assert_eq!(reset, ["retention_ms"]);
    }

    #[test]
    fn who_asks_for_what_is_so_anyway_changes_nothing() {
        for (name, value) in [
            ("min.insync.replicas", "1"),
            ("min.insync.replicas", "2"),
            ("unclean.leader.election.enable", "False"),
            ("segment.bytes", "52428800"),
            ("preallocate", "true"),
            ("remote.storage.enable", "false"),
        ] {
            assert_eq!(read(name, Change::Set(value)), Ok(Changes::default()), "{name}={value}");
        }
        for change in [Change::Append("delete"), Change::Subtract("compact")] {
            assert_eq!(read("cleanup.policy", change), Ok(Changes::default()));
        }
        let throttled = "leader.replication.throttled.replicas";
        assert_eq!(read(throttled, Change::Subtract("0:1")), Ok(Changes::default()));
    }

    #[test]
    fn what_there_is_not_is_refused_with_a_reason() {
        for (name, change, why) in [
            (
                "cleanup.policy",
                Change::Set("compact"),
                "is not supported (supported values: delete)",
            ),
            (
                "cleanup.policy",
                Change::Append("compact"),
                "is not supported (supported values: delete)",
            ),
            ("cleanup.policy", Change::Subtract("delete"), "must not be empty"),
            ("min.insync.replicas", Change::Set("3"), "once stored on 2 replicas"),
            ("unclean.leader.election.enable", Change::Set("true"), "never elected leader"),
            ("leader.replication.throttled.replicas", Change::Append("0:1"), "not throttled"),
            ("segment.bytes", Change::Set("much"), "type Int"),
            ("retention.ms", Change::Append("1"), "is not a list"),
            ("retention", Change::Reset, "unknown topic config"),
        ] {
            let refused = read(name, change).expect_err("the change is invalid");
            assert!(refused.contains(why), "{refused}");
        }
    }
}
