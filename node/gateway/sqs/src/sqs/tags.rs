//! Queue tags. Each tag is a separate label, so that updates of different tags do not conflict.

use std::collections::BTreeMap;

use super::settings::Change;
use crate::call::{Call, Queue};
use crate::fault::Fault;
use crate::wire::text::is_xml_char;
use crate::wire::{Member, Writer};

const TAGS: Member = Member::new("Tags", "Tag").with_entry("Key", "Value");
/// `CreateQueue` spells the member name in lower case.
const OF_CREATE: Member = Member::new("tags", "Tag").with_entry("Key", "Value");
const LABEL: &str = "sqs.tag.";
const TAGS_MAX: usize = 50;
const KEY_CHARS_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 256;

pub(super) fn of_new_queue(call: &Call<'_>, change: &mut Change) -> Result<(), Fault> {
    set(&call.input.text_map(OF_CREATE)?, 0, change)
}

pub(super) async fn add(call: &Call<'_>, queue: &Queue<'_>) -> Result<(), Fault> {
    let tags = call.input.text_map(TAGS)?;
    if tags.is_empty() {
        return Err(Fault::missing("Tags"));
    }
    let mut change = Change::default();
    set(&tags, of(queue).filter(|(key, _)| !tags.contains_key(key)).count(), &mut change)?;
    change.apply(queue).await
}

pub(super) async fn remove(call: &Call<'_>, queue: &Queue<'_>) -> Result<(), Fault> {
    let keys = call.input.texts(Member::new("TagKeys", "TagKey"))?;
    if keys.is_empty() {
        return Err(Fault::missing("TagKeys"));
    }
    let reset = keys.into_iter().map(setting).collect();
    Change { reset, ..Change::default() }.apply(queue).await
}

pub(super) fn list(queue: &Queue<'_>, out: &mut Writer) {
    out.text_map(TAGS, of(queue));
}

fn of<'a>(queue: &'a Queue<'_>) -> impl Iterator<Item = (&'a str, &'a String)> {
    let labels = queue.info.settings.labels.iter();
    labels.filter_map(|(name, value)| Some((name.strip_prefix(LABEL)?, value)))
}

fn setting(key: &str) -> String {
    format!("label.{LABEL}{key}")
}

/// Validates `tags` and adds them to `change`. `others` is the number of the queue's other tags.
fn set(tags: &BTreeMap<&str, &str>, others: usize, change: &mut Change) -> Result<(), Fault> {
    if tags.len() + others > TAGS_MAX {
        return Err(Fault::invalid(format!("Too many tags: a queue can have at most {TAGS_MAX}.")));
    }
    let fits = |text: &str, max| {
        text.chars().count() <= max && text.chars().all(|it| is_xml_char(it) && !it.is_control())
    };
    for (key, value) in tags {
        if key.is_empty() || !fits(key, KEY_CHARS_MAX) || !fits(value, VALUE_CHARS_MAX) {
            let reason = format!(
                "A tag key must have 1 to {KEY_CHARS_MAX} printable characters, and a value at \
                 most {VALUE_CHARS_MAX}"
            );
            return Err(Fault::value("Tags", key, reason));
        }
        change.setting(&setting(key), value);
    }
    Ok(())
}
