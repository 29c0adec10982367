//! Names of topics, page by page.

use kontiki_state::catalog::{Catalog, Topic};

use kontiki_shards::options::bounds;
use kontiki_shards::{Error, Seen};

use crate::{Listed, Topics};

/// The topics and queues that a client may see. They share one name space, but not their rules.
#[derive(Debug, Clone)]
pub struct Visible {
    /// The topics.
    pub topics: Seen,
    /// The queues.
    pub queues: Seen,
}

impl Visible {
    pub(crate) fn has(&self, topic: &Topic) -> bool {
        let seen = if topic.queue.is_some() { &self.queues } else { &self.topics };
        seen.has(&topic.name)
    }

    /// Whether a topic or a queue of this name would be visible.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.topics.has(name) || self.queues.has(name)
    }
}

impl Topics {
    /// Names with a prefix, after a name, at most `limit` (0 is the default); and whether more
    /// follow.
    ///
    /// # Errors
    /// A limit out of bounds, or no catalog yet.
    pub fn list_topics(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
        visible: &Visible,
    ) -> Result<(Vec<Listed>, bool), Error> {
        self.list(prefix, after, limit, |topic| visible.has(topic).then(|| listed(topic)))
    }

    /// What `show` makes of topics with a prefix, after a name, at most `limit` (0 is the default);
    /// and whether more follow. Those of which it makes nothing are left out.
    ///
    /// # Errors
    /// A limit out of bounds, or no catalog yet.
    pub fn list<T>(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
        show: impl Fn(&Topic) -> Option<T>,
    ) -> Result<(Vec<T>, bool), Error> {
        let limit = bounds::LIST.size(limit)? as usize;
        self.node.catalog.require_current()?;
        Ok(self.node.catalog.look(|catalog| page(catalog, prefix, after, limit, show)))
    }
}

/// Names come in the order of their bytes, so those with a prefix are together.
fn page<T>(
    catalog: &Catalog,
    prefix: &str,
    after: &str,
    limit: usize,
    show: impl Fn(&Topic) -> Option<T>,
) -> (Vec<T>, bool) {
    // The prefix itself may be a name, and is the first that has it.
    let first = catalog.topic_named(prefix).filter(|_| after < prefix);
    let rest = catalog.active_topics_after(after.max(prefix));
    let matching = first.into_iter().chain(rest);
    let matching = matching.take_while(|topic| topic.name.starts_with(prefix));
    let mut matching = matching.filter_map(show);
    let listed = matching.by_ref().take(limit).collect();
    (listed, matching.next().is_some())
}

fn listed(topic: &Topic) -> Listed {
    let partitions = u32::try_from(topic.partitions.len()).expect("bounded by a u32 limit");
    let is_queue = topic.queue.is_some();
    Listed { topic: topic.name.clone(), topic_id: topic.topic.0, partitions, is_queue }
}

#[cfg(test)]
#[path = "list_test.rs"]
mod tests;
