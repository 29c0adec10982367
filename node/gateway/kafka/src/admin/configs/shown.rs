//! Config entries as `DescribeConfigs` and `CreateTopics` return them.

use kontiki_broker::topics::settings::Setting;

use super::table::{self, Meaning, Type};

/// Origin of a config value, as Kafka's `ConfigSource` code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::admin) enum Source {
    /// Set explicitly on the topic.
    Topic = 1,
    /// Set in the node's configuration.
    Node = 4,
    /// Not set: the default applies.
    Default = 5,
}

/// A config with its current value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::admin) struct Shown {
    pub(in crate::admin) name: &'static str,
    pub(in crate::admin) value: String,
    pub(in crate::admin) source: Source,
    /// Name and value of the default that applies if the config is not set.
    pub(super) default: (&'static str, String),
    pub(super) kind: Type,
    pub(super) about: &'static str,
}

/// Returns all Kafka configs of a topic, given its Kontiki settings. `quorum` is the number of
/// replicas that must store a write before it is acknowledged.
pub(in crate::admin) fn of_topic(settings: &[Setting], quorum: u32) -> Vec<Shown> {
    let shown = |row: &'static table::Row| {
        let always = |value: &str| (value.to_owned(), value.to_owned(), Source::Default);
        let (value, default, source) = match row.meaning {
            Meaning::Always(value, _) | Meaning::Tunes(value) => always(value),
            Meaning::Quorum => always(&quorum.to_string()),
            Meaning::Own(name, words) => {
                let setting = settings.iter().find(|setting| setting.name == name);
                let setting = setting.expect("the table lists only existing settings");
                let theirs = |ours: &str| {
                    let word = words.iter().find(|(_, word)| *word == ours);
                    word.map_or(ours, |(word, _)| *word).to_owned()
                };
                let source = if setting.is_chosen { Source::Topic } else { Source::Default };
                (theirs(&setting.value), theirs(&setting.default), source)
            }
        };
        let named = if row.default.is_empty() { row.name } else { row.default };
        let (kind, about) = (row.kind, row.about);
        Shown { name: row.name, value, source, default: (named, default), kind, about }
    };
    table::TOPIC.iter().map(shown).collect()
}
