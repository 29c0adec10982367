//! Changes the settings of a topic or queue.

use std::sync::Arc;

use kontiki_storage::batch::WriteBatch;

use super::create_topic::{check_labels, check_overrides, check_subject};
use crate::catalog::command::AlterTopic;
use crate::catalog::topic::schema_subject;
use crate::catalog::{Catalog, Reply, Topic};
use crate::rejection::Rejection;

pub(super) fn apply(
    catalog: &mut Catalog,
    alter: &AlterTopic,
    batch: &mut WriteBatch,
) -> Result<Reply, Rejection> {
    let (reply, topic) = plan(catalog, alter)?;
    if let Some(topic) = topic {
        catalog.note_grace(&topic, batch);
        catalog.put_topic(topic, batch);
    }
    Ok(reply)
}

/// Validates a change. Returns the reply, and the topic unless it stays the same.
pub(super) fn plan(
    catalog: &Catalog,
    alter: &AlterTopic,
) -> Result<(Reply, Option<Topic>), Rejection> {
    let level = catalog.require_cluster()?.feature_level;
    let existing = catalog.active_topic(alter.topic)?;
    let current = existing.settings_version;
    if let Some(expected) = alter.settings_version.filter(|expected| *expected != current) {
        return Err(Rejection::SettingsChanged { topic: alter.topic, expected, current });
    }
    let mut overrides = existing.overrides.clone();
    for name in &alter.reset {
        overrides.reset(*name);
    }
    overrides.set(&alter.set);
    let is_store = existing.settings().event_store;
    if overrides.effective().event_store != is_store {
        let expected = format!("{is_store}: it is fixed at creation; create another topic");
        return Err(Rejection::invalid("setting event_store", !is_store, &expected));
    }
    check_overrides(&overrides, existing.queue.is_some(), level)?;
    let queue = match (&existing.queue, &alter.queue) {
        (Some(current), Some(changed)) => {
            current.validate_change(changed)?;
            changed.check_level(level)?;
            check_labels(catalog, changed.label_bytes().saturating_sub(current.label_bytes()))?;
            Some(Arc::new(changed.clone()))
        }
        (None, Some(_)) => return Err(Rejection::TopicNotAQueue(alter.topic)),
        (current, None) => current.clone(),
    };
    check_subject(catalog, schema_subject(&overrides, queue.as_deref()))?;
    if alter.validate_only {
        return Ok((Reply::Valid, None));
    }
    if overrides == existing.overrides && queue == existing.queue {
        return Ok((altered_reply(existing), None));
    }
    let (old, new) = (existing.settings(), overrides.effective());
    let (old, new) = ((&old, existing.queue.as_deref()), (&new, queue.as_deref()));
    // A client's declaration is no consent to the loss of restored messages.
    if !old.1.zip(new.1).is_some_and(|(old, new)| new.is_adopted && !old.is_adopted) {
        overrides.grace = overrides.grace.map(|grace| grace.after_change(old, new));
    }
    let settings_version = current + 1;
    let topic = Topic { overrides, settings_version, queue, ..existing.clone() };
    Ok((altered_reply(&topic), Some(topic)))
}

fn altered_reply(topic: &Topic) -> Reply {
    Reply::TopicAltered {
        settings_version: topic.settings_version,
        settings: topic.settings(),
        partitions: topic.partitions.clone(),
    }
}
