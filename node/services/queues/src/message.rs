//! A message on its way into a queue, and the headers that nodes give it.

use bytes::Bytes;
use kontiki_records::{BatchBuilder, Header};
use sha2::{Digest as _, Sha256};

/// Headers in which a message keeps what it asked for.
pub(crate) const GROUP: &str = "kontiki.group";
pub(crate) const DEDUPLICATION: &str = "kontiki.dedup-id";
pub(crate) const PRIORITY: &str = "kontiki.priority";
pub(crate) const DELIVER_AT: &str = "kontiki.deliver-at";
pub(crate) const EXPIRES_AT: &str = "kontiki.expires-at";
/// The wall time of a send, only while it is ahead of the cluster's time. Receivers get it as
/// `sent_ms`.
pub(crate) const SENT_AT: &str = "kontiki.sent-at";

/// What a batch takes beside its records.
pub(crate) const BATCH_BYTES: usize = 128;
/// What the headers above take at most, beside a group and a deduplication id.
const OWN_HEADERS_BYTES: usize = 192;

/// A message to be sent.
#[derive(Debug, Clone, Default)]
pub struct Outgoing {
    /// Its key, if it has one.
    pub key: Option<Bytes>,
    /// Its body.
    pub body: Bytes,
    /// Its headers, in order.
    pub headers: Vec<Header>,
    /// Not to be delivered for so long; `None`: as the queue says.
    pub delay_ms: Option<i64>,
    /// Not to be delivered before, in milliseconds since 1970. Wins over the delay.
    pub deliver_at_ms: Option<i64>,
    /// Not to be delivered after so long.
    pub time_to_live_ms: Option<i64>,
    /// Higher is delivered first.
    pub priority: u8,
    /// Its group; needed in a FIFO queue, and of use in one with fair groups.
    pub group: String,
    /// Its deduplication id.
    pub deduplication_id: String,
    /// Only messages with the same namespace deduplicate each other. SNS topics have their own.
    pub deduplication_namespace: Option<[u8; 16]>,
}

/// A message that is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sent {
    /// Its id, or that of the first send.
    pub message_id: String,
    /// It had been sent before: nothing was stored.
    pub duplicate: bool,
}

/// What a record takes at most, its own headers included.
pub(crate) fn bytes_of(message: &Outgoing) -> usize {
    let Outgoing { key, body, headers, group, deduplication_id, .. } = message;
    let own = OWN_HEADERS_BYTES + group.len() + deduplication_id.len();
    own + BatchBuilder::record_bytes_max(key.as_deref(), Some(body), headers)
}

/// Stands for a text of some kind.
pub(crate) fn digest(kind: &[u8], bytes: &[u8]) -> [u8; 16] {
    let mut sha = Sha256::new();
    sha.update(kind);
    sha.update(bytes);
    sha.finalize()[..16].try_into().expect("a digest of 32 bytes")
}

/// The number that stands for a group. Two groups that had the same would wait for each other, or
/// share their share, and be none the worse.
pub(crate) fn group(name: &str) -> u64 {
    let digest = digest(b"group", name.as_bytes());
    u64::from_be_bytes(digest[..8].try_into().expect("eight of sixteen"))
}
