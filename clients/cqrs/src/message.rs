//! The headers of commands, queries and replies, which the Python client shares.

use bytes::Bytes;
use kontiki_client::{Failure, Response, Verdict, v1};
use serde::de::DeserializeOwned;

use crate::{Error, json};

/// Names the command or query.
pub(crate) const TYPE: &str = "type";
/// Identifies a command across repeats.
pub(crate) const COMMAND_ID: &str = "command-id";
pub(crate) const REPLY_TO: &str = "reply-to";
/// The API's limit on the error of a reply.
const REASON_BYTES_MAX: usize = 1_024;
/// The API's limit on a message group.
const GROUP_BYTES_MAX: usize = 128;

pub(crate) fn header(name: &str, value: impl Into<String>) -> v1::Header {
    v1::Header { name: name.to_owned(), value: Some(Bytes::from(value.into())) }
}

fn value<'a>(message: &'a v1::IncomingMessage, name: &str) -> Option<&'a [u8]> {
    message.headers.iter().find(|header| header.name == name)?.value.as_deref()
}

/// Returns the text of a message's first header with this name.
pub(crate) fn text(message: &v1::IncomingMessage, name: &str) -> Option<String> {
    value(message, name).map(|value| String::from_utf8_lossy(value).into_owned())
}

/// Like [`text`], but refuses invalid bytes, because replacing them could make two ids equal.
pub(crate) fn id(message: &v1::IncomingMessage, name: &str) -> Result<Option<String>, Error> {
    value(message, name).map(|value| utf8(name, value)).transpose()
}

/// Decodes an id or a key, which the error calls `subject`.
pub(crate) fn utf8(subject: &str, bytes: &[u8]) -> Result<String, Error> {
    str::from_utf8(bytes).map(str::to_owned).map_err(|_| not_utf8(subject, bytes))
}

pub(crate) fn not_utf8(subject: &str, bytes: &[u8]) -> Error {
    Error::Invalid(format!("{subject} is not UTF-8: \"{}\"", bytes.escape_ascii()))
}

/// Like [`text`], but an empty header counts as absent.
fn non_empty(message: &v1::IncomingMessage, name: &str) -> Option<String> {
    text(message, name).filter(|text| !text.is_empty())
}

/// Decodes a command, a query, or an event that a feed has copied.
pub(crate) fn decode<T: DeserializeOwned>(message: &v1::IncomingMessage) -> Result<T, Error> {
    let name = non_empty(message, TYPE).or_else(|| non_empty(message, "kontiki.event.type"));
    let name = name.ok_or_else(|| Error::Invalid(format!("message has no header {TYPE:?}")))?;
    // A feed without a filter copies every type of event, so no program may ever know this one.
    let is_from_feed = || non_empty(message, TYPE).is_none();
    match (json::decode_variant(&name, &message.body), message.conversion_error()) {
        (Err(error), _) if json::lacks_variant::<T>(&name) => match is_from_feed() {
            true => Err(error),
            false => Err(Error::UnknownType(format!("unknown type {name:?}: {error}"))),
        },
        (_, Some(reason)) => Err(Error::UnknownType(format!("unknown type version: {reason}"))),
        (decoded, None) => decoded,
    }
}

/// Returns the message group for an aggregate's id. Only FIFO and fair queues use it.
pub(crate) fn group(id: &str) -> String {
    id[..id.floor_char_boundary(GROUP_BYTES_MAX)].to_owned()
}

/// Shortens a reason to fit a reply. Without control characters, its JSON also fits the result of
/// an idempotency key.
pub(crate) fn reason(text: &str) -> String {
    text[..text.floor_char_boundary(REASON_BYTES_MAX)].replace(char::is_control, " ")
}

pub(crate) fn reply_address(message: &v1::IncomingMessage) -> Option<String> {
    non_empty(message, "kontiki.reply-to").or_else(|| non_empty(message, REPLY_TO))
}

pub(crate) fn expects_reply(message: &v1::IncomingMessage) -> bool {
    reply_address(message).is_some()
}

/// Whether the sender waits for the reply, and can therefore send the message again.
pub(crate) fn has_caller(message: &v1::IncomingMessage) -> bool {
    reply_address(message).is_some_and(|to| !to.starts_with("queue:"))
}

/// Reports an error to the sender, or dead-letters the message if no reply is expected.
pub(crate) fn refuse(message: &v1::IncomingMessage, error: &Error) -> Verdict {
    if expects_reply(message) {
        Verdict::Reply(Response::failed(reason(&error.to_string())))
    } else {
        tracing::warn!(id = message.message_id, %error, "invalid message; rejecting it");
        Verdict::RejectBecause(Failure::new("invalid", error))
    }
}

/// Returns a message to its queue, where the backoff and the limit on attempts apply.
pub(crate) fn retry(message: &v1::IncomingMessage, error: &Error) -> Verdict {
    tracing::warn!(id = message.message_id, %error, "processing failed; releasing the message");
    Verdict::RetryBecause(Failure::new("unit", error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, serde::Deserialize)]
    enum Event {
        Closed,
    }

    #[test]
    fn an_empty_type_or_reply_address_is_absent() {
        let headers =
            vec![header(TYPE, ""), header(REPLY_TO, ""), header("kontiki.event.type", "Closed")];
        let message = v1::IncomingMessage { headers, ..Default::default() };
        assert!(!expects_reply(&message));
        assert_eq!(decode::<Event>(&message), Ok(Event::Closed));
    }

    #[test]
    fn an_id_that_is_not_utf8_is_refused() {
        let binary = v1::Header { name: COMMAND_ID.to_owned(), value: Some(vec![0xff].into()) };
        let headers = vec![binary, header("other", "é")];
        let message = v1::IncomingMessage { headers, ..Default::default() };
        let expected = Error::Invalid(r#"command-id is not UTF-8: "\xff""#.to_owned());
        assert_eq!(id(&message, COMMAND_ID), Err(expected));
        assert_eq!(id(&message, "other"), Ok(Some("é".to_owned())));
        assert_eq!(id(&message, "missing"), Ok(None));
    }
}
