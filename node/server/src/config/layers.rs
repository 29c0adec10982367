//! Configuration layers (file, environment, flags), and merging them into one configuration.

use std::ops::Range;
use std::path::{Path, PathBuf};

use kontiki_state::settings::Unit;
use serde::Deserialize;
use toml::de::DeTable;
use toml::{Table, Value};

use super::{Config, ConfigError, InvalidOption, deleted};

/// Prefix of the environment variables. Two underscores separate the parts of a key, as in
/// `KONTIKI_RAFT__HEARTBEAT_MS`.
const PREFIX: &str = "KONTIKI_";

/// Tables with user-defined keys. A later layer replaces such a table instead of merging into it.
const REPLACED_TABLES: &[&str] = &["node.initial_members", "node.labels"];

/// The settings from one source: a file, an environment variable or a flag.
#[derive(Debug, Clone)]
pub struct Layer {
    origin: String,
    table: Table,
}

impl Layer {
    /// Reads the settings from a TOML file.
    ///
    /// # Errors
    /// The file is unreadable, is not valid TOML, or contains an unknown or mistyped setting.
    pub fn file(path: &Path) -> Result<Self, ConfigError> {
        let bytes = std::fs::read(path)
            .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
        let text = kontiki_text::decode(&bytes)
            .map_err(|reason| ConfigError::File { path: path.to_owned(), reason })?;
        Self::text(path, &text)
    }

    /// Parses the contents of a TOML file. `path` is used only in error messages.
    ///
    /// # Errors
    /// The text is not valid TOML, or contains an unknown or mistyped setting.
    pub fn text(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let invalid = |error, text: &str| ConfigError::File {
            path: path.to_owned(),
            reason: describe(&error, text),
        };
        let text = without_units(text).map_err(|error| invalid(error, text))?;
        let table = text.parse::<Table>().map_err(|error| invalid(error, &text))?;
        let origin = path.display().to_string();
        deleted::check(&table, &origin)?;
        // Parse as `Config` only to get errors that name the line and key. The result is not used.
        toml::from_str::<Config>(&text).map_err(|error| invalid(error, &text))?;
        Ok(Self { origin, table })
    }

    /// Returns one layer for each `KONTIKI_*` environment variable. Ignores variables without `__`
    /// in their name: they belong to flags or other programs.
    ///
    /// # Errors
    /// A variable names an unknown setting or has an invalid value.
    pub fn environment(
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Vec<Self>, ConfigError> {
        let mut layers = Vec::new();
        for (name, value) in variables {
            let Some(rest) = name.strip_prefix(PREFIX).filter(|rest| rest.contains("__")) else {
                continue;
            };
            let key = rest.to_lowercase().replace("__", ".");
            layers.push(Self::setting(&name, &key, &value)?);
        }
        // Sorted by name, because the order of environment variables is unspecified.
        layers.sort_by(|one, other| one.origin.cmp(&other.origin));
        Ok(layers)
    }

    /// Parses one setting from a key, such as `raft.heartbeat_ms`, and a TOML value or unquoted
    /// string. Durations and sizes may have a unit, as in `30s`.
    pub fn setting(origin: &str, key: &str, value: &str) -> Result<Self, ConfigError> {
        let parsed = format!("value = {value}").parse::<Table>().ok();
        let parsed = parsed.and_then(|mut table| table.remove("value"));
        let unit = Unit::of(key);
        let quantity = unit.and_then(|unit| unit.parse(value)).map(Value::Integer);
        let text = Value::String(value.to_owned());
        deleted::check(&nested(key, text.clone()), origin)?;
        let mut reason = String::new();
        for candidate in parsed.into_iter().chain(quantity).chain([text]) {
            let table = nested(key, candidate);
            match Config::deserialize(table.clone()) {
                Ok(_) => return Ok(Self { origin: origin.to_owned(), table }),
                Err(error) if reason.is_empty() => reason = error.to_string().trim_end().to_owned(),
                Err(_) => {}
            }
        }
        let unit = unit.map(|unit| format!("; expected {}", unit.examples())).unwrap_or_default();
        // The value is not quoted, because a misspelled setting can have a secret.
        let reason = format!("{key}: {reason}{unit}");
        Err(ConfigError::Override { origin: origin.to_owned(), reason })
    }

    fn sets(&self, key: &str) -> bool {
        let mut parts = key.split('.');
        let first = parts.next().and_then(|part| self.table.get(part));
        parts.try_fold(first, |at, part| at.map(|value| value.get(part))).flatten().is_some()
    }
}

/// Describes an error in `text` by its line number and key. The library's own message quotes the
/// line, which can have a secret.
fn describe(error: &toml::de::Error, text: &str) -> String {
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
        return error.message().to_owned();
    };
    let (number, line) = (before.split('\n').count(), before.rsplit('\n').next());
    let key = line.and_then(|line| line.split_once('=')).map(|(key, _)| key.trim());
    let key = key.map(|key| format!(", {key}")).unwrap_or_default();
    format!("line {number}{key}: {}", error.message())
}

