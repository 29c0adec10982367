//! Finds queues by their names, and says what went wrong with them in words of those who know only
//! these.

use std::sync::Arc;

use kontiki_shards::{CatalogCopy, Code, Error, Kind, Place};
use kontiki_state::catalog::Catalog;
use kontiki_state::queue::{QueueSettings, Reply};
use kontiki_storage::id::{PartitionId, TopicId};

/// Where a queue is, and what it is set to.
///
/// # Errors
/// There is none of that name.
pub(crate) fn find(catalog: &Catalog, name: &str) -> Result<(Place, Arc<QueueSettings>), Error> {
    if catalog.cluster().is_none() {
        return Err(Error::not_ready());
    }
    let topic = catalog.topic_named(name).ok_or_else(|| unknown(name))?;
    let settings = topic.queue.clone().ok_or_else(|| {
        let detail =
            format!("{name} is a topic and not a queue: name a queue, or produce and fetch");
        Error::new(Kind::Invalid, Code::NOT_A_QUEUE, detail)
    })?;
    let at = topic.partitions.first().ok_or_else(|| unknown(name))?;
    Ok((Place { topic: topic.topic, partition: at.partition, shard: at.shard }, settings))
}

/// A queue or stream that messages are routed to.
pub(crate) struct Destination {
    pub(crate) name: String,
    pub(crate) place: Place,
    /// `None` for a stream.
    pub(crate) settings: Option<Arc<QueueSettings>>,
    /// Its largest batch.
    pub(crate) bytes_max: usize,
}

/// `None`: it is deleted.
pub(crate) fn destination(catalog: &CatalogCopy, topic: TopicId) -> Option<Destination> {
    catalog.look(|catalog| {
        let found = catalog.topic(topic).filter(|found| found.is_active())?;
        let at = found.partitions.first()?;
        Some(Destination {
            name: found.name.clone(),
            place: Place { topic, partition: at.partition, shard: at.shard },
            settings: found.queue.clone(),
            bytes_max: found.settings().message_bytes_max as usize,
        })
    })
}

pub(crate) fn unknown(name: &str) -> Error {
    let detail = format!("queue {name} does not exist: create it, or correct the name");
    Error::new(Kind::NotFound, Code::UNKNOWN_QUEUE, detail)
}

/// A failure in words of the caller, who knows queues by name.
pub(crate) fn of_queue(name: &str, error: Error) -> Error {
    if error.kind == Kind::NotFound {
        return unknown(name);
    }
    error.about(format_args!("queue {name}"))
}

/// A queue has said something that is no answer to what it was asked.
pub(crate) fn misunderstood(reply: &Reply) -> Error {
    Error::internal(format!("a queue was asked for something else than {reply:?}"))
}

/// What a queue is set to, as a copy of the catalog knows.
pub(crate) fn settings_of(catalog: &CatalogCopy, queue: PartitionId) -> Option<Arc<QueueSettings>> {
    catalog.look(|catalog| {
        let found = catalog.partition(queue)?;
        catalog.topic(found.topic)?.queue.clone()
    })
}
