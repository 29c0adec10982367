//! `kontiki publish`: publishes one message, or each line of standard input, to an exchange.

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use super::bodies::{Input, report, send_lines};
use super::globals::ms;
use super::lines::ENCODING;
use super::message::body;
use super::output::{self, counted};
use super::position::timestamp_ms;
use super::topic::setting;
use super::{CommandError, Globals};
use crate::text::InputEncoding;

/// Arguments of `kontiki publish`.
#[derive(Debug, Args)]
pub struct PublishArgs {
    /// Exchange name; "" is the default exchange, which routes to the queue named by --key
    exchange: String,
    /// Message body; read from standard input if omitted
    #[arg(allow_hyphen_values = true)]
    body: Option<String>,
    /// Routing key
    #[arg(long, default_value = "", hide_default_value = true)]
    key: String,
    /// Additional routing key, visible to consumers (repeatable)
    #[arg(long, value_name = "KEY")]
    cc: Vec<String>,
    /// Additional routing key, hidden from consumers (repeatable)
    #[arg(long, value_name = "KEY")]
    bcc: Vec<String>,
    /// Message header (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    header: Vec<(String, String)>,
    /// Fail if a message is not routed to any queue
    #[arg(long)]
    mandatory: bool,
    /// Delay delivery by this duration, such as 30s
    #[arg(long = "delay", value_name = "DURATION")]
    #[arg(value_parser = ms::<u64>)]
    delay_ms: Option<u64>,
    /// Delay delivery until this time: milliseconds since 1970, or a time such as
    /// 2026-01-31T12:00:00Z; overrides --delay
    #[arg(long = "deliver-at", value_name = "TIME")]
    #[arg(value_parser = timestamp_ms)]
    deliver_at_ms: Option<i64>,
    /// Expire the message after this duration, such as 7d
    #[arg(long = "time-to-live", value_name = "DURATION")]
    #[arg(value_parser = ms::<u64>)]
    time_to_live_ms: Option<u64>,
    /// Message priority; higher priorities are delivered first
    #[arg(long, default_value_t = 0)]
    priority: u32,
    /// Message group, for ordering in FIFO queues
    #[arg(long, default_value = "", hide_default_value = true)]
    group: String,
    /// Deduplication id; messages with the same id are stored only once. Lines of standard input
    /// get the ids ID/1, ID/2 and so on
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    deduplication_id: String,
    /// How standard input is split into messages
    #[arg(long, value_enum, default_value = "lines", conflicts_with = "body")]
    input: Input,
    #[arg(long, value_name = "NAME", conflicts_with = "body", help = ENCODING)]
    encoding: Option<InputEncoding>,
}

/// Runs `kontiki publish`.
pub(super) async fn run(mut args: PublishArgs, globals: &Globals) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    args.input.check(args.encoding)?;
    if args.body.is_some() || args.input == Input::Whole {
        let body = body(args.body.take())?;
        let published = publish(&admin, &args, vec![(args.deduplication_id.clone(), body)]);
        let results = published.await?;
        if json {
            output::json(&results.iter().map(result_json).collect::<Value>())?;
        } else {
            report_results(&results, false)?;
        }
        return first_error(results);
    }
    let send = async |messages| {
        let results = publish(&admin, &args, messages).await?;
        report_results(&results, json)?;
        first_error(results)
    };
    send_lines(args.encoding, &args.deduplication_id, "published", send).await
}

fn result_json(result: &v1::publish_response::Result) -> Value {
    let error = result.error.as_ref().map(|error| error.message.clone());
    json!({ "queues": result.queues, "message_ids": result.message_ids, "error": error })
}

/// Prints a line for each message, so that the output does not depend on batching.
fn report_results(
    results: &[v1::publish_response::Result],
    json: bool,
) -> Result<(), CommandError> {
    for result in results.iter().filter(|result| json || result.error.is_none()) {
        let text = match result.queues {
            0 => "Dropped message: not routed to any queue".to_owned(),
            queues => format!("Published message to {}", counted(queues, "queue")),
        };
        report(json, &text, || result_json(result))?;
    }
    Ok(())
}

fn first_error(results: Vec<v1::publish_response::Result>) -> Result<(), CommandError> {
    let failed = results.into_iter().find_map(|result| result.error);
    failed.map_or(Ok(()), |error| Err(kontiki_client::Error::from(error).into()))
}

/// Publishes a batch of (deduplication id, body) pairs.
async fn publish(
    admin: &Admin,
    args: &PublishArgs,
    bodies: Vec<(String, Vec<u8>)>,
) -> Result<Vec<v1::publish_response::Result>, CommandError> {
    let headers: Vec<v1::Header> = args
        .header
        .iter()
        .map(|(name, value)| {
            let value = Some(value.clone().into());
            v1::Header { name: name.clone(), value }
        })
        .collect();
    let messages = bodies.into_iter().map(|(deduplication_id, body)| {
        let message = v1::OutgoingMessage {
            body: body.into(),
            headers: headers.clone(),
            delay_ms: args.delay_ms,
            priority: args.priority,
            group: args.group.clone(),
            deduplication_id,
            deliver_at_ms: args.deliver_at_ms,
            time_to_live_ms: args.time_to_live_ms,
            key: None,
        };
        v1::Publication {
            routing_key: args.key.clone(),
            mandatory: args.mandatory,
            message: Some(message),
            cc: args.cc.clone(),
            bcc: args.bcc.clone(),
        }
    });
    let messages = messages.collect();
    let exchange = args.exchange.clone();
    let request = v1::PublishRequest { exchange, messages, timeout_ms: 0, correlation_id: 0 };
    Ok(admin.publish(request).await?.results)
}
