//! Endpoints that publish one message or get a few, for manual use and scripts.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_amqp::message;
use kontiki_amqp::topology::{Queue, QueueType, VirtualHost};
use kontiki_broker::exchanges::Publish;
use kontiki_broker::queues::{Action, DeliveryState, MESSAGES_MAX, Message, Receive, Settle};
use kontiki_broker::{Operation, Principal};
use serde_json::{Value, json};

use crate::response::{ApiError, Result};
use crate::{exchanges, fields, properties};

const PUBLISH_TIMEOUT: Duration = Duration::from_secs(30);
/// A `get` stops receiving messages once they reach this total size, including their headers.
const GET_BYTES_MAX: usize = 8 << 20;
/// A `get` that only browses looks for available messages in this many pages of this size.
const PEEK_PAGES_MAX: usize = 100;
const PEEK_MESSAGES: u32 = 200;

pub(crate) async fn publish(host: &VirtualHost, exchange: &str, body: &Value) -> Result<Value> {
    let exchange = exchanges::name(exchange);
    host.check_publish(exchange)?;
    let payload = fields::text(body, "payload")?;
    let payload = match fields::text(body, "payload_encoding")? {
        "string" => payload.as_bytes().to_vec(),
        "base64" => STANDARD
            .decode(payload)
            .map_err(|_| ApiError::bad_request("payload is not valid Base64"))?,
        _ => return Err(ApiError::bad_request("payload_encoding: expected string or base64")),
    };
    let properties = properties::read(body)?;
    if let Principal::User(user) = host.session().client().principal()
        && !host.may_impersonate()
        && let user = host.session().client().user_id(user)
        && let Some(named) = properties.user_id().as_ref().filter(|it| it.as_str() != user)
    {
        return Err(ApiError::bad_request(format!(
            "user_id property set to '{named}' but authenticated user was '{user}'"
        )));
    }
    let key = fields::text(body, "routing_key")?;
    let messages = vec![message::publication(key, &properties, payload.into())?];
    let publish = Publish { exchange: host.native(exchange), messages, timeout: PUBLISH_TIMEOUT };
    let published = Box::pin(host.session().publish(publish)).await;
    let mut published = published.map_err(|error| host.exchange_error(exchange, error))?;
    let routed = published.pop().transpose()?.is_some_and(|one| !one.copies.is_empty());
    Ok(json!({ "routed": routed }))
}

pub(crate) async fn get(host: &VirtualHost, name: &str, body: &Value) -> Result<Vec<Value>> {
    let queue = host.queue(name)?;
    if queue.kind == QueueType::Stream {
        return Err(ApiError::bad_request("get is not supported for streams: use a consumer"));
    }
    let action = match fields::text(body, "ackmode")? {
        "ack_requeue_true" | "reject_requeue_true" => {
            Action::Release { delay_ms: None, failed: false }
        }
        "ack_requeue_false" => Action::Acknowledge,
        "reject_requeue_false" => Action::Discard,
        _ => {
            return Err(ApiError::bad_request(
                "ackmode: expected {ack,reject}_requeue_{true,false}",
            ));
        }
    };
    let as_text = match fields::text(body, "encoding")? {
        "auto" => true,
        "base64" => false,
        _ => return Err(ApiError::bad_request("encoding: expected auto or base64")),
    };
    let truncate =
        if body["truncate"].is_null() { usize::MAX } else { fields::number(body, "truncate")? };
    let (count, session) = (fields::number(body, "count")?, host.session());
    // A user who may only browse sees the same messages, without a delivery.
    let browses = matches!(action, Action::Release { .. })
        && !session.can(Operation::Receive, &queue.native)
        && session.can(Operation::Peek, &queue.native);
    let messages = match browses {
        true => peek_messages(host, &queue, count).await?,
        false => receive_messages(host, &queue, count).await?,
    };
    if messages.is_empty() {
        return Ok(Vec::new());
    }
    let mut remaining = Box::pin(host.counts(&queue)).await?.0 as usize;
    if browses {
        remaining = remaining.saturating_sub(messages.len());
    } else {
        let settle = |one: &Message| Settle { receipt: one.receipt.clone(), action, cause: None };
        // A message that cannot be settled is redelivered when its lease expires.
        Box::pin(session.settle(&queue.native, messages.iter().map(settle).collect())).await?;
    }
    let rows = messages.iter().zip((0..messages.len()).rev()).map(|(message, behind)| {
        let delivery = message::delivery(message);
        let bytes = &delivery.body[..delivery.body.len().min(truncate)];
        let (payload, encoding) = match std::str::from_utf8(bytes) {
            Ok(text) if as_text => (text.to_owned(), "string"),
            Ok(_) | Err(_) => (STANDARD.encode(bytes), "base64"),
        };
        json!({
            "exchange": delivery.exchange,
            "routing_key": delivery.routing_key.as_deref().unwrap_or(name),
            "redelivered": delivery.redelivered, "message_count": remaining + behind,
            "properties": properties::to_json(&delivery.properties),
            "payload": payload, "payload_encoding": encoding, "payload_bytes": delivery.body.len(),
        })
    });
    Ok(rows.collect())
}

async fn receive_messages(host: &VirtualHost, queue: &Queue, count: usize) -> Result<Vec<Message>> {
    let (count, mut all, mut bytes) = (count.min(MESSAGES_MAX), Vec::new(), 0);
    while all.len() < count && bytes < GET_BYTES_MAX {
        let max = u32::try_from(count - all.len()).expect("at most MESSAGES_MAX");
        let receive = Receive { queue: queue.native.clone(), max, ..Receive::default() };
        let batch = Box::pin(host.session().receive(receive)).await;
        let batch = batch.map_err(|error| host.queue_error(&queue.name, error))?;
        if batch.is_empty() {
            break;
        }
        bytes += batch.iter().map(message_bytes).sum::<usize>();
        all.extend(batch);
    }
    Ok(all)
}

async fn peek_messages(host: &VirtualHost, queue: &Queue, count: usize) -> Result<Vec<Message>> {
    let (count, mut all, mut bytes, mut next) = (count.min(MESSAGES_MAX), Vec::new(), 0, Some(0));
    for _ in 0..PEEK_PAGES_MAX {
        let Some(from) = next.filter(|_| all.len() < count && bytes < GET_BYTES_MAX) else { break };
        let page = Box::pin(host.session().peek(&queue.native, from, PEEK_MESSAGES)).await;
        let page = page.map_err(|error| host.queue_error(&queue.name, error))?;
        let available = page.messages.into_iter().filter(|it| it.1 == DeliveryState::Available);
        for (message, _) in available.take(count - all.len()) {
            bytes += message_bytes(&message);
            all.push(Message { acquired: message.acquired.saturating_add(1), ..message });
        }
        next = page.next;
    }
    Ok(all)
}

fn message_bytes(message: &Message) -> usize {
    let headers = message.headers.iter().flat_map(|it| [Some(&it.name), it.value.as_ref()]);
    let parts = headers.chain([message.key.as_ref(), Some(&message.body)]);
    parts.flatten().fold(0, |bytes, part| bytes + part.len())
}
