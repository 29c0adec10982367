//! Converts a published AMQP message to a native message.

use amq_protocol::types::{AMQPValue, LongString};
use bytes::Bytes;
use kontiki_broker::exchanges::Publication;
use kontiki_broker::headers::reserved::{EXPIRATION_MS_MAX, Treatment, treatment};
use kontiki_broker::options::bounds::RESERVED_PREFIX;
use kontiki_broker::queues::NewMessage;
use kontiki_records::Header;

use super::{
    DEDUPLICATION_ID, GROUP, KEY, PLAIN_HEADERS, PROPERTY_HEADERS, REPLY_QUEUE, header_text,
};
use crate::topology::AmqpError;
use crate::wire::fields::{self, Value};
use crate::wire::properties::{
    self, DELIVERY_MODE, EXPIRATION, HEADERS, PRIORITY, Properties, REPLY_TO, TIMESTAMP, USER_ID,
};

/// The publisher of a message.
#[derive(Debug, Default)]
pub(crate) struct PublisherInfo<'a> {
    /// The user name that a message's `user-id` property must match; `None` skips this check.
    pub(crate) user: Option<&'a str>,
    /// The channel's direct reply-to queue name.
    pub(crate) reply_name: Option<&'a str>,
}

fn precondition_failed(text: impl std::fmt::Display) -> AmqpError {
    AmqpError::new(AmqpError::PRECONDITION_FAILED, text)
}

/// Converts a message. Header strings reference the `encoded` properties without copying.
pub(crate) fn convert(
    routing_key: &str,
    encoded: &Bytes,
    body: Bytes,
    sender: &PublisherInfo<'_>,
) -> Result<Publication, AmqpError> {
    let mut publication = Publication { routing_key: routing_key.into(), ..Publication::default() };
    publication.message.body = body;
    publication.message.ttl_after_delay = true;
    let all = properties::parse(encoded)?;
    for (at, bytes) in all.into_iter().enumerate() {
        let Some(bytes) = bytes else { continue };
        let as_text = || String::from_utf8_lossy(bytes);
        match (at, sender.user) {
            (PRIORITY, _) => publication.message.priority = bytes[0],
            (EXPIRATION, _) => publication.message.time_to_live_ms = Some(expiration(&as_text())?),
            (USER_ID, Some(user)) if user.as_bytes() != bytes => {
                return Err(precondition_failed(format_args!(
                    "user_id property set to '{}' but authenticated user was '{user}'",
                    as_text()
                )));
            }
            _ => {}
        }
        let value = match at {
            HEADERS => match table(encoded, bytes, &all, &mut publication)? {
                Some(types) => types,
                None => continue,
            },
            DELIVERY_MODE | PRIORITY | TIMESTAMP => decimal(bytes),
            REPLY_TO if bytes == REPLY_QUEUE.as_bytes() => {
                let missing = || precondition_failed("fast reply consumer does not exist");
                sender.reply_name.ok_or_else(missing)?.to_owned().into()
            }
            _ => encoded.slice_ref(bytes),
        };
        publication.message.headers.push(Header::new(PROPERTY_HEADERS[at], value));
    }
    publication.keeps_bcc = !publication.bcc.is_empty();
    Ok(publication)
}

fn decimal(big_endian: &[u8]) -> Bytes {
    match big_endian.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)) {
        digit @ 0..=9 => Bytes::from_static(&b"0123456789"[digit as usize..][..1]),
        number => number.to_string().into(),
    }
}

fn expiration(text: &str) -> Result<i64, AmqpError> {
    text.parse().ok().filter(|ms| (0..=EXPIRATION_MS_MAX).contains(ms)).ok_or_else(|| {
        precondition_failed(format_args!(
            "invalid expiration '{text}': expected 0 to {EXPIRATION_MS_MAX} ms"
        ))
    })
}

/// Converts an AMQP header table to the message's text headers. Also returns the encoded entries
/// that are needed to rebuild the table.
fn table(
    encoded: &Bytes,
    table: &[u8],
    properties: &Properties<'_>,
    publication: &mut Publication,
) -> Result<Option<Bytes>, AmqpError> {
    let Publication { cc, bcc, message, .. } = publication;
    let (mut types, before) = (Vec::new(), message.headers.len());
    for (name, value) in fields::entries(table) {
        if name == "BCC" {
            *bcc = keys(name, value)?;
            continue;
        }
        let string = value.string().map(|string| encoded.slice_ref(string));
        let is_string = string.is_some();
        let text = string.or_else(|| header_text(&value.decode()));
        let header = Header { name: encoded.slice_ref(name.as_bytes()), value: text };
        if name.starts_with(RESERVED_PREFIX) {
            add_reserved(name, header, properties, message)?;
            continue;
        }
        if name == "CC" {
            *cc = keys(name, value)?;
        }
        if !is_string || PLAIN_HEADERS.iter().any(|(_, plain)| *plain == name) {
            fields::put_short(&mut types, name.as_bytes());
            types.extend_from_slice(value.0);
        }
        message.headers.push(header);
    }
    Ok((!types.is_empty() || message.headers.len() == before).then(|| types.into()))
}

/// Applies a table entry with a reserved name. The session trusts all `kontiki.amqp.*` headers from
/// this gateway, so those that a publisher may not set must be left out here.
fn add_reserved(
    name: &str,
    header: Header,
    properties: &Properties<'_>,
    message: &mut NewMessage,
) -> Result<(), AmqpError> {
    // Replacing invalid bytes could make different ids equal, and drop a message as a duplicate.
    let text = || {
        let text = str::from_utf8(header.value.as_deref().unwrap_or_default());
        text.map(str::to_owned).map_err(|_| {
            precondition_failed(format_args!("header '{name}' is not UTF-8: send it as text"))
        })
    };
    // The publisher's own properties, and the types in its own table, take precedence.
    let is_set = || {
        PROPERTY_HEADERS.iter().zip(properties).any(|(it, value)| *it == name && value.is_some())
    };
    match (name, treatment(&header.name, header.value.as_deref())) {
        (KEY, _) => message.key = header.value,
        (GROUP, _) => message.group = text()?,
        (DEDUPLICATION_ID, _) => message.deduplication_id = text()?,
        (_, Treatment::Refuse) => {
            let advice = format!("use a name that does not start with {RESERVED_PREFIX}");
            return Err(precondition_failed(format_args!("header '{name}' is reserved: {advice}")));
        }
        (_, Treatment::Keep | Treatment::Rename) if !is_set() => message.headers.push(header),
        (_, Treatment::Keep | Treatment::Rename | Treatment::Remove) => {}
    }
    Ok(())
}

/// Parses the routing keys in `CC` or `BCC`. As in RabbitMQ, non-string elements are skipped.
fn keys(name: &str, value: Value<'_>) -> Result<Vec<String>, AmqpError> {
    let value = value.decode();
    let invalid =
        || precondition_failed(format_args!("invalid message: header '{name}' must be an array"));
    let all = value.as_array().ok_or_else(invalid)?.as_slice().iter();
    let text = |key: &LongString| {
        str::from_utf8(key.as_bytes()).map(str::to_owned).map_err(|_| {
            precondition_failed(format_args!(
                "a key in header '{name}' is not UTF-8: send it as text"
            ))
        })
    };
    all.filter_map(AMQPValue::as_long_string).map(text).collect()
}
