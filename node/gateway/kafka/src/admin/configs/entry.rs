//! Config entries as `DescribeConfigs` and `CreateTopics` return them.

use kontiki_broker::topics::settings::Setting;

use super::table::{self, ConfigMapping, ConfigType, ROLE_SETTINGS};

/// Origin of a config value, as Kafka's `ConfigSource` code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::admin) enum ConfigSource {
    /// Set explicitly on the topic.
    Topic = 1,
    /// Set in the node's configuration.
    Node = 4,
    /// Not set: the default applies.
    Default = 5,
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

/// Returns all Kafka configs of a topic, given its Kontiki settings. `quorum` is the number of
/// replicas that must store a write before it is acknowledged.
pub(in crate::admin) fn of_topic(settings: &[Setting], quorum: u32) -> Vec<ConfigEntry> {
    let entry = |row: &'static table::ConfigDefinition| {
        let always = |value: &str| (value.to_owned(), value.to_owned(), ConfigSource::Default);
        let (value, default, source) = match row.mapping {
            ConfigMapping::Fixed(value, _) | ConfigMapping::Ignored(value) => always(value),
            ConfigMapping::Quorum => always(&quorum.to_string()),
            ConfigMapping::Native(name, value_map) => {
                let setting = settings.iter().find(|setting| setting.name == name);
                let setting = setting.expect("the table lists only existing settings");
                let kafka_value = |native_value: &str| {
                    let word = value_map.iter().find(|(_, word)| *word == native_value);
                    word.map_or(native_value, |(word, _)| *word).to_owned()
                };
                let source =
                    if setting.is_overridden { ConfigSource::Topic } else { ConfigSource::Default };
                (kafka_value(&setting.value), kafka_value(&setting.default), source)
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
    let is_described = |one: &ConfigEntry| !one.is_role() || one.value != one.default.1;
    table::TOPIC.iter().map(entry).filter(is_described).collect()
}
