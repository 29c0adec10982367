//! Paginated listing of topics and queues.

use kontiki_state::catalog::{Catalog, Topic};

use kontiki_shards::options::bounds;
use kontiki_shards::{Error, Seen};

use crate::{Listed, Topics};

/// The topics and queues that a client may describe. They share one namespace, but have separate
/// access rules.
#[derive(Debug, Clone)]
pub struct Visible {
    /// Filter for topic names.
    pub topics: Seen,
    /// Filter for queue names.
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
    /// Returns up to `limit` (0: the default) visible topics and queues whose names start with
    /// `prefix` and sort after `after`, and whether more follow.
    ///
    /// # Errors
    /// `limit` is out of range, or this node's catalog is not up to date.
    pub fn list_topics(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
        visible: &Visible,
    ) -> Result<(Vec<Listed>, bool), Error> {
        self.list(prefix, after, limit, |topic| visible.has(topic).then(|| listed(topic)))
    }

    /// Like [`Topics::list_topics`], but maps each topic with `select` and skips those for which it
    /// returns `None`.
    ///
    /// # Errors
    /// `limit` is out of range, or this node's catalog is not up to date.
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

/// Returns one page. Names are sorted bytewise, so those with a common prefix are adjacent.
fn page<T>(
    catalog: &Catalog,
    prefix: &str,
    after: &str,
    limit: usize,
    show: impl Fn(&Topic) -> Option<T>,
) -> (Vec<T>, bool) {
    // A name equal to the prefix sorts first, and the exclusive range below would skip it.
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
