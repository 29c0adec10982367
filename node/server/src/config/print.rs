//! Prints the effective configuration as commented TOML.

use std::fmt::Write as _;

use toml::{Table, Value};

use super::Config;
use super::descriptions::{SECTIONS, Section};

/// The longest line of a description, in characters.
const DESCRIPTION_WIDTH: usize = 92;

/// Returns the configuration without the secrets in its URLs. All other secrets are in files.
pub fn masked(config: &Config) -> Config {
    let mut value = Value::try_from(config).expect("the configuration serializes to TOML");
    mask("", &mut value);
    value.try_into().expect("masking changes only the contents of strings")
}

fn mask(key: &str, value: &mut Value) {
    match value {
        // A proxy needs no scheme.
        Value::String(text) if text.contains("://") || key.ends_with("proxy") => {
            *text = kontiki_text::mask_url(text);
        }
        Value::Array(items) => items.iter_mut().for_each(|item| mask(key, item)),
        Value::Table(table) => table.iter_mut().for_each(|(key, value)| mask(key, value)),
        Value::String(_)
        | Value::Integer(_)
        | Value::Float(_)
        | Value::Boolean(_)
        | Value::Datetime(_) => {}
    }
}

/// Returns a valid configuration file with every setting, its value and its description.
pub fn to_toml(config: &Config) -> String {
    let table =
        Value::Table(Table::try_from(config).expect("the configuration serializes to TOML"));
    let mut text = String::from(
        "# Effective configuration of this node. Durations are in milliseconds and sizes in \
         bytes;\n# quoted values may have a unit, such as \"30s\" or \"64MiB\".\n# In a \
         URL, *** replaces a secret.\n",
    );
    let find = |name: &str| name.split('.').try_fold(&table, |at, part| at.get(part));
    for section in SECTIONS {
        let Some(parent) = section.name.strip_suffix(".NAME") else {
            print_section(&mut text, section, section.name, find(section.name));
            continue;
        };
        let named = find(parent).and_then(Value::as_table).filter(|named| !named.is_empty());
        for (name, values) in named.into_iter().flatten() {
            print_section(&mut text, section, &format!("{parent}.{name}"), Some(values));
        }
        if named.is_none() {
            // No such section is configured: print a commented-out example.
            let mut example = String::new();
            print_section(&mut example, section, section.name, None);
            let (title, settings) = example.trim_start().split_once('\n').unwrap_or_default();
            write!(text, "\n# {title}\n{settings}").expect("writing to a String cannot fail");
        }
    }
    text
}

fn print_section(text: &mut String, section: &Section, name: &str, values: Option<&Value>) {
    let is_section = |name: &str| {
        let name = format!("{}.{name}", section.name);
        SECTIONS.iter().any(|other| other.name.trim_end_matches(".NAME") == name)
    };
    if section.settings.iter().all(|setting| is_section(setting.name)) {
        return;
    }
    write!(text, "\n[{name}]\n").expect("writing to a String cannot fail");
    for setting in section.settings.iter().filter(|setting| !is_section(setting.name)) {
        let key = setting.name;
        for line in wrap(&section.describe(setting)) {
            writeln!(text, "# {line}").expect("writing to a String cannot fail");
        }
        match values.and_then(|values| values.get(key)) {
            Some(value) => writeln!(text, "{key} = {value}"),
            None => writeln!(text, "# {key} ="),
        }
        .expect("writing to a String cannot fail");
    }
}

/// Splits a description into lines between its words.
fn wrap(description: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in description.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() <= DESCRIPTION_WIDTH => {
                line.push(' ');
                line.push_str(word);
            }
            Some(_) | None => lines.push(word.to_owned()),
        }
    }
    lines
}
