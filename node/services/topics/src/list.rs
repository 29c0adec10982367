//! Paginated listing of topics and queues.

use kontiki_proto::v1::list_topics_response::Topic as TopicSummary;
use kontiki_state::catalog::{Catalog, Topic};

use kontiki_base::options::bounds;
use kontiki_base::{Error, NameFilter};

use crate::Topics;

/// The topics and queues that a client may describe. They share one namespace, but have separate
/// access rules.
#[derive(Debug, Clone)]
pub struct TopicVisibility {
    /// Filter for topic names.
    pub topics: NameFilter,
    /// Filter for queue names.
    pub queues: NameFilter,
}

impl TopicVisibility {
    pub(crate) fn allows(&self, topic: &Topic) -> bool {
        let filter = if topic.queue.is_some() { &self.queues } else { &self.topics };
        filter.allows(&topic.name)
    }

    /// Whether the client would be allowed to see a topic or a queue with this name.
    pub(crate) fn allows_name(&self, name: &str) -> bool {
        self.topics.allows(name) || self.queues.allows(name)
    }
}

impl Topics {
    /// Returns up to `limit` (0: the default) visible topics and queues whose names start with
    /// `prefix` and sort after `after`, and whether more follow.
    pub fn list_topics(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
        visible: &TopicVisibility,
    ) -> Result<(Vec<TopicSummary>, bool), Error> {
        self.list(prefix, after, limit, |topic| visible.allows(topic).then(|| summarize(topic)))
    }

    /// Like [`Topics::list_topics`], but maps each topic with `select` and skips those for which it
    /// returns `None`.
    pub fn list<T>(
        &self,
        prefix: &str,
        after: &str,
        limit: u32,
        select: impl Fn(&Topic) -> Option<T>,
    ) -> Result<(Vec<T>, bool), Error> {
        let limit = bounds::LIST.size(limit)? as usize;
        self.node.catalog.require_current()?;
        Ok(self.node.catalog.read(|catalog| page(catalog, prefix, after, limit, select)))
    }
}

/// Returns one page. Names are sorted bytewise, so those with a common prefix are adjacent.
fn page<T>(
    catalog: &Catalog,
    prefix: &str,
    after: &str,
    limit: usize,
    select: impl Fn(&Topic) -> Option<T>,
) -> (Vec<T>, bool) {
    // Look up the topic named exactly `prefix` separately, because the scan below starts after that
    // name.
    let first = catalog.topic_named(prefix).filter(|_| after < prefix);
    let rest = catalog.active_topics_after(after.max(prefix));
    let matching = first.into_iter().chain(rest);
    let matching = matching.take_while(|topic| topic.name.starts_with(prefix));
    let mut matching = matching.filter_map(select);
    let listed = matching.by_ref().take(limit).collect();
    (listed, matching.next().is_some())
}

fn summarize(topic: &Topic) -> TopicSummary {
    let partitions = u32::try_from(topic.partitions.len()).expect("bounded by a u32 limit");
    let is_queue = topic.queue.is_some();
    TopicSummary { topic: topic.name.clone(), topic_id: topic.topic.0, partitions, is_queue }
}

#[cfg(test)]
mod tests;
