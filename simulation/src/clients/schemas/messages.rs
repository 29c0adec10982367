//! Sends valid and invalid messages, settles them, and looks them up at the end.

use futures_util::future::join_all;
use kontiki_checks::history::schemas::{
    QUEUE_SUBJECT, Schema, SchemasCall as Call, SchemasResponse as Response, Step,
};
use kontiki_client::{Admin, Error, v1};

use crate::clients::schemas::actor::Actor;
use crate::clients::schemas::topology::QUEUE;
use crate::clients::schemas::{registry, wire};

/// The error code of a value that does not match its schema.
const SCHEMA_VIOLATION: u32 = 1151;
const ID_HEADER: &str = "message-id";
const LEASE_MS: u32 = 600;
/// The number of concurrent lookups; it is below a node's limit.
const LOOKUPS: usize = 8;

pub(crate) async fn send(actor: Actor<'_>) {
    let mut declared = None;
    while !actor.is_stopped() {
        // The message follows at once, so the node that validates it must have the new version.
        if declared.is_none() || actor.chance(25) {
            let schema = Schema { title: actor.unique(), fields: 1 << actor.random(0..8) };
            declared = registry::register(&actor, QUEUE_SUBJECT, schema, 0).await.or(declared);
        }
        if let Some(schema) = declared {
            send_one(&actor, schema).await;
        }
        actor.pause(100..600).await;
    }
}

async fn send_one(actor: &Actor<'_>, schema: Schema) {
    let (message, field) = (actor.unique(), schema.fields.trailing_zeros());
    let (label, field, value, is_valid) = match actor.random(0..12) {
        0 => (schema.title, field, "null", false),
        // Other versions of the subject may have this field.
        1 => (schema.title, field + 1, "1", false),
        // No version has this label.
        2 => (message, field, "1", false),
        _ => (schema.title, field, "1", true),
    };
    let header = |(name, value): (&str, u64)| v1::Header {
        name: name.to_owned(),
        value: Some(value.to_string().into()),
    };
    let outgoing = v1::OutgoingMessage {
        body: format!("{{\"{field}\":{value}}}").into(),
        headers: [(ID_HEADER, message), ("version", label)].map(header).into(),
        ..v1::OutgoingMessage::default()
    };
    let request = v1::SendRequest {
        queue: QUEUE.to_owned(),
        messages: vec![outgoing],
        ..v1::SendRequest::default()
    };
    let admin = actor.shared.environment.client.admin();
    let work = async {
        match admin.send(request).await {
            Ok(mut sent) => Ok(Response::Sent(sent.results.pop().unwrap_or_default().message_id)),
            Err(error) if error.code == SCHEMA_VIOLATION => Ok(Response::Refused),
            Err(error) => Err(error),
        }
    };
    actor.shared.messages.borrow_mut().push(message);
    actor.op(Call::Send { message, is_valid }, Box::pin(work)).await;
}

pub(crate) async fn consume(actor: Actor<'_>, queue: &str) {
    let admin = actor.shared.environment.client.admin();
    while !actor.is_stopped() {
        let (consumer, mut receipt) = (actor.unique(), String::new());
        let work = Box::pin(receive(&admin, queue, consumer, &mut receipt));
        if let Some(Response::Received { .. }) = actor.op(Call::Receive(consumer), work).await {
            if actor.chance(10) {
                actor.pause(LEASE_MS / 2..2 * LEASE_MS).await;
            }
            let step = match actor.random(0..10) {
                0..5 => Step::Acknowledged,
                5..8 => Step::Failed,
                _ => Step::Rejected,
            };
            let work = Box::pin(settle(&admin, queue.to_owned(), vec![receipt], step));
            actor.op(Call::Settle(consumer, step), work).await;
        }
        actor.pause(20..200).await;
    }
}

async fn receive(
    admin: &Admin,
    queue: &str,
    consumer: u64,
    receipt: &mut String,
) -> Result<Response, Error> {
    let request = v1::ReceiveRequest {
        queue: queue.to_owned(),
        lease_ms: LEASE_MS.into(),
        wait_ms: 1_000,
        consumer: consumer.to_string(),
        ..v1::ReceiveRequest::default()
    };
    let Some(received) = admin.receive(request).await?.messages.pop() else {
        return Ok(Response::Missing);
    };
    let v1::IncomingMessage { message_id: id, headers, deliveries, receipt: own, .. } = received;
    *receipt = own;
    let header = headers.into_iter().find(|it| it.name == ID_HEADER).and_then(|it| it.value);
    let message = String::from_utf8_lossy(&header.unwrap_or_default()).parse().unwrap_or(0);
    Ok(Response::Received { message, id, deliveries })
}

async fn settle(
    admin: &Admin,
    queue: String,
    receipts: Vec<String>,
    step: Step,
) -> Result<Response, Error> {
    let response = if step == Step::Acknowledged {
        admin.acknowledge(v1::AcknowledgeRequest { queue, receipts, even_if_ended: false }).await?
    } else if step == Step::Failed {
        let (failed, delay_ms) = (true, Some(50));
        let rest = v1::ReleaseRequest::default();
        admin.release(v1::ReleaseRequest { queue, receipts, failed, delay_ms, ..rest }).await?
    } else {
        admin.reject(v1::RejectRequest { queue, receipts, ..v1::RejectRequest::default() }).await?
    };
    let is_done = response.results.first().is_some_and(|result| result.error.is_none());
    Ok(if is_done { Response::Done } else { Response::Missing })
}

pub(crate) async fn find_all(actor: Actor<'_>) {
    for messages in actor.shared.messages.take().chunks(LOOKUPS) {
        join_all(messages.iter().map(|message| find(&actor, *message))).await;
    }
}

async fn find(actor: &Actor<'_>, message: u64) {
    let request = v1::FindMessageRequest { id: message.to_string(), ..Default::default() };
    let work = async {
        loop {
            let found = actor.shared.environment.client.find_message(request.clone()).await?;
            // An unavailable shard causes a warning, not an error.
            if !found.warnings.iter().any(|warning| warning.starts_with("could not search")) {
                return Ok(Response::Found(found.messages.iter().map(wire::track).collect()));
            }
            actor.pause(200..500).await;
        }
    };
    actor.op(Call::Find(message), Box::pin(work)).await;
}
