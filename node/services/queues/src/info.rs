//! What this node's copy of the catalog says of queues: no other node is asked.

use std::sync::Arc;

use kontiki_shards::{Error, Seen};
use kontiki_state::catalog::Topic;
use kontiki_state::queue::QueueSettings;

use crate::lookup::{find, unknown};
use crate::state::Queues;

/// A queue without its messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueInfo {
    /// Its id, which no other queue ever has.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: i64,
    /// How often its settings were changed, from 1.
    pub settings_version: u64,
    /// The largest batch that it takes.
    pub message_bytes_max: u32,
    /// Its settings and labels.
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
    /// One queue.
    ///
    /// # Errors
    /// No such queue, or no catalog yet.
    pub fn queue_info(&self, name: &str) -> Result<QueueInfo, Error> {
        self.node.catalog.look_up(|catalog| {
            let found = catalog.topic_named(name).and_then(QueueInfo::of);
            found.ok_or_else(|| find(catalog, name).err().unwrap_or_else(|| unknown(name)))
        })
    }

    /// Queues with a prefix, after a name, at most `max`, in the order of their names.
    ///
    /// # Errors
    /// `max` is out of bounds, or no catalog yet.
    pub fn queue_infos(
        &self,
        prefix: &str,
        after: &str,
        max: u32,
        seen: &Seen,
    ) -> Result<Vec<QueueInfo>, Error> {
        let show = |topic: &Topic| QueueInfo::of(topic).filter(|_| seen.has(&topic.name));
        Ok(self.topics.list(prefix, after, max, show)?.0)
    }
}
