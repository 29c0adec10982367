//! Lossless conversion between AMQP and native messages.
//!
//! Each property becomes a header `kontiki.amqp.NAME`, and each entry of the header table becomes
//! an ordinary header. Values are text, so that every protocol can read them. Non-string entries
//! are also stored in encoded form in `kontiki.amqp.types`.
//!
//! Other protocols have three of the properties as plain headers. A table entry with such a name is
//! always listed in `kontiki.amqp.types`, so that it is not taken for the property.

mod deaths;
pub(crate) mod inbound;
pub(crate) mod outbound;
#[cfg(test)]
mod tests;
mod text;

use amq_protocol::protocol::BasicProperties;
use amq_protocol::protocol::basic::{gen_properties, parse_properties};
use bytes::Bytes;
use kontiki_broker::exchanges::Publication;
use kontiki_broker::headers::properties as plain;
use kontiki_broker::queues::Message;

use self::outbound::OutboundMessage;
pub use self::text::header_text;
use crate::topology::AmqpError;
use crate::wire::properties;

/// Header name of each property, in protocol order. These names are persisted and must not change.
const PROPERTY_HEADERS: [&str; properties::COUNT] = [
    "kontiki.amqp.content-type",
    "kontiki.amqp.content-encoding",
    "kontiki.amqp.types",
    "kontiki.amqp.delivery-mode",
    "kontiki.amqp.priority",
    "kontiki.amqp.correlation-id",
    "kontiki.amqp.reply-to",
    "kontiki.amqp.expiration",
    "kontiki.amqp.message-id",
    "kontiki.amqp.timestamp",
    "kontiki.amqp.type",
    "kontiki.amqp.user-id",
    "kontiki.amqp.app-id",
    "kontiki.amqp.cluster-id",
];

/// The properties that other protocols have as plain headers, with the names of those.
const PLAIN_HEADERS: [(usize, &str); 3] = [
    (properties::CONTENT_TYPE, plain::CONTENT_TYPE),
    (properties::CORRELATION_ID, plain::CORRELATION_ID),
    (properties::MESSAGE_ID, plain::MESSAGE_ID),
];

/// Names of AMQP headers that carry a message's key, group and deduplication id.
const KEY: &str = "kontiki.key";
const GROUP: &str = "kontiki.group";
const DEDUPLICATION_ID: &str = "kontiki.dedup-id";

/// The pseudo-queue of direct reply-to.
pub(crate) const REPLY_QUEUE: &str = "amq.rabbitmq.reply-to";

/// Returns the queue name to which AMQP clients publish replies for a native reply address.
pub(crate) fn reply_name(address: &str) -> String {
    format!("{REPLY_QUEUE}.{address}")
}

/// Extracts the requester's address from a direct reply-to queue name. Only `node:` addresses are
/// accepted, because a queue's address could point into another virtual host.
pub(crate) fn reply_address(name: &str) -> Option<&str> {
    let address = name.strip_prefix(REPLY_QUEUE)?.strip_prefix('.')?;
    address.starts_with("node:").then_some(address)
}

/// A message in the form in which an AMQP client receives it.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// The exchange that the message was published to.
    pub exchange: String,
    /// The routing key; `None` if the message was sent directly to its queue.
    pub routing_key: Option<String>,
    /// Whether the message has been delivered before.
    pub redelivered: bool,
    /// The properties; empty if any of them is not valid UTF-8.
    pub properties: BasicProperties,
    /// The message body.
    pub body: Bytes,
}

/// Converts an AMQP message to a native publication.
///
/// # Errors
/// The expiration is invalid, a reserved header is refused, or tables are nested too deeply.
pub fn publication(
    routing_key: &str,
    properties: &BasicProperties,
    body: Bytes,
) -> Result<Publication, AmqpError> {
    let written = gen_properties(properties)(Vec::new().into());
    let encoded = Bytes::from(written.map_err(crate::wire::fields::malformed)?.write);
    inbound::convert(routing_key, &encoded, body, &inbound::PublisherInfo::default())
}

/// Converts a native message to an AMQP delivery.
pub fn delivery(message: &Message) -> Delivery {
    let outbound = OutboundMessage::from(message.clone());
    let view = outbound.view();
    let mut encoded = Vec::new();
    view.write_properties(&mut encoded);
    Delivery {
        exchange: view.exchange.to_owned(),
        routing_key: view.routing_key.map(str::to_owned),
        redelivered: outbound.redelivered,
        properties: parse_properties(&encoded[..]).map(|parsed| parsed.1).unwrap_or_default(),
        body: message.body.clone(),
    }
}
