//! A message to be sent to a queue, and the headers that the broker adds to it.

use bytes::Bytes;
use kontiki_records::{BatchBuilder, Header};
use sha2::{Digest as _, Sha256};

/// Header with a message's group.
pub const GROUP: &str = "kontiki.group";
/// Header with a message's deduplication id.
pub const DEDUPLICATION: &str = "kontiki.dedup-id";
/// Header with a message's priority.
pub const PRIORITY: &str = "kontiki.priority";
/// Header with a message's earliest delivery time.
pub const DELIVER_AT: &str = "kontiki.deliver-at";
/// Header with a message's expiry time.
pub const EXPIRES_AT: &str = "kontiki.expires-at";
/// Header with the wall-clock time at which a message was sent; consumers see it as `sent_ms`. Set
/// only if the wall clocks are ahead of the cluster's monotonic clock.
pub const SENT_AT: &str = "kontiki.sent-at";

/// Upper bound on the size of the headers that the broker adds to a message, excluding the group
/// and deduplication id.
const OWN_HEADERS_BYTES: usize = 192;

/// A message to be sent.
#[derive(Debug, Clone, Default)]
pub struct NewMessage {
    /// The optional key.
    pub key: Option<Bytes>,
    /// The body.
    pub body: Bytes,
    /// The headers, in order.
    pub headers: Vec<Header>,
    /// Delivery delay; `None`: the queue's default.
    pub delay_ms: Option<i64>,
    /// Earliest delivery time, in milliseconds since 1970. Overrides the delay.
    pub deliver_at_ms: Option<i64>,
    /// Time after which the message expires and is no longer delivered.
    pub time_to_live_ms: Option<i64>,
    /// Whether the queue's time to live starts after `delay_ms`, as with RabbitMQ's delayed
    /// exchange.
    pub ttl_after_delay: bool,
    /// The priority; higher values are delivered first.
    pub priority: u8,
    /// The message group: required in a FIFO queue, optional in a queue with fair groups.
    pub group: String,
    /// The deduplication id; empty: none.
    pub deduplication_id: String,
    /// The scope of the deduplication id: ids are compared only within one namespace. Each SNS
    /// topic has its own.
    pub deduplication_namespace: Option<DeduplicationNamespace>,
    /// The id that the sender is given instead of the queue's. Only a tracked queue records it.
    pub gateway_id: Option<GatewayId>,
}

/// A set of deduplication ids that a sender keeps apart from the others of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeduplicationNamespace {
    /// The value that identifies the set.
    pub id: [u8; 16],
    /// Whether ids are compared across message groups, even if the queue's scope is the group.
    pub spans_groups: bool,
}

/// An id that a gateway returns for a message, and that is not among its headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GatewayId {
    /// An SQS `MessageId`, which is derived from the message's id in its queue.
    Sqs,
    /// An SNS `MessageId`: a UUID.
    Sns([u8; 16]),
}

/// The result of sending one message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SendOutcome {
    /// The message's id; for a duplicate, the id of the original.
    pub message_id: String,
    /// Whether the message was a duplicate and therefore not stored.
    pub duplicate: bool,
}

/// Returns an upper bound on a message's record size, including the broker's headers.
pub fn bytes_of(message: &NewMessage) -> usize {
    let NewMessage { key, body, headers, group, deduplication_id, .. } = message;
    let own = OWN_HEADERS_BYTES + group.len() + deduplication_id.len();
    own + BatchBuilder::record_bytes_max(key.as_deref(), Some(body), headers)
}

/// Returns the first 16 bytes of the SHA-256 of `kind` followed by `bytes`.
pub fn digest(kind: &[u8], bytes: &[u8]) -> [u8; 16] {
    let mut sha = Sha256::new();
    sha.update(kind);
    sha.update(bytes);
    sha.finalize()[..16].try_into().expect("SHA-256 has 32 bytes")
}

/// Hashes a message group name. A collision is harmless: the two groups are then treated as one
/// group.
pub fn group_hash(name: &str) -> u64 {
    let digest = digest(b"group", name.as_bytes());
    u64::from_be_bytes(digest[..8].try_into().expect("the slice has 8 bytes"))
}
