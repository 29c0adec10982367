//! `kontiki where`: shows what happened to a message, record or event.

use clap::Args;
use kontiki_client::v1::{self, MessageState, StepKind};
use serde_json::{Value, json};

use super::globals::strip_bom;
use super::output::{self, counted, format_time, line};
use super::{CommandError, Globals};

/// Arguments of `kontiki where`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
ID is one of:
  - the id that `kontiki queue send` printed, or that a gRPC consumer received
  - in queues with the setting track_ms: the MessageId that SQS or SNS gave the sender, an AMQP
    message-id, the header message-id, a deduplication id, or the id of a record or event that a
    feed copied
  - a record, as TOPIC/PARTITION/OFFSET or TOPIC-PARTITION@OFFSET
  - an event, as STORE@POSITION
  - with --topic or --stream: a record's header message-id, or an event's id

Only queues with track_ms record each step. The exit status is 3 if nothing is found.

Examples:
  kontiki queue alter jobs --set track_ms=1d
  kontiki where 2-1f
  kontiki where orders/0/17
  kontiki where order-4711 --topic orders")]
pub struct WhereArgs {
    /// Id of the message, record or event
    #[arg(value_parser = strip_bom)]
    id: String,
    /// Also search the newest records of this topic or event store
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Find an event of this stream, at any age; --topic names the store [default: _events]
    #[arg(long, value_name = "NAME")]
    stream: Option<String>,
}

pub(super) async fn run(args: WhereArgs, globals: &Globals) -> Result<(), CommandError> {
    let mut request = v1::FindMessageRequest::default();
    request.id.clone_from(&args.id);
    request.topic = args.topic.clone().unwrap_or_default();
    request.stream = args.stream.clone().unwrap_or_default();
    let report = globals.client()?.find_message(request).await?;
    if globals.is_json() {
        output::json(&json!({
            "messages": report.messages.iter().map(message_json).collect::<Value>(),
            "records": report.records.iter().map(record_json).collect::<Value>(),
            "warnings": report.warnings,
        }))?;
    } else {
        let records = report.records.iter().map(record_lines);
        let sections: Vec<_> = records.chain(report.messages.iter().map(message_lines)).collect();
        sections.join(&String::new()).iter().try_for_each(|text| line(text))?;
        for warning in &report.warnings {
            output::notice(&format!("warning: {warning}"));
        }
    }
    if !report.messages.is_empty() || !report.records.is_empty() {
        return Ok(());
    }
    let hint = if args.topic.is_none() && args.stream.is_none() {
        "for the id of a record or event, add --topic or --stream"
    } else {
        "a record is found by its header message-id, or as TOPIC/PARTITION/OFFSET"
    };
    Err(CommandError::not_found(format!(
        "found nothing with id {:?} in the queues and topics that you may read: {hint}; a queue \
         knows a sender's id only if it has the setting track_ms, and until that long after the \
         message has left",
        args.id
    )))
}

/// Returns the last part of an enum value's name, in lower case: `lease_expired`.
fn short_name(name: &str, prefix: &str) -> String {
    name.trim_start_matches(prefix).to_ascii_lowercase()
}

fn state_name(state: MessageState) -> String {
    short_name(state.as_str_name(), "MESSAGE_STATE_")
}

fn kind_name(kind: StepKind) -> String {
    short_name(kind.as_str_name(), "STEP_KIND_")
}

fn message_lines(message: &v1::TrackedMessage) -> Vec<String> {
    let v1::TrackedMessage { queue, message_id, steps, .. } = message;
    let note = if message.tracked { "" } else { " (no recorded history)" };
    let state = state_name(message.state());
    let mut lines = vec![format!("Message {message_id} in queue {queue}: {state}{note}")];
    lines.extend(steps.iter().map(|it| format!("  {:24}  {}", format_time(it.time_ms), text(it))));
    if message.steps_omitted > 0 {
        lines.push(format!("  ({} not shown)", counted(message.steps_omitted, "more step")));
    }
    lines
}

/// Describes a step, such as `failed (timeout): "no reply"`.
fn text(step: &v1::MessageStep) -> String {
    let mut text = kind_name(step.kind()).replace("dead_", "dead-").replace('_', " ");
    if !step.consumer.is_empty() {
        text.push_str(&format!(" to {:?}", step.consumer));
    }
    if !step.other_queue.is_empty() {
        let direction = if step.kind() == StepKind::Stored { ", from" } else { " to" };
        text.push_str(&format!("{direction} queue {}", step.other_queue));
    }
    if !step.reason.is_empty() {
        text.push_str(&format!(" ({})", step.reason));
    }
    if !step.error.is_empty() {
        text.push_str(&format!(": {:?}", step.error));
    }
    text
}

fn record_lines(record: &v1::TrackedRecord) -> Vec<String> {
    let v1::TrackedRecord { topic, partition, offset, stream, .. } = record;
    let name = if stream.is_empty() {
        format!("Record {topic}/{partition}/{offset}")
    } else {
        format!("Event {topic}@{} in stream {stream:?}", offset.saturating_add(1))
    };
    let mut lines = vec![if record.stored {
        format!("{name}: stored, timestamp {}", format_time(record.timestamp_ms))
    } else {
        format!("{name}: removed by retention, compaction or a deletion")
    }];
    for v1::RecordReader { kind, name, next_offset, .. } in &record.readers {
        let verb = if next_offset > offset { "has passed" } else { "has not passed" };
        lines.push(format!("  {kind} {name:?} {verb} it (next offset {next_offset})"));
    }
    if record.readers.is_empty() {
        lines.push("  no group or subscription that you may describe has a position here".into());
    }
    lines
}

fn message_json(message: &v1::TrackedMessage) -> Value {
    let step = |step: &v1::MessageStep| {
        json!({
            "time_ms": (step.time_ms > 0).then_some(step.time_ms),
            "kind": kind_name(step.kind()),
            "consumer": step.consumer,
            "reason": step.reason,
            "error": step.error,
            "other_queue": step.other_queue,
        })
    };
    json!({
        "queue": message.queue,
        "message_id": message.message_id,
        "state": state_name(message.state()),
        "tracked": message.tracked,
        "steps": message.steps.iter().map(step).collect::<Value>(),
        "steps_omitted": message.steps_omitted,
    })
}

fn record_json(record: &v1::TrackedRecord) -> Value {
    let reader = |reader: &v1::RecordReader| {
        json!({
            "kind": reader.kind,
            "name": reader.name,
            "next_offset": reader.next_offset,
            "passed": reader.next_offset > record.offset,
        })
    };
    json!({
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "stored": record.stored,
        "timestamp_ms": record.stored.then_some(record.timestamp_ms),
        "stream": record.stream,
        "readers": record.readers.iter().map(reader).collect::<Value>(),
    })
}
