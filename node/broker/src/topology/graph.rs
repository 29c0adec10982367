//! The exchanges and bindings around one exchange: its direct sources, and everything downstream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kontiki_access::{Client, Kind, Right};
use kontiki_queues::exchanges::{BindingTarget, Description, Exchange};
use kontiki_shards::Node;

use super::scan::{Edge, Scanner, Side, contains};

/// Maximum number of bindings to the exchange, and of exchanges whose alternate it is.
const SOURCES_MAX: usize = 10;
/// Maximum number of the exchange's own bindings.
const OWN_MAX: usize = 50;
/// Maximum number of bindings of each exchange downstream.
const DOWNSTREAM_MAX: usize = 10;
/// Maximum number of bindings in a graph.
const EDGES_MAX: usize = 150;
/// Maximum number of exchanges whose bindings are included.
const EXPANDED_MAX: usize = 50;

/// A part of the graph of exchanges and bindings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Graph {
    /// The exchanges by name, with their total numbers of bindings.
    pub exchanges: BTreeMap<String, Description>,
    /// The bindings: those downstream in breadth-first order, then those from other sources.
    pub edges: Vec<Edge>,
    /// Whether further exchanges route to the exchange.
    pub has_more_sources: bool,
    /// Whether there were too many bindings to examine all that could match.
    pub is_search_incomplete: bool,
}

impl Graph {
    /// Returns the graph around `root`. `search` selects among its own sources and bindings, by the
    /// name at the other end or by the key.
    pub(crate) async fn around(
        node: &Node,
        client: &Client,
        root: Arc<Exchange>,
        search: &str,
    ) -> Self {
        let (name, search) = (root.name.clone(), search.to_lowercase());
        let (mut graph, mut scanner) = (Self::default(), Scanner::new(node, client));
        let bindings_from = node.catalog.read(|catalog| catalog.routes().count_from(&name));
        let description = Description { exchange: Arc::clone(&root), bindings_from };
        graph.exchanges.insert(name.clone(), description);
        let mut incoming = scanner.scan((&name, Side::Incoming), &search, SOURCES_MAX + 1).await;

        let mut pending = VecDeque::from([root]);
        for _ in 0..EXPANDED_MAX {
            let Some(exchange) = pending.pop_front() else { break };
            let source = exchange.name.as_str();
            let (search, limit) =
                if source == name { (search.as_str(), OWN_MAX) } else { ("", DOWNSTREAM_MAX) };
            let limit = limit.min(EDGES_MAX - SOURCES_MAX - graph.edges.len());
            // Bindings to exchanges take priority, because they determine the graph's structure.
            let mut edges = scanner.scan((source, Side::ToExchanges), search, limit).await;
            let queues = scanner.scan((source, Side::ToQueues), search, limit - edges.len()).await;
            let next = edges.iter().filter_map(|edge| match &edge.to {
                BindingTarget::Exchange(name) => Some(name),
                BindingTarget::Queue(_) | BindingTarget::Topic(_) => None,
            });
            for name in next.chain(&exchange.alternate) {
                pending.extend(graph.add(node, client, name));
            }
            edges.extend(queues);
            graph.edges.extend(edges);
        }

        let falling_back = falling_back_to(node, client, &name, &search);
        graph.has_more_sources = incoming.len().max(falling_back.len()) > SOURCES_MAX;
        incoming.truncate(SOURCES_MAX);
        let sources = incoming.iter().map(|edge| &edge.binding.route.source);
        for source in sources.chain(falling_back.iter().take(SOURCES_MAX)) {
            graph.add(node, client, source);
        }
        // In a cycle, a source is also downstream.
        let known: BTreeSet<_> = graph.edges.iter().map(|edge| edge.binding.id).collect();
        graph.edges.extend(incoming.into_iter().filter(|edge| !known.contains(&edge.binding.id)));
        graph.is_search_incomplete = scanner.is_exhausted;
        graph
    }

    /// Adds an exchange and returns it, unless it is known, missing or hidden from the client.
    fn add(&mut self, node: &Node, client: &Client, name: &str) -> Option<Arc<Exchange>> {
        if self.exchanges.contains_key(name)
            || !client.allowed(Right::Describe, Kind::Exchange, name)
        {
            return None;
        }
        let description = node.catalog.read(|catalog| {
            let bindings_from = catalog.routes().count_from(name);
            Some(Description { exchange: catalog.exchange(name)?, bindings_from })
        })?;
        let exchange = Arc::clone(&description.exchange);
        self.exchanges.insert(name.to_owned(), description);
        Some(exchange)
    }
}

/// Returns the first exchanges whose alternate exchange is `name`: one more than a graph includes.
fn falling_back_to(node: &Node, client: &Client, name: &str, search: &str) -> Vec<String> {
    node.catalog.read(|catalog| {
        let found = catalog.routes().exchanges().filter(|it| {
            it.alternate.as_deref() == Some(name)
                && contains(&it.name, search)
                && client.allowed(Right::Describe, Kind::Exchange, &it.name)
        });
        found.take(SOURCES_MAX + 1).map(|it| it.name.clone()).collect()
    })
}
