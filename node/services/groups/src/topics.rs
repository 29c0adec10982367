//! Provides coordinators with topic metadata from the catalog.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kontiki_access::readable_topics;
use kontiki_base::NameFilter;
use kontiki_routing::Syntax;
use kontiki_shards::CatalogCopy;
use kontiki_state::catalog::access::Access;
use kontiki_state::catalog::{Catalog, CatalogVersion, Topic};
use kontiki_storage::id::TopicId;
use parking_lot::{Mutex, MutexGuard};
use regex::RegexBuilder;

use crate::coordinator::{Pattern, PatternSyntax, Topics};

/// Maximum size of a compiled regular expression, in bytes.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// Maximum number of patterns whose matches are cached. The cache is cleared when it is full.
const CACHED_MAX: usize = 256;

/// The topics in this node's copy of the catalog, excluding queues.
pub(crate) struct CatalogTopics<'a> {
    pub(crate) catalog: &'a CatalogCopy,
    pub(crate) index: &'a Mutex<TopicIndex>,
}

/// Caches the list of topics (without queues) and which of them match each pattern. All consumer
/// groups on a node share it. It is invalidated when topics or permissions change.
#[derive(Default)]
pub(crate) struct TopicIndex {
    catalog_version: CatalogVersion,
    /// The number of partitions of each topic.
    topics: BTreeMap<TopicId, u32>,
    access: Arc<Access>,
    /// Increases whenever the cached topics or permissions change.
    version: u64,
    matches: HashMap<Pattern, Vec<(TopicId, u32)>>,
}

fn partition_count(topic: &Topic) -> Option<(TopicId, u32)> {
    let count = u32::try_from(topic.partitions.len()).ok()?;
    (topic.is_active() && topic.queue.is_none()).then_some((topic.topic, count))
}

impl TopicIndex {
    fn update(&mut self, catalog: &Catalog) {
        if self.catalog_version == catalog.version() {
            return;
        }
        let ids = catalog.topic_ids_changed_since(self.catalog_version).unwrap_or_else(|| {
            self.topics.keys().copied().chain(catalog.topics().map(|it| it.topic)).collect()
        });
        self.catalog_version = catalog.version();
        let mut changed = !Arc::ptr_eq(&self.access, catalog.access());
        self.access = Arc::clone(catalog.access());
        for id in ids {
            let now = catalog.topic(id).and_then(partition_count).map(|(_, count)| count);
            changed |= self.topics.remove(&id) != now;
            self.topics.extend(now.map(|count| (id, count)));
        }
        if changed {
            self.version += 1;
            self.matches.clear();
        }
    }
}

impl CatalogTopics<'_> {
    fn current(&self) -> MutexGuard<'_, TopicIndex> {
        let mut index = self.index.lock();
        self.catalog.read(|catalog| index.update(catalog));
        index
    }
}

impl Topics for CatalogTopics<'_> {
    fn version(&self) -> u64 {
        self.current().version
    }

    fn named(&self, name: &str) -> Option<(TopicId, u32)> {
        self.catalog.read(|catalog| catalog.topic_named(name).and_then(partition_count))
    }

    fn name(&self, topic: TopicId) -> Option<String> {
        self.catalog.read(|catalog| {
            catalog.topic(topic).filter(|topic| topic.is_active()).map(|topic| topic.name.clone())
        })
    }

    fn matching(&self, pattern: &Pattern) -> Option<Vec<(TopicId, u32)>> {
        let mut index = self.current();
        if let Some(found) = index.matches.get(pattern) {
            return Some(found.clone());
        }
        let matches = matcher(pattern)?;
        let readable = pattern.reader.as_ref().map_or_else(NameFilter::all, |reader| {
            readable_topics(&index.access, &reader.user, &reader.roles)
        });
        let found: Vec<(TopicId, u32)> = self.catalog.read(|catalog| {
            let all = index.topics.keys().filter_map(|id| catalog.topic(*id));
            let all = all.filter(|topic| matches(&topic.name) && readable.allows(&topic.name));
            all.filter_map(partition_count).collect()
        });
        if index.matches.len() >= CACHED_MAX {
            index.matches.clear();
        }
        index.matches.insert(pattern.clone(), found.clone());
        Some(found)
    }
}

/// Returns whether a topic name matches.
type Matcher = Box<dyn Fn(&str) -> bool>;

/// Compiles a pattern; returns `None` if it is invalid.
fn matcher(pattern: &Pattern) -> Option<Matcher> {
    let syntax = match pattern.syntax {
        PatternSyntax::Regex => {
            let whole = format!("^(?:{})$", pattern.text);
            let mut regex = RegexBuilder::new(&whole);
            let regex = regex.size_limit(PATTERN_BYTES_MAX).build().ok()?;
            return Some(Box::new(move |name| regex.is_match(name)));
        }
        PatternSyntax::Amqp => Syntax::Amqp,
        PatternSyntax::Nats => Syntax::Nats,
    };
    let pattern = kontiki_routing::Pattern::compile(&pattern.text, syntax).ok()?;
    Some(Box::new(move |name| pattern.matches(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_must_match_the_whole_name() {
        let rows = [
            (PatternSyntax::Regex, "orders.*", "orders.eu", true),
            (PatternSyntax::Regex, "orders", "orders.eu", false),
            (PatternSyntax::Regex, "a|b", "ab", false),
            (PatternSyntax::Amqp, "orders.*", "orders.eu", true),
            (PatternSyntax::Amqp, "orders.*", "orders.eu.de", false),
            (PatternSyntax::Nats, "orders.>", "orders.eu.de", true),
        ];
        for (syntax, text, name, expected) in rows {
            let pattern = Pattern { text: text.to_owned(), syntax, reader: None };
            let matches = matcher(&pattern).expect("the pattern is valid");
            assert_eq!(matches(name), expected, "{text} {name}");
        }
        let pattern = Pattern { text: "(".to_owned(), syntax: PatternSyntax::Regex, reader: None };
        assert!(matcher(&pattern).is_none());
    }
}
