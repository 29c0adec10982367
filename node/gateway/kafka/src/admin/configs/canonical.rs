//! The form in which `DescribeConfigs` returns a value. Kafka parses the value and prints it again,
//! whereas its `CreateTopics` repeats the given text.

use std::collections::BTreeSet;

use super::changes::items;
use super::table::ConfigType;

/// Returns `given` as Kafka prints a value of this type.
pub(super) fn value(kind: ConfigType, given: &str) -> String {
    let printed = match kind {
        ConfigType::Boolean => Some(given.to_ascii_lowercase()),
        ConfigType::Int | ConfigType::Long => given.parse::<i64>().ok().map(|it| it.to_string()),
        ConfigType::Double => {
            given.trim_end_matches(['d', 'D', 'f', 'F']).parse::<f64>().ok().map(java_double)
        }
        ConfigType::List => {
            let mut seen = BTreeSet::new();
            Some(items(given).filter(|item| seen.insert(*item)).collect::<Vec<_>>().join(","))
        }
        ConfigType::String => None,
    };
    printed.unwrap_or_else(|| given.to_owned())
}

/// Formats a number as Java's `Double.toString` does.
fn java_double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let scientific = format!("{number:E}");
    if scientific.contains('.') { scientific } else { scientific.replace('E', ".0E") }
}
