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
use crate::text::{Line, Written};

/// Maximum number of messages per request.
const AT_ONCE: usize = 500;
/// Approximate maximum size of the message bodies in one request.
const AT_ONCE_BYTES: usize = 1 << 20;
/// Time to wait for another line before sending a partial batch.
const PATIENCE: Duration = Duration::from_millis(20);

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
    encoding: Option<Written>,
}

/// Runs `kontiki publish`.
pub(super) async fn run(mut args: PublishArgs, globals: &Globals) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    if let Some(body) = args.body.take() {
        let published = publish(&admin, &args, vec![(args.deduplication_id.clone(), body.into())]);
        let results = published.await?;
        if json {
            output::json(&results.iter().map(shown).collect::<Value>())?;
        }
        return end(results, json);
    }
    let mut lines = Lines::of_input(args.encoding)?;
    lines.check(|_| Ok(())).map_err(|error| error.and("nothing was published"))?;
    let mut lines = lines.read();
    let mut number = 0_u64;
    loop {
        let (bodies, next) = gather(&mut lines).await;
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
                    .try_for_each(|result| output::json_line(&mut out, &shown(result)))?;
            }
            end(results, json)?;
        }
        match next {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(error) => {
                return Err(
                    error.and(format!("published {} before the error", counted(number, "message")))
                );
            }
        }
    }
}

/// Returns the next batch of lines, and whether more may follow or the error that ended the input.
async fn gather(
    lines: &mut mpsc::Receiver<Result<Line, CommandError>>,
) -> (Vec<Vec<u8>>, Result<bool, CommandError>) {
    let mut gathered = Vec::new();
    let mut bytes = 0;
    let mut next = lines.recv().await;
    loop {
        match next {
            None => return (gathered, Ok(false)),
            Some(Err(error)) => return (gathered, Err(error)),
            Some(Ok(line)) => {
                bytes += line.bytes.len();
                gathered.push(line.bytes);
            }
        }
        if gathered.len() >= AT_ONCE || bytes >= AT_ONCE_BYTES {
            return (gathered, Ok(true));
        }
        next = match tokio::time::timeout(PATIENCE, lines.recv()).await {
            Ok(next) => next,
            Err(_) => return (gathered, Ok(true)),
        };
    }
}

fn shown(result: &v1::publish_response::Result) -> Value {
    let error = result.error.as_ref().map(|error| error.message.clone());
    json!({ "queues": result.queues, "message_ids": result.message_ids, "error": error })
}

/// Prints the result of each message, unless `json` is set, and returns the first error.
fn end(results: Vec<v1::publish_response::Result>, json: bool) -> Result<(), CommandError> {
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
    async fn lines_before_a_wrong_one_are_not_lost() {
        let (lines, mut receiver) = mpsc::channel(4);
        let line = |number, text: &str| Line { number, bytes: text.into() };
        for item in
            [Ok(line(1, "a")), Ok(line(2, "b")), Err(CommandError::usage("line 3 is wrong"))]
        {
            lines.send(item).await.expect("the receiver is open");
        }
        let (gathered, next) = gather(&mut receiver).await;
        assert_eq!(gathered, [b"a", b"b"]);
        assert_eq!(next.expect_err("the third line is invalid").to_string(), "line 3 is wrong");
        drop(lines);
        assert!(matches!(gather(&mut receiver).await, (rest, Ok(false)) if rest.is_empty()));
    }
}
