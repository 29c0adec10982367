//! The kinds of objects. The fields of each struct are the keys of its table in the file, which
//! `docs/operate/apply.md` describes.

pub(crate) mod binding;
pub(crate) mod converter;
pub(crate) mod exchange;
mod filter;
mod owner;
pub(crate) mod parameter;
pub(crate) mod queue;
pub(crate) mod role;
pub(crate) mod rule;
pub(crate) mod schema;
pub(crate) mod subject;
pub(crate) mod subscription;
pub(crate) mod topic;

use kontiki_state::catalog::{Catalog, Labels, SharePartition, Topic, host};
use serde_json::Value;

use crate::edit::{Refusal, invalid};

/// The label in which the AMQP gateway stores a client's declaration.
const DECLARATION: &str = kontiki_broker::topics::adoption::LABEL;

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Returns a member of the AMQP declaration in `labels`, or null.
fn declared(labels: &Labels, member: &str) -> Value {
    let parsed = labels.get(DECLARATION).and_then(|text| serde_json::from_str::<Value>(text).ok());
    parsed.and_then(|all| all.get(member).cloned()).unwrap_or_default()
}

/// Keeps a stored AMQP declaration that a definition omits, so that its client can repeat it.
fn keep_declaration(stored: &Labels, wanted: &mut Labels) {
    if let Some(text) = stored.get(DECLARATION) {
        wanted.entry(DECLARATION.to_owned()).or_insert_with(|| text.clone());
    }
}

/// Whether a topic or queue belongs to a running client or link. It is never exported or pruned.
fn is_unmanaged(topic: &Topic) -> bool {
    let Some(queue) = &topic.queue else { return topic.settings().is_mirror };
    let name = host::local(&topic.name);
    queue.exclusive
        || queue.auto_delete
        || ["amq.gen-", "kontiki.gen-", SharePartition::PREFIX]
            .iter()
            .any(|prefix| name.starts_with(prefix))
        || !declared(&queue.labels, "owner").is_null()
}

/// Returns the queue or topic with this name. Fails if the other kind has the name.
fn find_topic<'a>(
    catalog: &'a Catalog,
    name: &str,
    is_queue: bool,
) -> Result<Option<&'a Topic>, Refusal> {
    let found = catalog.topic_named(name);
    if found.is_some_and(|topic| topic.queue.is_some() != is_queue) {
        let other = if is_queue { "topic" } else { "queue" };
        return Err(invalid(format!("name {name:?} belongs to a {other}: choose another name")));
    }
    Ok(found)
}

fn undefined(key: &str, name: &str) -> Refusal {
    invalid(format!("{key} {name:?} does not exist: define it, or correct the name"))
}
