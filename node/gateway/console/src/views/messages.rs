//! The search for a message, record or event by its id.

use kontiki_broker::Error;
use kontiki_broker::v1::{
    FindMessageRequest, MessageStep, RecordReader, TrackedMessage, TrackedRecord,
};
use serde::{Deserialize, Serialize};

use crate::request::{Route, ViewRequest, json, route};

pub(super) const ROUTES: &[Route] = &[route!(Read "messages" => find)];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Params {
    id: String,
    topic: String,
    stream: String,
}

#[derive(Serialize)]
struct ReportView<'a> {
    messages: Vec<MessageRow<'a>>,
    records: Vec<RecordRow<'a>>,
    warnings: &'a [String],
}

#[derive(Serialize)]
struct MessageRow<'a> {
    queue: &'a str,
    id: &'a str,
    state: String,
    is_tracked: bool,
    steps: Vec<StepRow<'a>>,
    steps_omitted: u32,
}

/// Texts that do not apply to the kind of step are empty.
#[derive(Serialize)]
struct StepRow<'a> {
    time_ms: Option<i64>,
    kind: String,
    consumer: &'a str,
    reason: &'a str,
    error: &'a str,
    other_queue: &'a str,
}

#[derive(Serialize)]
struct RecordRow<'a> {
    topic: &'a str,
    partition: u32,
    offset: String,
    is_stored: bool,
    timestamp_ms: Option<i64>,
    /// The stream of an event.
    stream: Option<&'a str>,
    readers: Vec<ReaderRow<'a>>,
}

#[derive(Serialize)]
struct ReaderRow<'a> {
    kind: &'a str,
    name: &'a str,
    next_offset: String,
    has_passed: bool,
}

async fn find(request: &ViewRequest<'_>) -> Result<String, Error> {
    let Params { id, topic, stream } = request.params()?;
    let report = request.session.find_message(FindMessageRequest { id, topic, stream }).await?;
    json(&ReportView {
        messages: report.messages.iter().map(message_row).collect(),
        records: report.records.iter().map(record_row).collect(),
        warnings: &report.warnings,
    })
}

/// Returns an enum value's name without its prefix, in lower case: `lease_expired`.
fn short_name(name: &str, prefix: &str) -> String {
    name.trim_start_matches(prefix).to_ascii_lowercase()
}

fn message_row(message: &TrackedMessage) -> MessageRow<'_> {
    MessageRow {
        queue: &message.queue,
        id: &message.message_id,
        state: short_name(message.state().as_str_name(), "MESSAGE_STATE_"),
        is_tracked: message.tracked,
        steps: message.steps.iter().map(step_row).collect(),
        steps_omitted: message.steps_omitted,
    }
}

fn step_row(step: &MessageStep) -> StepRow<'_> {
    StepRow {
        time_ms: (step.time_ms > 0).then_some(step.time_ms),
        kind: short_name(step.kind().as_str_name(), "STEP_KIND_"),
        consumer: &step.consumer,
        reason: &step.reason,
        error: &step.error,
        other_queue: &step.other_queue,
    }
}

fn record_row(record: &TrackedRecord) -> RecordRow<'_> {
    RecordRow {
        topic: &record.topic,
        partition: record.partition,
        offset: record.offset.to_string(),
        is_stored: record.stored,
        timestamp_ms: record.stored.then_some(record.timestamp_ms),
        stream: (!record.stream.is_empty()).then_some(record.stream.as_str()),
        readers: record.readers.iter().map(|reader| reader_row(reader, record.offset)).collect(),
    }
}

fn reader_row(reader: &RecordReader, offset: u64) -> ReaderRow<'_> {
    ReaderRow {
        kind: &reader.kind,
        name: &reader.name,
        next_offset: reader.next_offset.to_string(),
        has_passed: reader.next_offset > offset,
    }
}
