//! Presents the tables of settings: as lists in `--help`, and as JSON for the manual.

use kontiki_broker::topics::{queue_settings, settings as topic_settings};
use kontiki_state::settings::{Description, Range, Values};
use serde_json::{Value, json};

use super::{CommandError, output};

/// The width of a help text, in characters.
const WIDTH: usize = 100;
/// The column at which descriptions start.
const COLUMN: usize = 22;

/// The order of the queue settings in the help. Settings that share an entry have the description
/// of the first. Settings that are not listed follow these.
const QUEUE_ORDER: &[&str] = &[
    "lease_ms",
    "delay_ms",
    "time_to_live_ms",
    "retention_ms",
    "length_max",
    "length_counted",
    "bytes_max",
    "limit_scope",
    "overflow",
    "send_rate_max",
    "send_rate_scope",
    "purge_interval_ms",
    "purge_scope",
    "label.KEY",
    "priority_max",
    "priority_min",
    "priority_order",
    "fair_groups",
    "fifo",
    "retroactive_delay",
    "deduplication",
    "deduplication_header",
    "deduplication_scope",
    "deduplication_window_ms",
    "schema_subject",
    "attempts_max",
    "attempts_counted",
    "backoff_base_ms, backoff_factor, backoff_first_exponent, backoff_max_ms, backoff_jitter",
    "backoff.class.NAME",
    "dead_letter",
    "dead_letter_exchange, dead_letter_routing_key",
    "rejected_may_return",
    "single_active_consumer",
    "consumer_timeout_ms",
    "exclusive",
    "auto_delete",
    "expires_ms",
    "breaker_failure_rate, breaker_window_ms, breaker_min_attempts, breaker_open_ms, \
     breaker_half_open_probes",
    "in_flight_max",
    "track_ms",
];

/// Like [`QUEUE_ORDER`], for topics.
const TOPIC_ORDER: &[&str] = &[
    "retention_ms",
    "retention_bytes",
    "message_bytes_max",
    "durability",
    "compression",
    "timestamp_type",
    "timestamp_ahead_ms_max, timestamp_behind_ms_max",
    "cleanup_policy",
    "producers_max",
    "producer_expiry_ms",
    "event_store",
    "schema_subject",
];
/// The topic settings in the section for compacted topics.
const COMPACTION_ORDER: &[&str] = &[
    "delete_retention_ms",
    "compaction_lag_ms_min",
    "compaction_lag_ms_max",
    "compaction_spares_recent",
    "dirty_ratio_min",
    "lookups",
];
/// The column at which descriptions start in that section.
const COMPACTION_COLUMN: usize = 25;

/// Returns the list of settings in the help of `topic create` and `topic alter`.
pub(super) fn topic_help() -> String {
    let all = topic_settings::describe();
    let others = unlisted(&all, &[TOPIC_ORDER, COMPACTION_ORDER].concat());
    let mut lines = vec![heading("12h, 7d")];
    lines.extend(entries(&all, TOPIC_ORDER, COLUMN));
    lines.extend(entries(&all, &others, COLUMN));
    lines.push("\nSettings of compacted topics:".to_owned());
    lines.extend(entries(&all, COMPACTION_ORDER, COMPACTION_COLUMN));
    lines.join("\n")
}

/// Returns the list of settings in the help of `queue create` and `queue alter`.
pub(super) fn queue_help() -> String {
    let all = queue_descriptions();
    let mut lines = vec![heading("30s, 7d")];
    lines.extend(entries(&all, QUEUE_ORDER, COLUMN));
    lines.extend(entries(&all, &unlisted(&all, QUEUE_ORDER), COLUMN));
    let shared = "same as for topics; see `kontiki topic create --help`";
    lines.extend(entry("message_bytes_max, durability", shared, COLUMN));
    lines.join("\n")
}

/// Prints the tables as JSON, from which `make generate` writes the manual's pages.
pub fn print_tables() -> Result<(), CommandError> {
    let table = |all: Vec<Description>| all.iter().map(to_json).collect::<Value>();
    let (queue, topic) = (table(queue_descriptions()), table(topic_settings::describe()));
    output::json(&json!({ "queue": queue, "topic": topic }))
}

fn queue_descriptions() -> Vec<Description> {
    let mut all = queue_settings::describe();
    all.extend(queue_settings::describe_patterns());
    all
}

fn to_json(setting: &Description) -> Value {
    let values = match &setting.values {
        Values::Keywords(words) => json!({ "keywords": words }),
        Values::Integers(range) | Values::Decimals(range) => {
            let Range { min, max, allows_unlimited } = range;
            json!({ "min": min, "max": max, "allows_unlimited": allows_unlimited })
        }
        Values::Text => json!({}),
    };
    json!({
        "name": setting.name,
        "summary": setting.summary,
        "details": setting.details,
        "default": setting.default,
        "values": values,
    })
}

fn heading(durations: &str) -> String {
    format!(
        "Settings (durations in milliseconds or with a unit: {durations}; sizes in bytes or with a \
         unit: 64MiB):"
    )
}

/// Returns the names of the settings that `order` lacks.
fn unlisted(all: &[Description], order: &[&str]) -> Vec<&'static str> {
    let listed: Vec<&str> = order.iter().flat_map(|names| names.split(", ")).collect();
    all.iter().map(|it| it.name).filter(|name| !listed.contains(name)).collect()
}

/// Returns the lines of the entries in `order`.
fn entries(all: &[Description], order: &[&str], column: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for names in order {
        let first = all.iter().find(|it| names.split(", ").next() == Some(it.name));
        let first = first.expect("the order lists only known settings");
        lines.extend(entry(names, &first.help, column));
    }
    lines
}

/// Returns the lines of one entry. The text starts below the names if they reach its column.
fn entry(names: &str, text: &str, column: usize) -> Vec<String> {
    let mut lines: Vec<String> =
        wrap(names, WIDTH - 2).iter().map(|line| format!("  {line}")).collect();
    let mut label = lines.pop_if(|last| last.len() < column).unwrap_or_default();
    for line in wrap(text, WIDTH - column) {
        lines.push(format!("{label:column$}{line}"));
        label.clear();
    }
    lines
}

/// Splits a text at its line breaks, and at spaces so that no line exceeds `width`.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for paragraph in text.lines() {
        let mut line = String::new();
        for word in paragraph.split(' ') {
            if line.is_empty() {
                line.push_str(word);
            } else if line.len() + 1 + word.len() <= width {
                line.push(' ');
                line.push_str(word);
            } else {
                lines.push(std::mem::replace(&mut line, word.to_owned()));
            }
        }
        lines.push(line);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_that_the_order_lacks_gets_its_own_entry() {
        let all = queue_descriptions();
        let names = unlisted(&all, &QUEUE_ORDER[1..]);
        assert_eq!(
            entries(&all, &names, COLUMN)[0],
            "  lease_ms            lease duration of a received message (default 30000)"
        );
    }

    #[test]
    fn long_names_and_texts_continue_on_the_next_line() {
        let (name, word) = ("n".repeat(20), "w".repeat(76));
        let indent = " ".repeat(COLUMN);
        assert_eq!(
            entry(&name, &format!("{word} a b"), COLUMN),
            [format!("  {name}"), format!("{indent}{word} a"), format!("{indent}b")]
        );
    }
}
