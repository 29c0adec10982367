//! Parses and formats topic settings, which clients send and receive as strings. Each setting has a
//! [row](SettingName::row), whose range the state machine enforces too.

use std::collections::BTreeMap;

use kontiki_base::Error;
use kontiki_base::options::bounds;
use kontiki_state::catalog::FeatureLevel;
pub use kontiki_state::settings::{
    Description, KafkaConfigs, MESSAGE_BYTES_MAX_MAX, MESSAGE_BYTES_MAX_MIN, Values,
    kafka_config_bytes_max,
};
use kontiki_state::settings::{Overrides, SettingName, Settings};

/// Maximum characters of a value or name quoted in an error.
const QUOTED_CHARS_MAX: usize = 64;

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
pub fn show(settings: &Settings) -> BTreeMap<String, String> {
    let shown = SettingName::ALL.into_iter();
    shown.map(|name| (name.as_str().to_owned(), show_one(settings, name))).collect()
}

/// Describes all settings, with the defaults of a topic that a native client creates.
pub fn describe() -> Vec<Description> {
    let mut overrides = Overrides::default();
    overrides.keep_by_default(FeatureLevel::NEWEST);
    let defaults = overrides.effective();
    SettingName::ALL.into_iter().map(|name| name.row().describe(&defaults)).collect()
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
    let invalid =
        |expected: String| Error::invalid(&format!("setting {name}"), quoted(text), &expected);
    name.row().parse(overrides, text).map_err(invalid)
}

fn show_one(settings: &Settings, name: SettingName) -> String {
    name.row().show(settings)
}

fn quoted(text: &str) -> String {
    let shown: String = text.chars().take(QUOTED_CHARS_MAX).collect();
    let more = if shown.len() < text.len() { "..." } else { "" };
    format!("{shown:?}{more}")
}

#[cfg(test)]
mod tests;
