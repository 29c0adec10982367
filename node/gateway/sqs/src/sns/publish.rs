//! `Publish` and `PublishBatch`.

use bytes::Bytes;
use kontiki_broker::exchanges::{Publication, Publish};
use kontiki_broker::queues::{Header, Outgoing};
use uuid::Uuid;

use super::topics::Topic;
use super::{NOTIFICATION, PAGE, RAW, subscriptions};
use crate::batch::{self, Batch};
use crate::call::{Call, TIMEOUT};
use crate::fault::Fault;
use crate::message::attributes::Attributes;
use crate::message::{self, notification};
use crate::wire::json::document;
use crate::wire::text::{as_xml_text, is_xml_char};
use crate::wire::{Input, Member, Writer};

const BATCH: Batch = Batch {
    entries: Member::query("PublishBatchRequestEntries.member"),
    successful: Member::query("Successful.member"),
    failed: Member::query("Failed.member"),
};
/// Maximum size of a message, and of all messages in a batch.
const BYTES_MAX: usize = 256 << 10;
const SUBJECT_CHARS_MAX: usize = 100;

/// A validated message from a request.
struct Checked {
    id: Uuid,
    message: Outgoing,
    /// The header that marks the message as a notification.
    mark: Header,
    bytes: usize,
}

pub(super) async fn one(call: &Call<'_>, out: &mut Writer) -> Result<(), Fault> {
    let topic = Topic::of(call)?;
    let checked = read(call, &topic, call.input)?;
    batch::check_message_bytes(checked.bytes, BYTES_MAX)?;
    for outcome in publish(call, &topic, vec![Ok(checked)]).await? {
        out.plain("MessageId", outcome?);
    }
    Ok(())
}

pub(super) async fn many(call: &Call<'_>, out: &mut Writer) -> Result<(), Fault> {
    let topic = Topic::of(call)?;
    let (ids, entries) = BATCH.read(call.input)?;
    let all: Vec<_> = entries.into_iter().map(|entry| read(call, &topic, entry)).collect();
    batch::check_bytes(all.iter().flatten().map(|it| it.bytes).sum(), BYTES_MAX)?;
    let outcomes = publish(call, &topic, all).await?;
    BATCH.write(out, &ids, &outcomes, |out, id| out.plain("MessageId", id));
    Ok(())
}

/// Publishes each message once per delivery format (raw or notification) in use.
async fn publish(
    call: &Call<'_>,
    topic: &Topic,
    all: Vec<Result<Checked, Fault>>,
) -> Result<Vec<Result<Uuid, Fault>>, Fault> {
    subscriptions::resume(call, topic).await?;
    let keys = keys(call, topic)?;
    let mut messages = Vec::new();
    for checked in all.iter().flatten() {
        for &key in keys {
            let (routing_key, mut message) = (key.to_owned(), checked.message.clone());
            message.headers.extend((key == NOTIFICATION).then(|| checked.mark.clone()));
            messages.push(Publication { routing_key, message, ..Publication::default() });
        }
    }
    let mut published = Vec::new();
    if !messages.is_empty() {
        let exchange = topic.exchange.name.clone();
        published = call.session.publish(Publish { exchange, messages, timeout: TIMEOUT }).await?;
    }
    let mut published = published.chunks(keys.len());
    let outcome = |checked: Result<Checked, Fault>| {
        let id = checked?.id;
        let failure = published.next().into_iter().flatten().find_map(|it| it.as_ref().err());
        failure.map_or(Ok(id), |error| Err(error.clone().into()))
    };
    Ok(all.into_iter().map(outcome).collect())
}

/// Returns the routing keys of the delivery formats that the topic's subscriptions use. Publishing
/// in another format would count as unroutable.
fn keys(call: &Call<'_>, topic: &Topic) -> Result<&'static [&'static str], Fault> {
    let keys = call.gateway.catalog.active_keys(&topic.exchange.name, PAGE as usize + 1)?;
    let is_wanted = |key: &str| keys.len() > PAGE as usize || keys.iter().any(|it| it == key);
    Ok(match (is_wanted(RAW), is_wanted(NOTIFICATION)) {
        (true, true) => &[RAW, NOTIFICATION],
        (false, true) => &[NOTIFICATION],
        (_, false) => &[RAW],
    })
}

fn read(call: &Call<'_>, topic: &Topic, input: Input<'_>) -> Result<Checked, Fault> {
    let given = message::body(input, "Message")?;
    let body = match input.text("MessageStructure")? {
        Some("json") => for_queues(input.required("Message")?)?,
        _ => given.clone(),
    };
    let subject = input.text("Subject")?;
    let is_line = |text: &str| {
        (1..=SUBJECT_CHARS_MAX).contains(&text.chars().count())
            && text.chars().all(|it| is_xml_char(it) && !it.is_control())
    };
    if let Some(wrong) = subject.filter(|subject| !is_line(subject)) {
        let reason = format!("Must be 1 to {SUBJECT_CHARS_MAX} printable characters");
        return Err(Fault::value("Subject", wrong, reason));
    }
    let (group, deduplication_id) = topic.order().ids(input, given)?;
    let attributes = Attributes::read(input, Member::query("MessageAttributes.entry"))?;
    let (id, headers) = (call.gateway.unique_id(), attributes.headers());
    Ok(Checked {
        id,
        message: Outgoing {
            body,
            headers,
            group,
            deduplication_id,
            deduplication_namespace: topic.deduplication_namespace(call),
            ..Outgoing::default()
        },
        mark: notification::mark(&topic.arn, id, subject, call.session.wall_ms()),
        bytes: given.len() + attributes.bytes(),
    })
}

/// Selects the SQS payload of a message with `MessageStructure=json`.
fn for_queues(message: &str) -> Result<Bytes, Fault> {
    let texts = document(message).map_err(|why| Fault::value("Message", message, why))?;
    let text = |key| texts.get(key).and_then(serde_json::Value::as_str);
    let chosen = text("default").map(|default| text("sqs").unwrap_or(default));
    let chosen = chosen.filter(|text| !text.is_empty() && as_xml_text(text.as_bytes()).is_some());
    let reason = "Must have a default entry, and each entry must be a valid message";
    Ok(chosen.ok_or_else(|| Fault::value("Message", message, reason))?.to_owned().into())
}
