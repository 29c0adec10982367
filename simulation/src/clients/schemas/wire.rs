//! Converts between the history and the client's types. The field of bit 3 is named `3`.

use kontiki_checks::history::schemas::{QUEUE_SUBJECT, Schema, Step, Track, Version};
use kontiki_client::v1::{self, StepKind};
use serde_json::{Map, Value, json};

use crate::clients::schemas::topology::DEAD_LETTERS;

/// Returns the request to register a schema. In the queue's subject, its title is its label.
pub(crate) fn registration(subject: &str, schema: Schema, id: u32) -> v1::RegisterSchemaRequest {
    let bits = (0..u32::BITS).filter(|bit| schema.fields & (1 << bit) != 0);
    let fields: Map<_, _> = bits.map(|bit| (bit.to_string(), json!({"type": "integer"}))).collect();
    let title = schema.title.to_string();
    let text = json!({
        "title": title, "type": "object", "properties": fields, "additionalProperties": false
    });
    let mut definition = v1::Schema::default();
    (definition.format, definition.text) = (v1::SchemaFormat::Json.into(), text.to_string());
    let mut request = v1::RegisterSchemaRequest::default();
    (request.subject, request.schema, request.id) = (subject.to_owned(), Some(definition), id);
    if subject == QUEUE_SUBJECT {
        request.label = title;
    }
    request
}

/// Parses a schema. A text that the workload did not write gets a title that no schema has.
pub(crate) fn schema(text: &str) -> Schema {
    let value: Value = serde_json::from_str(text).unwrap_or_default();
    let title = value["title"].as_str().and_then(|title| title.parse().ok()).unwrap_or(u64::MAX);
    let bits = (0..u32::BITS).filter(|bit| value["properties"].get(bit.to_string()).is_some());
    Schema { title, fields: bits.map(|bit| 1_u32 << bit).sum() }
}

pub(crate) fn version(version: &v1::SchemaVersion) -> Version {
    Version { number: version.version, id: version.id }
}

pub(crate) fn track(message: &v1::TrackedMessage) -> Track {
    Track {
        id: message.message_id.clone(),
        is_dead_letter: message.queue == DEAD_LETTERS,
        is_removed: message.state() == v1::MessageState::Removed,
        is_kept: message.state() == v1::MessageState::Kept,
        is_shortened: message.steps_omitted > 0,
        steps: message.steps.iter().map(step).collect(),
    }
}

fn step(step: &v1::MessageStep) -> Step {
    // The consumer's protocol and address follow its name.
    let consumer = step.consumer.split(' ').next().and_then(|name| name.parse().ok());
    let kinds = [
        (StepKind::Stored, Step::Stored),
        (StepKind::Delivered, Step::Delivered(consumer.unwrap_or(0))),
        (StepKind::Released, Step::Returned),
        (StepKind::LeaseExpired, Step::Returned),
        (StepKind::Failed, Step::Failed),
        (StepKind::Rejected, Step::Rejected),
        (StepKind::Acknowledged, Step::Acknowledged),
        (StepKind::DeadLettered, Step::DeadLettered),
        (StepKind::Dropped, Step::Dropped),
    ];
    kinds.into_iter().find(|(kind, _)| *kind == step.kind()).map_or(Step::Other, |(_, step)| step)
}
