//! Queue tags. Each tag is stored as a separate metadata entry of the queue, so that updates of
//! different tags do not conflict.

use std::collections::BTreeMap;

use super::settings::SettingsChange;
use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::Fault;
use crate::wire::text::is_xml_char;
use crate::wire::{Member, Writer};

const TAGS: Member = Member::new("Tags", "Tag").with_entry("Key", "Value");
/// The tags parameter of `CreateQueue`, whose name is lower case, unlike in other SQS actions.
const CREATE_QUEUE_TAGS: Member = Member::new("tags", "Tag").with_entry("Key", "Value");
const LABEL_PREFIX: &str = "sqs.tag.";
const TAGS_MAX: usize = 50;
const KEY_CHARS_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 256;

pub(super) fn add_initial(
    call: &RequestContext<'_>,
    change: &mut SettingsChange,
) -> Result<(), Fault> {
    set(&call.input.text_map(CREATE_QUEUE_TAGS)?, 0, change)
}

pub(super) async fn add(
    call: &RequestContext<'_>,
    queue: &AuthorizedQueue<'_>,
) -> Result<(), Fault> {
    let tags = call.input.text_map(TAGS)?;
    if tags.is_empty() {
        return Err(Fault::missing("Tags"));
    }
    let mut change = SettingsChange::default();
    set(&tags, queue_tags(queue).filter(|(key, _)| !tags.contains_key(key)).count(), &mut change)?;
    change.apply(queue).await
}

pub(super) async fn remove(
    call: &RequestContext<'_>,
    queue: &AuthorizedQueue<'_>,
) -> Result<(), Fault> {
    let keys = call.input.texts(Member::new("TagKeys", "TagKey"))?;
    if keys.is_empty() {
        return Err(Fault::missing("TagKeys"));
    }
    let reset = keys.into_iter().map(setting_name).collect();
    SettingsChange { reset, ..SettingsChange::default() }.apply(queue).await
}

pub(super) fn list(queue: &AuthorizedQueue<'_>, out: &mut Writer) {
    out.text_map(TAGS, queue_tags(queue));
}

fn queue_tags<'a>(queue: &'a AuthorizedQueue<'_>) -> impl Iterator<Item = (&'a str, &'a String)> {
    let labels = queue.info.settings.labels.iter();
    labels.filter_map(|(name, value)| Some((name.strip_prefix(LABEL_PREFIX)?, value)))
}

fn setting_name(key: &str) -> String {
    format!("label.{LABEL_PREFIX}{key}")
}

/// Validates `tags` and adds them to `change`. `others` is the number of the queue's other tags.
fn set(
    tags: &BTreeMap<&str, &str>,
    others: usize,
    change: &mut SettingsChange,
) -> Result<(), Fault> {
    if tags.len() + others > TAGS_MAX {
        return Err(Fault::invalid(format!("Too many tags: a queue can have at most {TAGS_MAX}.")));
    }
    let is_valid = |text: &str, max| {
        text.chars().count() <= max && text.chars().all(|it| is_xml_char(it) && !it.is_control())
    };
    for (key, value) in tags {
        if key.is_empty() || !is_valid(key, KEY_CHARS_MAX) || !is_valid(value, VALUE_CHARS_MAX) {
            let reason = format!(
                "A tag key must have 1 to {KEY_CHARS_MAX} printable characters, and a value at \
                 most {VALUE_CHARS_MAX}"
            );
            return Err(Fault::invalid_value("Tags", key, reason));
        }
        change.setting(&setting_name(key), value);
    }
    Ok(())
}
