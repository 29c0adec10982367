//! `kontiki queue send`: sends one message, or each line of standard input.

use clap::Args;
use kontiki_client::{Admin, codes, v1};
use serde_json::{Value, json};
use v1::send_response::Result as SendResult;

use crate::commands::CommandError;
use crate::commands::bodies::{Input, report, send_lines};
use crate::commands::globals::ms;
use crate::commands::lines::ENCODING;
use crate::commands::message::{body, headers};
use crate::commands::position::timestamp_ms;
use crate::commands::topic::{print_result, setting};
use crate::text::InputEncoding;

/// Arguments of `queue send`.
#[derive(Debug, Args)]
pub struct SendArgs {
    /// Queue name
    queue: String,
    /// Message body; read from standard input if omitted
    #[arg(allow_hyphen_values = true)]
    body: Option<String>,
    /// Message key
    #[arg(long)]
    key: Option<String>,
    /// Message header (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    header: Vec<(String, String)>,
    /// Delay delivery by this duration, such as 30s
    #[arg(long = "delay", value_name = "DURATION")]
    #[arg(value_parser = ms::<u64>)]
    delay_ms: Option<u64>,
    /// Delay delivery until this time: milliseconds since 1970, or such as 2026-01-31T12:00:00Z
    #[arg(long = "deliver-at", value_name = "TIME")]
    #[arg(value_parser = timestamp_ms, conflicts_with = "delay_ms")]
    deliver_at_ms: Option<i64>,
    /// Expire the message after this duration, such as 7d
    #[arg(long = "time-to-live", value_name = "DURATION")]
    #[arg(value_parser = ms::<u64>)]
    time_to_live_ms: Option<u64>,
    /// Message priority; higher priorities are delivered first
    #[arg(long, default_value_t = 0)]
    priority: u32,
    /// Message group, for queues with fifo or fair_groups enabled
    #[arg(long, default_value = "", hide_default_value = true)]
    group: String,
    /// Deduplication id; messages with the same id are stored only once. With --input lines, the
    /// ids are ID/1, ID/2 and so on
    #[arg(long, default_value = "", hide_default_value = true)]
    deduplication_id: String,
    /// How standard input is split into messages
    #[arg(long, value_enum, default_value = "whole", conflicts_with = "body")]
    input: Input,
    #[arg(long, value_name = "NAME", conflicts_with = "body", help = ENCODING)]
    encoding: Option<InputEncoding>,
}

pub(super) async fn run(admin: &Admin, mut args: SendArgs, json: bool) -> Result<(), CommandError> {
    args.input.check(args.encoding)?;
    if args.input == Input::Whole {
        let message = (args.deduplication_id.clone(), body(args.body.take())?);
        let result = send(admin, &args, vec![message]).await?.pop().ok_or_else(|| {
            CommandError::failed("invalid response from the node: the result is missing")
        })?;
        return print_result(json, &result_text(&result), || result_json(&result));
    }
    let send_batch = async |messages: Vec<_>| {
        let (mut rest, mut count_max) = (messages.as_slice(), messages.len());
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(count_max.min(rest.len()));
            match send(admin, &args, batch.to_vec()).await {
                // The queue's size limit applies to a whole request, of which it stores nothing.
                Err(error) if error.code == codes::BATCH_TOO_LARGE && batch.len() > 1 => {
                    count_max = batch.len() / 2;
                }
                results => {
                    for result in results? {
                        report(json, &result_text(&result), || result_json(&result))?;
                    }
                    rest = later;
                }
            }
        }
        Ok(())
    };
    send_lines(args.encoding, &args.deduplication_id, "sent", send_batch).await
}

/// Sends a batch of (deduplication id, body) pairs.
async fn send(
    admin: &Admin,
    args: &SendArgs,
    bodies: Vec<(String, Vec<u8>)>,
) -> Result<Vec<SendResult>, kontiki_client::Error> {
    let messages = bodies.into_iter().map(|(deduplication_id, body)| v1::OutgoingMessage {
        key: args.key.clone().map(Into::into),
        body: body.into(),
        headers: headers(args.header.clone()),
        delay_ms: args.delay_ms,
        deliver_at_ms: args.deliver_at_ms,
        time_to_live_ms: args.time_to_live_ms,
        priority: args.priority,
        group: args.group.clone(),
        deduplication_id,
    });
    let (queue, messages) = (args.queue.clone(), messages.collect());
    Ok(admin.send(v1::SendRequest { queue, messages, ..Default::default() }).await?.results)
}

fn result_text(result: &SendResult) -> String {
    let verb = if result.duplicate { "Skipped duplicate of" } else { "Sent" };
    format!("{verb} message {}", result.message_id)
}

fn result_json(result: &SendResult) -> Value {
    json!({ "message_id": result.message_id, "duplicate": result.duplicate })
}