/// Replaces values such as `"30s"` and `"64MiB"` with milliseconds and bytes, preserving line
/// numbers. Values that do not parse stay strings, which deserialization then rejects.
fn without_units(text: &str) -> Result<String, toml::de::Error> {
    let mut quantities = Vec::new();
    find_quantities(DeTable::parse(text)?.get_ref(), "", &mut quantities);
    // Replace from last to first, so that the remaining spans stay valid.
    quantities.sort_by_key(|(span, _)| std::cmp::Reverse(span.start));
    let mut text = text.to_owned();
    for (span, number) in quantities {
        text.replace_range(span, &number.to_string());
    }
    Ok(text)
}

fn find_quantities(table: &DeTable<'_>, path: &str, found: &mut Vec<(Range<usize>, i64)>) {
    for (key, value) in table {
        let name = key.get_ref();
        let path = if path.is_empty() { name.to_string() } else { format!("{path}.{name}") };
        if let Some(inner) =
            value.get_ref().as_table().filter(|_| !REPLACED_TABLES.contains(&&*path))
        {
            find_quantities(inner, &path, found);
        }
        let text = value.get_ref().as_str();
        if let Some(number) = text.and_then(|text| Unit::of(name)?.parse(text)) {
            found.push((value.span(), number));
        }
    }
}

fn nested(key: &str, value: Value) -> Table {
    let mut parts = key.rsplit('.');
    let last = parts.next().unwrap_or_default();
    let inner = Table::from_iter([(last.to_owned(), value)]);
    parts.fold(inner, |table, part| Table::from_iter([(part.to_owned(), Value::Table(table))]))
}

/// Merges the layers over the defaults and validates the result. Later layers take precedence.
///
/// # Errors
/// Returns the first invalid setting, with the source of its value.
pub fn load(layers: &[Layer]) -> Result<Config, ConfigError> {
    let mut merged =
        Table::try_from(Config::default()).expect("the configuration serializes to TOML");
    for layer in layers {
        merge(&mut merged, &layer.table, "");
    }
    let config = Config::deserialize(merged).map_err(|error| ConfigError::File {
        path: PathBuf::from("(merged from all sources)"),
        reason: error.to_string(),
    })?;
    config.validate().map_err(|invalid| with_origin(layers, invalid))?;
    Ok(config)
}

/// Converts a validation error into a [`ConfigError`] that names the source of the value.
pub fn with_origin(layers: &[Layer], invalid: InvalidOption) -> ConfigError {
    let origin = layers.iter().rev().find(|layer| layer.sets(&invalid.key));
    ConfigError::Invalid { text: invalid.text, origin: origin.map(|layer| layer.origin.clone()) }
}

fn merge(into: &mut Table, from: &Table, path: &str) {
    for (key, value) in from {
        let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
        match (into.get_mut(key), value) {
            (Some(Value::Table(below)), Value::Table(above))
                if !REPLACED_TABLES.contains(&path.as_str()) =>
            {
                merge(below, above, &path);
            }
            (Some(_) | None, _) => {
                into.insert(key.clone(), value.clone());
            }
        }
    }
}
