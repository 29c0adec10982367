//! The treatment of reserved headers that a client sends. A client may send every header that it
//! can read, so that it can forward a message unchanged. The headers that nodes or consumers trust
//! are not stored under their reserved names, so they cannot be forged.
//!
//! A new reserved header needs an entry in [`treatment`], or messages that have it cannot be sent
//! again.

use std::str::FromStr;

use bytes::Bytes;
use kontiki_records::Header;

use super::properties;
use crate::error::Error;
use crate::options::bounds::RESERVED_PREFIX;

/// The largest value of the AMQP property `expiration`: ten years, as in RabbitMQ.
pub const EXPIRATION_MS_MAX: i64 = 315_360_000_000;
/// The longest data type of an SQS attribute, in bytes.
const DATA_TYPE_BYTES_MAX: usize = 256;
/// The longest `AWSTraceHeader`, in bytes.
const TRACE_BYTES_MAX: usize = 4 << 10;

/// The headers whose values are an application's data, and the names under which clients set them.
const RENAMED: [(&str, &str); 9] = [
    ("kontiki.reply-to", "reply-to"),
    ("kontiki.correlation-id", properties::CORRELATION_ID),
    ("kontiki.reply-error", "kontiki-reply-error"),
    ("kontiki.event.id", properties::MESSAGE_ID),
    ("kontiki.event.content-type", properties::CONTENT_TYPE),
    ("kontiki.event.type", "kontiki-event-type"),
    ("kontiki.event.metadata", "kontiki-event-metadata"),
    ("kontiki.event.tag", "kontiki-event-tag"),
    ("kontiki.encoding", "kontiki.sqs.encoding"),
];

/// The effect of a header that a client sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Treatment {
    /// The header is stored unchanged.
    Keep,
    /// The value is stored under the name that any client may set, unless that name is in use.
    Rename,
    /// The header is not stored, because it is trusted or its value is invalid.
    Remove,
    /// The request fails, because no node writes a header of this name.
    Refuse,
}

/// Whether a header name has the reserved prefix.
pub fn is_reserved(name: &[u8]) -> bool {
    name.starts_with(RESERVED_PREFIX.as_bytes())
}

/// Returns the treatment of a header. Only the name decides whether it is refused.
pub fn treatment(name: &[u8], value: Option<&[u8]>) -> Treatment {
    let Some(rest) = name.strip_prefix(RESERVED_PREFIX.as_bytes()) else { return Treatment::Keep };
    let Ok(rest) = str::from_utf8(rest) else { return Treatment::Refuse };
    let keep_if = |is_valid| if is_valid { Treatment::Keep } else { Treatment::Remove };
    match rest.split_once('.').unwrap_or((rest, "")) {
        ("amqp", field) => keep_if(value.is_some_and(|value| is_amqp_data(field, value))),
        ("sqs", field) => keep_if(value.is_some_and(|value| is_sqs_data(field, value))),
        ("encoding", "") if value != Some(b"base64".as_slice()) => Treatment::Remove,
        _ if RENAMED.iter().any(|(from, _)| from.as_bytes() == name) => Treatment::Rename,
        ("dlq" | "source" | "event" | "sns", _)
        | ("exchange" | "routing-key" | "cc" | "schema-exempt" | "attributes-dropped", "")
        | ("key" | "group" | "dedup-id" | "priority", "")
        | ("deliver-at" | "expires-at" | "sent-at", "") => Treatment::Remove,
        _ => Treatment::Refuse,
    }
}

/// Whether any AMQP publisher could set this property. `user-id` is not among them.
fn is_amqp_data(property: &str, value: &[u8]) -> bool {
    let is_short = value.len() <= properties::BYTES_MAX;
    match property {
        "content-type" | "content-encoding" | "reply-to" | "type" | "app-id" | "cluster-id" => {
            is_short && str::from_utf8(value).is_ok()
        }
        "correlation-id" | "message-id" => is_short,
        "delivery-mode" | "priority" => number::<u8>(value).is_some(),
        "timestamp" => number::<u64>(value).is_some(),
        "expiration" => {
            is_short && number::<i64>(value).is_some_and(|ms| (0..=EXPIRATION_MS_MAX).contains(&ms))
        }
        // The AMQP gateway validates this table whenever it delivers the message.
        "types" => true,
        _ => false,
    }
}

/// Whether any SQS sender could set this header. The sender's name and the envelope of an SNS
/// notification are not among them.
fn is_sqs_data(field: &str, value: &[u8]) -> bool {
    let is_xml = |it: char| matches!(it, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
    let Some(text) = str::from_utf8(value).ok().filter(|it| it.chars().all(is_xml)) else {
        return false;
    };
    match field {
        "encoding" => text == "base64",
        "trace" => (1..=TRACE_BYTES_MAX).contains(&text.len()),
        _ if field.starts_with("type.") => {
            let base = text.split_once('.').map_or(text, |(base, _)| base);
            let is_type = text.is_empty() || matches!(base, "String" | "Number" | "Binary");
            is_type && text.len() <= DATA_TYPE_BYTES_MAX
        }
        _ => false,
    }
}

fn number<T: FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}

/// Applies the [`treatment`] to each header, except to those whose names start with `trusted`.
/// Returns whether any header was renamed or removed.
///
/// # Errors
/// A header is refused. The headers are unchanged then.
pub fn sanitize(headers: &mut Vec<Header>, trusted: Option<&str>) -> Result<bool, Error> {
    let treatment_of = |header: &Header| match trusted {
        Some(prefix) if header.name.starts_with(prefix.as_bytes()) => Treatment::Keep,
        Some(_) | None => treatment(&header.name, header.value.as_deref()),
    };
    let mut has_changes = false;
    for header in headers.iter() {
        match treatment_of(header) {
            Treatment::Keep => {}
            Treatment::Rename | Treatment::Remove => has_changes = true,
            Treatment::Refuse => {
                let expected = format!("a name that does not start with {RESERVED_PREFIX}");
                return Err(Error::invalid("header name", header.name_lossy(), &expected));
            }
        }
    }
    if !has_changes {
        return Ok(false);
    }
    let free = RENAMED.map(|names| headers.iter().all(|it| it.name != names.1).then_some(names));
    headers.retain_mut(|header| match treatment_of(header) {
        Treatment::Keep => true,
        Treatment::Rename => {
            let names = free.into_iter().flatten().find(|(from, _)| header.name == *from);
            let Some((_, to)) = names else { return false };
            header.name = Bytes::from_static(to.as_bytes());
            true
        }
        Treatment::Remove | Treatment::Refuse => false,
    });
    Ok(true)
}

#[cfg(test)]
mod tests;
