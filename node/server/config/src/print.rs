//! The configuration in force, as a TOML file that explains itself.

use std::fmt::Write as _;

use toml::{Table, Value};

use super::Config;
use super::meaning::{SECTIONS, Section};

/// All settings with their values, each under what it means. The text is a configuration file.
#[must_use]
pub fn to_toml(config: &Config) -> String {
    let table = Value::Table(Table::try_from(config).expect("settings are TOML"));
    let mut text = String::from(
        "# Every setting of this node, with the value that is in force. Times are in milliseconds\n\
         # and sizes in bytes; in quotes they may have a unit, such as \"30s\" or \"64MiB\".\n",
    );
    for section in SECTIONS {
        let Some(parent) = section.name.strip_suffix(".NAME") else {
            let values = section.name.split('.').try_fold(&table, |at, part| at.get(part));
            print_section(&mut text, section, section.name, values);
            continue;
        };
        let named = table.get(parent).and_then(Value::as_table).filter(|named| !named.is_empty());
        for (name, values) in named.into_iter().flatten() {
            print_section(&mut text, section, &format!("{parent}.{name}"), Some(values));
        }
        if named.is_none() {
            // What could be there, as a comment.
            let mut example = String::new();
            print_section(&mut example, section, section.name, None);
            let (title, settings) = example.trim_start().split_once('\n').unwrap_or_default();
            write!(text, "\n# {title}\n{settings}").expect("a string takes everything");
        }
    }
    text
}

fn print_section(text: &mut String, section: &Section, name: &str, values: Option<&Value>) {
    let is_section =
        |name: &str| SECTIONS.iter().any(|other| other.name == format!("{}.{name}", section.name));
    let settings = section.settings();
    if settings.iter().all(|setting| is_section(setting.name)) {
        return;
    }
    write!(text, "\n[{name}]\n").expect("a string takes everything");
    for setting in settings.iter().filter(|setting| !is_section(setting.name)) {
        for line in &setting.meaning {
            writeln!(text, "# {line}").expect("a string takes everything");
        }
        match values.and_then(|values| values.get(setting.name)) {
            Some(value) => writeln!(text, "{} = {value}", setting.name),
            None => writeln!(text, "# {} =", setting.name),
        }
        .expect("a string takes everything");
    }
}
