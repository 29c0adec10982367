//! The topics that there are, for coordinators.

use std::sync::Arc;

use kontiki_access::readable_topics;
use kontiki_coordinator::{Pattern, PatternSyntax, Topics};
use kontiki_domain::catalog::{Catalog, Topic};
use kontiki_routing::Syntax;
use kontiki_shards::{CatalogCopy, Seen};
use kontiki_storage::id::TopicId;
use regex::RegexBuilder;

/// What a compiled pattern may take.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// Those of this node's copy of the catalog; queues are none.
pub(crate) struct CatalogTopics<'a>(pub(crate) &'a CatalogCopy);

fn counted(topic: &Topic) -> Option<(TopicId, u32)> {
    let count = u32::try_from(topic.partitions.len()).ok()?;
    topic.queue.is_none().then_some((topic.topic, count))
}

impl Topics for CatalogTopics<'_> {
    fn version(&self) -> u64 {
        self.0.look(|catalog| catalog.version().0)
    }

    fn named(&self, name: &str) -> Option<(TopicId, u32)> {
        self.0.look(|catalog| catalog.topic_named(name).and_then(counted))
    }

    fn matching(&self, pattern: &Pattern) -> Option<Vec<(TopicId, u32)>> {
        let matches = matcher(pattern)?;
        let readable = pattern.reader.as_ref().map_or_else(Seen::all, |reader| {
            let access = self.0.look(|catalog| Arc::clone(catalog.access()));
            readable_topics(&access, &reader.user, &reader.roles)
        });
        let found = |catalog: &Catalog| {
            let all = catalog
                .active_topics()
                .filter(|topic| matches(&topic.name) && readable.has(&topic.name));
            all.filter_map(counted).collect()
        };
        Some(self.0.look(found))
    }
}

/// Says of a name whether it matches.
type Matcher = Box<dyn Fn(&str) -> bool>;

/// A pattern, compiled; `None`: it can't be understood.
pub(crate) fn matcher(pattern: &Pattern) -> Option<Matcher> {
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
    fn a_pattern_is_for_the_whole_name() {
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
            let matches = matcher(&pattern).expect("it can be understood");
            assert_eq!(matches(name), expected, "{text} {name}");
        }
        let pattern = Pattern { text: "(".to_owned(), syntax: PatternSyntax::Regex, reader: None };
        assert!(matcher(&pattern).is_none());
    }
}
