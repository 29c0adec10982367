//! The id that a push link sends as `webhook-id`: a message's id in its first queue.
//!
//! Message ids repeat in other clusters, so a *qualified* id has a suffix derived from the cluster
//! in which the data originated. Endpoints may know earlier messages by their plain ids, so only
//! those from a queue's [`qualified_from`] on are qualified. Restored clusters share the suffix,
//! but the ids of their new messages contain their eras.
//!
//! [`qualified_from`]: kontiki_state::queue::QueueState::qualified_from

use kontiki_records::{Header, Record};

use crate::messages::message::group_hash;

/// Header with the id under which a moved message was first delivered. Unlike
/// `kontiki.dlq.original-id`, it survives SQS's move tasks, and is absent from messages that an
/// earlier release has moved, whose consumers know them by their current id.
pub const MESSAGE_ID: &str = "kontiki.dlq.message-id";
/// Empty header of a moved message whose [`MESSAGE_ID`] is qualified. Consumers of queues do not
/// get it. A topic stores it, because a feed can copy the record to a push link.
pub const QUALIFIED: &str = "kontiki.dlq.qualified";

/// Whether a consumer id has the form `link-NAME-XXXXXXXX` of a push link. A request field cannot
/// replace this: links of 0.2.0 would not set it, so their upgrade would change the ids of retries.
pub fn is_link(consumer: &str) -> bool {
    let random = consumer.strip_prefix("link-").and_then(|rest| rest.rsplit_once('-'));
    random.is_some_and(|(_, it)| it.len() == 8 && it.bytes().all(|it| it.is_ascii_hexdigit()))
}

/// Returns the suffix of the qualified ids of data that originated in this cluster.
pub fn suffix(origin_id: &str) -> String {
    format!("_{:016x}", group_hash(origin_id))
}

/// Returns the header with a qualified id. A link uses the first header of that name.
pub fn header(record: &Record, id: &str, is_qualified: bool, suffix: &str) -> Option<Header> {
    let first = record.headers.last(MESSAGE_ID);
    let (id, is_qualified) = match first.as_deref().and_then(|it| str::from_utf8(it).ok()) {
        Some(first) => (first, record.headers.last(QUALIFIED).is_some()),
        None => (id, is_qualified),
    };
    is_qualified.then(|| Header::new(MESSAGE_ID, format!("{id}{suffix}")))
}
