//! Recognizes dead-letter queues and retry queues.
//!
//! Applications also use dead-lettering to delay messages: a retry queue holds them until they
//! expire, and then passes them to a work queue. Neither of the two is a dead-letter queue. No
//! setting states this purpose, so it is inferred from routes, consumers and the time to live.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use kontiki_base::dead_letter_targets::{DeadLetterRoute, TargetFinder};
use kontiki_queues::QueueSettings;
use kontiki_shards::Node;
use kontiki_state::catalog::{Catalog, sns};
use kontiki_storage::id::TopicId;

use super::QueueActivity;

/// The properties of a queue from which its purpose is inferred.
#[derive(Debug, Clone, Default)]
struct Vertex {
    has_consumers: bool,
    /// Whether a message was ever acknowledged. Those of a retry queue only expire.
    has_acknowledged: bool,
    has_ttl: bool,
    /// Index of the route of the queue's dead letters.
    route: Option<usize>,
    /// Indexes of the routes that lead to the queue.
    incoming: Vec<usize>,
}

impl Vertex {
    fn is_consumed(&self) -> bool {
        self.has_consumers || self.has_acknowledged
    }
}

/// A dead-letter route. Its sources and targets are indexes of queues.
struct Edge {
    sources: Vec<usize>,
    targets: Vec<usize>,
    is_exchange: bool,
}

/// Sets `is_dead_letter` and `is_retry`. `settings` has the id and settings of each of `queues`.
pub(super) fn classify(
    node: &Node,
    queues: &mut [QueueActivity],
    settings: &[(TopicId, Arc<QueueSettings>)],
) {
    let indexes: HashMap<u64, usize> = settings.iter().map(|(id, _)| id.0).zip(0..).collect();
    let edges = edges(node, settings, &indexes);
    let vertex =
        |(queue, (_, settings)): (&QueueActivity, &(TopicId, Arc<QueueSettings>))| Vertex {
            has_consumers: queue.stats.is_some_and(|stats| stats.counts.consumers > 0),
            has_acknowledged: queue.outcomes.acknowledged > 0,
            has_ttl: settings.time_to_live_ms >= 0,
            ..Vertex::default()
        };
    let mut vertices: Vec<Vertex> = queues.iter().zip(settings).map(vertex).collect();
    for (number, edge) in edges.iter().enumerate() {
        edge.sources.iter().for_each(|at| vertices[*at].route = Some(number));
        edge.targets.iter().for_each(|at| vertices[*at].incoming.push(number));
    }
    for at in edges.iter().flat_map(|edge| retry_queues(edge, &vertices)) {
        queues[at].is_retry = true;
    }
    for edge in &edges {
        if edge.sources.iter().all(|at| queues[*at].is_retry) {
            continue;
        }
        // A retry queue whose messages have their own expiry looks like any queue without
        // consumers. If its exchange leads to a queue that has some, that is the work queue.
        let may_delay =
            edge.is_exchange && edge.sources.iter().all(|at| !vertices[*at].is_consumed());
        for at in edge.targets.iter().copied() {
            let is_work = edge.sources == [at] || (may_delay && vertices[at].has_consumers);
            queues[at].is_dead_letter |= !is_work && !queues[at].is_retry;
        }
    }
    for id in node.catalog.read(subscription_targets) {
        if let Some(at) = indexes.get(&id.0) {
            queues[*at].is_dead_letter = true;
        }
    }
}

fn edges(
    node: &Node,
    settings: &[(TopicId, Arc<QueueSettings>)],
    indexes: &HashMap<u64, usize>,
) -> Vec<Edge> {
    // The catalog is locked for one queue or route at a time, so that updates are not blocked.
    let mut routes: BTreeMap<DeadLetterRoute, Vec<usize>> = BTreeMap::new();
    for (at, (id, settings)) in settings.iter().enumerate() {
        if let Some(route) = node.catalog.read(|it| DeadLetterRoute::of(it, *id, settings)) {
            routes.entry(route).or_default().push(at);
        }
    }
    let (mut finder, mut edges) = (TargetFinder::default(), Vec::new());
    for (route, sources) in routes {
        let found = node.catalog.read(|catalog| finder.find(catalog, &route));
        let targets = found.iter().filter_map(|id| indexes.get(&id.0).copied()).collect();
        let is_exchange = matches!(route, DeadLetterRoute::Exchange(..));
        edges.push(Edge { sources, targets, is_exchange });
    }
    edges
}

/// Returns the sources of a route that are retry queues. Such a queue is not consumed, and shows
/// two of three signs: it has a time to live, its target has consumers, and that target's dead
/// letters come back to it.
fn retry_queues(edge: &Edge, vertices: &[Vertex]) -> Vec<usize> {
    let targets = || edge.targets.iter().map(|at| &vertices[*at]);
    let is_consumed = targets().any(|target| target.has_consumers);
    // A target that looks like a retry queue itself is no work queue.
    let work = targets().filter(|target| target.has_consumers || !target.has_ttl);
    let onward: BTreeSet<usize> = work.filter_map(|target| target.route).collect();
    let is_retry = |queue: &Vertex| {
        let returns = queue.incoming.iter().any(|route| onward.contains(route));
        let signs = [queue.has_ttl, is_consumed, returns].into_iter().filter(|sign| *sign);
        !queue.is_consumed() && signs.count() >= 2
    };
    edge.sources.iter().copied().filter(|at| is_retry(&vertices[*at])).collect()
}

/// Returns the dead-letter queues of SNS subscriptions.
fn subscription_targets(catalog: &Catalog) -> Vec<TopicId> {
    let routes = catalog.routes();
    let topics = routes.exchanges_from(sns::EXCHANGE_PREFIX, true);
    let topics = topics.take_while(|exchange| exchange.name.starts_with(sns::EXCHANGE_PREFIX));
    let bindings = topics.flat_map(|exchange| routes.bindings_from(&exchange.name));
    let names = bindings.filter_map(|binding| sns::dead_letter_queue(&binding.route.arguments));
    names.filter_map(|name| Some(catalog.topic_named(name)?.topic)).collect()
}
