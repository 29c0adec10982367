//! `kontiki publish`: publishes one message, or each line of standard input, to an exchange.

use std::time::Duration;

use clap::Args;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::globals::ms;
use super::lines::{ENCODING, Lines};
use super::output::{self, counted, line};
use super::position::timestamp_ms;
use super::topic::setting;
use super::{CommandError, Globals};
use crate::text::{InputEncoding, Line};

/// Maximum number of messages per request.
const BATCH_MESSAGES_MAX: usize = 500;
/// Approximate maximum size of the message bodies in one request.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Time to wait for another line before sending a partial batch.
const LINGER: Duration = Duration::from_millis(20);

/// Arguments of `kontiki publish`.
#[derive(Debug, Args)]
pub struct PublishArgs {
    /// Exchange name; "" is the default exchange, which routes to the queue named by --key
    exchange: String,
    /// Message body; if omitted, each line of standard input is published as a message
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
    #[arg(long, value_name = "MS", value_parser = ms::<u64>)]
    delay_ms: Option<u64>,
    /// Delay delivery until this time: milliseconds since 1970, or a time such as
    /// 2026-01-31T12:00:00Z; overrides --delay-ms
    #[arg(long, value_name = "MS", value_parser = timestamp_ms)]
    deliver_at_ms: Option<i64>,
    /// Expire the message after this duration, such as 7d
    #[arg(long, value_name = "MS", value_parser = ms::<u64>)]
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
    #[arg(long, value_name = "NAME", conflicts_with = "body", help = ENCODING)]
    encoding: Option<InputEncoding>,
}

/// Runs `kontiki publish`.
pub(super) async fn run(mut args: PublishArgs, globals: &Globals) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    if let Some(body) = args.body.take() {
        let published = publish(&admin, &args, vec![(args.deduplication_id.clone(), body.into())]);
        let results = published.await?;
        if json {
            output::json(&results.iter().map(result_json).collect::<Value>())?;
        }
        return report_results(results, json);
    }
    let mut lines = Lines::from_stdin(args.encoding)?;
    lines.check(|_| Ok(())).map_err(|error| error.with_note("nothing was published"))?;
    let mut lines = lines.read();
    let mut number = 0_u64;
    loop {
        let (bodies, next) = next_batch(&mut lines).await;
        if !bodies.is_empty() {
            let messages = bodies.into_iter().map(|body| {
                number += 1;
                let id = match args.deduplication_id.as_str() {
                    "" => String::new(),
                    id => format!("{id}/{number}"),
                };
                (id, body)
            });
            let results = publish(&admin, &args, messages.collect()).await?;
            if json {
                // Print one JSON object per input line, so that the output does not depend on
                // batching.
                let mut out = std::io::stdout();
                results
                    .iter()
                    .try_for_each(|result| output::json_line(&mut out, &result_json(result)))?;
            }
            report_results(results, json)?;
        }
        match next {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(error) => {
                return Err(error.with_note(format!(
                    "published {} before the error",
                    counted(number, "message")
                )));
            }
        }
    }
}

/// Reads the next batch of input lines. Also returns whether more may follow, or the error that
/// ended the input.
async fn next_batch(
    lines: &mut mpsc::Receiver<Result<Line, CommandError>>,
) -> (Vec<Vec<u8>>, Result<bool, CommandError>) {
    let mut batch = Vec::new();
    let mut bytes = 0;
    let mut next = lines.recv().await;
    loop {
        match next {
            None => return (batch, Ok(false)),
            Some(Err(error)) => return (batch, Err(error)),
            Some(Ok(line)) => {
                bytes += line.bytes.len();
                batch.push(line.bytes);
            }
        }
        if batch.len() >= BATCH_MESSAGES_MAX || bytes >= BATCH_BYTES_MAX {
            return (batch, Ok(true));
        }
        next = match tokio::time::timeout(LINGER, lines.recv()).await {
            Ok(next) => next,
            Err(_) => return (batch, Ok(true)),
        };
    }
}

fn result_json(result: &v1::publish_response::Result) -> Value {
    let error = result.error.as_ref().map(|error| error.message.clone());
    json!({ "queues": result.queues, "message_ids": result.message_ids, "error": error })
}

/// Prints the result of each message, unless `json` is set, and returns the first error.
fn report_results(
    results: Vec<v1::publish_response::Result>,
    json: bool,
) -> Result<(), CommandError> {
    for result in results.iter().filter(|result| !json && result.error.is_none()) {
        match result.queues {
            0 => line("Dropped message: not routed to any queue")?,
            queues => line(&format!("Published message to {}", counted(queues, "queue")))?,
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_before_an_invalid_line_are_returned() {
        let (lines, mut receiver) = mpsc::channel(4);
        let line = |number, text: &str| Line { number, bytes: text.into() };
        for item in
            [Ok(line(1, "a")), Ok(line(2, "b")), Err(CommandError::usage("line 3 is wrong"))]
        {
            lines.send(item).await.expect("the receiver is open");
        }
        let (batch, next) = next_batch(&mut receiver).await;
        assert_eq!(batch, [b"a", b"b"]);
        assert_eq!(next.expect_err("the third line is invalid").to_string(), "line 3 is wrong");
        drop(lines);
        assert!(matches!(next_batch(&mut receiver).await, (rest, Ok(false)) if rest.is_empty()));
    }
}
