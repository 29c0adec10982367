//! Creates, alters, purges and deletes queues, and sends and deletes messages.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_broker::Error;
use kontiki_broker::queues::{Create, NewMessage, Send};
use serde::Deserialize;
use serde_json::json;

use super::QueueName;
use crate::encoding::{NewContent, Parts};
use crate::request::{ViewRequest, json as to_json};

const SEND_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateInput {
    name: String,
    #[serde(default)]
    settings: BTreeMap<String, String>,
}

pub(super) async fn create(request: &ViewRequest<'_>) -> Result<String, Error> {
    let CreateInput { name, settings } = request.input()?;
    let create = Create { queue: name, settings, validate_only: false, if_not_exists: false };
    let (_, name) = request.session.create_queue(create).await?;
    to_json(&json!({ "name": name }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlterInput {
    name: String,
    #[serde(default)]
    set: BTreeMap<String, String>,
    #[serde(default)]
    reset: Vec<String>,
}

pub(super) async fn alter(request: &ViewRequest<'_>) -> Result<String, Error> {
    let AlterInput { name, set, reset } = request.input()?;
    request.session.alter_queue(&name, set, reset, false).await?;
    to_json(&json!({}))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SendInput {
    name: String,
    content: NewContent,
    delay_ms: Option<i64>,
    #[serde(default)]
    priority: u8,
    #[serde(default)]
    group: String,
}

pub(super) async fn send(request: &ViewRequest<'_>) -> Result<String, Error> {
    let SendInput { name, content, delay_ms, priority, group } = request.input()?;
    let Parts { key, value, headers } =
        content.encode(request.session, std::slice::from_ref(&name)).await?;
    let body = value.unwrap_or_default();
    let message =
        NewMessage { key, body, headers, delay_ms, priority, group, ..NewMessage::default() };
    let send = Send { queue: name.clone(), messages: vec![message], timeout: SEND_TIMEOUT };
    let outcome = Box::pin(request.session.send(send)).await?.pop();
    let outcome = outcome.ok_or_else(|| Error::internal("a send returned no result"))?;
    request.session.audit_change("send", "queue", &name);
    to_json(&json!({ "id": outcome.message_id, "is_duplicate": outcome.duplicate }))
}

pub(super) async fn purge(request: &ViewRequest<'_>) -> Result<String, Error> {
    let QueueName { name } = request.input()?;
    let purged = request.session.purge_queue(&name).await?;
    to_json(&json!({ "purged": purged }))
}

pub(super) async fn delete(request: &ViewRequest<'_>) -> Result<String, Error> {
    let QueueName { name } = request.input()?;
    request.session.delete_queue(&name).await?;
    to_json(&json!({}))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeleteMessagesInput {
    name: String,
    ids: Vec<String>,
}

pub(super) async fn delete_messages(request: &ViewRequest<'_>) -> Result<String, Error> {
    let DeleteMessagesInput { name, ids } = request.input()?;
    let result = request.session.delete_messages(&name, ids).await?;
    to_json(&json!({ "deleted": result.deleted, "skipped": result.skipped }))
}
