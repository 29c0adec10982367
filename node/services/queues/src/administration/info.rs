//! Queue metadata from this node's copy of the catalog, without contacting other nodes.

use std::sync::Arc;

use kontiki_base::{Error, NameFilter};
use kontiki_state::catalog::Topic;
use kontiki_state::queue::QueueSettings;

use crate::lookup::{find, unknown_queue};
use crate::state::Queues;

/// The metadata of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueInfo {
    /// The queue's id, which is never reused.
    pub id: u64,
    /// The queue's name.
    pub name: String,
    /// Creation time, in milliseconds since 1970.
    pub created_ms: i64,
    /// Version of the settings: starts at 1 and increases with each change.
    pub settings_version: u64,
    /// Maximum size of a batch, in bytes.
    pub message_bytes_max: u32,
    /// The queue's settings, including its free-form labels.
    pub settings: Arc<QueueSettings>,
}

impl QueueInfo {
    fn of(topic: &Topic) -> Option<Self> {
        Some(Self {
            settings: topic.queue.clone()?,
            id: topic.topic.0,
            name: topic.name.clone(),
            created_ms: topic.created_ms,
            settings_version: topic.settings_version,
            message_bytes_max: topic.settings().message_bytes_max,
        })
    }
}

impl Queues {
    /// Returns the metadata of one queue.
    pub fn queue_info(&self, name: &str) -> Result<QueueInfo, Error> {
        self.node.catalog.look_up(|catalog| {
            let found = catalog.topic_named(name).and_then(QueueInfo::of);
            found.ok_or_else(|| find(catalog, name).err().unwrap_or_else(|| unknown_queue(name)))
        })
    }

    /// Returns up to `max` queues whose names start with `prefix` and sort after `after`, by name.
    pub fn queue_infos(
        &self,
        prefix: &str,
        after: &str,
        max: u32,
        seen: &NameFilter,
    ) -> Result<Vec<QueueInfo>, Error> {
        let show = |topic: &Topic| QueueInfo::of(topic).filter(|_| seen.allows(&topic.name));
        Ok(self.topics.list(prefix, after, max, show)?.0)
    }
}
