//! Reads a scenario file, and finds the line of each error.

use std::ops::Range;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use kontiki_state::settings::Unit;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::ScenarioFile;

/// The server's sections and settings that would have no effect, by the reason.
const NOT_SIMULATED: [(&str, &str); 5] = [
    ("`nodes` and [zones] describe the nodes", "node"),
    (
        "it does not run that part of the server",
        "listen server tls access storage grpc kafka sqs amqp management kurrentdb console \
         telemetry broker.queues.gauges_max broker.topics.gauges_max",
    ),
    (
        "its disks are unlimited, with fixed settings",
        "segments raft.free_bytes_propose_min raft.free_bytes_append_min",
    ),
    (
        "its clients do not use that feature",
        "broker.compaction broker.groups broker.requests broker.subscribe broker.transactions",
    ),
    ("it removes no node and takes no backup", "cluster.rejoin cluster.backup_age_ms_max"),
];

/// A table, array or value of the file.
struct Item {
    /// The keys and array indexes that lead to the item, such as `faults.0.at_ms`.
    path: String,
    span: Range<usize>,
    is_table: bool,
    /// The milliseconds or bytes of a value such as `"30s"`.
    quantity: Option<i64>,
}

impl ScenarioFile {
    /// Reads and validates a file.
    ///
    /// # Errors
    /// The file is unreadable or invalid, or has a setting that the simulation cannot honor.
    pub fn load(path: &str) -> anyhow::Result<Self> {
        let name = kontiki_text::escape(path);
        // Each run reads the file again, which a pipe does not allow.
        ensure!(Path::new(path).is_file(), "scenario {name} is missing, or not a regular file");
        let bytes = std::fs::read(path).with_context(|| format!("failed to read {name}"))?;
        let text = kontiki_text::decode(&bytes).map_err(|reason| anyhow!("{name}: {reason}"))?;
        Self::parse(&text).map_err(|error| anyhow!("{name}, {}", kontiki_text::escape(error)))
    }

    pub(super) fn parse(original: &str) -> Result<Self, String> {
        let mut text = original.to_owned();
        // From last to first, so that the remaining spans stay valid.
        for item in items(original)?.into_iter().rev() {
            if let Some(number) = item.quantity {
                text.replace_range(item.span, &number.to_string());
            }
        }
        let items = items(&text)?;
        for Item { path, span, .. } in items.iter().filter(|item| !item.is_table) {
            let has_path = |sections: &str| sections.split(' ').any(|it| is_within(path, it));
            if let Some((reason, _)) = NOT_SIMULATED.iter().find(|(_, it)| has_path(it)) {
                let message = format!("the simulation cannot honor {path}: {reason}; remove it");
                return Err(at_line(&text, span.start, &message));
            }
        }
        let file: Self = toml::from_str(&text).map_err(|error| toml_error(&text, &error))?;
        file.validate().map_err(|(key, message)| {
            // A default has no line of its own, but its table has.
            let enclosing = items.iter().filter(|item| is_within(&key, &item.path));
            let closest = enclosing.max_by_key(|item| item.path.len());
            at_line(&text, closest.map_or(0, |item| item.span.start), &message)
        })?;
        Ok(file)
    }
}

fn is_within(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn at_line(text: &str, offset: usize, message: &str) -> String {
    let line = text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
    format!("line {line}: {message}")
}

fn toml_error(text: &str, error: &toml::de::Error) -> String {
    at_line(text, error.span().map_or(0, |span| span.start), error.message())
}

/// Returns all items in the order of the text.
fn items(text: &str) -> Result<Vec<Item>, String> {
    let root = DeTable::parse(text).map_err(|error| toml_error(text, &error))?;
    let mut items = Vec::new();
    for (key, value) in root.get_ref() {
        collect(key.get_ref().to_string(), value, &mut items);
    }
    items.sort_by_key(|item| item.span.start);
    Ok(items)
}

fn collect(path: String, spanned: &Spanned<DeValue<'_>>, items: &mut Vec<Item>) {
    let value = spanned.get_ref();
    for (key, inner) in value.as_table().into_iter().flatten() {
        collect(format!("{path}.{}", key.get_ref()), inner, items);
    }
    for (index, inner) in value.as_array().into_iter().flatten().enumerate() {
        collect(format!("{path}.{index}"), inner, items);
    }
    let quantity = value.as_str().and_then(|text| Unit::of(&path)?.parse(text));
    items.push(Item { path, span: spanned.span(), is_table: value.is_table(), quantity });
}
