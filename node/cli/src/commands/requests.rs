//! `kontiki request` and `kontiki reply`: request/reply messaging over queues.

use clap::Args;
use kontiki_client::v1;
use serde_json::{Map, Value, json};

use super::globals::ms;
use super::message::{body, headers, headers_json};
use super::topic::{print_result, setting};
use super::{CommandError, Globals, output};

/// Arguments of `kontiki request`.
#[derive(Debug, Args)]
pub struct RequestArgs {
    /// Queue to send the request to
    queue: String,
    /// Request body; read from standard input if omitted
    #[arg(allow_hyphen_values = true)]
    body: Option<String>,
    /// Message key
    #[arg(long)]
    key: Option<String>,
    /// Message header (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    header: Vec<(String, String)>,
    /// Time to wait for the reply, at most 5min; --timeout limits only retries
    #[arg(long = "wait", value_name = "DURATION")]
    #[arg(default_value = "30s", value_parser = ms::<u32>)]
    timeout_ms: u32,
    /// Message priority; higher priorities are delivered first
    #[arg(long, default_value_t = 0)]
    priority: u32,
    /// Message group, for ordering in FIFO queues
    #[arg(long, default_value = "", hide_default_value = true)]
    group: String,
}

/// Arguments of `kontiki reply`.
#[derive(Debug, Args)]
pub struct ReplyArgs {
    /// Reply address: the value of the request's kontiki.reply-to header, or queue:NAME
    reply_to: String,
    /// Reply body; read from standard input if omitted
    #[arg(allow_hyphen_values = true)]
    body: Option<String>,
    /// Message header (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    header: Vec<(String, String)>,
    /// Report that the request failed, with this error text
    #[arg(long, value_name = "TEXT")]
    error: Option<String>,
    /// Value of the request's kontiki.correlation-id header; needed only when replying to a queue
    #[arg(long, default_value = "", hide_default_value = true, value_name = "ID")]
    correlation_id: String,
}

/// Sends a request and prints the reply.
pub(super) async fn request(args: RequestArgs, globals: &Globals) -> Result<(), CommandError> {
    let request = v1::RequestRequest {
        queue: args.queue,
        body: body(args.body)?.into(),
        key: args.key.map(Into::into),
        headers: headers(args.header),
        timeout_ms: args.timeout_ms,
        priority: args.priority,
        group: args.group,
    };
    let response = globals.client()?.request(request).await?;
    if globals.is_json() {
        let mut object = Map::new();
        output::put_bytes(&mut object, "body", Some(&response.body));
        object.insert("headers".to_owned(), headers_json(&response.headers));
        object.insert("error".to_owned(), json!(response.error));
        object.insert("correlation_id".to_owned(), Value::from(response.correlation_id));
        output::json(&Value::from(object))?;
    } else if response.error.is_none() || !response.body.is_empty() {
        output::payload(&response.body)?;
    }
    match response.error {
        None => Ok(()),
        Some(reason) => {
            Err(CommandError::failed(format!("the responder returned an error: {reason}")))
        }
    }
}

/// Sends a reply.
pub(super) async fn reply(args: ReplyArgs, globals: &Globals) -> Result<(), CommandError> {
    let reply = v1::ReplyRequest {
        reply_to: args.reply_to.clone(),
        body: body(args.body)?.into(),
        headers: headers(args.header),
        error: args.error,
        correlation_id: args.correlation_id,
    };
    globals.client()?.reply(reply).await?;
    let text = format!("Sent reply to {}", args.reply_to);
    print_result(globals.is_json(), &text, || json!({ "reply_to": args.reply_to }))
}
