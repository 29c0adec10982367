//! Looks up queues by name, and builds errors that identify a queue by its name.

use std::sync::Arc;

use kontiki_base::discards::Reason;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{CatalogCopy, Node, PartitionLocation};
use kontiki_state::catalog::Catalog;
use kontiki_state::queue::{QueueSettings, Reply};
use kontiki_storage::id::{PartitionId, TopicId};

/// Returns a queue's location and settings.
pub(crate) fn find(
    catalog: &Catalog,
    name: &str,
) -> Result<(PartitionLocation, Arc<QueueSettings>), Error> {
    if catalog.cluster().is_none() {
        return Err(Error::not_ready());
    }
    let topic = catalog.topic_named(name).ok_or_else(|| unknown_queue(name))?;
    let settings = topic.queue.clone().ok_or_else(|| {
        let detail =
            format!("{name} is a topic, not a queue: specify a queue, or use produce and fetch");
        Error::new(Kind::Invalid, Code::NOT_A_QUEUE, detail)
    })?;
    let at = topic.partitions.first().ok_or_else(|| unknown_queue(name))?;
    Ok((
        PartitionLocation { topic: topic.topic, partition: at.partition, shard: at.shard },
        settings,
    ))
}

/// A queue or stream that messages are routed to.
#[derive(Debug)]
pub struct Destination {
    /// The name of the queue or topic.
    pub name: String,
    /// The partition that stores the messages.
    pub location: PartitionLocation,
    /// The queue's settings; `None` if the destination is a stream.
    pub settings: Option<Arc<QueueSettings>>,
    /// Maximum size of a batch, in bytes.
    pub bytes_max: usize,
    /// Whether the destination has the setting `schema_subject`.
    pub has_schema: bool,
}

/// Looks up a routing destination by id. `None`: it was deleted.
pub fn destination(catalog: &CatalogCopy, topic: TopicId) -> Option<Destination> {
    catalog.read(|catalog| {
        let found = catalog.topic(topic).filter(|found| found.is_active())?;
        let at = found.partitions.first()?;
        Some(Destination {
            name: found.name.clone(),
            location: PartitionLocation { topic, partition: at.partition, shard: at.shard },
            settings: found.queue.clone(),
            bytes_max: found.settings().message_bytes_max as usize,
            has_schema: found.schema_subject().is_some(),
        })
    })
}

/// Returns the error for a queue that does not exist.
pub fn unknown_queue(name: &str) -> Error {
    let detail = format!("queue {name} does not exist: create it, or check the name");
    Error::new(Kind::NotFound, Code::UNKNOWN_QUEUE, detail)
}

/// Adds the queue's name to an error; any not-found error becomes an unknown-queue error.
pub fn queue_error(name: &str, error: Error) -> Error {
    if error.kind == Kind::NotFound {
        return unknown_queue(name);
    }
    error.about(format_args!("queue {name}"))
}

/// Counts the `messages` of a send if it has failed because their queue is full.
pub(crate) fn count_if_full(
    node: &Node,
    location: PartitionLocation,
    error: &Error,
    messages: u32,
) {
    if !FULL_CODES.contains(&error.code) {
        return;
    }
    let name = node.catalog.read(|it| Some(it.topic(location.topic)?.name.clone()));
    node.discards.record(Reason::QueueFull, &name.unwrap_or_default(), messages.into());
}

/// The codes of `Rejection::QueueFull` and `Rejection::QueueBytesExceeded`.
const FULL_CODES: [Code; 2] = [Code(152), Code(153)];

/// Returns the error for a state machine reply of the wrong type.
pub(crate) fn unexpected_reply(reply: &Reply) -> Error {
    Error::internal(format!("unexpected reply from the queue: {reply:?}"))
}

/// Returns a queue's settings from a local copy of the catalog.
pub(crate) fn settings_of(catalog: &CatalogCopy, queue: PartitionId) -> Option<Arc<QueueSettings>> {
    catalog.read(|catalog| {
        let found = catalog.partition(queue)?;
        catalog.topic(found.topic)?.queue.clone()
    })
}
