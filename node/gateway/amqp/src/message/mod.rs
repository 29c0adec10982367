//! From AMQP messages to ours and back, without loss.
//!
//! Each property becomes a header `kontiki.amqp.NAME`, and each entry of the header table an
//! ordinary header, all as text that every protocol can read. Entries that aren't strings are kept
//! a second time, encoded, in `kontiki.amqp.types`.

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
use kontiki_broker::queues::Message;

use self::outbound::Stored;
pub use self::text::header_text;
use crate::topology::Refusal;
use crate::wire::properties;

/// The header of each property, in the protocol's order. These names are stored.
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

/// Entries of the header table that stand for fields which AMQP lacks.
const KEY: &str = "kontiki.key";
const GROUP: &str = "kontiki.group";
const DEDUPLICATION_ID: &str = "kontiki.dedup-id";

/// The pseudo-queue of direct reply-to.
pub(crate) const REPLY_QUEUE: &str = "amq.rabbitmq.reply-to";

/// The name under which AMQP clients reply to one of our addresses.
pub(crate) fn reply_name(address: &str) -> String {
    format!("{REPLY_QUEUE}.{address}")
}

/// The address in such a name. Never that of a queue, which could be in another virtual host.
pub(crate) fn reply_address(name: &str) -> Option<&str> {
    let address = name.strip_prefix(REPLY_QUEUE)?.strip_prefix('.')?;
    address.starts_with("node:").then_some(address)
}

/// A message as an AMQP client would get it.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// The exchange that it was published to.
    pub exchange: String,
    /// Its routing key; `None`: it was sent straight to its queue.
    pub routing_key: Option<String>,
    /// It has been delivered before.
    pub redelivered: bool,
    /// Its properties; none at all if one of them isn't UTF-8.
    pub properties: BasicProperties,
    /// Its body.
    pub body: Bytes,
}

/// An AMQP message as one of ours.
///
/// # Errors
/// An invalid expiration, a reserved header, or tables that are nested too deep.
pub fn publication(
    routing_key: &str,
    properties: &BasicProperties,
    body: Bytes,
) -> Result<Publication, Refusal> {
    let written = gen_properties(properties)(Vec::new().into());
    let encoded = Bytes::from(written.map_err(crate::wire::fields::malformed)?.write);
    inbound::convert(routing_key, &encoded, body, &inbound::Sender::default())
}

/// One of our messages as an AMQP message.
#[must_use]
pub fn delivery(message: &Message) -> Delivery {
    let stored = Stored::from(message.clone());
    let view = stored.view();
    let mut encoded = Vec::new();
    view.write_properties(&mut encoded);
    Delivery {
        exchange: view.exchange.to_owned(),
        routing_key: view.routing_key.map(str::to_owned),
        redelivered: stored.redelivered,
        properties: parse_properties(&encoded[..]).map(|parsed| parsed.1).unwrap_or_default(),
        body: message.body.clone(),
    }
}
