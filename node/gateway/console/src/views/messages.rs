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
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Report"))]
pub(super) struct ReportView<'a> {
    messages: Vec<MessageRow<'a>>,
    records: Vec<RecordRow<'a>>,
    warnings: &'a [String],
}

/// A message in one queue. It has another id in each queue.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "FoundMessage"))]
struct MessageRow<'a> {
    queue: &'a str,
    id: &'a str,
    #[cfg_attr(
        test,
        ts(type = "'available' | 'scheduled' | 'leased' | 'moving' | 'kept' | 'removed'")
    )]
    state: String,
    is_tracked: bool,
    steps: Vec<StepRow<'a>>,
    steps_omitted: u32,
}

/// Texts that do not apply to the kind of step are empty.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "MessageStep"))]
struct StepRow<'a> {
    time_ms: Option<i64>,
    #[cfg_attr(
        test,
        ts(type = "'stored' | 'delivered' | 'released' | 'failed' | 'lease_expired' \
                   | 'rejected' | 'acknowledged' | 'dead_lettered' | 'redriven' | 'dropped' \
                   | 'purged'")
    )]
    kind: String,
    consumer: &'a str,
    reason: &'a str,
    error: &'a str,
    /// The queue that the message came from or goes to; empty if unknown.
    other_queue: &'a str,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "FoundRecord"))]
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
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Reader"))]
struct ReaderRow<'a> {
    #[cfg_attr(test, ts(type = "'group' | 'subscription'"))]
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
