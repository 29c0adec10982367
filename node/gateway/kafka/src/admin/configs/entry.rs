//! Config entries as `DescribeConfigs` and `CreateTopics` return them.

use kontiki_broker::topics::settings::{KafkaConfigs, Setting};

use super::changes::{ConfigChange, SettingChanges};
use super::table::{self, ConfigMapping, ConfigType, ROLE_SETTINGS};

/// Origin of a config value, as Kafka's `ConfigSource` code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::admin) enum ConfigSource {
    /// Set explicitly on the topic.
    Topic = 1,
    /// Set by a client for one broker.
    Broker = 2,
    /// Set by a client as the default of all brokers.
    AllBrokers = 3,
    /// Set in the node's configuration.
    Node = 4,
    /// Not set: the default applies.
    Default = 5,
    /// Set explicitly on the group.
    Group = 8,
}

/// A config with its current value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::admin) struct ConfigEntry {
    pub(in crate::admin) name: &'static str,
    pub(in crate::admin) value: String,
    pub(in crate::admin) source: ConfigSource,
    /// Name and value of the default that applies if the config is not set.
    pub(super) default: (&'static str, String),
    pub(super) kind: ConfigType,
    pub(super) documentation: &'static str,
}

impl ConfigEntry {
    /// Whether the config is one of the [`ROLE_SETTINGS`].
    pub(in crate::admin) fn is_role(&self) -> bool {
        self.name.strip_prefix("kontiki.").is_some_and(|name| ROLE_SETTINGS.contains(&name))
    }
}

/// Returns all Kafka configs of a topic, from its Kontiki settings and the values that clients
/// have `given`. `quorum` is the number of replicas that must store a write before it is
/// acknowledged.
pub(in crate::admin) fn of_topic(
    settings: &[Setting],
    given: &KafkaConfigs,
    quorum: u32,
) -> Vec<ConfigEntry> {
    let entry = |row: &'static table::ConfigDefinition| {
        let given = given.get(row.name).and_then(Option::as_deref);
        let stored = |default: &str| match given {
            Some(value) => (value.to_owned(), default.to_owned(), ConfigSource::Topic),
            None => (default.to_owned(), default.to_owned(), ConfigSource::Default),
        };
        let (value, default, source) = match row.mapping {
            ConfigMapping::Fixed(value, _)
            | ConfigMapping::Ignored(value)
            | ConfigMapping::Segment(value)
            | ConfigMapping::Limit(value) => stored(value),
            ConfigMapping::Quorum => stored(&quorum.to_string()),
            ConfigMapping::Native(name, value_map) => {
                let setting = settings.iter().find(|setting| setting.name == name);
                let setting = setting.expect("the table lists only existing settings");
                let value = table::kafka_value(value_map, &setting.value);
                // The setting may have been changed over another protocol since.
                let is_current = |given: &&str| {
                    let change = [(row.name, ConfigChange::Set(given))];
                    let changes = SettingChanges::of_topic(change, &[], quorum);
                    changes.is_ok_and(|changes| changes.described(row).as_ref() == Some(&value))
                };
                let given = given.filter(|_| setting.is_overridden).filter(is_current);
                let source =
                    if setting.is_overridden { ConfigSource::Topic } else { ConfigSource::Default };
                let default = table::kafka_value(value_map, &setting.default);
                (given.map_or(value, str::to_owned), default, source)
            }
        };
        let default_name = if row.default.is_empty() { row.name } else { row.default };
        let (kind, documentation) = (row.kind, row.documentation);
        ConfigEntry {
            name: row.name,
            value,
            source,
            default: (default_name, default),
            kind,
            documentation,
        }
    };
    let is_described = |one: &ConfigEntry| {
        let is_optional = one.is_role() || one.name.starts_with("internal.");
        !is_optional || one.source == ConfigSource::Topic && !one.value.is_empty()
    };
    table::TOPIC.iter().map(entry).filter(is_described).collect()
}
